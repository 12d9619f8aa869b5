//! Lets a copy keep the large geometries that have not changed, without trusting their bytes.
//!
//! The claim of a geometry has the SHA-256 of its WKB. That cannot verify one which the copy has transformed
//! or clipped, or has found outside its areas. For these, the copy keeps a *mark*: a hash of the claim, of
//! the copy's settings and of the result.

use std::collections::BTreeMap;

use bytes::Bytes;
use geoclaim_common::{Fault, digest::Digester};
use geoclaim_geometry::wkb::{GeometryKind, WkbType};
use geoclaim_shard::plumbing::{number_of, shortened};
use geoclaim_table::{RowHead, Rows};
use parking_lot::Mutex;

use super::geometry::{GeometryJudge, Verdict};
use crate::release::GeometryClaim;

/// Length of the WKB of a multi geometry before its first part.
const MULTI_BYTES: usize = 9;

/// Most marks of a layer, which are in memory and in its metadata. A geometry without one is downloaded again
/// when its row changes.
const MAX_MARKS: usize = 100_000;

/// Function that returns the WKB that a copy has for a feature.
pub(crate) type FindGeometry = dyn Fn(&str) -> Result<Option<Vec<u8>>, Fault> + Send + Sync;

/// For the digest of an id, the digest of its claim and of what a copy has made of that.
pub(crate) type GeometryMarks = BTreeMap<i64, i64>;

/// What a copy has of the large geometries of a table.
pub(crate) struct CopyGeometries {
    pub(crate) find: Box<FindGeometry>,
    /// Hash of the settings that decide how the copy clips and transforms a geometry.
    pub(crate) recipe: i64,
    /// The marks that the copy had before this pull.
    pub(crate) before: GeometryMarks,
    /// The marks that the copy has once it gets the rows so far.
    pub(crate) after: Mutex<GeometryMarks>,
}

/// Returns the only part of a multi geometry. A table with a multi type wraps single geometries.
fn only_part(wkb: &Bytes) -> Option<Bytes> {
    let base = GeometryKind::of(wkb)?.base;
    let part = GeometryKind::of(wkb.get(MULTI_BYTES..)?)?.base;
    let is_wrapped =
        WkbType::multi(part) == Some(base) && wkb[5..MULTI_BYTES] == 1_u32.to_le_bytes();
    is_wrapped.then(|| wkb.slice(MULTI_BYTES..))
}

fn key_of(id: &str) -> i64 {
    number_of(id.as_bytes())
}

/// Adds a mark. Which ones stay does not depend on the order in which threads add them.
fn add_mark(marks: &mut GeometryMarks, key: i64, mark: i64) {
    marks.insert(key, mark);
    if marks.len() > MAX_MARKS {
        marks.pop_last();
    }
}

impl CopyGeometries {
    /// Decides about a row with a large geometry from what the copy has, after verifying that by its digest
    /// or its mark. Returns `None` if the geometry must be downloaded.
    pub(super) fn verdict(
        &self,
        head: RowHead<'_>,
        claim: &GeometryClaim,
        judge: &GeometryJudge,
    ) -> Result<Option<Verdict>, Fault> {
        let mark = self.before.get(&key_of(head.id)).copied();
        // The mark of an empty result says that this geometry was found outside the areas.
        if mark == Some(self.mark(head, &[])) {
            return Ok(Some(Verdict::Absent));
        }
        let is_reshaped = judge.may_reshape(head);
        // The claim's digest cannot verify a clipped or transformed geometry. Only a mark can.
        if is_reshaped && mark.is_none() {
            return Ok(None);
        }

        let Some(stored) = (self.find)(head.id)?.map(Bytes::from) else {
            return Ok(None);
        };

        // The copy can have wrapped a single geometry into a multi geometry.
        let mut candidates = only_part(&stored).into_iter().chain([stored]);
        if is_reshaped {
            let verified = candidates.find(|wkb| mark == Some(self.mark(head, wkb)));
            return Ok(verified.map(|wkb| Verdict::Reshaped(Some(wkb), head.bbox)));
        }
        let verified = candidates.find(|wkb| claim.has_digest_of(wkb));
        verified.map(|wkb| judge.judge_body(head, wkb)).transpose()
    }

    /// Removes the marks of rows that the copy gets anew, or loses.
    pub(super) fn forget(&self, rows: &Rows) {
        if self.before.is_empty() {
            return;
        }
        let keys: Vec<i64> = (0..rows.len()).map(|row| key_of(rows.id(row))).collect();
        let mut marks = self.after.lock();
        for key in keys {
            marks.remove(&key);
        }
    }

    /// Records what has become of a row with a claim, unless the claim itself can verify that.
    pub(super) fn record_mark(&self, head: RowHead<'_>, verdict: &Verdict, judge: &GeometryJudge) {
        let mark = match verdict {
            Verdict::Absent => self.mark(head, &[]),
            Verdict::Reshaped(Some(wkb), _) if judge.may_reshape(head) => self.mark(head, wkb),
            _ => return,
        };
        add_mark(&mut self.after.lock(), key_of(head.id), mark);
    }

    /// `result` is empty for a geometry outside the areas.
    fn mark(&self, head: RowHead<'_>, result: &[u8]) -> i64 {
        let mut digester = Digester::default();
        digester.update(&self.recipe.to_le_bytes());
        digester.update(head.claim.unwrap_or_default().as_bytes());
        digester.update(result);
        i64::from_le_bytes(shortened(digester.finish()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_keeps_the_marks_with_the_lowest_keys() {
        let most = MAX_MARKS as i64;
        let mut marks = GeometryMarks::new();
        for key in (0..most + 10).rev().chain([most + 20, 5]) {
            add_mark(&mut marks, key, -key);
        }
        assert!(marks.into_iter().eq((0..most).map(|key| (key, -key))));
    }
}
