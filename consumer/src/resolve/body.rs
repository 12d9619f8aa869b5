//! Bytes of a body: inline, fetched, reduced to a part, or clipped.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{Body, ClaimCheck};
use geoclaim_geometry::{extent::Extent, geojson::BodyCrs};

use super::BodyReservation;

/// A verified body with its reserved memory and disk space.
#[derive(Debug)]
pub struct FetchedBody {
    pub(super) body: Body,
    pub(super) claim: ClaimCheck,
    pub(super) reservation: Arc<BodyReservation>,
}

/// The chunks of a stored body that are near the areas, see [`geoclaim_geometry::chunks::reduce`].
#[derive(Debug)]
pub struct PartialBody {
    /// The reduced text.
    pub(crate) text: Bytes,
    pub(crate) claim: ClaimCheck,
    pub(crate) reservation: Arc<BodyReservation>,
}

/// Text of a clipped feature, with what a reader needs to fetch the whole one.
#[derive(Debug)]
pub struct ClippedBody {
    /// The clipped GeoJSON, in WGS 84.
    pub text: Bytes,
    /// Claim check of the whole body, if it is stored.
    pub claim: Option<ClaimCheck>,
    /// Extent of the whole body.
    pub whole: Extent,
    /// Reference system of the whole body.
    pub crs: BodyCrs,
    /// Memory that was reserved for the whole body.
    pub(crate) reservation: Option<Arc<BodyReservation>>,
}

/// Bytes of a body, from the envelope or from the store.
#[derive(Clone, Debug)]
pub enum BodyBytes {
    /// Part of the envelope.
    Inline(Bytes),
    /// Fetched from the store and verified.
    Fetched(Arc<FetchedBody>),
    /// Only the part near the areas. Only sinks that clip receive it, see
    /// [`crate::sink::Sink::takes_parts`].
    Partial(Arc<PartialBody>),
    /// Clipped to the areas.
    Clipped(Arc<ClippedBody>),
}

impl BodyBytes {
    /// Returns the bytes.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Self::Inline(bytes) => bytes,
            Self::Clipped(clipped) => &clipped.text,
            Self::Fetched(fetched_body) => fetched_body.body.bytes(),
            Self::Partial(part) => &part.text,
        }
    }

    /// Returns the length of the whole body, in bytes.
    pub fn whole_length(&self) -> u64 {
        self.claim()
            .map_or(self.bytes().len() as u64, |claim| claim.length)
    }

    /// Returns the claim check of a fetched body, or `None` for an inline body.
    pub fn claim(&self) -> Option<ClaimCheck> {
        match self {
            Self::Inline(_) => None,
            Self::Fetched(fetched_body) => Some(fetched_body.claim),
            Self::Partial(part) => Some(part.claim),
            Self::Clipped(clipped) => clipped.claim,
        }
    }

    /// Returns the memory that is reserved for a fetched body.
    pub(crate) fn reservation(&self) -> Option<Arc<BodyReservation>> {
        match self {
            Self::Inline(_) => None,
            Self::Fetched(fetched_body) => Some(Arc::clone(&fetched_body.reservation)),
            Self::Partial(part) => Some(Arc::clone(&part.reservation)),
            Self::Clipped(clipped) => clipped.reservation.clone(),
        }
    }
}
