//! A component process that can be started, stopped, frozen and restarted.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::Unavailable;
use super::folder::Folder;
use super::ports;
use super::process::{Process, Signal};

/// Maximum wait for a component to start. Long, because a dozen brokers can start at once on two busy cores.
const START_DEADLINE: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const LOG_LINES_SHOWN: usize = 6;

/// A component with a command that can run repeatedly with the same files and ports.
#[derive(Debug)]
pub(super) struct Service {
    name: &'static str,
    command: Command,
    log: PathBuf,
    scratch: Vec<PathBuf>,
    process: Option<Process>,
}

impl Service {
    /// Creates a component without starting it. `scratch` lists the files to remove at its end.
    pub(super) fn new(
        name: &'static str,
        command: Command,
        log: PathBuf,
        scratch: Vec<PathBuf>,
    ) -> Self {
        Self {
            name,
            command,
            log,
            scratch,
            process: None,
        }
    }

    /// Starts the component and waits until `ready` returns `true`. Kills it first if it is
    /// running.
    ///
    /// # Errors
    ///
    /// If the component ends, or is not ready within [`START_DEADLINE`]. It is not running
    /// afterwards. The error contains the last lines of its log.
    pub(super) fn start(&mut self, ready: impl Fn() -> bool) -> Result<(), Unavailable> {
        self.stop_hard();
        let process = Process::spawn(&self.command, &self.log, &self.scratch).map_err(|error| {
            Unavailable::because(&format!("{}: cannot start", self.name), &error)
        })?;
        let deadline = Instant::now() + START_DEADLINE;
        while !ready() {
            if !process.is_alive() || Instant::now() > deadline {
                let fate = if process.is_alive() {
                    "was not ready in time"
                } else {
                    "ended while starting"
                };
                let log = self.log_tail();
                return Err(Unavailable(format!(
                    "{} {fate}; last log lines: {log}",
                    self.name
                )));
            }
            thread::sleep(POLL_INTERVAL);
        }
        self.process = Some(process);
        Ok(())
    }

    /// Runs another command to its end, with the same log and the same watchdog.
    ///
    /// Does not check whether the command succeeds.
    pub(super) fn run_once(&self, command: &Command) -> Result<(), Unavailable> {
        let process = Process::spawn(command, &self.log, &self.scratch).map_err(|error| {
            Unavailable::because(&format!("{}: cannot prepare", self.name), &error)
        })?;
        let deadline = Instant::now() + START_DEADLINE;
        while process.is_alive() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        process.kill_and_keep_files();
        Ok(())
    }

    /// Kills the component and keeps its files. Does nothing if it is not running.
    pub(super) fn stop_hard(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill_and_keep_files();
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) -> io::Result<()> {
        let stopped = || io::Error::other(format!("{} is not running", self.name));
        self.process.as_mut().ok_or_else(stopped)?.signal(signal)
    }

    /// Waits until the component has ended.
    pub(super) fn wait_until_gone(&self, within: Duration) -> io::Result<()> {
        let deadline = Instant::now() + within;
        while self.process.as_ref().is_some_and(Process::is_alive) {
            if Instant::now() > deadline {
                return Err(io::Error::other(format!(
                    "{} has not ended within {within:?}",
                    self.name
                )));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    pub(super) fn log(&self) -> &PathBuf {
        &self.log
    }

    /// Returns the last lines of the log, without empty lines and Java stack frames.
    pub(super) fn log_tail(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines = text.lines().map(str::trim);
        let lines: Vec<&str> = lines
            .filter(|line| !line.is_empty() && !line.starts_with("at "))
            .collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join(" | ")
    }
}

/// Starts a component. Tries once more with other ports if another process has taken one.
pub(super) fn start_on_free_ports<T>(
    start: impl Fn() -> Result<T, Unavailable>,
) -> Result<T, Unavailable> {
    start().or_else(|reason| {
        let port_taken = reason.0.to_lowercase().contains("address already in use");
        if port_taken { start() } else { Err(reason) }
    })
}

/// An in-memory component with one port, which tests never stop.
#[derive(Debug)]
pub(super) struct Emulator {
    // Declared before the folder: fields drop in order, so the process ends before its files go.
    _service: Service,
    _folder: Folder,
    pub(super) address: String,
}

impl Emulator {
    /// Starts an emulator in its own folder and waits until `ready` returns `true`.
    ///
    /// `command` and `ready` receive the address on which the emulator listens.
    pub(super) fn start(
        name: &'static str,
        command: impl Fn(&str) -> Command,
        ready: impl Fn(&str) -> bool,
    ) -> Result<Self, Unavailable> {
        let because = |error: io::Error| Unavailable::because(name, &error);
        start_on_free_ports(|| {
            let folder = Folder::create(name).map_err(because)?;
            let address = format!("127.0.0.1:{}", ports::free(1).map_err(because)?[0]);
            let mut command = command(&address);
            command.current_dir(folder.path());
            let mut service = Service::new(name, command, folder.path().join("log"), Vec::new());
            service.start(|| ready(&address))?;
            Ok(Self {
                _service: service,
                _folder: folder,
                address,
            })
        })
    }
}
