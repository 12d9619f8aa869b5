//! Reasons why PostgreSQL refuses a connection, with what the user can do.

use std::{error::Error as _, io};

use crate::{Fault, FaultKind, Message};
use openssl::x509::X509VerifyResult;
use tokio_postgres::{
    Config, Error,
    config::{SslNegotiation, TargetSessionAttrs},
    error::SqlState,
};

use super::{fault::cause_of, fault_of, servers::DatabaseServer, tls::TlsFailure};

const SET_PASSWORD: &str =
    "set the password of the user in PGPASSWORD, or in ~/.pgpass with the mode 0600";

/// Words with which a pooler refuses a wrong setting, each with its advice.
const POOLER_REFUSALS: [(&str, &str); 3] = [
    ("authentication failed", SET_PASSWORD),
    ("no such ", "check the database and the user in the URL"),
    (
        "does not exist",
        "check the database and the user in the URL",
    ),
];

/// Converts the error of a connection attempt.
pub(super) fn refused(error: Error, config: &Config) -> Fault {
    if let Some(TlsFailure::File(fault)) = tls_failure(&error) {
        // The files were right at the start. A renewal replaces them one after the other.
        return fault.with_kind(FaultKind::Unavailable);
    }

    let advice = advice(&error);
    let general_advice = general_advice(&error, config);
    let cause = cause_of(&error);
    let is_closed = is_closed(&error);
    let fault = fault_of(error);

    let kind = match (&advice, fault.kind) {
        (Some(_), _) => FaultKind::Configuration,
        // A connection pooler reports its limits as internal errors. No row was refused.
        (None, FaultKind::Rejected) => FaultKind::Unavailable,
        (None, _) if is_closed => FaultKind::Unavailable,
        (None, kind) => kind,
    };

    let advice = advice.unwrap_or(general_advice);
    let detail = message!("cannot connect to PostgreSQL: {cause}{advice}");
    Fault::new(kind, detail).caused_by(&fault)
}

/// Names the servers in the fault of a connection attempt that has reached none of them.
pub(super) fn naming_servers(fault: Fault, servers: &[DatabaseServer], config: &Config) -> Fault {
    let servers = servers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    // After a password with an unescaped @, the host is a part of that password.
    let is_secret =
        servers.contains('@') || config.get_dbname().is_some_and(|name| name.contains('@'));
    if fault.kind != FaultKind::Unavailable || is_secret {
        return fault;
    }
    let action = message!("cannot connect to PostgreSQL at {servers}");
    Fault::unavailable(fault.message.clone().with_action(action)).caused_by(&fault)
}

/// Returns the advice for a failure that can be temporary.
fn general_advice(error: &Error, config: &Config) -> Message {
    // The client makes such an error itself for a server of the wrong kind.
    let is_wrong_kind = io_error(error).is_some_and(|cause| {
        cause.kind() == io::ErrorKind::PermissionDenied && cause.raw_os_error().is_none()
    });
    if is_wrong_kind && config.get_target_session_attrs() != TargetSessionAttrs::Any {
        message!("; hint: check target_session_attrs")
    } else if is_closed(error) {
        message!("; hint: after the maintenance, run ALTER DATABASE with ALLOW_CONNECTIONS true")
    } else if config.get_ssl_negotiation() == SslNegotiation::Direct && error.code().is_none() {
        message!(
            "; hint: check that the server runs, and has PostgreSQL 17 or newer for sslnegotiation=direct"
        )
    } else {
        message!("; hint: check the URL, and that the server runs")
    }
}

/// Returns the advice for a failure that a person must repair.
fn advice(error: &Error) -> Option<Message> {
    if let Some(database_error) = error.as_db_error() {
        let is_plain = database_error.message().ends_with("no encryption");
        return match database_error.code() {
            code if *code == SqlState::INVALID_PASSWORD => Some(message!("; hint: {SET_PASSWORD}")),
            code if *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION && is_plain => Some(
                message!("; the server demands TLS; hint: add ?sslmode=require to the URL"),
            ),
            // PgBouncer has this code for all its errors.
            code if *code == SqlState::PROTOCOL_VIOLATION => {
                let (_, advice) = POOLER_REFUSALS
                    .iter()
                    .find(|(words, _)| database_error.message().contains(words))?;
                Some(message!("; hint: {advice}"))
            }
            _ => None,
        };
    }

    let text = error.source().map(ToString::to_string).unwrap_or_default();
    if text.contains("does not support TLS") {
        return Some(message!(
            "; hint: use sslmode=disable only in a network that you trust"
        ));
    }
    if text.contains("password missing") {
        return Some(message!("; hint: {SET_PASSWORD}"));
    }
    if text.contains("did not use channel binding") {
        return Some(message!(
            "; channel_binding=require needs TLS and a password with SCRAM"
        ));
    }
    if text.contains("unsupported authentication") || text.contains("unsupported SASL") {
        return Some(message!(
            "; GSSAPI, SSPI and OAuth are not supported; hint: let pg_hba.conf take a password or a certificate"
        ));
    }

    match tls_failure(error)? {
        TlsFailure::File(_) => None,
        TlsFailure::Certificate(result) => Some(certificate_advice(result)),
        TlsFailure::OtherHost => Some(message!(
            "; hint: use a host name of the certificate, or sslmode=verify-ca with its authority in sslrootcert"
        )),
        TlsFailure::Protocol(_) => Some(message!(
            "; hint: check sslcert, ssl_min_protocol_version and ssl_max_protocol_version"
        )),
    }
}

fn certificate_advice(result: X509VerifyResult) -> Message {
    use openssl_sys as codes;
    match result.as_raw() {
        codes::X509_V_ERR_CERT_HAS_EXPIRED => {
            message!(
                "; hint: renew the certificate of the server, or that of its authority in sslrootcert"
            )
        }
        codes::X509_V_ERR_CERT_REVOKED => {
            message!("; sslcrl lists the certificate as revoked: the server needs a new one")
        }
        codes::X509_V_ERR_UNABLE_TO_GET_CRL | codes::X509_V_ERR_CRL_HAS_EXPIRED => {
            message!(
                "; hint: give sslcrl a current list of each authority in the chain, or run openssl rehash on sslcrldir"
            )
        }
        _ => {
            message!("; hint: check that sslrootcert has the certificate of the server's authority")
        }
    }
}

/// Returns whether the server has refused the user before it has asked for a password, as it does
/// if no line of `pg_hba.conf` allows the connection.
pub(super) fn is_of_access_rules(error: &Error) -> bool {
    error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
}

/// Returns whether the database accepts no connections, as during maintenance.
fn is_closed(error: &Error) -> bool {
    error.code() == Some(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
}

fn io_error(error: &Error) -> Option<&io::Error> {
    error.source()?.downcast_ref()
}

/// Returns why TLS has failed. In version 1.3, a server refuses the client after the handshake.
pub(super) fn tls_failure(error: &Error) -> Option<TlsFailure> {
    let of_handshake = error.source()?.downcast_ref::<TlsFailure>().cloned();
    of_handshake.or_else(|| TlsFailure::of_protocol(io_error(error)?.get_ref()?))
}
