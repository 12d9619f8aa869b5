//! Reads a URL of PostgreSQL, or a list of `NAME=VALUE`.

use percent_encoding::percent_decode_str;

use super::parameters::{ConnectionParameters, known_name};
use crate::{Fault, ToMessage, text::libpq_pairs};

/// A parameter as it is written.
struct WrittenParameter {
    name: String,
    value: Vec<u8>,
}

impl WrittenParameter {
    fn decoded(name: &str, value: &str) -> Self {
        Self {
            name: percent_decode_str(name).decode_utf8_lossy().into_owned(),
            value: percent_decode_str(value).collect(),
        }
    }
}

fn unreadable(problem: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot read the PostgreSQL URL: {problem}"))
}

fn malformed(cause: &str) -> Fault {
    unreadable(message!("{cause}; hint: use postgres://USER@HOST/DATABASE"))
}

/// Returns the parameters in a text. An error repeats nothing that can be a part of a password.
pub(super) fn parse(text: &str) -> Result<ConnectionParameters, Fault> {
    let schemes = ["postgres://", "postgresql://"];
    let written = match schemes.iter().find_map(|scheme| text.strip_prefix(scheme)) {
        Some(url) => parse_url(url)?,
        None => parse_list(text)?,
    };

    let mut parameters = ConnectionParameters::default();
    let mut may_be_password = false;
    for WrittenParameter { name, value } in &written {
        match (&**name, known_name(name)) {
            // These come from JDBC, and from libpq before version 7.4.
            ("ssl", _) if value == b"true" => require_tls(&mut parameters),
            ("requiressl", _) if value.starts_with(b"1") => require_tls(&mut parameters),
            (_, Some(name)) => parameters.set(name, value.clone()),
            // A password with characters that are not encoded continues in what seems to be a parameter.
            _ if may_be_password || text.matches('@').count() > 1 => {
                return Err(unreadable(message!(
                    "a parameter after the password is unknown; hint: check its name, and percent-encode the password"
                )));
            }
            _ => {
                return Err(unreadable(message!(
                    "libpq has no parameter {name:?}; hint: correct it, or leave it out"
                )));
            }
        }
        may_be_password = name.ends_with("password");
    }

    join_hosts(&written, &mut parameters);
    Ok(parameters)
}

fn require_tls(parameters: &mut ConnectionParameters) {
    let mode = parameters.bytes("sslmode").unwrap_or_default();
    if !mode.starts_with(b"verify") {
        parameters.set("sslmode", "require");
    }
}

/// Lets a repeated `host` add a server, as in earlier versions and in SQLAlchemy. libpq takes only
/// the last one.
fn join_hosts(written: &[WrittenParameter], parameters: &mut ConnectionParameters) {
    for name in ["host", "hostaddr"] {
        let lists = values_of(written, name);
        if lists.len() < 2 {
            continue;
        }

        let servers = lists.join(&b',');
        let ports = values_of(written, "port").join(&b',');
        if list_length(&ports) == list_length(&servers) {
            parameters.set("port", ports);
        }
        parameters.set(name, servers);
    }
}

/// Returns each value that is written for a parameter.
fn values_of<'a>(written: &'a [WrittenParameter], name: &str) -> Vec<&'a [u8]> {
    written
        .iter()
        .filter(|parameter| parameter.name == name)
        .map(|parameter| &*parameter.value)
        .collect()
}

fn list_length(list: &[u8]) -> usize {
    list.split(|byte| *byte == b',').count()
}

/// Reads a URL after its scheme.
fn parse_url(url: &str) -> Result<Vec<WrittenParameter>, Fault> {
    let (credentials, rest) = match url.split_once('@') {
        // An `@` in the value of a parameter does not end the credentials.
        Some((before, rest)) if !has_query(before) => (before, rest),
        _ => ("", url),
    };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (servers_and_database, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = servers_and_database
        .split_once('/')
        .unwrap_or((servers_and_database, ""));

    let mut hosts = Vec::new();
    let mut ports = Vec::new();
    for server in servers.split(',') {
        let (host, port) =
            host_and_port(server).ok_or_else(|| malformed("its IPv6 address is invalid"))?;
        hosts.push(host);
        ports.push(port);
    }

    let mut written = Vec::new();
    for (name, value) in [
        ("password", password),
        ("user", user),
        ("host", &hosts.join(",")),
        ("port", &ports.join(",")),
        ("dbname", database),
    ] {
        if !value.is_empty() {
            written.push(WrittenParameter::decoded(name, value));
        }
    }

    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| malformed("a parameter has no value"))?;
        let parameter = WrittenParameter::decoded(name, value);
        if parameter.name == "host" && ports == [""] && !servers.is_empty() {
            // The first host keeps its place in the list of ports.
            ports.clear();
            written.insert(0, WrittenParameter::decoded("port", ""));
        }
        written.push(parameter);
    }
    Ok(written)
}

/// Returns whether the start of a URL reaches its parameters. An `@` after it is in a value.
fn has_query(start: &str) -> bool {
    let query = start.split_once('?').map_or("", |(_, query)| query);
    query
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .any(|(name, _)| known_name(name).is_some())
}

fn host_and_port(server: &str) -> Option<(&str, &str)> {
    let Some(in_brackets) = server.strip_prefix('[') else {
        return Some(server.split_once(':').unwrap_or((server, "")));
    };
    match in_brackets.split_once(']')? {
        (host, "") => Some((host, "")),
        (host, rest) => Some((host, rest.strip_prefix(':')?)),
    }
}

fn parse_list(list: &str) -> Result<Vec<WrittenParameter>, Fault> {
    let pairs = libpq_pairs(list)
        .ok_or_else(|| malformed("it is neither a URL nor a list of NAME=VALUE"))?;
    let written = pairs.into_iter().map(|(name, value)| WrittenParameter {
        name: name.to_owned(),
        value: value.into_bytes(),
    });
    Ok(written.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_lists_give_their_parameters() {
        for (text, expected) in [
            ("postgres://u:p%40@h:1/d", "u|p@|h|1|d"),
            ("postgresql://", "||||"),
            ("postgres://u:a/b?c@h", "u|a/b?c|h||"),
            ("postgres://h/d?user=me@server&port=2", "me@server||h|2|d"),
            ("postgres://h/d?ssl=true&password=a@b", "|a@b|h||d"),
            ("postgres://[::1]:1,b/d", "||::1,b|1,|d"),
            ("postgres://%2Frun%2Fpg/d", "||/run/pg||d"),
            ("postgres://:1/d?host=/run", "||/run|1|d"),
            ("postgres://a:1/d?port=2", "||a|2|d"),
            ("postgres://a/d?host=b&port=2", "||a,b|,2|d"),
            ("postgres://?host=a&host=b&port=2", "||a,b|2|"),
            (r"host = h password='a \' b' dbname=d", "|a ' b|h||d"),
        ] {
            let parameters = parse(text).unwrap();
            let names = ["user", "password", "host", "port", "dbname"];
            let values = names.map(|name| parameters.text(name).unwrap_or_default());
            assert_eq!(values.join("|"), expected, "{text}");
        }
    }

    #[test]
    fn an_error_names_the_parameter_but_no_part_of_a_password() {
        let error = |text| parse(text).err().unwrap().to_string();
        assert!(error("postgres://u@h/d?schema=a").contains("\"schema\""));
        assert!(error("postgres://u:p@h/d?schema=a").contains("\"schema\""));
        for text in [
            "postgres://u:a@b?secret=c@h/d",
            "postgres://h/d?password=a&secret=b",
            "postgres://h/d?password=a&secret",
            "password=a secret=b",
            "mysql://u:secret@h/d?a=b",
        ] {
            assert!(!error(text).contains("secret"), "{text}");
        }
    }
}
