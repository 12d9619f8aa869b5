//! The program `geoclaim`. Its code is a library, so that the Python module can contain it.

use std::{env, process::ExitCode};

#[allow(
    unsafe_code,
    reason = "the libraries for the clouds read their settings only from the environment"
)]
fn main() -> ExitCode {
    geoclaim_cli::main(&|name, value| {
        // SAFETY: the process has just begun, and the library calls this before it starts a thread.
        // On Windows, where it has one by then, these functions are always safe.
        unsafe {
            match value {
                Some(value) => env::set_var(name, value),
                None => env::remove_var(name),
            }
        }
        Ok(())
    })
}
