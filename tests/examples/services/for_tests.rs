//! The servers of a test run. Each starts when the first test asks for it, as [`crate::shared`]
//! describes. The request `empty` deletes what an earlier run has left.

use std::{
    collections::BTreeSet,
    error::Error,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::Duration,
};

use crate::{
    Kafka, Postgres, SeaweedFs, Unavailable, datasets,
    leftovers::{Addresses, Leftovers},
};

const CLEANING_INTERVAL: Duration = Duration::from_secs(5);

type ServerVariables = Result<Vec<(String, String)>, Box<dyn Error>>;

pub(crate) struct TestServers {
    pub(crate) port: u16,
    kafka: OnDemand<Kafka>,
    store: OnDemand<SeaweedFs>,
    postgres: OnDemand<Postgres>,
    /// Numbers the leases, the databases and the buckets.
    numbers: AtomicU32,
    leases: Mutex<BTreeSet<u32>>,
    leftovers: Mutex<Option<Leftovers>>,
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
            numbers: AtomicU32::new(0),
            leases: Mutex::default(),
            leftovers: Mutex::default(),
        });
        let listening = Arc::clone(&servers);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let servers = Arc::clone(&listening);
                thread::spawn(move || servers.answer(client));
            }
        });
        let cleaning = Arc::clone(&servers);
        thread::spawn(move || {
            loop {
                thread::sleep(CLEANING_INTERVAL);
                cleaning.delete_leftovers();
            }
        });
        Ok(servers)
    }

    pub(crate) fn stop(&self) {
        self.kafka.stop();
        self.store.stop();
        self.postgres.stop();
    }

    fn next_number(&self) -> u32 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    fn delete_leftovers(&self) {
        let leases = || self.leases.lock().unwrap().clone();
        let mut leftovers = self.leftovers.lock().unwrap();
        if let Some(unused) = leftovers.take_if(|listed| !listed.is_in_use(&leases())) {
            unused.delete();
        }
        if leftovers.is_none() {
            let addresses = Addresses {
                broker: self.kafka.if_started(Kafka::own_bootstrap).flatten(),
                postgres: self.postgres.if_started(|server| server.url("postgres")),
            };
            *leftovers = Leftovers::list(addresses, leases).ok();
        }
    }

    /// Holds the client's lease until it closes the connection.
    fn answer(&self, client: TcpStream) {
        let lease = self.next_number();
        self.leases.lock().unwrap().insert(lease);
        if self.write_answer(&client).is_ok() {
            let _ = io::copy(&mut &client, &mut io::sink());
        }
        self.leases.lock().unwrap().remove(&lease);
    }

    fn write_answer(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut request = String::new();
        BufReader::new(client).read_line(&mut request)?;
        match self.handle(request.trim()) {
            Ok(variables) => {
                for (name, value) in variables {
                    writeln!(client, "{name}={value}")?;
                }
                writeln!(client, "ready")?;
            }
            Err(reason) => writeln!(client, "{reason}")?,
        }
        client.shutdown(Shutdown::Write)
    }

    /// A database and a bucket are new, and serve a worker of pytest for all its cases.
    fn handle(&self, request: &str) -> ServerVariables {
        match request {
            "lease" => Ok(Vec::new()),
            "kafka" => self
                .kafka
                .with(|kafka| Ok(vec![variable("TEST_BROKERS", kafka.bootstrap())])),
            "postgres" => self
                .postgres
                .with(|postgres| Ok(vec![variable("TEST_POSTGRES_PORT", postgres.port())])),
            "database" => self.postgres.with(|postgres| {
                let name = format!("kept_{}", self.next_number());
                postgres.query("postgres", &format!("CREATE DATABASE {name}"))?;
                Ok(vec![variable("TEST_POSTGRES", postgres.url(&name))])
            }),
            "seaweedfs" => self.store.with(|store| Ok(store.env())),
            "bucket" => self.store.with(|store| {
                let bucket = format!("cases-{}", self.next_number());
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
                // The next tests may use the listed names again.
                let mut leftovers = self.leftovers.lock().unwrap();
                *leftovers = None;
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

    fn if_started<R>(&self, read: impl FnOnce(&T) -> R) -> Option<R> {
        let started = self.started.lock().unwrap();
        started.as_ref()?.as_ref().ok().map(read)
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
