//! What the commands do with a topic that has `{table}` in its name.

use clap::ArgMatches;
use geoclaim::Connection;
use geoclaim_shard::plumbing::TABLE_PLACEHOLDER;
use serde_json::json;

use crate::{failure::Failure, output::failures::LayerFailures};

/// The commands that take a template.
const FOR_ALL_TABLES: [&str; 6] = ["publish", "consume", "status", "verify", "sweep", "audit"];

/// Fails if a command that works on one topic has a template, also from a variable or a settings file.
pub(crate) fn refuse_unless_taken(matches: &ArgMatches) -> Result<(), Failure> {
    if let Some((command, options)) = matches.subcommand()
        && !FOR_ALL_TABLES.contains(&command)
        && let Ok(Some(topic)) = options.try_get_one::<String>("topic")
        && topic.contains(TABLE_PLACEHOLDER)
    {
        return Err(Failure::misuse(format!(
            "cannot use the template {topic}: {command} works on one topic; hint: run it for each table, with --topic {}",
            topic.replace(TABLE_PLACEHOLDER, "NAME")
        )));
    }
    Ok(())
}

/// Does some work on the topic of each table. One that fails does not hold back the others.
pub(super) async fn for_each_table(
    tables: Vec<(String, Connection)>,
    is_json: bool,
    mut work: impl AsyncFnMut(&str, &Connection) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut failures = LayerFailures::default();
    for (table, connection) in &tables {
        if let Err(failure) = work(table, connection).await {
            let subject = json!({ "topic": connection.topic_name() });
            failures.add_about(&subject, failure, is_json)?;
        }
    }
    failures.check()
}
