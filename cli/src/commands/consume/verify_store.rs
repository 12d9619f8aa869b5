//! `geoclaim verify` of a dataset, without a copy.

use std::{collections::BTreeSet, path::Path, process::ExitCode};

use geoclaim::{CheckedDataset, Connection, DatasetCheck, FileRemedy, sink::SinkUrl};
use geoclaim_common::text::ranges;

use super::ConsumeArgs;
use crate::{
    args::Given as _,
    failure::{Failure, status},
    invocation::has_address,
    output::{self, progress::ProgressLine},
    settings_file::env::is_typed,
};

/// Returns whether the options name a dataset and no copy. A copy can also come from the environment or a settings
/// file, or be the default one.
pub(super) fn is_meant(args: &ConsumeArgs, is_asked: bool) -> bool {
    if is_typed("--sink") || is_typed("--output") || is_typed("--aoi") {
        return false;
    }
    let lacks_copy = matches!(&args.sink, SinkUrl::GeoPackage(file) if file == "geoclaim.gpkg" && !Path::new(file).exists());
    let names_dataset = args.connection.given_topic().is_some()
        && args.connection.optional_store().is_some()
        && args.areas.value().is_none();
    is_asked || (lacks_copy && (has_address() || names_dataset))
}

pub(super) async fn run(
    args: &ConsumeArgs,
    repairs: bool,
    gives_up: bool,
) -> Result<ExitCode, Failure> {
    if args.connection.names_tables() {
        return Err(Failure::misuse(message!(
            "cannot verify a template without a copy: only a dataset has files to check; hint: give the --aoi and the --sink of its consumer, or audit its topics"
        )));
    }

    let store = args.connection.store()?;
    let job = Connection::dataset(&store, args.connection.topic()?)
        .on_notice(output::notice)
        .verify_dataset()
        .when(repairs, DatasetCheck::repair)
        .when(gives_up, DatasetCheck::give_up_damaged);
    let checked = ProgressLine::of_state(job.progress(), job).await?;

    if args.report.is_json() {
        output::json(&checked)?;
    } else {
        print(&checked);
        let remedies: BTreeSet<_> = checked.damaged.iter().map(|file| file.remedy).collect();
        for remedy in remedies {
            output::line(&advice(remedy, &checked, &store));
        }
    }
    Ok(status(!checked.is_sound))
}

fn print(checked: &CheckedDataset) {
    for path in &checked.repaired {
        output::line(&format!("settled: {}", output::one_line(path)));
    }
    output::line(&format!(
        "the dataset {} is {}: {} checked",
        checked.topic,
        output::strong(if checked.is_sound { "sound" } else { "damaged" }),
        output::counted(checked.files, "file", "files")
    ));

    for file in &checked.damaged {
        output::line(&output::one_line(&match &*ranges(&file.releases) {
            "" => file.to_string(),
            releases => format!("{file}; releases that need it: {releases}"),
        }));
    }

    for (label, numbers) in [
        ("sound releases", &checked.sound_releases),
        ("releases given up", &checked.given_up),
    ] {
        if !numbers.is_empty() {
            output::line(&format!("{label}: {}", ranges(numbers)));
        }
    }
    for warning in &checked.warnings {
        output::warning(&warning.sentence());
    }
}

fn advice(remedy: FileRemedy, checked: &CheckedDataset, store: &str) -> String {
    match remedy {
        FileRemedy::Repair => {
            let step = verify_step(store, &checked.topic, "--no-copy --repair");
            format!("to repair without any loss, {step}")
        }
        FileRemedy::SetRetention => "restore the settings from a backup, or repeat the push with --keep-releases forever or a shorter time, and with its pages and downloads".to_owned(),
        FileRemedy::Resend => {
            let rollback = match checked.sound_releases.last() {
                Some(release) => format!(", or roll back to release {release}"),
                None => String::new(),
            };
            format!("the latest release is damaged: restore its files from a backup, or repeat the push with --resend{rollback}; then verify again")
        }
        _ => {
            let step = verify_step(store, &checked.topic, "--give-up-damaged");
            format!("restore the files of the earlier releases from a backup; to do without these releases, {step}")
        }
    }
}

/// Says how to verify a dataset with an option that writes, which a web server does not allow.
fn verify_step(store: &str, dataset: &str, option: &str) -> String {
    if store.starts_with("http://") || store.starts_with("https://") {
        return format!("let the publisher verify the directory or bucket with {option}");
    }
    let url = format!("{}/releases/{dataset}/", store.trim_end_matches('/'));
    format!(
        "run `geoclaim verify {} {option}`",
        output::shell_word(url.as_ref())
    )
}
