//! The list of commands in the help, by subject. clap alone has one heading for all.

use clap::Command;

/// Headings, and the commands below them.
#[rustfmt::skip]
const GROUPS: [(&str, &[&str]); 7] = [
    ("First steps", &["demo", "schema"]),
    ("Streams", &["publish", "consume"]),
    ("Streams and datasets", &["status", "verify", "export", "sweep"]),
    ("Inspecting a stream", &["watch", "inspect", "plan", "extent", "url"]),
    ("Operating a stream", &["writer", "snapshot", "redrive", "erase", "audit", "owners", "janitor", "load"]),
    ("Datasets", &["push", "pull", "diff", "log", "rollback"]),
    ("Setup", &["config", "completions"]),
];

/// Headings of the groups that most people need. The short help shows only these.
const MAIN: [&str; 4] = ["First steps", "Streams", "Streams and datasets", "Datasets"];

/// Returns the commands in the order of the help.
pub(super) fn listed(program: &Command) -> Vec<&Command> {
    GROUPS
        .iter()
        .flat_map(|(_, names)| *names)
        .filter_map(|name| program.find_subcommand(name))
        .collect()
}

/// Lets the help of the program list its commands in groups.
pub(crate) fn grouped(program: Command) -> Command {
    let commands = lists(&program, &GROUPS).join("\n");
    let bold = *program.get_styles().get_header();
    program.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{commands}\n{bold}Options:{bold:#}\n{{options}}{{after-help}}"
    ))
}

/// Returns the lines of the groups that most people need.
pub(super) fn main_lists(program: &Command) -> String {
    let mut groups = GROUPS.to_vec();
    groups.retain(|(heading, _)| MAIN.contains(heading));
    lists(program, &groups).concat()
}

/// Returns the lines of each group: its heading, and its commands.
fn lists(program: &Command, groups: &[(&'static str, &[&str])]) -> Vec<String> {
    let width = groups
        .iter()
        .flat_map(|(_, names)| *names)
        .map(|name| name.len())
        .max()
        .unwrap_or(0);
    let bold = program.get_styles().get_header();

    let mut lists = Vec::new();
    for &(heading, names) in groups {
        let entries = names.iter().filter_map(|name| {
            let about = program.find_subcommand(name)?.get_about()?;
            // With names of one length, the texts of all groups begin in one column.
            Some(Command::new(format!("{name:width$}")).about(about.clone()))
        });
        let mut group = Command::new(heading)
            .subcommands(entries)
            .disable_help_subcommand(true)
            .max_term_width(100)
            .help_template(format!("{bold}{heading}:{bold:#}\n{{subcommands}}"));
        lists.push(group.render_help().ansi().to_string());
    }
    lists
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_help_has_each_command_once_below_its_heading() {
        let program = crate::Cli::command();
        let help = grouped(program.clone()).render_help().to_string();
        // The terms after the options include "snapshot".
        let (commands, _) = help.split_once("\nOptions:").unwrap();

        for command in program.get_subcommands() {
            let lines = commands
                .matches(&format!("\n  {} ", command.get_name()))
                .count();
            assert_eq!(
                lines,
                usize::from(!command.is_hide_set()),
                "{command}: {help}"
            );
        }

        for start in [
            "Datasets:\n  push ",
            "Streams:\n  publish ",
            "Operating a stream:\n  writer ",
        ] {
            assert!(help.contains(start), "{help}");
        }
    }
}
