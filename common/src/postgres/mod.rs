//! Connections to PostgreSQL and the conversion of its errors, shared by the source, the sink and the leases.

mod connection_string;
mod fault;
mod host_name;
mod parameters;
mod password_file;
mod refusal;
mod servers;
mod service_file;
mod session;
mod tls;
mod tls_files;
mod traffic;
pub(crate) mod transactions;

use std::{fmt, path::PathBuf, time::Duration};

use crate::{Fault, platform, telemetry};
use tokio_postgres::{Client, Config, Error, SimpleQueryMessage, config::SslMode};

pub use fault::{cannot, fault_of, has_code};
pub use traffic::ConnectionTraffic;

use servers::{DatabaseServer, ServerList, ServerRole};
use tls::{DatabaseTls, TlsFailure};

/// Maximum time for the TLS handshake and the login at a server, after the connect timeout.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Settings of each session. They ensure READ COMMITTED and durable commits, whatever the server's
/// defaults are. Transactions that are idle for 60 seconds are ended, so that a stalled owner
/// releases its locks.
const SESSION: &str =
    "SET default_transaction_isolation = 'read committed'; SET synchronous_commit = on;
  SET idle_in_transaction_session_timeout = '60s'; SET client_min_messages = warning;
  SET standard_conforming_strings = on";

/// Adds the schema of PostGIS to the end of the search path, if it is not in it, until the transaction ends.
pub const FIND_POSTGIS_LOCALLY: &str =
    "SELECT set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), quote_ident(nspname)), true)
  FROM pg_extension JOIN pg_namespace ON pg_namespace.oid = extnamespace
  WHERE extname = 'postgis' AND nspname <> ALL (current_schemas(true))";

/// Settings of a transaction that reads or writes a whole table. As for `pg_dump`, the time limits of the role
/// do not apply. PostgreSQL has the last of them from version 17 on.
pub const WHOLE_TABLE: &str = "SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 0;
  SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL client_min_messages = warning;
  SET LOCAL standard_conforming_strings = on;
  SELECT set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) IS NOT NULL";

/// Settings of a connection to a database.
#[derive(Clone)]
pub struct Database {
    /// What all servers share.
    config: Config,
    servers: ServerList,
    tls: DatabaseTls,
    password_file: Option<PathBuf>,
    traffic: ConnectionTraffic,
}

impl Database {
    /// Parses a URL as libpq does. What it does not set comes from its service, then from variables
    /// such as `PGHOST`. A parameter that cannot be obeyed is an error, unless it is harmless.
    pub fn parse(url: &str) -> Result<Self, Fault> {
        let mut parameters = connection_string::parse(url)?;
        service_file::add_service(&mut parameters)?;
        parameters.add_environment();

        let mut config = session::config_of(&parameters)?;
        let servers = ServerList::of(&parameters, &mut config)?;
        let password_file = parameters.text("passfile").map(PathBuf::from);
        let tls = DatabaseTls::of(parameters, &servers.all, &mut config)?;

        Ok(Self {
            config,
            servers,
            tls,
            password_file: password_file.or_else(platform::postgres_passwords),
            traffic: ConnectionTraffic::default(),
        })
    }

    /// Returns the same settings, and the traffic of the connections that are made with these.
    pub fn with_traffic(&self) -> (Self, ConnectionTraffic) {
        let traffic = ConnectionTraffic::default();
        let database = Self {
            traffic: traffic.clone(),
            ..self.clone()
        };
        (database, traffic)
    }

    /// Connects, and applies the session settings. Behind a pooler, those need the session mode.
    pub async fn connect(&self) -> Result<Client, Fault> {
        self.connect_with(SESSION).await
    }

    /// Connects, and begins a transaction for a whole table, in which PostGIS is found. `mode` follows
    /// `ISOLATION LEVEL`, and `settings` has statements with `SET LOCAL`. No setting outlasts the
    /// transaction, so a pooler can give the connection to another client.
    pub async fn begin(&self, mode: &str, settings: &str) -> Result<Client, Fault> {
        self.connect_with(&Self::beginning(mode, settings)).await
    }

    /// Returns the statements with which [`Self::begin`] begins its transaction.
    pub fn beginning(mode: &str, settings: &str) -> String {
        format!("BEGIN ISOLATION LEVEL {mode}; {WHOLE_TABLE}; {settings}; {FIND_POSTGIS_LOCALLY}")
    }

    async fn connect_with(&self, statements: &str) -> Result<Client, Fault> {
        let client = self
            .connect_to_any()
            .await
            .map_err(|fault| refusal::naming_servers(fault, &self.servers.all, &self.config))?;
        client
            .batch_execute(statements)
            .await
            .map_err(|error| refusal::refused(error, &self.config))?;
        Ok(client)
    }

    /// Connects to the first server that fits. Otherwise returns the fault of the last one.
    async fn connect_to_any(&self) -> Result<Client, Fault> {
        let connect_timeout = self.config.get_connect_timeout().copied();
        let timeout = connect_timeout.unwrap_or(session::CONNECT_TIMEOUT) + LOGIN_TIMEOUT;
        let servers = self.servers.in_order();

        // `None` stands for a timeout.
        let mut last_fault = None;
        for role in self.servers.roles {
            for server in &servers {
                match tokio::time::timeout(timeout, self.connect_as(server, *role)).await {
                    Ok(Ok(client)) => return Ok(client),
                    Ok(Err(fault)) => last_fault = Some(fault),
                    Err(_) => last_fault = None,
                }
            }
        }

        Err(last_fault.unwrap_or_else(|| {
            let seconds = timeout.as_secs();
            Fault::unavailable(message!(
                "cannot connect to PostgreSQL: no answer for {seconds} s"
            ))
        }))
    }

    async fn connect_as(&self, server: &DatabaseServer, role: ServerRole) -> Result<Client, Fault> {
        let refused = |error| refusal::refused(error, &self.config);
        let client = self.connect_to(server).await.map_err(refused)?;
        if role != ServerRole::Any && role_of(&client).await.map_err(refused)? != role {
            let role_name = format!("{role:?}").to_lowercase();
            return Err(Fault::unavailable(message!(
                "cannot connect to PostgreSQL: the server is no {role_name}; hint: check target_session_attrs"
            )));
        }
        Ok(client)
    }

    /// Connects to one server. With `sslmode=prefer`, tries again without TLS if that can help.
    async fn connect_to(&self, server: &DatabaseServer) -> Result<Client, Error> {
        let mut config = server.config(&self.config);
        // As in libpq, a socket has no TLS.
        if server.is_socket() {
            config.ssl_mode(SslMode::Disable);
        }

        // Each connection reads the file, so that a changed password needs no restart.
        if config.get_password().is_none()
            && let Some(file) = &self.password_file
            && let Some(password) = password_file::password(file, server, &config)
        {
            config.password(password);
        }

        match self.open(&config).await {
            Err(tls_error)
                if config.get_ssl_mode() == SslMode::Prefer && self.may_need_plain(&tls_error) =>
            {
                match self.open(config.ssl_mode(SslMode::Disable)).await {
                    // If `pg_hba.conf` refuses the plain connection, the first error is reported.
                    Err(plain_error) if refusal::is_of_access_rules(&plain_error) => Err(tls_error),
                    plain_result => plain_result,
                }
            }
            opened => opened,
        }
    }

    /// Returns whether `sslmode=prefer` tries again without TLS. Unlike libpq, it does not do so
    /// after the server has failed a verification that the user has asked for.
    fn may_need_plain(&self, error: &Error) -> bool {
        let is_of_protocol = matches!(refusal::tls_failure(error), Some(TlsFailure::Protocol(_)));
        refusal::is_of_access_rules(error) || (is_of_protocol && !self.tls.verifies())
    }

    async fn open(&self, config: &Config) -> Result<Client, Error> {
        let (client, connection) = config.connect(self.tls.clone()).await?;
        let connection = self.traffic.clone().note(connection);
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                telemetry::minor_failure("keep the connection to PostgreSQL", &error);
            }
        });
        Ok(client)
    }
}

async fn role_of(client: &Client) -> Result<ServerRole, Error> {
    let query = "SELECT 1 WHERE pg_catalog.pg_is_in_recovery()";
    let messages = client.simple_query(query).await?;
    if messages
        .iter()
        .any(|message| matches!(message, SimpleQueryMessage::Row(_)))
    {
        return Ok(ServerRole::Standby);
    }
    Ok(ServerRole::Primary)
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `Config` does not print the password.
        f.debug_struct("Database")
            .field("servers", &self.servers.all)
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
