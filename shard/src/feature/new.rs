//! A feature that is made from values.

use std::fmt;

use bytes::Bytes;
use geoclaim_common::{Fault, ToMessage, envelope::check_id, limits};
use geojson::{GeometryValue, Position};
use serde::Serialize;
use serde_json::{Value, value::RawValue};

/// A new feature: a geometry of `geo_types` with properties, or a [`geojson::Feature`] through
/// `try_from`. It has its own bytes, and is cheap to clone.
///
/// [`RegionEvent::upsert`](crate::RegionEvent::upsert) makes an event of it, for the test of a handler.
/// To publish it, use the crate `geoclaim`.
#[derive(Clone, PartialEq, Eq)]
pub struct NewFeature(Bytes);

#[derive(Serialize)]
#[serde(tag = "type", rename = "Feature")]
struct NewBody<'a> {
    id: Value,
    properties: &'a RawValue,
    geometry: Option<&'a GeometryValue>,
}

impl NewFeature {
    /// Makes a feature. `id` is a text or a whole number. `geometry` is a reference to any geometry of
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
        let properties = serde_json::value::to_raw_value(&properties);
        Self::of_parts(id_of(id)?, Some(&geometry.into()), properties)
    }

    /// Makes a feature without a geometry. It is in no area.
    ///
    /// # Errors
    /// The errors of [`new`](Self::new).
    pub fn without_geometry(id: impl Serialize, properties: impl Serialize) -> Result<Self, Fault> {
        let properties = serde_json::value::to_raw_value(&properties);
        Self::of_parts(id_of(id)?, None, properties)
    }

    /// Takes GeoJSON in one line, which only the job checks.
    #[doc(hidden)]
    pub fn of_json(text: Bytes) -> Self {
        Self(text)
    }

    fn of_parts(
        (name, id): (String, Value),
        geometry: Option<&GeometryValue>,
        properties: serde_json::Result<Box<RawValue>>,
    ) -> Result<Self, Fault> {
        let not_an_object = |cause: &dyn fmt::Display| {
            cannot(
                &name,
                message!(
                    "its properties are no JSON object: {cause}; hint: pass a struct or a map"
                ),
            )
        };
        let properties = &*properties.map_err(|error| not_an_object(&error))?;
        // The only JSON value that begins with `n` is `null`, which GeoJSON allows here.
        if !properties.get().starts_with(['{', 'n']) {
            return Err(not_an_object(&"they are a list or a single value"));
        }

        Self::encode(
            &name,
            geometry,
            &NewBody {
                id,
                properties,
                geometry,
            },
        )
    }

    fn encode(
        name: &str,
        geometry: Option<&GeometryValue>,
        body: &impl Serialize,
    ) -> Result<Self, Fault> {
        // JSON would have null for such a number.
        if let Some(position) = geometry.and_then(first_invalid) {
            let position = position.as_slice();
            return Err(cannot(
                name,
                message!(
                    "its position {position:?} is not finite; hint: correct it, or leave out the geometry"
                ),
            ));
        }

        let mut text = serde_json::to_vec(body).map_err(|error| cannot(name, error.to_string()))?;
        // A source has one feature in each line. Raw JSON can have line breaks, but not within its strings.
        let line_breaks: Vec<_> = memchr::memchr2_iter(b'\n', b'\r', &text).collect();
        for index in line_breaks {
            text[index] = b' ';
        }
        Ok(Self(text.into_boxed_slice().into()))
    }

    #[doc(hidden)]
    pub fn into_body(self) -> Bytes {
        self.0
    }
}

/// Keeps heights and foreign members.
impl TryFrom<&geojson::Feature> for NewFeature {
    type Error = Fault;

    fn try_from(feature: &geojson::Feature) -> Result<Self, Fault> {
        let name = feature.id.as_ref().and_then(|id| id_of(id).ok());
        let geometry = feature.geometry.as_ref().map(|geometry| &geometry.value);
        Self::encode(&name.unwrap_or_default().0, geometry, feature)
    }
}

impl TryFrom<geojson::Feature> for NewFeature {
    type Error = Fault;

    fn try_from(feature: geojson::Feature) -> Result<Self, Fault> {
        Self::try_from(&feature)
    }
}

impl fmt::Debug for NewFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = String::from_utf8_lossy(&self.0[..self.0.len().min(200)]);
        write!(f, "NewFeature({} bytes: {start})", self.0.len())
    }
}

/// Returns an id as envelopes have it, and as the body has it.
pub fn id_of(id: impl Serialize) -> Result<(String, Value), Fault> {
    let id = serde_json::to_value(id).unwrap_or_default();
    let text = match &id {
        Value::String(text) => text.clone(),
        Value::Number(number) if !number.is_f64() => number.to_string(),
        _ => {
            let detail = message!(
                "cannot use the id of a feature: it is no text and no integer of 64 bits; hint: convert it to a text"
            );
            return Err(Fault::malformed(detail));
        }
    };
    check_id("the id of a feature", &text, limits::FEATURE_ID_BYTES)
        .map_err(|fault| Fault::malformed(fault.message))?;
    Ok((text, id))
}

fn cannot(id: &str, cause: impl ToMessage) -> Fault {
    Fault::malformed(message!("cannot make the feature {id:?}: {cause}"))
}

fn is_invalid(position: &&Position) -> bool {
    matches!(position.as_slice(), [x, y, ..] if !(x.is_finite() && y.is_finite()))
}

/// Returns the first position whose x or y is not finite. The publisher leaves out such a height.
fn first_invalid(geometry: &GeometryValue) -> Option<&Position> {
    match geometry {
        GeometryValue::Point { coordinates } => Some(coordinates).filter(is_invalid),
        GeometryValue::MultiPoint { coordinates } | GeometryValue::LineString { coordinates } => {
            coordinates.iter().find(is_invalid)
        }
        GeometryValue::MultiLineString { coordinates } | GeometryValue::Polygon { coordinates } => {
            coordinates.iter().flatten().find(is_invalid)
        }
        GeometryValue::MultiPolygon { coordinates } => {
            coordinates.iter().flatten().flatten().find(is_invalid)
        }
        GeometryValue::GeometryCollection { geometries } => geometries
            .iter()
            .find_map(|member| first_invalid(&member.value)),
    }
}
