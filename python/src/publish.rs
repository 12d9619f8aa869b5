//! Jobs that publish and delete features.

use std::{
    path::PathBuf,
    str::FromStr,
    sync::{Arc, OnceLock},
};

use arrow_array::ffi_stream::RecordBatchStreamReader;
use arrow_pyarrow::FromPyArrow as _;
use geoclaim::{
    Connection, DecimalMark, EventOrder, Fault, FaultKind, FileOptions, Problem, ProblemKind,
    PublishJob, PublishSettings, Source, Spool,
    producer::source::{is_address, is_database},
    topics::blocking,
};
use geoclaim_cli::Given as _;
use pyo3::{prelude::*, types::PyBytes};
use tempfile::NamedTempFile;

use crate::{
    error::{bad_row, exception, guarded, with_arguments},
    events::EventArguments,
    frame,
    job::{JobControl, JobOutcome, PythonJob, outcome},
};

/// Options of `Connection.publish`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct PublishArguments {
    pub(crate) id: Option<Vec<String>>,
    delete_missing: bool,
    pub(crate) max_delete: Option<String>,
    pub(crate) partitions: Option<usize>,
    pub(crate) resend: bool,
    pub(crate) dry_run: bool,
    pub(crate) accept_row_security: bool,
    columns: Option<Vec<String>>,
    drop_columns: Vec<String>,
    input_layer: Option<String>,
    sql: Option<String>,
    geometry_columns: Vec<String>,
    input_encoding: Option<String>,
    decimal_mark: Option<String>,
    text_columns: Vec<String>,
    max_download: Option<u64>,
    accept_page: bool,
}

impl PublishArguments {
    pub(crate) fn file_options(&self) -> Result<FileOptions, Fault> {
        let mut options = FileOptions::default();
        (options.layer, options.sql) = (self.input_layer.clone(), self.sql.clone());
        options.geometry_columns.clone_from(&self.geometry_columns);
        options.text_columns.clone_from(&self.text_columns);
        options.download_bytes = self.max_download;
        options.accepts_page = self.accept_page;
        options.encoding.clone_from(&self.input_encoding);
        options.decimal_mark = match self.decimal_mark.as_deref() {
            None => None,
            Some("point") => Some(DecimalMark::Point),
            Some("comma") => Some(DecimalMark::Comma),
            Some(other) => {
                let detail = format!(
                    "cannot use decimal_mark={other:?}: it is unknown; give \"point\" or \"comma\""
                );
                return Err(Fault::configuration(detail));
            }
        };
        Ok(options)
    }

    pub(crate) fn with_chosen_columns(&self, mut source: Source) -> Source {
        if !self.drop_columns.is_empty() {
            source = source.without_columns(&self.drop_columns);
        }
        self.columns.iter().fold(source, Source::with_columns)
    }
}

/// Function that returns the sources of a path.
pub(crate) type PathOpener = fn(&std::path::Path, &FileOptions) -> Result<Vec<Source>, Fault>;

/// What Python gives a publisher.
pub(crate) enum PythonInput {
    Paths(Vec<PathBuf>),
    GeoJson(Vec<u8>),
    Arrow(RecordBatchStreamReader),
}

impl PythonInput {
    pub(crate) fn of(data: &Bound<'_, PyAny>) -> PyResult<Self> {
        if data.hasattr("__arrow_c_stream__")? {
            return guarded(|| RecordBatchStreamReader::from_pyarrow_bound(data)).map(Self::Arrow);
        }
        match data.cast::<PyBytes>() {
            Ok(text) => Ok(Self::GeoJson(text.as_bytes().to_vec())),
            Err(_) => data.extract().map(Self::Paths),
        }
    }

    /// Returns the sources, and the temporary file that they need.
    pub(crate) async fn open(
        self,
        directory: PathBuf,
        (mut options, of_path): (FileOptions, PathOpener),
        control: &JobControl,
    ) -> Result<(Vec<Source>, Option<NamedTempFile>), Fault> {
        let paths = match self {
            Self::Paths(paths) => paths,
            Self::GeoJson(_) if options.within.is_some() => {
                let detail = "cannot use bbox: a box selects only from GeoParquet files and Arrow data; leave it out";
                return Err(Fault::configuration(detail));
            }
            Self::GeoJson(text) => {
                return Ok((vec![Source::bytes("the data", text).of_file()], None));
            }
            Self::Arrow(batches) => {
                let control = control.clone();
                let file = blocking(move || spooled(batches, directory, &control)).await?;
                let source = Source::of_frame(file.path(), options.within);
                return Ok((vec![source], Some(file)));
            }
        };
        options.download_directory = Some(directory);
        let mut sources = Vec::new();
        for path in paths {
            sources.extend(
                match path
                    .to_str()
                    .filter(|url| url.contains("://") && !is_database(url) && !is_address(url))
                {
                    Some(url) => Source::remote_files(url, &options).await?,
                    None => {
                        let options = options.clone();
                        blocking(move || of_path(&path, &options)).await?
                    }
                },
            );
        }
        Ok((Source::of_one_dataset(sources), None))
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

/// Parses the argument with this name.
pub(crate) fn parsed<T: FromStr<Err = Fault>>(
    name: &str,
    text: Option<&str>,
) -> PyResult<Option<T>> {
    let wrong = |why: Fault| exception(Fault::configuration(format!("cannot use {name}: {why}")));
    text.map(str::parse).transpose().map_err(wrong)
}

pub(crate) fn order_of(name: &str) -> Result<EventOrder, Fault> {
    match name {
        "input" => Ok(EventOrder::Input),
        "feature" => Ok(EventOrder::Feature),
        _ => Err(Fault::configuration(format!(
            "cannot use order={name:?}: it is unknown; give \"input\" or \"feature\""
        ))),
    }
}

pub(crate) fn start(
    connection: Connection,
    spool: Spool,
    data: &Bound<'_, PyAny>,
    arguments: PublishArguments,
    order: &str,
    events: EventArguments,
) -> PyResult<PythonJob> {
    let order = order_of(order).map_err(exception)?;
    let input = PythonInput::of(data)?;
    let limit = parsed("max_delete", arguments.max_delete.as_deref())?;
    let options = arguments.file_options().map_err(exception)?;
    PythonJob::start(async move |control| {
        let has_rows = !matches!(input, PythonInput::Paths(_));
        control.show(|| "reading the input".to_owned());
        let (sources, _file) = control
            .run(input.open(
                spool.directory.clone(),
                (options, |path, options| Source::files(path, options)),
                control,
            ))
            .await?;
        let sources = Vec::from_iter(
            sources
                .into_iter()
                .map(|it| arguments.with_chosen_columns(it)),
        );
        let mut job = connection.publish(sources).order(order);
        job = job.given(arguments.id, PublishJob::id_columns);
        job = events.apply_to(job, settings(spool)).map_err(exception)?;
        job = job.given(limit, PublishJob::max_delete);
        job = job.given(arguments.partitions, PublishJob::create_topic);
        if arguments.delete_missing {
            job = job.delete_missing();
        }
        if arguments.accept_row_security {
            job = job.accept_row_security();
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
            "{count} of the features had the id of an earlier one, such as {id:?}; the last one counts, unless versions or event ids decide"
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
