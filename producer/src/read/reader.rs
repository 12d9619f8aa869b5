//! Reader that detects the format of the input and returns its bodies in order.

use std::{collections::VecDeque, io, sync::LazyLock};

use bytes::Bytes;
use memchr::memmem::Finder;

use super::{
    EventUnit, RawBody, ReadOptions, ReadProblem, SourceLocation, collection,
    format::{self, InputFormat},
    other_formats::other_format,
    window::Window,
};

static COLLECTION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("FeatureCollection"));

/// Iterator over the bodies and problems of one source.
///
/// ```
/// use geoclaim_producer::read::{ReadOptions, Reader};
/// let input = br#"{"type":"FeatureCollection","features":[{"id":1}, {"id":2}]}"#;
/// let reader = Reader::new(&input[..], ReadOptions::default());
/// let bodies: Vec<_> = reader.map(|body| body.unwrap().bytes).collect();
/// assert_eq!(bodies, [&br#"{"id":1}"#[..], br#"{"id":2}"#]);
/// ```
#[derive(Debug)]
pub struct Reader<R> {
    pub(super) window: Window<R>,
    state: ReaderState,
    options: ReadOptions,
    index: u64,
    ready: VecDeque<Result<RawBody, ReadProblem>>,
    nested: Option<Box<Nested>>,
}

#[derive(Debug)]
enum ReaderState {
    Start,
    Collection(collection::Walk),
    /// After the first text. More lines may follow only if that text is on one line.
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
        let most = usize::try_from(options.max_bytes).unwrap_or(usize::MAX);
        let window = Window::new(source, most, options.spool.clone());
        Self {
            window,
            state: ReaderState::Start,
            options,
            index: 0,
            ready: VecDeque::new(),
            nested: None,
        }
    }

    fn step(&mut self) -> Result<(), ReadProblem> {
        match &mut self.state {
            ReaderState::Start if self.options.event_unit == EventUnit::Body => self.whole(),
            ReaderState::Start => self.start(),
            ReaderState::Collection(_) => self.collection(),
            ReaderState::AfterText { spans_lines } => {
                let spans_lines = *spans_lines;
                self.after_text(spans_lines)
            }
            ReaderState::Lines => self.line(),
            ReaderState::Sequence => self.sequence(),
            ReaderState::Ended => Ok(()),
        }
    }

    fn whole(&mut self) -> Result<(), ReadProblem> {
        let place = self.place();
        self.state = ReaderState::Ended;
        let whole = self.window.take_until(None)?;
        if whole.is_empty() {
            return Err(empty(place));
        }
        self.emit(whole, place);
        Ok(())
    }

    fn start(&mut self) -> Result<(), ReadProblem> {
        let mut mark = self.window.byte_order_mark()?;
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.window.peek(mark)? {
            // Drop a byte order mark that is not directly before the object.
            self.window.advance(mark + 1);
            mark = 0;
        }
        match self.window.peek(mark)? {
            Some(0x1e) => {
                self.window.advance(mark);
                self.state = ReaderState::Sequence;
                Ok(())
            }
            Some(b'{') => self.text(mark),
            Some(_) => {
                self.window.advance(mark);
                // Makes more bytes available, if there are any.
                self.window.peek(15)?;
                if let Some([0xff, 0xfe] | [0xfe, 0xff]) = self.window.available().first_chunk() {
                    return Err(self.problem(
                        "this is UTF-16, not UTF-8; convert it with iconv -f UTF-16 -t UTF-8",
                    ));
                }
                Err(match other_format(self.window.available()) {
                    Some(format) => self.problem(&format!(
                        "this is a {format}, not GeoJSON; convert it with ogr2ogr -f GeoJSONSeq"
                    )),
                    None => self.problem(
                        "expected a GeoJSON object, one object per line, or an RFC 8142 text sequence",
                    ),
                })
            }
            None => Err(empty(self.place())),
        }
    }

    /// Starts to read the first text. Its `{` comes after a byte order mark of `mark` bytes, or 0
    /// without a mark.
    fn text(&mut self, mark: usize) -> Result<(), ReadProblem> {
        match format::of(&mut self.window, mark)? {
            InputFormat::Collection => {
                collection::check_crs_ahead(&mut self.window, mark, self.options.crs)?;
                self.window.advance(mark);
                self.state = ReaderState::Collection(collection::Walk::new(self.options.crs));
                Ok(())
            }
            InputFormat::Single => {
                // The byte order mark is part of the body.
                let place = self.place();
                let length = self.window.object(mark);
                let body = length.map(|length| self.window.take(length));
                // The window has skipped an object that is too large. Other objects may follow it.
                let is_passed = self.window.place().offset > place.offset;
                if body.is_err() && !is_passed {
                    return body.map(drop);
                }
                self.state = ReaderState::AfterText {
                    spans_lines: self.window.place().line > place.line,
                };
                match body {
                    Ok(bytes) => self.emit(bytes, place),
                    Err(problem) => self.skip(problem),
                }
                Ok(())
            }
        }
    }

    fn collection(&mut self) -> Result<(), ReadProblem> {
        let ReaderState::Collection(walk) = &mut self.state else {
            return Ok(());
        };
        match walk.step(&mut self.window, self.index)? {
            collection::WalkStep::Body(bytes, place) => self.emit(bytes, place),
            collection::WalkStep::Bad(problem) => self.skip(problem),
            collection::WalkStep::Ended { spans_lines } => {
                self.state = ReaderState::AfterText { spans_lines }
            }
        }
        Ok(())
    }

    fn after_text(&mut self, spans_lines: bool) -> Result<(), ReadProblem> {
        let mut newline = false;
        while let Some(byte @ (b' ' | b'\t' | b'\r' | b'\n')) = self.window.peek(0)? {
            newline |= byte == b'\n';
            self.window.advance(1);
        }
        match self.window.peek(0)? {
            None => self.state = ReaderState::Ended,
            Some(_) if newline && !spans_lines => self.state = ReaderState::Lines,
            Some(_) => return Err(self.problem("unexpected bytes after the end of the document")),
        }
        Ok(())
    }

    fn line(&mut self) -> Result<(), ReadProblem> {
        if self.window.peek(0)?.is_none() {
            self.state = ReaderState::Ended;
            return Ok(());
        }
        let place = self.place();
        let line = self.window.take_until(Some(b'\n'));
        self.record(line, place);
        Ok(())
    }

    fn sequence(&mut self) -> Result<(), ReadProblem> {
        // The next byte is a record separator. Several in a row count as one.
        self.window.advance(1);
        if self.window.peek(0)?.is_none() {
            self.state = ReaderState::Ended;
            return Ok(());
        }
        let place = self.place();
        let text = self.window.take_before(0x1e);
        self.record(text, place);
        if self.window.peek(0)?.is_none() {
            self.state = ReaderState::Ended;
        }
        Ok(())
    }

    /// Handles one line or one text of a sequence. It can itself be a feature collection.
    fn record(&mut self, text: Result<Bytes, ReadProblem>, place: SourceLocation) {
        let text = match text {
            Ok(text) => text,
            Err(problem) => return self.skip(problem),
        };
        let leading = text.len() - text.trim_ascii_start().len();
        let trimmed = text.slice(leading..leading + text.trim_ascii().len());
        if trimmed.is_empty() {
            return;
        }
        let start = SourceLocation {
            index: self.index,
            offset: place.offset + leading as u64,
            column: place.column + leading as u64,
            ..place
        };
        // Most lines are single features. Detect the format only if the line can be a collection.
        if COLLECTION.find(&trimmed).is_none() {
            return self.emit(trimmed, start);
        }
        let mut inner = Reader::new(io::Cursor::new(trimmed.clone()), self.options.clone());
        inner.index = self.index;
        if matches!(
            format::of(&mut inner.window, 0),
            Ok(InputFormat::Collection)
        ) {
            self.nested = Some(Box::new(Nested { inner, start }));
        } else {
            self.emit(trimmed, start);
        }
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

    fn problem(&self, problem: &str) -> ReadProblem {
        ReadProblem::new(self.place(), problem)
    }
}

/// Feature collection in one line or in one text of a sequence.
#[derive(Debug)]
struct Nested {
    inner: Reader<io::Cursor<Bytes>>,
    start: SourceLocation,
}

impl Nested {
    fn next(&mut self) -> Option<Result<RawBody, ReadProblem>> {
        let start = self.start;
        let moved = |inside: SourceLocation| {
            let column = if inside.line == 1 {
                start.column + inside.column - 1
            } else {
                inside.column
            };
            SourceLocation {
                index: inside.index,
                offset: start.offset + inside.offset,
                line: start.line + inside.line - 1,
                column,
            }
        };
        Some(match self.inner.next()? {
            Ok(body) => Ok(RawBody {
                place: moved(body.place),
                ..body
            }),
            Err(problem) => Err(ReadProblem {
                place: moved(problem.place),
                ..problem
            }),
        })
    }
}

impl<R: io::Read> Iterator for Reader<R> {
    type Item = Result<RawBody, ReadProblem>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                return Some(item);
            }
            if let Some(mut nested) = self.nested.take() {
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
                if is_in_collection && matches!(self.window.peek(0), Ok(Some(_))) {
                    problem.problem += "; the rest of this collection is not read";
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
