//! HTTP server with three paths. It answers one request per connection at a time, which is enough
//! for probes.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::{
        StatusCode,
        header::{CONTENT_TYPE, HOST},
    },
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::get,
};
use geoclaim::PrometheusMetrics;
use geoclaim_common::Message;
use geoclaim_map::live::is_this_machine;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{net::TcpListener, sync::Semaphore};

use super::Health;

/// Maximum number of open connections. Further ones wait.
const MAX_CONNECTIONS: usize = 32;

/// Time in which a client must send its request, and read the response.
const CONNECTION: Duration = Duration::from_secs(10);

/// Pause after an error of the socket, for example if all file descriptors are in use.
const AFTER_ERROR: Duration = Duration::from_millis(200);

/// Type of the text format of Prometheus.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Answers requests until the process ends.
pub(super) async fn serve(listener: TcpListener, recorder: PrometheusMetrics, health: Arc<Health>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let is_local = listener
        .local_addr()
        .is_ok_and(|address| address.ip().is_loopback());
    let routes = Router::new()
        .route("/metrics", get(async move || recorder.render()))
        .route(
            "/healthz",
            get(async |health: State<Arc<Health>>| probe(health.check_alive())),
        )
        .route(
            "/readyz",
            get(async |health: State<Arc<Health>>| probe(health.check_ready())),
        )
        .fallback(get((
            StatusCode::NOT_FOUND,
            "see /metrics, /healthz and /readyz\n",
        )))
        .layer(middleware::from_fn_with_state(is_local, respond))
        .with_state(health);

    // `axum::serve` limits neither the number of connections nor their time.
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(AFTER_ERROR).await;
            continue;
        };

        let service = TowerToHyperService::new(routes.clone());
        tokio::spawn(async move {
            // Close each connection after one request. Otherwise, idle connections could use up the
            // limit and block the probes.
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).keep_alive(false);
            let connection = server.serve_connection(TokioIo::new(stream), service);
            // A client may close the connection at any time.
            let _ = tokio::time::timeout(CONNECTION, connection).await;
            drop(permit);
        });
    }
}

/// On the loopback address, answers only a request that names this machine. Otherwise, a web page
/// could read the metrics through a host name that it points to 127.0.0.1.
async fn respond(State(is_local): State<bool>, request: Request, routes: Next) -> Response {
    let host = request
        .headers()
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    if is_local && !host.is_none_or(is_this_machine) {
        let advice = Body::from("use http://localhost, with the port\n");
        return (StatusCode::FORBIDDEN, advice).into_response();
    }
    ([(CONTENT_TYPE, METRICS_TYPE)], routes.run(request).await).into_response()
}

fn probe(check: Result<(), Message>) -> (StatusCode, String) {
    match check {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}
