//! Lets only a few tables of a template load or compare their copies at once. Each needs memory for that beside
//! the budget, and after a kill all of them are due.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use tokio::sync::Semaphore;

use crate::StateProgress;

/// Number of tables that have a permit at the same time.
const PERMITS: usize = 4;

/// Time without progress after which a table gives up its permit. Its work goes on, but delays no other.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The permits of a job. By default, it needs none.
#[derive(Clone, Debug, Default)]
pub(super) struct LoadPermits(Option<Arc<Semaphore>>);

impl LoadPermits {
    /// Makes the permits that the tables of a template share.
    pub(super) fn shared() -> Self {
        Self(Some(Arc::new(Semaphore::new(PERMITS))))
    }

    /// Waits for a permit, and does the work that `progress` shows.
    pub(super) async fn take<T>(
        &self,
        progress: &StateProgress,
        work: impl Future<Output = T>,
    ) -> T {
        let Some(permits) = &self.0 else {
            return work.await;
        };
        let permit = permits.acquire().await;
        let holding = async {
            let mark = || (progress.step(), progress.bytes_read());
            loop {
                let before = mark();
                tokio::time::sleep(STALL_TIMEOUT).await;
                if mark() == before {
                    break;
                }
            }
            drop(permit);
            pending::<Infallible>().await
        };
        tokio::select! {
            result = work => result,
            never = holding => match never {},
        }
    }
}
