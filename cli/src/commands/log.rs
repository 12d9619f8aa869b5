//! `geoclaim log`.

// Without GeoParquet, the command keeps its options, but only reports the missing feature.
#![cfg_attr(not(feature = "parquet"), allow(dead_code, unused_imports))]

use std::process::ExitCode;

use clap::Args;
use geoclaim::ReadJob;
#[cfg(feature = "parquet")]
use geoclaim::{FeatureLog, FeatureVersion, VersionChange};

use crate::{
    args::{ConnectionArgs, Given as _, ReportArgs},
    failure::Failure,
    output::{
        self,
        progress::ProgressLine,
        values::{self, COLUMNS},
    },
    signals,
};

/// Columns before the values of a version.
const INDENT: usize = 4;

/// Most columns for the name of a table.
const TABLE_COLUMNS: usize = 24;

#[derive(Debug, Args)]
pub(crate) struct FeatureLogArgs {
    /// Id of the feature, as diff shows it
    #[arg(value_name = "ID", allow_negative_numbers = true)]
    feature: String,
    /// Look only in these tables [default: each table that has the id]
    #[arg(long, alias = "table", value_name = "NAME,…", value_delimiter = ',')]
    tables: Option<Vec<String>>,
    /// Show only changes of these columns and of the geometry. With several tables, write
    /// TABLE.COLUMN
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    columns: Option<Vec<String>>,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[cfg(feature = "parquet")]
pub(crate) async fn run(args: FeatureLogArgs) -> Result<ExitCode, Failure> {
    args.report.answer_on_stdout();
    let job = super::export::read_job(&args.connection)?
        .given(args.tables, ReadJob::tables)
        .given(args.columns, ReadJob::columns)
        .log(args.feature);
    let log = tokio::select! {
        log = ProgressLine::of_state(job.progress(), job) => log?,
        () = signals::shutdown() => {
            return Err(Failure::interrupted(message!("cannot finish the log: interrupted; hint: run the command again")));
        }
    };
    if args.report.is_json() {
        output::json(&log)?;
    } else {
        print(&log);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(feature = "parquet")]
fn print(log: &FeatureLog) {
    let mut tables = Vec::new();
    for version in &log.versions {
        if !tables.contains(&&version.table) {
            tables.push(&version.table);
        }
    }
    for (index, table) in tables.into_iter().enumerate() {
        if index > 0 {
            output::line("");
        }
        let versions: Vec<_> = log
            .versions
            .iter()
            .filter(|version| version.table == *table)
            .collect();
        print_feature(&log.id, &versions);
    }

    if !log.withheld_columns.is_empty() {
        let line = format!(
            "withheld, and not shown: {}",
            log.withheld_columns.join(", ")
        );
        output::line(&format!("\n{}", values::short(&line, COLUMNS)));
    }
    for number in &log.skipped_releases {
        output::line(&format!(
            "\nrelease {number} is damaged; its changes count for the next one"
        ));
    }
    if log.oldest_release > 1 {
        output::line(&format!(
            "\nthe history ends at release {}: earlier releases are no longer kept",
            log.oldest_release
        ));
    }
}

/// Prints the versions in one table. There is at least one.
#[cfg(feature = "parquet")]
fn print_feature(id: &str, versions: &[&FeatureVersion]) {
    let newest = versions[0];
    let mut rest = String::new();
    if let Some(table) = &newest.table {
        rest += &format!(" in {}", values::short(table, TABLE_COLUMNS));
    }
    let count = output::counted(versions.len() as u64, "version", "versions");
    rest += &format!(": {count}");
    let width = COLUMNS.saturating_sub(console::measure_text_width(&rest));
    let feature = values::feature(newest.name.as_deref(), id, width);
    output::line(&(output::strong(feature) + &rest));

    for (index, version) in versions.iter().enumerate() {
        print_version(version, index + 1 == versions.len());
    }
}

#[cfg(feature = "parquet")]
fn print_version(version: &FeatureVersion, is_oldest: bool) {
    let change = match version.change {
        VersionChange::Present => "already there",
        VersionChange::Added if is_oldest => "added",
        VersionChange::Added => "added again",
        VersionChange::Deleted => "deleted",
        _ => "changed",
    };
    let release = output::strong(format_args!("release {}", version.release));
    let minute = version
        .time
        .get(..16)
        .unwrap_or(&version.time)
        .replace('T', " ");
    output::line(&format!("\n{release}, {minute} UTC: {change}"));
    if !version.message.is_empty() {
        let message = values::short(&version.message, COLUMNS - 2);
        output::line(&format!("  {message}"));
    }

    for value in &version.values {
        match version.change {
            VersionChange::Deleted => {}
            VersionChange::Changed => output::line(&values::change(value, INDENT)),
            _ => output::line(&values::value(&value.column, &value.new, INDENT)),
        }
    }
    if version.geometry {
        output::line(&values::geometry(INDENT));
    } else if version.change == VersionChange::Changed && version.values.is_empty() {
        output::line(&format!("{:INDENT$}only withheld columns changed", ""));
    }
}
