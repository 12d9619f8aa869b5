//! Sources that are text: GeoJSON or CSV, compressed or not, in any encoding.

use std::{
    io::{self, Read, Seek as _},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    CsvText, FileOptions, InputRole, OpenedText, Opening, Source, csv, decode::decoded,
    decompress::decompressed,
};
use crate::read::{
    CrsRule, InputNotes, NO_FEATURES, OtherFormat, ReadOptions, Remedy, Reopen, START_BYTES,
    has_json_below_title, reopen_bytes, without_bom,
};

type PlainText = Box<dyn Read + Send>;

/// Decompresses some bytes, and converts them to UTF-8. `max_bytes` is the maximum size of a body.
pub(super) fn open_as_utf8(
    bytes: impl Read + Send + 'static,
    options: &FileOptions,
    max_bytes: u64,
) -> io::Result<PlainText> {
    decoded(decompressed(bytes, max_bytes)?, options.encoding.as_deref())
}

/// Reads a text into `start` until a byte is neither white space nor a byte order mark, and returns
/// that byte. Gives up after [`START_BYTES`].
fn first_content_byte(text: &mut PlainText, start: &mut Vec<u8>) -> io::Result<Option<u8>> {
    text.by_ref().take(4).read_to_end(start)?;
    let mut first = without_bom(start).trim_ascii_start().first().copied();
    while first.is_none() && start.len() < START_BYTES {
        if text.by_ref().take(1).read_to_end(start)? == 0 {
            break;
        }
        first = start
            .last()
            .copied()
            .filter(|byte| !byte.is_ascii_whitespace());
    }
    Ok(first)
}

/// Returns whether a text is CSV, and a reader for all of it. Waits for no more of a feed than its
/// first bytes. Empty upserts become GeoJSON without features.
fn detect_csv(mut text: PlainText, opening: &Opening) -> io::Result<(bool, PlainText)> {
    let role = opening.run.earlier.role;
    // A list of ids has a reader of its own, which needs the text as it is.
    if role == InputRole::DeletedIds {
        return Ok((false, text));
    }

    let mut start = Vec::new();
    let first = first_content_byte(&mut text, &mut start)?;
    let is_verified = opening.run.is_verified;
    let may_be_empty = is_verified || role == InputRole::Upserts;
    if first.is_none() && start.len() < START_BYTES && may_be_empty {
        if opening.name == "-" {
            let warning = "standard input is empty, so it has no upserts; check that its writer has succeeded";
            opening.note_choice(warning);
        }
        return Ok((false, Box::new(NO_FEATURES)));
    }

    // 0x1e is the record separator that begins a JSON text sequence.
    let is_json = matches!(first, None | Some(b'{' | b'[' | 0x1e));
    if !is_json {
        text.by_ref()
            .take(START_BYTES as u64)
            .read_to_end(&mut start)?;
    }
    // One column has no separator. A single line is more likely the message of a failed download.
    let has_rows = start.trim_ascii().iter().any(|byte| b"\r\n".contains(byte));
    let is_single_column = (is_verified || (opening.run.wants_batches && has_rows))
        && !is_json
        && !start.contains(&0)
        && !has_json_below_title(&start);
    let is_csv =
        OtherFormat::of(&start).map_or(is_single_column, |format| format.remedy == Remedy::Csv);
    Ok((is_csv, Box::new(io::Cursor::new(start).chain(text))))
}

/// What a source of text has.
enum TextContent {
    Csv(Box<CsvText>),
    GeoJson(Box<OpenedText>),
}

impl TextContent {
    /// Looks at a text that can be read only once.
    fn of_pipe(
        bytes: impl Read + Send + 'static,
        options: FileOptions,
        opening: &Opening,
    ) -> io::Result<Self> {
        let (is_csv, mut text) =
            detect_csv(open_as_utf8(bytes, &options, opening.max_bytes)?, opening)?;
        if !is_csv {
            return Ok(Self::GeoJson(OpenedText::once(text).into()));
        }

        // The types of the columns depend on all rows, so CSV must be read several times.
        let mut file = tempfile::tempfile_in(&opening.spool.directory)?;
        io::copy(&mut text, &mut file)?;
        let reopen = Arc::new(move || {
            let mut again = file.try_clone()?;
            again.rewind().map(|()| Box::new(again) as PlainText)
        });
        Ok(Self::Csv(Box::new(CsvText { reopen, options })))
    }

    fn csv(&self) -> Option<CsvText> {
        match self {
            Self::Csv(text) => Some(CsvText::clone(text)),
            Self::GeoJson(_) => None,
        }
    }

    fn open(self, opening: &Opening) -> io::Result<OpenedText> {
        match self {
            Self::Csv(text) => csv::open(&text, opening),
            Self::GeoJson(opened) => Ok(*opened),
        }
    }
}

type PipeOpener = dyn FnOnce(&Opening) -> io::Result<TextContent> + Send;

/// Text that can be read only once. Another source of its table may look at it first.
struct Pipe {
    open: Option<Box<PipeOpener>>,
    /// `None` until it is opened, and after anything but CSV was taken.
    content: Option<io::Result<TextContent>>,
}

impl Pipe {
    fn csv(&mut self, opening: &Opening) -> Option<CsvText> {
        if let Some(open) = self.open.take() {
            self.content = Some(open(opening));
        }
        self.content.as_ref()?.as_ref().ok()?.csv()
    }

    fn take(&mut self, opening: &Opening) -> io::Result<TextContent> {
        match self.csv(opening) {
            Some(text) => Ok(TextContent::Csv(text.into())),
            None => self.content.take().ok_or(io::ErrorKind::BrokenPipe)?,
        }
    }
}

impl Source {
    /// Creates a source from text that can be read only once.
    pub(super) fn of_pipe<R: Read + Send + 'static>(
        name: String,
        options: &FileOptions,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        let options = options.clone();
        let pipe = Arc::new(Mutex::new(Pipe {
            open: Some(Box::new(move |opening| {
                TextContent::of_pipe(open()?, options, opening)
            })),
            content: None,
        }));

        let probed_pipe = Arc::clone(&pipe);
        let source = Self::opened_by(name, move |opening| {
            let content = pipe.lock().take(opening)?;
            content.open(opening)
        });
        Self {
            is_pipe: true,
            is_repeatable: false,
            probe: Some(Arc::new(move |opening| Ok(probed_pipe.lock().csv(opening)))),
            ..source
        }
    }

    /// Returns whether it is a pipe, whose end does not show that its writer has succeeded.
    #[doc(hidden)]
    pub fn is_pipe(&self) -> bool {
        self.is_pipe
    }

    /// Returns whether it is GeoJSON or CSV.
    #[doc(hidden)]
    pub fn is_text(&self) -> bool {
        self.probe.is_some()
    }

    /// Returns whether it is CSV. Waits for the first bytes of a pipe.
    #[doc(hidden)]
    pub fn is_csv(&self, options: &ReadOptions) -> bool {
        let rule = CrsRule::of(options.crs);
        let opening = self.opening(
            InputNotes::default(),
            rule,
            options.max_bytes,
            options.spool.clone(),
        );
        self.probe
            .as_ref()
            .is_some_and(|probe| matches!(probe(&opening), Ok(Some(_))))
    }

    /// Creates a source from plain GeoJSON. As in a file, its `crs` can follow its features.
    #[doc(hidden)]
    pub fn of_record(name: &str, text: Bytes) -> Self {
        let reopen = reopen_bytes(text);
        let mut source = Self::opened_by(name.to_owned(), move |_| {
            Ok(OpenedText {
                reopen: Some(Arc::clone(&reopen)),
                ..OpenedText::once(reopen()?)
            })
        });
        source.is_record = true;
        source
    }

    /// Creates a source from text that can be read again. `open` gets the maximum size of a body.
    pub(super) fn of_text<R: Read + Send + 'static>(
        name: String,
        options: &FileOptions,
        open: impl Fn(u64) -> io::Result<R> + Send + Sync + 'static,
    ) -> Self {
        let options = options.clone();
        let open = Arc::new(open);
        let content = Arc::new(move |opening: &Opening| -> io::Result<TextContent> {
            let reopen = |max_bytes| -> Reopen {
                let open = Arc::clone(&open);
                let options = options.clone();
                Arc::new(move || open_as_utf8(open(max_bytes)?, &options, max_bytes))
            };

            let (is_csv, text) = detect_csv(reopen(opening.max_bytes)()?, opening)?;
            if is_csv {
                return Ok(TextContent::Csv(Box::new(CsvText {
                    // Its reader limits the size of a row itself.
                    reopen: reopen(u64::MAX),
                    options: options.clone(),
                })));
            }
            Ok(TextContent::GeoJson(Box::new(OpenedText {
                reopen: Some(reopen(opening.max_bytes)),
                ..OpenedText::once(text)
            })))
        });

        let probed_content = Arc::clone(&content);
        Self {
            probe: Some(Arc::new(move |opening| Ok(probed_content(opening)?.csv()))),
            ..Self::opened_by(name, move |opening| content(opening)?.open(opening))
        }
    }
}
