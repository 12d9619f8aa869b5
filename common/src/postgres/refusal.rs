//! Reasons why PostgreSQL refuses a connection, with what the user can do.

use std::{error::Error as _, io};

use crate::{Fault, FaultKind, platform};
use rustls::CertificateError;
use tokio_postgres::{Config, Error, config::Host, error::SqlState};

use super::{fault::cause_of, fault_of};

const SET_PASSWORD: &str =
    "set the password of the user in PGPASSWORD, or in ~/.pgpass with the mode 0600";

/// Converts the error of a connection attempt.
pub(super) fn refused(error: Error) -> Fault {
    let advice = advice(&error);
    let cause = cause_of(&error);
    let fault = fault_of(error);
    let kind = match (advice, fault.kind) {
        (Some(_), _) => FaultKind::Configuration,
        // A connection pooler reports its limits as internal errors. No row was refused.
        (None, FaultKind::Rejected) => FaultKind::Unavailable,
        (None, kind) => kind,
    };
    let advice = advice.unwrap_or("check the URL, and that the server runs");
    Fault::new(
        kind,
        format!("cannot connect to PostgreSQL: {cause}; {advice}"),
    )
}

/// Names the servers in the fault of a connection attempt that has reached none of them.
pub(super) fn naming_servers(fault: Fault, config: &Config) -> Fault {
    let ports = config.get_ports();
    let server = |(at, host): (usize, &Host)| match (host, ports.get(at).or(ports.first())) {
        (Host::Tcp(name), Some(port)) => format!("{name}:{port}"),
        _ => platform::host_names(host).swap_remove(0),
    };
    let servers = Vec::from_iter(config.get_hosts().iter().enumerate().map(server)).join(", ");
    // After a password with an unescaped @, the host is a part of that password.
    let is_secret = servers.contains('@') || config.get_dbname().is_some_and(|it| it.contains('@'));
    if fault.kind != FaultKind::Unavailable || servers.is_empty() || is_secret {
        return fault;
    }
    let named = format!("PostgreSQL at {servers}:");
    Fault::unavailable(fault.detail.replacen("PostgreSQL:", &named, 1))
}

fn advice(error: &Error) -> Option<&'static str> {
    if let Some(database_error) = error.as_db_error() {
        let is_plain = database_error.message().ends_with("no encryption");
        return match database_error.code() {
            code if *code == SqlState::INVALID_PASSWORD => Some(SET_PASSWORD),
            code if *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION && is_plain => {
                Some("the server demands TLS: add ?sslmode=require to the URL")
            }
            _ => None,
        };
    }
    let text = error.source().map(ToString::to_string).unwrap_or_default();
    if text.contains("does not support TLS") {
        return Some("use sslmode=disable only in a network that you trust");
    }
    if text.contains("password missing") {
        return Some(SET_PASSWORD);
    }
    match certificate_error(error)? {
        CertificateError::UnknownIssuer => {
            Some("the authority is unknown: set sslrootcert to its certificate")
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            Some("renew the certificate of the server")
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            Some("use a host name of the certificate, or sslmode=verify-ca")
        }
        _ => None,
    }
}

/// Returns why the certificate of the server is refused.
fn certificate_error(error: &Error) -> Option<&CertificateError> {
    let failed = error.source()?.downcast_ref::<io::Error>()?;
    match failed.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(why) => Some(why),
        _ => None,
    }
}
