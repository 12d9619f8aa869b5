//! Runs geoclaim and GDAL in rounds, and keeps their times and other values.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::cache,
    timing::{median, timed},
};

use crate::{
    figures::{add_rounds, note, ratios},
    settings,
};

pub(crate) struct Rounds<'a> {
    pub(crate) folder: &'a Path,
    pub(crate) program: PathBuf,
    /// Seconds or bytes of each round, by name.
    values: BTreeMap<&'static str, Vec<f64>>,
}

impl<'a> Rounds<'a> {
    /// All programs run in the folder.
    pub(crate) fn new(folder: &'a Path) -> Self {
        let rounds = Self {
            folder,
            program: settings::program("geoclaim"),
            values: BTreeMap::new(),
        };
        let version = rounds.gdal("ogr2ogr", &["--version"]).0;
        note(version.split([',', '"']).next().unwrap().trim());
        rounds
    }

    /// Returns the sum of the medians with these names.
    pub(crate) fn median(&self, names: &[&str]) -> f64 {
        names
            .iter()
            .map(|name| median(self.values[name].clone()))
            .sum()
    }

    /// Returns the sum of the values with these names, for each round.
    pub(crate) fn sums(&self, names: &[&str]) -> Vec<f64> {
        let sum =
            |round: usize| -> f64 { names.iter().map(|name| self.values[*name][round]).sum() };
        (0..self.values[names[0]].len()).map(sum).collect()
    }

    /// Adds the ratio of two sums as a figure.
    pub(crate) fn compare(&self, figure: &str, ours: &[&str], theirs: &[&str]) {
        add_rounds(figure, ratios(&self.sums(ours), &self.sums(theirs)));
    }

    pub(crate) fn keep(&mut self, name: &'static str, value: f64) {
        println!("{name}: {value:.2}");
        self.values.entry(name).or_default().push(value);
    }

    /// Runs geoclaim, and keeps the time that a user would wait.
    pub(crate) fn time(&mut self, name: &'static str, line: &str) -> FinishedRun {
        let args = Vec::from_iter(line.split(' ').chain(["--report", "json"]));
        let run = || {
            binary::start_program(&self.program, &args, &[], Some(self.folder))
                .wait_for(Duration::from_secs(3_600))
        };
        let (run, seconds) = timed(run);
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        self.keep(name, seconds);
        run
    }

    /// Runs a program of the GDAL that `tests/bench` has installed. Returns its output and its seconds.
    pub(crate) fn gdal(&self, program: &str, args: &[&str]) -> (String, f64) {
        let prefix = cache::dir().join("gdal");
        let mut command = Command::new(prefix.join("bin").join(program));
        for (name, folder) in [
            ("PROJ_DATA", "share/proj"),
            ("GDAL_DATA", "share/gdal"),
            ("GDAL_DRIVER_PATH", "lib/gdalplugins"),
        ] {
            command.env(name, prefix.join(folder));
        }
        let (output, seconds) = timed(|| command.args(args).current_dir(self.folder).output());
        let output = output.expect("tests/bench installs GDAL");
        assert!(
            output.status.success(),
            "{program} {args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        (
            String::from_utf8_lossy(&output.stdout).into_owned(),
            seconds,
        )
    }
}

/// Returns the size of a file or a folder, in bytes.
pub(crate) fn size_of(path: &Path) -> f64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| size_of(&entry.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).unwrap().len() as f64,
    }
}
