//! Starts a push over if the store cannot give it the unchanged rows that it has not staged.
//!
//! A new base that was not foreseen takes these rows from the release before. If that is damaged,
//! the input is read again, and staged wholly. An input that can be read only once is staged wholly
//! from the start.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::NoticeList;

use crate::{Notice, Source, push::PushJob};

/// Whether a push can read its input again.
#[derive(Default)]
pub(crate) enum PushRestart {
    /// The first reading has not begun.
    #[default]
    Undecided,
    Possible(Vec<Source>),
    /// The first reading has failed, because the store is damaged.
    Due(Vec<Source>),
    Impossible,
}

impl PushJob {
    /// Keeps the sources for a second reading, once the URLs among them are downloaded.
    pub(crate) fn keep_sources(&self) {
        let mut second = self.restart.lock();
        if matches!(*second, PushRestart::Undecided) {
            let sources = Source::again(&self.sources.lock());
            *second = match sources {
                Some(sources) if !sources.is_empty() && !self.stages_all && !self.resends => {
                    PushRestart::Possible(sources)
                }
                _ => PushRestart::Impossible,
            };
        }
    }

    /// Returns whether unchanged rows need not be staged.
    pub(crate) fn can_start_over(&self) -> bool {
        matches!(*self.restart.lock(), PushRestart::Possible(_))
    }

    /// Notes the fault of a step that reads nothing from the store but rows that were not staged.
    pub(crate) fn note_lost_rows(&self, fault: &Fault) {
        let mut second = self.restart.lock();
        if let PushRestart::Possible(sources) = &mut *second
            && fault.kind == FaultKind::Corrupt
        {
            *second = PushRestart::Due(std::mem::take(sources));
        }
    }

    /// Makes the job ready for a second reading, if that is due after a fault. Returns the list for
    /// its notices, which drops those that the first reading has given.
    pub(crate) fn start_over(&self, fault: &Fault, notices: &NoticeList) -> Option<NoticeList> {
        let second = std::mem::replace(&mut *self.restart.lock(), PushRestart::Impossible);
        let PushRestart::Due(sources) = second else {
            return None;
        };
        *self.sources.lock() = sources;
        let damage = fault.message.statement();
        let cause = format!(
            "reading the input again, because the release before is damaged: {damage}; the new base takes all features from the input, and `geoclaim verify` names the older releases that stay damaged"
        );
        notices.give(Notice::StoreDamage { cause });
        Some(notices.without_repetitions())
    }
}
