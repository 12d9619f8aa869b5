//! A feature to publish, made from values. It wraps that of a shard, and can also become a source.

use std::{fmt, io};

use bytes::{Buf as _, Bytes};
use geoclaim_common::Fault;
use geoclaim_producer::Source;
use geoclaim_shard as shard;
use geojson::GeometryValue;
use serde::Serialize;

/// A feature to publish: a geometry of `geo_types` with properties, or a [`geojson::Feature`] through
/// `try_from`. It has its own bytes, and is cheap to clone.
///
/// Send it to a [feed](crate::Connection::feed), or make a [source](Self::source) for `publish` and `push`.
///
/// ```
/// use geoclaim::{NewFeature, geo_types::Point};
///
/// #[derive(serde::Serialize)]
/// struct Town {
///     people: u32,
/// }
/// let zurich = NewFeature::new("zrh", &Point::new(8.5, 47.4), Town { people: 430_000 })?;
/// let source = NewFeature::source([zurich]);
/// # Ok::<(), geoclaim::Fault>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct NewFeature(pub(crate) shard::NewFeature);

impl NewFeature {
    /// Makes a feature. `id` is a text or an integer. `geometry` is a reference to any geometry of
    /// `geo_types`, and can be empty. `properties` is a struct or a map, or `()` for none. A property that
    /// is NaN or infinite becomes null.
    ///
    /// This takes time in proportion to the geometry. In async code, make a large one in `spawn_blocking`.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) for another kind of id or properties, and for a
    /// coordinate that is NaN or infinite. The job checks the range of the coordinates.
    pub fn new(
        id: impl Serialize,
        geometry: impl Into<GeometryValue>,
        properties: impl Serialize,
    ) -> Result<Self, Fault> {
        shard::NewFeature::new(id, geometry, properties).map(Self)
    }

    /// Makes a feature without a geometry. It is in no area.
    ///
    /// # Errors
    /// The errors of [`new`](Self::new).
    pub fn without_geometry(id: impl Serialize, properties: impl Serialize) -> Result<Self, Fault> {
        shard::NewFeature::without_geometry(id, properties).map(Self)
    }

    /// Takes GeoJSON in one line, which only the job checks.
    #[doc(hidden)]
    pub fn of_json(text: Bytes) -> Self {
        Self(shard::NewFeature::of_json(text))
    }

    /// Returns a source for [`publish`](crate::Connection::publish) or [`push`](crate::Connection::push).
    /// The job takes the features one by one, on a thread that may block.
    pub fn source<F>(features: F) -> Source
    where
        F: IntoIterator<Item = Self, IntoIter: Send + 'static>,
    {
        let features = features.into_iter();
        Source::new("features", || {
            let mut features = features.peekable();
            // An empty text would be an error.
            let rest = if features.peek().is_some() {
                Bytes::new()
            } else {
                Bytes::from_static(br#"{"type":"FeatureCollection","features":[]}"#)
            };
            let pieces =
                features.flat_map(|feature| [feature.0.into_body(), Bytes::from_static(b"\n")]);
            Ok(JoinedPieces { rest, pieces })
        })
    }
}

/// Keeps heights and foreign members. A feature without an id needs an [`IdRule`](crate::IdRule) in its job.
impl TryFrom<&geojson::Feature> for NewFeature {
    type Error = Fault;

    fn try_from(feature: &geojson::Feature) -> Result<Self, Fault> {
        feature.try_into().map(Self)
    }
}

impl TryFrom<geojson::Feature> for NewFeature {
    type Error = Fault;

    fn try_from(feature: geojson::Feature) -> Result<Self, Fault> {
        Self::try_from(&feature)
    }
}

/// Lets [`RegionEvent::upsert`](crate::RegionEvent::upsert) take the feature.
impl From<NewFeature> for shard::NewFeature {
    fn from(feature: NewFeature) -> Self {
        feature.0
    }
}

impl From<NewFeature> for Source {
    fn from(feature: NewFeature) -> Self {
        Self::bytes("feature", feature.0.into_body())
    }
}

impl fmt::Debug for NewFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Reads pieces of text, none of which is empty, one after the other.
struct JoinedPieces<P> {
    rest: Bytes,
    pieces: P,
}

impl<P: Iterator<Item = Bytes>> io::Read for JoinedPieces<P> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            self.rest = self.pieces.next().unwrap_or_default();
        }
        (&mut self.rest).reader().read(buffer)
    }
}
