//! Lets only a few tables of a template load or compare their copies at once. Each needs memory for that beside
//! the budget, and after a kill all of them are due.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use tokio::sync::Semaphore;

use crate::StateProgress;

/// Number of tables that have a turn at the same time.
const TURNS: usize = 4;

/// Time without progress after which a table gives up its turn. Its work goes on, but delays no other.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The turns of a job. By default, it needs none.
#[derive(Clone, Debug, Default)]
pub(super) struct LoadTurns(Option<Arc<Semaphore>>);

impl LoadTurns {
    /// Makes the turns that the tables of a template share.
    pub(super) fn shared() -> Self {
        Self(Some(Arc::new(Semaphore::new(TURNS))))
    }

    /// Waits for a turn, and does the work that `progress` shows.
    pub(super) async fn take<T>(
        &self,
        progress: &StateProgress,
        work: impl Future<Output = T>,
    ) -> T {
        let Some(turns) = &self.0 else {
            return work.await;
        };
        let turn = turns.acquire().await;
        let holding = async {
            let mark = || (progress.step(), progress.bytes_read());
            loop {
                let before = mark();
                tokio::time::sleep(STALL_TIMEOUT).await;
                if mark() == before {
                    break;
                }
            }
            drop(turn);
            pending::<Infallible>().await
        };
        tokio::select! {
            result = work => result,
            never = holding => match never {},
        }
    }
}
