//! Passes messages through the errors of the crate `parquet`.

use geoclaim_common::Message;
use parquet::errors::ParquetError;

/// Returns the text of an error, without the name of its kind.
pub(crate) fn cause_of(error: ParquetError) -> Message {
    match error {
        ParquetError::General(cause) | ParquetError::EOF(cause) => cause.into(),
        ParquetError::External(cause) => match cause.downcast() {
            Ok(message) => *message,
            Err(cause) => cause.to_string().into(),
        },
        other => other.to_string().into(),
    }
}

/// Returns an error that keeps its message until [`cause_of`] takes it.
pub(super) fn refusal(message: Message) -> ParquetError {
    ParquetError::External(Box::new(message))
}
