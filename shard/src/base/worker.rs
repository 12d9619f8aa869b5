//! Long work on a state: its thread, its progress and its end.

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use geoclaim_common::{Fault, Spool};
use parking_lot::Mutex;
use tokio::{runtime::Handle, sync::Notify, task::JoinHandle};

use crate::topics::blocking;

/// Number of pieces of work that run beside a worker: twice the cores, so that these do not wait for the
/// worker. Each piece has a few MiB.
static PIECES: LazyLock<usize> = LazyLock::new(|| {
    std::thread::available_parallelism()
        .map_or(1, usize::from)
        .clamp(2, 8)
        * 2
});

/// Once the running pieces have this size, in bytes, the worker waits for the oldest one.
const RUNNING_BYTES: usize = 16 << 20;

/// Progress of a job that reads or writes the state of a topic. Other tasks can read it.
///
/// `Display` gives the current step and its count, with the total if that is known. Between two
/// steps, it gives nothing.
#[derive(Clone, Debug, Default)]
pub struct StateProgress(Arc<StepCounters>, Spool);

#[derive(Debug, Default)]
struct StepCounters {
    step: Mutex<Option<&'static str>>,
    count: AtomicU64,
    /// Count at the end of the step; 0 if it is unknown.
    total: AtomicU64,
    input_bytes: AtomicU64,
    /// Number of attempts in a row that have failed.
    failures: AtomicU64,
    bytes_read: AtomicU64,
}

impl StateProgress {
    /// Notes the end of an attempt to read the state.
    pub(crate) fn note_attempt(&self, result: &Result<(), Fault>) {
        if result.is_ok() {
            self.0.failures.store(0, Ordering::Relaxed);
        } else {
            self.0.failures.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns whether the attempts keep failing. A rebalance can fail one, and the next may take long.
    pub(crate) fn is_retrying(&self) -> bool {
        self.0.failures.load(Ordering::Relaxed) > 1
    }

    /// Returns the number of bytes of snapshots that were downloaded.
    pub fn bytes_read(&self) -> u64 {
        self.0.bytes_read.load(Ordering::Relaxed)
    }

    /// Returns whether a step is running.
    pub fn is_busy(&self) -> bool {
        self.0.step.lock().is_some()
    }

    /// Returns what the current step counts, its count, and its total if that is known.
    pub fn step(&self) -> Option<(&'static str, u64, Option<u64>)> {
        let step = (*self.0.step.lock())?;
        let count = self.0.count.load(Ordering::Relaxed);
        let total = self.0.total.load(Ordering::Relaxed);
        Some((step, count, (total > 0).then_some(total.max(count))))
    }

    /// Returns the length of the input that the current step has read; 0 if it reads none.
    pub fn input_bytes(&self) -> u64 {
        self.0.input_bytes.load(Ordering::Relaxed)
    }

    /// Returns a handle for the same progress, whose workers keep their temporary files in `spool`.
    #[doc(hidden)]
    pub fn in_spool(&self, spool: &Spool) -> Self {
        Self(Arc::clone(&self.0), spool.clone())
    }

    #[doc(hidden)]
    pub fn spool(&self) -> &Spool {
        &self.1
    }

    #[doc(hidden)]
    pub fn add_bytes(&self, bytes: u64) {
        self.0.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl fmt::Display for StateProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.step() {
            Some((step, count, Some(total))) => write!(f, "{step}: {count} of {total}"),
            Some((step, count, None)) => write!(f, "{step}: {count}"),
            None => Ok(()),
        }
    }
}

/// Context of work on a thread that may block.
pub struct Worker {
    /// Progress of the job that the worker belongs to.
    pub progress: StateProgress,
    pub(crate) runtime: Handle,
    abandonment: Arc<Abandonment>,
}

/// Whether the result of a worker is no longer wanted.
#[derive(Default)]
struct Abandonment {
    is_abandoned: AtomicBool,
    /// Wakes the thread. A timer would panic once the runtime shuts down.
    signal: Notify,
}

/// Tells the thread that nobody waits for its result.
struct Abandon(Arc<Abandonment>);

impl Drop for Abandon {
    fn drop(&mut self) {
        self.0.is_abandoned.store(true, Ordering::SeqCst);
        self.0.signal.notify_waiters();
    }
}

impl Worker {
    /// Runs `work` on another thread. If the future is dropped, the work fails at its next
    /// [`count`](Self::count).
    pub async fn run<T: Send + 'static>(
        progress: &StateProgress,
        work: impl FnOnce(&Self) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let abandon = Abandon(Arc::default());
        let worker = Self {
            progress: progress.clone(),
            runtime: Handle::current(),
            abandonment: Arc::clone(&abandon.0),
        };
        blocking(move || {
            let result = work(&worker);
            *worker.progress.0.step.lock() = None;
            result
        })
        .await
    }

    /// Returns the spool for temporary files.
    pub fn spool(&self) -> &Spool {
        self.progress.spool()
    }

    /// Begins a step. `step` says what it counts.
    pub fn begin(&self, step: &'static str) {
        *self.progress.0.step.lock() = Some(step);
        self.progress.0.input_bytes.store(0, Ordering::Relaxed);
        self.count_to(0);
    }

    /// Runs other steps in the middle of one, which then goes on.
    pub fn aside<T>(&self, work: impl FnOnce() -> T) -> T {
        let counters = &self.progress.0;
        let step = *counters.step.lock();
        let numbers = [&counters.count, &counters.total, &counters.input_bytes];
        let values = numbers.map(|number| number.load(Ordering::Relaxed));
        let result = work();
        *counters.step.lock() = step;
        for (number, value) in numbers.into_iter().zip(values) {
            number.store(value, Ordering::Relaxed);
        }
        result
    }

    /// Lets the step count from 0 to about `total`.
    pub fn count_to(&self, total: u64) {
        self.progress.0.count.store(0, Ordering::Relaxed);
        self.progress.0.total.store(total, Ordering::Relaxed);
    }

    /// Adds to the length of the input that the step has read.
    pub fn count_input(&self, bytes: usize) {
        self.progress
            .0
            .input_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts one item of the step.
    pub fn count(&self) -> Result<(), Fault> {
        self.count_many(1)
    }

    /// Counts several items. Fails if the job has been stopped.
    pub fn count_many(&self, items: u64) -> Result<(), Fault> {
        self.progress.0.count.fetch_add(items, Ordering::Relaxed);
        self.check()
    }

    /// Waits for a request.
    pub fn wait<T>(&self, request: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
        // A runtime that shuts down drives no requests, but waits for this thread.
        let abandoned = self.abandonment.signal.notified();
        self.check()?;
        self.runtime.block_on(async {
            tokio::select! {
                // The request can have timers too.
                biased;
                () = abandoned => Err(stopped()),
                answer = request => answer,
            }
        })
    }

    fn check(&self) -> Result<(), Fault> {
        if self.abandonment.is_abandoned.load(Ordering::SeqCst) {
            return Err(stopped());
        }
        Ok(())
    }
}

fn stopped() -> Fault {
    Fault::unavailable("cannot read the state: the job was stopped")
}

/// Pieces of work that run on other threads. Their results come in the order of the pieces.
pub struct OrderedWork<'w, T> {
    worker: &'w Worker,
    running: VecDeque<WorkPiece<T>>,
}

struct WorkPiece<T> {
    task: JoinHandle<T>,
    bytes: usize,
}

impl<'w, T: Send + 'static> OrderedWork<'w, T> {
    /// Begins without any work.
    pub fn new(worker: &'w Worker) -> Self {
        let running = VecDeque::new();
        Self { worker, running }
    }

    /// Starts a piece of work. Its result comes after those of the earlier ones.
    pub fn push(&mut self, work: impl FnOnce() -> T + Send + 'static) {
        self.push_sized(0, work);
    }

    /// Adds a piece whose input has `bytes`. Fewer large pieces run at the same time.
    pub fn push_sized(&mut self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) {
        // With one type for all closures, Tokio's code for tasks is compiled once for each result.
        let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
        let task = self.worker.runtime.spawn_blocking(work);
        self.running.push_back(WorkPiece { task, bytes });
    }

    /// Waits for the oldest piece, if enough others run or if `is_ending`.
    pub fn take(&mut self, is_ending: bool) -> Result<Option<T>, Fault> {
        let bytes: usize = self.running.iter().map(|piece| piece.bytes).sum();
        let is_due = is_ending || self.running.len() >= *PIECES || bytes >= RUNNING_BYTES;
        if is_due && let Some(oldest) = self.running.pop_front() {
            self.worker.wait(async {
                oldest
                    .task
                    .await
                    .map(Some)
                    .map_err(|error| Fault::unavailable(message!("cannot read the state: {error}")))
            })
        } else {
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_worker_ends_without_a_panic_when_its_runtime_shuts_down() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (begun, has_begun) = tokio::sync::oneshot::channel();
        let (ended, has_ended) = std::sync::mpsc::channel();
        let work = move |worker: &Worker| {
            let request = async {
                begun.send(()).unwrap();
                std::future::pending::<Result<(), Fault>>().await
            };
            ended.send(worker.wait(request)).unwrap();
            Ok(())
        };
        let progress = StateProgress::default();
        runtime.block_on(async {
            tokio::select! {
                _ = Worker::run(&progress, work) => {}
                _ = has_begun => {}
            }
        });
        runtime.shutdown_background();
        assert_eq!(has_ended.recv().unwrap(), Err(stopped()));
    }
}
