//! Errors of geoclaim, classified by their consequence.
//!
//! [`FaultKind`] says what an error means for the caller, whichever library raised it. Only
//! [`action_after`] turns a kind into an action. Its `match` is exhaustive, so a new kind does not
//! compile without an action.
//!
//! The [`Message`] of a [`Fault`] is for people. Decisions use its other values: the kind, the cause
//! and PostgreSQL's code. [`Fault::caused_by`] passes them on to a fault with more context.

mod retry;

use std::{error::Error, io};

use crate::{Message, Setting, ToMessage, full_disk};

pub use retry::{FaultAction, RetrySettings, RetryState, action_after, pause};

/// Kind of a fault, which decides how the caller continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FaultKind {
    /// Temporary failure: timeout, HTTP 5xx, throttling or expired credentials. A retry may
    /// succeed.
    Unavailable,
    /// The store does not have the body.
    Missing,
    /// The body has fewer bytes than declared.
    Truncated,
    /// The body has more bytes than declared.
    Lengthened,
    /// The body has the declared length, but another digest.
    Corrupt,
    /// The input is not a valid envelope or not valid GeoJSON.
    Malformed,
    /// The input exceeds a configured limit.
    TooLarge,
    /// Input that only an attacker or a faulty producer writes, such as a key that does not match
    /// the digest.
    Hostile,
    /// Parts of the input contradict each other, such as the bbox of an envelope and its body.
    Mismatch,
    /// The receiver refuses the change. A retry would fail, too.
    Rejected,
    /// The lease is lost or the partition is revoked. Another worker continues the work.
    Fenced,
    /// Wrong topic, missing permission or invalid setting. An operator must act.
    Configuration,
}

impl FaultKind {
    /// Returns the stable name of the kind in dead letters, logs and counters.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Missing => "body_missing",
            Self::Truncated => "body_truncated",
            Self::Lengthened => "body_lengthened",
            Self::Corrupt => "body_corrupt",
            Self::Malformed => "malformed",
            Self::TooLarge => "too_large",
            Self::Hostile => "hostile",
            Self::Mismatch => "envelope_mismatch",
            Self::Rejected => "rejected",
            Self::Fenced => "fenced",
            Self::Configuration => "configuration",
        }
    }

    /// Returns the class of the kind, to group dead letters.
    pub const fn class(self) -> &'static str {
        match self {
            Self::Unavailable => "transient",
            Self::Missing => "missing",
            Self::Truncated | Self::Lengthened | Self::Corrupt => "damaged",
            Self::Malformed | Self::TooLarge | Self::Hostile | Self::Mismatch => "poison",
            Self::Rejected => "outcome",
            Self::Fenced => "fenced",
            Self::Configuration => "configuration",
        }
    }
}

/// Error with its kind and a text for people. The text never contains a secret or a whole body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Fault {
    /// Kind, which decides how the caller continues.
    pub kind: FaultKind,
    /// Failed action, its cause, and what to do.
    pub message: Message,
    /// Boxed, because each `Result` of the libraries has room for a fault.
    facts: Box<FaultFacts>,
}

/// What decisions need to know about a fault, beside its kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct FaultFacts {
    cause: Option<FaultCause>,
    sql_state: Option<String>,
    /// Whether the text is only that of a database, and does not say what has failed.
    lacks_action: bool,
}

/// Causes for which some caller does more than the kind of the fault says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultCause {
    FullDisk,
    /// The store lacks a file of a release, or a body that the release refers to.
    MissingFile,
    /// The topic belongs to another writer than this job.
    OtherWriter,
}

impl Fault {
    /// Creates a fault from a text or a [`Message`].
    pub fn new(kind: FaultKind, message: impl ToMessage) -> Self {
        Self {
            kind,
            message: message.to_message(),
            facts: Box::default(),
        }
    }

    /// Creates a fault of kind [`FaultKind::Unavailable`].
    pub fn unavailable(message: impl ToMessage) -> Self {
        Self::new(FaultKind::Unavailable, message)
    }

    /// Creates a fault of kind [`FaultKind::Malformed`].
    pub fn malformed(message: impl ToMessage) -> Self {
        Self::new(FaultKind::Malformed, message)
    }

    /// Creates a fault of kind [`FaultKind::Configuration`].
    pub fn configuration(message: impl ToMessage) -> Self {
        Self::new(FaultKind::Configuration, message)
    }

    /// Keeps what is known about the error that has led to this fault. The text stays as it is.
    ///
    /// Another fault passes on its cause and its code. If the cause is a full disk,
    /// [`FaultKind::Configuration`] becomes [`FaultKind::Unavailable`], because no setting is wrong.
    #[must_use]
    pub fn caused_by(mut self, error: &(dyn Error + 'static)) -> Self {
        if let Some(inner) = error_chain(error).find_map(|error| error.downcast_ref::<Self>()) {
            self.facts.cause = inner.facts.cause;
            self.facts.sql_state.clone_from(&inner.facts.sql_state);
        }
        if self.is_full_disk() || error_chain(error).any(full_disk::is_error) {
            return self.of_full_disk();
        }
        self
    }

    /// Recognises a full disk by the words of the system, for a fault whose error was only a text.
    #[doc(hidden)]
    #[must_use]
    pub fn with_quoted_cause(self) -> Self {
        if self.facts.cause.is_none() && self.message.foreign_words().any(full_disk::is_cause_in) {
            return self.of_full_disk();
        }
        self
    }

    pub(crate) fn of_full_disk(mut self) -> Self {
        self.facts.cause = Some(FaultCause::FullDisk);
        if self.kind == FaultKind::Configuration {
            self.kind = FaultKind::Unavailable;
        }
        self
    }

    /// Records that the store lacks a file of a release, or a body that the release refers to.
    #[doc(hidden)]
    #[must_use]
    pub fn of_missing_file(mut self) -> Self {
        self.facts.cause = Some(FaultCause::MissingFile);
        self
    }

    /// Records that the topic belongs to another writer than this job.
    #[doc(hidden)]
    #[must_use]
    pub fn of_other_writer(mut self) -> Self {
        self.facts.cause = Some(FaultCause::OtherWriter);
        self
    }

    /// Returns whether the cause is [another writer](Self::of_other_writer).
    #[doc(hidden)]
    pub fn is_of_other_writer(&self) -> bool {
        self.facts.cause == Some(FaultCause::OtherWriter)
    }

    /// Returns the same fault with another kind.
    #[must_use]
    pub fn with_kind(self, kind: FaultKind) -> Self {
        Self { kind, ..self }
    }

    /// Returns the SQLSTATE, such as `55P03`, if the cause is an error of a PostgreSQL server.
    pub fn sql_state(&self) -> Option<&str> {
        self.facts.sql_state.as_deref()
    }

    /// Creates the fault for an error of PostgreSQL or its client, which names no action yet.
    #[cfg(feature = "postgres")]
    pub(crate) fn of_postgres(kind: FaultKind, message: Message, sql_state: Option<&str>) -> Self {
        let mut fault = Self::new(kind, message);
        fault.facts.sql_state = sql_state.map(str::to_owned);
        fault.facts.lacks_action = true;
        if sql_state == Some(tokio_postgres::error::SqlState::DISK_FULL.code()) {
            return fault.of_full_disk();
        }
        fault
    }

    /// Returns whether the text is only that of a database, and does not say what has failed.
    #[doc(hidden)]
    pub fn lacks_action(&self) -> bool {
        self.facts.lacks_action
    }

    /// Returns whether the cause is a full disk, or a quota that is reached.
    pub fn is_full_disk(&self) -> bool {
        self.facts.cause == Some(FaultCause::FullDisk)
    }

    /// Returns whether the cause is a [missing file](Self::of_missing_file).
    #[doc(hidden)]
    pub fn is_missing_file(&self) -> bool {
        self.facts.cause == Some(FaultCause::MissingFile)
    }

    /// Names a setting whose change can remove the fault.
    #[must_use]
    pub fn about(mut self, setting: Setting) -> Self {
        self.message = self.message.about(setting);
        self
    }

    /// Returns the settings whose change can remove the fault.
    pub fn settings(&self) -> Vec<Setting> {
        self.message.settings().to_vec()
    }

    /// Adds a hint.
    #[must_use]
    pub fn advising(self, advice: impl ToMessage) -> Self {
        let message = message!("{self}; hint: {advice}");
        Self { message, ..self }
    }

    /// Adds an alternative to the last hint. If there is none, the alternative becomes a hint.
    #[doc(hidden)]
    #[must_use]
    pub fn offering(self, alternative: &str) -> Self {
        if self.message.hints().is_empty() {
            return self.advising(alternative);
        }
        self.adding(alternative)
    }

    /// Adds a clause that continues the cause or the last hint.
    #[doc(hidden)]
    #[must_use]
    pub fn adding(self, clause: impl ToMessage) -> Self {
        let message = message!("{self}; {clause}");
        Self { message, ..self }
    }

    /// Returns the message as [one line](Message::one_line), for a log or a dead letter.
    pub fn one_line(&self) -> String {
        self.message.one_line()
    }
}

impl ToMessage for Fault {
    fn to_message(&self) -> Message {
        self.message.clone()
    }
}

impl From<Fault> for Message {
    fn from(fault: Fault) -> Self {
        fault.message
    }
}

/// Returns an error and its sources, including the error that an [`io::Error`] wraps.
fn error_chain<'e>(
    error: &'e (dyn Error + 'static),
) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| {
        match error.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => error.source(),
        }
    })
}

/// Returns the default in place of any error but an outage.
pub fn unless_refused<T: Default>(result: Result<T, Fault>) -> Result<T, Fault> {
    match result {
        Err(fault) if fault.kind != FaultKind::Unavailable => Ok(T::default()),
        result => result,
    }
}

/// Returns the text of an error and of its sources. Often only the last source names the cause.
pub(crate) fn with_sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a fault with a further clause, in each way in which it can get one.
    fn with_clauses(fault: &Fault) -> [Fault; 4] {
        let wrapper = Fault::new(fault.kind, message!("cannot pull: {fault}: and more"));
        [
            fault.clone().adding("then: more"),
            fault.clone().advising("do: more"),
            wrapper.clone().caused_by(fault),
            wrapper.caused_by(&io::Error::other(fault.clone())),
        ]
    }

    #[test]
    fn a_further_clause_keeps_the_settings() {
        let fault = Fault::malformed(Setting::Delete.after("no")).about(Setting::MaxDelete);
        for longer in with_clauses(&fault) {
            let settings = [Setting::Delete, Setting::MaxDelete];
            assert_eq!(longer.settings(), settings, "{longer}");
        }
    }

    #[test]
    fn a_further_clause_keeps_the_cause() {
        let error = io::Error::from(io::ErrorKind::StorageFull);
        let full_disk = Fault::configuration("cannot write a").caused_by(&error);
        for longer in with_clauses(&full_disk) {
            assert!(longer.is_full_disk(), "{longer}");
            assert_eq!(longer.kind, FaultKind::Unavailable);
        }

        let missing_file = Fault::new(FaultKind::Corrupt, "cannot read a").of_missing_file();
        assert!(
            with_clauses(&missing_file)
                .iter()
                .all(Fault::is_missing_file)
        );
    }

    #[cfg(feature = "postgres")]
    #[test]
    fn a_further_clause_keeps_the_code_of_postgresql() {
        let fault = Fault::of_postgres(FaultKind::Unavailable, "no".into(), Some("53100"));
        for longer in with_clauses(&fault) {
            assert_eq!(longer.sql_state(), Some("53100"), "{longer}");
            assert!(longer.is_full_disk(), "{longer}");
        }
    }

    #[test]
    fn the_words_of_a_cause_or_a_code_are_neither() {
        let fault = Fault::configuration("cannot read a: No space left on device [53100]")
            .caused_by(&io::Error::from(io::ErrorKind::NotFound));
        assert_eq!(fault.kind, FaultKind::Configuration);
        assert_eq!((fault.is_full_disk(), fault.sql_state()), (false, None));
    }

    #[test]
    fn a_quoted_cause_changes_only_a_fault_whose_cause_is_unknown() {
        let quoted = Fault::configuration("cannot write a: No space left on device");
        let recognised = quoted.with_quoted_cause();
        assert!(recognised.is_full_disk());
        assert_eq!(recognised.kind, FaultKind::Unavailable);

        let not_retried = recognised.with_kind(FaultKind::Configuration);
        assert_eq!(not_retried.clone().with_quoted_cause(), not_retried);
    }

    #[test]
    fn a_line_for_a_log_is_one_line_and_bounded() {
        let fault = Fault::malformed(format!("a\nb\u{1b}[31m{}", "x".repeat(10_000)));
        let line = fault.one_line();
        assert!(
            line.starts_with("a\\nb\\u{1b}[31m") && line.len() < 300,
            "{line}"
        );
    }
}
