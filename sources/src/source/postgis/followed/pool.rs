//! The few connections that the tables of a follower share.

use std::{collections::VecDeque, ops::Deref, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    clock::{Stopwatch, TEST_SPEED},
    postgres::Database,
};
use parking_lot::{Condvar, Mutex};

use super::super::access::OpenTransaction;

/// Time without a byte from the server after which a statement is abandoned.
pub(super) const SILENCE: Duration = Duration::from_secs(30);

/// Maximum number of connections.
const CONNECTIONS: usize = 4;

/// Time for which the failure to connect is the answer to each further attempt. A table pauses for longer.
const FAILURE_TIME: Duration = Duration::from_millis(900);

/// Time for which refused logins count as an outage.
const REFUSAL_TIME: Duration = Duration::from_secs(300);

pub(super) struct ReaderPool {
    pub(super) database: Arc<Database>,
    state: Mutex<ReaderPoolState>,
    has_capacity: Condvar,
}

#[derive(Default)]
struct ReaderPoolState {
    /// They are used in turn, so that no gateway takes one for dead.
    idle: VecDeque<Arc<OpenTransaction>>,
    taken: usize,
    /// Number of calls of [`ReaderPool::renew`].
    generation: u64,
    failure: Option<(Stopwatch, Fault)>,
    /// Time since the first of the refused logins in a row.
    refused: Option<Stopwatch>,
}

/// The right to have a connection.
struct ReaderSlot<'a> {
    pool: &'a ReaderPool,
    generation: u64,
}

/// A connection for one step. If the step fails or is abandoned, the connection is closed.
pub(super) struct TakenReader<'a> {
    connection: Arc<OpenTransaction>,
    slot: ReaderSlot<'a>,
}

impl ReaderPool {
    pub(super) fn new(database: &Arc<Database>) -> Self {
        Self {
            database: Arc::clone(database),
            state: Mutex::default(),
            has_capacity: Condvar::new(),
        }
    }

    /// Returns a connection on which `check` has succeeded, and its result. Replaces those that were closed. Blocks.
    pub(super) fn take<T>(
        &self,
        check: impl Fn(&OpenTransaction) -> Result<T, Fault>,
    ) -> Result<(TakenReader<'_>, T), Fault> {
        let mut state = self.state.lock();
        self.has_capacity
            .wait_while(&mut state, |state| state.taken == CONNECTIONS);
        state.taken += 1;
        let slot = ReaderSlot {
            pool: self,
            generation: state.generation,
        };
        let idle = state.idle.pop_front();
        drop(state);

        if let Some(connection) = idle {
            if let Ok(result) = check(&connection) {
                self.state.lock().refused = None;
                return Ok((TakenReader { connection, slot }, result));
            }
            // Each of the others could hang as long.
            self.state.lock().idle.clear();
        }
        let connection = self.connect()?;
        let result = check(&connection)?;
        Ok((TakenReader { connection, slot }, result))
    }

    fn connect(&self) -> Result<Arc<OpenTransaction>, Fault> {
        if let Some((since, fault)) = &self.state.lock().failure
            && since.elapsed() < FAILURE_TIME
        {
            return Err(fault.clone());
        }
        let connected = OpenTransaction::connect(&self.database, Some(SILENCE));

        let mut state = self.state.lock();
        let failure = connected.as_ref().err();
        state.failure = failure.map(|fault| (Stopwatch::start(), fault.clone()));
        // The class 28 is that of logins, and a refused certificate has no code.
        let is_refused = failure.is_some_and(|fault| {
            fault.kind == FaultKind::Configuration
                && fault.sql_state().is_none_or(|code| code.starts_with("28"))
        });
        if is_refused {
            state.refused.get_or_insert_with(Stopwatch::start);
        } else {
            state.refused = None;
        }
        connected
    }

    /// Lets later steps connect anew.
    pub(super) fn renew(&self) {
        let mut state = self.state.lock();
        state.generation += 1;
        state.idle.clear();
    }

    /// Returns whether each connection for five minutes has failed at the password or at a certificate.
    pub(super) fn is_refused(&self) -> bool {
        let refused = self.state.lock().refused;
        refused.is_some_and(|since| since.elapsed() >= REFUSAL_TIME / *TEST_SPEED)
    }
}

impl TakenReader<'_> {
    /// Keeps the connection, which has no transaction, for the next step.
    pub(super) fn keep(self) {
        let mut state = self.slot.pool.state.lock();
        if state.generation == self.slot.generation {
            state.idle.push_back(self.connection);
        }
    }
}

impl Deref for TakenReader<'_> {
    type Target = Arc<OpenTransaction>;

    fn deref(&self) -> &Self::Target {
        &self.connection
    }
}

impl Drop for ReaderSlot<'_> {
    fn drop(&mut self) {
        self.pool.state.lock().taken -= 1;
        self.pool.has_capacity.notify_one();
    }
}
