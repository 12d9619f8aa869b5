//! The servers of a connection, and what the chosen one must be.

use std::{fmt, net::IpAddr};

use tokio_postgres::{
    Config,
    config::{LoadBalanceHosts, TargetSessionAttrs},
};

use super::parameters::ConnectionParameters;
use crate::{Fault, platform};

const DEFAULT_PORT: u16 = 5432;

/// A server.
#[derive(Clone, Debug)]
pub(super) struct DatabaseServer {
    /// Its name, its address, or the folder of its socket.
    pub(super) host: String,
    /// Its address, if the name is not looked up.
    address: Option<IpAddr>,
    pub(super) port: u16,
    /// Whether `host` only repeats the address.
    pub(super) lacks_name: bool,
}

impl DatabaseServer {
    pub(super) fn is_socket(&self) -> bool {
        self.address.is_none() && platform::is_postgres_socket(&self.host)
    }

    /// Returns the settings for a connection to it.
    pub(super) fn config(&self, shared: &Config) -> Config {
        let mut config = shared.clone();
        config.host(&self.host).port(self.port);
        if let Some(address) = self.address {
            config.hostaddr(address);
        }
        config
    }
}

impl fmt::Display for DatabaseServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// What a server must be for `target_session_attrs`, beyond what the client checks itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerRole {
    Any,
    Primary,
    Standby,
}

/// The servers of a connection.
#[derive(Clone, Debug)]
pub(super) struct ServerList {
    pub(super) all: Vec<DatabaseServer>,
    /// All servers are tried for the first role, and then for the next.
    pub(super) roles: &'static [ServerRole],
    is_shuffled: bool,
}

impl ServerList {
    /// Reads the list, and adds to `config` what the client does for each address of a name.
    pub(super) fn of(
        parameters: &ConnectionParameters,
        config: &mut Config,
    ) -> Result<Self, Fault> {
        let targets = [
            "any",
            "read-write",
            "read-only",
            "primary",
            "standby",
            "prefer-standby",
        ];
        let target = parameters.choice("target_session_attrs", &targets)?;
        config.target_session_attrs(match target {
            Some("read-write") => TargetSessionAttrs::ReadWrite,
            Some("read-only") => TargetSessionAttrs::ReadOnly,
            _ => TargetSessionAttrs::Any,
        });

        let balancing = parameters.choice("load_balance_hosts", &["disable", "random"])?;
        let is_shuffled = balancing == Some("random");
        if is_shuffled {
            config.load_balance_hosts(LoadBalanceHosts::Random);
        }

        let servers = servers_of(parameters)?;
        if parameters.bytes("requirepeer").is_some()
            && servers.iter().any(DatabaseServer::is_socket)
        {
            return Err(parameters.cannot_use_value(
                "requirepeer",
                message!("the owner of a socket cannot be checked; hint: leave it out, and use a folder that only the server can write"),
            ));
        }

        Ok(Self {
            all: servers,
            roles: match target {
                Some("primary") => &[ServerRole::Primary],
                Some("standby") => &[ServerRole::Standby],
                Some("prefer-standby") => &[ServerRole::Standby, ServerRole::Any],
                _ => &[ServerRole::Any],
            },
            is_shuffled,
        })
    }

    /// Returns the servers in the order in which one connection tries them.
    pub(super) fn in_order(&self) -> Vec<&DatabaseServer> {
        let mut servers: Vec<&DatabaseServer> = self.all.iter().collect();
        if self.is_shuffled {
            fastrand::shuffle(&mut servers);
        }
        servers
    }
}

/// Returns the items of a parameter that is a list with commas.
fn list_of(parameters: &ConnectionParameters, name: &str) -> Vec<String> {
    match parameters.text(name) {
        Some(list) => list.split(',').map(str::to_owned).collect(),
        None => Vec::new(),
    }
}

/// Returns the servers in the lists `host`, `hostaddr` and `port`, matched by position. A single
/// port counts for all. Without any host, there is one default server.
fn servers_of(parameters: &ConnectionParameters) -> Result<Vec<DatabaseServer>, Fault> {
    let hosts = list_of(parameters, "host");
    let addresses = list_of(parameters, "hostaddr");
    let ports = list_of(parameters, "port");

    let count = hosts.len().max(addresses.len()).max(1);
    if !hosts.is_empty() && !addresses.is_empty() && hosts.len() != addresses.len() {
        let problem =
            message!("host has another number of servers; hint: give one address for each");
        return Err(parameters.cannot_use("hostaddr", problem));
    }
    if ports.len() > 1 && ports.len() != count {
        let problem =
            message!("host has another number of servers; hint: give one port, or one for each");
        return Err(parameters.cannot_use("port", problem));
    }

    (0..count)
        .map(|index| {
            let host = hosts.get(index).map_or("", String::as_str);
            let address = addresses.get(index).map_or("", String::as_str);
            let port = ports
                .get(index)
                .or(ports.first())
                .map_or("", |port| port.trim());
            server_of(host, address, port, parameters)
        })
        .collect()
}

/// Returns a server. An empty text stands for the default.
fn server_of(
    host: &str,
    address: &str,
    port: &str,
    parameters: &ConnectionParameters,
) -> Result<DatabaseServer, Fault> {
    let port = match port.parse() {
        Ok(port) => port,
        Err(_) if port.is_empty() => DEFAULT_PORT,
        Err(_) => {
            let problem = message!(
                "it is no number up to 65535; hint: use postgres://USER@HOST:PORT/DATABASE"
            );
            return Err(parameters.cannot_use("port", problem));
        }
    };

    let address = match address.parse::<IpAddr>() {
        Ok(address) => Some(address),
        Err(_) if address.is_empty() => None,
        Err(_) => {
            let problem = message!("it is no IP address; hint: give a name as host");
            return Err(parameters.cannot_use("hostaddr", problem));
        }
    };

    if host.contains('\0') {
        return Err(parameters.cannot_use(
            "host",
            message!("it has a NUL character; hint: correct the URL"),
        ));
    }
    if host.starts_with('@') {
        let problem =
            message!("abstract sockets are not supported; hint: name a folder or a server");
        return Err(parameters.cannot_use("host", problem));
    }

    let lacks_name = address.is_some() && (host.is_empty() || platform::is_postgres_socket(host));
    let host = match address {
        // The client begins TLS only if it has a name.
        Some(address) if lacks_name => address.to_string(),
        None if host.is_empty() => platform::postgres_host().to_owned(),
        _ => host.to_owned(),
    };
    Ok(DatabaseServer {
        host,
        address,
        port,
        lacks_name,
    })
}
