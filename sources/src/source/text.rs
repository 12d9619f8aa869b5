//! Sources that are text: GeoJSON or CSV, compressed or not, in any encoding.

use std::{
    io::{self, Read, Seek as _},
    sync::Arc,
};

use super::{
    FileOptions, OpenedText, Opening, Source, csv, decode::decoded, decompress::decompressed,
};
use crate::read::{OtherFormat, Remedy, Reopen, START_BYTES};

type PlainText = Box<dyn Read + Send>;

/// Returns the text of some bytes in UTF-8. `max_bytes` is the maximum size of a body.
pub(super) fn plain(
    bytes: impl Read + Send + 'static,
    options: &FileOptions,
    max_bytes: u64,
) -> io::Result<PlainText> {
    decoded(decompressed(bytes, max_bytes)?, options.encoding.as_deref())
}

/// Returns whether a text is CSV, and the text. Waits for no more of a feed than its first bytes.
fn is_csv(mut text: PlainText) -> io::Result<(bool, PlainText)> {
    let mut start = Vec::new();
    text.by_ref().take(4).read_to_end(&mut start)?;
    let first = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start);
    let mut first = first.trim_ascii_start().first().copied();
    while first.is_none() && start.len() < START_BYTES {
        if text.by_ref().take(1).read_to_end(&mut start)? == 0 {
            break;
        }
        first = start.last().copied().filter(|it| !it.is_ascii_whitespace());
    }
    if !matches!(first, None | Some(b'{' | b'[' | 0x1e)) {
        text.by_ref()
            .take(START_BYTES as u64)
            .read_to_end(&mut start)?;
    }
    let is_csv = OtherFormat::of(&start).is_some_and(|it| it.remedy == Remedy::Csv);
    Ok((is_csv, Box::new(io::Cursor::new(start).chain(text))))
}

impl Source {
    /// Creates a source from text that can be read only once.
    pub(super) fn of_pipe<R: Read + Send + 'static>(
        name: String,
        options: &FileOptions,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        let options = options.clone();
        let source = Self::opened_by(name, move |opening| {
            let (is_csv, mut text) = is_csv(plain(open()?, &options, opening.max_bytes)?)?;
            if !is_csv {
                return Ok(OpenedText::once(text));
            }
            // The types of its columns depend on all rows.
            let mut file = tempfile::tempfile_in(&opening.spool.directory)?;
            io::copy(&mut text, &mut file)?;
            let reopen = move || {
                let mut again = file.try_clone()?;
                again.rewind().map(|()| Box::new(again) as PlainText)
            };
            csv::open(Arc::new(reopen), &options, opening)
        });
        Self {
            is_pipe: true,
            ..source
        }
    }

    /// Returns whether it is a pipe, whose end does not show that its writer has succeeded.
    #[doc(hidden)]
    pub fn is_pipe(&self) -> bool {
        self.is_pipe
    }

    /// Creates a source from text that can be read again. `open` gets the maximum size of a body.
    pub(super) fn of_text<R: Read + Send + 'static>(
        name: String,
        options: &FileOptions,
        open: impl Fn(u64) -> io::Result<R> + Send + Sync + 'static,
    ) -> Self {
        let (options, open) = (options.clone(), Arc::new(open));
        Self::opened_by(name, move |opening: &Opening| {
            let reopen = |max_bytes| -> Reopen {
                let (open, options) = (Arc::clone(&open), options.clone());
                Arc::new(move || plain(open(max_bytes)?, &options, max_bytes))
            };
            let (is_csv, text) = is_csv(reopen(opening.max_bytes)()?)?;
            match is_csv {
                // Its reader limits the size of a row itself.
                true => csv::open(reopen(u64::MAX), &options, opening),
                false => Ok(OpenedText {
                    reopen: Some(reopen(opening.max_bytes)),
                    ..OpenedText::once(text)
                }),
            }
        })
    }
}
