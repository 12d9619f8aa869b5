//! The settings of a connection that are the same for all its servers, apart from TLS.

use std::time::Duration;

use tokio_postgres::{Config, config::ChannelBinding};

use super::parameters::ConnectionParameters;
use crate::Fault;

/// Connect timeout, if the URL sets none.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time that sent bytes may stay unacknowledged before the connection counts as lost, if
/// the URL sets none.
const USER_TIMEOUT: Duration = Duration::from_secs(60);

/// Time without a response after which TCP probes the connection, interval of the probes, and their
/// number. Without them, a consumer would wait for hours for a server that has lost its power.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_PROBES: u32 = 3;

/// Returns the settings, without a server.
pub(super) fn config_of(parameters: &ConnectionParameters) -> Result<Config, Fault> {
    refuse_unsupported(parameters)?;

    let mut config = Config::new();
    if let Some(user) = parameters.text("user").or_else(|| whoami::username().ok()) {
        config.user(user);
    }
    if let Some(password) = parameters.bytes("password") {
        config.password(password);
    }
    if let Some(database) = parameters.text("dbname") {
        config.dbname(database);
    }
    if let Some(options) = parameters.text("options") {
        config.options(options);
    }

    let name = parameters
        .text("application_name")
        .or_else(|| parameters.text("fallback_application_name"));
    config.application_name(name.as_deref().unwrap_or("geoclaim"));
    config.channel_binding(channel_binding(parameters)?);
    set_timeouts(parameters, &mut config)?;
    Ok(config)
}

fn set_timeouts(parameters: &ConnectionParameters, config: &mut Config) -> Result<(), Fault> {
    let positive = |name| Ok::<_, Fault>(parameters.number(name)?.filter(|number| *number > 0));
    let seconds = |number: u32| Duration::from_secs(number.into());

    config.connect_timeout(positive("connect_timeout")?.map_or(CONNECT_TIMEOUT, seconds));
    config.tcp_user_timeout(match positive("tcp_user_timeout")? {
        None => USER_TIMEOUT,
        // Earlier versions have read seconds. So few milliseconds would end sound connections.
        Some(number @ ..1_000) => seconds(number),
        Some(millis) => Duration::from_millis(millis.into()),
    });

    config.keepalives(parameters.number("keepalives")? != Some(0));
    config.keepalives_idle(positive("keepalives_idle")?.map_or(KEEPALIVE_IDLE, seconds));
    config
        .keepalives_interval(positive("keepalives_interval")?.map_or(KEEPALIVE_INTERVAL, seconds));
    config.keepalives_retries(positive("keepalives_count")?.unwrap_or(KEEPALIVE_PROBES));
    Ok(())
}

fn channel_binding(parameters: &ConnectionParameters) -> Result<ChannelBinding, Fault> {
    let binding = match parameters.choice("channel_binding", &["disable", "prefer", "require"])? {
        Some("disable") => ChannelBinding::Disable,
        Some("require") => ChannelBinding::Require,
        _ => ChannelBinding::Prefer,
    };

    // The client cannot be told which methods to refuse. But only SCRAM has channel binding.
    if let Some(methods) = parameters.text("require_auth")
        && !(binding == ChannelBinding::Require && allows_scram(&methods))
    {
        return Err(parameters.cannot_use_value(
            "require_auth",
            message!("only SCRAM with channel binding can be demanded; hint: allow scram-sha-256 and add channel_binding=require, or leave it out"),
        ));
    }
    Ok(binding)
}

/// Returns whether a value of `require_auth` allows SCRAM. It lists either the allowed methods, or
/// the refused ones after a `!`.
fn allows_scram(methods: &str) -> bool {
    const OTHERS_REFUSED: [&str; 6] = ["!password", "!md5", "!gss", "!sspi", "!oauth", "!none"];
    methods
        .split(',')
        .all(|method| OTHERS_REFUSED.contains(&method))
        || methods.split(',').any(|method| method == "scram-sha-256")
}

/// Refuses the demands that the client cannot meet.
fn refuse_unsupported(parameters: &ConnectionParameters) -> Result<(), Fault> {
    if parameters.choice("gssencmode", &["disable", "prefer", "require"])? == Some("require") {
        return Err(parameters.cannot_use_value(
            "gssencmode",
            message!("encryption with GSSAPI is not supported; hint: use gssencmode=disable with sslmode=verify-full"),
        ));
    }

    let min_version = parameters.text("min_protocol_version");
    if min_version.is_some_and(|version| version != "3.0") {
        return Err(parameters.cannot_use_value(
            "min_protocol_version",
            message!("only the protocol 3.0 is supported; hint: leave it out"),
        ));
    }

    let replication = parameters
        .text("replication")
        .map(|text| text.to_lowercase());
    if replication.is_some_and(|text| !["0", "false", "no", "off"].contains(&&*text)) {
        return Err(parameters.cannot_use_value(
            "replication",
            message!("a connection for replication is not supported; hint: leave it out"),
        ));
    }

    for name in ["scram_client_key", "scram_server_key"] {
        if parameters.bytes(name).is_some() {
            let problem =
                message!("keys of SCRAM are not supported; hint: set the password in PGPASSWORD");
            return Err(parameters.cannot_use(name, problem));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_timeout_has_milliseconds_unless_it_is_small() {
        for (value, seconds) in [("30", 30), ("45000", 45), ("0", 60)] {
            let mut parameters = ConnectionParameters::default();
            parameters.set("tcp_user_timeout", value);
            let config = config_of(&parameters).unwrap();
            let expected = Duration::from_secs(seconds);
            assert_eq!(config.get_tcp_user_timeout(), Some(&expected));
        }
    }
}
