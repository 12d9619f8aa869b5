//! A call of the library that runs on a thread of its own.

use std::{sync::Arc, time::Duration};

use parking_lot::{Condvar, Mutex};
use pyo3::prelude::*;
use serde::Serialize;
use tokio::sync::watch;

use crate::{
    error::{Error, guarded},
    fork::{CountedJob, has_lost_threads},
    table::PythonTable,
};

/// Time for which a job that has ended waits for its threads.
const CLOSING_TIMEOUT: Duration = Duration::from_millis(500);

/// Time in which a stopped job can finish its work in flight, and an ended one can close its clients. Dropping the
/// job then is as safe as a kill.
const GRACE: Duration = Duration::from_secs(3);

/// Result of a job: its report in JSON, why it is incomplete if it is, and its features.
pub(crate) type JobOutcome = (String, Option<String>, Option<PythonTable>);

/// Returns the result of a job without features.
pub(crate) fn outcome(report: &impl Serialize, gap: Option<String>) -> PyResult<JobOutcome> {
    let report = serde_json::to_string(report).map_err(|why| Error::new_err(why.to_string()))?;
    Ok((report, gap, None))
}

/// Returns the outcome of a read, and warns of what `subject`, such as "the result", cannot represent.
pub(crate) fn read_outcome(subject: &str, report: &geoclaim::ReadReport) -> PyResult<JobOutcome> {
    for notice in geoclaim::Notice::of_losses(subject, report.losses.clone()) {
        tracing::warn!("{notice}");
    }
    let gap = report.check().err().map(|fault| fault.message.sentence());
    outcome(report, gap)
}

type DescribeProgress = Box<dyn Fn() -> String + Send>;

type DescribeGap = Box<dyn Fn() -> Option<String> + Send>;

/// Result of a job on its way to Python.
#[derive(Default)]
enum ResultSlot {
    #[default]
    Running,
    /// The job has ended. It has no result once Python has taken it.
    Ended(Option<PyResult<JobOutcome>>),
}

#[derive(Default)]
struct JobState {
    result: Mutex<ResultSlot>,
    has_ended: Condvar,
    progress: Mutex<Option<DescribeProgress>>,
    gap: Mutex<Option<DescribeGap>>,
}

impl JobState {
    fn gap(&self) -> Option<String> {
        self.gap.lock().as_ref().and_then(|describe| describe())
    }
}

/// What the work of a job gets from its caller.
#[derive(Clone)]
pub(crate) struct JobControl {
    state: Arc<JobState>,
    stop: watch::Receiver<bool>,
}

impl JobControl {
    /// Sets the function that describes the progress.
    pub(crate) fn show(&self, progress: impl Fn() -> String + Send + 'static) {
        *self.state.progress.lock() = Some(Box::new(progress));
    }

    /// Sets the function that says why the job is incomplete.
    pub(crate) fn show_gap(&self, gap: impl Fn() -> Option<String> + Send + 'static) {
        *self.state.gap.lock() = Some(Box::new(gap));
    }

    /// Describes the progress by the steps of a job.
    pub(crate) fn show_steps(&self, progress: geoclaim::StateProgress) {
        self.show(move || progress.to_string());
    }

    /// Completes when Python has stopped or dropped the job.
    pub(crate) async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|is_stopped| *is_stopped).await;
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    /// Runs a step that has nothing to finish when the job is stopped.
    pub(crate) async fn run<T>(
        &self,
        step: impl IntoFuture<Output = Result<T, geoclaim::Fault>>,
    ) -> PyResult<T> {
        tokio::select! {
            biased;
            () = self.stopped() => Err(interrupted()),
            done = step.into_future() => done.map_err(crate::error::exception),
        }
    }
}

fn interrupted() -> PyErr {
    Error::new_err("cannot finish the call: it was stopped")
}

type BoxedWork = Box<dyn FnOnce(&JobControl) -> Work<'_> + Send>;

type Work<'a> = std::pin::Pin<Box<dyn Future<Output = PyResult<JobOutcome>> + 'a>>;

/// Runs the work of a job on a new runtime, until it ends or has outlasted a stop by [`GRACE`].
fn run_work(work: BoxedWork, control: &JobControl) -> PyResult<JobOutcome> {
    let runtime = tokio::runtime::Runtime::new()?;
    let overdue = async {
        control.stopped().await;
        tokio::time::sleep(GRACE).await;
    };
    let result = runtime.block_on(async {
        tokio::select! {
            result = work(control) => result,
            () = overdue => Err(interrupted()),
        }
    });
    runtime.shutdown_timeout(CLOSING_TIMEOUT);
    result
}

/// Handle of a running job.
#[pyclass(name = "Job", module = "geoclaim._native", frozen)]
pub(crate) struct PythonJob {
    state: Arc<JobState>,
    stop: watch::Sender<bool>,
}

impl PythonJob {
    /// Starts a job. It has its own runtime, so that no thread stays behind, and a process that is forked later works.
    pub(crate) fn start(
        work: impl AsyncFnOnce(&JobControl) -> PyResult<JobOutcome> + Send + 'static,
    ) -> PyResult<Self> {
        Self::start_boxed(Box::new(|control| Box::pin(work(control))))
    }

    /// Is not generic, so that the code of the thread and the runtime is compiled once for all jobs.
    fn start_boxed(work: BoxedWork) -> PyResult<Self> {
        let counted = CountedJob::begin()?;
        crate::log::subscribe();
        let (stop, stopped) = watch::channel(false);
        let state = Arc::<JobState>::default();
        let control = JobControl {
            state: Arc::clone(&state),
            stop: stopped,
        };

        // The futures of the jobs are large, and the program runs them on a stack of this size.
        let thread = std::thread::Builder::new()
            .stack_size(8 << 20)
            .name("geoclaim".into());
        thread.spawn(move || {
            let result = guarded(|| run_work(work, &control));

            // The functions for the progress and the gap hold the clients of the job, so drop them.
            control.state.progress.lock().take();
            let gap = control.state.gap();
            control.show_gap(move || gap.clone());
            #[cfg(feature = "kafka")]
            geoclaim_common::kafka::wait_for_closed_clients(GRACE);

            drop(counted);
            *control.state.result.lock() = ResultSlot::Ended(Some(result));
            control.state.has_ended.notify_all();
        })?;
        Ok(Self { state, stop })
    }
}

impl Drop for PythonJob {
    fn drop(&mut self) {
        // The end of the last sender would wake a runtime that only the parent has.
        if has_lost_threads() {
            std::mem::forget(self.stop.clone());
        }
    }
}

#[pymethods]
impl PythonJob {
    /// Waits without the GIL. Returns whether the job has ended.
    fn wait(&self, python: Python<'_>, milliseconds: u64) -> bool {
        python.detach(|| {
            let mut slot = self.state.result.lock();
            let timeout = Duration::from_millis(milliseconds);
            self.state.has_ended.wait_while_for(
                &mut slot,
                |slot| matches!(slot, ResultSlot::Running),
                timeout,
            );
            matches!(*slot, ResultSlot::Ended(_))
        })
    }

    fn stop(&self) {
        self.stop.send_replace(true);
    }

    fn progress(&self) -> String {
        let progress = self.state.progress.lock();
        progress
            .as_ref()
            .map(|describe| describe())
            .unwrap_or_default()
    }

    /// Returns why the job is incomplete now, or was at its end.
    fn gap(&self) -> Option<String> {
        self.state.gap()
    }

    /// Returns the result of a job that has ended, once.
    fn result(&self) -> PyResult<JobOutcome> {
        let result = match &mut *self.state.result.lock() {
            ResultSlot::Running => None,
            ResultSlot::Ended(result) => result.take(),
        };
        result.unwrap_or_else(|| Err(interrupted()))
    }
}
