//! Password file of libpq, with lines of `HOST:PORT:DATABASE:USER:PASSWORD`.

use std::{fs, path::Path};

use tokio_postgres::Config;

use super::servers::DatabaseServer;
use crate::platform;

/// Returns the password for a server. Like libpq, it ignores a file to which other users have access.
pub(super) fn password(path: &Path, server: &DatabaseServer, config: &Config) -> Option<String> {
    let file = fs::metadata(path).ok()?;
    if !file.is_file() || !platform::is_private(&file) {
        return None;
    }
    let text = fs::read(path).ok()?;
    let text = String::from_utf8_lossy(&text);
    let user = config.get_user().unwrap_or_default();
    let database = config.get_dbname().unwrap_or(user);
    let port = server.port.to_string();
    let hosts = [
        Some(&*server.host),
        server.is_socket().then_some("localhost"),
    ];
    let mut hosts = hosts.into_iter().flatten();
    hosts.find_map(|host| find(&text, [host, &port, database, user]))
}

/// Returns the password of the first line that matches.
fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.find_map(|mut line| {
        for wanted in wanted {
            line = match (line.strip_prefix("*:"), field(line)) {
                (Some(rest), _) => rest,
                (None, (found, rest)) => rest.filter(|_| found == wanted)?,
            };
        }
        Some(field(line).0)
    })
}

/// Returns the first field without its escapes, and the text after its colon.
fn field(line: &str) -> (String, Option<&str>) {
    let (mut field, mut letters) = (String::new(), line.chars());
    while let Some(letter) = letters.next() {
        match letter {
            ':' => return (field, Some(letters.as_str())),
            '\\' => field.push(letters.next().unwrap_or(letter)),
            _ => field.push(letter),
        }
    }
    (field, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_that_matches_has_the_password() {
        let text = "#h:1:d:u:comment\r\nh:1:d:u\r\nh:2:*:*:port\r\n\\*:*:*:*:star\r\n\\:\\:1:1:d:u:six\r\n*:1:d:u:a\\:b\\\\:c\r\n*:*:*:*:last";
        let find = |host, user| find(text, [host, "1", "d", user]);
        assert_eq!(find("h", "u").as_deref(), Some("a:b\\"));
        assert_eq!(find("::1", "u").as_deref(), Some("six"));
        assert_eq!(find("h", "other").as_deref(), Some("last"));
    }
}
