//! Advises a user who has given the name of a feature instead of its id.

use geoclaim_common::{Fault, Message};
use geoclaim_shard::plumbing::Worker;

use crate::{
    base::values::{FieldValue, name_column},
    release::{Release, ReleaseFiles, ReleasedTable},
};

/// Most features that are downloaded only for the advice.
const SEARCHED_FEATURES: u64 = 50_000;

/// Most features that the advice lists.
const LISTED: usize = 5;

/// Most characters of a name in the advice.
const NAME_CHARS: usize = 60;

/// A feature whose name contains the text.
struct NameMatch {
    is_exact: bool,
    description: String,
}

/// A table with the column that has the names of its features.
struct NamedTable<'a> {
    table: &'a ReleasedTable,
    column: String,
}

impl<'a> NamedTable<'a> {
    fn of(table: &'a ReleasedTable) -> Option<Self> {
        let columns = table.columns();
        let column = columns[name_column(&columns)?].name.clone();
        Some(Self { table, column })
    }
}

/// Returns advice for a `text` that is no id: the ids of features with it in their names, if the
/// tables are small enough to search, or else a command that finds them.
pub(super) fn advice(
    files: &ReleaseFiles,
    latest: &Release,
    tables: &[String],
    text: &str,
    worker: &Worker,
) -> Message {
    let named: Vec<NamedTable<'_>> = tables
        .iter()
        .filter_map(|name| NamedTable::of(latest.table(name)?))
        .collect();
    let features: u64 = named.iter().map(|named| named.table.tally.features).sum();

    let mut matches = Vec::new();
    if features <= SEARCHED_FEATURES && !text.trim().is_empty() {
        worker.begin("names searched");
        for NamedTable { table, column } in &named {
            // The missing feature is the error, also if the search fails.
            matches.extend(name_matches(files, table, column, text, worker).unwrap_or_default());
        }
    }
    if matches.is_empty() {
        return search_command(named.first(), text);
    }

    matches.sort_by_key(|candidate| !candidate.is_exact);
    let listed: Vec<&str> = matches
        .iter()
        .take(LISTED)
        .map(|candidate| candidate.description.as_str())
        .collect();
    let ids = format!(
        "give the id of a feature with such a name in the latest release: {}",
        listed.join(", ")
    );
    match matches.len() - listed.len() {
        0 => ids.into(),
        more => message!(
            "{ids}, and {more} more; hint: {}",
            search_command(named.first(), text)
        ),
    }
}

/// Returns the features of a table whose `column` contains `text`, in any case.
fn name_matches(
    files: &ReleaseFiles,
    table: &ReleasedTable,
    column: &str,
    text: &str,
    worker: &Worker,
) -> Result<Vec<NameMatch>, Fault> {
    let text = text.trim().to_lowercase();
    let in_table = match &*table.name {
        "" => String::new(),
        name => format!(" in {name:?}"),
    };

    let mut matches = Vec::new();
    for batch in files.scan(table, worker).sorted()? {
        let rows = batch?()?;
        let Some(column_index) = rows.position_of(column) else {
            continue;
        };
        for row in 0..rows.len() {
            let value = FieldValue::at(&rows, column_index, row);
            let name = value.text().unwrap_or_default();
            let lower = name.to_lowercase();
            if lower.contains(&text) {
                let shown = format!("{name:.NAME_CHARS$}");
                matches.push(NameMatch {
                    is_exact: lower == text,
                    description: format!("{:?} ({shown:?}{in_table})", rows.id(row)),
                });
            }
        }
    }
    Ok(matches)
}

fn is_word_letter(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Returns advice with a command that looks up the id. No character of the data that a shell would
/// interpret gets into it.
fn search_command(named: Option<&NamedTable<'_>>, text: &str) -> Message {
    const EARLIER: &str = "and for a deleted feature, replace latest by an earlier number";

    let shell_safe = named.filter(|named| {
        named
            .table
            .name
            .chars()
            .chain(named.column.chars())
            .all(is_word_letter)
    });
    let Some(NamedTable { table, column }) = shell_safe else {
        return message!(
            "look up its id in the column feature_id, {EARLIER}:\n  geoclaim diff DATASET-URL 0 latest --output features.csv"
        );
    };

    let tables = match &*table.name {
        "" => String::new(),
        name => format!(" --tables {name}"),
    };
    // In a pattern, an underscore is any character.
    let pattern = text
        .trim()
        .replace(|letter| !is_word_letter(letter) && letter != ' ', "_");
    message!(
        "look up its id by its name, {EARLIER}:\n  geoclaim diff DATASET-URL 0 latest --all{tables} --where \"{column} ILIKE '%{pattern}%'\""
    )
}
