//! Makes a digest of the code that turns an input into a release. A push reads an unchanged URL again if it
//! differs, because builds from Git share one version. A package of a registry lacks the other crates, but has a version
//! of its own.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::Path,
};

const READING_CODE: [&str; 7] = [
    "../Cargo.lock",
    "../common/src",
    "../geometry/src",
    "../sources/src",
    "src/push",
    "src/release",
    "../table/src",
];

fn add(path: &Path, digest: &mut DefaultHasher) -> io::Result<()> {
    if path.is_file() {
        fs::read(path)?.hash(digest);
    } else if path.is_dir() {
        let mut entries = path.read_dir()?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            add(&entry.path(), digest)?;
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    let mut digest = DefaultHasher::new();
    for name in READING_CODE {
        let path = Path::new(name);
        if path.exists() {
            println!("cargo::rerun-if-changed={name}");
            add(path, &mut digest)?;
        }
    }
    println!("cargo::rustc-env=READING_CODE={:016x}", digest.finish());
    Ok(())
}
