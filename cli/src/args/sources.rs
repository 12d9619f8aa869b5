//! Input files of a command. For a file in a bucket that cannot be read, the error shows the command that
//! downloads it.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use geoclaim::{FileOptions, Source};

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
        return Err(Failure::misuse(
            "cannot read features: no file is named; hint: name a GeoJSON file, or - for standard input",
        ));
    }
    if files.is_empty() {
        return sources_of(Path::new("-"), options, open);
    }
    let each = files.iter().map(|file| sources_of(file, options, open));
    let each = each.collect::<Result<Vec<_>, _>>()?;
    Ok(Source::of_one_dataset(each.into_iter().flatten().collect()))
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
    let cannot = |why: &str| {
        let name = crate::output::printable(&url);
        Err(Failure::misuse(format!("cannot read {name}: {why}")))
    };
    let is_binary = [".parquet", ".gpkg", ".zip", ".fgb"]
        .iter()
        .any(|end| url.ends_with(end));
    match download(&url) {
        Some(command) if is_binary => {
            let name = shell_word(file.file_name().unwrap_or_default().as_ref());
            cannot(&format!(
                "this format cannot be read from a URL; hint: download it first:\n  {command} > {name}"
            ))
        }
        Some(command) => cannot(&format!(
            "it is a URL; hint: pipe it:\n  {command} | {}",
            with_stdin(file)
        )),
        None if url != "-" => Ok(open(file, options)?),
        None if options.within.is_some() => {
            cannot("a box selects only from GeoParquet files; hint: leave it out (--bbox)")
        }
        None if options.sql.is_some() => {
            cannot("a query reads only from a database; hint: name one (--sql)")
        }
        None => Ok(vec![Source::stdin_with(options)]),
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
        let command = |url: &str| download(url).unwrap();
        assert_eq!(command("gs://b/k&l"), "gcloud storage cat 'gs://b/k&l'");
        assert_eq!(download("https://a.example/x.geojson"), None);
        assert_eq!(command("s3://b/k.geojson"), "aws s3 cp s3://b/k.geojson -");
        assert_eq!(download("data/x.geojson"), None);
    }
}
