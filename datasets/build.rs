//! Makes a digest of the code that turns an input into a release. A push reads an unchanged URL again if it
//! differs, because builds from Git share one version. A package of a registry lacks the other crates, but has a version
//! of its own.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::Path,
};

const OWN_CODE: [&str; 2] = ["src/push", "src/release"];

const WORKSPACE_CODE: [&str; 5] = [
    "../Cargo.lock",
    "../common/src",
    "../geometry/src",
    "../sources/src",
    "../table/src",
];

fn add(path: &Path, digest: &mut DefaultHasher) -> io::Result<()> {
    if path.is_dir() {
        let mut entries = path.read_dir()?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            add(&entry.path(), digest)?;
        }
    } else {
        fs::read(path)?.hash(digest);
    }
    Ok(())
}

fn main() -> Result<(), String> {
    let mut names = OWN_CODE.to_vec();
    if Path::new("../Cargo.toml").exists() {
        names.extend(WORKSPACE_CODE);
    }

    let mut digest = DefaultHasher::new();
    for name in names {
        println!("cargo::rerun-if-changed={name}");
        add(Path::new(name), &mut digest).map_err(|error| {
            format!("cannot read {name}: {error}; hint: if that code has moved, change its path in datasets/build.rs")
        })?;
    }
    println!("cargo::rustc-env=READING_CODE={:016x}", digest.finish());
    Ok(())
}
