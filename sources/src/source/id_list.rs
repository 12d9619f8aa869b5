//! Reads the ids that a push of changes deletes: a column of any table, or the lines of a text.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    io::{self, Read},
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, Spool, envelope::check_id, limits, values::Cell};
use geoclaim_geometry::geojson::BodyCrs;

use super::{
    EarlierData, FileIds, IdColumns, IdPlace, IdSpelling, InputRole, InputRun, Source,
    bodies::{catch_panic, fault_kind},
    csv::{reader, split_header, split_line},
    id_values::is_word,
};
use crate::{
    identity::IdRule,
    read::{CrsRule, InputNotes, without_bom},
    table::{SourceKey, TableFacts, TypedBatches},
};

/// Usual names of a column with complete ids. An export has one of the first two.
const USUAL_NAMES: [&str; 3] = ["_feature_id", "feature_id", "id"];

/// A separator that no text has, so that each line is one value.
const NO_SEPARATOR: u8 = 0;

/// Maximum size of a header, and of a line of a plain list, in bytes.
const LINE_BYTES: u64 = 1 << 20;

/// Maximum size of a row with several columns, which can have a geometry, in bytes.
const ROW_BYTES: u64 = 30 << 20;

/// Returns the index of a column among some names. An exact match wins over one in another case.
fn index_of(column: &str, names: &[impl AsRef<str>]) -> Option<usize> {
    let mut names = names.iter().map(AsRef::as_ref);
    let exact = names.clone().position(|name| name == column);
    exact.or_else(|| names.position(|name| name.eq_ignore_ascii_case(column)))
}

/// Returns the indices of all columns of a key; `None` if one is missing, or if the key is empty.
fn indices_of(key: &[String], names: &[impl AsRef<str>]) -> Option<Vec<usize>> {
    if key.is_empty() {
        return None;
    }
    key.iter().map(|column| index_of(column, names)).collect()
}

/// Returns whether the first line of a text shows JSON, XML or binary data.
fn is_other_format(line: &str) -> bool {
    // A GUID can begin with a brace too.
    let is_json = line.starts_with(['[', '\u{1e}'])
        || line == "{"
        || (line.starts_with('{') && line.contains('"'));
    is_json || line.starts_with('<') || line.contains('\0')
}

/// Returns a value of a record, if it is a valid part of an id.
fn id_cell(record: &csv::StringRecord, index: usize) -> Option<Cell<'_>> {
    let cell = record.get(index)?.trim();
    check_id("", cell, limits::FEATURE_ID_BYTES).ok()?;
    // After a stray quote, all further lines would be one value.
    (!cell.contains(['\r', '\n'])).then(|| Cell::Text(cell.into()))
}

/// Reads one list.
struct IdReader<'a> {
    table: &'a IdColumns,
    /// The columns that the job names for the ids.
    job_columns: &'a [String],
    origin: FileIds,
    /// Receives each id. Returns `false` if it wants no more.
    take: &'a mut dyn FnMut(String) -> bool,
}

impl IdReader<'_> {
    /// Returns the indices of the columns with the ids among some names.
    fn find(&self, names: &[impl AsRef<str>]) -> Option<Vec<usize>> {
        indices_of(self.job_columns, names)
            .or_else(|| indices_of(&self.table.key, names))
            .or_else(|| {
                // A column that the table has beside its key has other values.
                USUAL_NAMES
                    .into_iter()
                    .filter(|name| !self.table.has(name))
                    .find_map(|name| index_of(name, names))
                    .map(|index| vec![index])
            })
    }

    /// Returns the indices of the columns with the ids in a header, and records them in `origin`.
    /// `is_alone` means that the file has one column.
    fn choose_id_columns(&mut self, names: &[String], is_alone: bool) -> io::Result<Vec<usize>> {
        // The only column has the ids whatever its name, unless the target table has that name for
        // a column beside its key.
        let only_column = (is_alone && !self.table.has(&names[0])).then(|| vec![0]);
        let Some(indices) = self.find(names).or(only_column) else {
            let wanted = match &self.table.key[..] {
                [] => "the column \"feature_id\"".to_owned(),
                [only] => format!("the column {only:?}"),
                several => format!("the columns {several:?}"),
            };
            let names: Vec<_> = names
                .iter()
                .take(40)
                .map(|name| format!("{name:.80}"))
                .collect();
            return Err(io::Error::other(message!(
                "it has the columns {names:?}, and none is known to have the ids; hint: give it {wanted}, with no line above the header"
            )));
        };

        self.origin.name = indices
            .iter()
            .map(|index| &*names[*index])
            .collect::<Vec<_>>()
            .join(",");
        self.origin.place = if is_alone {
            IdPlace::OnlyColumn
        } else {
            IdPlace::Columns
        };
        Ok(indices)
    }

    /// Makes an id from the values of a row, and gives it to `take`. Returns whether more ids are
    /// wanted. `values` is `None` if one is invalid; `unit` and `number` name the row in an error.
    fn emit_id(
        &mut self,
        values: Option<Vec<Cell<'_>>>,
        unit: &str,
        number: u64,
    ) -> io::Result<bool> {
        let max_bytes = limits::FEATURE_ID_BYTES;
        let id = values
            .ok_or_else(|| {
                message!("it has no valid id of 1 to {max_bytes} bytes; hint: correct or remove it")
            })
            .and_then(|values| self.table.id_of(&values))
            .map_err(|cause| io::Error::other(message!("{unit} {number}: {cause}")))?;
        self.origin.add(&id);
        Ok((self.take)(id))
    }

    /// Reads one id from each row of a list that is a table, such as Parquet. `table` describes
    /// that list, and `self.table` the table whose rows are deleted.
    fn read_table(&mut self, table: &TableFacts, batches: TypedBatches) -> io::Result<()> {
        // `other_columns` names the geometry and the primary key. An empty name means none.
        let has_only_properties = table.other_columns.iter().all(String::is_empty);
        let mut row_number = 0;
        for batch in batches {
            let rows = batch?.rows;
            if rows.is_empty() {
                continue;
            }

            let names: Vec<_> = rows
                .columns
                .iter()
                .map(|column| column.name.clone())
                .collect();
            let indices =
                self.choose_id_columns(&names, has_only_properties && names.len() == 1)?;
            // If the target table has a key, `is_numbered` means that the ids are the primary key
            // of the list. Most programs renumber that, so a later check must know.
            if table.is_numbered && !self.table.key.is_empty() {
                self.origin.place = IdPlace::RowKey;
            }

            for row in 0..rows.len() {
                row_number += 1;
                // One null in the key makes this `None`, which is an error.
                let values = indices
                    .iter()
                    .map(|index| Some(rows.cell(*index, row)).filter(|cell| !cell.is_null()))
                    .collect();
                if !self.emit_id(values, "row", row_number)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns the separator and the names in the first line of a text, if that is a header.
    fn header(&self, line: &str) -> Option<(u8, Vec<String>)> {
        // A line with a separator is a header even without a known name. `|` is exempt, so that a
        // plain list can have it in its ids.
        let signs =
            |separator: u8, names: &[String]| (self.find(names).is_some(), separator != b'|');
        if let Some((separator, names)) = split_header(line, signs)
            && signs(separator, &names) != (false, false)
        {
            return Some((separator, names));
        }

        let names = split_line(line, NO_SEPARATOR);
        names
            .iter()
            .any(|name| self.is_column_name(name))
            .then_some((NO_SEPARATOR, names))
    }

    /// Returns whether the only value of a first line is the name of a column, and not an id.
    fn is_column_name(&self, name: &str) -> bool {
        self.find(&[name]).is_some()
            || self.table.has(name)
            || SourceKey::is_surrogate(name)
            || (self.table.spelling == IdSpelling::Integer && is_word(name))
    }

    /// Refuses a line of a plain list that belongs to a table, whose rows would be unknown ids.
    fn check_line(&self, text: &str, line: u64) -> io::Result<()> {
        let cells: Vec<_> = text
            .split([',', ';', '\t'])
            .map(|cell| cell.trim_matches([' ', '"']))
            .collect();
        let problem = match cells[..] {
            [_, _, ..]
                if self.find(&cells).is_some() || cells.iter().any(|cell| self.table.has(cell)) =>
            {
                message!("is a header; hint: remove the lines above it")
            }
            [_, .., ""] => {
                message!(
                    "ends with a separator; hint: remove that, or if it is part of the id, give a table with a second column"
                )
            }
            _ => return Ok(()),
        };
        Err(io::Error::other(message!("line {line} {problem}")))
    }

    /// Reads the ids from CSV with a header, or from a text with one id in each line.
    fn read_text(&mut self, mut text: impl Read) -> io::Result<()> {
        let mut start = Vec::new();
        text.by_ref().take(LINE_BYTES).read_to_end(&mut start)?;
        let start = without_bom(&start);
        let decoded = String::from_utf8_lossy(start);
        let first_line = decoded
            .trim_start()
            .split(['\r', '\n'])
            .next()
            .unwrap_or_default()
            .trim_end();
        if is_other_format(first_line) {
            return Err(io::Error::other(message!(
                "it is no list of ids; hint: give CSV, Parquet, or a text with one id in each line"
            )));
        }

        let (separator, names) = self
            .header(first_line)
            .unwrap_or((NO_SEPARATOR, Vec::new()));
        // Without a header, each line is one value.
        let indices = match names.len() {
            0 => vec![0],
            columns => self.choose_id_columns(&names, columns == 1)?,
        };
        self.read_records(start.chain(text), separator, &indices, !names.is_empty())
    }

    /// Reads the id of each record from the values at `indices`. Skips the header and empty lines.
    fn read_records(
        &mut self,
        text: impl Read,
        separator: u8,
        indices: &[usize],
        has_header: bool,
    ) -> io::Result<()> {
        let max_bytes = match separator {
            NO_SEPARATOR => LINE_BYTES,
            _ => ROW_BYTES,
        };
        // The limit is renewed after each record, so it bounds a row and not the whole list.
        let mut reader = reader(text.take(max_bytes), separator);
        let mut record = csv::StringRecord::new();
        let mut is_header = has_header;

        loop {
            let read = reader.read_record(&mut record);
            let line = record.position().map_or(0, csv::Position::line);
            if reader.get_ref().limit() == 0 {
                return Err(io::Error::other(message!(
                    "line {line} has more than {max_bytes} bytes; hint: check its quotes, and give only one id in each line"
                )));
            }
            reader.get_mut().set_limit(max_bytes);
            let has_record = read
                .map_err(|error| io::Error::other(message!("{error}; hint: save it as UTF-8")))?;
            if !has_record {
                return Ok(());
            }

            // DOS ends a file with the byte 0x1a.
            let is_empty = record
                .iter()
                .all(|value| matches!(value.trim(), "" | "\u{1a}"));
            if is_empty || std::mem::take(&mut is_header) {
                continue;
            }
            if separator == NO_SEPARATOR {
                self.check_line(record[0].trim(), line)?;
            }
            let values = indices
                .iter()
                .map(|index| id_cell(&record, *index))
                .collect();
            if !self.emit_id(values, "line", line)? {
                return Ok(());
            }
        }
    }
}

impl Source {
    /// Passes each id of a list to `visit`, and returns where they were. Prefers the `job_columns`,
    /// which the job names, to the key. Blocks.
    ///
    /// # Errors
    /// Returns an error if the source is no list of ids, and the first error of `visit`.
    #[doc(hidden)]
    pub fn each_id(
        self,
        table: &IdColumns,
        job_columns: &[String],
        spool: &Spool,
        mut visit: impl FnMut(String) -> Result<(), Fault>,
    ) -> Result<FileIds, Fault> {
        if let Some(refusal) = self.refusal() {
            return Err(refusal.clone());
        }

        let key = if job_columns.is_empty() {
            &table.key[..]
        } else {
            job_columns
        };
        let source = self.into_id_list(key);
        let mut rule = CrsRule::of(BodyCrs::Wgs84);
        rule.accepts_any_crs = true;
        let opening = source.opening(InputNotes::default(), rule, u64::MAX, spool.clone());

        // The reader learns only whether to go on, so an error of `visit` is kept here.
        let mut visited = Ok(());
        let mut list = IdReader {
            table,
            job_columns,
            origin: FileIds::default(),
            take: &mut |id| {
                visited = visit(id);
                visited.is_ok()
            },
        };
        list.origin.file.clone_from(&opening.name);
        let read = catch_panic(|| {
            let opened = (source.open)(&opening)?;
            match opened.table.zip(opened.batches) {
                Some((table, batches)) => list.read_table(&table, batches),
                None => list.read_text(opened.text),
            }
        });

        let origin = list.origin;
        if let Err(error) = read {
            let detail = message!("cannot read the deleted ids in {}: {error}", opening.name);
            return Err(
                Fault::new(fault_kind(&error).unwrap_or(FaultKind::Malformed), detail)
                    .caused_by(&error),
            );
        }
        visited.map(|()| origin)
    }

    /// Lets a table give all its columns as batches, whatever its CRS is, and a text its bytes.
    fn into_id_list(mut self, key: &[String]) -> Self {
        self.run = InputRun::new(IdRule::of_columns(key), None);
        self.run.wants_batches = true;
        self.run.takes_any_system = true;
        self.run.earlier = Arc::new(EarlierData {
            role: InputRole::DeletedIds,
            ..EarlierData::default()
        });
        self.choice = None;
        self.in_own_crs()
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::values::CellType;

    use super::*;

    fn ids(key: &[&str], text: &str) -> Result<String, String> {
        let columns = IdColumns {
            key: key.iter().map(|name| (*name).to_owned()).collect(),
            kinds: vec![CellType::Text; key.len()],
            all: vec!["id".to_owned()],
            spelling: IdSpelling::Text,
        };
        let mut ids = Vec::new();
        let mut list = IdReader {
            table: &columns,
            job_columns: &[],
            origin: FileIds::default(),
            take: &mut |id| {
                ids.push(id);
                true
            },
        };
        list.read_text(text.as_bytes())
            .map_err(|error| error.to_string())?;
        Ok(ids.join(" "))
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
    fn a_line_is_bounded_and_a_list_is_not() {
        let id = "a".repeat(512);
        let list = ids(&["toid"], &format!("{id}\n").repeat(2_500)).unwrap();
        assert_eq!(list.split(' ').count(), 2_500);
        let error = ids(&["toid"], &format!("b\n{id}a")).unwrap_err();
        assert!(error.starts_with("line 2: it has no valid id"), "{error}");
        let error = ids(&["toid"], &format!("b\n{}", id.repeat(2_500))).unwrap_err();
        assert!(error.starts_with("line 2 has more than"), "{error}");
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
