//! TLS and SASL: settings that can be derived, and reasons why a broker refuses a connection.

use std::{
    io::{Read, Write},
    net::{TcpStream, ToSocketAddrs as _},
    time::Duration,
};

use crate::{Message, ToMessage};
use openssl::{
    ssl::{SslConnector, SslMethod, SslStream, SslVerifyMode},
    x509::X509VerifyResult,
};
use rdkafka::ClientConfig;

use super::iam;

/// Port of a broker that is named without one.
const DEFAULT_PORT: u16 = 9092;

/// Timeout of the handshake that finds out why a certificate is refused.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Sets the security properties that follow from the others.
///
/// - `security.protocol`: TLS, if another property needs it.
/// - `ssl.ca.location`, and `https.ca.location` for tokens: the root certificates of the system.
///   The OpenSSL in this program does not find them by itself.
pub(super) fn complete(config: &mut ClientConfig) {
    if has_property(config, "sasl.oauthbearer.token.endpoint") && !has_property(config, "https.ca.")
    {
        config.set("https.ca.location", "probe");
    }

    if config.get("security.protocol").is_none() {
        if has_property(config, "sasl.") {
            config.set("security.protocol", "sasl_ssl");
        } else if has_property(config, "ssl.") {
            config.set("security.protocol", "ssl");
        } else {
            return;
        }
    }
    if !has_property(config, "ssl.ca.") {
        config.set("ssl.ca.location", "probe");
    }
}

/// Returns whether a property is set whose name begins with `prefix`.
fn has_property(config: &ClientConfig, prefix: &str) -> bool {
    config
        .config_map()
        .keys()
        .any(|name| name.starts_with(prefix))
}

/// Words of librdkafka for a broker that ends the TLS handshake.
pub(super) const TLS_ALERT: &str = "SSL alert number";

/// Words with which Amazon MSK refuses a login above its rate of new connections.
const TOO_MANY_CONNECTS: &str = "Too many connects";

/// Messages of librdkafka after the broker has closed the connection. A broker that is just
/// starting does the same.
const GUESSES: &[(&str, &str, &str)] = &[
    (
        "connecting to a PLAINTEXT",
        "the broker does not use TLS on this port",
        "use its port for TLS, or set security.protocol",
    ),
    (
        "incorrect security.protocol",
        "the broker closes the connection",
        "if it demands TLS or a password, set security.protocol and sasl.mechanism",
    ),
];

/// Returns the probable reason why a broker closes the connections, with what to do. It counts only
/// if it stays the same for a while, and a broker [is serving](is_serving).
pub(super) fn guess(message: &str) -> Option<Message> {
    let (_, cause, hint) = GUESSES.iter().find(|(words, ..)| message.contains(words))?;
    Some(message!("{cause}; hint: {hint}"))
}

/// Returns the reason why a connection failed, with what to do, for a message of librdkafka.
///
/// Returns `None` if the message is not about security. Then a later attempt can succeed.
pub(super) fn explain(message: &str, config: &ClientConfig) -> Option<Message> {
    if let Some((_, why)) = message.split_once(NO_TOKEN) {
        let why = why.trim();
        if let Some(why) = why.strip_prefix(iam::REFUSED) {
            return Some(why.to_message());
        }
        let advice = if why.contains("certificate") {
            "if the token server has a private CA, name its PEM file in https.ca.location"
        } else {
            "check the properties sasl.oauthbearer.*"
        };
        return Some(message!("there is no OAuth token: {why}; hint: {advice}"));
    }
    // "Local" marks an error of the client, such as a connection that broke meanwhile.
    if message.contains("Local: ") || message.contains(TOO_MANY_CONNECTS) {
        return None;
    }

    if let Some(mechanisms) = detail_after(message, "supported mechanisms: ") {
        return Some(message!(
            "the broker does not have this SASL mechanism; hint: set sasl.mechanism to one of {mechanisms}"
        ));
    }
    if message.contains("certificate verify failed") {
        return Some(refused_certificate(message, config));
    }
    if message.contains(TLS_ALERT) {
        return Some(message!(
            "the broker refuses the client certificate; hint: set ssl.certificate.location and ssl.key.location to one that it accepts"
        ));
    }

    let why = detail_after(message, "SASL authentication error: ")?;
    if why.contains("invalid credentials") {
        return Some(message!(
            "the broker refuses the user or the password: {why}; hint: check sasl.username and sasl.password"
        ));
    }
    Some(message!(
        "the broker refuses the authentication: {why}; hint: check the properties sasl.*"
    ))
}

/// Returns the text after `label`, without the time and the state in brackets that end a message.
fn detail_after<'a>(message: &'a str, label: &str) -> Option<&'a str> {
    let (_, rest) = message.split_once(label)?;
    Some(rest.rsplit_once(" (").map_or(rest, |(detail, _)| detail))
}

/// Start of the error of librdkafka about a missing token.
pub(super) const NO_TOKEN: &str = "Failed to acquire SASL OAUTHBEARER token: ";

/// Returns why there is no login, if a message of librdkafka says that the broker is busy, or that the
/// server of the tokens is down or busy.
pub(super) fn login_outage(message: &str) -> Option<Message> {
    if message.contains(TOO_MANY_CONNECTS) {
        return Some(message!(
            "the broker answers {TOO_MANY_CONNECTS:?}; hint: try again, and start fewer jobs at once"
        ));
    }
    if let Some((_, why)) = message.split_once(iam::UNAVAILABLE) {
        return Some(why.to_message());
    }

    // The message ends with the HTTP status in brackets, or with -1 if there was no response.
    let (_, rest) = message.split_once(" token from \"")?;
    let (why, status) = rest.split_once("\": ")?.1.rsplit_once(" (")?;
    let is_transient = match status.trim_end_matches(')').parse().ok()? {
        -1 => !["certificate", "URL", "Protocol"]
            .iter()
            .any(|word| why.contains(word)),
        408 | 425 | 429 | 500.. => true,
        _ => false,
    };
    is_transient.then(|| {
        message!(
            "the server of the OAuth tokens does not give one: {why}; hint: check that it runs"
        )
    })
}

/// Returns why the certificate of a broker is refused. librdkafka does not say it, so this repeats
/// the handshake.
fn refused_certificate(message: &str, config: &ClientConfig) -> Message {
    let address = message
        .split_once("ssl://")
        .and_then(|(_, rest)| rest.split_once('/'))
        .map_or("", |(address, _)| address);
    let why = verify(address, config).map_or("unknown reason", |result| result.error_string());

    let advice = match why {
        "certificate has expired" => "renew the certificate of the broker",
        "IP address mismatch" | "hostname mismatch" => {
            "connect with a host name of the certificate"
        }
        _ => "set ssl.ca.location to the certificate of its authority",
    };
    message!("the certificate of the broker is refused: {why}; hint: {advice}")
}

/// Returns whether the client does not use TLS, but the port of the broker requires it. The broker
/// closes such a connection without a reason.
pub(super) fn lacks_tls(config: &ClientConfig) -> bool {
    let protocol = config.get("security.protocol").unwrap_or("plaintext");
    // The handshake succeeds even if the broker requires a client certificate. The broker reports a
    // missing certificate later.
    !protocol.to_ascii_lowercase().contains("ssl")
        && addresses(config).any(|address| connect_with_tls(&address).is_some())
}

/// Returns whether a broker responds to the one request that needs no authentication, with or without
/// TLS. A gateway before a broker that is down accepts connections, too, and closes them.
pub(super) fn is_serving(config: &ClientConfig) -> bool {
    fn responds(mut stream: impl Read + Write) -> bool {
        // Length, ApiVersions in version 0, correlation id 7, no client id.
        const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 255, 255];
        let mut head = [0; 8];
        stream.write_all(&REQUEST).is_ok()
            && stream.read_exact(&mut head).is_ok()
            && head[4..] == REQUEST[8..12]
    }

    addresses(config).any(|address| {
        connect(&address).is_some_and(responds) || connect_with_tls(&address).is_some_and(responds)
    })
}

/// Returns `HOST:PORT` for `HOST:PORT`, `HOST` or `PROTOCOL://HOST:PORT`.
pub(super) fn address_of(broker: &str) -> String {
    let address = broker
        .split_once("://")
        .map_or(broker, |(_, address)| address)
        .trim();
    let has_port = address
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port {
        address.to_owned()
    } else {
        format!("{address}:{DEFAULT_PORT}")
    }
}

/// Returns the addresses of the brokers that the settings name.
fn addresses(config: &ClientConfig) -> impl Iterator<Item = String> {
    let brokers = config.get("bootstrap.servers").unwrap_or_default();
    brokers.split(',').map(address_of)
}

/// Connects with TLS, and accepts any certificate. Nothing secret may be sent.
fn connect_with_tls(address: &str) -> Option<SslStream<TcpStream>> {
    let mut connector = SslConnector::builder(SslMethod::tls_client()).ok()?;
    connector.set_verify(SslVerifyMode::NONE);
    connector.build().connect("broker", connect(address)?).ok()
}

fn connect(address: &str) -> Option<TcpStream> {
    let address = address.to_socket_addrs().ok()?.next()?;
    let stream = TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(HANDSHAKE_TIMEOUT)).ok()?;
    Some(stream)
}

/// Returns the result of the verification of a broker's certificate.
fn verify(address: &str, config: &ClientConfig) -> Option<X509VerifyResult> {
    let mut connector = SslConnector::builder(SslMethod::tls_client()).ok()?;
    match config.get("ssl.ca.location") {
        None | Some("probe") => {
            let system_roots = openssl_probe::probe().cert_file?;
            connector.set_ca_file(system_roots).ok()?;
        }
        Some(file) => connector.set_ca_file(file).ok()?,
    }
    connector.set_verify(SslVerifyMode::PEER);

    let stream = connect(address)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    match connector.build().connect(host, stream) {
        Err(openssl::ssl::HandshakeError::Failure(failed)) => Some(failed.ssl().verify_result()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_broker_can_refuse_the_authentication() {
        let config = ClientConfig::new();
        let refused = "SASL authentication error: Access denied (after 3ms in state AUTH_REQ)";
        let reason = explain(refused, &config).unwrap();
        assert!(
            reason
                .to_string()
                .contains("authentication: Access denied; hint"),
            "{reason}"
        );

        let broken = "SASL authentication error: Local: Broker transport failure (after 3ms)";
        assert_eq!(explain(broken, &config), None);
    }

    #[test]
    fn a_cut_handshake_is_no_wrong_mechanism() {
        let cut = "SASL PLAIN mechanism handshake failed: Local: Broker transport failure: \
            broker's supported mechanisms: (n/a) (after 0ms in state DOWN)";
        assert_eq!(explain(cut, &ClientConfig::new()), None);
    }

    #[test]
    fn too_many_connects_are_an_outage() {
        let busy =
            "SASL authentication error: [1f]: Too many connects (after 3ms in state AUTH_REQ)";
        assert_eq!(explain(busy, &ClientConfig::new()), None);
        assert!(login_outage(busy).is_some());
    }

    #[test]
    fn an_unknown_authority_of_the_token_server_names_its_property() {
        let unknown =
            format!("{NO_TOKEN}SSL certificate problem: unable to get local issuer certificate");
        let reason = explain(&unknown, &ClientConfig::new()).unwrap();
        assert!(reason.to_string().contains("https.ca.location"), "{reason}");
    }
}
