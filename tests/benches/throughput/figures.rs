//! Figures of a run, compared with their goals. They are printed as a table, saved as JSON, and
//! written into `docs/benchmarks.md`.

use std::{fs, process::Command, sync::Mutex};

use geoclaim_tests::components::workspace;
use serde::Serialize;

/// A measured ratio or size.
#[derive(Clone, Debug, Serialize)]
struct Figure {
    name: String,
    value: f64,
    goal: f64,
    /// Whether the value must be at least the goal. If not, it must be at most the goal.
    is_minimum: bool,
}

static FIGURES: Mutex<Vec<Figure>> = Mutex::new(Vec::new());

/// Adds a figure that should be at least `goal`.
pub(crate) fn at_least(name: impl Into<String>, value: f64, goal: f64) {
    add(name.into(), value, goal, true);
}

/// Adds a figure that should be at most `goal`.
pub(crate) fn at_most(name: impl Into<String>, value: f64, goal: f64) {
    add(name.into(), value, goal, false);
}

fn add(name: String, value: f64, goal: f64, is_minimum: bool) {
    let figure = Figure {
        name,
        value,
        goal,
        is_minimum,
    };
    FIGURES.lock().unwrap().push(figure);
}

impl Figure {
    fn is_met(&self) -> bool {
        let rounded = (self.value * 100.0).round() / 100.0;
        if self.is_minimum {
            rounded >= self.goal
        } else {
            rounded <= self.goal
        }
    }

    /// Returns the row of the table. `run` names the date and the machine.
    fn row(&self, run: &str) -> String {
        let value = number(self.value);
        let goal = number(self.goal);
        let bound = if self.is_minimum {
            "at least"
        } else {
            "at most"
        };
        let result = if self.is_met() { "yes" } else { "no" };
        format!(
            "| {} | {value} | {bound} {goal} | {result} | {run} |",
            self.name
        )
    }
}

/// Returns a number with at most two decimals.
fn number(value: f64) -> String {
    match value {
        value if value >= 20.0 => format!("{value:.0}"),
        value if value >= 5.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

/// Machine on which the figures were measured.
#[derive(Debug, Serialize)]
struct Machine {
    processor: String,
    /// Whether the processor has instructions for SHA-256. They make it several times faster.
    has_sha_instructions: bool,
    cores: usize,
    memory_gib: u64,
    kernel: String,
}

impl Machine {
    fn this() -> Self {
        let value = |file: &str, name: &str| {
            let text = fs::read_to_string(file).unwrap_or_default();
            let line = text.lines().find(|line| line.starts_with(name));
            let value = line.and_then(|line| line.split_once(':'));
            value.map_or(String::new(), |(_, value)| value.trim().to_owned())
        };
        let memory = value("/proc/meminfo", "MemTotal");
        let kibibytes: u64 = memory.trim_end_matches(" kB").parse().unwrap_or(0);
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let flags = value("/proc/cpuinfo", "flags") + &value("/proc/cpuinfo", "Features");
        Self {
            processor: value("/proc/cpuinfo", "model name"),
            has_sha_instructions: flags
                .split(' ')
                .any(|flag| matches!(flag, "sha_ni" | "sha2")),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            memory_gib: (kibibytes + (1 << 19)) >> 20,
            kernel: kernel.trim().to_owned(),
        }
    }
}

/// Report of a run.
#[derive(Debug, Serialize)]
struct FigureReport {
    date: String,
    machine: Machine,
    figures: Vec<Figure>,
}

const BEGIN: &str = "<!-- Written by tests/bench. -->\n";
const END: &str = "<!-- End of tests/bench. -->";

/// Returns whether the results are written into the documentation.
pub(crate) fn is_saved() -> bool {
    std::env::args().any(|argument| argument == "--save")
}

/// Returns the rows of a page after a run of single benchmarks. Rows that the run did not measure
/// stay.
fn replace_rows(page: &str, figures: &[Figure], run: &str) -> Vec<String> {
    let is_row = |line: &&str| line.starts_with("| ");
    let header_rows = 2;
    let rows = page.lines().filter(is_row).skip(header_rows);
    let mut rows: Vec<String> = rows.map(str::to_owned).collect();
    for figure in figures {
        let name = format!("| {} |", figure.name);
        match rows.iter_mut().find(|row| row.starts_with(&name)) {
            Some(row) => *row = figure.row(run),
            None => rows.push(figure.row(run)),
        }
    }
    rows
}

fn table(rows: &[String]) -> String {
    let rows = rows.join("\n");
    format!("| Figure | Measured | Goal | Met | Run |\n| --- | --- | --- | --- | --- |\n{rows}\n")
}

/// Prints the table. With `--save`, also writes `target/benchmarks.json` and the table of
/// `docs/benchmarks.md`.
///
/// `is_complete` is false for a run of single benchmarks.
pub(crate) fn finish(is_complete: bool) {
    let figures = std::mem::take(&mut *FIGURES.lock().unwrap());
    if figures.is_empty() {
        return;
    }
    let date = Command::new("date")
        .arg("+%Y-%m-%d")
        .output()
        .unwrap()
        .stdout;
    let date = String::from_utf8_lossy(&date).trim().to_owned();
    let machine = Machine::this();
    let processor = machine.processor.replace("(R)", "");
    let processor = processor.split(" Processor").next().unwrap_or_default();
    let run = format!("{date}, {processor}, {} cores", machine.cores);
    let measured: Vec<String> = figures.iter().map(|figure| figure.row(&run)).collect();
    println!("\n{}", table(&measured));
    if !is_saved() {
        return;
    }
    let page = workspace().join("docs/benchmarks.md");
    let text = fs::read_to_string(&page).unwrap();
    let (before, rest) = text
        .split_once(BEGIN)
        .expect("the page has a place for the table");
    let (last, after) = rest
        .split_once(END)
        .expect("the page has an end of the table");
    let rows = if is_complete {
        measured
    } else {
        replace_rows(last, &figures, &run)
    };
    let report = FigureReport {
        date,
        machine,
        figures,
    };
    let json = serde_json::to_string_pretty(&report).unwrap();
    fs::write(workspace().join("target/benchmarks.json"), json).unwrap();
    fs::write(&page, [before, BEGIN, &table(&rows), END, after].concat()).unwrap();
}
