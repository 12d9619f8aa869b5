//! The foreign keys that a user has added between the related layers of a copy.
//!
//! The layers are written one after the other, so such a key need not hold in between. Its actions must not run either,
//! because the release says what each row is.

use geoclaim_common::postgres::has_code;
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::{LayerTables, PeerColumns, quoted};
use tokio_postgres::error::SqlState;

use super::session::Session;

/// Foreign keys between the tables `$1`: the indices of both tables, the name, the definition, whether it only refuses,
/// the columns, and the statement for its comment.
const KEYS: &str = "WITH layers AS (SELECT to_regclass(name) AS layer, at::integer - 1 AS at FROM unnest($1::text[]) WITH ORDINALITY AS t (name, at))
  SELECT child.at, parent.at, conname::text, pg_get_constraintdef(pg_constraint.oid), confdeltype IN ('a', 'r') AND confupdtype IN ('a', 'r'),
    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey)),
    format('COMMENT ON CONSTRAINT %I ON %s IS %L', conname, conrelid::regclass, obj_description(pg_constraint.oid, 'pg_constraint'))
  FROM pg_constraint JOIN layers AS child ON child.layer = conrelid JOIN layers AS parent ON parent.layer = confrelid
  WHERE contype = 'f' ORDER BY pg_constraint.oid";

/// Position of the referring layer in the arrays of a [`PeerKey`].
pub(super) const CHILD: usize = 0;

/// A foreign key between two layers of one group.
pub(super) struct PeerKey {
    /// Indices in the group of the referring layer and of the referenced one.
    pub(super) layer_indices: [usize; 2],
    /// Their tables, quoted for SQL.
    pub(super) tables: [String; 2],
    name: String,
    definition: String,
    comment: String,
    /// Whether it has no action that changes a row.
    pub(super) only_refuses: bool,
}

impl PeerKey {
    /// Returns the keys between some layers, apart from those that start at a column of the user.
    pub(super) async fn all(session: &Session, peers: &[PeerColumns]) -> Result<Vec<Self>, Fault> {
        if peers.is_empty() {
            return Ok(Vec::new());
        }
        let tables = peers
            .iter()
            .map(|(layer, _)| Ok(LayerTables::of_postgis(layer)?.table("features")))
            .collect::<Result<Vec<_>, Fault>>()?;

        let mut keys = Vec::new();
        for row in session.query(KEYS, &[&tables]).await? {
            // The key was dropped meanwhile.
            let Some(definition) = row.get::<_, Option<String>>(3) else {
                continue;
            };
            let layer_indices =
                [0, 1].map(|index| row.get::<_, i32>(index).unsigned_abs() as usize);
            let (_, pulled_columns) = &peers[layer_indices[CHILD]];
            let key_columns: Vec<String> = row.get(5);
            if key_columns
                .iter()
                .all(|column| pulled_columns.contains(column))
            {
                keys.push(Self {
                    layer_indices,
                    tables: layer_indices.map(|index| tables[index].clone()),
                    name: quoted(row.get(2)),
                    definition,
                    only_refuses: row.get(4),
                    comment: row.get(6),
                });
            }
        }
        Ok(keys)
    }

    pub(super) async fn drop_constraint(&self, session: &Session) -> Result<(), Fault> {
        let table = &self.tables[CHILD];
        let name = &self.name;
        session
            .run(&format!("ALTER TABLE {table} DROP CONSTRAINT {name}"))
            .await
    }

    /// Adds the dropped key again, and returns a remark if that is not possible unchanged. In a
    /// partial copy, which can lack referenced rows, it becomes `NOT VALID`. Otherwise a violation
    /// is an error.
    pub(super) async fn restore(
        &self,
        session: &Session,
        is_partial: bool,
    ) -> Result<Option<String>, Fault> {
        let Self {
            name,
            definition,
            comment,
            ..
        } = self;
        let table = &self.tables[CHILD];
        let add = |suffix: &str| {
            format!("ALTER TABLE {table} ADD CONSTRAINT {name} {definition}{suffix}; {comment}")
        };
        let Err(cause) = session.in_savepoint(session.run(&add(""))).await? else {
            return Ok(None);
        };

        let is_violated = has_code(&cause, &SqlState::FOREIGN_KEY_VIOLATION);
        let schema_mismatches = [
            SqlState::UNDEFINED_TABLE,
            SqlState::UNDEFINED_COLUMN,
            SqlState::DATATYPE_MISMATCH,
            SqlState::INVALID_FOREIGN_KEY,
        ];
        if is_violated && is_partial {
            session.run(&add(" NOT VALID")).await?;
            Ok(Some(format!(
                "the foreign key {name} of {table} is NOT VALID now, because a row refers to one that the areas or a filter leave out"
            )))
        } else if schema_mismatches.iter().any(|code| has_code(&cause, code)) {
            Ok(Some(format!(
                "the foreign key {name} of {table} is dropped, because its tables no longer have what it needs; it was {definition}"
            )))
        } else {
            let detail = message!(
                "cannot pull: the release breaks your foreign key {name} of {table} ({cause}); the copy is unchanged; hint: drop that key, or let the publisher correct the rows"
            );
            Err(Fault::new(FaultKind::Rejected, detail).caused_by(&cause))
        }
    }
}
