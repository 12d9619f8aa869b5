//! An independent feed behind HTTP: each request is one event, and its response is the receipt.
//!
//! The listener adds no queue, order or retry. `access.rs` says who may call, `request.rs` reads the event from the
//! head of a request, `body.rs` receives its feature, and `refusal.rs` writes each response other than 204.
//! `log.rs` logs those, and `leaving.rs` sees to it that this also happens if the caller has left.

mod access;
mod body;
mod leaving;
mod log;
mod refusal;
mod request;

use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use geoclaim_common::{
    Fault, FaultKind, Setting,
    clock::{Stopwatch, TEST_SPEED},
};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::{PublishSettings, publish::feed::FeedContent};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{CONNECTION, HeaderValue},
    http::request::Parts,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Notify, watch},
    task::JoinSet,
    time::timeout,
};

use super::FeedSender;
pub use access::ListenAccess;
use body::BodyReceiver;
use leaving::{ReceiptWait, UnqueuedEvent};
use log::RefusalLog;
use refusal::RequestRefusal;
use request::RequestedEvent;

/// Maximum number of open connections. Further ones wait.
const MAX_CONNECTIONS: usize = 4_096;

/// Maximum size of the buffer of a connection, in bytes. It must hold the head of a request.
const BUFFER_BYTES: usize = 64 << 10;

/// Shortest wait for the head of the next request. Load balancers keep an idle connection for 60 s, and answer 502
/// if it closes just as they use it.
const SHORTEST_IDLE: Duration = Duration::from_secs(75);

/// Longest such wait. Between both, it is three times the timeout.
const LONGEST_IDLE: Duration = Duration::from_secs(3_600);

/// Time for which the rest of a refused body is discarded. Many clients read no response before they have sent all.
const DISCARD_TIME: Duration = Duration::from_secs(10);

/// Time after the timeout in which the feed names the cause of a failure.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Pause after an error of the socket, for example if all file descriptors are in use.
const AFTER_ERROR: Duration = Duration::from_millis(200);

/// Port at which a feed takes its events.
#[derive(Debug)]
pub struct FeedListener {
    socket: TcpListener,
    address: SocketAddr,
    access: ListenAccess,
    other_tokens: Vec<ListenAccess>,
}

/// What all requests share.
struct FeedService {
    feed: FeedSender,
    access: ListenAccess,
    other_tokens: Vec<ListenAccess>,
    bodies: BodyReceiver,
    crs: BodyCrs,
    timeout: Duration,
    log: Arc<RefusalLog>,
    /// Changes at a stop. Its sender thereby also sees when nothing uses the service any more.
    stopped: watch::Receiver<()>,
}

impl FeedListener {
    /// Opens the port. Callers wait until [`serve`](Self::serve) runs.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the port is not free, or if other machines could call without a permission.
    pub async fn bind(address: SocketAddr, access: ListenAccess) -> Result<Self, Fault> {
        access.check_address(address)?;
        let cannot = |error| {
            Fault::configuration(message!(
                "cannot listen at {address}: {error}; hint: choose another address"
            ))
        };
        let socket = TcpListener::bind(address).await.map_err(cannot)?;
        Ok(Self {
            address: socket.local_addr().map_err(cannot)?,
            socket,
            access,
            other_tokens: Vec::new(),
        })
    }

    /// Opens the port like [`bind`](Self::bind), for the callers that send one of the tokens. Each line of `tokens`
    /// that is not empty is one.
    ///
    /// # Errors
    /// The errors of [`bind`](Self::bind) and of [`ListenAccess::token`].
    pub async fn bind_with_tokens(address: SocketAddr, tokens: &[u8]) -> Result<Self, Fault> {
        let (access, other_tokens) = ListenAccess::of_lines(tokens)?;
        Ok(Self {
            other_tokens,
            ..Self::bind(address, access).await?
        })
    }

    /// Returns its address, with the port that the system has chosen for port 0.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers requests until `shutdown` completes or the feed ends, and then those that are open. The feed must be
    /// independent, and have these settings and this timeout.
    pub async fn serve(
        self,
        feed: FeedSender,
        settings: &PublishSettings,
        event_timeout: Duration,
        shutdown: impl Future<Output = ()>,
    ) {
        let (running, stopped) = watch::channel(());
        let log = Arc::new(RefusalLog::default());
        let service = Arc::new(FeedService {
            feed,
            access: self.access,
            other_tokens: self.other_tokens,
            bodies: BodyReceiver::new(settings),
            crs: settings.measure.scan.crs,
            timeout: event_timeout,
            log: Arc::clone(&log),
            stopped,
        });
        let mut summaries = pin!(log.summarise_regularly());
        let mut connections = JoinSet::new();
        let mut shutdown = pin!(shutdown);
        loop {
            tokio::select! {
                () = &mut shutdown => break,
                () = service.feed.closed() => break,
                () = &mut summaries => {}
                Some(_) = connections.join_next() => {}
                accepted = self.socket.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((stream, _)) => {
                        connections.spawn(Arc::clone(&service).serve_connection(stream));
                    }
                    Err(_) => tokio::time::sleep(AFTER_ERROR).await,
                },
            }
        }

        // Closing the socket refuses new callers. The connections and the waits for receipts hold the service.
        drop((self.socket, service));
        running.send_replace(());
        tokio::select! {
            _ = timeout(event_timeout.saturating_add(2 * RESPONSE_TIME), running.closed()) => {}
            () = summaries => {}
        }
        log.summarise();
    }
}

impl FeedService {
    /// Answers the requests of a connection. After a stop, only the open one.
    ///
    /// Hyper drops a request when it sees that its caller has closed the connection, so that it cannot enter the feed
    /// afterwards. The caller's next change can arrive before that, which only a version makes safe.
    async fn serve_connection(self: Arc<Self>, stream: TcpStream) {
        let mut stopped = self.stopped.clone();
        let has_request = Notify::new();
        let service = service_fn(async |request| {
            has_request.notify_one();
            Ok::<_, Infallible>(self.respond(request).await)
        });
        let idle_time = self.timeout.saturating_mul(3);
        let idle_time = idle_time.clamp(SHORTEST_IDLE / *TEST_SPEED, LONGEST_IDLE);
        let mut connection = pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(idle_time)
                .max_buf_size(BUFFER_BYTES)
                .serve_connection(TokioIo::new(stream), service)
        );
        // Only a caller that does not read its response can be silent for longer.
        let longest_silence = self.timeout.saturating_add(idle_time + DISCARD_TIME);
        let silence = async {
            while timeout(longest_silence, has_request.notified())
                .await
                .is_ok()
            {}
        };

        // A caller may close its connection at any time, so an error is no news.
        tokio::select! {
            biased;
            _ = &mut connection => return,
            () = silence => return,
            _ = stopped.changed() => connection.as_mut().graceful_shutdown(),
        }
        let _ = connection.await;
    }

    /// Publishes the event of a request. Responds with 204 once it is durable, or with the refusal.
    async fn respond(self: &Arc<Self>, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (head, mut body) = request.into_parts();
        let Err(refusal) = self.publish(&head, &mut body).await else {
            let mut response = Response::default();
            *response.status_mut() = StatusCode::NO_CONTENT;
            return response;
        };

        let mut response = refusal.response();
        // Many clients read no response before they have sent all, so the rest is discarded.
        if !body.is_end_stream() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
            let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
            tokio::spawn(timeout(DISCARD_TIME, discard));
        }
        response
    }

    /// Returns when the event of a request is durable. Logs and counts a refusal.
    async fn publish(
        self: &Arc<Self>,
        head: &Parts,
        body: &mut Incoming,
    ) -> Result<(), RequestRefusal> {
        let arrived = Stopwatch::start();
        let log = &*self.log;
        let event = self
            .check_access(head)
            .and_then(|()| RequestedEvent::of(head, self.crs))
            .inspect_err(|refusal| log.report(refusal, None))?;

        // The feed gets only a whole body, so a caller that disconnects has published all or nothing.
        let received = timeout(self.timeout, self.bodies.receive(body, event.encoding))
            .await
            .unwrap_or_else(|_| Err(RequestRefusal::too_slow(self.timeout)))
            .inspect_err(|refusal| log.report(refusal, Some(&event)))?;
        let content = if event.is_deletion {
            FeedContent::Deletion(event.feature_id.clone())
        } else {
            received
        };

        let mut metadata = event.metadata.clone();
        metadata.feature_id = Some(event.feature_id.clone());

        // In a full feed, an event can wait behind one whose request has begun later, and so has more time.
        let time_left = || {
            let remaining = self.timeout.saturating_sub(arrived.elapsed());
            remaining.saturating_add(RESPONSE_TIME)
        };
        // Hyper drops this with the request when the caller leaves.
        let caller = Arc::new(());
        let mut feed = self.feed.since(arrived);
        feed.caller = Some(Arc::downgrade(&caller));
        let mut unqueued = UnqueuedEvent {
            log,
            event: Some(&event),
        };
        let queued = self
            .within(time_left(), feed.queue(content, metadata))
            .await;
        unqueued.event = None;
        drop(unqueued);
        let receipt = queued.inspect_err(|refusal| log.report(refusal, Some(&event)))?;

        // From here on, the feed counts the event.
        let service = Arc::clone(self);
        let time = time_left();
        let wait = async move {
            let result = service.within(time, receipt.durable()).await;
            result.inspect_err(|refusal| service.log.log(refusal, Some(&event)))
        };
        ReceiptWait(Some(Box::pin(wait))).finish().await
    }

    fn check_access(&self, head: &Parts) -> Result<(), RequestRefusal> {
        let is_accepted = |token: &ListenAccess| token.check(&head.headers).is_ok();
        if self.other_tokens.iter().any(is_accepted) {
            return Ok(());
        }
        self.access.check(&head.headers)
    }

    /// Waits for a step of the feed, and turns its fault into a response.
    async fn within<T>(
        &self,
        time: Duration,
        step: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, RequestRefusal> {
        let fault = match timeout(time, step).await {
            Ok(Ok(output)) => return Ok(output),
            Ok(Err(fault)) if fault.kind != FaultKind::Fenced => fault,
            // A timeout, or `Fenced`, which means that the feed has ended.
            _ => Fault::unavailable(message!(
                "cannot publish the event: the listener is full, or stops; hint: repeat it under the same event id"
            )),
        };

        let detail = fault.one_line();
        if fault.kind == FaultKind::Malformed {
            let mut refusal = RequestRefusal::new(StatusCode::UNPROCESSABLE_ENTITY, detail);
            // In a feed, only such an id asks for other id columns.
            refusal.has_private_id = fault.settings().contains(&Setting::IdColumns);
            return Err(refusal);
        }
        Err(RequestRefusal::unavailable(detail))
    }
}
