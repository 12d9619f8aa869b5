//! Programs and libraries of others that write or read the same records.

mod debezium;
mod large_messages;
mod pygeoapi;
mod python;
mod vectors;

use std::{path::Path, process::Command};

/// Returns a command for a short program in Java, with the jars of a folder on its class path.
fn java_command(java: &Path, jars: &Path) -> Command {
    let mut command = Command::new(java);
    // The program ends before the optimising compiler would have paid for itself.
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    command.arg("-cp").arg(jars.join("*"));
    command
}
