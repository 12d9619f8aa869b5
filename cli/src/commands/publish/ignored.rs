//! Warns of the options of `geoclaim publish` that have no effect on its input. A listener refuses them.

use geoclaim::{EventOrder, Source};
use geoclaim_producer::source::{is_address, is_database};

use super::PublishArgs;
use crate::{failure::Failure, invocation, output};

/// Warns of each such option on the command line. Variables and settings files serve many commands,
/// so theirs do not count.
pub(super) fn warn(args: &PublishArgs, sources: &[Source]) -> Result<(), Failure> {
    let options = args.input.read_options()?;
    let names = args.input.files.iter().filter_map(|file| file.to_str());
    let has_name = |part| {
        sources
            .iter()
            .any(|source| source.name().to_lowercase().contains(part))
    };
    let has_csv = || sources.iter().any(|source| source.is_csv(&options));
    let has_database = names.clone().any(is_database);
    let is_topic = args.from.topic().is_some();
    let is_listener = args.listen.address().is_some();

    for argument in invocation::arguments() {
        let argument = argument.to_string_lossy();
        let option = argument.split('=').next().unwrap_or_default();
        let (has_effect, need) = match option {
            "--input-layer" | "--layer" => (
                has_database || has_name(".zip") || sources.iter().any(Source::is_layer),
                "a database, or a file with layers",
            ),
            "--geometry-columns" => (
                has_database || has_csv() || is_topic,
                "a CSV file, a database or --from",
            ),
            "--input-encoding" => (
                sources.iter().any(Source::is_text) || has_name(".shp") || has_name(".zip"),
                "a file of CSV or GeoJSON, or a Shapefile",
            ),
            "--decimal-mark" | "--text-columns" => (has_csv(), "a CSV file"),
            "--input-region" | "--input-endpoint" => (
                names.clone().any(|name| name.starts_with("s3://")),
                "input files in S3",
            ),
            "--max-download" | "--accept-page" => {
                (names.clone().any(is_address), "a URL as the input")
            }
            "--sql" | "--accept-row-security" => (has_database, "a database as the input"),
            "--bbox" | "--resend" | "--max-delete" => {
                (!sources.is_empty(), "a file or a table as the input")
            }
            "--from-group"
            | "--from-transactional-id"
            | "--until-end"
            | "--exit-at-end"
            | "-e"
            | "--allow-url"
            | "--id-prefix" => (is_topic, "--from"),
            "--version-property"
            | "--event-id-property"
            | "--time-property"
            | "--id"
            | "--id-property"
            | "--id-columns"
            | "--columns"
            | "--drop-columns"
            | "--all-columns"
            | "--as"
            | "--crs"
            | "--ignore-crs"
            | "--long-edges" => (
                is_topic || is_listener || !sources.is_empty(),
                "features as the input",
            ),
            "--listen-timeout" | "--listen-token-file" | "--listen-without-token" => {
                (is_listener, "--listen")
            }
            "--order" => (
                !is_listener || args.events.order == EventOrder::Feature,
                "an input with one order",
            ),
            "--interval" => (args.follow.follow, "--follow"),
            "--partitions" => (args.create_topic, "--create-topic"),
            _ => continue,
        };

        if !has_effect && is_listener {
            return Err(Failure::misuse(message!(
                "cannot use {option} with --listen: it needs {need}; hint: leave it out"
            )));
        }
        if !has_effect {
            output::warning(&format!("{option} has no effect: it needs {need}"));
        }
    }
    Ok(())
}
