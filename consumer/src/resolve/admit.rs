//! Memory and disk budgets of bodies. A body reserves its part of them before it is fetched.

use geoclaim_common::{
    Budget, ClaimCheck, Fault, FaultKind, Setting, Spool, budget::Reservation, encoding, limits,
};

/// Limits for fetched bodies: size of one body, and memory and disk space of all. Clones share them.
#[derive(Clone, Debug)]
pub struct BodyBudgets {
    max_bytes: u64,
    memory: Budget,
    spool: Spool,
    files: Budget,
    /// What one of several consumers may hold of the memory.
    quota: Option<Budget>,
}

/// Memory and disk space reserved for one body. Dropping it releases both.
#[derive(Debug)]
pub struct BodyReservation {
    #[allow(dead_code, reason = "held for its drop")]
    memory: Reservation,
    #[allow(dead_code, reason = "held for its drop")]
    files: Option<Reservation>,
    #[allow(dead_code, reason = "held for its drop")]
    quota: Option<Reservation>,
}

impl BodyBudgets {
    /// Creates budgets for bodies of at most `max_bytes` bytes each and `memory_bytes` of memory.
    ///
    /// A body is kept in a file from `spool.from_bytes` on, or from a quarter of the memory on if
    /// that is less.
    pub fn new(max_bytes: u64, memory_bytes: u64, spool: Spool) -> Self {
        let spool = Spool {
            from_bytes: spool.from_bytes.min(memory_bytes / 4),
            ..spool
        };
        Self {
            max_bytes,
            memory: Budget::new(memory_bytes),
            files: Budget::new(spool.max_bytes),
            spool,
            quota: None,
        }
    }

    /// Returns the same budgets for one of several consumers. It can hold an eighth of the memory, or one
    /// larger body, so that a consumer whose sink is stuck leaves room for the others.
    #[must_use]
    pub fn with_quota(&self) -> Self {
        Self {
            quota: Some(Budget::new(self.memory_bytes() / 8)),
            ..self.clone()
        }
    }

    /// Checks the declared length, then waits for memory and disk space for the body.
    ///
    /// `sink_bytes` is the additional memory that the sink needs, in bytes. Callers reserve in offset
    /// order, so that the first unfinished record can always proceed.
    ///
    /// # Errors
    /// [`FaultKind::TooLarge`] if the body exceeds the limit for one body, or if the sink needs
    /// more memory for it than the budget has. Nothing has been fetched or allocated then.
    pub async fn admit(
        &self,
        claim: ClaimCheck,
        sink_bytes: u64,
    ) -> Result<BodyReservation, Fault> {
        self.admit_at_least(claim, sink_bytes, 0).await
    }

    /// Like [`Self::admit`], but reserves at least `least_bytes` of memory, for work that ends before the
    /// sink begins, such as a patch. All memory is taken at once, because a second wait could deadlock.
    pub(super) async fn admit_at_least(
        &self,
        claim: ClaimCheck,
        sink_bytes: u64,
        least_bytes: u64,
    ) -> Result<BodyReservation, Fault> {
        if claim.length > self.max_bytes {
            let detail = message!(
                "cannot fetch a body of {} bytes: the maximum is {} bytes; hint: raise it",
                claim.length,
                self.max_bytes
            );
            return Err(Fault::new(FaultKind::TooLarge, detail).about(Setting::BodyBytes));
        }
        let budget_bytes = self.memory.all_bytes();
        if sink_bytes > budget_bytes + budget_bytes.min(limits::MEMORY_SLACK_BYTES) / 2 {
            return Err(Fault::new(
                FaultKind::TooLarge,
                message!(
                    "cannot apply a body of {} bytes: the sink needs {sink_bytes} bytes of memory for it, and may use {budget_bytes}; hint: raise the memory budget",
                    claim.length
                ),
            ).about(Setting::BudgetBytes));
        }

        let is_spooled = self.spool.takes(claim.length);
        let decoder_bytes = if claim.encoded.is_some() {
            claim.length.min(encoding::DECODER_BYTES)
        } else {
            0
        };
        let body_bytes = if is_spooled {
            limits::SPOOLED_COST_BYTES
        } else {
            claim.length
        };
        let needed_bytes = (decoder_bytes + body_bytes)
            .saturating_add(sink_bytes)
            .max(least_bytes);

        // Always the quota, then disk space, then memory. A holder of memory then waits for nothing,
        // which rules out a deadlock.
        let quota = match &self.quota {
            Some(quota) => Some(quota.take(needed_bytes.max(claim.length)).await),
            None => None,
        };
        let files = if is_spooled {
            Some(self.files.take(claim.length).await)
        } else {
            None
        };
        let memory = self.memory.take(needed_bytes).await;
        Ok(BodyReservation {
            memory,
            files,
            quota,
        })
    }

    /// Returns the memory for all bodies, in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.memory.all_bytes()
    }

    /// Returns the memory that is reserved for bodies, in bytes.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        let budget = self.quota.as_ref().unwrap_or(&self.memory);
        budget.all_bytes() - budget.free_bytes()
    }

    /// Returns the spool if the body is stored on disk, or `None` if it stays in memory.
    pub(super) fn spool_for(&self, claim: ClaimCheck) -> Option<&Spool> {
        self.spool.takes(claim.length).then_some(&self.spool)
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::Digest;

    use super::*;

    #[tokio::test]
    async fn a_giant_takes_little_memory_unless_the_sink_takes_it_apart() {
        let budgets = BodyBudgets::new(
            1 << 40,
            400 << 20,
            Spool {
                max_bytes: 1 << 30,
                ..Spool::default()
            },
        );

        let giant = ClaimCheck::new(Digest::of(b""), 1 << 30);
        let reservation = budgets.admit(giant, 0).await.unwrap();
        assert_eq!(
            budgets.memory.free_bytes(),
            (400 << 20) - limits::SPOOLED_COST_BYTES
        );
        assert_eq!(budgets.files.free_bytes(), 0);
        drop(reservation);
        assert_eq!(
            budgets.admit(giant, 433 << 20).await.unwrap_err().kind,
            FaultKind::TooLarge
        );

        let small = ClaimCheck {
            length: 1 << 20,
            ..giant
        };
        let _reservations = budgets.admit(small, 2 << 20).await.unwrap();
        assert_eq!(
            (budgets.memory.free_bytes(), budgets.files.free_bytes()),
            (397 << 20, 1 << 30)
        );
    }
}
