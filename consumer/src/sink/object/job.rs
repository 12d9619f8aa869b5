//! Clip jobs and their keys.

use std::sync::Arc;

use geoclaim_common::{ClaimCheck, Digest, store::layout::JOBS};
use geoclaim_geometry::geojson::BodyCrs;
use object_store::path::Path;
use serde::Serialize;

/// Version of the transformation. It must be raised when the transformation produces other bytes.
pub(crate) const PIPELINE: &str = "clip/3";

/// Parameters of clipped copies. They are part of each job's key.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ClipParameters {
    /// Maximum distance by which simplification may move a line, in degrees: more than 0 and at
    /// most 10. Default: `None`, which keeps every vertex.
    pub simplify_degrees: Option<f64>,
    /// Name that gives all jobs new keys, for a backfill beside existing outputs. Default: `None`.
    pub generation: Option<String>,
}

/// Job that clips one body to one area.
#[derive(Clone, Debug)]
pub(super) struct ClipJob {
    pub(super) key: Digest,
    pub(super) area: Arc<str>,
    pub(super) source: ClaimCheck,
}

/// Inputs of a job's key. The key is the digest of their JSON, with the members in this order.
#[derive(Serialize)]
struct JobKey<'a> {
    pipeline: &'a str,
    store: &'a str,
    body_key: &'a str,
    body_sha256: String,
    crs: String,
    area: &'a str,
    area_sha256: String,
    parameters: &'a ClipParameters,
}

impl ClipJob {
    /// Creates the job of a body in an area. The key depends only on the body's store, key, digest
    /// and CRS, the area, the parameters, and the pipeline version.
    pub(super) fn new(
        store: &str,
        source: ClaimCheck,
        crs: BodyCrs,
        area: &Arc<str>,
        area_sha256: Digest,
        parameters: &ClipParameters,
    ) -> Self {
        // The encoding of the stored body does not change the output.
        let source = ClaimCheck {
            encoded: None,
            ..source
        };

        let body_key = source.key();
        let inputs = JobKey {
            pipeline: PIPELINE,
            store,
            body_key: body_key.as_ref(),
            body_sha256: source.digest.to_string(),
            crs: crs.epsg().to_string(),
            area,
            area_sha256: area_sha256.to_string(),
            parameters,
        };
        // Cannot fail: the members are strings and finite numbers.
        let key = Digest::of(&serde_json::to_vec(&inputs).unwrap_or_default());

        Self {
            key,
            area: Arc::clone(area),
            source,
        }
    }

    /// Returns the path of the output, relative to the sink's prefix.
    pub(super) fn path(&self, ending: &str) -> Path {
        Path::from(format!("{JOBS}/{}/{}.{ending}", self.key.shard(), self.key))
    }
}
