//! Finds the separator, the header and the columns with the geometry, from the start of a file.

use std::io::Read;

use geoclaim_common::Setting;

use super::{
    geometry::GeometryPlace,
    numbers::is_coordinate,
    padding::{Spaces, Unpadded},
};
use crate::source::FileOptions;

/// Size of the start that is looked at, in bytes.
const SAMPLE_BYTES: u64 = 1 << 20;

/// Number of rows among which the header is, without empty ones.
const SAMPLE_ROWS: usize = 100;

/// Size of the buffer of the parser, by which it can be ahead of its row, in bytes.
pub(super) const BUFFER_BYTES: usize = 64 << 10;

/// Maximum number of names that an error lists.
const LISTED: usize = 40;

/// How a file is written.
#[derive(Clone, Debug)]
pub(in crate::source) struct CsvLayout {
    pub(super) separator: u8,
    /// Offset and line of the header.
    pub(super) start: (u64, u64),
    /// Names of the columns. They differ, and none is empty.
    pub(super) names: Vec<String>,
    /// The names as the file has them. They can be empty, and can repeat.
    pub(super) header: Vec<String>,
    /// Whether spaces follow the separators, and so are no part of the values.
    pub(super) is_padded: bool,
    pub(super) place: GeometryPlace,
    /// What had to be chosen.
    pub(super) choice: Option<String>,
    /// First cells of a row above the header that can be a part of the table: it is as wide, or no
    /// geometry confirms the header.
    pub(super) doubtful_title: Option<String>,
}

/// Rows at the start of a file, if it had this separator.
struct CsvSample {
    separator: u8,
    /// Each with its offset and its line.
    rows: Vec<((u64, u64), Vec<String>)>,
}

impl CsvLayout {
    /// Finds the layout of a text in UTF-8. `known` is a name that its header is likely to have.
    pub(in crate::source) fn of(
        text: impl Read,
        options: &FileOptions,
        known: &str,
    ) -> Result<Self, String> {
        let mut start = Vec::new();
        let read = text.take(SAMPLE_BYTES).read_to_end(&mut start);
        read.map_err(|error| error.to_string())?;
        if let Err(error) = str::from_utf8(&start)
            && error.error_len().is_some()
        {
            let line = memchr::memchr_iter(b'\n', &start[..error.valid_up_to()]).count();
            return Err(not_utf8(line as u64 + 1));
        }
        let samples = CsvSample::all_of(&start);
        let find = |sample: &CsvSample| sample.layout(&options.geometry_columns).transpose();
        let columns = |it: &Result<Self, String>| it.as_ref().map_or(0, |it| it.names.len());
        // A wrong separator splits the header into fewer names. Of equals, the last counts.
        let found = samples.iter().filter_map(find).max_by_key(columns);
        let takes_plain = options.is_for_push && options.geometry_columns.is_empty();
        let plain = || takes_plain.then(|| Self::without_geometry(&samples, known))?;
        found.or_else(|| plain().map(Ok)).unwrap_or_else(|| {
            let headers = samples.iter().filter_map(CsvSample::widest);
            let names = headers.max_by_key(|names| names.len()).unwrap_or_default();
            let wanted = match &options.geometry_columns[..] {
                [] => "for longitude and latitude, or with WKT".to_owned(),
                names => format!("{names:?}"),
            };
            Err(Setting::GeometryColumns.after(format!(
                "it is a CSV file or other text without columns {wanted}, but with {:?}; hint: name those of the geometry",
                &names[..names.len().min(LISTED)]
            )))
        })
    }

    fn without_geometry(samples: &[CsvSample], known: &str) -> Option<Self> {
        let width = |layout: &Self| layout.names.len();
        // Under a sign that only the values have, the true header looks like a title.
        let starts = samples.iter().filter_map(|it| it.confirmed_start(known));
        let first_header = starts.min();
        let even = samples
            .iter()
            .filter_map(|it| it.plain_layout(known))
            .filter(|layout| first_header.is_none_or(|start| layout.start <= start))
            .max_by_key(width);
        if even.as_ref().is_some_and(|layout| width(layout) > 1) {
            return even;
        }
        // Under a wrong separator, any table is an even one with a single column.
        let uneven = samples.iter().filter_map(CsvSample::uneven_layout);
        uneven.max_by_key(width).or(even)
    }
}

/// Returns the separator that a first line such as `sep=;` names for Excel.
fn named_separator(start: &[u8]) -> Option<u8> {
    let text = start
        .strip_prefix(b"\xef\xbb\xbf")
        .unwrap_or(start)
        .trim_ascii_start();
    let line = text.split(|byte| matches!(byte, b'\n' | b'\r')).next()?;
    let (word, rest) = line
        .strip_prefix(b"\"")
        .unwrap_or(line)
        .split_at_checked(4)?;
    let (separator, rest) = rest.split_first()?;
    let is_sign = separator.is_ascii_punctuation() || matches!(separator, b'\t' | b' ');
    let is_filler = |byte: &u8| byte == separator || b"\" ,;\t".contains(byte);
    let is_hint = word.eq_ignore_ascii_case(b"sep=") && is_sign && rest.iter().all(is_filler);
    (is_hint && *separator != b'"').then_some(*separator)
}

impl CsvSample {
    /// Returns the rows for each separator that the file can have.
    fn all_of(start: &[u8]) -> Vec<Self> {
        let usual = [b'|', b'\t', b';', b','];
        let Some(named) = named_separator(start) else {
            return usual.map(|separator| Self::of(start, separator)).into();
        };
        let below_hint = |separator| {
            let mut sample = Self::of(start, separator);
            sample.rows.drain(..sample.rows.len().min(1));
            sample
        };
        let sample = below_hint(named);
        if sample.rows.iter().any(|(_, cells)| cells.len() > 1) {
            return vec![sample];
        }
        // A program that saves the file with another separator can keep the hint.
        let mut all = Vec::from(usual.map(below_hint));
        all.push(sample);
        all
    }

    fn of(start: &[u8], separator: u8) -> Self {
        let mut reader = reader(Unpadded::new(start, separator, Spaces::Quoted), separator);
        let row = |record: csv::ByteRecord| {
            let at = record.position().map(|at| (at.byte(), at.line()))?;
            let cells = Vec::from_iter(
                record
                    .iter()
                    .map(|it| String::from_utf8_lossy(it).into_owned()),
            );
            cells
                .iter()
                .any(|it| !it.trim().is_empty())
                .then_some((at, cells))
        };
        let rows = reader.byte_records().map_while(Result::ok).filter_map(row);
        Self {
            separator,
            rows: rows.take(SAMPLE_ROWS).collect(),
        }
    }

    fn below(&self, index: usize) -> Vec<&[String]> {
        Vec::from_iter(
            self.rows
                .iter()
                .skip(index + 1)
                .map(|(_, cells)| &cells[..]),
        )
    }

    /// Returns the layout of a table without geometry whose rows are as wide as its header. That is
    /// the first row, unless a row of names follows narrower ones.
    fn plain_layout(&self, known: &str) -> Option<CsvLayout> {
        let is_even = |index: usize| {
            mostly(&self.below(index), |cells| {
                cells.len() == self.rows[index].1.len()
            })
        };
        let is_header = |index: usize| index == 0 || self.follows_titles(index, known);
        let index = (0..self.rows.len()).rfind(|index| is_header(*index) && is_even(*index))?;
        Some(self.plain_layout_from(index))
    }

    /// Returns where the header of that layout is, if it has several names and the next row is as wide.
    fn confirmed_start(&self, known: &str) -> Option<(u64, u64)> {
        let layout = self.plain_layout(known)?;
        let (_, next) = self.rows.iter().find(|(start, _)| *start > layout.start)?;
        (next.len() > 1 && next.len() == layout.names.len()).then_some(layout.start)
    }

    /// Returns the layout of such a table whose rows leave out their last cells, or have too many.
    fn uneven_layout(&self) -> Option<CsvLayout> {
        let (_, header) = self.rows.first()?;
        let is_split = header.len() > 1 && mostly(&self.below(0), |cells| cells.len() > 1);
        is_split.then(|| self.plain_layout_from(0))
    }

    /// Returns whether a row has names, and all rows above it look like titles.
    fn follows_titles(&self, index: usize, known: &str) -> bool {
        let (_, header) = &self.rows[index];
        let below = self.below(index);
        let is_number = |cell: &String| is_coordinate(cell);
        let is_year = |cell: &String| matches!(cell.trim().parse(), Ok(1_800..2_200_u16));
        let has_names = header.iter().all(|cell| !is_number(cell) || is_year(cell))
            && header.iter().any(|cell| cell.contains(char::is_alphabetic));
        let is_known = |cell: &String| cell.trim().eq_ignore_ascii_case(known);
        // A spreadsheet fills a title with empty cells. A header can end with such cells too.
        let is_title = |above: &[String]| {
            filled(above) < filled(header)
                && (header.iter().any(is_known) || !above.iter().any(is_known))
                && (filled(above) == 1
                    || above.len() < header.len()
                    || mostly(&below, |cells| cells.iter().any(is_number)))
        };
        has_names
            && !below.is_empty()
            && self.rows[..index].iter().all(|(_, above)| is_title(above))
    }

    fn plain_layout_from(&self, index: usize) -> CsvLayout {
        let (start, header) = &self.rows[index];
        let title = self.rows[..index]
            .first()
            .map(|(_, cells)| &cells[..filled(cells)]);
        CsvLayout {
            separator: self.separator,
            start: *start,
            is_padded: is_padded(header),
            names: names_of(header),
            header: header.clone(),
            place: GeometryPlace::Absent,
            choice: None,
            doubtful_title: title.map(|cells| format!("{:.60}", cells.join(", "))),
        }
    }

    /// Returns the names in the row that looks most like a header.
    fn widest(&self) -> Option<Vec<&str>> {
        let is_name = |cell: &&str| cell.chars().any(char::is_alphabetic);
        let names = self
            .rows
            .iter()
            .map(|(_, cells)| cells.iter().map(|it| it.trim()).filter(is_name));
        names.map(Vec::from_iter).rev().max_by_key(Vec::len)
    }

    /// Returns the layout whose header is the first row that names the geometry, above values that fit.
    fn layout(&self, named: &[String]) -> Result<Option<CsvLayout>, String> {
        let mut unconfirmed = None;
        for (index, (_, header)) in self.rows.iter().enumerate() {
            let below = self.below(index);
            let found = GeometryPlace::find(header, &below, named);
            // A title can mention longitude and latitude, but is narrower than the rows below it.
            let is_header = mostly(&below, |cells| filled(cells) <= header.len());
            let (place, choice) = match found {
                Err(problem) if is_header => return Err(problem),
                Ok(Some(found)) => found,
                _ => continue,
            };
            let is_confirmed = mostly(&below, |cells| place.is_plausible(cells));
            let is_wide = |at: &usize| filled(&self.rows[*at].1) >= filled(header);
            let mut index = index;
            // Without a name to go by, a row whose geometry is broken looks like the header of those below it.
            if named.is_empty() && matches!(place, GeometryPlace::Text(_)) {
                let wide = Vec::from_iter((0..=index).rev().take_while(is_wide));
                let by_name = wide.iter().find(|at| place.is_named_in(&self.rows[**at].1));
                index = by_name.or(wide.last()).copied().unwrap_or(index);
            }
            let doubtful_title = (0..index).find(is_wide).filter(|_| filled(header) > 1);
            let (start, header) = &self.rows[index];
            let layout = CsvLayout {
                separator: self.separator,
                start: *start,
                is_padded: is_padded(header),
                names: names_of(header),
                header: header.clone(),
                place,
                choice,
                doubtful_title: doubtful_title
                    .map(|at| format!("{:.60}", self.rows[at].1.join(", "))),
            };
            if is_header && is_confirmed {
                return Ok(Some(layout));
            }
            unconfirmed.get_or_insert(layout);
        }
        Ok(unconfirmed)
    }
}

fn is_padded(header: &[String]) -> bool {
    header.len() > 1 && header[1..].iter().all(|it| it.starts_with(' '))
}

/// Returns whether at least half of some rows fit.
fn mostly(rows: &[&[String]], fits: impl Fn(&[String]) -> bool) -> bool {
    2 * rows.iter().filter(|cells| fits(cells)).count() >= rows.len()
}

/// Returns the number of cells up to the last one that is not empty.
pub(super) fn filled(cells: &[impl AsRef<str>]) -> usize {
    let last = cells.iter().rposition(|it| !it.as_ref().trim().is_empty());
    last.map_or(0, |at| at + 1)
}

/// Returns names that differ, and are not empty.
fn names_of(header: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    let mut taken = std::collections::HashMap::<String, usize>::new();
    for (at, cell) in header.iter().enumerate() {
        let mut name = cell.trim().to_owned();
        if name.is_empty() {
            name = format!("field_{}", at + 1);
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

pub(in crate::source) fn reader<R: Read>(text: R, separator: u8) -> csv::Reader<R> {
    let mut builder = csv::ReaderBuilder::new();
    builder
        .delimiter(separator)
        .has_headers(false)
        .flexible(true);
    builder.buffer_capacity(BUFFER_BYTES).from_reader(text)
}

pub(super) fn not_utf8(line: u64) -> String {
    Setting::InputEncoding.after(format!(
        "line {line} is not UTF-8; hint: name its encoding, which is windows-1252 for Excel in western Europe"
    ))
}
