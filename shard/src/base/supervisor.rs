//! Starts the job of a table again after a failure. Followers and consumers of tables share this rule.

use std::{pin::pin, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    fault::{RetrySettings, pause},
};

/// The job of one table.
#[async_trait]
pub trait TableJob: Send {
    /// Runs the job once. It ends by itself when it is stopped.
    async fn run(&mut self) -> Result<(), Fault>;

    /// Reports the failure of a run that has taken `run_time`. Returns the number of failures in a row, or `None`
    /// if the job must not start again.
    async fn fail(&mut self, fault: &Fault, run_time: Duration) -> Option<u32>;

    /// Waits for whatever the next run needs besides its pause.
    async fn prepare_restart(&mut self);
}

/// Runs a job until it ends without a failure, or until `stop` completes between two runs.
///
/// # Errors
/// Returns the failure after which the job must not start again.
pub async fn supervise(
    job: &mut dyn TableJob,
    max_pause: Duration,
    stop: impl Future<Output = ()>,
) -> Result<(), Fault> {
    let mut stop = pin!(stop);
    loop {
        let started = Stopwatch::start();
        let Err(fault) = job.run().await else {
            return Ok(());
        };
        let failures = job.fail(&fault, started.elapsed()).await.ok_or(fault)?;

        let waiting = async {
            pause_after_failures(failures, max_pause).await;
            job.prepare_restart().await;
        };
        tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            () = waiting => {}
        }
    }
}

/// Waits after failures in a row: for up to 2 s after the first one, and then for twice as long each time.
pub async fn pause_after_failures(failures: u32, max_pause: Duration) {
    let settings = RetrySettings {
        first_pause: Duration::from_secs(2),
        max_pause,
        ..RetrySettings::default()
    };
    tokio::time::sleep(pause(failures, &settings)).await;
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// Fails in each run, and gives up at its third failure.
    #[derive(Default)]
    struct FailingTable {
        failures: u32,
        restarts: u32,
    }

    #[async_trait]
    impl TableJob for FailingTable {
        async fn run(&mut self) -> Result<(), Fault> {
            Err(Fault::unavailable("away"))
        }

        async fn fail(&mut self, _: &Fault, _: Duration) -> Option<u32> {
            self.failures += 1;
            (self.failures < 3).then_some(self.failures)
        }

        async fn prepare_restart(&mut self) {
            self.restarts += 1;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_starts_again_after_growing_pauses_until_it_gives_up() {
        let mut job = FailingTable::default();
        let started = Stopwatch::start();

        let ended = supervise(&mut job, Duration::from_secs(40), pending()).await;

        assert_eq!(ended, Err(Fault::unavailable("away")));
        assert_eq!(job.restarts, 2);
        assert!((3..=6).contains(&started.elapsed().as_secs()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_during_the_pause_is_no_failure() {
        let mut job = FailingTable::default();

        let ended = supervise(&mut job, Duration::from_secs(40), async {}).await;

        assert_eq!(ended, Ok(()));
        assert_eq!((job.failures, job.restarts), (1, 0));
    }
}
