//! Removes from a feature of GeoJSON what its table withholds.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{
    columns::ColumnChoice,
    limits,
    values::{Cell, members},
};
use serde_json::value::RawValue;

/// Members of a geometry, beside the parts of a collection.
const GEOMETRY_MEMBERS: [&str; 4] = ["type", "coordinates", "bbox", "crs"];

/// What is removed from one feature.
#[derive(Clone, Debug)]
pub(crate) struct FeatureCut {
    pub(crate) choice: Arc<ColumnChoice>,
    /// Whether the member `id` goes, because it repeats a withheld column.
    pub(crate) drops_id: bool,
    /// Whether foreign members stay for now. A push removes them itself.
    pub(crate) keeps_members: bool,
}

impl FeatureCut {
    /// Returns a feature with only its public parts; `None` if it is not valid JSON. These keep their bytes.
    pub(super) fn apply(&self, body: &[u8]) -> Option<Bytes> {
        let text = str::from_utf8(body).ok()?.trim_start_matches('\u{feff}');
        let mut feature = Vec::with_capacity(body.len());
        let all_members = members(text)?;
        let is_bare_geometry = all_members
            .iter()
            .all(|(name, _)| name != "geometry" && name != "properties");
        if is_bare_geometry && !self.keeps_members {
            write_geometry(text, limits::JSON_DEPTH, &mut feature)?;
            return Some(feature.into());
        }

        feature.push(b'{');
        for (name, value) in all_members {
            let is_public = self.keeps_members || self.choice.has_member(&name);
            if !is_public || (self.drops_id && name == "id") {
                continue;
            }

            begin_member(&name, &mut feature);
            match &*name {
                "properties" if value.get().starts_with('{') => {
                    self.write_properties(value.get(), &mut feature)?;
                }
                "geometry" if !self.keeps_members => {
                    write_geometry(value.get(), limits::JSON_DEPTH, &mut feature)?;
                }
                _ => feature.extend(value.get().as_bytes()),
            }
        }
        feature.push(b'}');
        Some(feature.into())
    }

    fn write_properties(&self, properties: &str, feature: &mut Vec<u8>) -> Option<()> {
        feature.push(b'{');
        for (name, value) in members(properties)? {
            if self.choice.has(&name) {
                begin_member(&name, feature);
                feature.extend(value.get().as_bytes());
            }
        }
        feature.push(b'}');
        Some(())
    }
}

/// Writes a geometry without its foreign members. Its parts may be nested `depth` levels deep.
fn write_geometry(geometry: &str, depth: usize, output: &mut Vec<u8>) -> Option<()> {
    // Most geometries have only their type and their coordinates, and are not parsed again.
    if memchr::memchr_iter(b':', geometry.as_bytes())
        .nth(2)
        .is_none()
    {
        output.extend(geometry.as_bytes());
        return Some(());
    }

    output.push(b'{');
    for (name, value) in members(geometry)? {
        if name == "geometries" {
            begin_member(&name, output);
            output.push(b'[');
            let parts: Vec<&RawValue> = serde_json::from_str(value.get()).ok()?;
            for part in parts {
                write_geometry(part.get(), depth.checked_sub(1)?, output)?;
                output.push(b',');
            }
            output.pop_if(|byte| *byte == b',');
            output.push(b']');
        } else if GEOMETRY_MEMBERS.contains(&&*name) {
            begin_member(&name, output);
            output.extend(value.get().as_bytes());
        }
    }
    output.push(b'}');
    Some(())
}

fn begin_member(name: &str, object: &mut Vec<u8>) {
    if object.last() != Some(&b'{') {
        object.push(b',');
    }
    Cell::Text(name.into()).write(object);
    object.push(b':');
}
