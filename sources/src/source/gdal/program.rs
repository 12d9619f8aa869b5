//! Runs a program of GDAL, and reads its messages.

use std::process::{Command, Stdio};

use geoclaim_common::{Message, platform::GDAL_ADVICE};

use super::installation::{self, VARIABLE};

/// Parts of warnings that do not concern the data, or only the temporary GeoPackage.
const HARMLESS: [&str; 9] = [
    "layer creation option",
    "user_version",
    "successfully parsed",
    "Feature id not preserved",
    "Registering non-standard",
    "is inserted into layer",
    "already exists. Renaming it",
    "Converting it to String(JSON)",
    "does not natively support Time type",
];

/// Program that has ended.
#[derive(Debug)]
pub(super) struct GdalRun {
    pub(super) output: String,
    messages: String,
    /// Whether it has exited with 0. After some errors, GDAL goes on and does so.
    pub(super) has_succeeded: bool,
}

pub(super) fn command(name: &str) -> Command {
    let mut command = installation::command(name);
    // These drivers would open the files and servers that a file names.
    command.args(["--config", "OGR_SKIP", "OGR_VRT,WFS,OAPIF,GML,NAS"]);
    // Otherwise, many warnings would hide an error.
    command.args(["--config", "CPL_MAX_ERROR_REPORTS", "2000000000"]);
    command.stdin(Stdio::null());
    command
}

impl GdalRun {
    /// Runs a command to its end, and collects its output. Fails only if it cannot be started.
    pub(super) fn execute(command: &mut Command) -> Result<Self, Message> {
        let output = command.output().map_err(|error| {
            message!(
                "{} of GDAL cannot be started ({error}); hint: {GDAL_ADVICE}, or name the folder of its programs in {VARIABLE}",
                command.get_program().display()
            )
        })?;

        let mut messages = String::from_utf8_lossy(&output.stderr).into_owned();
        if messages.is_empty() && !output.status.success() {
            messages = output.status.to_string();
        }
        Ok(Self {
            output: String::from_utf8_lossy(&output.stdout).into_owned(),
            messages,
            has_succeeded: output.status.success(),
        })
    }

    fn errors(&self) -> impl Iterator<Item = &str> {
        self.messages
            .lines()
            .filter(|line| line.starts_with("ERROR"))
            // Newer versions say this of a name with letters beyond ASCII, and then find the table.
            .filter(|line| !(self.has_succeeded && line.contains("Cannot find table")))
    }

    /// Returns the cause if the program has failed.
    pub(super) fn check(&self) -> Result<(), Message> {
        let mut cause = self.errors().next();
        if cause.is_none() && !self.has_succeeded {
            cause = self.messages.lines().next();
        }
        match cause {
            Some(cause) => Err(message!(
                "GDAL fails: {cause}; hint: check that the file is whole"
            )),
            None => Ok(()),
        }
    }

    /// Returns whether all errors are about single geometries of a Shapefile, which are then null.
    pub(super) fn has_lost_only_shapes(&self) -> bool {
        self.has_succeeded
            && self
                .errors()
                .all(|line| line.contains(".shp file") || line.contains("shape "))
    }

    /// Returns the texts of the warnings that concern the data.
    pub(super) fn warnings(&self) -> impl Iterator<Item = &str> {
        self.messages
            .lines()
            .filter(|line| line.starts_with("Warning"))
            .filter(|line| !HARMLESS.iter().any(|harmless| line.contains(harmless)))
            .map(|line| line.split_once(": ").map_or(line, |(_, text)| text))
    }

    /// Returns the name that a column has in the source. Those of a GeoPackage must differ in more than
    /// their case.
    pub(super) fn original_name<'a>(&'a self, name: &'a str) -> &'a str {
        let end = format!("' already exists. Renaming it as '{name}'");
        self.messages
            .lines()
            .find_map(|line| line.strip_suffix(&end)?.split_once("Field '"))
            .map_or(name, |(_, before)| before)
    }
}
