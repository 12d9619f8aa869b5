//! Converts errors of PostgreSQL into faults.

use crate::{Fault, FaultKind, Message, fault::with_sources};
use tokio_postgres::{
    Error,
    error::{DbError, Severity, SqlState},
};

/// Converts an error into a fault. [`FaultKind::Rejected`] means that at least one row of the batch
/// cannot be stored.
pub fn fault_of(error: Error) -> Fault {
    describe(&error)
}

/// Returns whether the cause of a fault is an error of the server with this code.
pub fn has_code(fault: &Fault, code: &SqlState) -> bool {
    fault.sql_state() == Some(code.code())
}

/// Returns the words of the server with their code, or those of the client.
pub(super) fn cause_of(error: &Error) -> Message {
    let Some(database_error) = error.as_db_error() else {
        return with_sources(error).into();
    };

    let detail = database_error
        .detail()
        .map(|detail| format!(" ({detail})"))
        .unwrap_or_default();
    let advice = match *database_error.code() {
        SqlState::DUPLICATE_PSTATEMENT | SqlState::INVALID_SQL_STATEMENT_NAME => {
            message!(
                "; hint: a connection pooler such as PgBouncer needs max_prepared_statements above 0, or pool_mode=session"
            )
        }
        _ => Message::default(),
    };
    let code = database_error.code().code();
    let words = database_error.message().replace('\n', " ");
    message!("{words}{detail} [{code}]{advice}")
}

fn describe(error: &Error) -> Fault {
    let detail = message!("PostgreSQL: {}", cause_of(error));
    let kind = match error.as_db_error() {
        Some(answer) => match kind_of(answer.code()) {
            // The session has ended, as when a pooler loses its server. That says nothing about a row.
            FaultKind::Rejected if ends_session(answer) => FaultKind::Unavailable,
            kind => kind,
        },
        None => kind_without_code(error),
    };
    Fault::of_postgres(kind, detail, error.code().map(SqlState::code))
}

fn ends_session(answer: &DbError) -> bool {
    // A server translates the word, and a pooler can send nothing else.
    matches!(
        answer.parsed_severity(),
        Some(Severity::Fatal | Severity::Panic)
    ) || answer.severity() == "FATAL"
}

/// Converts an error at startup into a fault. `what` is the action that failed. Every kind except
/// [`FaultKind::Unavailable`] becomes [`FaultKind::Configuration`], because a person must fix the
/// cause.
pub fn cannot(what: &str, error: &Error) -> Fault {
    let fault = describe(error);
    let kind = if fault.kind == FaultKind::Unavailable {
        fault.kind
    } else {
        FaultKind::Configuration
    };
    Fault::new(kind, message!("cannot {what}: {fault}")).caused_by(&fault)
}

fn kind_without_code(error: &Error) -> FaultKind {
    if is_interrupted(error) {
        return FaultKind::Unavailable;
    }
    let text = with_sources(error);
    // The client library has no codes for its own errors, so settings are recognised by the text.
    let is_setting = text.contains("invalid configuration")
        || text.contains("password missing")
        || text.contains("TLS");
    if is_setting {
        FaultKind::Configuration
    } else {
        FaultKind::Unavailable
    }
}

/// Returns whether the connection has ended. A restarting server can end it within the TLS
/// handshake.
fn is_interrupted(error: &Error) -> bool {
    use std::io::ErrorKind::{
        BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof,
    };
    let mut causes =
        std::iter::successors(std::error::Error::source(error), |cause| cause.source())
            .filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    causes.any(|cause| {
        matches!(
            cause.kind(),
            BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof
        )
    })
}

/// Returns the kind of fault for an SQLSTATE. The first two characters of a code are its class.
fn kind_of(code: &SqlState) -> FaultKind {
    match *code {
        SqlState::LOCK_NOT_AVAILABLE | SqlState::OBJECT_IN_USE => return FaultKind::Unavailable,
        // The administrator must repair the table or the index. Then, the same change can succeed.
        SqlState::DATA_CORRUPTED | SqlState::INDEX_CORRUPTED => return FaultKind::Unavailable,
        _ => {}
    }

    let class = code.code().get(..2).unwrap_or_default();
    match class {
        // Rollback (serialisation, deadlock), connection, resources, operator intervention, system.
        "40" | "08" | "53" | "57" | "58" => FaultKind::Unavailable,
        // The transaction had already ended. A new one can succeed.
        "25" => FaultKind::Unavailable,
        // Cardinality, data, constraints, program limits, and internal errors. PostGIS reports
        // invalid geometries as internal errors.
        "21" | "22" | "23" | "54" | "XX" => FaultKind::Rejected,
        _ => FaultKind::Configuration,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_code_overrules_its_class() {
        for (code, kind) in [
            (SqlState::INTERNAL_ERROR, FaultKind::Rejected),
            (SqlState::INDEX_CORRUPTED, FaultKind::Unavailable),
            (
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                FaultKind::Configuration,
            ),
            (SqlState::LOCK_NOT_AVAILABLE, FaultKind::Unavailable),
        ] {
            assert_eq!(kind_of(&code), kind, "{}", code.code());
        }
    }
}
