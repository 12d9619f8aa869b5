//! `geoclaim extent`.

use std::process::ExitCode;

use geoclaim::areas::Bbox;
use geoclaim_geometry::{
    extent::measure,
    geojson::{BodyCrs, scalar_text},
};
use geoclaim_producer::{
    publish::at,
    read::{InputNotes, RawBody, ReadProblem},
};
use serde::Serialize;

use crate::{
    args::{
        ReportArgs,
        input::{InputArgs, print_notes},
    },
    failure::{Failure, status},
    output,
};

#[derive(Debug, clap::Args)]
pub(crate) struct ExtentArgs {
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[derive(Serialize)]
struct FeatureExtent {
    feature_id: Option<String>,
    kind: String,
    bbox: Option<Bbox>,
    vertex_count: u64,
    bytes: usize,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    suspect: bool,
}

#[derive(Serialize)]
struct RejectedFeature {
    error: String,
    at: String,
}

#[derive(Default, Serialize)]
struct ExtentOutput {
    read: u64,
    rejected: u64,
    vertices: u64,
    bytes: u64,
}

pub(crate) async fn run(args: ExtentArgs) -> Result<ExitCode, Failure> {
    // Reading and measuring block the thread.
    tokio::task::spawn_blocking(move || measure_all(&args))
        .await
        .map_err(|error| Failure::wrong(error.to_string()))?
}

fn measure_all(args: &ExtentArgs) -> Result<ExitCode, Failure> {
    let mut report = ExtentOutput::default();
    let notes = InputNotes::default();
    args.input.check_crs()?;

    for source in args.input.sources(None)? {
        let name = source.name().to_owned();
        for item in source.bodies(args.input.read_options()?, &notes) {
            report.read += 1;
            let extent =
                item.and_then(|mut body| body.accept(&notes, |raw, crs| measured(args, raw, crs)));
            match extent {
                Ok(extent) => {
                    report.vertices += extent.vertex_count;
                    report.bytes += extent.bytes as u64;
                    output::json(&extent)?;
                }
                Err(ReadProblem { place, problem, .. }) => {
                    report.rejected += 1;
                    output::json(&RejectedFeature {
                        error: problem.sentence(),
                        at: at(&name, &place),
                    })?;
                }
            }
        }
    }

    print_notes(&notes);
    if args.report.is_json() {
        output::json(&report)?;
    }
    Ok(status(report.rejected > 0))
}

fn measured(args: &ExtentArgs, raw: &RawBody, crs: BodyCrs) -> Result<FeatureExtent, ReadProblem> {
    let mut options = args.input.measure();
    options.scan.crs = crs;
    let (extent, members) = measure(&raw.bytes, &options).map_err(|error| raw.problem(&error))?;

    let feature_id = args
        .input
        .id_rule()
        .feature_id(&raw.bytes, &members, raw.place.index)
        .ok()
        .or_else(|| scalar_text(&raw.bytes[members.id.clone()?]));
    Ok(FeatureExtent {
        feature_id,
        kind: extent.kind.to_string(),
        bbox: extent.bbox,
        vertex_count: extent.vertex_count,
        bytes: raw.bytes.len(),
        suspect: extent.suspect,
    })
}
