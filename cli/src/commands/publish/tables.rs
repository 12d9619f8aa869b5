//! `geoclaim publish --tables`.

use std::process::ExitCode;

use clap::{Arg, ArgAction, Args, Id, builder::Resettable};
use geoclaim::{PublishJob, PublishTablesJob};

use super::{PublishArgs, print_missing_ids, report};
use crate::{
    failure::{Failure, status},
    monitoring::Health,
    output::{self, failures::LayerFailures},
    signals,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Several tables")]
pub(super) struct PublishTableArgs {
    /// Publish these tables, each to its own topic: its name replaces {table} in --topic. Give a name with
    /// other signs than letters, digits, _ and - as NAME=ALIAS. Other options name a column as TABLE.COLUMN
    #[arg(
        long,
        value_name = "NAME,…",
        value_delimiter = ',',
        conflicts_with_all = ["listen", "from", "input_layer", "sql", "bbox", "delete"]
    )]
    pub(super) tables: Option<Vec<String>>,
    /// Database schema that contains the tables [default: as the role's search path says, or else the
    /// only one with such a table]
    #[arg(long, value_name = "NAME", requires = "tables")]
    pub(super) input_schema: Option<String>,
}

/// Lets each table have its own source of the ids.
pub(super) fn with_ids_of_tables(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "id_property" | "id_columns" => option
            .action(ArgAction::Append)
            .conflicts_with(Resettable::<Id>::Reset),
        _ => option,
    }
}

/// Returns the job for some tables, with the options that name one of them.
pub(super) fn job_of(job: PublishJob, tables: &[String], args: &PublishArgs) -> PublishTablesJob {
    let rules = args.input.given_id_rules();
    let mut job = rules.fold(job.tables(tables), PublishTablesJob::id_rule);
    for (table, limit) in &args.deletions.max_delete {
        if let Some(table) = table {
            job = job.table_max_delete(table, *limit);
        }
    }
    job
}

/// Publishes the tables once, and prints the report of each.
pub(super) async fn run(
    job: PublishTablesJob,
    args: &PublishArgs,
    health: &Health,
) -> Result<ExitCode, Failure> {
    let signal = signals::shutdown();
    health.has_worked();
    let tables = job.run_until(signal).await?;

    report::forget_unopened_sources();
    let is_json = args.report.is_json();
    let mut failures = LayerFailures::default();
    let mut is_wrong = false;
    for table in &tables {
        if let Some(published) = &table.published {
            is_wrong |= !published.is_complete();
            is_wrong |= args.events.exit_code && !published.is_unchanged();
            if !is_json && (table.failure.is_none() || args.events.dry_run) {
                output::line(&format!("{}:", output::strong(&table.topic)));
                report::print(published, args.events.dry_run, false);
            }
            print_missing_ids(&published.report, None);
        }
        match table.check() {
            Err(fault) => failures.add_about(&serde_json::json!(table), fault.into(), is_json)?,
            Ok(()) if is_json => output::json(table)?,
            Ok(()) => {}
        }
    }
    failures.check().map(|()| status(is_wrong))
}
