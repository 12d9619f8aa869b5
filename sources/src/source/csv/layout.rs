//! Finds the separator, the header and the columns with the geometry, from the start of a file.

use std::io::Read;

use geoclaim_common::Setting;

use super::geometry::GeometryPlace;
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
    /// Indices of the columns that have no name in the file.
    pub(super) unnamed: Vec<usize>,
    /// Whether spaces follow the separators, and so are no part of the values.
    pub(super) is_padded: bool,
    pub(super) place: GeometryPlace,
    /// What had to be chosen.
    pub(super) choice: Option<String>,
    /// First cells of a row above the header that is as wide as the table, and so can be a part of it.
    pub(super) wide_title: Option<String>,
}

/// Rows at the start of a file, if it had this separator.
struct CsvSample {
    separator: u8,
    /// Each with its offset and its line.
    rows: Vec<((u64, u64), Vec<String>)>,
}

impl CsvLayout {
    /// Finds the layout of a text in UTF-8.
    pub(in crate::source) fn of(text: impl Read, options: &FileOptions) -> Result<Self, String> {
        let mut start = Vec::new();
        let read = text.take(SAMPLE_BYTES).read_to_end(&mut start);
        read.map_err(|error| error.to_string())?;
        if let Err(error) = str::from_utf8(&start)
            && error.error_len().is_some()
        {
            let line = memchr::memchr_iter(b'\n', &start[..error.valid_up_to()]).count();
            return Err(not_utf8(line as u64 + 1));
        }
        let samples = [b'|', b'\t', b';', b','].map(|it| CsvSample::of(&start, it));
        let find = |sample: &CsvSample| sample.layout(&options.geometry_columns).transpose();
        let columns = |it: &Result<Self, String>| it.as_ref().map_or(0, |it| it.names.len());
        // A wrong separator splits the header into fewer names. Of equals, the last counts.
        let found = samples.iter().filter_map(find).max_by_key(columns);
        let takes_plain = options.is_for_push && options.geometry_columns.is_empty();
        let plain = || {
            let all = samples.iter().filter_map(CsvSample::plain_layout);
            all.max_by_key(|it| it.names.len()).filter(|_| takes_plain)
        };
        found.or_else(|| plain().map(Ok)).unwrap_or_else(|| {
            let headers = samples.iter().filter_map(CsvSample::widest);
            let names = headers.max_by_key(|names| names.len()).unwrap_or_default();
            let wanted = match &options.geometry_columns[..] {
                [] => "for longitude and latitude, or with WKT".to_owned(),
                names => format!("{names:?}"),
            };
            Err(Setting::GeometryColumns.after(format!(
                "it is a CSV file or other text without columns {wanted}, but with {:?}; name those of the geometry",
                &names[..names.len().min(LISTED)]
            )))
        })
    }
}

impl CsvSample {
    fn of(start: &[u8], separator: u8) -> Self {
        let mut reader = reader(start, separator);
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

    /// Returns the layout of a table without geometry. Its header is the first row, because no value can confirm another.
    fn plain_layout(&self) -> Option<CsvLayout> {
        let ((start, header), below) = self.rows.split_first()?;
        let below = Vec::from_iter(below.iter().map(|it| &it.1[..]));
        let (names, unnamed) = names_of(header);
        mostly(&below, |cells| cells.len() == header.len()).then(|| CsvLayout {
            separator: self.separator,
            start: *start,
            is_padded: is_padded(header),
            names,
            unnamed,
            place: GeometryPlace::Absent,
            choice: None,
            wide_title: None,
        })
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
            let below = Vec::from_iter(self.rows[index + 1..].iter().map(|(_, cells)| &cells[..]));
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
            let wide_title = (0..index).find(is_wide).filter(|_| filled(header) > 1);
            let (start, header) = &self.rows[index];
            let (names, unnamed) = names_of(header);
            let layout = CsvLayout {
                separator: self.separator,
                start: *start,
                is_padded: is_padded(header),
                names,
                unnamed,
                place,
                choice,
                wide_title: wide_title.map(|at| format!("{:.60}", self.rows[at].1.join(", "))),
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

/// Returns names that differ, and the indices of the columns without one.
fn names_of(header: &[String]) -> (Vec<String>, Vec<usize>) {
    let (mut names, mut unnamed) = (Vec::new(), Vec::new());
    let mut taken = std::collections::HashMap::<String, usize>::new();
    for (at, cell) in header.iter().enumerate() {
        let mut name = cell.trim().to_owned();
        if name.is_empty() {
            unnamed.push(at);
            name = format!("field_{}", at + 1);
        }
        while let Some(count) = taken.get_mut(&name) {
            *count += 1;
            name = format!("{name}_{count}");
        }
        taken.insert(name.clone(), 1);
        names.push(name);
    }
    (names, unnamed)
}

pub(super) fn reader<R: Read>(text: R, separator: u8) -> csv::Reader<R> {
    let mut builder = csv::ReaderBuilder::new();
    builder
        .delimiter(separator)
        .has_headers(false)
        .flexible(true);
    builder.buffer_capacity(BUFFER_BYTES).from_reader(text)
}

pub(super) fn not_utf8(line: u64) -> String {
    Setting::InputEncoding.after(format!(
        "line {line} is not UTF-8; name its encoding, which is windows-1252 for Excel in western Europe"
    ))
}
