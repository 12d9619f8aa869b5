//! Types of columns that are known before their values: from the user, the release before, or a `.csvt` file.

use std::{borrow::Cow, fs, path::Path};

/// What is known about a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeclaredType {
    Text,
    Real,
    Boolean,
    /// A date or a timestamp, which GDAL writes with slashes.
    Time,
}

/// Returns the type of each column by the file that GDAL writes beside a CSV file; none without that file.
pub(super) fn beside(file: &str) -> Vec<Option<DeclaredType>> {
    let path = Path::new(file.strip_suffix(".gz").unwrap_or(file));
    let is_csv = path
        .extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("csv"));
    let types = ["csvt", "CSVT"]
        .into_iter()
        .map(|end| path.with_extension(end));
    let mut types = types.filter(|it| is_csv && it.is_file());
    let text = types
        .find_map(|it| fs::read_to_string(it).ok())
        .unwrap_or_default();
    let line = text.trim_start_matches('\u{feff}').lines().next();
    line.iter()
        .flat_map(|it| it.split([',', ';', '\t']))
        .map(named)
        .collect()
}

fn named(name: &str) -> Option<DeclaredType> {
    let name = name.trim().trim_matches('"').to_ascii_lowercase();
    match name.split('(').next()?.trim() {
        "integer" if name.contains("boolean") => Some(DeclaredType::Boolean),
        "string" => Some(DeclaredType::Text),
        "real" => Some(DeclaredType::Real),
        "date" | "datetime" => Some(DeclaredType::Time),
        _ => None,
    }
}

/// Returns a time of GDAL as RFC 3339 has it.
pub(super) fn usual_time(text: &str) -> Cow<'_, str> {
    let usual = text.trim().replacen('/', "-", 2).replacen(' ', "T", 1);
    match geoclaim_common::table::parse_time(&usual) {
        Some(_) => usual.into(),
        None => text.into(),
    }
}
