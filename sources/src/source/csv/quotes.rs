//! Follows the quotes of a file, to make up for three weaknesses of the CSV parser. It lets a stray
//! quote swallow rows. It holds all cells of a row, however many, before it returns any. Its line
//! numbers are wrong after CRLF and after empty lines.

use std::collections::VecDeque;

use geoclaim_common::{Message, limits::CSV_CELLS};

/// Where a byte is in relation to the quotes of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuoteState {
    StartOfValue,
    Unquoted,
    Quoted,
    /// After a quote that closes the value, unless another one follows.
    AfterQuote,
}

impl QuoteState {
    pub(super) fn after(self, byte: u8, separator: u8) -> Self {
        match (self, byte) {
            (Self::Quoted, b'"') => Self::AfterQuote,
            (Self::Quoted, _) | (Self::AfterQuote | Self::StartOfValue, b'"') => Self::Quoted,
            (_, b'\n' | b'\r') => Self::StartOfValue,
            _ if byte == separator => Self::StartOfValue,
            _ => Self::Unquoted,
        }
    }
}

/// Checks that each value in quotes ends, and that one of several lines ends with its closing quote.
#[derive(Debug)]
pub(super) struct QuoteCheck {
    separator: u8,
    state: QuoteState,
    line: u64,
    /// Line of the last opening quote.
    opening_line: u64,
    /// Number of cells of the present row; 0 between rows.
    cells: usize,
    previous_byte: u8,
    /// Line on which each row begins, until the reader takes it.
    pub(super) starts: VecDeque<u64>,
}

impl QuoteCheck {
    pub(super) fn new(separator: u8, line: u64) -> Self {
        Self {
            separator,
            state: QuoteState::StartOfValue,
            line,
            opening_line: line,
            cells: 0,
            previous_byte: 0,
            starts: VecDeque::new(),
        }
    }

    /// Checks the next bytes of the file, and counts its lines. An empty slice marks its end.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), Message> {
        use QuoteState::{AfterQuote, Quoted, StartOfValue, Unquoted};
        for byte in bytes {
            if self.state != Quoted {
                self.count_cells(*byte)?;
            }
            let next = self.state.after(*byte, self.separator);
            match (self.state, next) {
                (StartOfValue, Quoted) => self.opening_line = self.line,
                // A value of several lines that goes on after its closing quote shows a stray
                // quote, which has swallowed rows.
                (AfterQuote, Unquoted) if *byte != b' ' && self.line > self.opening_line => {
                    return Err(self.problem());
                }
                _ => {}
            }
            self.state = next;
            // CRLF counts as one line break.
            self.line +=
                u64::from(*byte == b'\r' || (*byte == b'\n' && self.previous_byte != b'\r'));
            self.previous_byte = *byte;
        }

        if bytes.is_empty() && self.state == Quoted {
            return Err(self.problem());
        }
        Ok(())
    }

    /// Counts the cells of a row by a byte outside quotes, and fails if they are too many.
    fn count_cells(&mut self, byte: u8) -> Result<(), Message> {
        if matches!(byte, b'\n' | b'\r') {
            self.cells = 0;
            return Ok(());
        }
        if self.cells == 0 {
            self.starts.push_back(self.line);
            self.cells = 1;
        }
        self.cells += usize::from(byte == self.separator);
        if self.cells > CSV_CELLS {
            let line = self.line;
            return Err(message!(
                "line {line} has more than {CSV_CELLS} cells; hint: remove its surplus separators"
            ));
        }
        Ok(())
    }

    fn problem(&self) -> Message {
        let line = self.opening_line;
        message!(
            "a quote in line {line} is never closed; hint: correct it, and check that the file is whole"
        )
    }
}
