//! Partitions of a release. Python keeps each as JSON.

use std::path::PathBuf;

use geoclaim::{ConsumeSettings, Fault, TablePartition};
use pyo3::prelude::*;

use crate::{
    error::exception,
    job::{JobOutcome, PythonJob, outcome, read_outcome},
    table::PythonTable,
};

/// Options of reading a partition.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct PartitionArguments {
    has_rows: bool,
    store: Option<String>,
    /// URLs of stores and datasets that may have the token of the store.
    addresses: Vec<String>,
    spool: Option<PathBuf>,
}

/// Returns the number of the release, and the text of each partition.
pub(crate) fn of_partitions(partitions: &[TablePartition]) -> PyResult<JobOutcome> {
    let texts = partitions
        .iter()
        .map(|partition| Ok(outcome(partition, None)?.0))
        .collect::<PyResult<Vec<_>>>()?;
    outcome(
        &(partitions.first().map(TablePartition::release), texts),
        None,
    )
}

/// Starts the job that reads a partition.
#[pyfunction]
pub(crate) fn read_partition(text: &str, arguments: PartitionArguments) -> PyResult<PythonJob> {
    let mut partition: TablePartition = serde_json::from_str(text).map_err(|why| {
        exception(Fault::configuration(message!(
            "cannot read the partition: {why}; install one version of geoclaim on all machines"
        )))
    })?;
    if !arguments.has_rows {
        partition = partition.without_rows();
    }

    let store = arguments.store.or_else(|| {
        arguments
            .addresses
            .iter()
            .find_map(|url| partition.store_with_token(url))
    });
    let mut settings = ConsumeSettings::default();
    if let Some(directory) = arguments.spool {
        settings.spool.directory = directory;
        settings.spool.check().map_err(exception)?;
    }

    PythonJob::start(async move |control| {
        let read = partition.read(store.as_deref(), settings);
        let (table, report) = control.run(read).await?;
        let (report, gap, _) = read_outcome("the partition", &report)?;
        let table = PythonTable::of(table).map_err(exception)?;
        Ok((report, gap, Some(table)))
    })
}
