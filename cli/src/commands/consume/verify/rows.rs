//! `geoclaim verify --rows`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args;
use geoclaim::{
    DeleteLimit, FileOptions, IdRule, PublishSettings, Source, VerifiedRows, VerifyRowsJob,
};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::source::{is_address, is_database};
use serde::Serialize;

use super::print_differences;
use crate::{
    args::{Given as _, input::parse_crs, sources::sources},
    commands::consume::{ConsumeArgs, job},
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Rows of your own table")]
#[group(requires = "rows", conflicts_with_all = ["copy", "no_copy", "give_up_damaged"])]
pub(super) struct RowsArgs {
    /// Verify these rows of a handler's table, instead of a copy. Takes each input of publish, such as
    /// postgres://USER@HOST/DATABASE, or a dump in CSV or GeoJSON. Can be repeated. With --repair, the --group
    /// delivers the wrong features again
    #[arg(long, value_name = "INPUT")]
    pub(super) rows: Vec<PathBuf>,
    /// Query that gives the rows of the database. Name its columns as the properties are named
    #[arg(long, value_name = "QUERY")]
    sql: Option<String>,
    /// Layer of the file with the rows, or SCHEMA.TABLE of the database
    #[arg(long, value_name = "NAME")]
    input_layer: Option<String>,
    /// Column with the id of the feature, or the columns whose values form it [default: the primary key, or id]
    #[arg(
        long,
        value_name = "NAME,…",
        value_delimiter = ',',
        visible_alias = "id-columns"
    )]
    id_property: Vec<String>,
    /// Columns of the rows that are not compared
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    drop_columns: Vec<String>,
    /// Columns of the rows that have the geometry, as for publish
    #[arg(long, value_name = "LON,LAT|NAME", value_delimiter = ',')]
    geometry_columns: Vec<String>,
    /// Columns of a CSV file that stay text although they look like numbers
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    text_columns: Vec<String>,
    /// Character encoding of the rows [default: the one that the file declares, or else UTF-8]
    #[arg(long, value_name = "NAME")]
    input_encoding: Option<String>,
    /// CRS of the rows [default: the one that they declare, or else WGS 84]
    #[arg(long, value_name = "EPSG:n", value_parser = parse_crs)]
    crs: Option<BodyCrs>,
    /// With --repair, change nothing if more rows than this are extra: a number, or a percentage such as 10%
    /// [default: 10% or ten rows, whichever is more, but at most half]
    #[arg(long, value_name = "N|N%")]
    max_delete: Option<DeleteLimit>,
}

/// Result in JSON.
#[derive(Serialize)]
struct RowsOutput<'a> {
    is_equal: bool,
    #[serde(flatten)]
    rows: &'a VerifiedRows,
}

pub(super) async fn run(
    args: &RowsArgs,
    consume: &ConsumeArgs,
    repairs: bool,
) -> Result<ExitCode, Failure> {
    if consume.areas.value().is_none() {
        return Err(Failure::misuse(message!(
            "cannot verify the rows: no areas are given; hint: give the --aoi of the handler"
        )));
    }

    let mut rows = verify(args, consume, repairs).await?;
    let repaired = rows.verified.repaired;
    // Only a database is known to show what the group has delivered. A file can be a dump.
    let is_live = args
        .rows
        .iter()
        .all(|input| is_database(&input.to_string_lossy()));
    if repaired > 0 && rows.pending == 0 {
        if is_live {
            rows = verify(args, consume, false).await?;
            rows.verified.repaired = repaired;
        } else {
            output::note("the repair has ended; to see its result, verify a new dump");
        }
    }

    let is_equal = rows.verified.is_equal();
    if consume.report.is_json() {
        rows.verified.seconds = output::seconds_waited();
        output::json(&RowsOutput {
            is_equal,
            rows: &rows,
        })?;
    } else if !repairs && !is_equal {
        output::line("to let the group deliver these features again, repeat with --repair");
    }
    Ok(status(!is_equal))
}

/// Runs one job, and prints its result for people.
async fn verify(
    args: &RowsArgs,
    consume: &ConsumeArgs,
    repairs: bool,
) -> Result<VerifiedRows, Failure> {
    let job = job(consume, &consume.connection.connect()?)?;
    let job = job.verify_rows(args.table(consume)?).given(
        repairs.then(|| args.max_delete.unwrap_or_default()),
        VerifyRowsJob::repair,
    );
    let rows = ProgressLine::of_state(job.progress(), job).await?;
    if !consume.report.is_json() {
        print(&rows);
    }
    Ok(rows)
}

impl RowsArgs {
    fn table(&self, consume: &ConsumeArgs) -> Result<geoclaim::HandlerTable, Failure> {
        let mut options = FileOptions::default();
        options.allows_no_geometry = true;
        options.sql.clone_from(&self.sql);
        options.layer.clone_from(&self.input_layer);
        options.geometry_columns.clone_from(&self.geometry_columns);
        options.text_columns.clone_from(&self.text_columns);
        options.encoding.clone_from(&self.input_encoding);
        let mut sources = sources(&self.rows, &options, open)?;
        if !self.drop_columns.is_empty() {
            let without = |source: Source| source.without_columns(&self.drop_columns);
            sources = sources.into_iter().map(without).collect();
        }

        let mut settings = PublishSettings {
            id_rule: IdRule::of_columns(&self.id_property),
            body_bytes: consume.max_body.as_u64(),
            ..PublishSettings::default()
        };
        settings.measure.scan.crs = self.crs.unwrap_or_default();
        Ok(geoclaim::table_rows(sources, settings))
    }
}

/// Returns the sources of a path. A URL is not yet downloaded, because the offsets of the group come first.
fn open(path: &Path, options: &FileOptions) -> Result<Vec<Source>, geoclaim::Fault> {
    if is_address(&path.to_string_lossy()) {
        Source::tables(path, options)
    } else {
        Source::files(path, options)
    }
}

fn print(rows: &VerifiedRows) {
    print_differences("the table", &rows.verified);
    let mut columns = "the ids".to_owned();
    for (name, count) in &rows.columns {
        columns += &match count {
            0 => format!(", {name}"),
            _ => format!(", {name} ({count} different)"),
        };
    }
    output::line(&format!("compared: {}", output::one_line(&columns)));
    output::line(&format!(
        "with the state of {}, before the offsets {:?}",
        rows.time, rows.offsets
    ));

    let pending = if rows.is_group_stopped {
        "not yet delivered, because the group is stopped; start it, and verify again"
    } else {
        "not yet delivered, because the handler has failed; the group keeps retrying, so see its log"
    };
    for (count, what) in [
        (
            rows.undecided,
            "undecided, with a change that the group had not yet passed",
        ),
        (rows.repeated, "with several rows; remove the surplus ones"),
        (rows.verified.repaired, "delivered again by the group"),
        (rows.pending, pending),
    ] {
        if count > 0 {
            let features = output::counted(count, "feature", "features");
            output::line(&format!("{features} {what}"));
        }
    }
}
