//! Hands the events of Python to a feed, and their results back.

use std::{
    pin::{Pin, pin},
    sync::{Arc, OnceLock},
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use geoclaim::{
    Connection, Fault, FaultKind, FeedSender, NewFeature, PublishJob, Spool, bytes::Bytes,
};
use geoclaim_cli::Given as _;
use geoclaim_common::clock::Stopwatch;
use parking_lot::Mutex;
use pyo3::{prelude::*, pybacked::PyBackedBytes};
use tokio::sync::mpsc;

use crate::{
    error::exception,
    events::{EventArguments, MetadataArguments},
    fork::has_lost_threads,
    job::{PythonJob, outcome},
    publish::{order_of, settings},
};

/// Options of `Connection.feed`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct FeedArguments {
    id: Option<Vec<String>>,
    partitions: Option<usize>,
    order: String,
    independent: bool,
    writer: Option<String>,
    /// In seconds.
    timeout: Option<f64>,
    events: EventArguments,
}

/// GeoJSON of a feature, or the id of a feature to delete.
#[derive(FromPyObject)]
enum OfferedContent {
    Feature(PyBackedBytes),
    Deletion(String),
}

/// Python's receipt of an event, and its exception if it has failed.
type FeedAnswer = (Py<PyAny>, Option<PyErr>);

type AwaitedAnswer = Pin<Box<dyn Future<Output = FeedAnswer> + Send>>;

/// Sender of a feed, with the answers that Python has not taken.
#[pyclass(name = "Feed", module = "geoclaim._native", frozen)]
pub(crate) struct PythonFeed {
    /// `None` once the feed is closed.
    senders: Mutex<Option<(FeedSender, mpsc::UnboundedSender<AwaitedAnswer>)>>,
    /// In the order of their events, unless these are independent.
    answers: Mutex<BoxStream<'static, FeedAnswer>>,
    /// Is set when the topic and the store are open.
    opened: Arc<OnceLock<()>>,
}

impl PythonFeed {
    pub(crate) fn start(
        connection: &Connection,
        spool: Spool,
        arguments: FeedArguments,
    ) -> PyResult<(PythonJob, Self)> {
        let (job, sender) = connection.feed();
        let job = job
            .order(order_of(&arguments.order).map_err(exception)?)
            .given(arguments.id, PublishJob::id_columns)
            .given(arguments.writer, PublishJob::writer)
            .when(arguments.independent, PublishJob::independent)
            .given(arguments.timeout, |job, seconds| {
                job.event_timeout(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
            })
            .given(arguments.partitions, PublishJob::create_topic);
        // Each problem reaches Python through its receipt.
        let job = arguments
            .events
            .apply_to(job, settings(spool))
            .map_err(exception)?
            .on_problem(|_| {});

        let (awaited, mut receiver) = mpsc::unbounded_channel::<AwaitedAnswer>();
        let answers = stream::poll_fn(move |context| receiver.poll_recv(context));
        let answers = if arguments.independent {
            answers.buffer_unordered(usize::MAX).boxed()
        } else {
            answers.then(|answer| answer).boxed()
        };
        let feed = Self {
            senders: Mutex::new(Some((sender, awaited))),
            answers: Mutex::new(answers),
            opened: Arc::default(),
        };

        let opened = Arc::clone(&feed.opened);
        let job = PythonJob::start(async move |control| {
            let job = control.run(job.open()).await?;
            let _ = opened.set(());
            let ended = job.run_until(control.stopped()).await;
            outcome(&ended.map_err(exception)?, None)
        })?;
        Ok((job, feed))
    }
}

#[pymethods]
impl PythonFeed {
    fn is_open(&self) -> bool {
        self.opened.get().is_some()
    }

    /// Sends an event, unless the job has no room or has ended. Returns whether `receipt` will get an answer.
    /// Its caller has already `waited` for room.
    fn offer(
        &self,
        content: OfferedContent,
        metadata: MetadataArguments,
        receipt: Py<PyAny>,
        waited: f64,
    ) -> PyResult<bool> {
        let metadata = metadata.read().map_err(exception)?;
        let senders = self.senders.lock();
        let Some((sender, answers)) = &*senders else {
            return Ok(false);
        };

        let sender = sender.since(Stopwatch::started_before(Duration::from_secs_f64(waited)));
        let sending = pin!(async move {
            match content {
                OfferedContent::Feature(text) => {
                    let feature = NewFeature::of_json(Bytes::from_owner(text));
                    sender.send_with(feature, metadata).await
                }
                OfferedContent::Deletion(id) => sender.delete_with(id, metadata).await,
            }
        });
        // One poll is enough: a send that is pending has found no room.
        let sent = match sending.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Err(fault)) if fault.kind == FaultKind::Fenced => return Ok(false),
            Poll::Ready(sent) => sent.map_err(exception)?,
        };

        let answer = async move { (receipt, sent.durable().await.err().map(failure)) };
        Ok(answers.send(Box::pin(answer)).is_ok())
    }

    /// Waits without the GIL, and returns the next answers. Returns `None` after the last answer of a closed feed.
    fn answers(&self, python: Python<'_>, milliseconds: u64) -> Option<Vec<FeedAnswer>> {
        python.detach(|| {
            let mut answers = self.answers.lock();
            let waker = Waker::from(Arc::new(ThreadWaker(thread::current())));
            let mut ready = Vec::new();
            while let Poll::Ready(next) = answers.poll_next_unpin(&mut Context::from_waker(&waker))
            {
                match next {
                    Some(answer) => ready.push(answer),
                    None => return (!ready.is_empty()).then_some(ready),
                }
            }
            if ready.is_empty() {
                thread::park_timeout(Duration::from_millis(milliseconds));
            }
            Some(ready)
        })
    }

    /// Takes no more events. The job ends after those that it has.
    fn close(&self) {
        self.senders.lock().take();
    }
}

impl Drop for PythonFeed {
    fn drop(&mut self) {
        // The end of the sender would wake a runtime that only the parent has.
        if has_lost_threads() {
            let answers = std::mem::replace(self.answers.get_mut(), stream::empty().boxed());
            std::mem::forget((self.senders.get_mut().take(), answers));
        }
    }
}

/// Returns the exception of a receipt. A feed that has ended is like an outage: the event can be sent again.
fn failure(fault: Fault) -> PyErr {
    match fault.kind {
        FaultKind::Fenced => exception(fault.with_kind(FaultKind::Unavailable)),
        _ => exception(fault),
    }
}

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
