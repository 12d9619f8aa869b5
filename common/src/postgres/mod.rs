//! Connections to PostgreSQL and the conversion of its errors, shared by the source, the sink and the leases.

mod fault;
mod password_file;
mod query;
mod refusal;
mod tls;
mod verifier;

use std::{fmt, time::Duration};

use crate::{Fault, telemetry};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

pub use fault::{cannot, fault_of};
#[doc(hidden)]
pub use fault::{has_code, lacks_action};
pub use query::QueryClient;

use tls::TlsParameters;

/// Connect timeout, if the URL sets none.
const CONNECT: Duration = Duration::from_secs(10);

/// Maximum time that sent bytes may stay unacknowledged before the connection counts as lost, if
/// the URL sets none.
const SILENCE: Duration = Duration::from_secs(60);

/// Maximum time for the TLS handshake and the login at a server, after the connect timeout.
const LOGIN: Duration = Duration::from_secs(20);

/// Time without an answer after which the connection is tested, interval of the tests, and their
/// number. Without them, a consumer would wait for hours for a server that has lost its power.
const QUIET: Duration = Duration::from_secs(30);
const TEST_INTERVAL: Duration = Duration::from_secs(10);
const TESTS: u32 = 3;

/// Settings of each session. They ensure READ COMMITTED and durable commits, whatever the server's
/// defaults are. Transactions that are idle for 60 seconds are ended, so that a stalled owner
/// releases its locks.
const SESSION: &str =
    "SET default_transaction_isolation = 'read committed'; SET synchronous_commit = on;
  SET idle_in_transaction_session_timeout = '60s'; SET client_min_messages = warning;
  SET standard_conforming_strings = on";

/// Adds the schema of PostGIS to the end of the search path, if it is not in it.
pub const FIND_POSTGIS: &str =
    "SELECT set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), quote_ident(nspname)), false)
  FROM pg_extension JOIN pg_namespace ON pg_namespace.oid = extnamespace
  WHERE extname = 'postgis' AND nspname <> ALL (current_schemas(true))";

/// Does what [`FIND_POSTGIS`] does, until the transaction ends.
#[doc(hidden)]
pub const FIND_POSTGIS_LOCALLY: &str =
    "SELECT set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), quote_ident(nspname)), true)
  FROM pg_extension JOIN pg_namespace ON pg_namespace.oid = extnamespace
  WHERE extname = 'postgis' AND nspname <> ALL (current_schemas(true))";

/// Settings of a transaction that reads or writes a whole table. As for `pg_dump`, the time limits of the role
/// do not apply. PostgreSQL has the last of them from version 17 on.
const WHOLE_TABLE: &str = "SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 0;
  SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL client_min_messages = warning;
  SET LOCAL standard_conforming_strings = on;
  SELECT set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) IS NOT NULL";

/// Settings of a connection to a database.
#[derive(Clone)]
pub struct Database {
    config: Config,
    tls: MakeRustlsConnect,
}

impl Database {
    /// Parses a URL. Adds timeouts, the application name, `PGPASSWORD`, `PGOPTIONS`, and the
    /// TLS settings, unless the URL sets them.
    pub fn parse(url: &str) -> Result<Self, Fault> {
        let (tls, url) = TlsParameters::take_from(url);
        let mut config: Config = url.parse().map_err(|error: tokio_postgres::Error| {
            Fault::configuration(format!(
                "cannot read the PostgreSQL URL: {error}; use postgres://USER@HOST/DATABASE"
            ))
        })?;
        let (mode, tls) = tls.or_environment().connector()?;
        config.ssl_mode(mode);
        let password = std::env::var_os("PGPASSWORD").filter(|password| !password.is_empty());
        if let (None, Some(password)) = (config.get_password(), password) {
            config.password(password.as_encoded_bytes());
        }
        let options = std::env::var("PGOPTIONS").ok().filter(|it| !it.is_empty());
        if let (None, Some(options)) = (config.get_options(), options) {
            config.options(options);
        }
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT);
        }
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(SILENCE);
        }
        // The default is two hours.
        if config.get_keepalives_idle() == Config::new().get_keepalives_idle() {
            config.keepalives_idle(QUIET);
        }
        if config.get_keepalives_interval().is_none() {
            config.keepalives_interval(TEST_INTERVAL);
        }
        if config.get_keepalives_retries().is_none() {
            config.keepalives_retries(TESTS);
        }
        if config.get_application_name().is_none() {
            config.application_name("geoclaim");
        }
        Ok(Self { config, tls })
    }

    /// Connects, and applies the session settings.
    pub async fn connect(&self) -> Result<Client, Fault> {
        self.connect_with(SESSION).await
    }

    /// Connects, and begins a transaction for a whole table, in which PostGIS is found. `mode` follows
    /// `ISOLATION LEVEL`, and `settings` has statements with `SET LOCAL`. No setting outlasts the
    /// transaction, so a pooler can give the connection to another client.
    #[doc(hidden)]
    pub async fn begin(&self, mode: &str, settings: &str) -> Result<Client, Fault> {
        let begin = format!(
            "BEGIN ISOLATION LEVEL {mode}; {WHOLE_TABLE}; {settings}; {FIND_POSTGIS_LOCALLY}"
        );
        self.connect_with(&begin).await
    }

    async fn connect_with(&self, statements: &str) -> Result<Client, Fault> {
        let connect = self.config.get_connect_timeout().copied();
        let servers = self.config.get_hosts().len().max(1);
        let most =
            (connect.unwrap_or(CONNECT) + LOGIN) * u32::try_from(servers).unwrap_or(u32::MAX);
        // Each connection reads the file, so that a changed password needs no restart.
        let mut config = self.config.clone();
        if config.get_password().is_none()
            && let Some(password) = password_file::password(&config)
        {
            config.password(password);
        }
        let connecting = tokio::time::timeout(most, config.connect(self.tls.clone()));
        let connected = connecting.await.map_err(|_| {
            Fault::unavailable(format!(
                "cannot connect to PostgreSQL: no answer for {} s",
                most.as_secs()
            ))
        });
        let connected = connected.and_then(|it| it.map_err(refusal::refused));
        let (client, connection) = connected.map_err(|it| refusal::naming_servers(it, &config))?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                telemetry::minor_failure("keep the connection to PostgreSQL", &error);
            }
        });
        let started = client.batch_execute(statements).await;
        started.map_err(refusal::refused)?;
        Ok(client)
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Does not print the password.
        self.config.fmt(f)
    }
}
