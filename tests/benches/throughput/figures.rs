//! Figures of a run. They are printed as a table, saved as JSON, and written into `docs/reference/benchmarks.md`.

use std::{fs, sync::Mutex};

use geoclaim_tests::{components::workspace, timing::median};
use serde::Serialize;

/// A measured ratio or size.
#[derive(Clone, Debug, Serialize)]
struct Figure {
    name: String,
    /// Median of the samples.
    value: f64,
    /// Values of the rounds, in ascending order.
    samples: Vec<f64>,
}

impl Figure {
    fn row(&self) -> String {
        let range = match self.samples[..] {
            [least, .., most] => format!(
                "{} to {} in {} rounds",
                number(least),
                number(most),
                self.samples.len()
            ),
            _ => String::new(),
        };
        format!("| {} | {} | {range} |\n", self.name, number(self.value))
    }
}

static FIGURES: Mutex<Vec<Figure>> = Mutex::new(Vec::new());

/// Figures of the benchmarks that have ended.
static SAVED: Mutex<Vec<Figure>> = Mutex::new(Vec::new());

/// Versions of peers, and sizes of inputs.
static NOTES: Mutex<Vec<String>> = Mutex::new(Vec::new());

pub(crate) fn add(name: impl Into<String>, value: f64) {
    add_rounds(name, vec![value]);
}

/// Adds a figure with its value in each round.
pub(crate) fn add_rounds(name: impl Into<String>, mut samples: Vec<f64>) {
    samples.sort_by(f64::total_cmp);
    let name = name.into();
    let value = median(samples.clone());
    println!("{name}: {}", number(value));
    FIGURES.lock().unwrap().push(Figure {
        name,
        value,
        samples,
    });
}

/// Divides the value of each round by that of the other tool in the same round.
pub(crate) fn ratios(ours: &[f64], theirs: &[f64]) -> Vec<f64> {
    assert_eq!(ours.len(), theirs.len());
    ours.iter().zip(theirs).map(|(a, b)| a / b).collect()
}

/// Adds the version of a peer, or the size of the input, to the description of the run.
pub(crate) fn note(text: &str) {
    let mut notes = NOTES.lock().unwrap();
    notes.push(format!(", {text}"));
    notes.dedup();
}

/// Returns a number with two or three significant digits.
fn number(value: f64) -> String {
    match value {
        value if value >= 20.0 => format!("{value:.0}"),
        value if value >= 5.0 => format!("{value:.1}"),
        value if value >= 0.1 => format!("{value:.2}"),
        value => format!("{value:.3}"),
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
    machine: Machine,
    figures: Vec<Figure>,
}

const END: &str = "<!-- End of tests/bench. -->";

/// Returns whether the results are written into the documentation.
pub(crate) fn is_saved() -> bool {
    std::env::args().any(|argument| argument == "--save")
}

/// Prints the table of a benchmark. With `--save`, also writes `target/benchmarks.json`, and replaces that
/// table in `docs/reference/benchmarks.md`, if the page has one.
pub(crate) fn finish(name: &str) {
    let figures = std::mem::take(&mut *FIGURES.lock().unwrap());
    let is_empty = figures.is_empty();
    let machine = Machine::this();
    let sha = if machine.has_sha_instructions {
        ""
    } else {
        " and no SHA instructions"
    };
    let table = format!(
        "`tests/bench {}` on {} cores of an {} with {} GiB{sha}{}:\n\n| Figure | Measured | Range |\n| --- | --- | --- |\n{}",
        name,
        machine.cores,
        machine.processor,
        machine.memory_gib,
        std::mem::take(&mut *NOTES.lock().unwrap()).concat(),
        String::from_iter(figures.iter().map(Figure::row)),
    );
    println!("\n{table}");
    if !is_saved() || is_empty {
        return;
    }
    let mut all = SAVED.lock().unwrap();
    all.extend(figures);
    let report = FigureReport {
        machine,
        figures: all.clone(),
    };
    let json = serde_json::to_string_pretty(&report).unwrap();
    fs::create_dir_all(workspace().join("target")).unwrap();
    fs::write(workspace().join("target/benchmarks.json"), json).unwrap();
    let page = workspace().join("docs/reference/benchmarks.md");
    let text = fs::read_to_string(&page).unwrap();
    let begin = format!("<!-- Written by tests/bench {name}. -->\n");
    if let Some((before, rest)) = text.split_once(&begin) {
        let (_, after) = rest.split_once(END).expect("an end of the table");
        fs::write(&page, [before, &begin, &table, END, after].concat()).unwrap();
    }
}
