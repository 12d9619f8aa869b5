//! Native part of the Python module `geoclaim`. The package in `python/geoclaim` is its only caller.
//!
//! It calls the jobs of the crate `geoclaim`, and contains the program of `geoclaim-cli`.
//!
//! Each call of the library is a [job](job::PythonJob) on a thread of its own. Python waits for it in short
//! steps, and between them handles signals, passes on the log, and shows the progress.

#[macro_use(message)]
extern crate geoclaim_common;

mod changes;
mod error;
mod events;
mod feed;
mod fork;
mod frame;
mod job;
mod log;
mod partition;
mod publish;
mod reading;
mod release;
mod selection;
mod table;
mod topic;

use std::{
    ffi::{OsStr, OsString},
    io,
    process::ExitCode,
};

use pyo3::prelude::*;

/// Runs the program `geoclaim`, and returns its exit status. `launcher` starts it again.
#[pyfunction]
fn run_program(python: Python<'_>, launcher: Vec<OsString>, arguments: Vec<OsString>) -> u8 {
    let status = python.detach(|| geoclaim_cli::run_embedded(launcher, arguments, &set_variable));
    // An `ExitCode` can only be compared, and does not tell its number.
    (0..=u8::MAX)
        .find(|code| ExitCode::from(*code) == status)
        .unwrap_or(1)
}

/// Changes `os.environ`, so that the interpreter keeps control of its environment.
fn set_variable(name: &str, value: Option<&str>) -> io::Result<()> {
    let changed = Python::attach(|python| {
        let variables = python.import("os")?.getattr("environ")?;
        let name = OsStr::new(name);
        match value {
            Some(value) => variables.set_item(name, OsStr::new(value)),
            None => variables.del_item(name),
        }
    });
    changed.map_err(io::Error::other)
}

#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    geoclaim::Setting::show_names_of(error::argument);
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<topic::PythonTopic>()?;
    module.add_class::<job::PythonJob>()?;
    module.add_class::<changes::PythonChanges>()?;
    module.add_class::<feed::PythonFeed>()?;
    module.add_class::<table::PythonTable>()?;
    module.add_function(wrap_pyfunction!(log::take_log, module)?)?;
    module.add_function(wrap_pyfunction!(partition::read_partition, module)?)?;
    module.add_function(wrap_pyfunction!(release::split_address, module)?)?;
    module.add_function(wrap_pyfunction!(run_program, module)?)
}
