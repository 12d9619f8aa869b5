//! Signals, threads and children.

use std::{io, os::unix::process::CommandExt as _, process::Command};

use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};
use tokio::signal::unix::{self, SignalKind};

/// Listens for the requests to stop: SIGINT and SIGTERM.
#[derive(Debug)]
pub struct StopSignals([unix::Signal; 2]);

impl StopSignals {
    /// Starts to listen. The requests then no longer end the process.
    ///
    /// # Errors
    /// Returns an error if the system refuses that.
    pub fn listen() -> io::Result<Self> {
        let interrupt = unix::signal(SignalKind::interrupt())?;
        Ok(Self([interrupt, unix::signal(SignalKind::terminate())?]))
    }

    /// Waits for the next request.
    pub async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Runs the work of a whole program with a stack of at least 8 MiB, which the first thread has here.
pub fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    work()
}

/// Lowers the priority of this thread and of those that it starts. macOS lowers that of the process.
///
/// # Errors
/// Returns an error if the system refuses that.
pub fn lower_priority(niceness: i32) -> io::Result<()> {
    Ok(rustix::process::setpriority_process(None, niceness)?)
}

/// Lets the process open as many files and connections as the system allows. Most systems begin with 1,024.
pub fn raise_open_files_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // After a refusal, the lower limit stays.
    let _ = setrlimit(Resource::Nofile, limit);
}

/// Keeps Ctrl-C in the terminal from a child. On Linux, the child stops if this process ends, even if it is killed.
#[allow(unsafe_code, reason = "the standard library cannot do this")]
pub fn supervise(command: &mut Command) {
    command.process_group(0);
    #[cfg(target_os = "linux")]
    {
        let request = || {
            Ok(rustix::process::set_parent_process_death_signal(Some(
                Signal::TERM,
            ))?)
        };
        // SAFETY: `request` allocates no memory and takes no lock.
        unsafe { command.pre_exec(request) };
    }
}

/// Asks a child to stop. It must not have been waited for, so that its id is not in use again.
pub fn terminate(child: u32) {
    if let Some(child) = i32::try_from(child).ok().and_then(Pid::from_raw) {
        // Fails only if the child has ended.
        let _ = kill_process(child, Signal::TERM);
    }
}
