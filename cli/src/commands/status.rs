//! `geoclaim status`.

use std::process::ExitCode;

use clap::Args;
use geoclaim::{
    Connection, ConsumedLayer, DatasetDownload, DatasetStatus, LayerStatus, PullJob, StoreStatus,
    sink::SinkUrl,
};
use serde_json::json;

use crate::{
    args::{ConnectionArgs, Given as _, ReportArgs},
    failure::Failure,
    invocation,
    output::{self, failures::LayerFailures, group_table, one_line},
    settings_file::env::is_typed,
};

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Describe the layers of this copy, instead of a store: FILE.gpkg or postgres://USER@HOST/DATABASE
    #[arg(value_name = "COPY", group = "copies")]
    copy: Option<SinkUrl>,
    /// The copy, as an option
    #[arg(long, value_name = "COPY", group = "copies")]
    sink: Option<SinkUrl>,
    /// Describe only this layer of the copy
    #[arg(long, value_name = "NAME", requires = "copies")]
    layer: Option<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

pub(crate) async fn run(args: StatusArgs) -> Result<ExitCode, Failure> {
    args.report.answer_on_stdout();
    let is_json = args.report.is_json();
    if let Some(copy) = args.copy.or(args.sink) {
        describe_copy(copy, args.layer, &args.connection, is_json).await?;
    } else if args.connection.given_topic().is_none() || names_whole_store() {
        describe_store(&args.connection, is_json).await?;
    } else if args.connection.names_tables() {
        let mut failures = LayerFailures::default();
        for table in args.connection.connect()?.each_table().await? {
            if let Err(failure) = describe_topic(&table, is_json).await {
                failures.add_about(&json!({ "topic": table.topic_name() }), failure, is_json)?;
            }
        }
        failures.check()?;
    } else {
        describe_topic(&args.connection.connect_to_dataset()?, is_json).await?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn describe_topic(connection: &Connection, is_json: bool) -> Result<(), Failure> {
    let dataset = connection.status().await?;
    if is_json {
        return output::json(&dataset);
    }
    print_dataset(&dataset);
    Ok(())
}

async fn describe_copy(
    copy: SinkUrl,
    layer: Option<String>,
    connection: &ConnectionArgs,
    is_json: bool,
) -> Result<(), Failure> {
    let consumed = ConsumedLayer::all(copy.clone(), layer.as_deref()).await?;
    // A pull refuses to look at a layer of a consumer.
    let pulled = if layer.is_some() && !consumed.is_empty() {
        Vec::new()
    } else {
        PullJob::of_copy(copy)
            .given(connection.optional_store(), PullJob::store_once)
            .given(layer, PullJob::layer)
            .status()
            .await?
    };
    if pulled.is_empty() && consumed.is_empty() {
        return Err(Failure::misuse(message!(
            "cannot describe the copy: it does not exist, or has no such layer of pull or consume; hint: check the names"
        )));
    }

    if is_json {
        return output::json(&json!({ "layers": pulled, "consumed_layers": consumed }));
    }
    pulled.iter().for_each(print_layer);
    consumed.iter().for_each(print_consumed);
    Ok(())
}

async fn describe_store(connection: &ConnectionArgs, is_json: bool) -> Result<(), Failure> {
    let local = if connection.local().is_some() {
        connection.connect().ok()
    } else {
        None
    };
    let store = StoreStatus::of(&connection.store()?)
        .await?
        .with_streams(local)
        .await?;

    let failure = Failure::of_damage(&store.problems);
    if is_json {
        output::failures::json_with(&store, failure.as_ref())?;
    } else {
        print_store(&store);
    }
    failure.map_or(Ok(()), Err)
}

/// Returns whether the user has typed the URL of a store. A dataset of the settings does not apply then.
fn names_whole_store() -> bool {
    invocation::has_address() && !is_typed("--dataset") && !is_typed("--topic")
}

fn print_store(store: &StoreStatus) {
    store.datasets.iter().for_each(print_heading);
    for name in &store.streams {
        match store
            .stream_details
            .iter()
            .find(|stream| stream.topic == *name)
        {
            Some(stream) => {
                print_heading(stream);
                group_table::print(&stream.consumers);
            }
            None => output::line(&format!(
                "{}: a stream; with its brokers and --topic, status counts its features and lists its groups",
                output::strong(one_line(name))
            )),
        }
    }
    if store.datasets.is_empty() && store.streams.is_empty() {
        output::line("the store has no streams and no datasets");
    }
}

fn print_heading(dataset: &DatasetStatus) {
    let name = output::strong(one_line(&dataset.topic));
    let Some(latest) = dataset.releases.first() else {
        let features = dataset
            .features
            .map(|count| output::counted(count, "feature", "features"));
        return output::line(&match features {
            Some(features) => format!("{name}: a stream with {features}{}", within(dataset)),
            None => format!(
                "{name}: a stream without a complete state, so its features are not counted"
            ),
        });
    };

    let features = output::counted(latest.features, "feature", "features");
    let size = output::bytes(dataset.bytes + dataset.body_bytes);
    output::line(&format!(
        "{name}: release {} of {}, {features}, {size}",
        latest.number, latest.time
    ));
}

/// Prints the paths of the page and of the newest downloads.
pub(super) fn print_offer(page: Option<&str>, downloads: &[DatasetDownload]) {
    if let Some(page) = page {
        output::line(&format!("page: {}", one_line(page)));
    }
    for file in downloads
        .iter()
        .filter(|file| file.release == downloads[0].release)
    {
        let size = output::bytes(file.bytes);
        output::line(&format!("download: {} ({size})", one_line(&file.path)));
        if let Some(path) = &file.latest {
            output::line(&format!("always the latest: {}", one_line(path)));
        }
    }
}

/// Returns the extent as the end of a line.
fn within(table: &DatasetStatus) -> String {
    let Some(extent) = table.extent else {
        return String::new();
    };
    // Adding 0 removes the sign of -0, which the margin of a bounding box would give an edge at 0.
    let edges = extent.map(|edge| format!("{:.4}", rounded(edge) + 0.0));
    format!(", within {}", edges.join(","))
}

/// Rounds a coordinate to four decimals.
fn rounded(degrees: f64) -> f64 {
    (degrees * 1e4).round() / 1e4
}

fn print_table(table: &DatasetStatus, indent: &str) {
    let kind = one_line(table.geometry_type.as_deref().unwrap_or("any type"));
    output::line(&match &table.crs {
        Some(crs) => format!("{indent}geometry: {kind} in {crs}{}", within(table)),
        None => format!("{indent}geometry: none"),
    });
    output::line(&format!("{indent}columns:"));
    for column in &table.columns {
        output::line(&format!(
            "{indent}  {}: {}",
            one_line(&column.name),
            one_line(&column.type_name())
        ));
    }
}

fn print_dataset(dataset: &DatasetStatus) {
    print_heading(dataset);
    let names = ["title", "description", "licence", "attribution"];
    for (name, text) in names
        .iter()
        .zip(dataset.about.texts())
        .filter(|(_, text)| !text.is_empty())
    {
        output::line(&format!("{name}: {}", one_line(text)));
    }

    for table in &dataset.tables {
        let name = one_line(table.table.as_deref().unwrap_or_default());
        let features = output::counted(table.features.unwrap_or(0), "feature", "features");
        output::line(&format!("table {}: {features}", output::strong(name)));
        print_table(table, "  ");
    }

    if dataset.release.is_some() {
        if dataset.tables.is_empty() {
            print_table(dataset, "");
        }
        print_offer(dataset.page.as_deref(), &dataset.downloads);
        if let Some(rule) = dataset.keep_releases {
            output::line(&format!("keeps releases: {}", rule.in_words()));
        }
        output::line("releases:");
    }

    for release in &dataset.releases {
        let changes = format!(
            "{} added, {} changed, {} deleted",
            release.added, release.changed, release.deleted
        );
        let line = format!(
            "  {}  {}  {changes}  {}",
            release.number,
            release.time,
            one_line(&release.message)
        );
        output::line(line.trim_end());
    }

    group_table::print(&dataset.consumers);
    if let Some(router) = &dataset.router {
        let state = if router.is_retired {
            "no longer has that area".to_owned()
        } else if let Some(lag) = router.lag {
            format!("is {} behind", output::counted(lag, "event", "events"))
        } else {
            "is behind by an unknown number of events".to_owned()
        };
        output::line(&one_line(&format!(
            "it has the area {} of the topic {}; the router {} {state}",
            router.area, router.source, router.group
        )));
    }
}

fn print_consumed(copy: &ConsumedLayer) {
    let topic = copy.topic.as_deref().map(one_line);
    output::line(&format!(
        "{}: {} of {}",
        output::strong(one_line(&copy.layer)),
        output::counted(copy.rows, "row", "rows"),
        topic.map_or("a stream".to_owned(), |topic| format!("the stream {topic}"))
    ));
    output::line(&format!("  consumer: {}", one_line(&copy.consumer)));

    if let Some(phase) = &copy.phase {
        let meaning = match &**phase {
            "current" => "current (right for the events that it has read)",
            "loading" => {
                "loading (a consumer compares it with the stream, or was killed while it did)"
            }
            _ => "incomplete (it may differ from the stream; run consume)",
        };
        output::line(&format!("  phase: {meaning}"));
    }

    if !copy.offsets.is_empty() {
        let offsets: Vec<_> = copy
            .offsets
            .iter()
            .map(|(id, next)| format!("{id}:{next}"))
            .collect();
        output::line(&format!("  next offsets: {}", offsets.join(", ")));
    }
}

fn print_layer(layer: &LayerStatus) {
    let standing = match layer.behind {
        Some(0) => ", the latest".to_owned(),
        Some(count) => format!(", {} behind", output::counted(count, "release", "releases")),
        None => String::new(),
    };
    let pinned = if layer.is_pinned { ", pinned" } else { "" };
    let time = layer
        .time
        .as_ref()
        .map(|time| format!(" of {}", one_line(time)))
        .unwrap_or_default();
    output::line(&format!(
        "{}: release {}{time}{standing}{pinned}",
        output::strong(one_line(&layer.layer)),
        layer.release
    ));

    let areas = areas_of(layer);

    for (name, value) in [
        (
            "source",
            Some(format!("{} in {}", layer.topic, layer.store)),
        ),
        ("table", layer.table.clone()),
        (if layer.clip { "clipped to" } else { "areas" }, areas),
        ("where", layer.filter.as_ref().map(ToString::to_string)),
        (
            "columns",
            layer.columns.as_ref().map(|names| names.join(", ")),
        ),
        ("CRS", (!layer.crs.is_empty()).then(|| layer.crs.clone())),
        (
            "problem",
            layer
                .problem
                .as_ref()
                .map(|problem| problem.without_settings().sentence()),
        ),
    ] {
        if let Some(value) = value {
            output::line(&format!("  {name}: {}", one_line(&value)));
        }
    }
}

/// Describes the areas of a layer by their first ids and their extent.
fn areas_of(layer: &LayerStatus) -> Option<String> {
    let ids = layer.areas.as_ref()?;
    let [west, south, east, north] = layer.extent?.map(rounded);
    let ids = match ids.len() {
        0..=10 => ids.join(", "),
        count => format!("{} and {} more", ids[..10].join(", "), count - 10),
    };
    Some(match &*ids {
        // An area that was typed has this id.
        "aoi" => format!("within {west},{south},{east},{north}"),
        _ => format!("{ids}, within {west},{south},{east},{north}"),
    })
}
