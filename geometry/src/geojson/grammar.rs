//! Reads GeoJSON objects (RFC 7946) with a [`Cursor`], in one pass.

use std::borrow::Cow;

use super::{
    Cursor, GeoJsonType, GeometryType, MemberRanges, ScanError, ScanOptions, ScanRemedy,
    ScanResult, Visitor, check_crs, crs::shortened, problems::ScanCause, run::PositionRun,
    scalar_text,
};
use crate::limits;

#[cfg(debug_assertions)]
thread_local! {
    /// Number of the scans of GeoJSON on this thread, for tests.
    pub static SCANS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Scans one body and passes its geometries to `visitor`. A byte order mark and white space around
/// the object are skipped. Any other text after the object is an error.
///
/// # Errors
/// Returns the first error, with its position. The visitor has then seen only a part of the body,
/// so its result must be discarded.
pub fn scan<V: Visitor>(
    body: &[u8],
    options: &ScanOptions,
    visitor: &mut V,
) -> ScanResult<MemberRanges> {
    #[cfg(debug_assertions)]
    SCANS.with(|scans| scans.update(|count| count + 1));

    let mut scanner = Scanner {
        cursor: Cursor::after_byte_order_mark(body),
        body,
        options: *options,
        run: PositionRun::new(),
        open_rings: 0,
        next_report: 0,
        visitor,
    };

    scanner.cursor.skip_whitespace();
    let members = scanner.object(Role::Document, 0)?;
    scanner.cursor.finish("GeoJSON object")?;
    Ok(members)
}

/// The types that an object may have, depending on its place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Document,
    Feature,
    Geometry,
}

/// Members that may hold the content of an object. The `type` decides which of them counts, and it
/// may come last.
const CONTENT: [&str; 4] = ["coordinates", "geometries", "geometry", "features"];

/// Returns the index in [`CONTENT`] of the member that counts for `kind`.
fn content_of(kind: GeoJsonType) -> usize {
    match kind {
        GeoJsonType::Geometry(GeometryType::GeometryCollection) => 1,
        GeoJsonType::Geometry(_) => 0,
        GeoJsonType::Feature => 2,
        GeoJsonType::FeatureCollection => 3,
    }
}

fn duplicate_member(at: usize, content: usize) -> ScanError {
    ScanError::new(at, format!("duplicate member \"{}\"", CONTENT[content]))
}

fn missing_content(at: usize, kind: GeoJsonType) -> ScanError {
    let name = CONTENT[content_of(kind)];
    let error = ScanError::new(at, format!("missing member \"{name}\" of a {kind}"))
        .because(ScanCause::MissingContent);
    if kind == GeoJsonType::FeatureCollection {
        return error.with_remedy(ScanRemedy::EmptyFeatures);
    }
    error
}

pub(super) struct Scanner<'a, V> {
    pub(super) cursor: Cursor<'a>,
    body: &'a [u8],
    pub(super) options: ScanOptions,
    pub(super) run: PositionRun,
    /// Number of rings whose last position differs from the first.
    pub(super) open_rings: u64,
    /// Byte offset for which the visitor waits, see [`Visitor::reach`].
    pub(super) next_report: usize,
    pub(super) visitor: &'a mut V,
}

impl<V: Visitor> Scanner<'_, V> {
    fn object(&mut self, role: Role, depth: usize) -> ScanResult<MemberRanges> {
        let start = self.cursor.position();
        if depth > limits::COLLECTION_DEPTH {
            return Err(ScanError::new(
                start,
                format!(
                    "collections nested deeper than {depth} levels",
                    depth = depth - 1
                ),
            ));
        }

        let mut kind = None;
        // Offset of the value of each member in `CONTENT`.
        let mut seen: [Option<usize>; CONTENT.len()] = [None; CONTENT.len()];
        // Members that are repeated before `type`. This is an error only for the member that
        // counts.
        let mut repeated = seen;
        // The value of a `type` that is still to come. It is looked for at most once.
        let mut kind_ahead = None;
        let mut content_result = None;
        let mut id = None;
        let mut properties = None;
        let mut geometry = None;

        self.cursor.open_object()?;
        while let Some(key) = self.cursor.next_key()? {
            let at = self.cursor.position();
            let name = self.cursor.key_bytes(&key);
            let content = CONTENT
                .iter()
                .position(|member| member.as_bytes() == &*name);
            match (&*name, content) {
                (b"type", _) if kind.is_some() => {
                    return Err(ScanError::new(at, "duplicate member \"type\"")
                        .because(ScanCause::DuplicateType));
                }
                (b"type", _) => kind = Some(self.kind(role)?),
                (_, Some(content)) => {
                    let is_repeated = seen[content].replace(at).is_some();
                    match kind {
                        Some(kind) if content_of(kind) == content => {
                            if is_repeated {
                                return Err(duplicate_member(at, content));
                            }
                            self.content(kind, depth)?;
                            content_result = Some(Ok(()));
                        }
                        Some(_) => self.cursor.skip_value()?,
                        None if is_repeated => {
                            repeated[content] = Some(at);
                            self.cursor.skip_value()?;
                        }
                        None => match *kind_ahead.get_or_insert_with(|| self.kind_ahead(role)) {
                            Some(kind) if content_of(kind) == content => {
                                content_result = Some(self.early_content(kind, depth)?);
                            }
                            _ => self.cursor.skip_value()?,
                        },
                    }
                }
                (b"crs", _) => self.crs()?,
                _ => self.cursor.skip_value()?,
            }

            let range = at..self.cursor.position();
            let value = (&self.body[range.clone()] != b"null").then_some(range);
            match &*name {
                b"id" => id = value,
                b"properties" => properties = value,
                b"geometry" => geometry = value,
                _ => {}
            }
        }

        let kind = kind.ok_or_else(|| {
            ScanError::new(start, "missing member \"type\"").because(ScanCause::MissingType)
        })?;
        if let Some(at) = repeated[content_of(kind)] {
            return Err(duplicate_member(at, content_of(kind)));
        }
        content_result.ok_or_else(|| missing_content(start, kind))??;

        let members = MemberRanges {
            kind,
            id,
            properties,
            geometry,
            open_rings: self.open_rings,
        };
        self.check_feature(&members)?;
        Ok(members)
    }

    /// Returns the type of the current object, if a later member has a valid one. The cursor stays.
    fn kind_ahead(&mut self, role: Role) -> Option<GeoJsonType> {
        let cursor = self.cursor.clone();
        let found = self.cursor.find_member_unchecked("type");
        let kind = found.and_then(|()| self.kind(role).ok());
        self.cursor = cursor;
        kind
    }

    /// Reads content that comes before the `type` member. If it is JSON, but invalid, the inner result has
    /// the error. A later member can show its cause, such as a `crs`, and is then reported instead.
    fn early_content(&mut self, kind: GeoJsonType, depth: usize) -> ScanResult<ScanResult<()>> {
        let cursor = self.cursor.clone();
        let result = self.content(kind, depth);
        if result.is_err() {
            self.cursor = cursor;
            self.cursor.skip_value()?;
        }
        Ok(result)
    }

    fn kind(&mut self, role: Role) -> ScanResult<GeoJsonType> {
        let at = self.cursor.position();
        let text = self.cursor.string()?;
        let quoted = &self.body[text.start - 1..text.end + 1];
        let name: Cow<'_, str> = match str::from_utf8(&self.body[text]) {
            Ok(plain) if !plain.contains('\\') => plain.into(),
            _ => scalar_text(quoted).unwrap_or_default().into(),
        };

        let kind: GeoJsonType = name.parse().map_err(|()| {
            ScanError::new(at, format!("unknown GeoJSON type {:?}", shortened(&name)))
                .because(ScanCause::UnknownType)
        })?;

        match (role, kind) {
            (Role::Document, _)
            | (Role::Feature, GeoJsonType::Feature)
            | (Role::Geometry, GeoJsonType::Geometry(_)) => Ok(kind),
            (Role::Feature, _) => Err(ScanError::new(
                at,
                format!("expected a Feature, found a {kind}"),
            )),
            (Role::Geometry, _) => Err(ScanError::new(
                at,
                format!("expected a geometry, found a {kind}"),
            )),
        }
    }

    fn check_feature(&self, members: &MemberRanges) -> ScanResult<()> {
        if members.kind != GeoJsonType::Feature {
            return Ok(());
        }

        if let Some(id) = &members.id
            && !b"\"-0123456789".contains(&self.body[id.start])
        {
            return Err(ScanError::new(
                id.start,
                "the id of a feature must be a string or a number",
            ));
        }
        if let Some(properties) = &members.properties
            && self.body[properties.start] != b'{'
        {
            return Err(ScanError::new(
                properties.start,
                "the properties of a feature must be an object or null",
            ));
        }
        Ok(())
    }

    fn crs(&mut self) -> ScanResult<()> {
        let start = self.cursor.position();
        self.cursor.skip_value()?;
        check_crs(self.body, start..self.cursor.position(), self.options.crs)
    }

    fn content(&mut self, kind: GeoJsonType, depth: usize) -> ScanResult<()> {
        match kind {
            GeoJsonType::Geometry(geometry) => {
                self.visitor.begin_geometry(geometry);
                if geometry == GeometryType::GeometryCollection {
                    self.each("an array of geometries", |scanner| {
                        scanner.object(Role::Geometry, depth + 1).map(drop)
                    })?;
                } else {
                    self.coordinates(geometry)?;
                    let end = self.end_of_positions(geometry);
                    self.visitor.end_coordinates(end);
                }
                self.visitor.end_geometry();
                Ok(())
            }
            GeoJsonType::Feature | GeoJsonType::FeatureCollection
                if self.cursor.peek() == Some(b'n') =>
            {
                self.cursor.skip_value()
            }
            GeoJsonType::Feature => self.object(Role::Geometry, depth).map(drop),
            GeoJsonType::FeatureCollection => self.each("an array of features", |scanner| {
                scanner.object(Role::Feature, depth).map(drop)
            }),
        }
    }
}
