//! Signals, threads and children.

use std::{
    io,
    os::windows::process::CommandExt as _,
    process::{Command, Stdio},
};

use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose};

/// Flag of `CreateProcess`.
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

/// Does nothing, because Windows has no such limit.
pub fn raise_open_files_limit() {}

/// Listens for the requests to stop: Ctrl-C, Ctrl-Break, and the closing of the console.
#[derive(Debug)]
pub struct StopSignals(CtrlC, CtrlBreak, CtrlClose);

impl StopSignals {
    /// Starts to listen. The requests then no longer end the process.
    ///
    /// # Errors
    /// Returns an error if the system refuses that.
    pub fn listen() -> io::Result<Self> {
        Ok(Self(
            windows::ctrl_c()?,
            windows::ctrl_break()?,
            windows::ctrl_close()?,
        ))
    }

    /// Waits for the next request.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
            _ = self.2.recv() => {}
        }
    }
}

/// Runs the work of a whole program with a stack of at least 8 MiB. The first thread has only one.
pub fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let mut work = Some(work);
    let mut run = || work.take().map(|work| work());
    let result = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(16 << 20);
        let ended = thread.spawn_scoped(scope, &mut run).ok()?.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    // If no thread can be started, the work is still there.
    result
        .or_else(run)
        .unwrap_or_else(|| unreachable!("the work runs once"))
}

/// Leaves the priority as it is.
///
/// # Errors
/// Returns none.
pub fn lower_priority(_: i32) -> io::Result<()> {
    Ok(())
}

/// Keeps Ctrl-C in the console from a child.
pub fn supervise(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// Ends a child at once, because Windows has no request to stop for one process.
pub fn terminate(child: u32) {
    let mut command = Command::new("taskkill");
    command.args(["/F", "/PID", &child.to_string()]);
    // Fails only if the child has ended.
    let _ = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
}
