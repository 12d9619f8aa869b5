//! Finds the programs and data that `tests/setup` has installed.
//!
//! `tests/setup` uses the same layout:
//!
//! - `kafka-VERSION/*.jar`, and `first.checkpoint` beside them
//! - `debezium/*.jar`, `large-messages/*.jar`
//! - `azurite-VERSION/`, `playwright-core-VERSION/`, `axe-core-VERSION/`
//! - `venv/`: a Python environment with SeaweedFS, fake-gcs-server and maturin
//! - `minio/`, `prometheus/`
//! - `data/NAME-VERSION/`
//!
//! This module never changes the cache. Every folder except `venv` exists only when it is complete.

use std::env;
use std::path::{Path, PathBuf};

use super::Unavailable;

/// The Maven file that fetches the broker. Only this file states the broker's version.
const POM: &str = include_str!("../../runner/kafka/pom.xml");

/// Returns the cache folder, which may not exist.
///
/// The folder is `$GEOCLAIM_CACHE`, else `$XDG_CACHE_HOME/geoclaim`, else `$HOME/.cache/geoclaim`.
/// If none of these variables is set, it is a folder next to the temporary files.
pub fn dir() -> PathBuf {
    let named = |variable| {
        env::var_os(variable)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    named("GEOCLAIM_CACHE")
        .or_else(|| named("XDG_CACHE_HOME").map(|folder| folder.join("geoclaim")))
        .or_else(|| named("HOME").map(|folder| folder.join(".cache/geoclaim")))
        .unwrap_or_else(|| env::temp_dir().join("geoclaim-cache"))
}

/// Returns the version of the broker under test, such as `4.4.0`.
pub fn kafka_version() -> &'static str {
    let after = POM
        .split_once("<kafka.version>")
        .map_or("", |(_, after)| after);
    after
        .split_once('<')
        .map_or("", |(version, _)| version.trim())
}

/// Returns the folder with the broker's jars.
///
/// # Errors
///
/// If `tests/setup` has not installed them.
pub fn kafka_jars() -> Result<PathBuf, Unavailable> {
    let folder = dir().join(format!("kafka-{}", kafka_version()));
    installed(folder, "Kafka's jars")
}

/// Returns the folder with the jars that `tests/interop/NAME/pom.xml` names.
///
/// # Errors
///
/// If `tests/setup` has not installed them.
pub fn interop_jars(name: &str) -> Result<PathBuf, Unavailable> {
    installed(dir().join(name), name)
}

/// Returns the Python with pygeoapi.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn pygeoapi() -> Result<PathBuf, Unavailable> {
    let marker = installed(dir().join("pygeoapi/.complete"), "pygeoapi")?;
    Ok(marker.with_file_name("bin").join("python"))
}

/// Returns the `java` program in `$JAVA_HOME`, else the one on the search path.
///
/// # Errors
///
/// If there is no `java`.
pub fn java() -> Result<PathBuf, Unavailable> {
    let home = env::var_os("JAVA_HOME").map(|home| Path::new(&home).join("bin/java"));
    if let Some(java) = home.filter(|java| java.is_file()) {
        return Ok(java);
    }
    let search = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&search)
        .map(|folder| folder.join("java"))
        .find(|java| java.is_file())
        .ok_or_else(|| Unavailable("java not found; install Java 25 or newer".into()))
}

/// As [`java`], for programs that run from their sources.
///
/// # Errors
///
/// If there is no `java`, or no compiler beside it.
pub fn java_with_compiler() -> Result<PathBuf, Unavailable> {
    let java = java()?;
    if java.with_file_name("javac").is_file() {
        return Ok(java);
    }
    Err(Unavailable(
        "javac not found; install a JDK of Java 25 or newer".into(),
    ))
}

/// Returns the SeaweedFS program, `weed`.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn weed() -> Result<PathBuf, Unavailable> {
    installed(dir().join("venv/bin/weed"), "SeaweedFS")
}

/// Returns the program `maturin`, which packs the Python wheel.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn maturin() -> Result<PathBuf, Unavailable> {
    installed(dir().join("venv/bin/maturin"), "maturin")
}

/// Returns the Prometheus program.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn prometheus() -> Result<PathBuf, Unavailable> {
    installed(dir().join("prometheus/usr/bin/prometheus"), "Prometheus")
}

/// Returns the fake-gcs-server program, which a Python package contains.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn fake_gcs_server() -> Result<PathBuf, Unavailable> {
    installed(dir().join("venv/bin/fake-gcs-server"), "fake-gcs-server")
}

/// Returns the script of Azurite's blob service, for Node.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn azurite() -> Result<PathBuf, Unavailable> {
    installed(
        dir().join("azurite-3.38.0/node_modules/.bin/azurite-blob"),
        "Azurite",
    )
}

/// Returns the folder of `playwright-core`, which controls the browser `/usr/bin/chromium`.
///
/// # Errors
///
/// If `playwright-core` or the browser is not installed. `tests/setup` installs both.
pub fn playwright() -> Result<PathBuf, Unavailable> {
    installed(PathBuf::from("/usr/bin/chromium"), "Chromium")?;
    let package = "playwright-core-1.66.1/node_modules/playwright-core";
    installed(dir().join(package), "playwright-core")
}

/// Returns the folder of `axe-core`, which finds accessibility problems in web pages.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn axe() -> Result<PathBuf, Unavailable> {
    installed(
        dir().join("axe-core-4.14.2/node_modules/axe-core"),
        "axe-core",
    )
}

/// Returns the Python interpreter with `confluent_kafka`, for the programs in `tests/interop`.
///
/// # Errors
///
/// If `tests/setup` has not installed it.
pub fn python() -> Result<PathBuf, Unavailable> {
    installed(dir().join("venv/.tables"), "the Python environment")?;
    installed(dir().join("venv/.peers"), "the Python environment")?;
    Ok(dir().join("venv/bin/python"))
}

/// Returns `path` if it exists, else an error that names `what`.
pub(super) fn installed(path: PathBuf, what: &str) -> Result<PathBuf, Unavailable> {
    if path.exists() {
        return Ok(path);
    }
    let path = path.display();
    Err(Unavailable(format!(
        "{what}: {path} is missing; run tests/run, which installs it"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_from_the_pom() {
        let numbers = kafka_version()
            .split('.')
            .filter(|part| part.parse::<u32>().is_ok());
        assert_eq!(numbers.count(), 3, "{:?}", kafka_version());
    }

    #[test]
    fn what_is_missing_says_how_to_get_it() {
        let missing = installed("/nowhere".into(), "weed").map_err(|reason| reason.to_string());
        let text = "weed: /nowhere is missing; run tests/run, which installs it";
        assert_eq!(missing, Err(text.to_owned()));
    }
}
