//! With any one piece of its bookkeeping damaged, a copy is right after the next full snapshot.
//!
//! The suite tries each table, and one wrong value for each column. With `GEOCLAIM_ALL_DAMAGE=1`, it
//! tries all wrong values.

use std::{path::PathBuf, time::Duration};

use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::databases::{SinkDatabase, for_both};
use crate::support::{release::INLINE_BYTES, site::Site};

for_both!(a_copy_with_damaged_bookkeeping_is_right_after_the_next_snapshot);

/// Returns the features of a night by their ids: a longitude, and the properties.
fn features(night: usize) -> Vec<(String, i32, Value)> {
    let feature = |number: usize| {
        let is_changed = night > 0 && number < 8;
        let mut properties = json!({
            "height": number + if is_changed { 100 * night } else { 0 },
            "share": 0.5,
            "version": format!("v{number}"),
            "seen": "2024-05-01T12:00:00",
        });
        match (night, number) {
            (2, 0) => properties["share"] = Value::Null,
            (2, 4) => return None,
            (_, 6 | 10) => {
                properties["note"] = "x"
                    .repeat(INLINE_BYTES + night * usize::from(is_changed))
                    .into()
            }
            _ => {}
        }
        let has_moved = night == 2 && [1, 2].contains(&number);
        let longitude = [1, 25][(number + usize::from(has_moved)) % 2];
        Some((format!("f{number:02}"), longitude, properties))
    };
    (0..80)
        .filter(|number| *number < 14 || number % 2 == 1)
        .filter_map(feature)
        .collect()
}

fn publish(site: &Site, night: usize) {
    let line = |(id, longitude, properties)| {
        let geometry = json!({"type": "Point", "coordinates": [longitude, 1]});
        json!({"type": "Feature", "id": id, "properties": properties, "geometry": geometry})
            .to_string()
            + "\n"
    };
    let text: String = features(night).into_iter().map(line).collect();
    site.run(0, "publish - --delete-missing --inline-limit 2KiB", &text);
}

/// Returns what [`DamagedCopy::content`] must be after a night.
fn expected(night: usize) -> Vec<String> {
    let row = |(id, longitude, it): (String, i32, Value)| {
        let text = |name| it[name].to_string().replace("null", "").replace('"', "");
        let note = it["note"].as_str().map_or(0, str::len);
        let (height, share, version) = (text("height"), text("share"), text("version"));
        (longitude == 1)
            .then(|| format!("{id}|{height}|{height}|{share}|{version}|2024-05-01|{note}"))
    };
    let rows = features(night).into_iter().filter_map(row);
    rows.chain(["height note seen share version_2".to_owned()])
        .collect()
}

/// A copy of its own for one damage: a file, or a schema of the database.
struct DamagedCopy {
    damage: String,
    /// URL of the sink.
    url: String,
    schema: Option<String>,
}

impl DamagedCopy {
    fn new(database: &SinkDatabase, number: usize, damage: String) -> Self {
        let (url, name) = (database.url(), format!("copy{number}"));
        match database.is_postgis() {
            true => Self {
                damage,
                url,
                schema: Some(name),
            },
            false => {
                let url = PathBuf::from(url)
                    .with_file_name(name + ".gpkg")
                    .display()
                    .to_string();
                Self {
                    damage,
                    url,
                    schema: None,
                }
            }
        }
    }

    /// Returns whether the copy is complete, or why the run has failed.
    async fn consume(&self, site: &Site) -> Result<bool, String> {
        let job = site
            .data
            .consume(&*self.url)
            .areas("0,0,10,2".parse().unwrap());
        let layer = self
            .schema
            .as_ref()
            .map(|schema| format!("{schema}.features"));
        let job = job
            .layer(layer.as_deref().unwrap_or("features"))
            .until_end();
        let consumed = tokio::time::timeout(Duration::from_secs(300), job).await;
        let consumed = consumed.map_err(|late| late.to_string())?;
        Ok(consumed.map_err(|fault| fault.to_string())?.is_complete())
    }

    /// Runs one statement, and returns its rows with `|` between the values.
    async fn query(&self, sql: &str) -> Result<Vec<String>, String> {
        use geoclaim::sink::postgis::tokio_postgres::{NoTls, SimpleQueryMessage, connect};

        let Some(schema) = &self.schema else {
            return query_file(&self.url, sql).map_err(|error| error.to_string());
        };
        let (client, connection) = connect(&self.url, NoTls).await.unwrap();
        tokio::spawn(connection);
        let sql = format!("SET search_path = {schema}; {sql}");
        let messages = client
            .simple_query(&sql)
            .await
            .map_err(|error| format!("{error:?}"))?;
        let line = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                Some(Vec::from_iter((0..row.len()).map(|at| row.get(at).unwrap_or(""))).join("|"))
            }
            _ => None,
        };
        Ok(messages.iter().filter_map(line).collect())
    }

    /// Returns `TABLE|COLUMN|TYPE` for all columns.
    async fn catalog(&self) -> Vec<String> {
        let query = match self.schema {
            Some(_) => "SELECT relname, attname, atttypid::regtype FROM pg_class JOIN pg_attribute ON attrelid = oid
              WHERE relnamespace = current_schema()::regnamespace AND relkind = 'r' AND attnum > 0 ORDER BY 1, attnum",
            None => "SELECT tables.name, columns.name, lower(columns.type) FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns
              WHERE tables.type = 'table' ORDER BY 1, cid",
        };
        self.query(query).await.unwrap()
    }

    /// Returns the rows, and then the names of the columns of the properties.
    async fn content(&self) -> Result<Vec<String>, String> {
        let rows = "SELECT feature_id, properties ->> 'height', height + 0, share, version_2,
          substr(CAST(seen AS text), 1, 10), coalesce(length(note), 0) FROM features ORDER BY 1";
        let catalog = self.catalog().await;
        let names = catalog
            .iter()
            .filter_map(|line| line.strip_prefix("features|")?.split('|').next());
        let mut names = Vec::from_iter(names.skip_while(|name| *name != "clipped_to").skip(1));
        names.sort_unstable();
        Ok([self.query(rows).await?, vec![names.join(" ")]].concat())
    }
}

fn query_file(file: &str, sql: &str) -> rusqlite::Result<Vec<String>> {
    use rusqlite::types::Value::{Integer, Real, Text};

    let connection = rusqlite::Connection::open(file)?;
    let mut statement = connection.prepare(sql)?;
    let count = statement.column_count();
    let rows = statement.query_map([], |row| {
        let text = |at| match row.get_unwrap(at) {
            Integer(number) => number.to_string(),
            Real(number) => number.to_string(),
            Text(text) => text,
            _ => String::new(),
        };
        Ok(Vec::from_iter((0..count).map(text)).join("|"))
    })?;
    rows.collect()
}

/// Returns wrong values for a column, in which `#` stands for the right one. SQLite takes any type.
fn wrong_values(kind: &str, is_postgis: bool) -> Vec<&'static str> {
    let of_type: &[_] = match kind {
        "integer" if is_postgis => &["# + 1000000", "# - 1000000", "# - 1", "2147483647", "0"],
        "integer" | "bigint" => &[
            "# / 2 + 4000000000000000000",
            "# / 2 - 4000000000000000000",
            "# + 1",
            "9223372036854775807",
            "0",
        ],
        "text" => &["# || 'x'", "''", "'geom'", "'text'", "'9999'"],
        "boolean" => &["NOT #"],
        "bytea" => &["'garbage'", "''", "decode(repeat('ff', 64), 'hex')"],
        "blob" => &["x'ffffffffffffffffffffffffffffffff'", "x''"],
        "xid8" => &["'9000000000000'", "'3'"],
        "timestamp with time zone" => &["'infinity'", "'1970-01-01'"],
        _ => panic!("no wrong values for the type {kind}"),
    };
    let of_any: &[_] = match is_postgis {
        true => &["NULL"],
        false => &[
            "NULL",
            "'garbage' || #",
            "CAST(x'ff00' || # AS blob)",
            "0.5",
        ],
    };
    [of_type, of_any].concat()
}

/// Returns the statements that each damage one piece.
fn damages(catalog: &[String], is_postgis: bool) -> Vec<String> {
    let tries_all = std::env::var_os("GEOCLAIM_ALL_DAMAGE").is_some();
    let mut damages = Vec::new();
    for (number, line) in catalog
        .iter()
        .filter(|line| line.starts_with("geoclaim_"))
        .enumerate()
    {
        let [table, column, kind] = line.split('|').collect::<Vec<_>>().try_into().unwrap();
        let whole = [
            format!("DELETE FROM {table}"),
            format!("DROP TABLE {table}"),
        ];
        if !damages.contains(&whole[0]) {
            damages.extend(whole);
        }
        let mut values = wrong_values(kind, is_postgis);
        if (table, column) == ("geoclaim_schema", "version") {
            // A higher version is that of a later release, whose tables a consumer must refuse.
            values.retain(|value| !["# + 1000000", "2147483647"].contains(value));
        }
        if !tries_all {
            values.retain(|value| *value != "NULL");
            values = vec![values[number % values.len()]];
        }
        // With a key, only some rows can have a constant.
        let update = if is_postgis {
            "UPDATE"
        } else {
            "UPDATE OR IGNORE"
        };
        let set = |value: &&str| {
            format!(
                "{update} {table} SET {column} = {}",
                value.replace('#', column)
            )
        };
        damages.extend(values.iter().map(set));
    }
    damages
}

/// Runs `work` for each copy, and returns those for which it returns `true`.
async fn keep<'c>(
    copies: Vec<&'c DamagedCopy>,
    work: impl AsyncFn(&DamagedCopy) -> bool,
) -> Vec<&'c DamagedCopy> {
    let work = &work;
    let done = stream::iter(copies).map(|copy| async move { work(copy).await.then_some(copy) });
    let done: Vec<_> = done.buffer_unordered(6).collect().await;
    done.into_iter().flatten().collect()
}

async fn a_copy_with_damaged_bookkeeping_is_right_after_the_next_snapshot(database: SinkDatabase) {
    let site = Site::local();
    publish(&site, 0);
    publish(&site, 1);
    let model = DamagedCopy::new(&database, 0, String::new());
    assert_eq!(model.consume(&site).await, Ok(true));
    assert_eq!(model.content().await, Ok(expected(1)));
    let damages = damages(&model.catalog().await, database.is_postgis());
    let copy = |(damage, number)| DamagedCopy::new(&database, number, damage);
    let all = Vec::from_iter(damages.into_iter().zip(1..).map(copy));

    let copies = keep(all.iter().collect(), async |copy| {
        assert_eq!(copy.consume(&site).await, Ok(true));
        // Only earlier releases fill this table.
        let areas = "INSERT INTO geoclaim_areas SELECT consumer, '' FROM geoclaim_copies";
        if copy.damage.contains("geoclaim_areas") {
            copy.query(areas).await.unwrap();
        }
        // The database refuses some values.
        copy.query(&copy.damage).await.is_ok()
    })
    .await;
    assert!(
        copies.len() > 45 && copies.len() > all.len() / 2,
        "{}",
        copies.len()
    );

    let failures = std::sync::Mutex::new(Vec::new());
    let fails = |copy: &DamagedCopy, why: String| {
        failures
            .lock()
            .unwrap()
            .push(format!("{}: {why}", copy.damage));
        false
    };
    publish(&site, 2);
    let copies = keep(copies, async |copy| match copy.consume(&site).await {
        Ok(_) => true,
        Err(why) => fails(copy, why),
    })
    .await;
    site.data.snapshot().await.unwrap();
    keep(copies, async |copy| {
        match (copy.consume(&site).await, copy.content().await) {
            (Ok(true), Ok(content)) if content == expected(2) => true,
            wrong => fails(copy, format!("{wrong:?}")),
        }
    })
    .await;
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "{}\nexpected: {:?}",
        failures.join("\n"),
        expected(2)
    );
}
