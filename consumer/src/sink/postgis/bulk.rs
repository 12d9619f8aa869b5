//! Writes new features with `COPY`, for a load.
//!
//! The rows are those that [`write`](super::write) would leave, except that an applied event needs
//! [no row in the ledger](super::loaded). Nothing is locked beforehand: if another
//! writer adds one of the features meanwhile, a unique index makes `COPY` fail.

use std::{collections::HashSet, fmt::Display, io::Write as _, pin::pin};

use bytes::Bytes;
use futures_util::SinkExt as _;
use geoclaim_common::{Fault, Spool, Timestamp};
use tokio_postgres::{Error, Transaction};

use super::{
    decide::{CLAIMED, overrule},
    rows::{EncodedBatch, storable},
    settings::BatchSettings,
    statements::PreparedStatements,
};
use crate::sink::{
    Change, Effect, FeatureState,
    attributes::{AttributeColumns, attributes, quoted},
    overrule::StoredRow,
    tables::LayerTables,
    wkb,
};

/// Number of changes whose rows are sent at once. The server works on them while the next are encoded.
const PART_CHANGES: usize = 128;

/// Returns whether no feature of a batch has a row or a last change.
pub(super) async fn is_new(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
    batch: &[Change],
) -> Result<bool, Error> {
    // A load comes in the order of the ids, so most of them need no lookup.
    let has = |table: &str| {
        let table = tables.table(table);
        format!(
            "given.id <= (SELECT feature_id FROM {table} WHERE consumer = $1 ORDER BY feature_id DESC LIMIT 1)
             AND (SELECT true FROM {table} WHERE consumer = $1 AND feature_id = given.id)"
        )
    };
    let [row, last] = ["features", "geoclaim_features"].map(has);
    let find =
        format!("SELECT FROM unnest($2::text[]) AS given (id) WHERE {row} OR {last} LIMIT 1");
    // Without statistics, PostgreSQL would sort all rows to find the last id.
    let by_index = "SET LOCAL enable_sort = off; SET LOCAL jit = off";
    transaction.batch_execute(by_index).await?;
    let ids: Vec<&str> = batch.iter().map(|change| &*change.feature_id).collect();
    let found = transaction.query(&find, &[&consumer, &ids]).await?;
    let as_before = "SET LOCAL enable_sort TO DEFAULT; SET LOCAL jit TO DEFAULT";
    transaction.batch_execute(as_before).await?;
    Ok(found.is_empty())
}

/// Writes a batch for which [`is_new`] holds, and that has no large geometry. Returns its effects.
pub(super) async fn write(
    transaction: &Transaction<'_>,
    PreparedStatements {
        tables,
        columns,
        record_loaded,
        ..
    }: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
) -> Result<Vec<Effect>, BulkError> {
    let spares_ledger = record_loaded.is_some() && settings.binding.is_some();
    let changes = format!(
        "{} (consumer, feature_id, event_id, version, held, partition, record_offset, record_time, near_areas,
          versioned, dataset{})",
        tables.table("geoclaim_features"),
        if spares_ledger { ", loaded_at" } else { "" }
    );
    let ledger = tables.table("geoclaim_ledger") + " (consumer, event_id, feature_id, outcome)";
    let names = columns.iter().map(|(_, column)| quoted(&column.name));
    let features = tables.table("features");
    let features = format!(
        "{features} (consumer, feature_id, event_id, version, occurred_at, geom, geom_z, properties, areas,
          body_sha256, clipped_to{})",
        String::from_iter(names.map(|name| format!(", {name}")))
    );
    let copy = async |target: &str| {
        let statement = format!("COPY {target} FROM STDIN");
        transaction.copy_in::<_, Bytes>(&statement).await
    };
    let mut rows = CopyRows {
        spares_ledger,
        ..CopyRows::default()
    };
    let mut sink = pin!(copy(&features).await?);
    for part in batch.chunks(PART_CHANGES) {
        rows.add(part, settings, columns)
            .map_err(BulkError::Encoding)?;
        sink.send(std::mem::take(&mut rows.features.0).into())
            .await?;
    }
    sink.finish().await?;
    for (target, text) in [(changes, rows.changes), (ledger, rows.ledger)] {
        if text.0.is_empty() {
            continue;
        }
        let mut sink = pin!(copy(&target).await?);
        sink.send(text.0.into()).await?;
        sink.finish().await?;
    }
    Ok(rows.effects)
}

pub(super) enum BulkError {
    Database(Error),
    Encoding(Fault),
}

impl From<Error> for BulkError {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

/// Rows of the three tables, and the effects of their changes.
#[derive(Default)]
struct CopyRows {
    /// Whether the last change of a feature stands for its row in the ledger, if that would say `applied`.
    spares_ledger: bool,
    features: CopyText,
    changes: CopyText,
    ledger: CopyText,
    effects: Vec<Effect>,
}

impl CopyRows {
    fn add(
        &mut self,
        part: &[Change],
        settings: &BatchSettings<'_>,
        columns: &AttributeColumns,
    ) -> Result<(), Fault> {
        let consumer = settings.consumer;
        let encoded = EncodedBatch::prepare(part, settings.spool, settings.refused)?;
        let (stored, flaw) = (vec![StoredRow::Absent; part.len()], |at| encoded.flaw(at));
        let decision = overrule(
            part,
            settings.on_left,
            &HashSet::new(),
            &stored,
            &Default::default(),
            flaw,
        );
        for (place, state) in decision.rows.values().filter_map(|row| row.state) {
            let (to, change) = (&mut self.features, &part[place]);
            to.texts([consumer, &change.feature_id, &change.event_id]);
            to.plain(change.version);
            to.plain(change.occurred_at.map(Timestamp::to_rfc3339_with_millis));
            to.state(state, encoded.wkb(place), columns);
            to.end_row();
        }
        let outcome_of = |key| decision.outcomes.get(&key).copied().unwrap_or(CLAIMED);
        for (id, (last, event)) in &decision.last_changes {
            let to = &mut self.changes;
            to.texts([consumer, id, event]);
            to.plain(last.history.versions.highest);
            to.plain(Some(last.is_held));
            to.plain(Some(last.position.partition));
            to.plain(Some(last.position.offset));
            to.plain(last.position.timestamp.map(Timestamp::as_millis));
            to.plain(last.near_areas);
            to.plain(Some(last.history.versions.is_of_last));
            to.plain(settings.binding.map(|binding| binding.dataset));
            if self.spares_ledger {
                to.text((outcome_of((*event, *id)) == CLAIMED).then_some("now"));
            }
            to.end_row();
        }
        for change in part {
            let key = (&*change.event_id, &*change.feature_id);
            let outcome = outcome_of(key);
            if self.spares_ledger && outcome == CLAIMED {
                continue;
            }
            self.ledger.texts([consumer, key.0, key.1, outcome]);
            self.ledger.end_row();
        }
        self.effects.extend(decision.effects);
        Ok(())
    }
}

/// Rows in the text format of `COPY`. Each value ends with a tab.
#[derive(Default)]
struct CopyText(Vec<u8>);

impl CopyText {
    fn end_row(&mut self) {
        self.0.pop();
        self.0.push(b'\n');
    }

    /// Adds a value that needs no escapes.
    fn plain(&mut self, value: Option<impl Display>) {
        match value {
            Some(value) => drop(write!(self.0, "{value}\t")),
            None => self.0.extend(b"\\N\t"),
        }
    }

    fn text(&mut self, text: Option<&str>) {
        let Some(mut rest) = text.map(str::as_bytes) else {
            return self.plain(text);
        };
        while let Some(at) = rest
            .iter()
            .position(|byte| matches!(byte, b'\\' | ..=b'\r'))
        {
            self.0.extend(&rest[..at]);
            let _ = write!(self.0, "\\{:03o}", rest[at]);
            rest = &rest[at + 1..];
        }
        self.0.extend(rest);
        self.0.push(b'\t');
    }

    fn texts<const COUNT: usize>(&mut self, texts: [&str; COUNT]) {
        texts.into_iter().for_each(|text| self.text(Some(text)));
    }

    fn geometry(&mut self, wkb: Option<&[u8]>) {
        let Some(wkb) = wkb else {
            return self.text(None);
        };
        let digit = |nibble: u8| b"0123456789ABCDEF"[usize::from(nibble)];
        let digits = |byte: &u8| [digit(byte >> 4), digit(byte & 15)];
        self.0.extend(b"SRID=4326;");
        self.0.extend(wkb.iter().flat_map(digits));
        self.0.push(b'\t');
    }

    /// Adds the columns from `geom` on.
    fn state(&mut self, state: &FeatureState, wkb: Option<&[u8]>, columns: &AttributeColumns) {
        if state.extent.has_z {
            let mut flat = state.clone();
            flat.extent.has_z = false;
            // Without a file, no error is possible.
            let spool = Spool {
                from_bytes: u64::MAX,
                ..Spool::default()
            };
            let flat = wkb::encode(&flat, &spool, |_| []).ok().flatten();
            self.geometry(flat.as_ref().map(|flat| &*flat.bytes));
            self.geometry(wkb);
        } else {
            self.geometry(wkb);
            self.geometry(None);
        }
        self.text(state.properties());
        let element = |id: &str| format!("\"{}\"", id.replace('\\', "\\\\").replace('"', "\\\""));
        let areas = Vec::from_iter(state.areas.iter().map(|id| element(&storable(id))));
        self.text(Some(&format!("{{{}}}", areas.join(","))));
        self.plain(state.body.claim().map(|claim| claim.digest));
        self.plain(state.clipped_to);
        let attributes = attributes(state.properties());
        for (property, column) in columns.iter() {
            let attribute = attributes.get(property).filter(|it| it.fits(column.kind));
            self.text(attribute.map(|attribute| &*attribute.text));
        }
    }
}
