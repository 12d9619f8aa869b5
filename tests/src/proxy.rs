//! A loopback proxy between a client and a real component that simulates network failures.

use std::{
    collections::HashMap,
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How the proxy treats traffic.
#[derive(Clone, Copy)]
pub enum ProxyMode {
    /// Forwards everything.
    Pass,
    /// Answers every connection with an HTTP 503.
    Unavailable,
    /// Refuses some requests. The function receives the first line of each HTTP request, and returns the
    /// status of a refusal, such as `503 Service Unavailable`.
    Refuse(fn(&str) -> Option<&'static str>),
    /// Drops the response to a matching request.
    ///
    /// The function receives each chunk that the client sends, and returns whether it matches. The
    /// proxy forwards the chunk. When the server starts to respond, the proxy closes the connection
    /// and forwards nothing of the response.
    CutAnswerTo(fn(&[u8]) -> bool),
    /// Keeps the client waiting for the response to a matching request until the mode changes. Then
    /// drops the response.
    HoldAnswerTo(fn(&[u8]) -> bool),
    /// Closes each connection after this number of bytes from the server.
    CutAfter(usize),
    /// Delays each response, and limits the rate of each connection.
    Distant {
        /// Time before the first byte of a response.
        delay: Duration,
        /// Maximum rate of the responses on one connection.
        bytes_per_second: u32,
    },
    /// Limits the rate of all connections together, and closes each one after a time.
    Line {
        /// Maximum rate of both directions together.
        bytes_per_second: u32,
        /// Age at which a connection is closed, if it has carried more than headers.
        cut_after: Duration,
    },
}

const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// A proxy that listens on its own port until the process ends.
#[derive(Clone)]
pub struct Proxy {
    port: u16,
    state: Arc<ProxyState>,
}

struct ProxyState {
    target: SocketAddr,
    mode: Mutex<ProxyMode>,
    connections: Mutex<HashMap<u64, [TcpStream; 2]>>,
    number: AtomicU64,
    cuts: AtomicU64,
    gets: AtomicU64,
    heads: AtomicU64,
    refusals: AtomicU64,
    answered_bytes: AtomicU64,
    /// Time at which the line is free again, and the bytes that it has carried.
    line: Mutex<(Instant, u64)>,
}

impl Proxy {
    /// Starts a proxy for a loopback port, on any free port.
    ///
    /// # Errors
    /// If no port is free.
    pub fn before(port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        Self::listen(listener, port)
    }

    /// Starts a proxy on port `own` for the loopback port `port`.
    ///
    /// # Errors
    /// If port `own` is in use.
    pub fn before_on(own: u16, port: u16) -> io::Result<Self> {
        Self::listen(TcpListener::bind(("127.0.0.1", own))?, port)
    }

    fn listen(listener: TcpListener, port: u16) -> io::Result<Self> {
        let state = ProxyState {
            target: SocketAddr::from(([127, 0, 0, 1], port)),
            mode: Mutex::new(ProxyMode::Pass),
            connections: Mutex::default(),
            number: AtomicU64::new(0),
            cuts: AtomicU64::new(0),
            gets: AtomicU64::new(0),
            heads: AtomicU64::new(0),
            refusals: AtomicU64::new(0),
            answered_bytes: AtomicU64::new(0),
            line: Mutex::new((Instant::now(), 0)),
        };
        let proxy = Self {
            port: listener.local_addr()?.port(),
            state: Arc::new(state),
        };
        let state = Arc::clone(&proxy.state);
        serve_each(listener, move |client| state.serve(client));
        Ok(proxy)
    }

    /// Returns the port that clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Changes the mode. `Unavailable` also closes all open connections.
    pub fn set(&self, mode: ProxyMode) {
        *self.state.mode.lock() = mode;
        if matches!(mode, ProxyMode::Unavailable) {
            let open: Vec<_> = self.state.connections.lock().drain().collect();
            open.iter()
                .flat_map(|(_, ends)| ends)
                .for_each(|end| drop(end.shutdown(Shutdown::Both)));
        }
    }

    /// Returns the number of requests that [`ProxyMode::Unavailable`] has refused.
    pub fn refusals(&self) -> u64 {
        self.state.refusals.load(Ordering::SeqCst)
    }

    /// Returns the number of HTTP GET requests so far.
    pub fn gets(&self) -> u64 {
        self.state.gets.load(Ordering::SeqCst)
    }

    /// Returns the number of HTTP HEAD requests so far.
    pub fn heads(&self) -> u64 {
        self.state.heads.load(Ordering::SeqCst)
    }

    /// Returns the number of bytes that [`ProxyMode::Line`] has forwarded.
    pub fn bytes(&self) -> u64 {
        self.state.line.lock().1
    }

    /// Returns the number of bytes that the server has sent, in any mode.
    pub fn answered_bytes(&self) -> u64 {
        self.state.answered_bytes.load(Ordering::SeqCst)
    }

    /// Returns the number of dropped responses, including those still held.
    pub fn cuts(&self) -> u64 {
        self.state.cuts.load(Ordering::SeqCst)
    }
}

impl ProxyState {
    fn mode(&self) -> ProxyMode {
        *self.mode.lock()
    }

    /// Waits until [`ProxyMode::Line`] has carried a chunk.
    fn carry(&self, chunk: &[u8]) {
        let ProxyMode::Line {
            bytes_per_second, ..
        } = self.mode()
        else {
            return;
        };
        let time = Duration::from_secs_f64(chunk.len() as f64 / f64::from(bytes_per_second));
        let mut line = self.line.lock();
        let end = line.0.max(Instant::now()) + time;
        *line = (end, line.1 + chunk.len() as u64);
        drop(line);
        thread::sleep(end.saturating_duration_since(Instant::now()));
    }

    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        if matches!(self.mode(), ProxyMode::Unavailable) {
            let mut request = [0; 4096];
            let _ = client.read(&mut request)?;
            self.refusals.fetch_add(1, Ordering::SeqCst);
            client.write_all(UNAVAILABLE)?;
            return client.shutdown(Shutdown::Both);
        }
        let server = &TcpStream::connect(self.target)?;
        let number = self.number.fetch_add(1, Ordering::SeqCst);
        self.connections
            .lock()
            .insert(number, [client.try_clone()?, server.try_clone()?]);
        let is_cut = AtomicBool::new(false);
        let is_asked = AtomicBool::new(false);
        let passes_request = |sent: &[u8]| {
            if let ProxyMode::Refuse(status_for) = self.mode()
                && let Some(line) = String::from_utf8_lossy(sent).lines().next()
                && let Some(status) = line
                    .ends_with(" HTTP/1.1")
                    .then(|| status_for(line))
                    .flatten()
            {
                let mut refused = client;
                let answer = "Content-Length: 0\r\nConnection: close\r\n\r\n";
                let _ = refused.write_all(format!("HTTP/1.1 {status}\r\n{answer}").as_bytes());
                // Closing with an unread body would reset the connection.
                let _ = io::copy(&mut refused, &mut io::sink());
                return false;
            }
            self.carry(sent);
            is_asked.store(true, Ordering::SeqCst);
            self.gets
                .fetch_add(u64::from(sent.starts_with(b"GET ")), Ordering::SeqCst);
            self.heads
                .fetch_add(u64::from(sent.starts_with(b"HEAD ")), Ordering::SeqCst);
            if let ProxyMode::CutAnswerTo(finds) | ProxyMode::HoldAnswerTo(finds) = self.mode()
                && finds(sent)
            {
                is_cut.store(true, Ordering::SeqCst);
            }
            true
        };

        let opened = Instant::now();
        let passed = std::cell::Cell::new(0);
        let passes_answer = |received: &[u8]| {
            if matches!(self.mode(), ProxyMode::Line { cut_after, .. } if opened.elapsed() > cut_after && passed.get() > 16 << 10)
            {
                is_cut.store(true, Ordering::SeqCst);
            } else {
                self.carry(received);
            }
            passed.set(passed.get() + received.len());
            let length = received.len() as u64;
            self.answered_bytes.fetch_add(length, Ordering::SeqCst);
            if let ProxyMode::Distant {
                delay,
                bytes_per_second,
            } = self.mode()
            {
                let delay = if is_asked.swap(false, Ordering::SeqCst) {
                    delay
                } else {
                    Duration::ZERO
                };
                let transfer = received.len() as f64 / f64::from(bytes_per_second);
                thread::sleep(delay + Duration::from_secs_f64(transfer));
            }
            let is_long = matches!(self.mode(), ProxyMode::CutAfter(most) if passed.get() > most);
            let is_cut = is_cut.swap(false, Ordering::SeqCst) || is_long;
            self.cuts.fetch_add(u64::from(is_cut), Ordering::SeqCst);
            while is_cut && matches!(self.mode(), ProxyMode::HoldAnswerTo(_)) {
                thread::sleep(Duration::from_millis(10));
            }
            !is_cut
        };

        let relayed = relay(
            [client, server],
            || pass(client, server, passes_request),
            || pass(server, client, passes_answer),
        );
        self.connections.lock().remove(&number);
        relayed
    }
}

/// Serves each client of a listener in a thread of its own, until the process ends.
pub(crate) fn serve_each(
    listener: TcpListener,
    serve: impl Fn(&TcpStream) -> io::Result<()> + Clone + Send + 'static,
) {
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let serve = serve.clone();
            thread::spawn(move || drop(serve(&client)));
        }
    });
}

/// Runs both directions of a connection. When one of them returns, closes both `ends`.
pub(crate) fn relay(
    ends: [&TcpStream; 2],
    pass_requests: impl FnOnce() -> io::Result<()> + Send,
    pass_answers: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let close = || ends.map(|end| end.shutdown(Shutdown::Both).is_ok());
    thread::scope(|threads| {
        threads.spawn(|| (pass_requests(), close()));
        (pass_answers(), close()).0
    })
}

/// Forwards bytes as long as `look` returns `true` for each chunk, which it receives first.
fn pass(mut from: &TcpStream, mut to: &TcpStream, look: impl Fn(&[u8]) -> bool) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut buffer)?;
        if count == 0 || !look(&buffer[..count]) {
            return Ok(());
        }
        to.write_all(&buffer[..count])?;
    }
}
