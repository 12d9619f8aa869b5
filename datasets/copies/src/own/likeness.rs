//! Recognises a row at another position. The digest of a release cannot do that, because it covers the id.
//!
//! A *likeness* is a digest of the publisher's columns, with the ordinal of the row among equal ones, and their number.

use std::collections::HashMap;

use geoclaim_common::{Digest, Fault};
use geoclaim_consumer::database::quoted;

use super::{
    super::{
        layout::{Dialect, TableLayout},
        ownership::FeatureScope,
    },
    database::{OwnDatabase, as_text, json},
    fingerprints::{self, FingerprintedRow, FingerprintedRows, RowNumber},
    layer::OwnLayer,
};

/// Stands for the geometry in a list of columns, whatever its name is.
const GEOMETRY: &str = "";

/// Returns the columns that a likeness covers.
pub(super) fn compared_columns(layout: &TableLayout) -> Vec<String> {
    layout
        .columns
        .iter()
        .map(|column| &*column.name)
        .filter(|name| *name != layout.id_column().name)
        .chain(layout.has_geometry.then_some(GEOMETRY))
        .map(str::to_owned)
        .collect()
}

/// Returns the part of a likeness that equal rows share.
pub(super) fn content(likeness: &str) -> &str {
    likeness.split(' ').next().unwrap_or_default()
}

/// Returns by id the likeness of each row: a digest of `columns`, with its ordinal among equal
/// rows. The result is empty if the layer lacks one of the columns. With `skips_duplicates`, equal
/// rows get none, because they can differ in other columns.
pub(super) async fn read_likenesses<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    columns: &[String],
    skips_duplicates: bool,
) -> Result<HashMap<String, String>, Fault> {
    let mut query = format!("SELECT {}", layer.id());
    for name in columns {
        let Some(value) = column_text(layer, name) else {
            return Ok(HashMap::new());
        };
        query += &format!(", {value}");
    }
    query += &format!(" FROM {}", layer.joined_tables());

    let mut rows = Vec::new();
    if !columns.is_empty() {
        layer
            .database
            .query_each(&query, &[], &mut |mut row| {
                let digest = Digest::of(json(&row[1..]).as_bytes());
                rows.push((digest, row.swap_remove(0)));
            })
            .await?;
    }
    Ok(number_equal_rows(rows, skips_duplicates))
}

/// Returns the expression for the text of a compared column, if the layer has it.
pub(super) fn column_text<D: OwnDatabase>(layer: &OwnLayer<'_, D>, name: &str) -> Option<String> {
    let name = if name == GEOMETRY {
        &layer.layout.geometry
    } else {
        name
    };
    if !layer.columns.has(name) {
        return None;
    }

    let mut value = format!("held.{}", quoted(name));
    if D::DIALECT == Dialect::Sqlite {
        // An integer stays the same in a column of doubles.
        value = format!(
            "iif(typeof({value}) = 'real' AND {value} = CAST({value} AS INTEGER), CAST({value} AS INTEGER), {value})"
        );
    }
    // The `=` tells an empty text from a null.
    Some(format!("'=' || {}", as_text(D::DIALECT, &value)))
}

/// Returns the digests of the geometry and of the attributes in `columns`, for each pulled row
/// whose id is an integer. A digest that several rows share is left out.
pub(super) async fn read_fingerprints<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    columns: &[String],
    scope: &FeatureScope,
) -> Result<FingerprintedRows, Fault> {
    let attributes = columns
        .iter()
        .map(String::as_str)
        .filter(|name| *name != GEOMETRY);
    // Each row has the id, the digest, the geometry, and then the attributes.
    let mut query = format!("SELECT {}, CAST(notes.digest AS TEXT)", layer.id());
    for name in [GEOMETRY].into_iter().chain(attributes) {
        let is_compared = columns.iter().any(|other| other == name);
        let value = if is_compared {
            column_text(layer, name)
        } else {
            None
        };
        query += &format!(", {}", value.as_deref().unwrap_or("''"));
    }
    query += &format!(" FROM {}", layer.joined_tables());

    let mut rows = FingerprintedRows::new();
    layer
        .database
        .query_each(&query, &[], &mut |row| {
            if let Some(id) = RowNumber::parse(&row[0])
                && let Ok(digest) = row[1].parse::<i64>()
            {
                // XOR removes the layer's salt, which gives the digest that the release has.
                let digest = Some(digest ^ scope.salt);
                let fingerprints = fingerprints::fingerprint_row(&row[3..], &row[2]);
                rows.insert(id, FingerprintedRow::new(digest, fingerprints));
            }
        })
        .await?;
    fingerprints::drop_shared(&mut rows);
    Ok(rows)
}

/// Returns the likeness `DIGEST ORDINAL/COUNT` for each id, which tells rows with equal digests
/// apart. Shorter ids sort first, as numbers do.
fn number_equal_rows(
    mut rows: Vec<(Digest, String)>,
    skips_duplicates: bool,
) -> HashMap<String, String> {
    rows.sort_unstable_by(|a, b| (a.0, a.1.len(), &a.1).cmp(&(b.0, b.1.len(), &b.1)));

    let mut likenesses = HashMap::new();
    for equal in rows.chunk_by(|a, b| a.0 == b.0) {
        if skips_duplicates && equal.len() > 1 {
            continue;
        }
        for (ordinal, (digest, id)) in equal.iter().enumerate() {
            let digest = &digest.to_string()[..32];
            likenesses.insert(id.clone(), format!("{digest} {ordinal}/{}", equal.len()));
        }
    }
    likenesses
}

#[cfg(test)]
mod tests {
    use super::*;

    fn equal_rows(ids: &[&str], skips_duplicates: bool) -> HashMap<String, String> {
        number_equal_rows(
            ids.iter()
                .map(|id| (Digest::of(b"row"), (*id).to_owned()))
                .collect(),
            skips_duplicates,
        )
    }

    #[test]
    fn equal_rows_are_told_apart_by_their_order_while_their_number_stays() {
        let before = equal_rows(&["10", "9"], false);
        assert_eq!(before["10"], equal_rows(&["8", "9"], false)["9"]);
        assert_ne!(before["9"], equal_rows(&["9"], false)["9"]);
        assert!(equal_rows(&["8", "9"], true).is_empty());
    }
}
