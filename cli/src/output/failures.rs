//! Prints failures: as text on standard error, and for `--report json` also on standard output.

use std::{
    ffi::OsString,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use serde::Serialize;

use crate::failure::{Failure, FailureCause};

/// Whether the failure of the command still needs its JSON.
static NEEDS_JSON: AtomicBool = AtomicBool::new(false);

/// The member `error` of a report.
#[derive(Serialize)]
pub(crate) struct ErrorMember {
    message: String,
    cause: FailureCause,
    can_retry: bool,
}

impl ErrorMember {
    pub(crate) fn of(failure: &Failure) -> Self {
        Self {
            message: failure.message.clone(),
            cause: failure.cause,
            can_retry: failure.cause.can_retry(),
        }
    }
}

#[derive(Serialize)]
struct FailedReport<'a, T> {
    #[serde(flatten)]
    report: Option<&'a T>,
    error: ErrorMember,
}

/// Notes whether some arguments ask for JSON. It does not parse them, because they can be wrong.
pub(crate) fn note_format(args: &[OsString]) {
    let has = |word: &str| args.iter().any(|arg| arg == word);
    let is_json = has("--report=json")
        || args
            .windows(2)
            .any(|pair| pair[0] == "--report" && pair[1] == "json")
        || (has("owners") && has("--json"));
    NEEDS_JSON.store(is_json, Relaxed);
}

fn print_json<T: Serialize>(report: Option<&T>, failure: &Failure) -> Result<(), Failure> {
    NEEDS_JSON.store(false, Relaxed);
    let error = ErrorMember::of(failure);
    super::json(&FailedReport { report, error })
}

/// Prints a report in JSON, with the failure that ends its work. So the last line still has the counts.
pub(crate) fn json_with<T: Serialize>(
    report: &T,
    failure: Option<&Failure>,
) -> Result<(), Failure> {
    match failure {
        Some(failure) => print_json(Some(report), failure),
        None => super::json(report),
    }
}

/// Prints the failure of the command in JSON, if that is wanted and no report has it.
pub(crate) fn json_of(failure: &Failure) {
    if NEEDS_JSON.load(Relaxed) {
        // Standard output itself can be what has failed.
        let _ = print_json(None::<&()>, failure);
    }
}

/// The failures of the layers of a copy. One layer that fails does not hold back the others.
#[derive(Default)]
pub(crate) struct LayerFailures {
    /// The failure that ends the command, which prints its text.
    last: Option<Failure>,
}

impl LayerFailures {
    /// Takes the failure of a layer. In JSON, it has the place of the report of that layer.
    pub(crate) fn add(
        &mut self,
        layer: Option<&str>,
        failure: Failure,
        is_json: bool,
    ) -> Result<(), Failure> {
        self.add_about(&serde_json::json!({ "layer": layer }), failure, is_json)
    }

    /// Takes a failure whose JSON begins with the members of `subject`.
    pub(crate) fn add_about(
        &mut self,
        subject: &serde_json::Value,
        failure: Failure,
        is_json: bool,
    ) -> Result<(), Failure> {
        if is_json {
            print_json(Some(subject), &failure)?;
        }
        if let Some(earlier) = self.last.replace(failure) {
            super::refusal::print(&earlier);
        }
        Ok(())
    }

    /// Returns the last failure.
    pub(crate) fn check(self) -> Result<(), Failure> {
        self.last.map_or(Ok(()), Err)
    }
}
