//! The exact forms of the keys that geoclaim writes. A store can also have the files of others, so each command
//! that deletes what it has listed asks here first.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{
    layout::{
        BODIES, CLOCKS, DAMAGED, FEATURE_LISTS, JOBS, LEASES, RELEASES, RUNS, SELF_TESTS, STATE,
        SWEEP, TOPICS,
    },
    staging::staging_files,
};
use crate::{Timestamp, key, patch};

/// Files with fixed names in the folder of a dataset.
const DATASET_NOTES: [&str; 9] = [
    "dataset",
    "latest.json",
    "settings.json",
    "source.json",
    "announced.json",
    "given-up.json",
    "summary.json",
    "latest-files.json",
    "index.html",
];

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length
        && text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether a text is a number from 1 on, without a sign or leading zeros.
fn is_count(text: &str) -> bool {
    is_digits(text) && !text.starts_with('0') && text.parse::<u64>().is_ok()
}

fn is_digest_with(name: &str, endings: &[&str]) -> bool {
    name.split_at_checked(64)
        .is_some_and(|(digest, ending)| is_hex(digest, 64) && endings.contains(&ending))
}

fn is_manifest(name: &str) -> bool {
    name.strip_suffix(".json").is_some_and(is_count)
}

/// `N-RANDOM/KIND-00000.parquet`
fn is_snapshot_part(folder: &str, name: &str) -> bool {
    let stem = name.strip_suffix(".parquet").unwrap_or_default();
    let part_number = stem
        .strip_prefix("features-")
        .or(stem.strip_prefix("index-"));
    folder
        .split_once('-')
        .is_some_and(|(number, random)| is_count(number) && is_hex(random, 12))
        && part_number.is_some_and(|digits| digits.len() >= 5 && is_digits(digits))
}

/// `NAME-N-DIGEST.EXTENSION`
fn is_download(name: &str) -> bool {
    let stem = name.strip_suffix(".parquet").or(name.strip_suffix(".gpkg"));
    let pieces: Vec<&str> = stem.unwrap_or_default().rsplitn(3, '-').collect();
    matches!(pieces[..], [digest, number, _] if is_hex(digest, 8) && is_count(number))
}

/// `DATASET.EXTENSION` or `DATASET.TABLE.parquet`, with underscores for the dots in the dataset
fn is_latest_download(dataset: &str, name: &str) -> bool {
    name.strip_prefix(&dataset.replace('.', "_"))
        .is_some_and(|rest| {
            rest == ".gpkg" || (rest.starts_with('.') && rest.ends_with(".parquet"))
        })
}

/// `TOKEN.KIND`
fn is_lease(name: &str) -> bool {
    name.split_once('.').is_some_and(|(token, kind)| {
        token.len() == 20 && is_digits(token) && ["claim", "beat", "end"].contains(&kind)
    })
}

/// Returns whether a key has exactly a form that geoclaim writes. The name of a listed topic is free, so it proves nothing.
pub fn is_own_key(key: &str) -> bool {
    let segments: Vec<&str> = key.split('/').collect();
    match segments[..] {
        [BODIES, ..] => key::parse(key).is_some() || patch::parse_key(key).is_some(),
        // The first snapshot of a new topic is empty, and has the number 0.
        [STATE, _, name] => name == "0.json" || is_manifest(name),
        [STATE, _, folder, name] => is_snapshot_part(folder, name),
        [RELEASES, _, name] => is_manifest(name) || DATASET_NOTES.contains(&name),
        [RELEASES, _, "files", name] => is_digest_with(name, &[".json", ".parquet"]),
        [RELEASES, _, "downloads", name] => is_download(name),
        [RELEASES, dataset, "latest", name] => is_latest_download(dataset, name),
        [RUNS, name] => is_digest_with(name, &["", ".open"]),
        [FEATURE_LISTS, name] | [SWEEP, "ignored", name] => is_hex(name, 64),
        [SWEEP, "boundary.json" | "plan"] | [SWEEP, "erasing", _] => true,
        [DAMAGED, name] => is_digest_with(name, &[".json", ".json.zst"]),
        [TOPICS, "state", name] => name
            .split_once(['=', ':'])
            .is_some_and(|(kind, digest)| kind == "output" && is_hex(digest, 64)),
        [LEASES, shard, job, name] => {
            is_hex(job, 64) && job.get(..2) == Some(shard) && is_lease(name)
        }
        [JOBS, shard, name] => {
            name.get(..2) == Some(shard) && is_digest_with(name, &[".geojson", ".refused.json"])
        }
        [CLOCKS | SELF_TESTS, name] => uuid::Uuid::try_parse(name)
            .is_ok_and(|uuid| uuid.get_version_num() == 7 && uuid.to_string() == name),
        _ => false,
    }
}

/// Returns whether a file below the directory of a store has [such a key](is_own_key), or is the staging file of one.
pub fn is_own_path(root: &Path, file: &Path) -> bool {
    let key = file
        .strip_prefix(root)
        .ok()
        .and_then(Path::to_str)
        .unwrap_or_default()
        .replace(std::path::is_separator, "/");
    // A staging file has the name of its key, followed by `#` and a number.
    let key = match key.rsplit_once('#') {
        Some((staged_key, number)) if is_count(number) => staged_key,
        _ => &key,
    };

    // Only a folder with the file `dataset` is that of a dataset.
    let segments: Vec<&str> = key.split('/').collect();
    if let [RELEASES, name, _, ..] = segments[..]
        && !root.join(RELEASES).join(name).join("dataset").is_file()
    {
        return false;
    }
    is_own_key(key)
}

/// Returns those [staging files](staging_files) in a folder of the store at `root` that geoclaim has written. Blocks.
///
/// # Errors
/// Returns the errors of the system.
pub fn own_staging_files(
    root: &Path,
    folder: &str,
    is_old: &dyn Fn(Timestamp) -> bool,
) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut files = staging_files(&root.join(folder), is_old)?;
    files.retain(|(file, _)| is_own_path(root, file));
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_under_a_similar_name_is_foreign() {
        let digest = "ab".repeat(32);
        for key in [
            format!("geom/ab/{digest}.json.zst"),
            format!("geom/ab/{digest}.{digest}.patch"),
            format!("releases/d/files/{digest}.parquet"),
            format!("leases/ab/{digest}/{:020}.claim", 1),
            format!("clock/{}", uuid::Uuid::now_v7()),
            "releases/d/7.json".to_owned(),
            "state/t/0.json".to_owned(),
            "state/t/1-32f14ffdc6d8/index-00000.parquet".to_owned(),
        ] {
            assert!(is_own_key(&key), "{key}");

            let (folder, name) = key.rsplit_once('/').unwrap();
            for other in [
                format!("{key}.bak"),
                format!("{folder}/0{name}"),
                format!("{folder}/+{name}"),
                format!("{folder}/old/{name}"),
            ] {
                assert!(!is_own_key(&other), "{other}");
            }
        }
    }
}
