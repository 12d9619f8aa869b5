//! Options for the tables of a dataset, and for what describes them.

use clap::{Arg, ArgAction, Args, ValueEnum as _};
use geoclaim::{DeleteLimit, IdRule, PushJob};
use geoclaim_common::Message;

use super::Given as _;

/// Changes the options that the commands of datasets share with those of streams.
pub(crate) fn for_datasets(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "topic" => option
            .long("dataset")
            .visible_alias("topic")
            .value_name("NAME"),
        // Once for each table.
        "filter" | "id_property" => option.action(ArgAction::Append),
        _ => option,
    }
}

/// A limit, and the table that it names.
pub(crate) type GivenLimit = (Option<String>, DeleteLimit);

pub(crate) fn given_limit(text: &str) -> Result<GivenLimit, Message> {
    let (table, limit) = match text.rsplit_once('=') {
        Some((table, limit)) => (Some(table.to_owned()), limit),
        None => (None, text),
    };
    let limit = limit
        .parse::<DeleteLimit>()
        .map_err(|why| message!("{why}, or TABLE=LIMIT"))?;
    Ok((table, limit))
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Several tables")]
pub(crate) struct PushTableArgs {
    /// Release all tables of the input. The dataset remembers their names, so a later table needs
    /// --add-tables. With --allow-schema-change, this also follows a renamed table
    #[arg(long, conflicts_with = "tables")]
    all_tables: bool,
    /// Release these tables. Later pushes remember them
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', alias = "table")]
    tables: Option<Vec<String>>,
    /// Add these tables to those that the dataset already has
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    add_tables: Vec<String>,
    /// Id rule of one table, as for --id: member, index or content. Unlike --id, it replaces the
    /// rule that the table remembers
    #[arg(long, value_name = "TABLE=RULE", value_parser = parse_table_id)]
    table_id: Vec<(String, IdRule)>,
    /// Database schema that contains the tables [default: that of the previous release, or the only
    /// one with tables]
    #[arg(long, value_name = "NAME")]
    pub(crate) input_schema: Option<String>,
}

fn parse_table_id(text: &str) -> Result<(String, IdRule), &'static str> {
    text.rsplit_once('=')
        .and_then(|(table, rule)| Some((table.to_owned(), IdRule::from_str(rule, false).ok()?)))
        .ok_or("expected TABLE=member, TABLE=index or TABLE=content")
}

impl PushTableArgs {
    pub(crate) fn is_given(&self) -> bool {
        self.all_tables || self.tables.is_some() || !self.add_tables.is_empty()
    }

    pub(crate) fn applied_to(&self, mut job: PushJob) -> PushJob {
        for (table, rule) in self.table_id.iter().cloned() {
            job = job.table_id_rule(table, rule);
        }
        job.when(self.all_tables, PushJob::all_tables)
            .given(self.tables.as_ref(), PushJob::tables)
            .add_tables(&self.add_tables)
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Metadata")]
pub(crate) struct DescribeArgs {
    /// Also release the source's metadata: titles, licence, aliases, comments, coded values and
    /// QGIS styles. Later pushes remember it
    #[arg(long)]
    describe: bool,
    /// Stop releasing metadata, including that of --title, --description, --licence and
    /// --attribution
    #[arg(long, conflicts_with = "describe")]
    no_describe: bool,
    /// Title of the dataset, instead of that of the source. Later pushes remember it, as they do
    /// --description, --licence and --attribution. An empty text resets each of them
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Description of the dataset
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Licence of all tables
    #[arg(long, value_name = "TEXT", alias = "license")]
    licence: Option<String>,
    /// Attribution of all tables: whom their users must credit
    #[arg(long, value_name = "TEXT")]
    attribution: Option<String>,
}

impl DescribeArgs {
    pub(crate) fn applied_to(&self, job: PushJob) -> PushJob {
        let describes = (self.describe || self.no_describe).then_some(self.describe);
        job.given(describes, PushJob::describe)
            .given(self.title.as_ref(), PushJob::title)
            .given(self.description.as_ref(), PushJob::description)
            .given(self.licence.as_ref(), PushJob::licence)
            .given(self.attribution.as_ref(), PushJob::attribution)
    }
}
