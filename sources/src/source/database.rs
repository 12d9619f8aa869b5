//! Names of databases: URLs, and the `PG:` strings of GDAL. Both can have a password.

use geoclaim_common::text::libpq_pairs;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Returns whether an input is a database, and no file.
pub fn is_database(input: &str) -> bool {
    let starts = |start: &&str| {
        input
            .get(..start.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(start))
    };
    ["postgres:", "postgresql:", "postgresql+", "PG:"]
        .iter()
        .any(starts)
        || is_of_libpq(input)
}

/// Returns whether a text is a list of parameters without `PG:`. A path of a partition has only one.
fn is_of_libpq(input: &str) -> bool {
    let is_usual = |word: &&str| {
        [
            "host=",
            "port=",
            "dbname=",
            "user=",
            "password=",
            "service=",
        ]
        .iter()
        .any(|it| word.starts_with(it))
    };
    input.split_whitespace().filter(is_usual).count() > 1
}

/// Address of a database.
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
    pub(super) fn of(input: &str) -> Result<Self, String> {
        let of_gdal = input
            .split_once(':')
            .filter(|(start, _)| start.eq_ignore_ascii_case("PG"));
        let input = of_gdal.map_or(input, |(_, rest)| rest);
        let Some((_, rest)) = input
            .split_once("://")
            .filter(|(scheme, _)| !scheme.contains('='))
        else {
            return Self::of_pairs(input);
        };
        // A password can have any sign, so all before the last @ is left out, and all parameters are.
        let is_odd = rest
            .split_once('?')
            .is_some_and(|(_, query)| query.contains('@'));
        let place = rest
            .rsplit('@')
            .next()
            .filter(|_| !is_odd)
            .unwrap_or_default();
        Ok(Self {
            url: format!("postgres://{rest}"),
            shown: format!("postgres://{}", place.split('?').next().unwrap_or_default()),
            schema: None,
            table: None,
            geometry_column: None,
        })
    }

    fn of_pairs(pairs: &str) -> Result<Self, String> {
        let invalid = || {
            "the PG: string is not a list of NAME=VALUE; hint: use postgres://USER@HOST/DATABASE"
                .to_owned()
        };
        let (mut parameters, mut schema, mut table) = (Vec::new(), None, None::<String>);
        let mut host = String::new();
        let mut database = String::new();
        for (name, value) in libpq_pairs(pairs).ok_or_else(invalid)? {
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
        let with_column = table
            .as_deref()
            .and_then(|it| it.strip_suffix(')')?.rsplit_once('('));
        let (bare, column) = with_column.unzip();
        Ok(Self {
            url: format!("postgres://?{}", parameters.join("&")),
            shown: format!("postgres://{host}/{database}"),
            schema,
            table: bare.or(table.as_deref()).map(str::to_owned),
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
            let shown = DatabaseName::of(input).map_or_else(|error| error, |it| it.shown);
            assert!(!shown.contains("secret"), "{shown}");
        }
        let name = DatabaseName::of("PG:host=h password='a b&' dbname=d tables=s.t(g)").unwrap();
        assert_eq!(name.url, "postgres://?host=h&password=a%20b%26&dbname=d");
        assert_eq!(
            (&*name.shown, name.table.as_deref()),
            ("postgres://h/d", Some("s.t"))
        );
    }
}
