//! `geoclaim reference`: writes docs/reference/command-line.md from the definition of the command line.

use std::{fmt::Write as _, process::ExitCode};

use clap::{Arg, Command};

use crate::{failure::Failure, output};

const START: &str = "# Command line

<!-- Do not edit. Write it again with: geoclaim reference > docs/reference/command-line.md -->

Each option is also a key of [`geoclaim.toml`](settings.md#configure).
";

const HEAD: &str = "\n| Option | Meaning | Default | Variable |\n| --- | --- | --- | --- |\n";

pub(crate) fn run() -> Result<ExitCode, Failure> {
    output::out(&page(&crate::program()))?;
    Ok(ExitCode::SUCCESS)
}

fn page(program: &Command) -> String {
    let mut page = format!("{START}\n## All commands\n{HEAD}");
    page.extend(program.get_arguments().filter_map(row));
    let commands = program.get_subcommands();
    for command in commands.filter(|it| !it.is_hide_set() && it.get_name() != "help") {
        let about = command.get_about().unwrap_or_default();
        let _ = write!(page, "\n## `geoclaim {}`\n\n{about}.\n", command.get_name());
        let own = command.get_arguments().filter(|it| !it.is_global_set());
        let rows = String::from_iter(own.filter_map(row));
        if !rows.is_empty() {
            page += &format!("{HEAD}{rows}");
        }
        let examples = command.get_after_help().unwrap_or_default().to_string();
        let lines = examples
            .lines()
            .skip(1)
            .map(|line| line.strip_prefix("  ").unwrap_or(line));
        let _ = write!(page, "\n```sh\n{}\n```\n", Vec::from_iter(lines).join("\n"));
    }
    page
}

/// Returns the row of an option; `None` if it is hidden, or only prints the help or the version.
fn row(option: &Arg) -> Option<String> {
    if option.is_hide_set() || ["help", "version"].contains(&option.get_id().as_str()) {
        return None;
    }
    let short = option.get_short().map(|it| format!("-{it}, "));
    let help = option
        .get_long_help()
        .or(option.get_help())
        .unwrap_or_default();
    let help = help.to_string().replace('\n', " ");
    // A default that depends on other options is a part of the text.
    let (meaning, described) = help.split_once(" [default: ").unwrap_or((&help, ""));
    let (described, rest) = described.split_once(']').unwrap_or_default();
    let mut meaning = format!("{meaning}{rest}");
    let takes_value = option.get_action().takes_values();
    for value in option.get_possible_values().iter().filter(|_| takes_value) {
        let about = value.get_help().map(|it| format!(": {it}"));
        let _ = write!(
            meaning,
            "<br>`{}`{}",
            value.get_name(),
            about.unwrap_or_default()
        );
    }
    let default = option.get_default_values().first().filter(|_| takes_value);
    let code = |text: &std::ffi::OsStr| format!("`{}`", text.display());
    let cells = [
        format!("`{}{option}`", short.unwrap_or_default()),
        meaning.replace('*', "\\*"),
        default.map_or(described.to_owned(), |it| code(it)),
        option.get_env().map(code).unwrap_or_default(),
    ];
    Some(format!(
        "| {} |\n",
        cells.map(|it| it.replace('|', "\\|")).join(" | ")
    ))
}
