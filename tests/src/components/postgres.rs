//! PostgreSQL with PostGIS: a private cluster on loopback without a password, from Debian's
//! packages.
//!
//! `postgres` refuses to run as root. If the tests run as root, it runs as the user `postgres`,
//! which the Debian package creates.

use std::{
    fs,
    io::{self, Read as _},
    net::TcpStream,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex, OnceLock, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use super::{
    CertificateFiles, Unavailable,
    folder::Folder,
    ports,
    process::Signal,
    psql,
    service::{Service, start_on_free_ports},
    shared,
};

/// User that runs the cluster if the tests run as root.
const OWNER: &str = "postgres";

/// Database with the extension PostGIS, of which tests get copies.
const TEMPLATE: &str = "template_postgis";

/// Settings for a small cluster. Durability keeps its defaults, because tests stop the server
/// during writes.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
shared_buffers = 128MB
max_connections = 120
max_wal_size = 1GB
log_min_messages = warning
";

/// Additional settings of the shared cluster, which no test stops.
///
/// Autovacuum would keep visiting the databases of finished tests. Most connections make one short
/// query, which takes less time than loading PostGIS or LLVM.
const SHARED_SETTINGS: &str = "
max_connections = 300
fsync = off
full_page_writes = off
autovacuum = off
jit = off
shared_preload_libraries = 'postgis-3'
";

/// Additional settings of a cluster with TLS.
const TLS_SETTINGS: &str = "
ssl = on
ssl_ca_file = 'root.crt'
";

/// Access rules of a cluster with TLS.
const TLS_ACCESS: &str = "
host    all postgres 127.0.0.1/32 trust
hostssl all bob      127.0.0.1/32 cert
hostssl all all      127.0.0.1/32 scram-sha-256
";

/// A running cluster.
///
/// It is killed and its data is removed when this value is dropped or the process ends.
#[derive(Debug)]
pub struct Postgres {
    /// `None` for a cluster of another process. In this order, the server ends before its data goes.
    own: Option<(Service, Folder)>,
    port: u16,
    has_template: Mutex<bool>,
}

impl Postgres {
    /// Returns the cluster that all tests of this run share. The first call starts it.
    ///
    /// Each test must use its own database. A benchmark gets the settings of [`Postgres::start`].
    ///
    /// # Errors
    /// If PostgreSQL or PostGIS is missing, or does not start. Later calls return the same result
    /// and do not try again.
    pub fn shared() -> Result<&'static Self, Unavailable> {
        static SHARED: OnceLock<Result<Postgres, Unavailable>> = OnceLock::new();
        SHARED
            .get_or_init(
                || match shared::variable_of("postgres", "TEST_POSTGRES_PORT")? {
                    Some(port) => Ok(Self {
                        own: None,
                        port: port.parse().expect("a port"),
                        has_template: Mutex::new(true),
                    }),
                    None if super::process::is_release() => Self::start(),
                    None => Self::start_shared(),
                },
            )
            .as_ref()
            .map_err(Clone::clone)
    }

    pub(super) fn start_shared() -> Result<Self, Unavailable> {
        let cluster = start_on_free_ports(|| Self::try_start(&[], SHARED_SETTINGS))?;
        let created = cluster.create_template();
        created.map_err(|error| Unavailable::because("postgres: no template", &error))?;
        Ok(cluster)
    }

    /// Starts a separate cluster, which the test may stop.
    ///
    /// # Errors
    /// As [`Postgres::shared`].
    pub fn start() -> Result<Self, Unavailable> {
        start_on_free_ports(|| Self::try_start(&[], ""))
    }

    /// Starts a cluster with TLS, which accepts other users than `postgres` only over TLS: `bob`
    /// with a client certificate, all others with a password.
    ///
    /// # Errors
    /// As [`Postgres::shared`].
    pub fn start_with_tls(root: &Path, server: &CertificateFiles) -> Result<Self, Unavailable> {
        let files = [
            ("root.crt", root),
            ("server.crt", &*server.certificate),
            ("server.key", &*server.key),
        ];
        start_on_free_ports(|| Self::try_start(&files, TLS_SETTINGS))
    }

    /// Starts a cluster whose changes other programs can follow, as Debezium does.
    ///
    /// # Errors
    /// As [`Postgres::shared`].
    pub fn start_with_logical_log() -> Result<Self, Unavailable> {
        start_on_free_ports(|| Self::try_start(&[], "wal_level = logical\n"))
    }

    /// Starts a cluster with additional files in its data folder, and additional settings.
    fn try_start(files: &[(&str, &Path)], settings: &str) -> Result<Self, Unavailable> {
        let programs = programs()?;
        let because = |step: &str| {
            let step = format!("postgres: {step}");
            move |error: io::Error| Unavailable::because(&step, &error)
        };
        let folder =
            Folder::create_in_memory("postgres").map_err(because("cannot create a folder"))?;
        let port = ports::free(1).map_err(because("cannot find a port"))?[0];
        let path = folder.path();
        let data = folder.path().join("data");
        hand_over(path).map_err(because("cannot change the owner of its folder"))?;

        let mut command = as_owner(path, &programs.join("postgres"));
        command.arg("-D").arg(&data).arg(format!("--port={port}"));
        let mut service = Service::new(
            "postgres",
            command,
            path.join("server.log"),
            vec![path.to_owned()],
        );
        let mut initialise = as_owner(path, &programs.join("initdb"));
        initialise.arg("-D").arg(&data).args([
            "--auth=trust",
            "--username=postgres",
            "--encoding=UTF8",
            "--no-locale",
        ]);
        service.run_once(&initialise)?;
        let written = configure(&data, files, settings);
        written.map_err(|error| {
            Unavailable(format!(
                "postgres: cannot create a cluster: {error}; last log lines: {}",
                service.log_tail()
            ))
        })?;
        service.start(|| answers(port))?;
        Ok(Self {
            own: Some((service, folder)),
            port,
            has_template: Mutex::new(false),
        })
    }

    /// Returns the port, which stays the same across restarts.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of a database.
    pub fn url(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }

    /// Creates an empty database with a new name and returns the name.
    ///
    /// # Errors
    /// If the cluster refuses.
    pub fn create_database(&self) -> io::Result<String> {
        self.create_database_with("")
    }

    /// As [`Postgres::create_database`], with the extension PostGIS. Copying it from a template
    /// takes a tenth of the time that a sink needs to create it.
    ///
    /// # Errors
    /// If the cluster refuses.
    pub fn create_database_with_postgis(&self) -> io::Result<String> {
        self.create_template()?;
        self.create_database_with(&format!("TEMPLATE {TEMPLATE} STRATEGY FILE_COPY"))
    }

    fn create_template(&self) -> io::Result<()> {
        let mut has_template = self
            .has_template
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !*has_template {
            self.query("postgres", &format!("CREATE DATABASE {TEMPLATE}"))?;
            self.query(TEMPLATE, "CREATE EXTENSION postgis")?;
            *has_template = true;
        }
        Ok(())
    }

    fn create_database_with(&self, options: &str) -> io::Result<String> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "test_{}_{}",
            std::process::id(),
            NUMBER.fetch_add(1, Ordering::Relaxed)
        );
        self.query("postgres", &format!("CREATE DATABASE {name} {options}"))?;
        Ok(name)
    }

    /// Runs a query with `psql`, which is independent of this project's code.
    ///
    /// Returns one line per row, with columns separated by `|`.
    ///
    /// # Errors
    /// If `psql` fails. The error contains its standard error.
    pub fn query(&self, database: &str, sql: &str) -> io::Result<String> {
        // A test can stop a cluster of its own, and other statements can change their session.
        if self.own.is_none() && sql.starts_with("SELECT ") && !sql.contains(';') {
            psql::select(&self.url(database), sql)
        } else {
            psql::execute(&self.url(database), sql)
        }
    }

    /// Drops all databases and roles that tests have made.
    ///
    /// # Errors
    /// If the cluster refuses.
    pub fn empty(&self) -> io::Result<()> {
        // The objects of `initdb` have ids below 16384.
        for listing in [
            "SELECT format('DROP DATABASE %I (FORCE)', datname) FROM pg_database \
             WHERE oid >= 16384 AND datname <> 'template_postgis'",
            "SELECT format('DROP ROLE %I', rolname) FROM pg_roles WHERE oid >= 16384",
        ] {
            for statement in self.query("postgres", listing)?.lines() {
                self.query("postgres", statement)?;
            }
        }
        Ok(())
    }

    fn service(&mut self) -> &mut Service {
        &mut self.own.as_mut().expect("a cluster of this process").0
    }

    /// Stops the cluster in PostgreSQL's `immediate` mode: without a checkpoint and without closing
    /// connections properly.
    ///
    /// # Errors
    /// If the cluster is not running, or does not stop within ten seconds.
    pub fn stop_immediately(&mut self) -> io::Result<()> {
        self.service().signal(Signal::Quit)?;
        self.service().wait_until_gone(Duration::from_secs(10))
    }

    /// Restarts the cluster with the same data and port, and waits until it accepts connections.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn restart(&mut self) -> Result<(), Unavailable> {
        let port = self.port;
        self.service().start(|| answers(port))
    }
}

/// Writes the settings and the additional files of a cluster.
fn configure(data: &Path, files: &[(&str, &Path)], settings: &str) -> io::Result<()> {
    let path = data.join("postgresql.conf");
    let text = fs::read_to_string(&path)?;
    fs::write(&path, text + SETTINGS + settings)?;
    if files.is_empty() {
        return Ok(());
    }
    for (name, source) in files {
        let copy = data.join(name);
        fs::write(&copy, fs::read(source)?)?;
        // PostgreSQL refuses a key that others can read.
        fs::set_permissions(&copy, fs::Permissions::from_mode(0o600))?;
        hand_over(&copy)?;
    }
    fs::write(data.join("pg_hba.conf"), TLS_ACCESS)
}

/// Returns a command that runs `program` in `folder`, as [`OWNER`] if the tests run as root.
fn as_owner(folder: &Path, program: &Path) -> Command {
    let mut command = if runs_as_root() {
        let mut command = Command::new("setpriv");
        command
            .args(["--reuid", OWNER, "--regid", OWNER, "--init-groups"])
            .arg(program);
        command
    } else {
        Command::new(program)
    };
    command.current_dir(folder).env("LC_ALL", "C");
    command
}

fn runs_as_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

/// Makes [`OWNER`] the owner of a folder if the tests run as root.
fn hand_over(folder: &Path) -> io::Result<()> {
    if !runs_as_root() {
        return Ok(());
    }
    let id = |flag: &str| -> io::Result<u32> {
        let output = Command::new("id").args([flag, OWNER]).output()?;
        String::from_utf8_lossy(&output.stdout)
            .trim()
            .parse()
            .map_err(|_| io::Error::other(format!("no user {OWNER}")))
    };
    chown(folder, Some(id("-u")?), Some(id("-g")?))
}

/// Returns whether the server accepts connections.
fn answers(port: u16) -> bool {
    let ask = || -> io::Result<bool> {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let mut connection = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
        connection.set_read_timeout(Some(Duration::from_secs(1)))?;
        // A start-up packet of protocol 3.0 for the user and database `postgres`.
        let words = b"user\0postgres\0database\0postgres\0\0";
        let length = u32::try_from(8 + words.len()).map_err(io::Error::other)?;
        let packet = [&length.to_be_bytes()[..], &196_608_u32.to_be_bytes(), words].concat();
        io::Write::write_all(&mut connection, &packet)?;
        let mut kind = [0];
        connection.read_exact(&mut kind)?;
        // `R` is an authentication message. During start-up, the server sends an error (`E`).
        Ok(kind == *b"R")
    };
    ask().unwrap_or(false)
}

/// Returns the folder with the server's programs, if PostGIS is installed too.
fn programs() -> Result<PathBuf, Unavailable> {
    let missing = || {
        Unavailable(
            "PostgreSQL 15 with PostGIS not found; apt-get install postgresql-15-postgis-3".into(),
        )
    };
    let folder = PathBuf::from("/usr/lib/postgresql/15/bin");
    let has_postgis = Path::new("/usr/share/postgresql/15/extension/postgis.control").exists();
    if folder.join("postgres").exists() && has_postgis {
        Ok(folder)
    } else {
        Err(missing())
    }
}
