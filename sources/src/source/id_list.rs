//! Reads the ids that a push of changes deletes: a column of any table, or the lines of a text.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    io::{self, Read},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use geoclaim_common::{
    Fault, FaultKind, Spool,
    values::{Cell, CellType},
};
use geoclaim_geometry::geojson::BodyCrs;

use super::{EarlierData, InputRole, InputRun, Source};
use crate::{
    identity::{IdRule, number_id},
    read::{CrsRule, DAMAGED, InputNotes},
    table::{TableFacts, TypedBatches},
};

/// Usual names of a column with whole ids. An export has one of the first two.
const USUAL_NAMES: [&str; 3] = ["_feature_id", "feature_id", "id"];

/// Separators of the columns in a text.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Size of the start of a text that has its first line, in bytes.
const START_BYTES: u64 = 1 << 20;

/// What the ids of a table are, as far as that decides how they are spelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdSpelling {
    /// Whole numbers.
    Integer,
    /// UUIDs in lower case.
    Uuid,
    /// Any text.
    Text,
}

/// What a reader of ids knows about their table.
#[derive(Clone, Debug)]
pub struct IdColumns {
    /// The columns that the ids are made from; none if they have no name.
    pub key: Vec<String>,
    /// The type of each value in an id; `Null` if it is unknown.
    pub kinds: Vec<CellType>,
    /// All columns of the table.
    pub all: Vec<String>,
    /// What the ids are.
    pub spelling: IdSpelling,
}

/// Receiver of ids. Returns `false` if it wants no more.
type TakeId<'a> = &'a mut dyn FnMut(String) -> bool;

/// Returns whether a text has no part of a number.
pub(super) fn is_word(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && !text.contains(|it: char| it.is_ascii_digit())
}

impl IdSpelling {
    /// Returns an id as the table has it.
    pub fn respelled(self, id: String) -> String {
        let usual = match self {
            Self::Integer => number_id(id.clone())
                .parse::<i128>()
                .ok()
                .map(|number| number.to_string()),
            Self::Uuid => uuid::Uuid::try_parse(&id).ok().map(|it| it.to_string()),
            Self::Text => None,
        };
        usual.unwrap_or(id)
    }
}

impl IdColumns {
    fn has(&self, name: &str) -> bool {
        self.all.iter().any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Returns the indices of the columns with the ids among some names.
    fn find(&self, names: &[impl AsRef<str>]) -> Option<Vec<usize>> {
        let place = |wanted: &str| {
            let mut names = names.iter().map(AsRef::as_ref);
            let exact = names.clone().position(|name| name == wanted);
            exact.or_else(|| names.position(|name| name.eq_ignore_ascii_case(wanted)))
        };
        let key: Option<Vec<_>> = self.key.iter().map(|name| place(name)).collect();
        key.filter(|it| !it.is_empty()).or_else(|| {
            // A column that the table has beside its key has other values.
            let is_free = |name: &&str| !self.has(name);
            let usual = USUAL_NAMES.into_iter().filter(is_free).find_map(place);
            usual.map(|at| vec![at])
        })
    }

    fn lacking(&self, names: &[impl AsRef<str>]) -> io::Error {
        let wanted = match &self.key[..] {
            [] => "the column \"feature_id\"".to_owned(),
            [only] => format!("the column {only:?}"),
            several => format!("the columns {several:?}"),
        };
        let names = Vec::from_iter(names.iter().take(40).map(AsRef::as_ref));
        io::Error::other(format!(
            "it has the columns {names:?}, and none is known to have the ids; give it {wanted}"
        ))
    }

    /// Returns the id for the values in a row or a line; they are `None` if one is missing.
    fn id_at(&self, values: Option<Vec<Cell<'_>>>, unit: &str, number: u64) -> io::Result<String> {
        let values = values.ok_or_else(|| without_id(unit, number))?;
        let id = self.id_of(&values);
        id.map_err(|why| io::Error::other(format!("{unit} {number}: {why}")))
    }

    fn read_table(
        &self,
        table: &TableFacts,
        batches: TypedBatches,
        take: TakeId<'_>,
    ) -> io::Result<()> {
        let is_bare = table.other_columns.iter().all(String::is_empty);
        let mut number = 0;
        for batch in batches {
            let rows = batch?.rows;
            if rows.is_empty() {
                continue;
            }
            let names = Vec::from_iter(rows.columns.iter().map(|column| &column.name));
            let only = (is_bare && names.len() == 1 && !self.has(names[0])).then(|| vec![0]);
            let places = self.find(&names).or(only);
            let places = places.ok_or_else(|| self.lacking(&names))?;
            for row in 0..rows.len() {
                number += 1;
                let value = |at: &usize| Some(rows.cell(*at, row)).filter(|it| !it.is_null());
                let values = places.iter().map(value).collect();
                if !take(self.id_at(values, "row", number)?) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns the separator of a text with this first line, and the places of the ids if the line is a header.
    fn layout(&self, line: &str) -> io::Result<(u8, Option<Vec<usize>>)> {
        let cells = |separator| {
            let first = records(line.as_bytes(), separator).next();
            let first = first.and_then(Result::ok).unwrap_or_default();
            Vec::from_iter(first.iter().map(str::to_owned))
        };
        let split = SEPARATORS.map(|separator| (separator, cells(separator)));
        let mut several = split.iter().filter(|(_, names)| names.len() > 1);
        let header = several
            .clone()
            .find_map(|(separator, names)| Some((*separator, Some(self.find(names)?))));
        if let Some(header) = header {
            return Ok(header);
        }
        if let Some((_, names)) = several.find(|(separator, _)| *separator != b'|') {
            return Err(self.lacking(names));
        }
        // No text has this separator, so each line is one value.
        let only = cells(0);
        if self.find(&only).is_none() && only.iter().any(|name| self.has(name)) {
            return Err(self.lacking(&only));
        }
        let is_header = self.find(&only).is_some()
            || (self.spelling == IdSpelling::Integer && only.iter().any(|it| is_word(it)));
        Ok((0, is_header.then(|| vec![0])))
    }

    fn read_text(&self, mut text: impl Read, take: TakeId<'_>) -> io::Result<()> {
        let mut start = Vec::new();
        text.by_ref().take(START_BYTES).read_to_end(&mut start)?;
        let start = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start);
        let decoded = String::from_utf8_lossy(start);
        let line = decoded.trim_start().split(['\r', '\n']).next();
        let line = line.unwrap_or_default().trim_end();
        // A GUID can begin with a brace too.
        let is_json = line.starts_with(['[', '\u{1e}'])
            || line == "{"
            || (line.starts_with('{') && line.contains('"'));
        if is_json || line.starts_with('<') || line.contains('\0') {
            return Err(io::Error::other(
                "it is no list of ids; give CSV, Parquet, or a text with one id in each line",
            ));
        }
        let (separator, header) = self.layout(line)?;
        let mut is_header = header.is_some();
        let places = header.unwrap_or_else(|| vec![0]);
        for record in records(start.chain(text), separator) {
            let record =
                record.map_err(|error| io::Error::other(format!("{error}; save it as UTF-8")))?;
            if record
                .iter()
                .all(|cell| cell.is_empty() || cell == "\u{1a}")
                || std::mem::take(&mut is_header)
            {
                continue;
            }
            // After a stray quote, all further lines would be one value.
            let value = |at: &usize| {
                let cell = record.get(*at);
                let cell = cell.filter(|it| !it.is_empty() && !it.contains(['\r', '\n']))?;
                Some(Cell::Text(cell.into()))
            };
            let values: Option<Vec<_>> = places.iter().map(value).collect();
            let line = record.position().map_or(0, csv::Position::line);
            if !take(self.id_at(values, "line", line)?) {
                break;
            }
        }
        Ok(())
    }
}

fn records<R: Read>(text: R, separator: u8) -> csv::StringRecordsIntoIter<R> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(separator).has_headers(false);
    builder.flexible(true).trim(csv::Trim::All);
    builder.from_reader(text).into_records()
}

fn without_id(unit: &str, number: u64) -> io::Error {
    io::Error::other(format!(
        "{unit} {number} has no valid id; correct or remove it"
    ))
}

impl Source {
    /// Passes each id of a list to `visit`. Blocks.
    ///
    /// # Errors
    /// Returns an error if the source is no list of ids, and the first error of `visit`.
    #[doc(hidden)]
    pub fn each_id(
        mut self,
        columns: &IdColumns,
        spool: &Spool,
        mut visit: impl FnMut(String) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.refusal().cloned().map_or(Ok(()), Err)?;
        self.run = InputRun::new(IdRule::of_columns(&columns.key), None);
        self.run.wants_batches = true;
        self.run.takes_any_system = true;
        self.run.earlier = Arc::new(EarlierData {
            role: InputRole::DeletedIds,
            ..EarlierData::default()
        });
        self.choice = None;
        let mut rule = CrsRule::of(BodyCrs::Wgs84);
        rule.takes_any = true;
        let source = self.in_own_crs();
        let opening = source.opening(InputNotes::default(), rule, u64::MAX, spool.clone());
        let mut visited = Ok(());
        let read = catch_unwind(AssertUnwindSafe(|| {
            let mut take = |id| {
                visited = visit(id);
                visited.is_ok()
            };
            let opened = (source.open)(&opening)?;
            match opened.table.zip(opened.batches) {
                Some((table, batches)) => columns.read_table(&table, batches, &mut take),
                None => columns.read_text(opened.text, &mut take),
            }
        }));
        let read = read.unwrap_or_else(|_| Err(io::Error::other(DAMAGED)));
        read.map_err(|error| {
            let fault = error.get_ref().and_then(|it| it.downcast_ref::<Fault>());
            let detail = format!("cannot read the deleted ids in {}: {error}", opening.name);
            Fault::new(fault.map_or(FaultKind::Malformed, |it| it.kind), detail)
        })?;
        visited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(key: &[&str], text: &str) -> Result<String, String> {
        let columns = IdColumns {
            key: key.iter().map(|name| (*name).to_owned()).collect(),
            kinds: vec![CellType::Text; key.len()],
            all: vec!["id".to_owned()],
            spelling: IdSpelling::Text,
        };
        let mut all = Vec::new();
        let read = columns.read_text(text.as_bytes(), &mut |id| {
            all.push(id);
            true
        });
        read.map(|()| all.join(" ")).map_err(|it| it.to_string())
    }

    #[test]
    fn a_text_has_a_header_only_if_that_names_the_ids() {
        assert_eq!(ids(&["toid"], "a\n\nb").unwrap(), "a b");
        assert_eq!(ids(&["toid"], "\u{feff}TOID\r\n\"a\"\r\n").unwrap(), "a");
        assert_eq!(ids(&["toid"], "id;toid\n1;a\n2;b\n").unwrap(), "a b");
        assert_eq!(ids(&["a", "b"], "b,a\n1,x/y\n").unwrap(), "x%2Fy/1");
        assert_eq!(ids(&["toid"], "").unwrap(), "");
    }

    #[test]
    fn a_column_of_the_table_is_not_taken_for_its_key() {
        let error = ids(&["toid"], "id,name\n1,a\n").unwrap_err();
        assert!(error.contains("give it the column \"toid\""), "{error}");
    }

    #[test]
    fn only_integers_and_uuids_are_respelled() {
        let of = |spelling: IdSpelling, id: &str| spelling.respelled(id.to_owned());
        assert_eq!(of(IdSpelling::Integer, "0070.0"), "70");
        assert_eq!(of(IdSpelling::Text, "0070.0"), "0070.0");
        let uuid = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        assert_eq!(of(IdSpelling::Uuid, &uuid.to_uppercase()), uuid);
    }
}
