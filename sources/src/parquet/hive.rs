//! Reads the columns that a partitioned dataset has in its paths, as in `canton=ZH/0.parquet`.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::{
    path_columns::PathColumns,
    read::{InputNotes, NoteKind},
};

/// Values that Hive, Spark and DuckDB write for null.
const NULL: [&str; 2] = ["__HIVE_DEFAULT_PARTITION__", "NULL"];

/// Returns what the folders of a dataset with these files stand for.
pub(crate) fn of_dataset(paths: &[&str]) -> PathColumns {
    let folders = |path: &str| Vec::from_iter(path.rsplit('/').skip(1).map(str::to_owned));
    let is_dated = |folder: &String| {
        let value = folder.split_once('=').unwrap_or_default().1;
        value.contains(|it: char| it.is_ascii_digit())
            && paths.iter().all(|path| folders(path).contains(folder))
    };
    PathColumns {
        are_ignored: false,
        texts: text_keys(paths.iter().copied()).into(),
        shared: paths
            .first()
            .and_then(|path| folders(path).into_iter().find(is_dated)),
    }
}

/// Returns the properties that the path of a file gives.
pub(super) fn columns(path: &str, rule: &PathColumns, notes: &InputNotes) -> Map<String, Value> {
    if rule.are_ignored {
        return Map::new();
    }
    if let Some(folder) = &rule.shared {
        notes.add(NoteKind::SharedFolder, folder);
    }
    keys(path, &rule.texts)
}

/// Returns the keys that are text in one of the paths, and so in all.
fn text_keys<'a>(paths: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let keys = paths.flat_map(|path| keys(path, &BTreeSet::new()));
    keys.filter(|(_, value)| value.is_string())
        .map(|(name, _)| name)
        .collect()
}

/// Returns the value of each `NAME=value` among the folders of a path. Those of `text_keys` are no numbers.
fn keys(path: &str, text_keys: &BTreeSet<String>) -> Map<String, Value> {
    let folders = path.rsplit_once('/').map_or("", |(folders, _)| folders);
    let pairs = folders
        .split('/')
        .filter_map(|folder| folder.split_once('='));
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let key = |(name, value)| {
        let text = decoded(value);
        // A code such as 007 stays text.
        let number = text
            .parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == text && !text_keys.contains(&decoded(name)));
        let value = match NULL.contains(&value) {
            true => Value::Null,
            false => number.map_or(text.into(), Into::into),
        };
        (decoded(name), value)
    };
    pairs
        .filter(|(name, _)| !name.is_empty())
        .map(key)
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_folders_are_keys() {
        let path = "data/year=2026/zip=007/name=a%2Fb/none=__HIVE_DEFAULT_PARTITION__/x=1.parquet";
        let expected = json!({"year": 2026, "zip": "007", "name": "a/b", "none": null});
        assert_eq!(json!(super::keys(path, &Default::default())), expected);
    }
}
