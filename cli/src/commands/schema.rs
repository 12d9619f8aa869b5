//! `geoclaim schema`.

use std::process::ExitCode;

use geoclaim::schema::Schema;
use geoclaim_producer::read::InputNotes;
use serde::Serialize;

use crate::{
    args::{
        ReportArgs,
        input::{InputArgs, print_notes},
    },
    failure::Failure,
    output::{self, printable},
};

#[derive(Debug, clap::Args)]
pub(crate) struct SchemaArgs {
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[derive(Serialize)]
struct SourceSchema {
    source: String,
    #[serde(flatten)]
    schema: Schema,
}

pub(crate) async fn run(args: SchemaArgs) -> Result<ExitCode, Failure> {
    // Reading blocks the thread.
    tokio::task::spawn_blocking(move || describe_all(&args))
        .await
        .map_err(|error| Failure::wrong(error.to_string()))?
}

fn describe_all(args: &SchemaArgs) -> Result<ExitCode, Failure> {
    let notes = InputNotes::default();
    for source in args.input.sources(None)? {
        let described = SourceSchema {
            source: source.name().to_owned(),
            schema: source.schema(args.input.read_options()?, &notes)?,
        };
        if args.report.is_json() {
            output::json(&described)?;
        } else {
            output::out(&text_of(&described))?;
        }
    }
    print_notes(&notes);
    Ok(ExitCode::SUCCESS)
}

fn text_of(SourceSchema { source, schema }: &SourceSchema) -> String {
    let mut text = format!(
        "{}\n  id column: {}\n  geometry: {}\n  CRS: {}\n  columns:\n",
        printable(source),
        printable(schema.id_column.as_deref().unwrap_or("none")),
        printable(schema.geometry_type.as_deref().unwrap_or("any type")),
        printable(schema.crs.as_deref().unwrap_or("not named")),
    );

    let names: Vec<_> = schema
        .columns
        .iter()
        .map(|column| printable(&column.name))
        .collect();
    let width = names
        .iter()
        .map(|name| name.chars().count())
        .max()
        .unwrap_or(0);
    for (name, column) in names.iter().zip(&schema.columns) {
        text += &format!(
            "    {name:width$}  {}\n",
            output::one_line(&column.type_name())
        );
    }
    text
}
