//! The connection parameters of libpq, and their environment variables.

use std::{collections::BTreeMap, env};

use crate::{Fault, ToMessage};

/// Parameters that have a variable.
const WITH_VARIABLE: [(&str, &str); 36] = [
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("client_encoding", "PGCLIENTENCODING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("gssdelegation", "PGGSSDELEGATION"),
    ("gssencmode", "PGGSSENCMODE"),
    ("gsslib", "PGGSSLIB"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("krbsrvname", "PGKRBSRVNAME"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("requiressl", "PGREQUIRESSL"),
    ("service", "PGSERVICE"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcompression", "PGSSLCOMPRESSION"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("user", "PGUSER"),
];

/// The other parameters.
const WITHOUT_VARIABLE: [&str; 15] = [
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_issuer",
    "oauth_scope",
    "replication",
    "scram_client_key",
    "scram_server_key",
    "sslkeylogfile",
    "sslpassword",
    "tcp_user_timeout",
];

/// Returns the name of a parameter, if libpq has it.
pub(super) fn known_name(name: &str) -> Option<&'static str> {
    WITH_VARIABLE
        .into_iter()
        .map(|(name, _)| name)
        .chain(WITHOUT_VARIABLE)
        .find(|known| *known == name)
}

/// Returns the value of a variable, unless it is empty.
pub(super) fn variable(name: &str) -> Option<std::ffi::OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

struct ParameterValue {
    bytes: Vec<u8>,
    /// The variable or the file that has it; `None` for the URL.
    origin: Option<String>,
}

/// Values of parameters. Some are secrets, so this type is not `Debug`.
#[derive(Default)]
pub(super) struct ConnectionParameters(BTreeMap<&'static str, ParameterValue>);

impl ConnectionParameters {
    /// Sets a parameter of the URL.
    pub(super) fn set(&mut self, name: &'static str, bytes: impl Into<Vec<u8>>) {
        let value = ParameterValue {
            bytes: bytes.into(),
            origin: None,
        };
        self.0.insert(name, value);
    }

    /// Sets a parameter that has no value yet.
    pub(super) fn set_default(&mut self, name: &'static str, bytes: &[u8], origin: &str) {
        self.0.entry(name).or_insert_with(|| ParameterValue {
            bytes: bytes.to_vec(),
            origin: Some(origin.to_owned()),
        });
    }

    /// Takes the parameters that have no value yet from their variables.
    pub(super) fn add_environment(&mut self) {
        for (name, variable_name) in WITH_VARIABLE {
            if let Some(value) = variable(variable_name) {
                self.set_default(name, value.as_encoded_bytes(), variable_name);
            }
        }
    }

    /// Returns a value, unless it is empty. As in libpq, an empty one hides the variable.
    pub(super) fn bytes(&self, name: &str) -> Option<&[u8]> {
        debug_assert!(known_name(name).is_some(), "{name}");
        let bytes = &self.0.get(name)?.bytes;
        (!bytes.is_empty()).then_some(bytes)
    }

    /// Returns a value as text, unless it is empty.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.bytes(name)?).into_owned())
    }

    /// Returns a value that must be one of some words.
    pub(super) fn choice(
        &self,
        name: &str,
        words: &[&'static str],
    ) -> Result<Option<&'static str>, Fault> {
        let Some(value) = self.0.get(name) else {
            return Ok(None);
        };
        if let Some(word) = words.iter().find(|word| word.as_bytes() == value.bytes) {
            return Ok(Some(word));
        }
        let problem = message!("unknown value; hint: use one of {}", words.join(", "));
        Err(self.cannot_use_value(name, problem))
    }

    /// Returns an integer. One below 0 counts as 0.
    pub(super) fn number(&self, name: &str) -> Result<Option<u32>, Fault> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        match text.trim().parse::<i32>() {
            Ok(number) => Ok(Some(number.max(0).unsigned_abs())),
            Err(_) => {
                Err(self.cannot_use_value(name, message!("it is no integer; hint: correct it")))
            }
        }
    }

    /// Returns the error for a parameter. It does not show the value, which can be a secret.
    pub(super) fn cannot_use(&self, name: &str, problem: impl ToMessage) -> Fault {
        Fault::configuration(message!(
            "cannot use {name}{}: {problem}",
            self.origin(name)
        ))
    }

    /// Returns the error for a parameter whose value is no secret.
    pub(super) fn cannot_use_value(&self, name: &str, problem: impl ToMessage) -> Fault {
        let value = self.text(name).unwrap_or_default();
        let origin = self.origin(name);
        Fault::configuration(message!("cannot use {name}={value}{origin}: {problem}"))
    }

    fn origin(&self, name: &str) -> String {
        let origin = self.0.get(name).and_then(|value| value.origin.as_ref());
        origin.map_or_else(String::new, |origin| format!(" from {origin}"))
    }
}
