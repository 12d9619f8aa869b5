//! Finds the members of a feature that no table has a column for, such as `assets` of a STAC item.

use std::ops::Range;

use geoclaim_common::{columns::USUAL_MEMBERS, values::members};
use geoclaim_geometry::geojson::{GeoJsonType, MemberRanges};
use geoclaim_sources::read::{InputNotes, NoteKind};
use serde_json::value::RawValue;

/// Returns a valid feature with null in place of some values; `None` if its only other member is `type`.
pub fn outline_of(body: &[u8], mut values: [Option<Range<usize>>; 3]) -> Option<String> {
    values.sort_unstable_by_key(|value| value.as_ref().map(|range| range.start));
    let values = values.iter().flatten();
    let starts = [0].into_iter().chain(values.clone().map(|range| range.end));
    let ends = values.clone().map(|range| range.start).chain([body.len()]);
    let between = starts.zip(ends).map(|(start, end)| &body[start..end]);

    // Most features have only these members and `type`, and are not parsed again.
    let colons = between
        .clone()
        .flatten()
        .filter(|byte| **byte == b':')
        .count();
    if colons <= values.count() + 1 {
        return None;
    }
    let outline = between.collect::<Vec<_>>().join(&b"null"[..]);
    let outline = String::from_utf8_lossy(&outline);
    Some(outline.trim_start_matches('\u{feff}').to_owned())
}

/// Counts a valid body in the notes if it is a feature with another member that is kept.
/// With a choice of columns, none of its geometry is.
pub(super) fn note_other_members(
    body: &[u8],
    ranges: &MemberRanges,
    notes: &InputNotes,
    has_column_choice: bool,
    is_kept: impl Fn(&str) -> bool,
) {
    if ranges.kind != GeoJsonType::Feature {
        return;
    }

    let values = [&ranges.id, &ranges.properties, &ranges.geometry].map(Clone::clone);
    let outline = outline_of(body, values);
    let all_members = outline.as_deref().and_then(members).unwrap_or_default();
    let mut names: Vec<_> = all_members
        .iter()
        .filter(|(name, value)| is_kept(name) && is_other(name, value))
        .map(|(name, _)| name.to_string())
        .collect();
    if !has_column_choice && let Some(geometry) = ranges.geometry.clone() {
        add_members_of_geometry(&body[geometry], &mut names);
    }

    if !names.is_empty() {
        let listed: Vec<_> = names
            .iter()
            .take(10)
            .map(|name| format!("{name:.40?}"))
            .collect();
        notes.add(NoteKind::OtherMembers, listed.join(", "));
    }
}

fn is_other(name: &str, value: &RawValue) -> bool {
    !USUAL_MEMBERS.contains(&name) && value.get() != "null"
}

/// Adds the names of the other members of a valid geometry and its parts, such as the radius of a circle.
fn add_members_of_geometry(geometry: &[u8], names: &mut Vec<String>) {
    // Most geometries have only their type and their coordinates, and are not parsed again.
    if memchr::memchr_iter(b':', geometry).nth(2).is_none() {
        return;
    }

    let text = str::from_utf8(geometry).unwrap_or_default();
    for (name, value) in members(text).unwrap_or_default() {
        if name == "geometries" {
            let parts: Vec<&RawValue> = serde_json::from_str(value.get()).unwrap_or_default();
            for part in parts {
                add_members_of_geometry(part.get().as_bytes(), names);
            }
        } else if name != "coordinates" && is_other(&name, value) {
            names.push(name.into_owned());
        }
    }
}
