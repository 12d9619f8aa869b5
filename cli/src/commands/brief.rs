//! The help of `-h`: one screen, with the options that most people need. `--help` has all.

use clap::{Arg, Command};

/// Name of a command, what it does, and its main options. An option is its id, or `ID: TEXT` if it
/// has another meaning than in [`SHARED`].
type Brief = (&'static str, &'static str, &'static [&'static str]);

/// Texts of options that several commands have, by their ids.
const SHARED: [&str; 19] = [
    "files: GeoPackage, GeoJSON, Parquet, CSV, https://…, postgres://…",
    "aoi: Areas: WEST,SOUTH,EAST,NORTH, WKT or a file",
    "local: Directory instead of Kafka and a store",
    "brokers: Kafka brokers, HOST:PORT",
    "topic: Name of the topic",
    "store: Store of large features, such as s3://BUCKET",
    "sink: FILE.gpkg, postgres://…, kafka:TOPIC, stdout:",
    "layer: Layer of the GeoPackage, or table of PostGIS",
    "group: Consumer group; one for each copy",
    "clip: Clip the features to the areas",
    "id_property: Property that identifies a feature",
    "crs: CRS of the input, if it declares none",
    "input_layer: Layer of a file that has several",
    "dead_letter_topic: Topic of the dead letters",
    "filter: Only features that match, such as \"area > 100\"",
    "columns: Only these columns",
    "to_crs: CRS to transform to, such as EPSG:2056",
    "report: text or json",
    "delete: Delete; otherwise only list",
];

#[rustfmt::skip]
const COMMANDS: [Brief; 28] = [
    ("demo", "Publish and consume sample data or your files, and draw a map", &[
        "files: Your files, instead of the sample", "aoi", "crs", "dir: Directory for the results",
    ]),
    ("push", "Make a table the next release of a dataset", &[
        "files", "store: Directory or bucket of the dataset", "topic: Name, or URL: STORE/releases/NAME/", "id_property",
        "all_tables: Take all tables of the input", "describe: Include metadata and QGIS styles",
        "columns: Release only these columns", "changes: Take the input as upserts", "max_delete: Refuse more deletions [default: about 10%]",
        "allow_schema_change: Accept a lost or retyped column", "dry_run: Only count the changes",
        "pages: Give the dataset a web page",
    ]),
    ("pull", "Create or update a copy of a dataset, in your areas", &[
        "copy: FILE.gpkg or postgres://…", "store: Directory, bucket or https://… of the dataset", "topic: Name, or URL: STORE/releases/NAME/",
        "aoi", "tables: Only these tables", "filter", "columns", "to_crs", "layer", "clip", "follow: Keep pulling each new release",
    ]),
    ("status", "Show the lag of a stream, or describe a dataset or a copy", &[
        "store: Directory, bucket or https://…", "topic: Topic, dataset, or URL: STORE/releases/NAME/", "copy: Describe this copy", "local", "brokers", "report",
    ]),
    ("diff", "Show the changes between releases, or of the next pull", &[
        "from: Old release: a number or a date; or a pulled copy", "to: New release [default: the latest]", "since: From this release to the latest; 0 for all", "all: List all changes, not only the first 10", "output: FILE.csv, .geojson, .parquet, or a map: .html",
        "store: Directory, bucket or https://… of the dataset", "topic: Name, or URL: STORE/releases/NAME/", "local", "aoi", "filter", "columns",
    ]),
    ("log", "List the versions of one feature", &[
        "feature: Id of the feature", "store: Directory, bucket or https://… of the dataset", "topic: Name, or URL: STORE/releases/NAME/", "local",
        "tables: Look only in these tables", "columns: Show only changes of these columns", "report",
    ]),
    ("rollback", "Make an earlier release the latest again", &[
        "release: Number or date of that release", "store: Directory or bucket of the dataset", "topic: Name, or URL: STORE/releases/NAME/", "local", "brokers",
        "message: Text that describes the release",
    ]),
    ("publish", "Send the features of files, or only what has changed", &[
        "files", "local", "brokers", "topic", "store", "id_property", "crs",
        "delete_missing: Delete features that the files lack", "max_delete: Send nothing if more are missing",
        "create_topic: Create the Kafka topic", "dry_run: Only count the changes", "listen: Take features over HTTP instead",
    ]),
    ("consume", "Keep a copy of the features in your areas up to date", &[
        "aoi", "sink: FILE.gpkg, postgres://…, http://…, kafka:TOPIC, stdout:", "layer", "group", "clip", "local", "brokers", "topic", "store",
        "until_end: Stop at the end of the topic",
    ]),
    ("verify", "Check that a copy is complete and current", &[
        "copy: FILE.gpkg or postgres://…", "aoi", "sink: The copy, as for consume", "layer", "group", "clip", "local", "brokers", "topic: Name, or URL: STORE/releases/NAME/", "store: Directory, bucket or https://…",
        "repair: Repair what differs", "rows: A handler's table, instead of a copy",
    ]),
    ("export", "Write the features of a region to a file", &[
        "file: FILE.gpkg, FILE.parquet or FILE.geojson", "aoi", "filter", "columns", "to_crs", "clip", "local", "brokers",
        "topic: Name, or URL: STORE/releases/NAME/", "store: Directory, bucket or https://…",
    ]),
    ("watch", "Show the events of a topic on a live map", &[
        "aoi", "group: Consumer group whose progress is shown", "listen: Port of the map [default: 8765]",
        "local", "brokers", "topic", "store",
    ]),
    ("plan", "Estimate how much each area would download", &[
        "files", "aoi", "id_property", "crs", "input_layer", "report",
    ]),
    ("inspect", "Print envelopes, and what happened to a feature", &[
        "feature: Only this feature, with a verdict", "event: Only this event", "sink: Also look into this sink",
        "consumer: Group of its consumer, or of a handler",
        "layer: Layer or table of the sink", "aoi: Areas of its consumer", "filter: Filter of its consumer",
        "resolve: Download and verify the bodies", "limit: Stop after this many", "json: Print JSON",
        "local", "brokers", "topic", "store",
    ]),
    ("extent", "Print the bounding box and size of each feature", &["files", "id_property", "crs", "input_layer"]),
    ("schema", "Print the columns and types of an input", &["files", "input_layer", "sql: Query for a database", "report"]),
    ("owners", "List who has rows in a layer, or remove one owner", &[
        "sink: FILE.gpkg or postgres://…", "layer", "remove: Remove this owner with its rows", "json: Print JSON",
    ]),
    ("writer", "Show or replace the writer of a topic, or confirm deletions", &[
        "hand_over: Make this the writer", "confirm_deletions: Let the follower send those that wait", "local", "brokers", "topic", "store",
    ]),
    ("snapshot", "Write the state of a topic to the store", &[
        "if_due: Only if enough has changed", "local", "brokers", "topic", "store",
    ]),
    ("sweep", "Delete the releases, records and bodies that nothing needs", &[
        "delete: Delete; otherwise only plan", "keep_events: How long records stay", "keep_releases: How many releases stay, or how long",
        "also_topic: Another topic that refers to the store", "dead_letter_topic", "brokers", "topic", "store: Directory or bucket",
    ]),
    ("erase", "Delete all that is not the present state of a topic", &[
        "delete: Delete; otherwise only count", "dead_letter_topic", "local", "brokers", "topic", "store",
    ]),
    ("redrive", "List records that failed, and send them again", &[
        "send: Send them; otherwise only list", "reason: Only those with this reason",
        "feature: Only those of this feature", "since: Only those after this time",
        "dead_letter_topic", "brokers", "topic", "store",
    ]),
    ("audit", "Check that topics, store and settings are consistent", &[
        "all: Check every body", "repair: Mark damaged bodies for replacement", "dead_letter_topic", "brokers", "topic", "store",
    ]),
    ("janitor", "Clean up after interrupted writes to a store", &[
        "delete", "older_than: Only files older than this", "store",
    ]),
    ("load", "Measure consumers with synthetic features", &[
        "rate: Events per second, or max", "duration: How long to publish", "regions: Number of regional copies",
        "check: Check the result", "plot: Plot rates and latencies as SVG", "sink: FILE.gpkg or postgres://…", "local", "brokers", "store",
    ]),
    ("url", "Print a temporary URL for a stored body", &["expires: How long the URL works", "store"]),
    ("config", "Check the settings file geoclaim.toml", &[]),
    ("completions", "Print a completion script for a shell", &[]),
];

/// Options that the short help shows under their alias, because the guides to streams use that.
/// Each has its command, its id, the shown name, and the name in the long help.
const SHOWN_ALIASES: [(&str, &str, &str, &str); 2] = [
    ("status", "topic", "topic", "dataset"),
    ("inspect", "consumer", "group", "consumer"),
];

/// End of the short help of the program.
const FURTHER_HELP: &str =
    "geoclaim COMMAND -h shows the main options of a command, and --help all of them.
geoclaim --help also lists the commands that inspect and operate a stream.
";

/// Number of examples that the short help keeps.
const EXAMPLES: usize = 2;

/// Shortens the help of the program and of each command. They parse the same arguments.
pub(crate) fn shortened(program: Command) -> Command {
    let mut program = program
        .mut_args(|option| option.hide(true))
        .disable_help_subcommand(true);
    for brief in &COMMANDS {
        program = program.mut_subcommand(brief.0, |command| shortened_command(command, brief));
    }

    for (command, id, shown, alias) in SHOWN_ALIASES {
        program = program.mut_subcommand(command, |command| {
            command.mut_arg(id, |option| {
                option.alias(None::<&str>).alias(alias).long(shown)
            })
        });
    }

    let commands = super::groups::main_lists(&program);
    program.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{commands}\n{FURTHER_HELP}"
    ))
}

fn shortened_command(command: Command, (_, about, main_options): &Brief) -> Command {
    let after_help = command.get_after_help().unwrap_or_default().to_string();
    let examples: Vec<_> = after_help.lines().take(1 + EXAMPLES).collect();
    command
        .about(*about)
        .mut_args(|option| shortened_option(option, main_options))
        .disable_version_flag(true)
        .after_help(examples.join("\n"))
}

/// Gives one of the main options its short text, and hides any other option.
fn shortened_option(option: Arg, main_options: &[&'static str]) -> Arg {
    match brief_text(option.get_id().as_str(), main_options) {
        Some((position, text)) => without_details(option).help(text).display_order(position),
        None if option.is_positional() => option,
        None => option.hide(true),
    }
}

/// Returns the position of an option among the main options, and its text from there or from
/// [`SHARED`].
fn brief_text(id: &str, main_options: &[&'static str]) -> Option<(usize, &'static str)> {
    let position = main_options
        .iter()
        .position(|entry| entry.split(':').next() == Some(id))?;
    let text = std::iter::once(main_options[position])
        .chain(SHARED)
        .find_map(|entry| entry.strip_prefix(id)?.strip_prefix(": "))?;
    Some((position, text))
}

fn without_details(option: Arg) -> Arg {
    let takes_value = option.get_action().takes_values();
    let aliases: Vec<_> = option
        .get_all_aliases()
        .into_iter()
        .flatten()
        .map(str::to_owned)
        .collect();
    option
        .help_heading(None::<&str>)
        .visible_alias(None::<&str>)
        .aliases(aliases)
        .hide_env(true)
        .hide_default_value(takes_value)
        .hide_possible_values(takes_value)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn each_short_help_fits_a_screen_and_has_its_main_options() {
        let program = shortened(crate::Cli::command()).term_width(80);
        let help = |args: &[&str]| {
            program
                .clone()
                .try_get_matches_from(args)
                .unwrap_err()
                .to_string()
        };

        let mut helps = vec![help(&["geoclaim", "-h"])];
        for command in program
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
        {
            let name = command.get_name();
            let (_, _, main) = COMMANDS.iter().find(|brief| brief.0 == name).expect(name);
            let shown: Vec<_> = command
                .get_arguments()
                .filter(|option| !option.is_hide_set())
                .map(|option| option.get_id().as_str())
                .collect();
            for id in main.iter().filter_map(|entry| entry.split(':').next()) {
                assert!(shown.contains(&id), "{name} has no option {id}");
            }
            helps.push(help(&["geoclaim", name, "-h"]));
        }

        for help in helps {
            let is_narrow = help.lines().all(|line| line.chars().count() <= 80);
            assert!(is_narrow && help.lines().count() <= 24, "{help}");
        }
    }
}
