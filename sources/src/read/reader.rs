//! Reader that detects the format of the input and returns its bodies in order.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::LazyLock,
};

use bytes::Bytes;
use geoclaim_common::{ToMessage, limits, not_geojson};
use geoclaim_geometry::geojson::BodyCrs;
use memchr::memmem::Finder;

use super::{
    EventUnit, RawBody, ReadContext, ReadOptions, ReadProblem, SourceLocation,
    collection::{CollectionFacts, CollectionParser, CollectionStep},
    format::{self, InputFormat, MemberAhead},
    nested::Nested,
    other_documents,
    other_formats::{OtherFormat, START_BYTES},
    window::{Window, is_space},
};

static COLLECTION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("FeatureCollection"));

/// Where `cat` has joined two files, the first without an end of line.
static JOINED_OBJECTS: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("}{"));

/// The byte that begins each text of a JSON text sequence (RFC 8142).
const RECORD_SEPARATOR: u8 = 0x1e;

/// Iterator over the bodies and problems of one source.
///
/// ```
/// use geoclaim_sources::read::{ReadOptions, Reader};
/// let input = br#"{"type":"FeatureCollection","features":[{"id":1}, {"id":2}]}"#;
/// let reader = Reader::new(&input[..], ReadOptions::default());
/// let bodies: Vec<_> = reader.map(|body| body.unwrap().bytes).collect();
/// assert_eq!(bodies, [&br#"{"id":1}"#[..], br#"{"id":2}"#]);
/// ```
pub struct Reader<R> {
    pub(super) window: Window<R>,
    state: ReaderState,
    options: ReadOptions,
    index: u64,
    ready: VecDeque<Result<RawBody, ReadProblem>>,
    nested: Option<Box<Nested<Reader<io::Cursor<Bytes>>>>>,
    context: ReadContext,
    /// Reference system of the present collection.
    crs: BodyCrs,
    /// The `crs` of each collection by its offset, if the reader only looks for them.
    found_crs: Option<BTreeMap<u64, Bytes>>,
}

#[derive(Debug)]
enum ReaderState {
    Start,
    Collection(Box<CollectionParser>),
    /// After a text. If it is on one line, each further line is a text.
    AfterText {
        spans_lines: bool,
    },
    Lines,
    Sequence,
    Ended,
}

impl<R: io::Read> Reader<R> {
    /// Creates a reader of `source`.
    pub fn new(source: R, options: ReadOptions) -> Self {
        let context = ReadContext::new("".into(), Default::default(), None);
        Self::in_context(source, options, context)
    }

    pub(crate) fn in_context(source: R, options: ReadOptions, context: ReadContext) -> Self {
        let max_body_bytes = usize::try_from(options.max_bytes).unwrap_or(usize::MAX);
        let window = Window::new(source, max_body_bytes, options.spool.clone());
        Self {
            window,
            state: ReaderState::Start,
            crs: options.crs,
            options,
            index: 0,
            ready: VecDeque::new(),
            nested: None,
            context,
            found_crs: None,
        }
    }

    /// Returns the reference system of the collection with the last body, or that of the options.
    pub(crate) fn crs(&self) -> BodyCrs {
        self.nested
            .as_ref()
            .map_or(self.crs, |nested| nested.inner.crs())
    }

    /// Reads the whole source, and returns the `crs` member of each collection by its offset.
    fn crs_members(source: R, options: ReadOptions) -> BTreeMap<u64, Bytes> {
        let crs = BodyCrs::IgnoredMember;
        let mut reader = Self::new(source, ReadOptions { crs, ..options });
        reader.found_crs = Some(BTreeMap::new());

        // Stop early in input that is not GeoJSON.
        let mut invalid_in_a_row = 0;
        for item in reader.by_ref() {
            // Anything this short is too small to be a GeoJSON object.
            let is_object = item.is_ok_and(|body| body.bytes.len() > br#"{"type":""}"#.len());
            invalid_in_a_row = if is_object { 0 } else { invalid_in_a_row + 1 };
            if invalid_in_a_row >= limits::STRANGERS_IN_A_ROW {
                break;
            }
        }
        reader.found_crs.unwrap_or_default()
    }

    fn step(&mut self) -> Result<(), ReadProblem> {
        match &mut self.state {
            ReaderState::Start if self.options.event_unit == EventUnit::Body => self.read_whole(),
            ReaderState::Start => self.detect_format(),
            ReaderState::Collection(_) => self.step_collection(),
            ReaderState::AfterText { spans_lines } => {
                let spans_lines = *spans_lines;
                self.after_text(spans_lines)
            }
            ReaderState::Lines => self.read_line(),
            ReaderState::Sequence => self.read_sequence_text(),
            ReaderState::Ended => Ok(()),
        }
    }

    fn read_whole(&mut self) -> Result<(), ReadProblem> {
        let place = self.place();
        self.state = ReaderState::Ended;
        let document = self.window.take_until(None)?;
        if document.is_empty() {
            return Err(empty(place));
        }
        self.emit(document, place);
        Ok(())
    }

    /// Chooses how to read the next document by its first byte: as a text sequence, an object or an
    /// array. Anything else is an error that names the format, if it is known.
    fn detect_format(&mut self) -> Result<(), ReadProblem> {
        let mut bom_length = self.window.byte_order_mark()?;
        if self.window.peek(bom_length)?.is_some_and(is_space) {
            // Drop a byte order mark that is not directly before the object.
            self.window.advance(std::mem::take(&mut bom_length));
            self.window.skip_space()?;
        }

        match self.window.peek(bom_length)? {
            Some(RECORD_SEPARATOR) => {
                self.window.advance(bom_length);
                self.state = ReaderState::Sequence;
                Ok(())
            }
            // In UTF-16, a zero follows.
            Some(b'{') if self.window.peek(bom_length + 1)? != Some(0) => {
                self.begin_object(bom_length)
            }
            Some(b'[') => {
                self.window.advance(bom_length);
                self.state = ReaderState::Collection(Box::default());
                Ok(())
            }
            Some(_) => {
                self.window.advance(bom_length);
                // Makes more bytes available, if there are any.
                self.window.peek(START_BYTES)?;
                let start = self.window.available();
                let start = &start[..start.len().min(START_BYTES)];
                Err(match OtherFormat::of(start) {
                    Some(format) => self.problem(format.refusal(start, "FILE")),
                    None => self.problem(not_geojson::problem(start)),
                })
            }
            None => Err(empty(self.place())),
        }
    }

    /// Starts to read an object, as a collection or as one body. Its `{` comes after a byte order mark
    /// of `bom_length` bytes, which can be 0.
    fn begin_object(&mut self, bom_length: usize) -> Result<(), ReadProblem> {
        match format::detect(&mut self.window, bom_length)? {
            InputFormat::Collection => {
                self.crs = self.crs_ahead(bom_length)?;
                self.window.advance(bom_length);
                self.state = ReaderState::Collection(Box::default());
                Ok(())
            }
            InputFormat::Single => self.single_object(bom_length),
        }
    }

    /// Reads an object that is no collection. The byte order mark is part of its body.
    fn single_object(&mut self, bom_length: usize) -> Result<(), ReadProblem> {
        let place = self.place();
        match self.window.object_length(bom_length) {
            Ok(length) => {
                let bytes = self.window.take(length);
                self.emit(bytes, place);
            }
            // The window has skipped an object that is too large. Other objects may follow it.
            Err(problem) if self.window.place().offset > place.offset => self.skip(problem),
            Err(problem) => return Err(problem),
        }

        self.state = ReaderState::AfterText {
            spans_lines: self.window.place().line > place.line,
        };
        Ok(())
    }

    /// Returns the CRS of the collection that begins `ahead` bytes after the next byte, before its
    /// features are read. If the look-ahead does not reach its end, a second pass finds its `crs`.
    fn crs_ahead(&mut self, ahead: usize) -> Result<BodyCrs, ReadProblem> {
        if let Some(other) = other_documents::esri_problem(self.window.available()) {
            return Err(self.problem(&other));
        }

        let (member_start, member) = match format::member_ahead(&mut self.window, ahead, "crs")? {
            MemberAhead::Found(value) => {
                let member = Bytes::copy_from_slice(&self.window.available()[value.clone()]);
                (value.start, Some(member))
            }
            MemberAhead::Absent => (ahead, None),
            MemberAhead::Unknown => {
                let offset = self.window.place().offset + ahead as u64;
                let find = |source| Reader::crs_members(source, self.options.clone());
                (ahead, self.context.late_crs(offset, find))
            }
        };

        self.context
            .crs(member.as_deref(), self.options.crs)
            .map_err(|problem| self.window.problem_at(member_start, problem))
    }

    /// Reads the next feature of the current collection, or its end.
    fn step_collection(&mut self) -> Result<(), ReadProblem> {
        let ReaderState::Collection(parser) = &mut self.state else {
            return Ok(());
        };
        match parser.step(&mut self.window, self.index)? {
            CollectionStep::Body(bytes, place) => self.emit(bytes, place),
            CollectionStep::Collection(bytes, place) => self.start_nested_reader(bytes, place),
            CollectionStep::Bad(problem) => self.skip(problem),
            CollectionStep::Ended { spans_lines } => {
                if !parser.is_array {
                    let facts = std::mem::take(&mut parser.facts);
                    self.end_collection(facts);
                }
                self.state = ReaderState::AfterText { spans_lines };
            }
        }
        Ok(())
    }

    fn end_collection(&mut self, facts: CollectionFacts) {
        let used = std::mem::replace(&mut self.crs, self.options.crs);
        if let Some(found_crs) = &mut self.found_crs {
            if let Some(crs) = facts.crs {
                found_crs.insert(facts.offset, crs);
            }
        } else if let Err(problem) = self.context.end(&facts, used) {
            self.skip(self.problem(&problem));
        }
    }

    fn after_text(&mut self, spans_lines: bool) -> Result<(), ReadProblem> {
        let (next, is_new_line) = self.window.skip_space()?;
        self.state = match next {
            None => ReaderState::Ended,
            Some(_) if is_new_line && !spans_lines => ReaderState::Lines,
            Some(b'{' | b'[') => ReaderState::Start,
            Some(_) if self.window.byte_order_mark()? > 0 => ReaderState::Start,
            Some(_) => return Err(self.problem("unexpected bytes after the end of the document")),
        };
        Ok(())
    }

    fn read_line(&mut self) -> Result<(), ReadProblem> {
        match self.window.skip_space()?.0 {
            None => self.state = ReaderState::Ended,
            Some(first @ (b'{' | b'[')) if self.is_indented(first)? => {
                self.state = ReaderState::Start;
            }
            Some(_) => {
                let place = self.place();
                let line = self.window.take_until(Some(b'\n'));
                self.handle_text(line, place);
            }
        }
        Ok(())
    }

    /// Returns whether the next line has only its first bracket, and the text goes on after it.
    fn is_indented(&mut self, first: u8) -> Result<bool, ReadProblem> {
        let end = 1 + usize::from(self.window.peek(1)? == Some(b'\r'));
        Ok(self.window.peek(end)? == Some(b'\n')
            && (first == b'[' || self.window.peek(end + 1)? != Some(b'{')))
    }

    fn read_sequence_text(&mut self) -> Result<(), ReadProblem> {
        // The next byte is a record separator. Several in a row count as one.
        self.window.advance(1);
        if self.window.peek(0)?.is_none() {
            self.state = ReaderState::Ended;
            return Ok(());
        }
        let place = self.place();
        let text = self.window.take_before(RECORD_SEPARATOR);
        self.handle_text(text, place);
        if self.window.peek(0)?.is_none() {
            self.state = ReaderState::Ended;
        }
        Ok(())
    }

    /// Trims one line, or one text of a sequence, and queues it as a body. One that can have several
    /// features gets a nested reader instead.
    fn handle_text(&mut self, text: Result<Bytes, ReadProblem>, place: SourceLocation) {
        let mut text = match text {
            Ok(text) => text,
            Err(problem) => return self.skip(problem),
        };

        let leading = text.len() - text.trim_ascii_start().len();
        let length = text.trim_ascii().len();
        bytes::Buf::advance(&mut text, leading);
        text.truncate(length);
        if text.is_empty() {
            return;
        }

        let start = SourceLocation {
            index: self.index,
            offset: place.offset + leading as u64,
            column: place.column + leading as u64,
            ..place
        };
        // Most lines are single features. Detect the format only if the line can have several.
        if text.starts_with(b"[")
            || COLLECTION.find(&text).is_some()
            || JOINED_OBJECTS.find(&text).is_some()
        {
            self.start_nested_reader(text, start);
        } else {
            self.emit(text, start);
        }
    }

    /// Reads a text that can have several features.
    fn start_nested_reader(&mut self, text: Bytes, start: SourceLocation) {
        let context = self.context.within(text.clone());
        let mut inner = Reader::in_context(io::Cursor::new(text), self.options.clone(), context);
        inner.index = self.index;
        self.nested = Some(Box::new(Nested { inner, start }));
    }

    fn emit(&mut self, bytes: Bytes, place: SourceLocation) {
        let place = SourceLocation {
            index: self.index,
            ..place
        };
        self.index += 1;
        self.ready.push_back(Ok(RawBody { bytes, place }));
    }

    /// Reports a feature that cannot be read, and continues after it.
    fn skip(&mut self, mut problem: ReadProblem) {
        problem.place.index = self.index;
        self.index += 1;
        self.ready.push_back(Err(problem));
    }

    fn place(&self) -> SourceLocation {
        SourceLocation {
            index: self.index,
            ..self.window.place()
        }
    }

    fn problem(&self, problem: impl ToMessage) -> ReadProblem {
        ReadProblem::new(self.place(), problem)
    }
}

impl<R: io::Read> Iterator for Reader<R> {
    type Item = Result<RawBody, ReadProblem>;

    /// Returns what is queued, then what a nested reader has, and only then reads on. An error of a
    /// step ends the reading.
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                self.window.mark_feature_end();
                return Some(item);
            }

            if let Some(mut nested) = self.nested.take() {
                // The window has passed this text already, so its bytes are no gap without
                // features.
                self.window.mark_feature_end();
                if let Some(item) = nested.next() {
                    self.nested = Some(nested);
                    return Some(item);
                }
                self.index = nested.inner.index;
                continue;
            }

            if matches!(self.state, ReaderState::Ended) {
                return None;
            }
            if let Err(mut problem) = self.step() {
                let is_in_collection = matches!(self.state, ReaderState::Collection(_));
                // At the end of the input, nothing is left unread.
                if is_in_collection && matches!(self.window.peek(0), Ok(Some(_))) {
                    problem.problem = message!(
                        "{}; the rest of this collection is not read",
                        problem.problem
                    );
                }
                self.skip(problem);
                self.state = ReaderState::Ended;
            }
        }
    }
}

fn empty(place: SourceLocation) -> ReadProblem {
    ReadProblem::new(place, "the input is empty")
}
