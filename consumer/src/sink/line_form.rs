//! The GeoJSON of a change, as lines, the requests to a service and the records of features have it.
//!
//! The id is always a text, because a removal cannot know which type the body has given it.

use std::io::{self, Write};

use bytes::Bytes;
use geoclaim_common::{Spool, spool::SpoolBuffer, values::members};
use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::{BodyCrs, GeoJsonType, member},
    wkb::to_geojson_in_pieces,
};
use serde_json::{Value, value::RawValue};

use super::{FeatureState, wkb::needs_cut};
use crate::resolve::BodyBytes;

/// Size of a write buffer, in bytes.
pub(super) const BUFFER_BYTES: usize = 64 << 10;

/// What ends each line. Further members can go before it.
pub(super) const LINE_END: &[u8] = b"}\n";

pub(super) fn without_end(line: &[u8]) -> &[u8] {
    line.strip_suffix(LINE_END).unwrap_or(line)
}

/// How a feature is written as one line of GeoJSON.
#[derive(Clone, Debug, Default)]
pub struct LineForm {
    /// Whether a feature keeps its coordinates, and names their CRS in the member `crs`. Default: it gets WGS 84.
    pub keeps_crs: bool,
    /// Directory for the temporary files of large features.
    pub spool: Spool,
}

impl LineForm {
    /// Returns the line of a feature. A large text that differs from the body is kept in a file.
    ///
    /// # Errors
    /// Returns the errors of that file, and one of the kind `InvalidData` if the feature cannot be transformed.
    pub fn text(&self, feature_id: &str, state: &FeatureState) -> io::Result<Bytes> {
        if self.needs_transformation(state)? {
            return self.transformed_line(feature_id, state);
        }
        if is_line(feature_id, state) {
            return Ok(state.body.bytes().clone());
        }

        let mut text = self.buffer_for(state);
        write_line(&mut text, feature_id, state)?;
        text.write_all(LINE_END)?;
        text.0.finish()
    }

    /// Writes the line of a feature without its [end](LINE_END), or nothing if the feature cannot be transformed.
    pub(super) fn write(
        &self,
        out: &mut impl Write,
        feature_id: &str,
        state: &FeatureState,
    ) -> io::Result<()> {
        if self.needs_transformation(state)? {
            out.write_all(without_end(&self.transformed_line(feature_id, state)?))
        } else {
            write_line(out, feature_id, state)
        }
    }

    fn needs_transformation(&self, state: &FeatureState) -> io::Result<bool> {
        match state.crs {
            BodyCrs::Epsg(_) => Ok(!self.keeps_crs),
            BodyCrs::Wgs84 | BodyCrs::IgnoredMember => needs_cut(state, &self.spool),
        }
    }

    fn buffer_for(&self, state: &FeatureState) -> SpoolWriter {
        let length = state.body.bytes().len() + 128;
        SpoolWriter(SpoolBuffer::new(self.spool.clone(), length))
    }

    fn transformed_line(&self, feature_id: &str, state: &FeatureState) -> io::Result<Bytes> {
        let mut text = self.buffer_for(state);
        self.write_in_wgs84(&mut text, Some(feature_id), state)?;
        text.write_all(b"\n")?;
        text.0.finish()
    }

    /// Writes a body with the geometry that a handler gets. The members `crs` and `bbox` describe the
    /// old coordinates, and are left out. Without a `feature_id`, the body keeps its own id.
    fn write_in_wgs84(
        &self,
        out: &mut impl Write,
        feature_id: Option<&str>,
        state: &FeatureState,
    ) -> io::Result<()> {
        let kind = state.members.kind;
        let is_collection = kind == GeoJsonType::FeatureCollection;
        let own_type = if is_collection {
            kind
        } else {
            GeoJsonType::Feature
        };
        write!(out, r#"{{"type":"{own_type}""#)?;
        if let Some(id) = feature_id {
            write!(out, r#","id":{}"#, Value::from(id))?;
        }
        if let GeoJsonType::Geometry(_) = kind {
            out.write_all(br#","properties":null,"geometry":"#)?;
            self.write_geometry(out, state)?;
            return out.write_all(b"}");
        }

        let text = str::from_utf8(trimmed_body(state)).map_err(invalid)?;
        for (name, value) in members(text).ok_or_else(|| invalid("it is no JSON object"))? {
            if matches!(&*name, "type" | "crs" | "bbox") || (name == "id" && feature_id.is_some()) {
                continue;
            }
            write!(out, ",{}:", Value::from(&*name))?;
            match &*name {
                "geometry" if !is_collection => self.write_geometry(out, state)?,
                "features" if is_collection => self.write_features(out, value, state)?,
                _ => write_unbroken(out, value.get().as_bytes())?,
            }
        }
        out.write_all(b"}")
    }

    fn write_geometry(&self, out: &mut impl Write, state: &FeatureState) -> io::Result<()> {
        let Some((wkb, _)) = state.wkb(&self.spool)? else {
            return out.write_all(b"null");
        };
        let mut written = Ok(());
        to_geojson_in_pieces(&wkb, &mut |piece| {
            if written.is_ok() {
                written = out.write_all(piece.as_bytes());
            }
        })
        .map_err(invalid)?;
        written
    }

    /// Writes the member `features` of a collection.
    fn write_features(
        &self,
        out: &mut impl Write,
        features: &RawValue,
        collection: &FeatureState,
    ) -> io::Result<()> {
        let features: Vec<&RawValue> = serde_json::from_str(features.get())?;
        let mut options = MeasureOptions::default();
        options.scan.crs = collection.crs;

        out.write_all(b"[")?;
        for (index, feature) in features.into_iter().enumerate() {
            let body = collection.body.bytes().slice_ref(feature.get().as_bytes());
            let (extent, members) = measure(&body, &options).map_err(invalid)?;
            let state = FeatureState {
                body: BodyBytes::Inline(body),
                extent,
                members,
                ..collection.clone()
            };
            if index > 0 {
                out.write_all(b",")?;
            }
            self.write_in_wgs84(out, None, &state)?;
        }
        out.write_all(b"]")
    }
}

fn invalid(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

/// Returns the line for a feature that left (`how` is `left`) or was deleted (`deleted`).
pub(super) fn exit_line(feature_id: &str, how: &str) -> Vec<u8> {
    let id = serde_json::to_string(feature_id).unwrap_or_default();
    let mut line = format!(
        r#"{{"type":"Feature","id":{id},"properties":null,"geometry":null,"geoclaim":"{how}"}}"#
    );
    line.push('\n');
    line.into_bytes()
}

/// Pushes small pieces, because the buffer holds each in memory first.
struct SpoolWriter(SpoolBuffer);

impl Write for SpoolWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(BUFFER_BYTES);
        self.0.push(&bytes[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether the body already is the line of [`write_line`], without the line break.
fn is_line(feature_id: &str, state: &FeatureState) -> bool {
    let body = state.body.bytes();
    state.members.kind == GeoJsonType::Feature
        && !matches!(state.crs, BodyCrs::Epsg(_))
        && matches!(**body, [b'{', .., b'}'])
        && has_id(state, feature_id)
        && memchr::memchr2(b'\n', b'\r', body).is_none()
}

/// Returns the body without surrounding space, and without a UTF-8 byte order mark.
fn trimmed_body(state: &FeatureState) -> &[u8] {
    let bytes = state.body.bytes();
    bytes
        .strip_prefix(b"\xef\xbb\xbf")
        .unwrap_or(bytes)
        .trim_ascii()
}

/// Writes the feature as one line, without its end. Its id becomes `feature_id`. A bare geometry is wrapped in a feature.
/// If the coordinates are not in WGS 84, the line has a member `crs`. Everything else is written
/// unchanged, except for line breaks.
fn write_line(out: &mut impl Write, feature_id: &str, state: &FeatureState) -> io::Result<()> {
    let bytes = trimmed_body(state);
    let id = serde_json::to_string(feature_id).unwrap_or_default();
    let crs = crs_member(state, bytes);

    if matches!(state.members.kind, GeoJsonType::Geometry(_)) {
        write!(
            out,
            r#"{{{crs}"type":"Feature","id":{id},"properties":null,"geometry":"#
        )?;
        return write_unbroken(out, bytes);
    }

    write!(out, "{{{crs}")?;
    let mut rest = bytes.strip_prefix(b"{").unwrap_or(bytes);
    if !has_id(state, feature_id) {
        match member(bytes, 0..bytes.len(), "id") {
            // The id is null or a number, or the publisher takes the id from another member.
            Some(other_id) => {
                write_unbroken(out, &bytes[1..other_id.start])?;
                write!(out, "{id}")?;
                rest = &bytes[other_id.end..];
            }
            None => write!(out, r#""id":{id},"#)?,
        }
    }
    write_unbroken(out, rest.strip_suffix(b"}").unwrap_or(rest))
}

/// Returns whether the body has this id as a text, spelled as in the line of a removal.
fn has_id(state: &FeatureState, feature_id: &str) -> bool {
    let value = state
        .members
        .id
        .clone()
        .map(|range| &state.body.bytes()[range]);
    value == serde_json::to_vec(feature_id).ok().as_deref()
}

/// Returns the member `crs` and a comma, if the body needs one and has none.
fn crs_member(state: &FeatureState, body: &[u8]) -> String {
    match state.crs {
        BodyCrs::Epsg(epsg) if member(body, 0..body.len(), "crs").is_none() => {
            format!(r#""crs":{{"type":"name","properties":{{"name":"{epsg}"}}}},"#)
        }
        _ => String::new(),
    }
}

/// Writes JSON with a space in place of each line break. This is safe, because JSON strings cannot
/// contain unescaped line breaks.
fn write_unbroken(out: &mut impl Write, mut text: &[u8]) -> io::Result<()> {
    while let Some(at) = memchr::memchr2(b'\n', b'\r', text) {
        out.write_all(&text[..at])?;
        out.write_all(b" ")?;
        text = &text[at + 1..];
    }
    out.write_all(text)
}

#[cfg(test)]
mod tests {
    use geoclaim_geometry::reproject;

    use super::*;

    fn line(body: &str) -> String {
        line_in(body, BodyCrs::IgnoredMember)
    }

    fn line_in(body: &str, crs: BodyCrs) -> String {
        let mut options = MeasureOptions::default();
        options.scan.crs = crs;
        let (extent, members) = measure(body.as_bytes(), &options).unwrap();
        let state = FeatureState {
            areas: Vec::new(),
            areas_digest: Default::default(),
            area_set: Default::default(),
            clipped_to: None,
            is_cut: false,
            crs,
            body: BodyBytes::Inline(body.to_owned().into()),
            extent,
            members,
        };

        let form = LineForm {
            keeps_crs: true,
            ..LineForm::default()
        };
        let mut line = Vec::new();
        form.write(&mut line, "f\"1", &state).unwrap();
        line.extend(LINE_END);
        assert_eq!(
            form.text("f\"1", &state).unwrap().trim_ascii(),
            line.trim_ascii()
        );
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn a_feature_with_its_id_loses_line_breaks_and_surrounding_space() {
        let feature = r#"{"type":"Feature", "id":"f\"1","geometry":null}"#;
        for body in [
            feature.replace(' ', "\n"),
            feature.replace(' ', "\r"),
            format!("\u{feff}{feature}"),
            format!("{feature} "),
        ] {
            assert_eq!(line(&body), format!("{feature}\n"));
        }
    }

    #[test]
    fn a_line_names_a_coordinate_system_other_than_wgs_84() {
        let crs = reproject::named("EPSG:2056").unwrap().unwrap();
        let crs_member = r#"{"crs":{"type":"name","properties":{"name":"EPSG:2056"}},"#;
        let body = r#"{"type":"Feature","id":"f\"1","geometry":null}"#;
        let named = format!("{crs_member}{}", &body[1..]);
        assert_eq!(line_in(body, BodyCrs::Epsg(crs)), format!("{named}\n"));
        assert_eq!(line_in(&named, BodyCrs::Epsg(crs)), format!("{named}\n"));
        let bare = r#"{"type":"Point","coordinates":[1,2]}"#;
        assert!(line_in(bare, BodyCrs::Epsg(crs)).starts_with(crs_member));
    }

    #[test]
    fn every_feature_has_its_id() {
        for id in ["\"f\\\"1\"", "\"f\\u00221\""] {
            let feature = format!(r#"{{"type":"Feature","id":{id},"geometry":null}}"#);
            assert!(
                line(&feature).contains(r#""id":"f\"1","#),
                "a removal has this spelling"
            );
        }

        let other = r#"{"type":"Feature","id":7,"geometry":null}"#;
        assert_eq!(
            line(other),
            format!("{}\n", other.replace('7', r#""f\"1""#))
        );

        let none =
            "\u{feff} {\n\"type\":\"Feature\",\"properties\":{\"A3\":\"f\"},\"geometry\":null}";
        assert_eq!(
            line(none),
            "{\"id\":\"f\\\"1\", \"type\":\"Feature\",\"properties\":{\"A3\":\"f\"},\"geometry\":null}\n"
        );

        let null = r#"{"type":"Feature","id":null,"geometry":null}"#;
        assert_eq!(
            line(null),
            "{\"type\":\"Feature\",\"id\":\"f\\\"1\",\"geometry\":null}\n"
        );

        let bare = r#"{"type":"Point","coordinates":[1,2]}"#;
        assert_eq!(
            line(bare),
            format!(
                "{{\"type\":\"Feature\",\"id\":\"f\\\"1\",\"properties\":null,\"geometry\":{bare}}}\n"
            )
        );
    }
}
