//! Staging files (`NAME#N`) that killed writes leave in a local store. `object_store` does not list them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use crate::Timestamp;

/// Returns the staging files below a folder whose time of change is old, each with its size in bytes.
/// Does not follow links. Blocks.
#[doc(hidden)]
pub fn staging_files(
    folder: &Path,
    is_old: &dyn Fn(Timestamp) -> bool,
) -> io::Result<Vec<(PathBuf, u64)>> {
    let is_gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let mut found = Vec::new();
    let entries = match fs::read_dir(folder) {
        Err(error) if is_gone(&error) => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            found.extend(staging_files(&entry.path(), is_old)?);
        } else if kind.is_file() && is_staging(&entry.file_name().to_string_lossy()) {
            let meta = match entry.metadata() {
                // The write has ended meanwhile.
                Err(error) if is_gone(&error) => continue,
                meta => meta?,
            };
            let since = meta
                .modified()?
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            if is_old(Timestamp::from_millis(
                since.as_millis().try_into().unwrap_or(i64::MAX),
            )) {
                found.push((entry.path(), meta.len()));
            }
        }
    }
    Ok(found)
}

fn is_staging(name: &str) -> bool {
    let number = name.rsplit_once('#').map(|(_, number)| number);
    number.is_some_and(|number| {
        !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_staging_files_are_taken_for_such() {
        for (name, is) in [
            ("ab.json#1", true),
            ("ab.json#23", true),
            ("ab.json", false),
            ("a#b.json", false),
            ("ab.json#", false),
        ] {
            assert_eq!(is_staging(name), is, "{name}");
        }
    }
}
