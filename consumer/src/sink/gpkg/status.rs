//! Status of each copy in a layer, and the fence that its token makes.

use rusqlite::{OptionalExtension as _, Result, params};

use super::connection::{LayerConnection, or_default};
use crate::sink::{CopyPhase, CopyStatus, binding::Binding};

/// Status of each consumer's copy of each dataset.
pub(super) const TABLE: &str = "
CREATE TABLE IF NOT EXISTS {geoclaim_copies} (
  consumer TEXT NOT NULL, dataset INTEGER NOT NULL, phase TEXT NOT NULL, token INTEGER NOT NULL,
  beat INTEGER NOT NULL, basis TEXT NOT NULL, PRIMARY KEY (consumer, dataset)) WITHOUT ROWID";

pub(super) fn status(
    connection: LayerConnection<'_>,
    consumer: &str,
    dataset: i64,
) -> Result<Option<CopyStatus>> {
    const READ: &str = "SELECT phase, token, beat, basis FROM {geoclaim_copies}
      WHERE consumer = ?1 AND dataset = ?2";
    connection
        .prepare_cached(READ)?
        .query_row(params![consumer, dataset], |row| {
            let phase = CopyPhase::of_name(&or_default::<String>(row, 0));
            Ok(CopyStatus::new(
                phase,
                or_default(row, 1),
                or_default(row, 2),
                or_default(row, 3),
            ))
        })
        .optional()
}

pub(super) fn store_status(
    connection: LayerConnection<'_>,
    consumer: &str,
    dataset: i64,
    status: &CopyStatus,
) -> Result<()> {
    const STORE: &str = "INSERT OR REPLACE INTO {geoclaim_copies} VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
    let CopyStatus {
        phase,
        token,
        beat,
        basis,
    } = status;
    let values = params![consumer, dataset, phase.name(), token, beat, basis];
    connection.prepare_cached(STORE)?.execute(values).map(drop)
}

/// Returns whether the sink is bound to another token than the stored one.
pub(super) fn is_fenced(
    connection: LayerConnection<'_>,
    consumer: &str,
    binding: Option<Binding>,
) -> Result<bool> {
    let Some(Binding { dataset, token }) = binding else {
        return Ok(false);
    };
    Ok(status(connection, consumer, dataset)?.is_none_or(|status| status.token != token))
}

/// Turns a current copy into a doubtful one.
pub(super) fn doubt(connection: LayerConnection<'_>, consumer: &str, dataset: i64) -> Result<()> {
    const DOUBT: &str = "UPDATE {geoclaim_copies} SET phase = ?4 WHERE consumer = ?1 AND dataset = ?2 AND phase = ?3";
    let [from, to] = [CopyPhase::Current, CopyPhase::Doubtful].map(CopyPhase::name);
    let values = params![consumer, dataset, from, to];
    connection.execute(DOUBT, values).map(drop)
}
