//! Jobs that publish and delete features.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use arrow_array::ffi_stream::RecordBatchStreamReader;
use arrow_pyarrow::FromPyArrow as _;
use geoclaim::{
    Connection, Fault, FaultKind, FileOptions, Problem, ProblemKind, PublishJob, PublishSettings,
    Source, Spool, topics::blocking,
};
use pyo3::{prelude::*, types::PyBytes};
use tempfile::NamedTempFile;

use crate::{
    error::{bad_row, exception, guarded, with_arguments},
    frame,
    job::{JobControl, JobOutcome, PythonJob, outcome},
};

/// Options of `Connection.publish`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct PublishArguments {
    id: Option<String>,
    delete_missing: bool,
    max_delete: Option<String>,
    partitions: Option<usize>,
    resend: bool,
    dry_run: bool,
}

/// What Python gives a publisher.
enum PythonInput {
    Paths(Vec<PathBuf>),
    GeoJson(Vec<u8>),
    Arrow(RecordBatchStreamReader),
}

impl PythonInput {
    fn of(data: &Bound<'_, PyAny>) -> PyResult<Self> {
        if data.hasattr("__arrow_c_stream__")? {
            return guarded(|| RecordBatchStreamReader::from_pyarrow_bound(data)).map(Self::Arrow);
        }
        match data.cast::<PyBytes>() {
            Ok(text) => Ok(Self::GeoJson(text.as_bytes().to_vec())),
            Err(_) => data.extract().map(Self::Paths),
        }
    }

    /// Returns the sources, and the temporary file that they need.
    async fn open(
        self,
        directory: PathBuf,
        control: &JobControl,
    ) -> Result<(Vec<Source>, Option<NamedTempFile>), Fault> {
        let paths = match self {
            Self::Paths(paths) => paths,
            Self::GeoJson(text) => return Ok((vec![Source::bytes("the data", text)], None)),
            Self::Arrow(batches) => {
                let control = control.clone();
                let file = blocking(move || spooled(batches, directory, &control)).await?;
                return Ok((vec![Source::parquet(&file, None)], Some(file)));
            }
        };
        let (mut sources, options) = (Vec::new(), FileOptions::default());
        for path in paths {
            sources.extend(match path.to_str().filter(|url| url.contains("://")) {
                Some(url) => Source::remote_files(url, &options).await?,
                None => Source::files(&path, &options)?,
            });
        }
        Ok((sources, None))
    }
}

/// Writes the whole table to a file first. So a stream that fails publishes nothing.
fn spooled(
    batches: RecordBatchStreamReader,
    directory: PathBuf,
    control: &JobControl,
) -> Result<NamedTempFile, Fault> {
    let file = NamedTempFile::with_prefix_in("geoclaim-", &directory).map_err(|why| {
        let directory = directory.display();
        Fault::configuration(format!(
            "cannot create a file in {directory}: {why}; give spool= another directory"
        ))
    })?;
    frame::write(batches, file.as_file(), control)
        .map_err(|why| Fault::malformed(format!("cannot read the table: {why}")))?;
    Ok(file)
}

/// Returns the default settings with a spool.
pub(crate) fn settings(spool: Spool) -> PublishSettings {
    PublishSettings {
        spool,
        ..PublishSettings::default()
    }
}

pub(crate) fn start(
    connection: Connection,
    spool: Spool,
    data: &Bound<'_, PyAny>,
    arguments: PublishArguments,
) -> PyResult<PythonJob> {
    let input = PythonInput::of(data)?;
    let limit = arguments.max_delete.as_deref().map(str::parse).transpose();
    let limit = limit.map_err(|why: Fault| {
        exception(Fault::configuration(format!(
            "cannot use max_delete: {why}"
        )))
    })?;
    PythonJob::start(async move |control| {
        let has_rows = !matches!(input, PythonInput::Paths(_));
        control.show(|| "reading the input".to_owned());
        let (sources, _file) = control
            .run(input.open(spool.directory.clone(), control))
            .await?;
        let mut job = connection.publish(sources).settings(settings(spool));
        job = arguments.id.into_iter().fold(job, PublishJob::id_property);
        job = limit.into_iter().fold(job, PublishJob::max_delete);
        job = arguments
            .partitions
            .into_iter()
            .fold(job, PublishJob::create_topic);
        if arguments.delete_missing {
            job = job.delete_missing();
        }
        if arguments.resend {
            job = job.resend();
        }
        if arguments.dry_run {
            job = job.dry_run();
        }
        run(job, has_rows, control).await
    })
}

/// Runs a job. `has_rows` says that its input is no file, so that a problem is named by its row.
pub(crate) async fn run(
    job: PublishJob,
    has_rows: bool,
    control: &JobControl,
) -> PyResult<JobOutcome> {
    let first = Arc::new(OnceLock::<Problem>::new());
    let noted = Arc::clone(&first);
    let job = job.on_problem(move |problem| drop(noted.set(problem.clone())));
    let job = control.run(job.open()).await?;
    let (status, shown) = (job.status(), job.status());
    control.show(move || match shown.state().is_busy() {
        true => shown.state().to_string(),
        false => format!("features read: {}", shown.now().report.read),
    });
    let ended = job.run_until(control.stopped()).await;
    let report = status.now().report;
    if let Some(id) = &report.repeated_id {
        let count = report.repeated_ids;
        tracing::warn!(
            "{count} features had the id of an earlier one, such as {id:?}; the last one counts"
        );
    }
    let is_of_input = ended
        .as_ref()
        .err()
        .is_none_or(|it| it.kind == FaultKind::Malformed);
    let Some(problem) = first.get().filter(|_| is_of_input) else {
        return outcome(&ended.map_err(exception)?, None);
    };
    let row = Some(problem.place.index).filter(|_| problem.place != Default::default());
    let (count, read) = (report.rejected + report.failed, report.read);
    let what = match (row, has_rows) {
        (None, true) => "the data".to_owned(),
        (None, false) => problem.source.clone(),
        (Some(row), true) => format!("{count} of {read} features: row {row}"),
        (Some(_), false) => format!("{count} of {read} features: {}", problem.at()),
    };
    let message = format!("cannot publish {what}: {}", problem.problem);
    Err(match problem.kind {
        ProblemKind::Failed => exception(Fault::unavailable(message)),
        _ => bad_row(with_arguments(&message), row),
    })
}
