//! Input files of a command. For a file in a bucket that cannot be read, the error shows the command that
//! downloads it.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use geoclaim::{FileOptions, Source};
use geoclaim_common::Message;

use crate::{failure::Failure, output::shell_word};

/// Programs that write the content of a URL to standard output.
const DOWNLOADS: [(&str, &str, &str); 3] = [
    ("s3://", "aws s3 cp ", " -"),
    ("gs://", "gcloud storage cat ", ""),
    ("az://", "az storage blob download --blob-url ", ""),
];

/// Function that returns the sources of a path.
pub(super) type OpenPath = fn(&Path, &FileOptions) -> Result<Vec<Source>, geoclaim::Fault>;

/// Returns the named sources. Without names it returns standard input, unless that is a terminal.
pub(crate) fn sources(
    files: &[PathBuf],
    options: &FileOptions,
    open: OpenPath,
) -> Result<Vec<Source>, Failure> {
    if files.is_empty() && std::io::stdin().is_terminal() {
        return Err(Failure::misuse(message!(
            "cannot read features: no file is named; hint: name a GeoJSON file, or - for standard input"
        )));
    }
    if files.is_empty() {
        return sources_of(Path::new("-"), options, open);
    }

    let mut sources = Vec::new();
    for file in files {
        sources.extend(sources_of(file, options, open)?);
    }
    Ok(Source::of_one_dataset(sources))
}

fn sources_of(file: &Path, options: &FileOptions, open: OpenPath) -> Result<Vec<Source>, Failure> {
    let url = file.to_string_lossy();
    let is_store = ["s3://", "gs://", "az://"]
        .iter()
        .any(|scheme| url.starts_with(scheme));
    if is_store && (url.ends_with("parquet") || url.ends_with(['/', '*'])) {
        #[cfg(not(feature = "parquet"))]
        return Err(Failure::without_feature("read GeoParquet", "parquet"));
        #[cfg(feature = "parquet")]
        return Ok(tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(Source::remote_files(&url, options))
        })?);
    }

    let refuse = |cause: Message| {
        let name = crate::output::printable(&url);
        Err(Failure::misuse(message!("cannot read {name}: {cause}")))
    };
    if let Some(command) = download(&url) {
        return refuse(download_advice(file, &command));
    }
    if url != "-" {
        return Ok(open(file, options)?);
    }

    if options.within.is_some() {
        return refuse(message!(
            "a box selects only from GeoParquet files; hint: leave it out (--bbox)"
        ));
    }
    if options.sql.is_some() {
        return refuse(message!(
            "a query reads only from a database; hint: name one (--sql)"
        ));
    }
    Ok(vec![Source::stdin(options)])
}

/// Says why a file in a bucket cannot be read, and how to use the `command` that downloads it.
fn download_advice(file: &Path, command: &str) -> Message {
    let url = file.to_string_lossy();
    let is_binary = [".parquet", ".gpkg", ".zip", ".fgb"]
        .iter()
        .any(|extension| url.ends_with(extension));
    if is_binary {
        let name = shell_word(file.file_name().unwrap_or_default().as_ref());
        message!(
            "this format cannot be read from a URL; hint: download it first:\n  {command} > {name}"
        )
    } else {
        message!(
            "it is a URL; hint: pipe it:\n  {command} | {}",
            with_stdin(file)
        )
    }
}

/// Returns the present command with standard input in place of the file. Leaves out properties of
/// Kafka, which can be passwords.
fn with_stdin(file: &Path) -> String {
    let mut command = "geoclaim".to_owned();
    let mut arguments = crate::invocation::arguments().skip(1);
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
        command += &if argument == file {
            "-".to_owned()
        } else {
            shell_word(argument.as_ref())
        };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_url_has_the_command_that_downloads_it() {
        assert_eq!(
            download("gs://b/k&l").unwrap(),
            "gcloud storage cat 'gs://b/k&l'"
        );
        assert_eq!(download("https://a.example/x.geojson"), None);
        assert_eq!(
            download("s3://b/k.geojson").unwrap(),
            "aws s3 cp s3://b/k.geojson -"
        );
        assert_eq!(download("data/x.geojson"), None);
    }
}
