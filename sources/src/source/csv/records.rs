//! Reads the rows below the header. Notices a last row that is cut off.

use std::io::{self, Read};

use geoclaim_common::{Message, Setting};

use super::{
    CsvLayout,
    layout::{BUFFER_BYTES, filled_width, not_utf8, reader},
    padding::{Spaces, Unpadded},
    quotes::QuoteCheck,
};
use crate::source::Opening;

/// Rows of a file.
pub(super) struct CsvRecords {
    reader: csv::Reader<CheckedText>,
    /// The row that was returned last, and the one after it, which has no cells at the end.
    record: csv::ByteRecord,
    ahead: csv::ByteRecord,
    /// Lines on which these two begin.
    lines: [u64; 2],
    layout: CsvLayout,
    max_bytes: u64,
    /// Whether columns are withheld. A missing cell could then move a private value into a public column.
    withholds: bool,
    /// Line of a row of tags below the header, which is skipped.
    pub(super) tag_line: Option<u64>,
}

/// Text that fails at a stray quote, and after more than the `remaining_bytes` number of bytes.
struct CheckedText {
    text: Unpadded<Box<dyn Read + Send>>,
    quotes: QuoteCheck,
    remaining_bytes: u64,
    /// Whether the last byte so far ends a line.
    ends_with_line_break: bool,
}

impl Read for CheckedText {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.text.read(buffer)?;
        self.quotes
            .feed(&buffer[..read])
            .map_err(io::Error::other)?;
        if let Some(last) = buffer[..read].last() {
            self.ends_with_line_break = matches!(last, b'\n' | b'\r');
        }
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(read as u64)
            .ok_or_else(|| {
                let problem = message!(
                    "a row is larger than a body may be; hint: check its quotes, or raise the limit"
                );
                io::Error::other(Setting::BodyBytes.after(problem))
            })?;
        Ok(read)
    }
}

/// Returns whether a cell is empty, or has a tag of the Humanitarian Exchange Language.
fn is_tag(cell: &[u8]) -> bool {
    matches!(cell.trim_ascii(), [] | [b'#', b'a'..=b'z', ..])
}

impl CsvRecords {
    /// Skips the header, and a row of tags below it.
    pub(super) fn new(
        mut text: Box<dyn Read + Send>,
        layout: &CsvLayout,
        opening: &Opening,
    ) -> io::Result<Self> {
        let withholds = opening.choice.is_some();
        if withholds && let Some(line) = layout.unclear_line {
            return Err(io::Error::other(message!(
                "line {line} has more values than other rows, so a private value could be in a public column; hint: give all rows the same number of values, and put a value with a separator in quotes"
            )));
        }

        io::copy(
            &mut text.by_ref().take(layout.start.offset),
            &mut io::sink(),
        )?;
        let text = CheckedText {
            text: Unpadded::new(text, layout.separator, Spaces::Removed),
            quotes: QuoteCheck::new(layout.separator, layout.start.line),
            remaining_bytes: 0,
            ends_with_line_break: true,
        };
        let mut records = Self {
            reader: reader(text, layout.separator),
            record: csv::ByteRecord::new(),
            ahead: csv::ByteRecord::new(),
            lines: [0; 2],
            tag_line: None,
            layout: layout.clone(),
            max_bytes: opening.max_bytes,
            withholds,
        };

        // The header, and the first row.
        records.advance()?;
        records.advance()?;
        if !records.ahead.is_empty() && records.ahead.iter().all(is_tag) {
            records.tag_line = Some(records.lines[1]);
            records.advance()?;
        }
        Ok(records)
    }

    /// Moves to the next row that is not empty.
    fn advance(&mut self) -> io::Result<()> {
        std::mem::swap(&mut self.record, &mut self.ahead);
        self.lines[0] = self.lines[1];
        // The limit applies to each row anew. The parser can read one buffer ahead.
        self.reader.get_mut().remaining_bytes = self.max_bytes.saturating_add(BUFFER_BYTES as u64);

        loop {
            let has_row =
                self.reader
                    .read_byte_record(&mut self.ahead)
                    .map_err(|error| match error.into_kind() {
                        csv::ErrorKind::Io(error) => error,
                        _ => io::Error::other(crate::read::damaged()),
                    })?;
            self.lines[1] = self.reader.get_mut().quotes.starts.pop_front().unwrap_or(0);

            // DOS ends a file with this byte.
            let is_empty = self
                .ahead
                .as_slice()
                .iter()
                .all(|byte| byte.is_ascii_whitespace() || *byte == 0x1a);
            if !has_row || !is_empty {
                return Ok(());
            }
        }
    }

    /// Returns the line on which the last row begins.
    pub(super) fn line(&self) -> u64 {
        self.lines[0]
    }

    /// Returns the cells of the next row, one for each column, or why it is no row of the table.
    pub(super) fn next(&mut self) -> io::Result<Option<Result<Vec<&str>, Message>>> {
        if self.ahead.is_empty() {
            return Ok(None);
        }
        self.advance()?;

        let mut cells = self
            .record
            .iter()
            .map(|cell| {
                str::from_utf8(cell).map(|text| {
                    if self.layout.is_padded {
                        text.trim()
                    } else {
                        text
                    }
                })
            })
            .collect::<Result<Vec<_>, _>>()
            .map_err(|_| io::Error::other(not_utf8(self.line())))?;

        let cell_count = cells.len();
        let column_count = self.layout.names.len();

        let row_width = self.layout.row_width;
        let widest = if self.withholds {
            row_width
        } else {
            row_width.max(column_count)
        };
        // Some programs leave out the empty cells at the end of a row.
        let advice = if cell_count < column_count
            && (self.may_be_cut() || !self.layout.geometry.is_within(cell_count))
        {
            "check that the file is whole, and remove any note below the table"
        } else if filled_width(&cells) > column_count || cell_count > widest {
            "put a value with a separator in quotes"
        } else if self.withholds && cell_count < row_width {
            "give it a value for each column, because some are withheld"
        } else {
            cells.resize(column_count, "");
            return Ok(Some(Ok(cells)));
        };
        Ok(Some(Err(message!(
            "it has {cell_count} values, and the header {column_count}; hint: {advice}"
        ))))
    }

    /// Returns whether the current row is the last one, and lacks its line break.
    pub(super) fn may_be_cut(&self) -> bool {
        self.ahead.is_empty() && !self.reader.get_ref().ends_with_line_break
    }
}
