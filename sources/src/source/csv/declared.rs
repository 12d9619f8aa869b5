//! What is known about a file before its values: the types of its columns, and its reference system.

use std::{borrow::Cow, fs, path::Path};

use geoclaim_geometry::system::ReferenceSystem;

use crate::read::{InputNotes, NoteKind};

/// What is known about a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeclaredType {
    Text,
    Real,
    Boolean,
    /// A date or a timestamp, which GDAL writes with slashes.
    Time,
}

/// Returns the text of the file with another extension beside a CSV file.
fn read_sidecar(file: &str, extension: &str) -> Option<String> {
    let path = Path::new(file.strip_suffix(".gz").unwrap_or(file));
    if !path.extension()?.eq_ignore_ascii_case("csv") {
        return None;
    }
    let candidates =
        [extension.to_owned(), extension.to_uppercase()].map(|suffix| path.with_extension(suffix));
    let bytes = candidates
        .iter()
        .filter(|candidate| candidate.is_file())
        .find_map(|candidate| fs::read(candidate).ok())?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the CRS in the `.prj` file beside a CSV file. If that has neither WKT nor a code, warns
/// and returns `None`.
pub(super) fn read_prj_file(file: &str, notes: &InputNotes) -> Option<ReferenceSystem> {
    let crs = ReferenceSystem::parse(read_sidecar(file, "prj")?.trim_start_matches('\u{feff}'));
    if crs.wkt().is_none() && crs.authority().is_none() {
        notes.add(
            NoteKind::UndefinedSystem,
            message!("the .prj file of {file} has no WKT, so it is ignored"),
        );
        return None;
    }
    Some(crs)
}

/// Returns the type of each column by the `.csvt` file that GDAL writes beside a CSV file. Without
/// that file, the list is empty.
pub(super) fn read_csvt_file(file: &str) -> Vec<Option<DeclaredType>> {
    let text = read_sidecar(file, "csvt").unwrap_or_default();
    let line = text.trim_start_matches('\u{feff}').lines().next();
    line.iter()
        .flat_map(|line| line.split([',', ';', '\t']))
        .map(parse_csvt_type)
        .collect()
}

fn parse_csvt_type(name: &str) -> Option<DeclaredType> {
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
pub(super) fn rfc3339_time(text: &str) -> Cow<'_, str> {
    let converted = text.trim().replacen('/', "-", 2).replacen(' ', "T", 1);
    match geoclaim_common::values::parse_time(&converted) {
        Some(_) => converted.into(),
        None => text.into(),
    }
}
