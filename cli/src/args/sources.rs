//! Input files of a command. For an input that cannot be read, the error shows the command that
//! converts it.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use geoclaim::{
    Source,
    geometry::Bbox,
    producer::{
        publish::is_compressed,
        read::{file_start as start, other_format},
    },
};

use crate::{failure::Failure, output::shell_word};

/// Error for an option that this input does not have.
const NO_BOX: &str = "cannot use --bbox: it is only for GeoParquet files; leave it out";

/// Programs that write the content of a URL to standard output.
const DOWNLOADS: [(&str, &str, &str); 5] = [
    ("https://", "curl -fsSL ", ""),
    ("http://", "curl -fsSL ", ""),
    ("s3://", "aws s3 cp ", " -"),
    ("gs://", "gcloud storage cat ", ""),
    ("az://", "az storage blob download --blob-url ", ""),
];

/// Returns the named sources. Without names it returns standard input, unless that is a terminal.
///
/// Of GeoParquet files, only the features `within` a box are read.
pub(crate) fn sources(files: &[PathBuf], within: Option<Bbox>) -> Result<Vec<Source>, Failure> {
    if files.is_empty() && std::io::stdin().is_terminal() {
        return Err(Failure::misuse(
            "cannot read features: no file is named; name a GeoJSON file, or - for standard input",
        ));
    }
    if files.is_empty() {
        return source(Path::new("-"), within).map(|source| vec![source]);
    }
    let mut sources = Vec::with_capacity(files.len());
    for file in files {
        match remote_parquet(file, within)? {
            Some(found) => sources.extend(found),
            None => sources.push(source(file, within)?),
        }
    }
    Ok(sources)
}

/// Returns the GeoParquet files behind a URL; `None` for another name.
fn remote_parquet(file: &Path, within: Option<Bbox>) -> Result<Option<Vec<Source>>, Failure> {
    let url = file.to_string_lossy();
    let is_store = ["s3://", "gs://", "az://"]
        .iter()
        .any(|scheme| url.starts_with(scheme));
    if !is_store || !url.ends_with(".parquet") {
        return Ok(None);
    }
    #[cfg(not(feature = "parquet"))]
    return without_parquet(within);
    #[cfg(feature = "parquet")]
    Ok(Some(tokio::task::block_in_place(|| {
        tokio::runtime::Handle::current().block_on(Source::remote_parquet(&url, within))
    })?))
}

/// Returns the error of a program that cannot read GeoParquet.
#[cfg(not(feature = "parquet"))]
fn without_parquet<T>(_within: Option<Bbox>) -> Result<T, Failure> {
    Err(Failure::without_feature("read GeoParquet", "parquet"))
}

fn source(file: &Path, within: Option<Bbox>) -> Result<Source, Failure> {
    if file.as_os_str() == "-" {
        return match within {
            None => Ok(Source::stdin()),
            Some(_) => Err(Failure::misuse(NO_BOX)),
        };
    }
    let cannot = |why: &str| {
        let name = crate::output::printable(&file.to_string_lossy());
        Err(Failure::misuse(format!("cannot read {name}: {why}")))
    };
    let url = file.to_string_lossy();
    if url.contains("://") && url.ends_with(".parquet") {
        let url = shell_word(file);
        return cannot(&format!(
            "GeoParquet cannot be read from this URL; download it first:\n  curl -fLO {url}"
        ));
    }
    if let Some(command) = download(&url) {
        return cannot(&format!(
            "it is a URL; pipe it:\n  {command} | {}",
            with_stdin(file)
        ));
    }
    if file.is_dir() {
        return cannot("it is a directory; name its files");
    }
    if !file.exists() {
        return cannot("no such file; check the path");
    }
    let format = start(file).as_deref().and_then(other_format);
    if format == Some("Parquet file") {
        #[cfg(not(feature = "parquet"))]
        return without_parquet(within);
        #[cfg(feature = "parquet")]
        return Ok(Source::parquet(file, within));
    }
    if within.is_some() {
        return Err(Failure::misuse(NO_BOX));
    }
    match format {
        Some(format) => cannot(&format!(
            "it is a {format}; convert it on the way:\n  {} | {}",
            conversion(file, format),
            with_stdin(file)
        )),
        None => Ok(Source::file(file)),
    }
}

/// Returns the error for a file that is not GeoJSON, if the command cannot read standard input.
pub(crate) fn check_geojson(file: &Path) -> Result<(), Failure> {
    match start(file).as_deref().and_then(other_format) {
        Some(format) => Err(Failure::misuse(format!(
            "cannot read {}: it is a {format}; convert it first:\n  ogr2ogr data.geojson {}",
            crate::output::printable(&file.to_string_lossy()),
            shell_word(file)
        ))),
        None => Ok(()),
    }
}

/// Returns the command that converts a file to GeoJSON and writes it to standard output.
fn conversion(file: &Path, format: &str) -> String {
    let path = shell_word(file);
    let archive = if format == "ZIP archive" {
        "/vsizip/"
    } else {
        ""
    };
    format!("ogr2ogr -f GeoJSONSeq /vsistdout/ {archive}{path}")
}

/// Returns the present command with standard input in place of the file. Leaves out properties of
/// Kafka, which can be passwords.
fn with_stdin(file: &Path) -> String {
    let mut command = "geoclaim".to_owned();
    let mut arguments = std::env::args_os().skip(1);
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy();
        if text.starts_with("-X") {
            if text == "-X" {
                arguments.next();
            }
            command += " -X …";
            continue;
        }
        command.push(' ');
        command += &match argument == file {
            true => "-".to_owned(),
            false => shell_word(argument.as_ref()),
        };
    }
    // ogr2ogr writes no ids.
    if !command.contains(" --id") {
        command += " --id-property NAME";
    }
    command
}

/// Returns the command that downloads a URL; `None` for a path.
fn download(text: &str) -> Option<String> {
    let (_, program, rest) = DOWNLOADS
        .iter()
        .find(|(scheme, ..)| text.starts_with(scheme))?;
    Some(format!("{program}{}{rest}", shell_word(Path::new(text))))
}

/// Returns the total size of the files; `None` if one of them is compressed or not a regular file.
pub(crate) fn total_bytes(files: &[PathBuf]) -> Option<u64> {
    let size = |file: &PathBuf| {
        let is_plain = !is_compressed(&start(file)?);
        is_plain.then(|| std::fs::metadata(file).ok().map(|meta| meta.len()))?
    };
    let sizes: Option<Vec<u64>> = files.iter().map(size).collect();
    sizes
        .filter(|sizes| !sizes.is_empty())
        .map(|sizes| sizes.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_url_has_the_command_that_downloads_it() {
        let command = |url: &str| download(url).unwrap();
        assert_eq!(
            command("https://a.example/x?y=1&z"),
            "curl -fsSL 'https://a.example/x?y=1&z'"
        );
        assert_eq!(command("s3://b/k.geojson"), "aws s3 cp s3://b/k.geojson -");
        assert_eq!(download("data/x.geojson"), None);
    }
}
