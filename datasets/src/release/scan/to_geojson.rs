//! Converts rows to the envelopes of a topic.
//!
//! A consumer needs whole features. So one that is too large for a record becomes a body with its properties, which
//! is stored before its envelope is sent. Only the topic refers to that body.

use std::{ops::Range, sync::Arc};

use geoclaim_common::{
    Body, Envelope, Fault, Message, Spool,
    store::Store,
    values::{Cell, JsonWriter, Spelling, members},
};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_geometry::{
    geojson::member,
    wkb::{ArcEdges, straight, to_geojson},
};
use geoclaim_producer::{PublishSettings, publish::table::prepare_feature};
use geoclaim_shard::plumbing::{
    FeatureRow, OrderedWork, StateEntry, Worker, content_of, values_of,
};
use geoclaim_table::{Destination, Losses, RowHead, Rows};
use tokio::runtime::Handle;

use crate::release::{
    BodyStorage, GeometryClaim, ReleaseFiles, ReleasedTable, fetch_body,
    format::bbox::settings_for_box, spelling_of,
};

/// Makes the envelopes of the rows of a table.
#[derive(Clone)]
pub(crate) struct EnvelopeMaker {
    pub(crate) table: Arc<ReleasedTable>,
    pub(crate) store: Store,
    pub(crate) settings: PublishSettings,
    /// Takes the bodies. Without it, they are dropped.
    pub(crate) bodies: Option<BodyStorage>,
}

/// Writes a row as a GeoJSON feature with its id, properties and foreign members. `geometry` is the
/// GeoJSON of its geometry.
pub(crate) fn feature_of(rows: &Rows, row: usize, geometry: &[u8], spelling: Spelling) -> Vec<u8> {
    let head = rows.head(row);
    let foreign_members = head.members.and_then(members).unwrap_or_default();

    let mut text = Vec::with_capacity(256 + geometry.len());
    text.extend(br#"{"type":"Feature""#);
    // An `id` among the foreign members is the source's own, and is written with them.
    if head.flags & RowHead::LACKS_ID == 0 && foreign_members.iter().all(|(name, _)| name != "id") {
        text.extend(br#","id":"#);
        match serde_json::from_str::<serde_json::Number>(head.id) {
            Ok(_) if head.flags & RowHead::NUMBER_ID != 0 => text.extend(head.id.as_bytes()),
            _ => Cell::Text(head.id.into()).write(&mut text),
        }
    }

    text.extend(br#","properties":"#);
    rows.write_properties(row, &mut JsonWriter::new(spelling), &mut text);
    text.extend(br#","geometry":"#);
    text.extend(geometry);
    for (name, value) in foreign_members {
        text.push(b',');
        Cell::Text(name).write(&mut text);
        text.push(b':');
        Cell::Json(value.get().into()).write(&mut text);
    }
    text.push(b'}');
    text
}

/// Returns the geometry in a row as GeoJSON. `edges` are those of its table.
pub(crate) fn geometry_of(rows: &Rows, row: usize, edges: Option<&str>) -> Result<String, Message> {
    rows.geometry(row)
        .map_or(Ok("null".to_owned()), |wkb| geojson_of(wkb, edges))
}

fn geojson_of(wkb: &[u8], edges: Option<&str>) -> Result<String, Message> {
    Ok(to_geojson(&straight(wkb, edges, ArcEdges::FromStart)?)?.geojson)
}

impl EnvelopeMaker {
    /// Returns the envelope of a row, and its body if that is large. Blocks.
    fn envelope(
        &self,
        rows: &Rows,
        row: usize,
        spool: &Spool,
    ) -> Result<(Envelope, Option<Body>), Fault> {
        let id = rows.id(row);
        // A row without a digest is a tombstone.
        if rows.digest(row).is_none() {
            return Ok((Envelope::deleted(id, ""), None));
        }

        let to_fault = |why| {
            Fault::malformed(message!(
                "cannot make the envelope of the feature {id:?}: {why}"
            ))
        };
        let edges = self.table.schema.edges.as_deref();
        let geometry = match rows.claim(row).map(GeometryClaim::parse).transpose()? {
            Some(claim) => {
                let body =
                    Handle::current().block_on(fetch_body(&self.store, claim.check, spool))?;
                if claim.is_wkb() {
                    geojson_of(&body, edges).map_err(to_fault)?.into()
                } else {
                    // Any other body is a GeoJSON feature, of which the geometry is needed.
                    let range = member(&body, 0..body.len(), "geometry")
                        .ok_or_else(|| to_fault("its body has no geometry".into()))?;
                    body.slice(range)
                }
            }
            None => geometry_of(rows, row, edges).map_err(to_fault)?.into(),
        };

        let crs = self.table.schema.system.body_crs();
        let text = feature_of(rows, row, &geometry, spelling_of(&self.table.schema));
        prepare_feature(
            id,
            text.into(),
            crs,
            &settings_for_box(&self.settings, rows.bbox(row)),
        )
        .map_err(to_fault)
    }

    /// Converts a range of rows to envelopes with their state entries, and stores the bodies of the
    /// large ones. Blocks.
    fn feature_rows(
        &self,
        rows: &Rows,
        range: Range<usize>,
        spool: &Spool,
    ) -> Result<Vec<FeatureRow>, Fault> {
        let mut features = Vec::with_capacity(range.len());
        for row in range {
            let (envelope, body) = self.envelope(rows, row, spool)?;
            if let Some((storage, body)) = self.bodies.as_ref().zip(body) {
                Handle::current().block_on(storage.put(&body))?;
            }

            let mut entry = StateEntry::known_by(&envelope.feature_id, content_of(&envelope));
            entry.values = values_of(&envelope);
            entry.position.offset = 0;
            features.push(FeatureRow {
                // An entry without content is a deletion, which needs no envelope.
                envelope: if entry.content.is_some() {
                    envelope.encode().into()
                } else {
                    Default::default()
                },
                bbox: envelope.bbox.map(|bbox| bbox.to_array()),
                entry,
            });
        }
        Ok(features)
    }

    /// Returns the envelopes of the features whose boxes intersect the areas, in the order of the ids.
    pub(crate) fn of_region<'a>(
        self,
        files: &ReleaseFiles,
        areas: Option<&Arc<AreaSet>>,
        losses: &'a mut Losses,
        worker: &'a Worker,
    ) -> Result<Box<dyn Iterator<Item = Result<FeatureRow, Fault>> + 'a>, Fault> {
        if self.table.is_format_1 {
            let region = files.envelopes(&self.table, areas.map(Arc::as_ref), worker)?;
            return Ok(Box::new(region));
        }
        let sorted = files.scan(&self.table, worker).within(areas).sorted()?;
        let batches = sorted.map(|rows| rows?());
        Ok(Box::new(self.envelopes(batches, losses, worker)))
    }

    /// Returns the envelopes of some batches in their order, as the rows of a topic. Adds what they lose to `losses`.
    pub(crate) fn envelopes<'a>(
        self,
        mut batches: impl Iterator<Item = Result<Rows, Fault>> + 'a,
        losses: &'a mut Losses,
        worker: &'a Worker,
    ) -> impl Iterator<Item = Result<FeatureRow, Fault>> + 'a {
        let schema = &self.table.schema;
        losses.merge(schema.losses(schema, Destination::GeoJson, false));

        let maker = Arc::new(self);
        let mut working = OrderedWork::new(worker);
        let mut pieces = Vec::new().into_iter();
        let mut done = Vec::new().into_iter();
        // Return the finished rows first. Then hand the next piece of a batch to the thread pool,
        // and wait for all results once no input is left.
        let mut next = move || loop {
            if let Some(row) = done.next() {
                return Ok(Some(row));
            }
            if pieces.len() == 0
                && let Some(rows) = batches.next().transpose()?
            {
                losses.merge(Losses::of(&rows, Destination::GeoJson));
                pieces = split_into_pieces(rows).into_iter();
                continue;
            }

            let piece = pieces.next();
            let is_ending = piece.is_none();
            if let Some((rows, range)) = piece {
                let maker = Arc::clone(&maker);
                let spool = worker.spool().clone();
                working.push(move || maker.feature_rows(&rows, range, &spool));
            }
            match working.take(is_ending)? {
                Some(rows) => done = rows?.into_iter(),
                None if is_ending => return Ok(None),
                None => {}
            }
        };
        std::iter::from_fn(move || next().transpose())
    }
}

/// Cuts a batch into pieces of work. A row with a large geometry is one of its own.
fn split_into_pieces(rows: Rows) -> Vec<(Arc<Rows>, Range<usize>)> {
    let rows = Arc::new(rows);
    let mut pieces = Vec::new();
    let mut start = 0;
    for end in 1..=rows.len() {
        if end == rows.len() || rows.claim(end - 1).or(rows.claim(end)).is_some() {
            pieces.push((Arc::clone(&rows), start..end));
            start = end;
        }
    }
    pieces
}
