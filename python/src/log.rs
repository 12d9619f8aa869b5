//! Keeps the log of the library until Python takes it. No thread of a job ever needs the GIL for it.

use std::{
    fmt::{self, Write as _},
    sync::Once,
};

use parking_lot::Mutex;
use pyo3::prelude::*;
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    filter::filter_fn,
    layer::{Context, SubscriberExt as _},
    util::SubscriberInitExt as _,
};

/// Maximum number of messages that wait. Later ones are dropped.
const MAX_WAITING: usize = 10_000;

/// Messages, with their levels in the module `logging`.
static WAITING: Mutex<Vec<(u8, String)>> = Mutex::new(Vec::new());

/// Begins to keep the log. Not at the import, because the program has a log of its own.
pub(crate) fn subscribe() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // Below a warning, the engines log each event. Only the notices of the jobs are wanted.
        let filter = filter_fn(|metadata| {
            let is_notice = metadata.target() == "geoclaim::notice";
            metadata.is_event() && (*metadata.level() <= Level::WARN || is_notice)
        })
        .with_max_level_hint(Level::INFO);
        let _ = tracing_subscriber::registry()
            .with(LogQueue.with_filter(filter))
            .try_init();
    });
}

/// Returns the messages since the last call.
#[pyfunction]
pub(crate) fn take_log() -> Vec<(u8, String)> {
    std::mem::take(&mut WAITING.lock())
}

struct LogQueue;

impl<S: Subscriber> Layer<S> for LogQueue {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = String::new();
        let mut fields = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, " {name}={value:?}"),
            };
        });
        let level = match *event.metadata().level() {
            Level::ERROR => 40,
            Level::WARN => 30,
            _ => 20,
        };

        let mut waiting = WAITING.lock();
        if waiting.len() < MAX_WAITING {
            waiting.push((level, message + &fields));
        }
    }
}
