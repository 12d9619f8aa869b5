//! Memory budgets. A task reserves bytes before it reads or fetches them. Dropping the reservation
//! returns them to the budget.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per semaphore permit. A semaphore cannot count single bytes of a large budget.
const UNIT_BYTES: u64 = 1_024;

/// Maximum number of bytes that all holders may reserve together. Waiting tasks are served in
/// order.
#[derive(Clone, Debug)]
pub struct Budget {
    permits: Arc<Semaphore>,
    total_permits: u32,
}

/// Bytes reserved from a [`Budget`]. Dropping the reservation returns them.
#[derive(Debug)]
pub struct Reservation(#[allow(dead_code, reason = "held for its drop")] OwnedSemaphorePermit);

impl Budget {
    /// Creates a budget of `bytes`, rounded up to a full KiB.
    pub fn new(bytes: u64) -> Self {
        let max_permits = u32::MAX >> 4;
        let total_permits = u32::try_from(bytes.div_ceil(UNIT_BYTES))
            .unwrap_or(max_permits)
            .clamp(1, max_permits);
        Self {
            permits: Arc::new(Semaphore::new(total_permits as usize)),
            total_permits,
        }
    }

    /// Waits until `bytes` are free and reserves them. A request above the whole budget reserves
    /// all of it, so that it runs alone.
    ///
    /// To avoid deadlock, a task that needs several reservations must take them in the order in
    /// which it returns them.
    pub async fn take(&self, bytes: u64) -> Reservation {
        let count = self.permits_for(bytes);
        loop {
            // The semaphore is never closed.
            if let Ok(permit) = Arc::clone(&self.permits).acquire_many_owned(count).await {
                return Reservation(permit);
            }
        }
    }

    /// Reserves `bytes` like [`Self::take`], but only if they are free now.
    pub fn try_take(&self, bytes: u64) -> Option<Reservation> {
        Arc::clone(&self.permits)
            .try_acquire_many_owned(self.permits_for(bytes))
            .ok()
            .map(Reservation)
    }

    fn permits_for(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT_BYTES))
            .unwrap_or(u32::MAX)
            .clamp(1, self.total_permits)
    }

    /// Returns the size of the budget, in bytes.
    pub fn all_bytes(&self) -> u64 {
        u64::from(self.total_permits) * UNIT_BYTES
    }

    /// Returns the number of free bytes.
    pub fn free_bytes(&self) -> u64 {
        self.permits.available_permits() as u64 * UNIT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_oversized_request_waits_for_the_whole_budget() {
        let budget = Budget::new(10_240);
        let small = budget.take(1).await;
        assert_eq!(budget.free_bytes(), 9_216);

        let other = budget.clone();
        let giant = tokio::spawn(async move { other.take(1 << 40).await });
        tokio::task::yield_now().await;
        assert!(!giant.is_finished());

        drop(small);
        let giant = giant.await.unwrap();
        assert_eq!(budget.free_bytes(), 0);
        drop(giant);
        assert_eq!(budget.free_bytes(), 10_240);
    }
}
