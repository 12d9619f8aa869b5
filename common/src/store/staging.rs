//! Staging files (`NAME#N`) that killed writes leave in a local store. `object_store` does not list them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use crate::Timestamp;

/// Returns the staging files below a folder whose modification time is old, each with its size in bytes.
/// Does not follow links. Blocks.
pub fn staging_files(
    folder: &Path,
    is_old: &dyn Fn(Timestamp) -> bool,
) -> io::Result<Vec<(PathBuf, u64)>> {
    let is_gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let mut files = Vec::new();
    let entries = match fs::read_dir(folder) {
        Err(error) if is_gone(&error) => return Ok(files),
        entries => entries?,
    };

    for entry in entries {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            files.extend(staging_files(&entry.path(), is_old)?);
        } else if kind.is_file() && is_staging(&entry.file_name().to_string_lossy()) {
            let metadata = match entry.metadata() {
                // The write has ended meanwhile.
                Err(error) if is_gone(&error) => continue,
                metadata => metadata?,
            };
            let since_epoch = metadata
                .modified()?
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            let millis = since_epoch.as_millis().try_into().unwrap_or(i64::MAX);
            if is_old(Timestamp::from_millis(millis)) {
                files.push((entry.path(), metadata.len()));
            }
        }
    }
    Ok(files)
}

fn is_staging(name: &str) -> bool {
    name.rsplit_once('#').is_some_and(|(_, number)| {
        !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_staging_files_are_taken_for_such() {
        for (name, expected) in [
            ("ab.json#1", true),
            ("ab.json#23", true),
            ("ab.json", false),
            ("a#b.json", false),
            ("ab.json#", false),
        ] {
            assert_eq!(is_staging(name), expected, "{name}");
        }
    }
}
