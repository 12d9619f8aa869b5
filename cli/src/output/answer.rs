//! Sends the lines of a report to standard output, for a command whose text is its answer.

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use geoclaim_common::platform::is_closed_pipe;
use parking_lot::Mutex;

use super::{broken, progress, unwritten};
use crate::failure::Failure;

static IS_ANSWERING: AtomicBool = AtomicBool::new(false);

/// Whether the exit status tells the answer too, so that `--quiet` holds it back.
static IS_VERDICT: AtomicBool = AtomicBool::new(false);

/// The first write that has failed. No further line is written then.
static FAILURE: Mutex<Option<io::Error>> = Mutex::new(None);

/// Makes each further [line](super::line) a part of the answer.
pub(crate) fn begin() {
    IS_ANSWERING.store(true, Relaxed);
}

/// Declares that the answer of a command which succeeds needs no action, so `--quiet` omits it.
pub(crate) fn as_verdict() {
    IS_VERDICT.store(true, Relaxed);
}

pub(super) fn is_verdict() -> bool {
    IS_VERDICT.load(Relaxed)
}

pub(super) fn has_begun() -> bool {
    IS_ANSWERING.load(Relaxed)
}

pub(super) fn print(text: &str) {
    let line = if io::stdout().is_terminal() {
        broken(text, console::Term::stdout().size().1.into())
    } else {
        // The styles were chosen for standard error.
        console::strip_ansi_codes(text).into_owned()
    };
    let mut failure = FAILURE.lock();
    if failure.is_none() {
        progress::above(|| *failure = io::stdout().write_all((line + "\n").as_bytes()).err());
    }
}

/// Returns whether no further line is written.
#[cfg(feature = "parquet")]
pub(crate) fn has_ended() -> bool {
    FAILURE.lock().is_some()
}

/// Fails if a line of the answer could not be written. A reader that has closed the pipe is no
/// failure, and the command keeps its own exit status.
pub(crate) fn check() -> Result<(), Failure> {
    match FAILURE.lock().take() {
        Some(error) if !is_closed_pipe(&error) => Err(unwritten(error)),
        _ => Ok(()),
    }
}
