//! Ledger tables of the GeoPackage: last change of each feature, notes of the consumer, and old
//! events.
//!
//! A load enters no event of a new, small feature in the ledger. The feature's last change stands for that
//! entry, and has the time in `loaded_at`. The event moves to the ledger when a later one replaces it.

use std::{sync::LazyLock, time::Duration};

use geoclaim_common::{
    Clock as _, Timestamp,
    clock::SystemClock,
    order::{FeatureHistory, event_hash},
    stream::LogPosition,
};
use rusqlite::{OptionalExtension as _, Result, Row, params, params_from_iter};

use super::{
    connection::{LayerConnection, or_default, placeholders, readable},
    parameter::SqlParameter,
};
use crate::{
    areas::{AreaSetDigest, bytes_of, digests_of},
    feature_index::note_sizes::NoteSizes,
    sink::{
        Change, Features, MatchedEnvelope,
        order::{LastChange, is_settled},
        overrule::WriteMode,
        stored::{earlier_of, history_of},
    },
};

/// What the sink knows about an event and its feature.
pub(super) struct KnownEvent {
    /// Last change of the feature.
    pub(super) last: Option<LastChange>,
    /// Whether the consumer's ledger has the event.
    pub(super) is_recorded: bool,
    /// Whether another consumer has made the event the last change. It is then new to this one.
    pub(super) is_of_other: bool,
}

/// Looks an event up in the last changes and the ledger.
pub(super) fn look_up(
    connection: LayerConnection<'_>,
    consumer: &str,
    event_id: &str,
    feature_id: &str,
) -> Result<KnownEvent> {
    const IN_OWN_LEDGER: &str =
        "SELECT 1 FROM {geoclaim_ledger} WHERE consumer = ?1 AND event_id = ?2 AND feature_id = ?3";
    // Steps from one consumer to the next, because the key begins with the consumer.
    const IN_ANY_LEDGER: &str = "WITH RECURSIVE names (name) AS (SELECT min(consumer) FROM {geoclaim_ledger}
        UNION ALL SELECT (SELECT min(consumer) FROM {geoclaim_ledger} WHERE consumer > name) FROM names WHERE name IS NOT NULL)
      SELECT 1 FROM names CROSS JOIN {geoclaim_ledger} ON consumer = name AND event_id = ?1 AND feature_id = ?2";

    let last = last_change(connection, feature_id)?;
    let is_recorded = connection
        .prepare_cached(IN_OWN_LEDGER)?
        .exists([consumer, event_id, feature_id])?;
    let is_last = last
        .as_ref()
        .is_some_and(|last| last.history.last == event_hash(event_id));
    let is_of_other = is_last
        && !is_recorded
        && connection
            .prepare_cached(IN_ANY_LEDGER)?
            .exists([event_id, feature_id])?;
    Ok(KnownEvent {
        is_of_other,
        last,
        is_recorded,
    })
}

/// Records the event of a change, if it has an outcome. With `replaces`, overwrites the outcome of an
/// existing entry. Without it, writes nothing if the ledger or a loaded last change has the event.
pub(super) fn record(
    connection: LayerConnection<'_>,
    consumer: &str,
    change: &Change,
    outcome: Option<&str>,
    replaces: bool,
) -> Result<()> {
    if outcome.is_none() {
        return Ok(());
    }
    connection
        .prepare_cached(
            "INSERT INTO {geoclaim_ledger} (consumer, event_id, feature_id, outcome) SELECT ?1, ?2, ?3, ?4
             WHERE ?5 OR NOT EXISTS (SELECT 1 FROM {geoclaim_features} WHERE feature_id = ?3 AND event_id = ?2 AND loaded_at NOT NULL)
             ON CONFLICT (consumer, event_id, feature_id) DO UPDATE SET outcome = excluded.outcome WHERE ?5",
        )?
        .execute(params![consumer, change.event_id, change.feature_id, outcome, replaces])
        .map(drop)
}

/// Returns whether the ledger has the event of an envelope, and its body would change nothing.
pub(super) fn has_applied(
    connection: LayerConnection<'_>,
    consumer: &str,
    event: &MatchedEnvelope,
) -> Result<bool> {
    let event_id = &event.envelope.event_id;
    let feature_id = &event.envelope.feature_id;
    let known = look_up(connection, consumer, event_id, feature_id)?;
    Ok(!known.is_of_other && is_settled(event, known.last.as_ref(), known.is_recorded))
}

/// Returns the last change of a feature.
pub(super) fn last_change(
    connection: LayerConnection<'_>,
    feature_id: &str,
) -> Result<Option<LastChange>> {
    const READ: &str = "SELECT event_id, version, versioned, earlier, held, partition, record_offset, record_time, near_areas,
      (SELECT clipped_to FROM {features} WHERE feature_id = ?1) FROM {geoclaim_features} WHERE feature_id = ?1";
    connection
        .prepare_cached(READ)?
        .query_row([feature_id], |row| Ok(last_change_in(row)))
        .optional()
}

fn last_change_in(row: &Row<'_>) -> LastChange {
    LastChange {
        history: history_in(row),
        is_held: or_default(row, 4),
        position: LogPosition {
            partition: or_default(row, 5),
            offset: or_default(row, 6),
            timestamp: row.get(7).ok().map(Timestamp::from_millis),
        },
        near_areas: digest_in(row, 8),
        clipped_to: digest_in(row, 9),
    }
}

/// Returns the history in a row that begins with `event_id`, `version`, `versioned` and `earlier`.
pub(super) fn history_in(row: &Row<'_>) -> FeatureHistory {
    let event = text_in(row, 0);
    let earlier = row.get_ref(3).ok().and_then(|value| value.as_blob().ok());
    history_of(event, or_default(row, 1), or_default(row, 2), earlier)
}

fn digest_in(row: &Row<'_>, column: usize) -> Option<AreaSetDigest> {
    text_in(row, column).parse().ok()
}

/// Reads a text like [`or_default`], without copying it.
fn text_in<'r>(row: &'r Row<'_>, column: usize) -> &'r str {
    row.get_ref(column)
        .ok()
        .and_then(|value| value.as_str().ok())
        .unwrap_or_default()
}

/// Start of a statement that stores last changes.
const INSERT_LAST: &str = "INSERT INTO {geoclaim_features}
  (feature_id, event_id, version, held, partition, record_offset, record_time, near_areas, versioned, dataset, loaded_at,
    earlier, written_by)
  VALUES";

/// Records the events of the `count` features that were added last.
pub(super) fn record_newest(connection: LayerConnection<'_>, count: i64) -> Result<()> {
    const RECORD: &str = "INSERT INTO {geoclaim_ledger} (consumer, event_id, feature_id, outcome)
      SELECT *, 'applied' FROM (SELECT written_by, event_id, feature_id FROM {geoclaim_features} ORDER BY number DESC LIMIT ?1)
      ORDER BY event_id";
    connection.execute(RECORD, [count]).map(drop)
}

/// Stores the first changes of new features. In a load, they stand for entries of the ledger.
pub(super) fn store_first(
    connection: LayerConnection<'_>,
    consumer: &str,
    changes: &[&Change],
    dataset: Option<i64>,
    mode: WriteMode,
) -> Result<()> {
    let loaded_at = (mode == WriteMode::Overrule).then(|| SystemClock.now().as_millis() / 1_000);
    let values = changes.iter().flat_map(|change| {
        last_values(
            consumer,
            change,
            &LastChange::after(change, None),
            dataset,
            loaded_at,
        )
    });

    let start = connection.tables.sql(INSERT_LAST);
    let sql = format!("{start} {}", placeholders(LAST_VALUES, changes.len()));
    let mut insert = connection.file.prepare_cached(&sql)?;
    insert.execute(params_from_iter(values)).map(drop)
}

/// Stores the last change of a feature.
pub(super) fn store_last_change(
    connection: LayerConnection<'_>,
    consumer: &str,
    change: &Change,
    last_change: &LastChange,
    dataset: Option<i64>,
) -> Result<()> {
    const RECORD_LOADED: &str = "INSERT OR IGNORE INTO {geoclaim_ledger}
      SELECT ?1, event_id, feature_id, 'applied', strftime('%Y-%m-%dT%H:%M:%fZ', loaded_at, 'unixepoch')
      FROM {geoclaim_features} WHERE feature_id = ?3 AND event_id <> ?2 AND loaded_at NOT NULL";
    const REPLACE: &str = "ON CONFLICT (feature_id) DO UPDATE SET event_id = excluded.event_id, version = excluded.version,
        held = excluded.held, partition = excluded.partition, record_offset = excluded.record_offset,
        record_time = excluded.record_time, near_areas = excluded.near_areas, versioned = excluded.versioned,
        dataset = excluded.dataset, earlier = excluded.earlier, written_by = excluded.written_by,
        loaded_at = iif(event_id = excluded.event_id, loaded_at, NULL)";
    static STORE: LazyLock<String> =
        LazyLock::new(|| format!("{INSERT_LAST} {} {REPLACE}", placeholders(LAST_VALUES, 1)));

    let key = [consumer, &change.event_id, &change.feature_id];
    // A load records its event only in the last change. That event moves to the ledger before
    // another one replaces it.
    connection.prepare_cached(RECORD_LOADED)?.execute(key)?;
    let values = last_values(consumer, change, last_change, dataset, None);
    connection.prepare_cached(&STORE)?.execute(values).map(drop)
}

const LAST_VALUES: usize = 13;

/// Returns the values for [`INSERT_LAST`].
fn last_values<'a>(
    consumer: &'a str,
    change: &'a Change,
    last: &LastChange,
    dataset: Option<i64>,
    loaded_at: Option<i64>,
) -> [SqlParameter<'a>; LAST_VALUES] {
    [
        SqlParameter::Text(&change.feature_id),
        SqlParameter::Text(&change.event_id),
        SqlParameter::owned(last.history.versions.highest),
        SqlParameter::owned(last.is_held),
        SqlParameter::owned(last.position.partition),
        SqlParameter::owned(last.position.offset),
        SqlParameter::owned(last.position.timestamp.map(Timestamp::as_millis)),
        SqlParameter::owned(last.near_areas.map(|digest| digest.to_string())),
        SqlParameter::owned(last.history.versions.is_of_last),
        SqlParameter::owned(dataset),
        SqlParameter::owned(loaded_at),
        SqlParameter::owned(earlier_of(&last.history).map(<[u8]>::to_vec)),
        SqlParameter::Text(consumer),
    ]
}

/// Returns the features added since the cursor `cursor`, and the next cursor. Numbers increase in
/// commit order, because SQLite has only one writer at a time.
pub(super) fn features(connection: LayerConnection<'_>, cursor: u64) -> Result<Features> {
    let mut features = Features::since(cursor);
    let after = i64::try_from(cursor).unwrap_or(i64::MAX);
    let mut statement = connection.prepare_cached(
        "SELECT feature_id, number FROM {geoclaim_features} WHERE number > ?1 ORDER BY number",
    )?;
    let mut rows = statement.query([after])?;
    while let Some(row) = rows.next()? {
        features.add(text_in(row, 0));
        features.cursor = row.get::<_, i64>(1)?.unsigned_abs();
    }
    Ok(features)
}

/// Stores a note. Now and then, deletes the consumer's oldest notes beyond `max_bytes`.
pub(super) fn store_discarded(
    connection: LayerConnection<'_>,
    consumer: &str,
    note: &[u8],
    max_bytes: u64,
    sizes: &NoteSizes,
) -> Result<()> {
    const FORGET: &str = "DELETE FROM {geoclaim_notes} WHERE consumer = ?1 AND number IN (
      SELECT number FROM (SELECT number, sum(length(note)) OVER (ORDER BY number DESC) AS newer FROM {geoclaim_notes}
        WHERE consumer = ?1) WHERE newer > ?2)";

    let transaction = connection.begin()?;
    connection
        .prepare_cached("INSERT INTO {geoclaim_notes} (consumer, note) VALUES (?1, ?2)")?
        .execute(params![consumer, note])?;
    if sizes.add(note, max_bytes) {
        let kept = i64::try_from(max_bytes).unwrap_or(i64::MAX);
        connection.execute(FORGET, params![consumer, kept])?;
    }
    transaction.commit()
}

/// Returns the consumer's notes, oldest first.
pub(super) fn load_discarded(
    connection: LayerConnection<'_>,
    consumer: &str,
) -> Result<Vec<Vec<u8>>> {
    let mut notes = connection
        .prepare_cached("SELECT note FROM {geoclaim_notes} WHERE consumer = ?1 ORDER BY number")?;
    readable(notes.query_map([consumer], |row| row.get(0))?)
}

/// Returns the digests of the consumer's areas.
pub(super) fn areas(connection: LayerConnection<'_>, consumer: &str) -> Result<Option<Vec<u64>>> {
    connection
        .prepare_cached("SELECT digests FROM {geoclaim_areas} WHERE consumer = ?1")?
        .query_row([consumer], |row| {
            Ok(digests_of(&or_default::<Vec<u8>>(row, 0)))
        })
        .optional()
}

/// Stores the digests of the consumer's areas.
pub(super) fn store_areas(
    connection: LayerConnection<'_>,
    consumer: &str,
    digests: &[u64],
) -> Result<()> {
    let transaction = connection.begin()?;
    connection
        .prepare_cached("INSERT OR REPLACE INTO {geoclaim_areas} VALUES (?1, ?2)")?
        .execute(params![consumer, bytes_of(digests)])?;
    transaction.commit()
}

/// Deletes old ledger events. Creates the index on their age at the first call, so that consumers
/// that keep all events do without it.
pub(super) fn forget(
    connection: LayerConnection<'_>,
    consumer: &str,
    older_than: Duration,
    most: u32,
) -> Result<u64> {
    let transaction = connection.begin()?;
    connection.execute_batch("CREATE INDEX IF NOT EXISTS {geoclaim_ledger_ages} ON {geoclaim_ledger} (consumer, recorded_at)")?;
    let age = format!("-{} seconds", older_than.as_secs());
    let forgotten = connection
        .prepare_cached(
            "DELETE FROM {geoclaim_ledger} WHERE consumer = ?1 AND (event_id, feature_id) IN (
               SELECT event_id, feature_id FROM {geoclaim_ledger}
               WHERE consumer = ?1 AND recorded_at < strftime('%Y-%m-%dT%H:%M:%fZ', 'now', ?2) ORDER BY recorded_at LIMIT ?3)",
        )?
        .execute(params![consumer, age, most])?;
    transaction.commit().map(|()| forgotten as u64)
}
