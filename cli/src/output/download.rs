//! Shows the progress that the library logs for a download: as a line on a terminal, as JSON, or as
//! occasional notes.

use std::{fmt, time::Duration};

use geoclaim_common::clock::Stopwatch;
use parking_lot::Mutex;
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

use super::{
    progress::{self, ProgressForm},
    quiet,
};

/// Time before the first note of a download.
const FIRST_NOTE: Duration = Duration::from_secs(5);

/// Time between two notes.
const NOTES: Duration = Duration::from_secs(30);

/// Layer for the events with the target `DOWNLOAD_PROGRESS`.
pub(super) struct DownloadDisplay {
    has_line: bool,
    next_note: Mutex<Option<NextNote>>,
}

impl DownloadDisplay {
    /// `is_text` says whether the log is text, beside which a terminal can have a line.
    pub(super) fn new(is_text: bool) -> Self {
        Self {
            has_line: is_text && progress::form() == ProgressForm::Line,
            next_note: Mutex::new(None),
        }
    }
}

struct NextNote {
    since: Stopwatch,
    after: Duration,
}

impl NextNote {
    fn after(after: Duration) -> Self {
        let since = Stopwatch::start();
        Self { since, after }
    }
}

#[derive(Default)]
struct DownloadReport {
    message: String,
    has_ended: bool,
    bytes: u64,
    expected_bytes: Option<u64>,
}

impl Visit for DownloadReport {
    fn record_bool(&mut self, _: &Field, has_ended: bool) {
        self.has_ended = has_ended;
    }

    fn record_u64(&mut self, field: &Field, bytes: u64) {
        match field.name() {
            "bytes" => self.bytes = bytes,
            _ => self.expected_bytes = Some(bytes),
        }
    }

    fn record_debug(&mut self, _: &Field, message: &dyn fmt::Debug) {
        self.message = format!("{message:?}");
    }
}

impl<S: Subscriber> Layer<S> for DownloadDisplay {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut report = DownloadReport::default();
        event.record(&mut report);

        let mut next = self.next_note.lock();
        if report.has_ended {
            *next = None;
            progress::show_download(None);
        } else if self.has_line {
            progress::show_download(Some(report.message));
        } else if progress::form() == ProgressForm::Json {
            progress::report("bytes downloaded", report.bytes, report.expected_bytes);
        } else if !quiet::is_on() {
            let next = next.get_or_insert_with(|| NextNote::after(FIRST_NOTE));
            if next.since.elapsed() >= next.after {
                *next = NextNote::after(NOTES);
                super::note(&report.message);
            }
        }
    }
}
