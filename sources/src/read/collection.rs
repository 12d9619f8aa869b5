//! Reads a feature collection or an array from a stream, feature by feature.

use std::io;

use bytes::Bytes;
use geoclaim_common::Setting;
use geoclaim_geometry::geojson::{Cursor, GeoJsonType, scalar_text};

use super::{
    ReadProblem, SourceLocation, brackets::BracketCounter, pages::PageFacts, problem_with_advice,
    window::Window,
};

/// Result of one step.
pub(super) enum CollectionStep {
    Body(Bytes, SourceLocation),
    /// A feature collection in an array.
    Collection(Bytes, SourceLocation),
    Bad(ReadProblem),
    Ended {
        spans_lines: bool,
    },
}

/// What the members of a collection say.
#[derive(Debug, Default)]
pub(super) struct CollectionFacts {
    /// Offset of the collection in its source.
    pub(super) offset: u64,
    /// Value of the member `crs`.
    pub(super) crs: Option<Bytes>,
    pub(super) page: PageFacts,
}

/// State of reading one feature collection.
#[derive(Debug, Default)]
pub(super) struct CollectionParser {
    pub(super) facts: CollectionFacts,
    /// Whether the text is only an array, without a collection around it.
    pub(super) is_array: bool,
    position: ParserPosition,
    first_line: Option<u64>,
    kind: Option<String>,
    has_features: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum ParserPosition {
    /// At the opening brace of the collection.
    #[default]
    Start,
    /// Before a member, or at the closing brace.
    Members { needs_comma: bool },
    /// Before a feature, or at the closing bracket.
    Features { needs_comma: bool },
}

impl CollectionParser {
    /// Reads up to the next feature, or to the end of the collection. `index` is the number that the
    /// feature gets in its location.
    pub(super) fn step<R: io::Read>(
        &mut self,
        window: &mut Window<R>,
        index: u64,
    ) -> Result<CollectionStep, ReadProblem> {
        loop {
            match self.position {
                ParserPosition::Start => self.open(window)?,
                ParserPosition::Members { needs_comma } => {
                    if let Some(ended) = self.read_member(window, needs_comma)? {
                        return Ok(ended);
                    }
                }
                ParserPosition::Features { needs_comma } => {
                    if let Some(step) = self.read_feature(window, needs_comma, index)? {
                        return Ok(step);
                    }
                }
            }
        }
    }

    /// Consumes the opening brace or bracket.
    fn open<R: io::Read>(&mut self, window: &mut Window<R>) -> Result<(), ReadProblem> {
        self.first_line = Some(window.place().line);
        self.facts.offset = window.place().offset;
        self.is_array = window.peek(0)? == Some(b'[');
        window.advance(1);
        self.position = if self.is_array {
            ParserPosition::Features { needs_comma: false }
        } else {
            ParserPosition::Members { needs_comma: false }
        };
        Ok(())
    }

    /// Reads one member of the collection. Returns a step only at the end of the collection.
    fn read_member<R: io::Read>(
        &mut self,
        window: &mut Window<R>,
        needs_comma: bool,
    ) -> Result<Option<CollectionStep>, ReadProblem> {
        let mut next = peek(window)?;
        if next == Some(b'}') {
            window.advance(1);
            self.check_complete(window)?;
            return Ok(Some(self.ended(window)));
        }

        if needs_comma {
            expect(window, next, b',', "',' or '}' in the collection")?;
            next = peek(window)?;
        }
        if next != Some(b'"') {
            return Err(unexpected(
                window,
                next,
                "the name of a member of the collection",
            ));
        }
        let name = scalar_text(&take_value(window)?).unwrap_or_default();
        let colon = peek(window)?;
        expect(window, colon, b':', "':'")?;
        self.position = ParserPosition::Members { needs_comma: true };

        match (&*name, peek(window)?) {
            ("features", _) if self.has_features => {
                return Err(window.problem("duplicate member \"features\""));
            }
            ("features", Some(b'[')) => {
                window.advance(1);
                self.has_features = true;
                self.position = ParserPosition::Features { needs_comma: false };
            }
            // PostgreSQL's `json_agg` writes null for no rows, and Go for an empty slice.
            ("features", Some(b'n')) => {
                take_value(window)?;
                self.has_features = true;
            }
            ("features", next) => return Err(unexpected(window, next, "an array of features")),
            ("type", _) if self.kind.is_some() => {
                return Err(window.problem("duplicate member \"type\""));
            }
            ("type", _) => self.kind = Some(scalar_text(&take_value(window)?).unwrap_or_default()),
            ("crs", _) => self.facts.crs = Some(take_value(window)?),
            // geopandas writes NaN into the bounding box of an empty table.
            ("bbox", Some(b'[')) => {
                let length = window.object_length(0)?;
                window.advance(length);
            }
            _ => self.facts.page.inspect_member(&name, &take_value(window)?),
        }
        Ok(None)
    }

    /// Reads one element of the array of features, or its end.
    fn read_feature<R: io::Read>(
        &mut self,
        window: &mut Window<R>,
        needs_comma: bool,
        index: u64,
    ) -> Result<Option<CollectionStep>, ReadProblem> {
        let mut next = peek(window)?;
        if next == Some(b']') {
            window.advance(1);
            self.position = ParserPosition::Members { needs_comma: true };
            return Ok(self.is_array.then(|| self.ended(window)));
        }

        if needs_comma {
            expect(window, next, b',', "',' or ']' after a feature")?;
            next = peek(window)?;
        }
        self.position = ParserPosition::Features { needs_comma: true };
        self.facts.page.features += 1;
        let place = SourceLocation {
            index,
            ..window.place()
        };

        let step = match next {
            Some(b'{') => match window.object_length(0) {
                Ok(length) => {
                    let body = window.take(length);
                    // Only the first feature has no comma before it.
                    if !needs_comma {
                        self.facts.page.inspect_first_feature(&body);
                    }
                    self.classify(body, place)
                }
                // The window has skipped an object that is too large. Continue after it.
                // Otherwise the input is incomplete or cannot be read, and the parsing ends.
                Err(problem) if window.place().offset > place.offset => {
                    CollectionStep::Bad(problem)
                }
                Err(problem) => return Err(problem),
            },
            Some(b',' | b']' | b'}') | None => return Err(unexpected(window, next, "a feature")),
            Some(_) => {
                take_value(window)?;
                CollectionStep::Bad(ReadProblem::new(place, "a feature must be an object"))
            }
        };
        Ok(Some(step))
    }

    /// Returns the step for an object in the array. Only a bare array may have other types than
    /// Feature.
    fn classify(&self, body: Bytes, place: SourceLocation) -> CollectionStep {
        match non_feature_type(&body) {
            None => CollectionStep::Body(body, place),
            Some(GeoJsonType::FeatureCollection) if self.is_array => {
                CollectionStep::Collection(body, place)
            }
            Some(_) if self.is_array => CollectionStep::Body(body, place),
            Some(kind) => CollectionStep::Bad(ReadProblem::new(
                place,
                format!("expected a Feature in \"features\", found a {kind}"),
            )),
        }
    }

    fn ended<R: io::Read>(&self, window: &Window<R>) -> CollectionStep {
        CollectionStep::Ended {
            spans_lines: self.first_line != Some(window.place().line),
        }
    }

    /// Checks, at the closing brace, that the object was a FeatureCollection with `features`.
    fn check_complete<R: io::Read>(&self, window: &Window<R>) -> Result<(), ReadProblem> {
        match self.kind.as_deref() {
            Some("FeatureCollection") if self.has_features => Ok(()),
            Some("FeatureCollection") => Err(window.problem(
                message!("missing member \"features\" of a FeatureCollection; hint: if it has none, write \"features\": []"),
            )),
            Some(kind) => Err(window.problem(format!(
                "expected \"type\" FeatureCollection after the features, found {kind:?}"
            ))),
            None => Err(window.problem("missing member \"type\" of an object with \"features\"")),
        }
    }
}

/// Returns the type of an element of "features" if it is a GeoJSON object other than a Feature.
fn non_feature_type(element: &[u8]) -> Option<GeoJsonType> {
    let kind: GeoJsonType = scalar_text(type_of(element)?)?.parse().ok()?;
    (kind != GeoJsonType::Feature).then_some(kind)
}

/// Returns the value of the first member `type` of an object, which the text begins with.
///
/// Objects and arrays before it are not validated. That happens when the body is measured, which
/// also refuses a second member `type`.
fn type_of(object: &[u8]) -> Option<&[u8]> {
    let mut cursor = Cursor::at(object, 0);
    cursor.open_object().ok()?;
    while let Some(key) = cursor.next_key().ok()? {
        let start = cursor.position();
        match object.get(start)? {
            first @ (b'{' | b'[') => {
                let length = BracketCounter::of(*first).advance(&object[start..])?;
                cursor.move_to(start + length);
            }
            _ => cursor.skip_value().ok()?,
        }
        if cursor.key_is(&key, "type") {
            return Some(&object[start..cursor.position()]);
        }
    }
    None
}

fn peek<R: io::Read>(window: &mut Window<R>) -> Result<Option<u8>, ReadProblem> {
    Ok(window.skip_space()?.0)
}

fn expect<R: io::Read>(
    window: &mut Window<R>,
    next: Option<u8>,
    byte: u8,
    what: &str,
) -> Result<(), ReadProblem> {
    if next != Some(byte) {
        return Err(unexpected(window, next, what));
    }
    window.advance(1);
    Ok(())
}

fn unexpected<R: io::Read>(window: &Window<R>, found: Option<u8>, expected: &str) -> ReadProblem {
    match found {
        None => window.problem(format!("expected {expected}, found the end of the input")),
        Some(byte) => window.problem(format!(
            "expected {expected}, found '{}'",
            char::from(byte).escape_default()
        )),
    }
}

/// Takes the next value and checks that it is valid JSON. Reads more input and parses again for as
/// long as the value may be incomplete.
fn take_value<R: io::Read>(window: &mut Window<R>) -> Result<Bytes, ReadProblem> {
    loop {
        let mut cursor = Cursor::at(window.available(), 0);
        let skipped = cursor.skip_value();
        let length = cursor.position();
        // A value that ends exactly at the end of the available bytes, such as a number, may
        // continue.
        if length < window.available().len() && skipped.is_ok() {
            return Ok(window.take(length));
        }

        // An error close to the end, or at a string without an end, may be caused by a token that
        // is not complete yet.
        let is_invalid = skipped.as_ref().is_err_and(|error| {
            let text = window.available();
            error.at < text.len().saturating_sub(16) && !is_open_string(&text[error.at..])
        });
        // An incomplete value is at least as long as the available bytes.
        let min_length = match skipped {
            Ok(()) => length,
            Err(_) => window.available().len(),
        };
        if min_length > window.max_body_bytes() {
            return Err(window.problem(Setting::BodyBytes.after(message!(
                "a member of the collection has more than {} bytes, the maximum size of a body; hint: raise it",
                window.max_body_bytes()
            ))));
        }

        if is_invalid || !window.fill_to_double()? {
            return match skipped {
                Ok(()) => Ok(window.take(length)),
                Err(error) => {
                    Err(window.problem_at(error.at, problem_with_advice(&error, window.place())))
                }
            };
        }
    }
}

/// Returns whether the text begins with a string that has no end.
fn is_open_string(text: &[u8]) -> bool {
    let Some(mut rest) = text.strip_prefix(b"\"") else {
        return false;
    };
    while let Some(index) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[index] == b'"' {
            return false;
        }
        rest = rest.get(index + 2..).unwrap_or_default();
    }
    true
}
