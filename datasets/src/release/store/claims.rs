//! Large geometries. Each is a body in the store, and its row has the envelope of that.
//!
//! The body is a GeoJSON feature, of which a copy can fetch a part. A geometry that GeoJSON cannot hold exactly, or that
//! has no place in WGS 84, is WKB instead.

use std::sync::Arc;

use geoclaim_common::{
    Body, ClaimCheck, Digest, Envelope, Fault, FaultKind, Message, Setting, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    retention::bar_sweeps_without_releases,
    store::Store,
};
use geoclaim_geometry::{
    geojson::{Epsg, ScanOptions},
    wkb,
};
use geoclaim_producer::{
    PublishSettings,
    publish::table::prepare_feature,
    put::{PutOutcome, Putter},
};
use geoclaim_shard::plumbing::UploadQueue;
use object_store::ObjectStoreExt as _;
use tokio::sync::OnceCell;

use crate::release::{ReleasedTable, feature_of_geometry, scan_feature};

/// Member of the envelope with the SHA-256 of the WKB, by which a push knows the geometry again.
const WKB_DIGEST: &str = "wkb_sha256";

/// Member of the envelope of a body that is WKB. It has the name of the edges, or `planar`.
const WKB_EDGES: &str = "wkb_edges";

/// Default level of zstd for these bodies. On coordinates, higher ones take longer and save nothing.
pub(crate) const GEOMETRY_LEVEL: i32 = 1;

/// The envelope in a row. Its ids are placeholders.
#[derive(Debug)]
pub(crate) struct GeometryClaim {
    pub(crate) envelope: Envelope,
    pub(crate) check: ClaimCheck,
}

/// Returns the size from which a geometry is stored on its own, in bytes of WKB.
pub(crate) fn large_bytes(settings: &PublishSettings) -> usize {
    settings.inline_limit_bytes / 4
}

fn digest_as_json(wkb: &[u8]) -> String {
    format!("\"{}\"", Digest::of(wkb))
}

fn edges_as_json(table: &ReleasedTable) -> String {
    serde_json::Value::from(table.schema.edges.as_deref().unwrap_or("planar")).to_string()
}

/// Returns the GeoJSON body of a geometry, if that gives the same WKB back.
fn exact_feature(geometry: &[u8], table: &ReleasedTable) -> Option<bytes::Bytes> {
    if table.has_own_boxes || table.schema.edges.is_some() {
        return None;
    }
    let text = feature_of_geometry(geometry).ok()?;
    if wkb::plain(geometry).is_some() {
        return Some(text);
    }

    let crs = table.schema.system.body_crs();
    let (_, scanned) = scan_feature(&text, ScanOptions::default(), crs).ok()?;
    (scanned? == geometry).then_some(text)
}

impl GeometryClaim {
    pub(crate) fn parse(text: &str) -> Result<Self, Fault> {
        let damaged = |why: Message| {
            let detail = message!(
                "cannot read the reference to a large geometry: {why}; hint: let the publisher push all features again"
            );
            Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
        };
        let envelope = Envelope::decode(text.as_bytes()).map_err(|fault| damaged(fault.message))?;
        match envelope.content {
            Content::Claim(check) => Ok(Self { envelope, check }),
            _ => Err(damaged(message!("it has no claim check"))),
        }
    }

    /// Returns whether its body is WKB.
    pub(crate) fn is_wkb(&self) -> bool {
        self.envelope.others.contains_key(WKB_EDGES)
    }

    /// Returns whether its geometry has this WKB.
    pub(crate) fn has_digest_of(&self, wkb: &[u8]) -> bool {
        self.envelope.others.get(WKB_DIGEST) == Some(&digest_as_json(wkb))
    }

    /// Returns whether another claim is of a geometry with the same WKB.
    #[cfg(feature = "parquet")]
    pub(crate) fn has_geometry_of(&self, other: &Self) -> bool {
        let digest = self.envelope.others.get(WKB_DIGEST);
        self.check.key() == other.check.key()
            || (digest.is_some() && digest == other.envelope.others.get(WKB_DIGEST))
    }

    /// Returns whether it stands for this geometry in a table.
    pub(crate) fn is_of(&self, wkb: &[u8], table: &ReleasedTable) -> bool {
        let has_edges = match self.envelope.others.get(WKB_EDGES) {
            Some(edges) => *edges == edges_as_json(table),
            None => table.schema.edges.is_none(),
        };
        has_edges
            && self.envelope.crs == Epsg(table.schema.system.epsg).to_string()
            && self.has_digest_of(wkb)
    }

    /// Returns the body of a large geometry, and the text of the claim that refers to it. The body
    /// is GeoJSON if that holds the geometry exactly, and otherwise WKB.
    pub(crate) fn make(
        id: &str,
        wkb: &[u8],
        table: &ReleasedTable,
        settings: &PublishSettings,
    ) -> Result<(Body, String), Fault> {
        let to_fault =
            |why: Message| Fault::malformed(message!("cannot store the feature {id:?}: {why}"));
        let text = exact_feature(wkb, table);
        let (length, format) = match &text {
            Some(text) => (text.len(), "GeoJSON"),
            None => (wkb.len(), "WKB"),
        };
        if length as u64 > settings.body_bytes {
            let why = message!(
                "its geometry has {length} bytes as {format}; hint: raise the maximum size of a body"
            );
            return Err(to_fault(why).about(Setting::BodyBytes));
        }

        let (mut envelope, body) = match text {
            Some(text) => Self::make_geojson_body(text, table, settings),
            None => Self::make_wkb_body(wkb, table, settings),
        }
        .map_err(to_fault)?;
        envelope
            .others
            .insert(WKB_DIGEST.to_owned(), digest_as_json(wkb));
        // The ids in a claim are placeholders.
        "0".clone_into(&mut envelope.event_id);
        Ok((
            body,
            String::from_utf8(envelope.encode()).unwrap_or_default(),
        ))
    }

    fn make_geojson_body(
        text: bytes::Bytes,
        table: &ReleasedTable,
        settings: &PublishSettings,
    ) -> Result<(Envelope, Body), Message> {
        let mut stored = settings.clone();
        // With the limit 0, no body is inline, so the envelope gets a claim check.
        stored.inline_limit_bytes = 0;
        let (mut envelope, body) =
            prepare_feature("0", text, table.schema.system.body_crs(), &stored)?;
        envelope.others.clear();
        Ok((envelope, body.ok_or("it has no claim check")?))
    }

    fn make_wkb_body(
        wkb: &[u8],
        table: &ReleasedTable,
        settings: &PublishSettings,
    ) -> Result<(Envelope, Body), Message> {
        let level = settings.zstd_level.unwrap_or(GEOMETRY_LEVEL);
        let body = Body::new(bytes::Bytes::copy_from_slice(wkb))
            .compressed(level, &settings.spool)
            .map_err(|error| message!("{error}"))?;
        // A deletion serves as an envelope without content, which is then filled in.
        let mut envelope = Envelope::deleted("0", "0");
        envelope.content = Content::Claim(body.claim());
        envelope.crs = Epsg(table.schema.system.epsg).to_string();
        envelope
            .others
            .insert(WKB_EDGES.to_owned(), edges_as_json(table));
        Ok((envelope, body))
    }
}

/// Returns the error for a feature of a release whose body is no valid GeoJSON.
pub(crate) fn damaged_feature(id: &str, why: &str) -> Fault {
    let detail = message!(
        "cannot read the feature {id:?}: {why}; hint: let the publisher push all features again"
    );
    Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
}

/// Downloads and verifies a body of a release.
pub(crate) async fn fetch_body(
    store: &Store,
    check: ClaimCheck,
    spool: &Spool,
) -> Result<bytes::Bytes, Fault> {
    let destination = if check.length < spool.from_bytes {
        BodyDestination::Memory
    } else {
        BodyDestination::File(spool)
    };
    let body = fetch(store, check, destination).await.map_err(body_fault)?;
    Ok(body.map(|body| body.bytes().clone()).unwrap_or_default())
}

/// Turns a failed download of a body into damage of the release, unless the store is at fault.
fn body_fault(fault: Fault) -> Fault {
    let cause = match fault.kind {
        FaultKind::Unavailable | FaultKind::Configuration => return fault,
        FaultKind::Missing => super::mirror::missing_body(&fault),
        _ => fault,
    };
    let detail =
        message!("{cause}; hint: restore the file, or let the publisher push all features again");
    Fault::new(FaultKind::Corrupt, detail)
        .caused_by(&cause)
        .about(Setting::Resend)
}

/// Stores bodies.
#[derive(Clone)]
pub(crate) struct BodyStorage {
    putter: Arc<Putter>,
    store: Store,
    /// Whether bodies that the store has are written again. One of the right size can still be damaged.
    overwrites: bool,
    /// Set once no sweep that ignores releases can delete a body.
    bar: Arc<OnceCell<()>>,
}

impl BodyStorage {
    pub(crate) fn new(store: &Store, settings: &PublishSettings, overwrites: bool) -> Self {
        Self {
            putter: Arc::new(Putter::new(Arc::clone(store), settings.put())),
            store: Arc::clone(store),
            overwrites,
            bar: Arc::default(),
        }
    }

    /// Makes the versions that know no releases refuse to sweep the store. Each body waits for that.
    pub(crate) async fn bar_old_sweeps(&self) -> Result<(), Fault> {
        self.bar
            .get_or_try_init(|| bar_sweeps_without_releases(&self.store))
            .await
            .copied()
    }

    /// Adds a body to the uploads.
    pub(crate) fn queue(&self, body: Body, uploads: &mut UploadQueue<'_>) -> Result<(), Fault> {
        let check = body.claim();
        let storage = self.clone();
        let memory_bytes = check.length.max(check.stored_length());
        uploads.start(check.key(), memory_bytes, async move {
            storage.put(&body).await
        })
    }

    /// Uploads a body, unless the store has it and `overwrites` is off. Returns the number of bytes
    /// written.
    pub(crate) async fn put(&self, body: &Body) -> Result<u64, Fault> {
        self.bar_old_sweeps().await?;
        if self.putter.put(body).await?.put == PutOutcome::Present {
            if !self.overwrites {
                return Ok(0);
            }
            self.store
                .put(&body.claim().key(), body.stored().clone().into())
                .await?;
        }
        Ok(body.claim().stored_length())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_body_is_damage_and_an_outage_is_not() {
        let outage = body_fault(Fault::unavailable("timeout"));
        assert_eq!(outage.kind, FaultKind::Unavailable);

        let missing = body_fault(Fault::new(FaultKind::Missing, "no such key"));
        assert_eq!(missing.kind, FaultKind::Corrupt);
        assert!(missing.is_missing_file(), "{missing}");
    }
}
