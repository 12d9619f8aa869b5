//! `--quiet`: holds back summaries and notes, and prints them only if the command fails, because
//! they explain its exit status then.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use geoclaim::{NoteKind, Notice};
use parking_lot::Mutex;

/// Number of lines that are held. A consumer can run for years, so older ones are dropped.
const HELD_LINES: usize = 1_000;

static IS_ON: AtomicBool = AtomicBool::new(false);

/// The functions that print the held lines.
static HELD: Mutex<VecDeque<Box<dyn FnOnce() + Send>>> = Mutex::new(VecDeque::new());

pub(crate) fn begin() {
    IS_ON.store(true, Relaxed);
}

pub(crate) fn is_on() -> bool {
    IS_ON.load(Relaxed)
}

/// Prints a line at once, or with `--quiet` after a failure.
pub(super) fn unless_quiet(print: impl FnOnce() + Send + 'static) {
    if !is_on() {
        return print();
    }
    let mut held = HELD.lock();
    if held.len() == HELD_LINES {
        held.pop_front();
    }
    held.push_back(Box::new(print));
}

/// Prints the held lines.
pub(crate) fn release() {
    let held = std::mem::take(&mut *HELD.lock());
    held.into_iter().for_each(|print| print());
}

/// Returns whether a notice needs no action, and tells of no value that is changed, lost or
/// exposed, and of no type.
pub(super) fn is_routine(notice: &Notice) -> bool {
    match notice.without_topic() {
        Notice::Input(note) => matches!(
            note.kind,
            NoteKind::ListOfProperties
                | NoteKind::NoGeometry
                | NoteKind::RenamedColumn
                | NoteKind::SharedFolder
        ),
        Notice::LocalStore { .. } | Notice::NoDeadLetterTopic { .. } => true,
        _ => !notice.is_warning(),
    }
}
