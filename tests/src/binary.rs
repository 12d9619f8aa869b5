//! Runs the real `geoclaim` binary as a child process.

use std::{
    collections::BTreeMap,
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::OnceLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use serde_json::Value;

use crate::components::{self, process::is_release};

/// Returns the time limit of one run or wait: ten minutes, unless `tests/run` has set another.
fn time_limit() -> Duration {
    let seconds = std::env::var("GEOCLAIM_TEST_PATIENCE");
    Duration::from_secs(seconds.map_or(600, |text| text.parse().expect("seconds")))
}

/// Returns the path of the program `geoclaim`.
///
/// # Panics
/// If the build fails.
pub fn path() -> &'static Path {
    example("geoclaim")
}

/// Returns the path of `tests/examples/dies-at.rs`, a consumer that kills itself at a given point.
///
/// # Panics
/// If the build fails.
pub fn dies_at() -> &'static Path {
    example("dies-at")
}

/// Returns the path of an example, or of the program.
///
/// `tests/run` lists what it has built in `TEST_PROGRAMS`. For another name, the first call asks
/// Cargo, which does not build the programs of other packages for a test.
///
/// # Panics
/// If the build fails.
pub fn example(name: &str) -> &'static Path {
    // The build of one program must not delay a running test that uses one that it already has.
    static BUILT: Mutex<BTreeMap<String, &OnceLock<PathBuf>>> = Mutex::new(BTreeMap::new());
    let new_cell = || &*Box::leak(Box::default());
    let cell = *BUILT.lock().entry(name.to_owned()).or_insert_with(new_cell);
    cell.get_or_init(|| already_built(name).unwrap_or_else(|| build(name)))
}

fn already_built(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("TEST_PROGRAMS")?).find(|path| path.ends_with(name))
}

fn build(name: &str) -> PathBuf {
    let mut cargo = Command::new(option_env!("CARGO").unwrap_or("cargo"));
    let kind = if name == "geoclaim" {
        "--bin"
    } else {
        "--example"
    };
    // With the same packages, the dependencies have the same features, so nothing is built twice.
    cargo
        .args(["build", "--message-format=json-render-diagnostics"])
        .arg("--workspace")
        .args([kind, name])
        .current_dir(components::workspace());
    if is_release() {
        cargo.arg("--release");
    }
    without_test_variables(&mut cargo);
    let output = cargo.stderr(Stdio::inherit()).output().expect("cargo runs");
    assert!(output.status.success(), "cannot build {name}");
    let messages = String::from_utf8_lossy(&output.stdout).into_owned();
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|message| message["target"]["name"] == name)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .expect("Cargo names the program")
}

/// Removes variables that only test programs have. They would make Cargo build some dependencies
/// again.
pub fn without_test_variables(command: &mut Command) {
    let is_of_test =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars().filter(|(name, _)| is_of_test(name)) {
        command.env_remove(name);
    }
}

/// Result of a finished run of the binary.
#[derive(Debug)]
pub struct FinishedRun {
    /// Exit status of the process.
    pub status: ExitStatus,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
    /// Peak anonymous memory (`RssAnon`, without the page cache), in bytes. Sampled every 10 ms.
    pub peak_bytes: u64,
    /// User and system CPU time, in seconds. Sampled every 10 ms.
    pub cpu_seconds: f64,
}

impl FinishedRun {
    /// Returns the exit code, or -1 if a signal ended the process.
    pub fn code(&self) -> i32 {
        self.status.code().unwrap_or(-1)
    }

    /// Returns the errors on standard error, each with the lines of its causes and hints.
    pub fn errors(&self) -> Vec<String> {
        let mut lines = self.stderr.lines().peekable();
        let continues = |line: &&str| {
            ["  ", "note: ", "hint: "]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let mut errors = Vec::new();
        while let Some(first) = lines.find(|line| line.starts_with("error")) {
            let mut error = vec![first];
            error.extend(std::iter::from_fn(|| lines.next_if(continues)));
            errors.push(error.join("\n"));
        }
        errors
    }

    /// Returns the last line of standard output as JSON.
    ///
    /// # Panics
    /// If the line is not JSON.
    pub fn report(&self) -> Value {
        let last = self.stdout.lines().last().unwrap_or_default();
        serde_json::from_str(last).unwrap_or_else(|error| {
            panic!(
                "the last line is no JSON report: {error}\n{}\n{}",
                self.stdout, self.stderr
            )
        })
    }

    /// Returns each line of standard output as JSON.
    ///
    /// # Panics
    /// If a line is not JSON.
    pub fn lines(&self) -> Vec<Value> {
        self.stdout
            .lines()
            .map(|line| serde_json::from_str(line).expect("a line of JSON"))
            .collect()
    }
}

/// A running process of the binary. Dropping it kills the process.
#[derive(Debug)]
pub struct RunningProcess {
    child: Child,
    out: PathBuf,
    err: PathBuf,
    has_started: bool,
    peak_bytes: u64,
    cpu_seconds: f64,
    _folder: tempfile::TempDir,
}

/// Starts the binary with `args` and `env`. Runs it in `folder`, or else in a temporary folder.
///
/// # Panics
/// If the binary does not start.
pub fn start(args: &[&str], env: &[(String, String)], folder: Option<&Path>) -> RunningProcess {
    start_program(path(), args, env, folder)
}

/// Does the same with another program, such as an example.
///
/// # Panics
/// If the program does not start.
pub fn start_program(
    program: &Path,
    args: &[&str],
    env: &[(String, String)],
    folder: Option<&Path>,
) -> RunningProcess {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    let out = scratch.path().join("out");
    let err = scratch.path().join("err");
    let mut command = Command::new(program);
    // The user's settings, such as those of `tests/services up`, would change what a test runs.
    let is_setting = |name: &str| {
        name.starts_with("AWS_") || (name.starts_with("GEOCLAIM_") && name != "GEOCLAIM_LOG")
    };
    for (name, _) in std::env::vars().filter(|(name, _)| is_setting(name)) {
        command.env_remove(name);
    }
    // No run may use the user's AWS profiles, or ask the real address for the role of the machine.
    command
        .env("HOME", scratch.path())
        .env("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1");
    command
        .args(args)
        .envs(env.iter().cloned())
        .stdin(Stdio::piped());
    command
        .stdout(fs::File::create(&out).expect("a file"))
        .stderr(fs::File::create(&err).expect("a file"));
    command.current_dir(folder.unwrap_or(scratch.path()));
    let child = command.spawn().expect("the binary starts");
    RunningProcess {
        child,
        out,
        err,
        has_started: false,
        peak_bytes: 0,
        cpu_seconds: 0.0,
        _folder: scratch,
    }
}

/// Runs the binary in a temporary folder with `input` as standard input, and waits for its end.
///
/// # Panics
/// If the binary does not start, or exceeds the time limit.
pub fn run(args: &[&str], env: &[(String, String)], input: &[u8]) -> FinishedRun {
    run_in(args, env, input, None)
}

/// As [`run`], in `folder`.
///
/// # Panics
/// If the binary does not start, or exceeds the time limit.
pub fn run_in(
    args: &[&str],
    env: &[(String, String)],
    input: &[u8],
    folder: Option<&Path>,
) -> FinishedRun {
    let mut running = start(args, env, folder);
    let mut stdin = running.child.stdin.take().expect("a pipe");
    let input = input.to_vec();
    let writer = std::thread::spawn(move || drop(stdin.write_all(&input)));
    let run = running.wait();
    writer.join().expect("the input thread ends");
    run
}

impl RunningProcess {
    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Writes to standard input and keeps it open.
    ///
    /// # Panics
    /// If the process has closed its standard input.
    pub fn write(&mut self, input: &[u8]) {
        let stdin = self.child.stdin.as_mut().expect("a pipe");
        stdin
            .write_all(input)
            .and_then(|()| stdin.flush())
            .expect("the process reads its input");
    }

    /// Closes standard input, so that the process sees its end.
    pub fn close_input(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Sends a signal by name, such as `STOP`.
    ///
    /// # Panics
    /// If the program `kill` is missing.
    pub fn signal(&self, name: &str) {
        Command::new("kill")
            .args([&format!("-{name}"), &self.pid().to_string()])
            .status()
            .expect("kill runs");
    }

    /// Returns the standard error written so far.
    pub fn stderr(&self) -> String {
        fs::read_to_string(&self.err).unwrap_or_default()
    }

    /// Waits until `holds` returns `true`, while the process works.
    ///
    /// # Panics
    /// At the time limit, with `what` and the standard error of the process.
    pub fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let since = Instant::now();
        while !holds() {
            let is_in_time = since.elapsed() < time_limit();
            assert!(is_in_time, "{what}\n{}", self.stderr());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Returns the standard output written so far.
    pub fn stdout(&self) -> String {
        fs::read_to_string(&self.out).unwrap_or_default()
    }

    /// Waits for the end of the process and samples its memory and CPU time.
    ///
    /// # Panics
    /// If the process exceeds the time limit.
    pub fn wait(&mut self) -> FinishedRun {
        self.wait_for(time_limit())
    }

    /// Waits like [`Self::wait`], but panics only after `patience`.
    pub fn wait_for(&mut self, patience: Duration) -> FinishedRun {
        let started = Instant::now();
        let status = loop {
            self.look();
            match self.child.try_wait().expect("a child") {
                Some(status) => break status,
                None if started.elapsed() > patience => {
                    let _ = self.child.kill();
                    panic!("still running after {patience:?}\n{}", self.stderr());
                }
                None => std::thread::sleep(Duration::from_millis(10)),
            }
        };
        let Self {
            peak_bytes,
            cpu_seconds,
            ..
        } = *self;
        FinishedRun {
            status,
            stdout: self.stdout(),
            stderr: self.stderr(),
            peak_bytes,
            cpu_seconds,
        }
    }

    /// Returns whether the child has yet to load its program. Linux can return from `spawn` while
    /// the child still shares the memory of the tests, and then reports that memory as the child's.
    fn is_starting(&self) -> bool {
        fs::read_link(format!("/proc/{}/exe", self.pid()))
            .is_ok_and(|program| std::env::current_exe().is_ok_and(|own| own == program))
    }

    fn look(&mut self) {
        self.has_started = self.has_started || !self.is_starting();
        if !self.has_started {
            return;
        }
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap_or_default();
        let anonymous = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
        self.peak_bytes = self.peak_bytes.max(anonymous.unwrap_or(0) * 1024);
        // Fields 14 and 15 are user and system time, in hundredths of a second. Splitting at spaces
        // works because field 2, the process name, contains none.
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        let ticks: u64 = stat
            .split_whitespace()
            .skip(13)
            .take(2)
            .filter_map(|ticks| ticks.parse::<u64>().ok())
            .sum();
        self.cpu_seconds = self.cpu_seconds.max(ticks as f64 / 100.0);
    }
}

impl Drop for RunningProcess {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
