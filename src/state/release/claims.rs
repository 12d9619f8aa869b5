//! Large geometries. Each is a body in the store, and its row has the envelope of that.

use std::sync::Arc;

use geoclaim_common::{
    Body, ClaimCheck, Digest, Envelope, Fault, FaultKind, Setting, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    store::Store,
};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::{
    PublishSettings,
    publish::table::prepare_feature,
    put::{PutOutcome, Putter},
};
use object_store::ObjectStoreExt as _;

use super::place::feature_of_geometry;

/// Member of the envelope with the SHA-256 of the WKB, by which a push knows the geometry again.
const WKB_DIGEST: &str = "wkb_sha256";

/// The envelope in a row. Its ids are placeholders.
#[derive(Debug)]
pub(crate) struct GeometryClaim {
    pub(crate) envelope: Envelope,
    pub(crate) check: ClaimCheck,
}

/// Returns the size from which a geometry is stored on its own, in bytes of WKB.
pub(super) fn large_bytes(settings: &PublishSettings) -> usize {
    settings.inline_limit_bytes / 4
}

fn digest_of(wkb: &[u8]) -> String {
    format!("\"{}\"", Digest::of(wkb))
}

impl GeometryClaim {
    pub(crate) fn parse(text: &str) -> Result<Self, Fault> {
        let damaged = |why: &str| {
            let detail = format!(
                "cannot read the reference to a large geometry: {why}; let the publisher push all features again"
            );
            Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
        };
        let envelope = Envelope::decode(text.as_bytes()).map_err(|it| damaged(&it.detail))?;
        match envelope.content {
            Content::Claim(check) => Ok(Self { envelope, check }),
            _ => Err(damaged("it has no claim check")),
        }
    }

    /// Returns whether it stands for this geometry in a system.
    pub(super) fn is_of(&self, wkb: &[u8], epsg: u16) -> bool {
        self.envelope.crs == format!("EPSG:{epsg}")
            && self.envelope.others.get(WKB_DIGEST) == Some(&digest_of(wkb))
    }

    /// Returns the body of a large geometry, and the text of its claim.
    pub(super) fn make(
        id: &str,
        wkb: &[u8],
        crs: BodyCrs,
        settings: &PublishSettings,
    ) -> Result<(Body, String), Fault> {
        let cannot =
            |why: String| Fault::malformed(format!("cannot store the feature {id:?}: {why}"));
        let text = feature_of_geometry(wkb).map_err(cannot)?;
        if text.len() as u64 > settings.body_bytes {
            let why = format!(
                "its geometry has {} bytes as GeoJSON; raise the maximum size of a body",
                text.len()
            );
            return Err(cannot(why).about(Setting::BodyBytes));
        }
        let mut stored = settings.clone();
        stored.inline_limit_bytes = 0;
        let (mut envelope, body) = prepare_feature("0", text, crs, &stored).map_err(cannot)?;
        envelope.others = [(WKB_DIGEST.to_owned(), digest_of(wkb))].into();
        "0".clone_into(&mut envelope.event_id);
        let body = body.ok_or_else(|| cannot("it has no claim check".to_owned()))?;
        Ok((
            body,
            String::from_utf8(envelope.encode()).unwrap_or_default(),
        ))
    }
}

/// Returns the error for a feature of a release whose body is no valid GeoJSON.
pub(super) fn damaged_feature(id: &str, why: &str) -> Fault {
    let detail =
        format!("cannot read the feature {id:?}: {why}; let the publisher push all features again");
    Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
}

/// Downloads and verifies a body of a release.
pub(super) async fn fetch_body(
    store: &Store,
    check: ClaimCheck,
    spool: &Spool,
) -> Result<bytes::Bytes, Fault> {
    let keeping = if check.length < spool.from_bytes {
        BodyDestination::Memory
    } else {
        BodyDestination::File(spool)
    };
    match fetch(store, check, keeping).await {
        Ok(body) => Ok(body.map(|it| it.bytes().clone()).unwrap_or_default()),
        Err(fault)
            if matches!(
                fault.kind,
                FaultKind::Unavailable | FaultKind::Configuration
            ) =>
        {
            Err(fault)
        }
        Err(fault) => {
            let detail = format!(
                "{}; restore the file, or let the publisher push all features again",
                fault.detail
            );
            Err(Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend))
        }
    }
}

/// Stores bodies.
#[derive(Clone)]
pub(crate) struct BodyStorage {
    putter: Arc<Putter>,
    /// The store, if bodies that it has are written again. One of the right size can still be damaged.
    overwritten: Option<Store>,
}

impl BodyStorage {
    pub(crate) fn new(store: &Store, settings: &PublishSettings, overwrites: bool) -> Self {
        Self {
            putter: Arc::new(Putter::new(Arc::clone(store), settings.put())),
            overwritten: overwrites.then(|| Arc::clone(store)),
        }
    }

    /// Returns the number of bytes that it has written.
    pub(super) async fn put(&self, body: &Body) -> Result<u64, Fault> {
        if self.putter.put(body).await?.put == PutOutcome::Present {
            let Some(store) = &self.overwritten else {
                return Ok(0);
            };
            store
                .put(&body.claim().key(), body.stored().clone().into())
                .await?;
        }
        Ok(body.claim().stored_length())
    }
}
