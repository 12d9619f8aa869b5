//! Runs a component as a child process that ends with the test process.
//!
//! Dropping a value is not enough: values in a `static` are never dropped, and a test process may
//! be killed. Each child is therefore started by a watchdog, a short `sh` script that reads
//! commands from a pipe. Only the test process holds the other end.
//!
//! The pipe closes when the value is dropped or the test process ends for any reason. The watchdog
//! then kills the child and removes its files.
//!
//! The watchdog is the child's parent, so the system cannot reuse the process id before the
//! watchdog signals it. The watchdog leads its own process group, so Ctrl-C in the terminal does
//! not end it.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Script of the watchdog.
///
/// It ignores signals only after the child has started, because a child inherits ignored signals.
const WATCHDOG: &str = r#"
log=$1; shift
"$@" </dev/null >>"$log" 2>&1 &
child=$!
trap '' PIPE HUP INT TERM
echo "$child"
set --
while read -r order path; do
  case $order in
    remove) set -- "$@" "$path" ;;
    keep) set -- ;;
    *) kill -s "$order" "$child"; echo done ;;
  esac
done
kill -s KILL "$child"
wait "$child"
[ $# -eq 0 ] || rm -rf -- "$@"
"#;

/// Maximum wait for the watchdog to kill the child and remove its files.
const STOP_DEADLINE: Duration = Duration::from_secs(10);

/// Returns whether this program has the profile `release`, as a benchmark has.
pub(crate) fn is_release() -> bool {
    let own = std::env::current_exe().expect("the path of this program");
    // The program is PROFILE/build/PACKAGE/HASH/out/NAME.
    let profile = own.ancestors().nth(5);
    profile.is_some_and(|folder| folder.ends_with("release"))
}

/// A signal for [`Process::signal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Freezes the child: its connections stay open, but it does not respond.
    Stop,
    /// Resumes a frozen child.
    Continue,
    /// Kills the child immediately, before it can flush data or close connections.
    Kill,
    /// Asks the child to end. PostgreSQL then ends without a checkpoint.
    Quit,
}

/// A running child process and its watchdog. Dropping it kills the child and removes its files.
#[derive(Debug)]
pub struct Process {
    pid: u32,
    watchdog: Child,
    orders: Option<ChildStdin>,
    replies: BufReader<ChildStdout>,
}

impl Process {
    /// Starts `command` with its program, arguments, environment and folder.
    ///
    /// The child's output is appended to `log`. Its input is empty. `scratch` lists the files and
    /// folders to remove when the child ends.
    ///
    /// # Errors
    ///
    /// If `sh` is missing or no process can be started. A missing program is no error here: it
    /// appears in the log, and [`Process::is_alive`] returns `false`.
    pub fn spawn(command: &Command, log: &Path, scratch: &[PathBuf]) -> io::Result<Self> {
        let mut watchdog = Command::new("sh");
        watchdog.args(["-c", WATCHDOG, "watchdog"]).arg(log);
        watchdog.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => watchdog.env(name, value),
                None => watchdog.env_remove(name),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            watchdog.current_dir(folder);
        }
        watchdog
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut watchdog = watchdog.process_group(0).spawn()?;
        let (Some(orders), Some(replies)) = (watchdog.stdin.take(), watchdog.stdout.take()) else {
            return Err(io::Error::other("the watchdog has no pipes"));
        };
        let mut process = Self {
            pid: 0,
            watchdog,
            orders: Some(orders),
            replies: BufReader::new(replies),
        };
        process.pid = process.reply()?.parse().map_err(io::Error::other)?;
        for path in scratch {
            process.order(&format!("remove {}", path.display()))?;
        }
        Ok(process)
    }

    /// Returns the child's process id.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Returns whether the child is running or frozen.
    ///
    /// Always returns `true` on systems without `/proc`.
    pub fn is_alive(&self) -> bool {
        let Ok(stat) = fs::read_to_string(format!("/proc/{}/stat", self.pid)) else {
            return !Path::new("/proc/self/stat").exists();
        };
        // The state follows the name. The name is in parentheses and may contain parentheses.
        let state = stat
            .rsplit_once(')')
            .and_then(|(_, rest)| rest.trim_start().chars().next());
        !matches!(state, None | Some('Z' | 'X'))
    }

    /// Sends a signal to the child and waits until it is sent.
    ///
    /// # Errors
    ///
    /// If the watchdog has ended.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        self.order(match signal {
            Signal::Stop => "STOP",
            Signal::Continue => "CONT",
            Signal::Kill => "KILL",
            Signal::Quit => "QUIT",
        })?;
        self.reply().map(drop)
    }

    /// Kills the child and keeps its files, so that another process can use them.
    pub fn kill_and_keep_files(mut self) {
        let _ = self.order("keep");
    }

    fn order(&mut self, order: &str) -> io::Result<()> {
        let orders = self.orders.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        orders.write_all(format!("{order}\n").as_bytes())
    }

    fn reply(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.orders.take());
        let deadline = Instant::now() + STOP_DEADLINE;
        while matches!(self.watchdog.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(5));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a child that ignores HUP, INT and TERM. `folder` is removed when the child ends.
    fn stubborn(folder: &Path) -> Process {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "trap '' HUP INT TERM; echo up; while :; do sleep 1; done",
        ]);
        let process = Process::spawn(&command, &folder.join("log"), &[folder.to_owned()]).unwrap();
        while fs::read_to_string(folder.join("log")).unwrap_or_default() != "up\n" {
            thread::sleep(Duration::from_millis(1));
        }
        process
    }

    fn is_running(pid: u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    #[test]
    fn a_child_and_its_files_go_when_the_owner_goes() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = stubborn(folder.path());
        let pid = process.pid();
        process.signal(Signal::Stop).unwrap();
        assert!(
            process.is_alive() && is_running(pid),
            "a frozen child is alive"
        );
        drop(process);
        assert!(!is_running(pid) && !folder.path().exists());
    }

    #[test]
    fn a_killed_child_is_noticed_and_its_files_can_be_kept() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = stubborn(folder.path());
        process.signal(Signal::Kill).unwrap();
        while process.is_alive() {
            thread::sleep(Duration::from_millis(1));
        }
        process.kill_and_keep_files();
        assert!(folder.path().join("log").exists());
    }
}
