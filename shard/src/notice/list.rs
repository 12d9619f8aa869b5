//! Delivers the notices of a job: to its handler or the log, and with its result.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;

use super::Notice;

/// Target of the notices in the log. The Python module and filters of users select them by it.
const LOG_TARGET: &str = "geoclaim::notice";

/// Function that receives each notice.
pub type NoticeHandler = Arc<dyn Fn(&Notice) + Send + Sync>;

/// Logs a notice.
pub fn log(notice: &Notice) {
    if notice.is_warning() {
        tracing::warn!(target: LOG_TARGET, "{notice}");
    } else {
        tracing::info!(target: LOG_TARGET, "{notice}");
    }
}

/// Notices of one job.
#[derive(Clone)]
pub struct NoticeList {
    handler: NoticeHandler,
    notices: Arc<Mutex<Vec<Notice>>>,
}

/// Maximum number of notices that a job keeps. A consumer can run for years.
const MAX_KEPT: usize = 100;

impl NoticeList {
    /// Makes an empty list, which also passes each notice to `handler`.
    pub fn new(handler: NoticeHandler) -> Self {
        Self {
            handler,
            notices: Arc::default(),
        }
    }

    /// Passes a notice to the handler, and keeps it for the result.
    pub fn give(&self, notice: Notice) {
        (self.handler)(&notice);
        let mut notices = self.notices.lock();
        if notices.len() < MAX_KEPT {
            notices.push(notice);
        }
    }

    /// Returns a list that passes on to this one only what this one has not had so far.
    pub fn without_repetitions(&self) -> Self {
        let list = self.clone();
        let earlier = self.all();
        Self::new(Arc::new(move |notice: &Notice| {
            if !earlier.contains(notice) {
                list.give(notice.clone());
            }
        }))
    }

    /// Returns the notices so far.
    pub fn all(&self) -> Vec<Notice> {
        self.notices.lock().clone()
    }
}

impl fmt::Debug for NoticeList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.all()).finish()
    }
}
