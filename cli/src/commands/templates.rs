//! Refuses a topic with `{table}` in its name where a command works on one topic.

use clap::ArgMatches;
use geoclaim_shard::plumbing::TABLE_PLACEHOLDER;

use crate::failure::Failure;

/// The commands that take a template.
const FOR_ALL_TABLES: [&str; 6] = ["publish", "consume", "status", "verify", "sweep", "audit"];

/// Fails if a command that works on one topic has a template, also from a variable or a settings file.
pub(crate) fn refuse_unless_taken(matches: &ArgMatches) -> Result<(), Failure> {
    if let Some((command, options)) = matches.subcommand()
        && !FOR_ALL_TABLES.contains(&command)
        && let Ok(Some(topic)) = options.try_get_one::<String>("topic")
        && topic.contains(TABLE_PLACEHOLDER)
    {
        return Err(Failure::misuse(message!(
            "cannot use the template {topic}: {command} works on one topic; hint: run it for each table, with --topic {}",
            topic.replace(TABLE_PLACEHOLDER, "NAME")
        )));
    }
    Ok(())
}
