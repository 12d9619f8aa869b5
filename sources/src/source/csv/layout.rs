//! Finds the separator, the header and the columns with the geometry, from the start of a file.

use std::io::Read;

use geoclaim_common::{Message, Setting};

use super::{
    geometry::GeometrySource,
    numbers::is_coordinate,
    padding::{Spaces, Unpadded},
};
use crate::{read::without_bom, source::FileOptions};

/// Size of the start that is looked at, in bytes.
const SAMPLE_BYTES: u64 = 1 << 20;

/// Number of rows among which the header is, without empty ones.
const SAMPLE_ROWS: usize = 100;

/// Size of the buffer of the parser, by which it can be ahead of its row, in bytes.
pub(super) const BUFFER_BYTES: usize = 64 << 10;

/// The usual separators. Of two that fit equally well, the later one wins.
const SEPARATORS: [u8; 4] = *b"|\t;,";

/// Maximum number of names that an error lists.
const LISTED: usize = 40;

/// How a file is written.
#[derive(Clone, Debug)]
pub(in crate::source) struct CsvLayout {
    pub(super) separator: u8,
    /// Start of the header.
    pub(super) start: RowStart,
    /// Names of the columns. They differ, and none is empty.
    pub(super) names: Vec<String>,
    /// The names as the file has them. They can be empty, and can repeat.
    pub(super) header: Vec<String>,
    /// Number of cells of a whole row. Either the header or all rows can end with further separators.
    pub(super) row_width: usize,
    /// Line of a wider row, if all rows end with a separator, so that either width can be the right one.
    pub(super) unclear_line: Option<u64>,
    /// Whether spaces follow the separators, and so are no part of the values.
    pub(super) is_padded: bool,
    pub(super) geometry: GeometrySource,
    /// A message if other columns could have been chosen for the geometry.
    pub(super) geometry_warning: Option<String>,
    /// First cells of a row above the header that can be a part of the table: it is as wide, or no
    /// geometry confirms the header.
    pub(super) doubtful_title: Option<String>,
}

/// Where a row begins in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowStart {
    pub(super) offset: u64,
    pub(super) line: u64,
}

/// Rows at the start of a file, if it had this separator.
struct CsvSample {
    separator: u8,
    rows: Vec<(RowStart, Vec<String>)>,
}

impl CsvLayout {
    /// Detects the layout of a text in UTF-8 from its start. `likely_column` is a name that its
    /// header is likely to have. Only a push accepts a table without geometry.
    pub(in crate::source) fn detect(
        text: impl Read,
        options: &FileOptions,
        likely_column: &str,
    ) -> Result<Self, Message> {
        let mut start = Vec::new();
        text.take(SAMPLE_BYTES)
            .read_to_end(&mut start)
            .map_err(|error| message!("{error}"))?;
        // An error without a length is only a character that the end of the sample cuts off.
        if let Err(error) = str::from_utf8(&start)
            && error.error_len().is_some()
        {
            let line = memchr::memchr_iter(b'\n', &start[..error.valid_up_to()]).count();
            return Err(not_utf8(line as u64 + 1));
        }

        let samples = CsvSample::for_each_separator(&start);
        // A wrong separator splits the header into fewer names. In a tie, the last one wins.
        let with_geometry = samples
            .iter()
            .filter_map(|sample| sample.layout(&options.geometry_columns).transpose())
            .max_by_key(|layout| layout.as_ref().map_or(0, Self::width));
        if let Some(layout) = with_geometry {
            return layout;
        }
        if (options.is_for_push || options.allows_no_geometry)
            && options.geometry_columns.is_empty()
            && let Some(layout) = Self::without_geometry(&samples, likely_column)
        {
            return Ok(layout);
        }
        Err(missing_geometry_error(&samples, &options.geometry_columns))
    }

    fn width(&self) -> usize {
        self.names.len()
    }

    /// Returns the layout of a table without geometry. Prefers the separator that gives the most
    /// columns in rows of equal width; otherwise accepts rows of different widths.
    fn without_geometry(samples: &[CsvSample], likely_column: &str) -> Option<Self> {
        // With a separator that only the values have, the true header looks like a title.
        let first_header = samples
            .iter()
            .filter_map(|sample| sample.confirmed_start(likely_column))
            .min();
        let even = samples
            .iter()
            .filter_map(|sample| sample.even_layout(likely_column))
            .filter(|layout| first_header.is_none_or(|start| layout.start <= start))
            .max_by_key(Self::width);
        if even.as_ref().is_some_and(|layout| layout.width() > 1) {
            return even;
        }

        // With a wrong separator, any table is an even one with a single column.
        samples
            .iter()
            .filter_map(CsvSample::uneven_layout)
            .max_by_key(Self::width)
            .or(even)
    }
}

/// Returns the problem of a file that lacks the `named` columns, or else any with a geometry.
fn missing_geometry_error(samples: &[CsvSample], named: &[String]) -> Message {
    let names = samples
        .iter()
        .filter_map(CsvSample::widest_names)
        .max_by_key(Vec::len)
        .unwrap_or_default();
    let wanted = match named {
        [] => "for longitude and latitude, or with WKT".to_owned(),
        names => format!("{names:?}"),
    };
    Setting::GeometryColumns.after(message!(
        "it is a CSV file or other text without columns {wanted}, but with {:?}; hint: name those of the geometry",
        &names[..names.len().min(LISTED)]
    ))
}

/// Returns the separator that a first line such as `sep=;` names for Excel.
fn excel_separator(start: &[u8]) -> Option<u8> {
    let text = without_bom(start).trim_ascii_start();
    let line = text.split(|byte| matches!(byte, b'\n' | b'\r')).next()?;
    let (word, rest) = line
        .strip_prefix(b"\"")
        .unwrap_or(line)
        .split_at_checked(4)?;
    let (separator, rest) = rest.split_first()?;

    let is_sign = separator.is_ascii_punctuation() || matches!(separator, b'\t' | b' ');
    let has_only_filler = rest
        .iter()
        .all(|byte| byte == separator || b"\" ,;\t".contains(byte));
    let is_hint = word.eq_ignore_ascii_case(b"sep=") && is_sign && has_only_filler;
    (is_hint && *separator != b'"').then_some(*separator)
}

impl CsvSample {
    /// Returns the rows for each separator that the file can have.
    fn for_each_separator(start: &[u8]) -> Vec<Self> {
        let Some(named) = excel_separator(start) else {
            return SEPARATORS
                .map(|separator| Self::parse(start, separator))
                .into();
        };

        let sample = Self::below_hint(start, named);
        if sample.rows.iter().any(|(_, cells)| cells.len() > 1) {
            return vec![sample];
        }
        // A program that saves the file with another separator can keep the hint.
        let mut samples = Vec::from(SEPARATORS.map(|separator| Self::below_hint(start, separator)));
        samples.push(sample);
        samples
    }

    /// Returns the rows after a first line such as `sep=;`.
    fn below_hint(start: &[u8], separator: u8) -> Self {
        let mut sample = Self::parse(start, separator);
        sample.rows.drain(..sample.rows.len().min(1));
        sample
    }

    /// Splits the start of a file into rows, and leaves out the empty ones.
    fn parse(start: &[u8], separator: u8) -> Self {
        let mut reader = reader(Unpadded::new(start, separator, Spaces::Quoted), separator);
        let rows = reader
            .byte_records()
            .map_while(Result::ok)
            .filter_map(|record| sample_row(&record));
        Self {
            separator,
            rows: rows.take(SAMPLE_ROWS).collect(),
        }
    }

    fn cells(&self, index: usize) -> &[String] {
        &self.rows[index].1
    }

    fn below(&self, index: usize) -> Vec<&[String]> {
        self.rows
            .iter()
            .skip(index + 1)
            .map(|(_, cells)| &cells[..])
            .collect()
    }

    /// Returns the layout of a table without geometry whose rows are as wide as its header. That is
    /// the first row, unless a row of names follows narrower ones.
    fn even_layout(&self, likely_column: &str) -> Option<CsvLayout> {
        let index = (0..self.rows.len()).rfind(|&index| {
            let is_header = index == 0 || self.follows_titles(index, likely_column);
            is_header
                && mostly(&self.below(index), |cells| {
                    cells.len() == self.cells(index).len()
                })
        })?;
        Some(self.layout_without_geometry(index))
    }

    /// Returns where the header of [`Self::even_layout`] begins, if it has several names and the
    /// next row is as wide.
    fn confirmed_start(&self, likely_column: &str) -> Option<RowStart> {
        let layout = self.even_layout(likely_column)?;
        let (_, next) = self.rows.iter().find(|(start, _)| *start > layout.start)?;
        (next.len() > 1 && next.len() == layout.names.len()).then_some(layout.start)
    }

    /// Returns the layout of a table without geometry whose rows leave out their last cells, or
    /// have too many.
    fn uneven_layout(&self) -> Option<CsvLayout> {
        let (_, header) = self.rows.first()?;
        let is_split = header.len() > 1 && mostly(&self.below(0), |cells| cells.len() > 1);
        is_split.then(|| self.layout_without_geometry(0))
    }

    /// Returns whether a row has names, and all rows above it look like titles.
    fn follows_titles(&self, index: usize, likely_column: &str) -> bool {
        let header = self.cells(index);
        let below = self.below(index);
        let has_names = header
            .iter()
            .all(|cell| !is_coordinate(cell) || is_year(cell))
            && header.iter().any(|cell| cell.contains(char::is_alphabetic));

        has_names
            && !below.is_empty()
            && self.rows[..index]
                .iter()
                .all(|(_, above)| is_title(above, header, &below, likely_column))
    }

    fn layout_without_geometry(&self, index: usize) -> CsvLayout {
        let title = self.rows[..index]
            .first()
            .map(|(_, cells)| &cells[..filled_width(cells)]);
        self.layout_from(index, title)
    }

    /// Returns the layout with this row as its header, and so far without a geometry.
    fn layout_from(&self, index: usize, doubtful_title: Option<&[String]>) -> CsvLayout {
        let (start, header) = &self.rows[index];
        let mut whole_rows = self.rows[index + 1..]
            .iter()
            .filter(|(_, cells)| cells.len() >= filled_width(header));
        let narrowest = whole_rows.clone().map(|(_, cells)| cells.len()).min();
        let row_width = narrowest.unwrap_or(header.len());
        let all_end_empty = whole_rows
            .clone()
            .all(|(_, cells)| filled_width(cells) < cells.len());
        let wider_row = whole_rows.find(|(_, cells)| all_end_empty && cells.len() > row_width);

        CsvLayout {
            row_width,
            unclear_line: wider_row.map(|(start, _)| start.line),
            separator: self.separator,
            start: *start,
            is_padded: is_padded(header),
            names: unique_names(header),
            header: header.clone(),
            geometry: GeometrySource::Absent,
            geometry_warning: None,
            doubtful_title: doubtful_title.map(|cells| format!("{:.60}", cells.join(", "))),
        }
    }

    /// Returns the names in the row that looks most like a header.
    fn widest_names(&self) -> Option<Vec<&str>> {
        self.rows
            .iter()
            .map(|(_, cells)| {
                cells
                    .iter()
                    .map(|cell| cell.trim())
                    .filter(|cell| cell.contains(char::is_alphabetic))
                    .collect::<Vec<_>>()
            })
            // `max_by_key` takes the last of equals, and the first row must win.
            .rev()
            .max_by_key(Vec::len)
    }

    /// Returns the layout whose header is the first row with geometry columns above values that fit
    /// them, or else the first row with such columns at all. `named` are the geometry columns that
    /// the user has named.
    fn layout(&self, named: &[String]) -> Result<Option<CsvLayout>, Message> {
        let mut unconfirmed = None;
        for (index, (_, header)) in self.rows.iter().enumerate() {
            let below = self.below(index);
            // A title can mention longitude and latitude, but is narrower than the rows below it.
            let is_header = mostly(&below, |cells| filled_width(cells) <= header.len());
            let (geometry, geometry_warning) = match GeometrySource::find(header, &below, named) {
                Err(problem) if is_header => return Err(problem),
                Ok(Some(found)) => found,
                _ => continue,
            };
            let is_confirmed = mostly(&below, |cells| geometry.is_plausible(cells));

            let header_index = if named.is_empty() && matches!(geometry, GeometrySource::Text(_)) {
                self.find_header(index, geometry)
            } else {
                index
            };
            let width = filled_width(header);
            let doubtful_title = (0..header_index)
                .map(|above| self.cells(above))
                .find(|cells| width > 1 && filled_width(cells) >= width);
            let layout = CsvLayout {
                geometry,
                geometry_warning,
                ..self.layout_from(header_index, doubtful_title)
            };

            if is_header && is_confirmed {
                return Ok(Some(layout));
            }
            unconfirmed.get_or_insert(layout);
        }
        Ok(unconfirmed)
    }

    /// Returns the header among a row and those directly above it that are at least as wide.
    ///
    /// A column of WKT is found by its values. So a row whose geometry is broken looks like the
    /// header of those below it.
    fn find_header(&self, index: usize, geometry: GeometrySource) -> usize {
        let width = filled_width(self.cells(index));
        let wide_rows: Vec<_> = (0..=index)
            .rev()
            .take_while(|row| filled_width(self.cells(*row)) >= width)
            .collect();
        let by_name = wide_rows
            .iter()
            .find(|row| geometry.is_named_in(self.cells(**row)));
        by_name.or(wide_rows.last()).copied().unwrap_or(index)
    }
}

/// Returns the start and the cells of a record, unless it is empty.
fn sample_row(record: &csv::ByteRecord) -> Option<(RowStart, Vec<String>)> {
    let position = record.position()?;
    let start = RowStart {
        offset: position.byte(),
        line: position.line(),
    };
    let cells: Vec<_> = record
        .iter()
        .map(|cell| String::from_utf8_lossy(cell).into_owned())
        .collect();
    (filled_width(&cells) > 0).then_some((start, cells))
}

/// Returns whether a row above a header looks like a title. `likely_column` is a likely name of a column.
fn is_title(row: &[String], header: &[String], below: &[&[String]], likely_column: &str) -> bool {
    let is_known = |cell: &String| cell.trim().eq_ignore_ascii_case(likely_column);
    // A spreadsheet fills a title with empty cells. A header can end with such cells too.
    filled_width(row) < filled_width(header)
        && (header.iter().any(is_known) || !row.iter().any(is_known))
        && (filled_width(row) == 1
            || row.len() < header.len()
            || mostly(below, |cells| cells.iter().any(|cell| is_coordinate(cell))))
}

fn is_year(cell: &str) -> bool {
    matches!(cell.trim().parse(), Ok(1_800..2_200_u16))
}

fn is_padded(header: &[String]) -> bool {
    header.len() > 1 && header[1..].iter().all(|cell| cell.starts_with(' '))
}

/// Returns whether at least half of some rows fit.
fn mostly(rows: &[&[String]], fits: impl Fn(&[String]) -> bool) -> bool {
    2 * rows.iter().filter(|cells| fits(cells)).count() >= rows.len()
}

/// Returns the number of cells up to the last one that is not empty.
pub(super) fn filled_width(cells: &[impl AsRef<str>]) -> usize {
    cells
        .iter()
        .rposition(|cell| !cell.as_ref().trim().is_empty())
        .map_or(0, |last| last + 1)
}

/// Returns names that differ, and are not empty.
fn unique_names(header: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    let mut taken = std::collections::HashMap::<String, usize>::new();
    for (index, cell) in header.iter().enumerate() {
        let mut name = cell.trim().to_owned();
        if name.is_empty() {
            name = format!("field_{}", index + 1);
        }
        while let Some(count) = taken.get_mut(&name) {
            *count += 1;
            name = format!("{name}_{count}");
        }
        taken.insert(name.clone(), 1);
        names.push(name);
    }
    names
}

/// Returns the separator of a header, and the names that it gives. Of the separators that split the
/// line, the one with the highest `rank` wins.
pub(in crate::source) fn split_header<Rank: Ord>(
    line: &str,
    rank: impl Fn(u8, &[String]) -> Rank,
) -> Option<(u8, Vec<String>)> {
    SEPARATORS
        .into_iter()
        .map(|separator| (separator, split_line(line, separator)))
        .filter(|(_, names)| names.len() > 1)
        .max_by_key(|(separator, names)| rank(*separator, names))
}

/// Returns the values of a line, without the spaces around them.
pub(in crate::source) fn split_line(line: &str, separator: u8) -> Vec<String> {
    let record = reader(line.as_bytes(), separator)
        .into_records()
        .next()
        .and_then(Result::ok)
        .unwrap_or_default();
    record.iter().map(|value| value.trim().to_owned()).collect()
}

pub(in crate::source) fn reader<R: Read>(text: R, separator: u8) -> csv::Reader<R> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .buffer_capacity(BUFFER_BYTES)
        .from_reader(text)
}

pub(super) fn not_utf8(line: u64) -> Message {
    Setting::InputEncoding.after(message!(
        "line {line} is not UTF-8; hint: name its encoding, which is windows-1252 for Excel in western Europe"
    ))
}
