//! The table with the values that a layer has set aside. It outlives the layer.
//!
//! It has a row for each value. The values of one departure of one feature share a positive number, their *entry*.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::LayerTables;

use super::{
    super::{
        layout::Dialect,
        ownership::{AsideCell, AsideRequest},
    },
    database::{OwnDatabase, as_text, json, literal},
    layer::OwnLayer,
    snapshot::ColumnSnapshot,
};

/// The columns after `entry`.
pub(super) const COLUMNS: &str = "name, value, origin, id, digest, likeness, compared";

/// Entry with the [`ColumnSnapshot`].
const SNAPSHOT: i64 = 0;

/// Entry of a GeoPackage with the own columns of a dropped layer.
const DEFINITIONS: i64 = -1;

/// Name, type and whole definition of a column.
pub(super) type StoredDefinition = [String; 3];

/// The table that keeps the user's own values while their features are not in the layer.
pub(crate) struct AsideTable<'a, D> {
    pub(crate) database: &'a D,
    /// Name of the table, for a statement.
    pub(crate) table: String,
}

impl<'a, D: OwnDatabase> AsideTable<'a, D> {
    pub(crate) async fn find(database: &'a D, tables: &LayerTables) -> Result<Option<Self>, Fault> {
        let (table, exists) = database.find_aside_table(tables).await?;
        Ok(exists.then_some(Self { database, table }))
    }

    /// Returns the table of a layer. If it is missing, creates it and grants it to those who write
    /// the layer.
    pub(super) async fn open(database: &'a D, tables: &LayerTables) -> Result<Self, Fault> {
        let (table, exists) = database.find_aside_table(tables).await?;
        if !exists {
            // SQLite converts no value in a column of this type.
            let value_type = match D::DIALECT {
                Dialect::Sqlite => "BLOB",
                Dialect::Postgres => "text",
            };
            let create = format!(
                "CREATE TABLE {table} (entry bigint NOT NULL, name text NOT NULL, value {value_type}, origin text, id text,
                   digest text, likeness text, compared text, PRIMARY KEY (entry, name))"
            );
            database.query_all(&create, &[]).await.map_err(|fault| match fault.kind {
                FaultKind::Rejected => Fault::new(fault.kind, message!(
                    "cannot create the table {table} for your own values, whose rows leave: {}; the copy is unchanged; hint: pull once with a role that may create tables", fault.message
                )).caused_by(&fault),
                _ => fault,
            })?;
            database.share(tables, &table).await?;
        }
        Ok(Self { database, table })
    }

    pub(super) async fn last_entry(&self) -> Result<i64, Fault> {
        let query = format!(
            "SELECT CAST(max(entry) AS TEXT) FROM {} WHERE entry > 0",
            self.table
        );
        Ok(self
            .database
            .query_first(&query, &[])
            .await?
            .parse()
            .unwrap_or(0))
    }

    async fn read(&self, entry: i64) -> Result<String, Fault> {
        let query = format!("SELECT value FROM {} WHERE entry = {entry}", self.table);
        self.database.query_first(&query, &[]).await
    }

    async fn write(&self, entry: i64, text: &str) -> Result<(), Fault> {
        let statement = format!(
            "INSERT INTO {} (entry, name, value) VALUES ({entry}, '', $1) ON CONFLICT (entry, name) DO UPDATE SET value = excluded.value",
            self.table
        );
        self.database.query_all(&statement, &[text]).await.map(drop)
    }

    async fn snapshot(&self) -> Result<ColumnSnapshot, Fault> {
        Ok(serde_json::from_str(&self.read(SNAPSHOT).await?).unwrap_or_default())
    }

    /// Detects own columns that the user has renamed since the last pull, and renames their stored
    /// values to match. Then saves a snapshot of the current columns.
    pub(super) async fn follow_columns(
        &self,
        layer: &OwnLayer<'_, D>,
        topic: &str,
    ) -> Result<(), Fault> {
        let before = self.snapshot().await?;
        let now = ColumnSnapshot::read(layer, topic).await?;
        let table = &self.table;
        let rename = format!(
            "UPDATE {table} SET name = $1 WHERE name = $2 AND entry NOT IN (SELECT entry FROM {table} WHERE name = $1)"
        );

        let renamings = before.renamings(&now, D::DIALECT);
        // In two steps, because columns can have exchanged their names.
        for [old, _] in &renamings {
            self.database
                .query_all(&rename, &[&format!("{old} (renamed)"), old])
                .await?;
        }
        for [old, new] in &renamings {
            // Values of a dropped column can still have the new name, and must not mix with these.
            self.database
                .query_all(&rename, &[&format!("{new} (dropped)"), new])
                .await?;
            self.database
                .query_all(&rename, &[new, &format!("{old} (renamed)")])
                .await?;
        }

        if before != now {
            self.write(SNAPSHOT, &json(&now)).await?;
        }
        Ok(())
    }

    /// Stores the own columns of a dropped layer. A pull runs their definitions, so in PostgreSQL they are the comment
    /// of the table, which only its owner can write.
    pub(super) async fn store_definitions(
        &self,
        columns: &[StoredDefinition],
    ) -> Result<(), Fault> {
        let text = json(columns);
        if D::DIALECT == Dialect::Sqlite {
            return self.write(DEFINITIONS, &text).await;
        }
        let comment = format!(
            "COMMENT ON TABLE {} IS E{}",
            self.table,
            literal(&text.replace('\\', r"\\"))
        );
        self.database.query_all(&comment, &[]).await.map(drop)
    }

    pub(super) async fn definitions(&self) -> Result<Vec<StoredDefinition>, Fault> {
        const COMMENT: &str = "SELECT obj_description(to_regclass($1), 'pg_class')";
        let text = match D::DIALECT {
            Dialect::Sqlite => self.read(DEFINITIONS).await?,
            Dialect::Postgres => self.database.query_first(COMMENT, &[&self.table]).await?,
        };
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Moves all values and column definitions to the table of a layer with another name, and drops
    /// this table. Returns the other one.
    pub(crate) async fn move_to(self, tables: &LayerTables) -> Result<Self, Fault> {
        let other = Self::open(self.database, tables).await?;
        // Entries above 0 are values. The others are the snapshot and the column definitions.
        let copy = format!(
            "INSERT INTO {} SELECT entry + {}, {COLUMNS} FROM {} WHERE entry > 0",
            other.table,
            other.last_entry().await?,
            self.table
        );
        self.database.query_all(&copy, &[]).await?;

        let mut snapshot = self.snapshot().await?;
        tables.name().clone_into(&mut snapshot.layer);
        other.write(SNAPSHOT, &json(&snapshot)).await?;
        other
            .store_definitions(&[other.definitions().await?, self.definitions().await?].concat())
            .await?;
        self.database
            .query_all(&format!("DROP TABLE {}", self.table), &[])
            .await?;
        Ok(other)
    }

    /// Returns the stored values if the request is for this layer, and deletes them if it says so.
    /// `prefix` qualifies the name of the layer with its schema.
    pub(crate) async fn requested_values(
        &self,
        prefix: &str,
        request: AsideRequest<'_>,
    ) -> Result<Vec<AsideCell>, Fault> {
        let snapshot = self.snapshot().await?;
        let layer = format!("{prefix}{}", snapshot.layer);
        let mut cells = Vec::new();
        if !(request.is_meant)(&layer, &snapshot.topic) {
            return Ok(cells);
        }

        // Entries above 0 are values. The others are the snapshot and the column definitions.
        let table = &self.table;
        // The `=` tells an empty text from a null.
        let shown = format!("id, name, '=' || {}", as_text(D::DIALECT, "value"));
        let statement = if request.purges {
            format!("DELETE FROM {table} WHERE entry > 0 RETURNING {shown}")
        } else {
            format!("SELECT {shown} FROM {table} WHERE entry > 0 ORDER BY entry, name")
        };

        self.database
            .query_each(&statement, &[], &mut |row| {
                let value = row[2].strip_prefix('=').map(str::to_owned);
                cells.push((layer.clone(), row[0].clone(), row[1].clone(), value));
            })
            .await?;
        Ok(cells)
    }
}
