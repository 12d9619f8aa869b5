//! Names the rows of a web service in messages. Its reader cannot correct a row, but can leave it out.

use super::SourceLocation;
use geoclaim_common::Message;

/// What the URL of a service needs to leave out a row.
#[derive(Debug)]
pub(crate) struct RowExclusion {
    /// Field with the object id.
    pub(crate) field: String,
    /// Whether the URL has parameters, and whether `where` is among them.
    pub(crate) has_query: bool,
    pub(crate) has_condition: bool,
}

impl RowExclusion {
    /// Returns the advice for a row. It percent-encodes `<>`, which a shell takes for a redirection.
    pub(crate) fn advice(&self, id: i64) -> String {
        let field = &self.field;
        if self.has_condition {
            return format!(
                "to leave out that row, add %20AND%20{field}%3C%3E{id} to the parameter where of the address"
            );
        }
        let separator = if self.has_query { '&' } else { '?' };
        format!("to leave out that row, add {separator}where={field}%3C%3E{id} to the address")
    }
}

/// The object id of each row of a table, in their order.
#[derive(Debug)]
pub(crate) struct ObjectIds {
    pub(crate) ids: Vec<i64>,
    pub(crate) exclusion: RowExclusion,
}

impl ObjectIds {
    /// Adds the object id and the advice to the problem of a row.
    pub(crate) fn explain(&self, place: SourceLocation, problem: &Message) -> Option<Message> {
        let row = usize::try_from(place.offset).ok()?;
        let id = self.ids.get(row.checked_sub(1)?)?;
        let advice = self.exclusion.advice(*id);
        Some(message!("object id {id}: {problem}; hint: {advice}"))
    }
}
