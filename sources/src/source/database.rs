//! Names of databases: URLs, and the `PG:` strings of GDAL. Both can have a password.

use geoclaim_common::{Message, text::libpq_pairs};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Returns whether an input is a database, and no file.
pub fn is_database(input: &str) -> bool {
    let has_prefix = ["postgres:", "postgresql:", "postgresql+", "PG:"]
        .iter()
        .any(|prefix| {
            input
                .get(..prefix.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
        });
    has_prefix || is_libpq_string(input)
}

/// Returns whether a text is a list of libpq parameters without `PG:`. One parameter is not enough,
/// because the path of a partition can look like that.
fn is_libpq_string(input: &str) -> bool {
    const KEYS: [&str; 6] = [
        "host=",
        "port=",
        "dbname=",
        "user=",
        "password=",
        "service=",
    ];
    input
        .split_whitespace()
        .filter(|word| KEYS.iter().any(|key| word.starts_with(key)))
        .count()
        > 1
}

/// URL of a database, and what its name says about the table.
#[derive(Clone)]
#[cfg_attr(not(feature = "postgis"), allow(dead_code))]
pub(super) struct DatabaseName {
    pub(super) url: String,
    /// For messages: host and database, without anything that can be a secret.
    pub(super) shown: String,
    /// What a `PG:` string names.
    pub(super) schema: Option<String>,
    pub(super) table: Option<String>,
    pub(super) geometry_column: Option<String>,
}

impl DatabaseName {
    /// Parses an input for which [`is_database`] holds. An error never repeats a part of it.
    pub(super) fn parse(input: &str) -> Result<Self, Message> {
        let input = match input.split_once(':') {
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case("PG") => rest,
            _ => input,
        };
        let rest = match input.split_once("://") {
            Some((scheme, rest)) if !scheme.contains('=') => rest,
            _ => return Self::parse_pairs(input),
        };

        // A password can have any character, so everything before the last @ is left out, and so is
        // the query. With an @ after a ?, no part is known to be safe.
        let is_ambiguous = rest
            .split_once('?')
            .is_some_and(|(_, query)| query.contains('@'));
        let host_and_path = if is_ambiguous {
            ""
        } else {
            rest.rsplit('@').next().unwrap_or_default()
        };
        Ok(Self {
            url: format!("postgres://{rest}"),
            shown: format!(
                "postgres://{}",
                host_and_path.split('?').next().unwrap_or_default()
            ),
            schema: None,
            table: None,
            geometry_column: None,
        })
    }

    /// Converts libpq parameters such as `host=db dbname=gis` to a URL. Takes out those with which
    /// GDAL names the schema and the table.
    fn parse_pairs(pairs: &str) -> Result<Self, Message> {
        let pairs = libpq_pairs(pairs).ok_or(message!(
            "the PG: string is not a list of NAME=VALUE; hint: use postgres://USER@HOST/DATABASE"
        ))?;

        let mut parameters = Vec::new();
        let mut schema = None;
        let mut table: Option<String> = None;
        let mut host = String::new();
        let mut database = String::new();
        for (name, value) in pairs {
            match name {
                "host" => host.clone_from(&value),
                "dbname" => database.clone_from(&value),
                _ => {}
            }
            match name {
                "active_schema" | "schemas" => schema = Some(value),
                "tables" => table = Some(value),
                _ => parameters.push(format!(
                    "{name}={}",
                    utf8_percent_encode(&value, NON_ALPHANUMERIC)
                )),
            }
        }

        // GDAL writes the geometry column as in `roads(geom)`.
        let (table_name, column) = table
            .as_deref()
            .and_then(|table| table.strip_suffix(')')?.rsplit_once('('))
            .unzip();
        Ok(Self {
            url: format!("postgres://?{}", parameters.join("&")),
            shown: format!("postgres://{host}/{database}"),
            schema,
            table: table_name.or(table.as_deref()).map(str::to_owned),
            geometry_column: column.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_password_is_shown() {
        for input in [
            "postgres://u:secret@h/d",
            "POSTGRESQL://u:x/y@secret@h/d",
            "postgres://u:secret?x@h/d",
            "postgres://h/d?password=a@secret",
            "PG:postgresql://u:secret@h/d",
            "PG:host=h password = 'a\\' host=secret' dbname=d",
            "host=h password=secret options=a://b",
            "pg:password='secret",
            "PG:password=my secret host=h",
        ] {
            assert!(is_database(input), "{input}");
            let shown = DatabaseName::parse(input)
                .map_or_else(|error| error.to_string(), |name| name.shown);
            assert!(!shown.to_string().contains("secret"), "{shown}");
        }

        let name = DatabaseName::parse("PG:host=h password='a b&' dbname=d tables=s.t(g)").unwrap();
        assert_eq!(name.url, "postgres://?host=h&password=a%20b%26&dbname=d");
        assert_eq!(
            (&*name.shown, name.table.as_deref()),
            ("postgres://h/d", Some("s.t"))
        );
    }
}
