//! Refuses passwords on the command line, where all users of the machine can read them.

use std::ffi::OsString;

use crate::failure::Failure;

/// Variable with further headers for a sink `http://…`, one on each line.
pub(crate) const SINK_HEADERS: &str = "GEOCLAIM_SINK_HEADERS";

/// Variable with the token of `publish --listen`.
pub(crate) const LISTEN_TOKEN: &str = "GEOCLAIM_LISTEN_TOKEN";

/// Checks the arguments that the user typed.
pub(crate) fn refuse_secrets(args: &[OsString]) -> Result<(), Failure> {
    let texts = args.iter().skip(1).filter_map(|arg| arg.to_str());
    let mut previous = "";
    for text in texts.take_while(|text| *text != "--") {
        #[cfg(feature = "kafka")]
        if let Some(name) = secret_property(text) {
            return Err(Failure::misuse(message!(
                "cannot take {name} from the command line, where other users can see it; hint: write it into a file and give \
                 --kafka-config FILE, or set GEOCLAIM_KAFKA_PROPERTIES"
            )));
        }

        let header = match previous {
            "--sink-header" => text,
            _ => text.strip_prefix("--sink-header=").unwrap_or_default(),
        };
        if header.to_ascii_lowercase().contains("authorization:") {
            return Err(Failure::misuse(message!(
                "cannot take the header Authorization from the command line, where other users can see it; hint: write it into \
                 a file and give --sink-header-file FILE, or set {SINK_HEADERS}"
            )));
        }
        previous = text;

        if has_password(text) {
            let advice = if text.contains("http://") || text.contains("https://") {
                "write the password of a web server into ~/.netrc"
            } else {
                "set the password in PGPASSWORD, or the URL of a sink in geoclaim.env"
            };
            return Err(Failure::misuse(message!(
                "cannot take a URL with a password from the command line, where other users can see it; hint: {advice}"
            )));
        }
    }
    Ok(())
}

/// Returns the name of a Kafka property in `NAME=VALUE`, `-XNAME=VALUE` or
/// `--kafka-property=NAME=VALUE` whose value is a secret.
#[cfg(feature = "kafka")]
fn secret_property(text: &str) -> Option<&str> {
    let text = text.strip_prefix("--kafka-property=").unwrap_or(text);
    let text = text.strip_prefix("-X").unwrap_or(text);
    let (name, value) = text.split_once('=')?;
    let is_property = name.starts_with("sasl.") || name.starts_with("ssl.");
    (is_property && !value.is_empty() && geoclaim::kafka::KafkaProperties::is_secret(name))
        .then_some(name)
}

/// Returns whether a text is a URL or a `PG:` string with a password, perhaps after the name of an option.
fn has_password(text: &str) -> bool {
    let value = match text.split_once('=') {
        Some((option, value)) if option.starts_with("--") => value,
        _ => text,
    };
    if geoclaim_producer::source::is_database(value) && value.replace(' ', "").contains("password=")
    {
        return true;
    }

    let Some((_, rest)) = text.split_once("://") else {
        return false;
    };
    if rest.contains("?password=") || rest.contains("&password=") {
        return true;
    }

    // The password can contain a slash, and the value of a parameter an @.
    let before_query = match rest.split_once('?') {
        Some((start, query)) if names_servers(start) && query.contains('=') => start,
        _ => rest,
    };
    let Some((user_info, _)) = before_query.rsplit_once('@') else {
        return false;
    };
    // In other URLs than those of a database, an @ after a slash belongs to the path.
    if user_info.contains('/') && !text.contains("postgres") {
        return false;
    }
    user_info
        .split_once(':')
        .is_some_and(|(_, password)| !password.is_empty())
}

/// Returns whether the start of a URL, without its scheme, has hosts and a path. What looks like a
/// port but is no number is the start of a password.
fn names_servers(start: &str) -> bool {
    let Some((servers, _)) = start.split_once('/') else {
        return false;
    };
    servers.split(',').all(|server| {
        let port = server.rsplit_once(':').map_or("", |(_, port)| port);
        port.ends_with(']') || port.bytes().all(|byte| byte.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "kafka")]
    fn is_refused(args: &[&str]) -> bool {
        let args: Vec<_> = std::iter::once(&"geoclaim")
            .chain(args)
            .map(OsString::from)
            .collect();
        refuse_secrets(&args).is_err()
    }

    #[cfg(feature = "kafka")]
    #[test]
    fn passwords_are_found_in_all_forms() {
        for args in [
            &["consume", "-X", "sasl.password=x"][..],
            &["consume", "-Xsasl.oauthbearer.client.secret=x"],
            &["consume", "--kafka-property=ssl.key.password=x"],
            &["consume", "--sink", "postgres://a:b@c/d"],
            &["consume", "--sink=postgres://a:b@c/d"],
            &["consume", "--sink=postgres://a:b/c@d/e"],
            &["consume", "--sink=postgres://a:b/c?d=e@f/g"],
            &["consume", "--sink=postgres://a@c/d?password=b"],
            &["publish", "PG:host=a password = b"],
            &["publish", "host=a password=b"],
            &["consume", "--aoi=PG:password=b"],
        ] {
            assert!(is_refused(args), "{args:?}");
        }

        for args in [
            &["consume", "-X", "sasl.username=x"][..],
            &["consume", "--sink", "postgres://a@c:5432/d"],
            &["consume", "--sink", "postgres://c:5432/d?user=a@b"],
            &["publish", "https://example.org/a:b@c"],
        ] {
            assert!(!is_refused(args), "{args:?}");
        }
    }
}
