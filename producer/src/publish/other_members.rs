//! Finds the members of a feature that no table has a place for, such as `assets` of a STAC item.

use std::ops::Range;

use geoclaim_common::values::members;
use geoclaim_geometry::geojson::{GeoJsonType, MemberRanges};
use geoclaim_sources::read::{InputNotes, NoteKind, USUAL_MEMBERS};

/// Returns a valid feature with null in place of some values; `None` if its only other member is `type`.
pub fn outline_of(body: &[u8], mut values: [Option<Range<usize>>; 3]) -> Option<String> {
    values.sort_unstable_by_key(|at| at.as_ref().map(|it| it.start));
    let values = values.iter().flatten();
    let starts = [0].into_iter().chain(values.clone().map(|it| it.end));
    let ends = values.clone().map(|it| it.start).chain([body.len()]);
    let between = starts.zip(ends).map(|(start, end)| &body[start..end]);
    // Most features have only these members and `type`, and are not parsed again.
    let colons = between.clone().flatten().filter(|it| **it == b':').count();
    if colons <= values.count() + 1 {
        return None;
    }
    let outline = Vec::from_iter(between).join(&b"null"[..]);
    let outline = String::from_utf8_lossy(&outline);
    Some(outline.trim_start_matches('\u{feff}').to_owned())
}

/// Counts a valid body in the notes if it is a feature with another member that is kept.
pub(super) fn note_other_members(
    body: &[u8],
    found: &MemberRanges,
    notes: &InputNotes,
    is_kept: impl Fn(&str) -> bool,
) {
    if found.kind != GeoJsonType::Feature {
        return;
    }
    let values = [&found.id, &found.properties, &found.geometry].map(Clone::clone);
    let outline = outline_of(body, values);
    let all = outline.as_deref().and_then(members).unwrap_or_default();
    let kept = all.iter().filter(|(name, _)| is_kept(name));
    let others = kept.filter(|it| !USUAL_MEMBERS.contains(&&*it.0) && it.1.get() != "null");
    let names = Vec::from_iter(others.take(10).map(|(name, _)| format!("{name:.40?}")));
    if !names.is_empty() {
        notes.add(NoteKind::OtherMembers, names.join(", "));
    }
}
