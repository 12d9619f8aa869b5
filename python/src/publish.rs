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
    PublishJob, PublishReport, PublishSettings, Source, Spool, topics::blocking,
};
use geoclaim_cli::Given as _;
use geoclaim_producer::source::{is_address, is_database};
use pyo3::{prelude::*, types::PyBytes};
use tempfile::NamedTempFile;

use crate::{
    error::{bad_row, exception, guarded, unusable},
    events::EventArguments,
    frame,
    job::{JobControl, JobOutcome, PythonJob, outcome},
    reading::chosen,
};

/// Options of `Connection.publish`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct PublishArguments {
    pub(crate) id: Option<Vec<String>>,
    delete_missing: bool,
    /// A push has it among the options of its release.
    #[pyo3(default)]
    allow_schema_change: bool,
    writer: Option<String>,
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

/// Options of `Connection.publish` for several tables.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct TableArguments {
    tables: Vec<String>,
    input_schema: Option<String>,
    table_max_delete: Vec<(String, String)>,
}

impl PublishArguments {
    pub(crate) fn file_options(&self) -> Result<FileOptions, Fault> {
        let mut options = FileOptions::default();
        options.layer.clone_from(&self.input_layer);
        options.sql.clone_from(&self.sql);
        options.geometry_columns.clone_from(&self.geometry_columns);
        options.text_columns.clone_from(&self.text_columns);
        options.download_bytes = self.max_download;
        options.accepts_page = self.accept_page;
        options.encoding.clone_from(&self.input_encoding);
        let marks = [("point", DecimalMark::Point), ("comma", DecimalMark::Comma)];
        options.decimal_mark = self
            .decimal_mark
            .as_deref()
            .map(|name| chosen("decimal_mark", name, &marks))
            .transpose()?;
        Ok(options)
    }

    pub(crate) fn with_chosen_columns(&self, mut source: Source) -> Source {
        if !self.drop_columns.is_empty() {
            source = source.without_columns(&self.drop_columns);
        }
        source.given(self.columns.as_ref(), Source::with_columns)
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
        mut options: FileOptions,
        of_path: PathOpener,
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
            if let Some(url) = path.to_str()
                && url.contains("://")
                && !is_database(url)
                && !is_address(url)
            {
                sources.extend(Source::remote_files(url, &options).await?);
            } else {
                let options = options.clone();
                sources.extend(blocking(move || of_path(&path, &options)).await?);
            }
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
        Fault::configuration(message!(
            "cannot create a file in {directory}: {why}; give spool= another directory"
        ))
        .caused_by(&why)
    })?;
    frame::write(batches, file.as_file(), control)
        .map_err(|why| Fault::malformed(message!("cannot read the table: {why}")))?;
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
    text.map(str::parse)
        .transpose()
        .map_err(|why| exception(unusable(name, why)))
}

/// Reads the limit of each table in the argument with a name.
pub(crate) fn table_limits(
    name: &str,
    texts: &[(String, String)],
) -> PyResult<Vec<(String, geoclaim::DeleteLimit)>> {
    let mut limits = Vec::new();
    for (table, text) in texts {
        let limit = text.parse().map_err(|why| exception(unusable(name, why)))?;
        limits.push((table.clone(), limit));
    }
    Ok(limits)
}

pub(crate) fn order_of(name: &str) -> Result<EventOrder, Fault> {
    let orders = [
        ("input", EventOrder::Input),
        ("feature", EventOrder::Feature),
    ];
    chosen("order", name, &orders)
}

pub(crate) fn start(
    connection: Connection,
    spool: Spool,
    data: &Bound<'_, PyAny>,
    arguments: PublishArguments,
    order: &str,
    events: EventArguments,
    tables: Option<TableArguments>,
) -> PyResult<PythonJob> {
    let order = order_of(order).map_err(exception)?;
    let input = PythonInput::of(data)?;
    let limit = parsed("max_delete", arguments.max_delete.as_deref())?;
    let mut options = arguments.file_options().map_err(exception)?;
    let mut of_path: PathOpener = |path, options| Source::files(path, options);
    if let Some(tables) = &tables {
        options.schema.clone_from(&tables.input_schema);
        of_path = |path, options| Source::tables(path, options);
    }

    PythonJob::start(async move |control| {
        let has_rows = !matches!(input, PythonInput::Paths(_));
        control.show(|| "reading the input".to_owned());
        let opening = input.open(spool.directory.clone(), options, of_path, control);
        let (sources, _file) = control.run(opening).await?;

        let job = connection
            .publish(sources)
            .order(order)
            .given(arguments.id, PublishJob::id_columns);
        let job = events
            .apply_to(job, settings(spool))
            .map_err(exception)?
            .given(limit, PublishJob::max_delete)
            .given(arguments.writer, PublishJob::writer)
            .given(arguments.partitions, PublishJob::create_topic)
            .when(arguments.delete_missing, PublishJob::delete_missing)
            .when(
                arguments.accept_row_security,
                PublishJob::accept_row_security,
            )
            .when(
                arguments.allow_schema_change,
                PublishJob::allow_schema_change,
            )
            .when(arguments.resend, PublishJob::resend)
            .when(arguments.dry_run, PublishJob::dry_run);
        match tables {
            Some(tables) => run_tables(job, tables, control).await,
            None => run(job, has_rows, control).await,
        }
    })
}

/// Publishes all tables, and then fails if one of them has.
async fn run_tables(
    job: PublishJob,
    arguments: TableArguments,
    control: &JobControl,
) -> PyResult<JobOutcome> {
    let mut job = job.tables(arguments.tables);
    for (table, limit) in table_limits("table_max_delete", &arguments.table_max_delete)? {
        job = job.table_max_delete(table, limit);
    }
    control.show(|| "publishing the tables".to_owned());
    let tables = job.run_until(control.stopped()).await.map_err(exception)?;
    let mut failures = tables.iter().filter_map(|table| table.check().err());
    let Some(first) = failures.next() else {
        return outcome(&tables, None);
    };
    for further in failures {
        tracing::warn!("{}", further.message.sentence());
    }
    Err(exception(first))
}

/// Runs a job. `has_rows` says that its input is no file, so that a problem is named by its row.
pub(crate) async fn run(
    job: PublishJob,
    has_rows: bool,
    control: &JobControl,
) -> PyResult<JobOutcome> {
    let first_problem = Arc::new(OnceLock::<Problem>::new());
    let noted = Arc::clone(&first_problem);
    let job = job.on_problem(move |problem| drop(noted.set(problem.clone())));
    let job = control.run(job.open()).await?;

    let status = job.status();
    let shown = job.status();
    control.show(move || {
        if shown.state().is_busy() {
            shown.state().to_string()
        } else {
            format!("features read: {}", shown.now().report.read)
        }
    });
    let ended = job.run_until(control.stopped()).await;
    let report = status.now().report;
    if ended.is_ok()
        && let Some(id) = &report.repeated_id
    {
        let count = report.repeated_ids;
        tracing::warn!(
            "{count} of the features had the id of an earlier one, such as {id:?}; the last one counts, unless versions or event ids decide"
        );
    }

    let is_of_input = ended
        .as_ref()
        .err()
        .is_none_or(|fault| fault.kind == FaultKind::Malformed);
    match first_problem.get() {
        Some(problem) if is_of_input => Err(exception_of_problem(problem, &report, has_rows)),
        _ => outcome(&ended.map_err(exception)?, None),
    }
}

/// Returns the exception for the first problem of a job.
fn exception_of_problem(problem: &Problem, report: &PublishReport, has_rows: bool) -> PyErr {
    let row = (problem.place != Default::default()).then_some(problem.place.index);
    let count = report.rejected + report.failed;
    let read = report.read;
    let what = match (row, has_rows) {
        (None, true) => "the data".to_owned(),
        (None, false) => problem.source.clone(),
        (Some(row), true) => format!("{count} of {read} features: row {row}"),
        (Some(_), false) => format!("{count} of {read} features: {}", problem.at()),
    };

    let message = message!("cannot publish {what}: {}", problem.problem);
    match problem.kind {
        ProblemKind::Failed => exception(Fault::unavailable(message)),
        _ => bad_row(message.sentence(), row),
    }
}
