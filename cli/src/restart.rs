//! Runs the program in a child process, which can have another environment than its parent.

use std::{
    env,
    ffi::OsString,
    io,
    process::{Command, ExitCode},
    time::Duration,
};

use geoclaim_common::platform::{self, StopSignals};

use crate::{failure::Failure, invocation, settings_file::variables::VariableChanges};

/// Variable that tells the child that it has its variables already.
const MARK: &str = "_GEOCLAIM_RESTARTED";

/// Time between two checks whether the child has ended.
const PAUSE: Duration = Duration::from_millis(20);

/// Returns whether this process is such a child.
pub(crate) fn has_happened() -> bool {
    env::var_os(MARK).is_some()
}

/// Runs the program with other variables, and returns its exit status. `arguments` begin with its
/// name.
pub(crate) fn run(arguments: &[OsString], changes: &VariableChanges) -> Result<ExitCode, Failure> {
    let cannot_start = |error: io::Error| {
        Failure::wrong(format!(
            "cannot start the program with its settings: {error}; hint: set them in the environment instead"
        ))
    };

    let mut command = invocation::command().map_err(cannot_start)?;
    command.args(arguments.iter().skip(1)).env(MARK, "1");
    for (name, value) in changes.iter() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(cannot_start)?;
    runtime.block_on(watch(command)).map_err(cannot_start)
}

/// Starts a child, passes on the requests to stop, and waits for its end.
async fn watch(mut command: Command) -> io::Result<ExitCode> {
    let mut signals = StopSignals::listen()?;
    let mut child = command.spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            return Ok(code.map_or(ExitCode::FAILURE, ExitCode::from));
        }
        if tokio::time::timeout(PAUSE, signals.next()).await.is_ok() {
            platform::terminate(child.id());
        }
    }
}
