//! The servers of a test run. Each starts when the first test asks for it, as [`crate::shared`]
//! describes. The request `empty` deletes what an earlier run has left.

use std::{
    error::Error,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    thread,
};

use crate::{Kafka, Postgres, SeaweedFs, Unavailable, datasets};

type ServerVariables = Result<Vec<(String, String)>, Box<dyn Error>>;

pub(crate) struct TestServers {
    pub(crate) port: u16,
    kafka: OnDemand<Kafka>,
    store: OnDemand<SeaweedFs>,
    postgres: OnDemand<Postgres>,
    buckets: AtomicU32,
}

impl TestServers {
    /// Answers requests in the background, until the process ends.
    pub(crate) fn listen() -> io::Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let servers = Arc::new(Self {
            port: listener.local_addr()?.port(),
            kafka: OnDemand::new(Kafka::start_shared),
            store: OnDemand::new(SeaweedFs::start),
            postgres: OnDemand::new(Postgres::start_shared),
            buckets: AtomicU32::new(0),
        });
        let listening = Arc::clone(&servers);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let servers = Arc::clone(&listening);
                thread::spawn(move || servers.answer(client));
            }
        });
        Ok(servers)
    }

    pub(crate) fn stop(&self) {
        self.kafka.stop();
        self.store.stop();
        self.postgres.stop();
    }

    fn answer(&self, mut client: TcpStream) -> io::Result<()> {
        let mut request = String::new();
        BufReader::new(&client).read_line(&mut request)?;
        match self.handle(request.trim()) {
            Ok(variables) => {
                for (name, value) in variables {
                    writeln!(client, "{name}={value}")?;
                }
                writeln!(client, "ready")
            }
            Err(reason) => writeln!(client, "{reason}"),
        }
    }

    /// Each client gets a database and a bucket of its own.
    fn handle(&self, request: &str) -> ServerVariables {
        match request {
            "kafka" => self
                .kafka
                .with(|kafka| Ok(vec![variable("TEST_BROKERS", kafka.bootstrap())])),
            "postgres" => self.postgres.with(|postgres| {
                Ok(vec![
                    variable("TEST_POSTGRES", postgres.url(&postgres.create_database()?)),
                    variable("TEST_POSTGRES_PORT", postgres.port()),
                ])
            }),
            "seaweedfs" => self.store.with(|store| {
                let bucket = format!("cases-{}", self.buckets.fetch_add(1, Ordering::Relaxed));
                store.create_bucket(&bucket)?;
                let mut variables = store.env();
                variables.push(variable("TEST_STORE", format!("s3://{bucket}")));
                variables.push(variable("TEST_BUCKET", bucket));
                Ok(variables)
            }),
            "countries" => {
                let path = datasets::countries()?;
                Ok(vec![variable("TEST_COUNTRIES", path.display())])
            }
            "empty" => {
                self.kafka.empty_or_stop(Kafka::empty);
                self.store.empty_or_stop(SeaweedFs::empty);
                self.postgres.empty_or_stop(Postgres::empty);
                Ok(Vec::new())
            }
            _ => Err(format!("cannot provide {request:?}: no such component").into()),
        }
    }
}

fn variable(name: &str, value: impl ToString) -> (String, String) {
    (name.to_owned(), value.to_string())
}

/// A server that starts at its first use. A failed start is not repeated within a run.
struct OnDemand<T> {
    start: fn() -> Result<T, Unavailable>,
    started: Mutex<Option<Result<T, Unavailable>>>,
}

impl<T> OnDemand<T> {
    fn new(start: fn() -> Result<T, Unavailable>) -> Self {
        let started = Mutex::new(None);
        Self { start, started }
    }

    fn with(&self, describe: impl FnOnce(&T) -> ServerVariables) -> ServerVariables {
        let mut started = self.started.lock().unwrap();
        let server = started.get_or_insert_with(self.start);
        describe(server.as_ref().map_err(Clone::clone)?)
    }

    /// Stops a server that cannot be emptied, so that its next use starts a new one.
    fn empty_or_stop(&self, empty: fn(&T) -> io::Result<()>) {
        let mut started = self.started.lock().unwrap();
        if let Some(Ok(server)) = started.take() {
            match empty(&server) {
                Ok(()) => *started = Some(Ok(server)),
                Err(error) => eprintln!("cannot empty a server, so it is replaced: {error}"),
            }
        }
    }

    fn stop(&self) {
        self.started.lock().unwrap().take();
    }
}
