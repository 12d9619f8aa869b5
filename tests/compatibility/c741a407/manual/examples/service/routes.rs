//! The HTTP routes: health, metrics, and the areas and progress of a shard. They have no authentication.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, put},
};
use geoclaim::PrometheusMetrics;
use metrics::{counter, gauge};

use crate::shard::Shard;

type Shards = State<Arc<Vec<Shard>>>;

pub(crate) fn of(shards: Vec<Shard>, metrics: PrometheusMetrics) -> Router {
    Router::new()
        .route("/health", get(health))
        // For a liveness probe. A restart would cure nothing that `/health` reports.
        .route("/alive", get(async || "ok\n"))
        .route("/metrics", get(move |shards| render(shards, metrics)))
        .route("/shards/{name}", put(move_border))
        .route("/shards/{name}/caught-up", get(caught_up))
        .with_state(Arc::new(shards))
}

async fn health(State(shards): Shards) -> (StatusCode, Json<BTreeMap<String, String>>) {
    let (mut status, mut each) = (StatusCode::OK, BTreeMap::new());
    for shard in shards.iter() {
        if shard.why_unready().is_some() {
            status = StatusCode::SERVICE_UNAVAILABLE;
        }
        let text = shard.trouble().unwrap_or("ok".to_owned());
        each.insert(shard.name.clone(), text);
    }
    (status, Json(each))
}

/// The metrics of geoclaim describe the whole process. The status of a job gives those of one shard.
async fn render(State(shards): Shards, metrics: PrometheusMetrics) -> String {
    for shard in shards.iter() {
        let (report, labels) = (shard.status.now().report, [("shard", shard.name.clone())]);
        counter!("shard_applied_events_total", &labels).absolute(report.applied);
        counter!("shard_fetched_bytes_total", &labels).absolute(report.bytes_fetched);
        gauge!("shard_healthy", &labels).set(u8::from(shard.trouble().is_none()));
        gauge!("shard_stalled_seconds", &labels)
            .set(shard.status.stalled_for().unwrap_or_default());
    }
    metrics.render()
}

/// Takes a box, WKT or GeoJSON. The table follows after the answer.
async fn move_border(
    State(shards): Shards,
    Path(name): Path<String>,
    text: String,
) -> (StatusCode, String) {
    let Some(shard) = shards.iter().find(|it| it.name == name) else {
        return unknown(&name);
    };
    let moved = match text.parse() {
        Ok(areas) => shard.move_to(areas, text).await,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")),
    };
    match moved {
        Ok(()) => (StatusCode::ACCEPTED, format!("{name} is moving\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

/// Answers when the table has followed the last move, and has all events so far.
async fn caught_up(State(shards): Shards, Path(name): Path<String>) -> (StatusCode, String) {
    let Some(shard) = shards.iter().find(|it| it.name == name) else {
        return unknown(&name);
    };
    match shard.caught_up().await {
        Ok(()) => (StatusCode::OK, format!("{name} has caught up\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

fn unknown(name: &str) -> (StatusCode, String) {
    let text = format!("no shard {name} runs here\n");
    (StatusCode::NOT_FOUND, text)
}
