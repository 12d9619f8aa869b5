//! Gives an existing table another shape. Its rows stay, and the tables that refer to them follow their keys.

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};
use geoclaim_table::TableShape;

use super::{
    create::{self, SRID_CHECK},
    removal::id_text,
    session::Session,
};
use crate::{
    Successors, TableChange, TableColumns, TableLayout, blocked_change_fault, columns::type_in,
    renamed,
};

/// Foreign keys to the column `$2`: the table, the name, the column with its type, and the definition for
/// the column `$3`.
const REFERRERS: &str = "SELECT conrelid::regclass::text, conname::text, child.attname::text,
    format_type(child.atttypid, child.atttypmod),
    replace(pg_get_constraintdef(pg_constraint.oid), format('REFERENCES %s(%I)', confrelid::regclass, $2::text),
      format('REFERENCES %s(%I)', confrelid::regclass, $3::text))
  FROM pg_constraint JOIN pg_attribute AS child ON (child.attrelid, child.attnum) = (conrelid, conkey[1])
  JOIN pg_attribute AS parent ON parent.attrelid = confrelid AND confkey = ARRAY[parent.attnum]
  WHERE confrelid = to_regclass($1) AND parent.attname = $2::text AND conparentid = 0";

/// Indexes and constraints that PostgreSQL would silently drop with a column. If `$3` says that it has the
/// geometries, its plain spatial index and the check `$4` are those of the pull.
const DEPENDENTS: &str = "SELECT pg_describe_object(classid, objid, 0) FROM pg_depend
  JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
  WHERE refclassid = 'pg_class'::regclass AND attrelid = to_regclass($1) AND attname = $2::text AND (
    (classid = 'pg_class'::regclass AND objid IN (SELECT indexrelid FROM pg_index
      WHERE NOT ($3 AND indnatts = 1 AND indexprs IS NULL AND indpred IS NULL AND NOT indisunique))) OR
    (classid = 'pg_constraint'::regclass AND objid IN (SELECT oid FROM pg_constraint
      WHERE contype NOT IN ('n', 'p') AND NOT ($3 AND conname = $4::text))))";

/// Tables with a foreign key to the column `$2`, also among others.
const NESTED_KEYS: &str = "SELECT conrelid::regclass::text FROM pg_constraint JOIN pg_attribute
  ON attrelid = confrelid AND attnum = ANY (confkey) WHERE confrelid = to_regclass($1) AND attname = $2::text";

const IS_REQUIRED: &str = "SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = $2::text AND attnotnull";

/// A table, with the shape that it has and the one that it needs.
pub(super) struct Reshaping<'a, 'c> {
    pub(super) session: &'a Session,
    pub(super) tables: &'a LayerTables,
    pub(super) change: &'a TableChange<'c>,
    pub(super) before: &'a TableShape,
    pub(super) old: &'a TableLayout,
    pub(super) layout: &'a TableLayout,
    pub(super) columns: &'a TableColumns,
    /// New ids that differ from the old ones.
    pub(super) moved: Successors,
}

fn is_integer(kind: &str) -> bool {
    ["smallint", "integer", "bigint"].contains(&kind)
}

/// Returns whether a column of the type `actual_type` can refer to a key of the type `key`.
fn can_refer(actual_type: &str, key: &str) -> bool {
    actual_type == key
        || (is_integer(actual_type) && (is_integer(key) || key.starts_with("numeric")))
}

impl Reshaping<'_, '_> {
    fn has_other_key(&self) -> bool {
        let key = &self.layout.key_name;
        *key != self.old.key_name
            || !self.moved.is_empty()
            || self
                .columns
                .differing_columns()
                .iter()
                .any(|(name, ..)| name == key)
    }

    fn has_other_check(&self) -> bool {
        let shape = self.change.shape;
        self.before.has_mixed_dimensions()
            && (!shape.has_mixed_dimensions() || shape.system.srid() != self.before.system.srid())
    }

    /// Takes the locks for [`Self::apply`], if that changes anything.
    pub(super) async fn lock(&self) -> Result<(), Fault> {
        let table = self.tables.table("features");
        let mut locked = vec![table.clone()];
        if self.has_other_key() {
            let key = &self.old.key_name;
            locked.extend(self.session.texts(REFERRERS, &[&table, key, key]).await?);
        } else if self.columns.differing_columns().is_empty() && !self.has_other_check() {
            return Ok(());
        }
        self.session.lock(&locked, self.change).await?;
        // A table with deferred checks cannot be altered.
        self.session.run("SET CONSTRAINTS ALL IMMEDIATE").await
    }

    async fn alter(&self, step: &str) -> Result<(), Fault> {
        let table = self.tables.table("features");
        self.session
            .run(&format!("ALTER TABLE {table} {step}"))
            .await
    }

    async fn read_columns(&self) -> Result<TableColumns, Fault> {
        create::columns(self.session, self.tables, self.before, self.change.shape).await
    }

    /// Changes the columns. Returns the steps of `ALTER TABLE` that are due after the rows are written.
    pub(super) async fn apply(&self) -> Result<Vec<String>, Fault> {
        let renamings = self.columns.renamings(self.old, self.layout);
        for step in &renamings {
            self.alter(&format!(
                "RENAME {} TO {}",
                quoted(&step.from),
                quoted(&step.to)
            ))
            .await?;
        }

        let mut references = Vec::new();
        if self.has_other_key() {
            references = self
                .move_key(renamed(&renamings, &self.old.key_name))
                .await?;
        }
        let deferred_steps = self.change_columns().await?;
        create::add_key(self.session, self.tables, self.layout, self.change).await?;
        for statement in references {
            self.session.run(&statement).await?;
        }
        Ok(deferred_steps)
    }

    /// Returns the expression for the new id of a row, whose old one is in a column.
    fn new_id(&self, column: &str, kind: &str) -> String {
        let id = id_text(column, kind);
        if self.moved.is_empty() {
            return id;
        }
        // `ALTER TABLE` takes no query and no parameter.
        let moved = serde_json::json!(self.moved)
            .to_string()
            .replace('\'', "''");
        format!("coalesce('{moved}'::jsonb ->> {id}, {id})")
    }

    /// Fills the new key from the column `from`, which has the old ids. The user's triggers do not see that.
    /// Returns the statements that add the foreign keys again.
    async fn move_key(&self, from: &str) -> Result<Vec<String>, Fault> {
        let session = self.session;
        let table = self.tables.table("features");
        let key = self.layout.id_column();
        let name = quoted(&key.name);
        let kind = &*key.declared;
        let present = self.read_columns().await?.present;
        let old_type = type_in(&present, from);
        let key_type = type_in(&present, &key.name);
        let changes_column = from != key.name;
        let keeps_old_column = changes_column && self.layout.is_source_column(from);

        let references = self.convert_referrers(from).await?;
        if changes_column && let Some(constraint) = create::primary_key(session, &table).await? {
            self.alter(&format!("DROP CONSTRAINT {}", quoted(&constraint)))
                .await?;
        }
        if keeps_old_column {
            self.alter(&format!("ALTER {} DROP NOT NULL", quoted(from)))
                .await?;
        }
        if key_type.is_none() {
            self.alter(&format!("ADD {name} {kind}")).await?;
        }

        // Without the old key, the table has no rows by now.
        let value = old_type.map_or_else(
            || "NULL".to_owned(),
            |actual_type| self.new_id(from, &actual_type),
        );
        let differing =
            format!("SELECT FROM {table} WHERE {name} IS DISTINCT FROM {value}::{kind} LIMIT 1");
        if key_type.is_some_and(|actual_type| actual_type != kind)
            || session.has_row(&differing, &[]).await?
        {
            // A rewrite with `USING` runs no triggers, unlike an `UPDATE`.
            self.alter(&format!("ALTER {name} TYPE {kind} USING {value}::{kind}"))
                .await?;
        }
        Ok(references)
    }

    /// Drops the foreign keys to the column `from`, and gives their columns the new ids.
    /// Returns the statements that add them again, for the new key.
    async fn convert_referrers(&self, from: &str) -> Result<Vec<String>, Fault> {
        let session = self.session;
        let table = self.tables.table("features");
        let key = self.layout.id_column();
        let kind = &*key.declared;
        let has_other_ids = !self.moved.is_empty();

        let mut references = Vec::new();
        for row in session
            .query(REFERRERS, &[&table, &from, &key.name])
            .await?
        {
            // The key was dropped meanwhile.
            let Some(definition) = row.get::<_, Option<&str>>(4) else {
                continue;
            };
            let child: &str = row.get(0);
            let constraint = quoted(row.get(1));
            let column: &str = row.get(2);
            let actual_type: &str = row.get(3);

            session
                .run(&format!("ALTER TABLE {child} DROP CONSTRAINT {constraint}"))
                .await?;
            // The referring column gets other ids, which would break a further foreign key to it.
            if has_other_ids
                && let Some(other) = session
                    .texts(NESTED_KEYS, &[&child, &column])
                    .await?
                    .first()
            {
                let object = format!("foreign key from the table {other} to {child}");
                return Err(blocked_change_fault(self.tables.name(), &object));
            }
            if has_other_ids || !can_refer(actual_type, kind) {
                let value = self.new_id(column, actual_type);
                let column = quoted(column);
                session
                    .run(&format!(
                        "ALTER TABLE {child} ALTER {column} TYPE {kind} USING {value}::{kind}"
                    ))
                    .await?;
            }
            references.push(format!(
                "ALTER TABLE {child} ADD CONSTRAINT {constraint} {definition}"
            ));
        }
        Ok(references)
    }

    /// Adds, converts and drops columns. A column whose values do not fit its new type becomes
    /// null. Returns the `ALTER TABLE` steps that restore its `NOT NULL` after the rows are
    /// written.
    async fn change_columns(&self) -> Result<Vec<String>, Fault> {
        let session = self.session;
        let table = self.tables.table("features");
        let own_names = self.columns.own_names();
        let mut columns = self.read_columns().await?;
        // Columns have been renamed since the last pull, so count all but the user's as pulled.
        columns.earlier = columns
            .present
            .iter()
            .filter(|(name, _)| !own_names.contains(name))
            .cloned()
            .collect();

        let mut steps = Vec::new();
        let mut deferred_steps = Vec::new();
        if self.has_other_check() {
            steps.push(format!("DROP CONSTRAINT IF EXISTS {SRID_CHECK}"));
        }
        for (name, actual_type, expected_type) in columns.differing_columns() {
            let column = quoted(&name);
            match (actual_type, expected_type) {
                (None, Some(kind)) => steps.push(format!("ADD {column} {kind}")),
                (Some(_), Some(kind)) => {
                    let mut value = format!("{column}::text::{kind}");
                    if !session
                        .accepts(&format!("SELECT count({value}) FROM {table}"))
                        .await?
                    {
                        value = "NULL".to_owned();
                        if session.has_row(IS_REQUIRED, &[&table, &name]).await? {
                            steps.push(format!("ALTER {column} DROP NOT NULL"));
                            deferred_steps.push(format!("ALTER {column} SET NOT NULL"));
                        }
                    }
                    steps.push(format!("ALTER {column} TYPE {kind} USING {value}"));
                }
                (_, None) => {
                    let is_geometry = self.old.has_geometry && name == self.old.geometry;
                    // PostgreSQL would silently drop the user's indexes and constraints with the
                    // column.
                    let dependents = session
                        .texts(DEPENDENTS, &[&table, &name, &is_geometry, &SRID_CHECK])
                        .await?;
                    if let Some(object) = dependents.first() {
                        return Err(blocked_change_fault(self.tables.name(), object));
                    }
                    steps.push(format!("DROP {column}"));
                }
            }
        }

        if !steps.is_empty() {
            self.alter(&steps.join(", ")).await?;
        }
        Ok(deferred_steps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_can_refer_to_any_exact_number_but_not_the_reverse() {
        assert!(can_refer("text", "text"));
        assert!(can_refer("integer", "bigint"));
        assert!(can_refer("bigint", "numeric(20,0)"));
        assert!(!can_refer("numeric(20,0)", "bigint"));
        assert!(!can_refer("integer", "text"));
    }
}
