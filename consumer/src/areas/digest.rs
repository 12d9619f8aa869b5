//! Digests of areas. A sink stores them, so that a later run finds out that areas were added or
//! changed.

use std::{fmt, num::ParseIntError, str::FromStr};

use super::{Area, area::rings};
use crate::feature_index::hash;

impl Area {
    /// Returns a digest of the id and the polygons. It is stable between runs.
    pub fn digest(&self) -> u64 {
        let mut bytes = self.id.as_bytes().to_vec();
        for polygon in &self.polygons {
            for ring in rings(polygon) {
                // Separates rings: no coordinate has these bytes.
                bytes.extend([0xff; 8]);
                for coord in &ring.0 {
                    bytes.extend(coord.x.to_le_bytes());
                    bytes.extend(coord.y.to_le_bytes());
                }
            }
        }
        hash(bytes)
    }
}

/// Returns the number that a filter adds to the digest of each area.
pub(super) fn of_filter(filter: &geoclaim_common::FeatureFilter) -> u64 {
    hash(filter.as_str().trim().as_bytes())
}

/// Digest of a set of areas. It depends on their ids and polygons, but not on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct AreaSetDigest(u64);

impl AreaSetDigest {
    /// Returns a digest of this digest and a text.
    pub(crate) fn salted_with(self, text: &str) -> Self {
        Self(hash([&self.0.to_le_bytes(), text.as_bytes()].concat()))
    }
}

/// Combines the digests of areas.
impl FromIterator<u64> for AreaSetDigest {
    fn from_iter<I: IntoIterator<Item = u64>>(digests: I) -> Self {
        Self(digests.into_iter().fold(0, u64::wrapping_add))
    }
}

/// Writes 16 hexadecimal digits.
impl fmt::Display for AreaSetDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for AreaSetDigest {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// Encodes digests for a sink.
pub(crate) fn bytes_of(digests: &[u64]) -> Vec<u8> {
    digests
        .iter()
        .flat_map(|digest| digest.to_le_bytes())
        .collect()
}

/// Decodes the result of [`bytes_of`].
pub(crate) fn digests_of(bytes: &[u8]) -> Vec<u64> {
    let (digests, _) = bytes.as_chunks();
    digests
        .iter()
        .map(|digest| u64::from_le_bytes(*digest))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::areas::parse_box;

    #[test]
    fn a_digest_depends_on_id_and_shape_and_survives_storing() {
        let area = |text: &str| parse_box(text).unwrap().unwrap();
        let digests = [area("5,45,11,48").digest(), area("5,45,11,49").digest()];
        assert_ne!(digests[0], digests[1]);
        assert_eq!(digests[0], area("5,45,11,48").digest());
        assert_eq!(digests_of(&bytes_of(&digests)), digests);
    }
}
