//! Jobs that push and pull a dataset.

use std::sync::{Arc, OnceLock};

use geoclaim::{
    Connection, Fault, FaultKind, FileOptions, ProblemKind, PullJob, PushJob, ReleaseChoice,
    ReleaseDate, Source, Spool,
};
use geoclaim_cli::Given as _;
use geoclaim_datasets::DatasetAddress;
use pyo3::prelude::*;
use tempfile::NamedTempFile;

use crate::{
    error::{bad_row, exception, unusable},
    job::{JobControl, JobOutcome, PythonJob, outcome},
    publish::{PublishArguments, PythonInput, parsed, settings, table_limits},
    reading::ReadingArguments,
};

/// Options that `push` has beyond those of `publish`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct ReleaseArguments {
    message: String,
    date: Option<String>,
    max_change: Option<String>,
    table_max_delete: Vec<(String, String)>,
    table_max_change: Vec<(String, String)>,
    allow_schema_change: bool,
    all_columns: bool,
    no_bbox: bool,
    /// Whether the result is the diff of the input.
    previews: bool,
    /// The columns of each key, each as `COLUMN` or `TABLE.COLUMN`.
    ids: Vec<Vec<String>>,
    tables: Option<Vec<String>>,
    all_tables: bool,
    add_tables: Vec<String>,
    input_schema: Option<String>,
    describe: Option<bool>,
    title: Option<String>,
    description: Option<String>,
    licence: Option<String>,
    attribution: Option<String>,
    pages: Option<bool>,
    download: Option<String>,
    keep_releases: Option<String>,
    reading: ReadingArguments,
    changes: bool,
    /// Lists of deleted ids as JSON, each with its table if it names one.
    deleted_ids: Vec<(Option<String>, String)>,
    /// Deleted ids in paths and Arrow streams, each with its table if it names one.
    deleted_data: Vec<(Option<String>, Py<PyAny>)>,
    parent: Option<u64>,
    expect_features: Option<u64>,
}

/// Options of `pull`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct PullArguments {
    pub(crate) copy: String,
    layer: Option<String>,
    clip: Option<bool>,
    release: Option<String>,
    everything: bool,
    replace: bool,
    all_tables: bool,
    like_source: Option<bool>,
}

/// Options of `diff` that say what it compares.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct DiffArguments {
    pub(crate) old: Option<String>,
    pub(crate) new: Option<String>,
    pub(crate) since: Option<String>,
    pub(crate) copy: Option<String>,
    pub(crate) layer: Option<String>,
    /// Whether the report lists all changes.
    pub(crate) all_changes: bool,
}

/// Returns the store and the name of the dataset at an address.
#[pyfunction]
pub(crate) fn split_address(address: &str) -> PyResult<(String, String)> {
    let DatasetAddress { store, name } = address.parse().map_err(exception)?;
    Ok((store, name))
}

pub(crate) fn choice_of(release: &str) -> PyResult<ReleaseChoice> {
    release
        .parse()
        .map_err(|why| exception(unusable("release", why)))
}

/// Data with its table, if it names one. Upserts that are absent have no input.
type TableInput = (Option<String>, Option<PythonInput>);

fn inputs_of<'py>(
    data: impl IntoIterator<Item = (Option<String>, Bound<'py, PyAny>)>,
) -> PyResult<Vec<TableInput>> {
    let mut inputs = Vec::new();
    for (table, data) in data {
        let input = if data.is_none() {
            None
        } else {
            Some(PythonInput::of(&data)?)
        };
        inputs.push((table, input));
    }
    Ok(inputs)
}

/// Returns the sources of some inputs, and the temporary files that they need.
async fn opened(
    inputs: Vec<TableInput>,
    options: &FileOptions,
    spool: &Spool,
    control: &JobControl,
) -> PyResult<(Vec<Source>, Vec<NamedTempFile>)> {
    let mut sources = Vec::new();
    let mut files = Vec::new();
    for (table, input) in inputs {
        let (of_input, file) = match input {
            Some(input) => {
                let opening = input.open(
                    spool.directory.clone(),
                    options.clone(),
                    |path, options| Source::tables(path, options),
                    control,
                );
                control.run(opening).await?
            }
            None => (vec![Source::blank()], None),
        };

        sources.extend(
            of_input
                .into_iter()
                .map(|source| source.given(table.as_ref(), Source::in_table)),
        );
        files.extend(file);
    }
    Ok((sources, files))
}

pub(crate) fn push(
    connection: Connection,
    spool: Spool,
    data: Vec<(Option<String>, Bound<'_, PyAny>)>,
    arguments: PublishArguments,
    release: ReleaseArguments,
) -> PyResult<PythonJob> {
    let inputs = inputs_of(data)?;
    let deleted = Python::attach(|py| {
        let lists = release.deleted_data.iter();
        inputs_of(lists.map(|(table, data)| (table.clone(), data.bind(py).clone())))
    })?;

    let mut options = arguments.file_options().map_err(exception)?;
    options.schema.clone_from(&release.input_schema);
    let reading = release.reading;
    let mut settings = settings(spool.clone());
    reading.complete_options(&mut options).map_err(exception)?;
    reading
        .complete_settings(&mut settings)
        .map_err(exception)?;

    let max_delete = parsed("max_delete", arguments.max_delete.as_deref())?;
    let max_change = parsed("max_change", release.max_change.as_deref())?;
    let table_max_delete = table_limits("table_max_delete", &release.table_max_delete)?;
    let table_max_change = table_limits("table_max_change", &release.table_max_change)?;
    let date: Option<ReleaseDate> = parsed("date", release.date.as_deref())?;
    let download = parsed("download", release.download.as_deref())?;
    let keep_releases = parsed("keep_releases", release.keep_releases.as_deref())?;

    PythonJob::start(async move |control| {
        control.show(|| "reading the input".to_owned());
        let of_ids = options_for_ids(&options);
        let (sources, _files) = opened(inputs, &options, &spool, control).await?;
        let (deleted, _id_files) = opened(deleted, &of_ids, &spool, control).await?;

        let sources = sources
            .into_iter()
            .map(|source| reading.with_crs(arguments.with_chosen_columns(source)));
        let mut job = connection
            .push(sources)
            .settings(settings)
            .message(release.message);
        job = reading.with_id_rules(job).map_err(exception)?;
        if release.changes {
            job = job.deleted(deleted);
        }
        for (table, ids) in release.deleted_ids {
            let ids: Vec<serde_json::Value> = serde_json::from_str(&ids).map_err(|error| {
                exception(Fault::malformed(message!(
                    "cannot read the deleted ids: {error}; hint: correct them"
                )))
            })?;
            job = match table {
                Some(table) => job.table_deleted_ids(table, ids),
                None => job.deleted_ids(ids),
            };
        }

        job = release.ids.into_iter().fold(job, PushJob::id_columns);
        job = job
            .given(release.parent, PushJob::parent)
            .given(release.expect_features, PushJob::expect_features)
            .given(release.tables, PushJob::tables)
            .add_tables(release.add_tables)
            .given(release.describe, PushJob::describe)
            .given(release.title, PushJob::title)
            .given(release.description, PushJob::description)
            .given(release.licence, PushJob::licence)
            .given(release.attribution, PushJob::attribution)
            .given(release.pages, PushJob::pages)
            .given(date, PushJob::date)
            .given(download, PushJob::download)
            .given(keep_releases, PushJob::keep_releases)
            .given(max_delete, PushJob::max_delete)
            .given(max_change, PushJob::max_change);
        for (table, limit) in table_max_delete {
            job = job.table_max_delete(table, limit);
        }
        for (table, limit) in table_max_change {
            job = job.table_max_change(table, limit);
        }
        job = job
            .given(arguments.partitions, PushJob::create_topic)
            .when(release.allow_schema_change, PushJob::allow_schema_change)
            .when(release.all_columns, PushJob::all_columns)
            .when(release.all_tables, PushJob::all_tables)
            .when(release.no_bbox, PushJob::no_bbox)
            .when(arguments.accept_row_security, PushJob::accept_row_security)
            .when(arguments.resend, PushJob::resend)
            .when(arguments.dry_run, PushJob::dry_run);

        run_push(job, release.previews, control).await
    })
}

/// Returns the options for files with deleted ids, which are reached and decoded like the input.
fn options_for_ids(of_input: &FileOptions) -> FileOptions {
    let mut options = FileOptions::default();
    options.bucket = of_input.bucket.clone();
    options.encoding.clone_from(&of_input.encoding);
    options.download_bytes = of_input.download_bytes;
    options
}

/// Runs a push, or its preview. An exception about the input has the row of the first problem.
async fn run_push(job: PushJob, previews: bool, control: &JobControl) -> PyResult<JobOutcome> {
    control.show_steps(job.progress());
    let row = Arc::new(OnceLock::new());
    let noted = Arc::clone(&row);
    let job = job.on_problem(move |problem| {
        let is_row = problem.kind != ProblemKind::Failed && problem.place != Default::default();
        noted.get_or_init(|| is_row.then_some(problem.place.index));
    });

    // The outer `Ok` keeps `run` from converting the fault, because it knows no row.
    let work = async {
        Ok(if previews {
            job.preview()
                .await
                .map(|preview| of_diff(preview.diff, false))
        } else {
            job.await.map(|pushed| outcome(&pushed, None))
        })
    };
    control.run(work).await?.map_err(|fault| match fault.kind {
        FaultKind::Malformed | FaultKind::Rejected => {
            bad_row(fault.message.sentence(), row.get().copied().flatten())
        }
        _ => exception(fault),
    })?
}

pub(crate) fn of_diff(diff: geoclaim::TableDiff, lists_all: bool) -> PyResult<JobOutcome> {
    diff.check_one_table().map_err(exception)?;
    let (report, gap, _) = if lists_all {
        outcome(&diff.with_all_changes(), None)?
    } else {
        outcome(&diff, None)?
    };
    let table = crate::table::PythonTable::of(diff.table).map_err(exception)?;
    Ok((report, gap, Some(table)))
}

impl PullArguments {
    pub(crate) fn applied_to(self, job: PullJob) -> PyResult<PullJob> {
        let release = self.release.as_deref().map(choice_of).transpose()?;
        Ok(job
            .when(self.everything, PullJob::everything)
            .when(self.replace, PullJob::replace)
            .when(self.all_tables, PullJob::all_tables)
            .given(self.like_source, PullJob::like_source)
            .given(self.layer, PullJob::layer)
            .given(self.clip, PullJob::clip)
            .given(release, PullJob::release))
    }
}
