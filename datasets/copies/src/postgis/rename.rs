//! Gives a layer the new name of its table, with all that the user has added.

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};

use super::{create, edits, session::Session};
use crate::{TableChange, TableStatus, own::aside_table::AsideTable};

/// Returns the name that the user has given to the missing table of a layer.
pub(super) async fn given_name(
    session: &Session,
    tables: &LayerTables,
    status: &TableStatus,
) -> Result<Option<String>, Fault> {
    const NAME: &str = r"SELECT relname::text FROM pg_class
      WHERE oid::text IN (SELECT split_part(unnest(string_to_array($1, ' ')), '/', 1)) AND relname NOT LIKE 'geoclaim\_%'
        AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass($2))";
    Ok(session
        .texts(NAME, &[&status.identity, &tables.table("geoclaim_pull")])
        .await?
        .pop())
}

/// Renames the layer, or only the rest of it if the user has renamed its table.
pub(super) async fn rename_layer(
    session: &Session,
    old: &LayerTables,
    new: &LayerTables,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    const STYLES: &str = "UPDATE layer_styles SET f_table_name = $2::text WHERE f_table_name = $1::text
      AND f_table_schema = (SELECT nspname FROM pg_namespace JOIN pg_class ON relnamespace = pg_namespace.oid WHERE pg_class.oid = to_regclass($3))";

    let aside_table = AsideTable::find(session, old).await?;
    for kind in ["features", "geoclaim_pull", "geoclaim_rows"] {
        let table = old.table(kind);
        if create::has_table(session, &table).await? {
            let rename = format!(
                "ALTER TABLE {table} RENAME TO {}",
                quoted(&new.name_of(kind))
            );
            session.lock(&[table], change).await?;
            session.run(&rename).await?;
        }
    }
    edits::unwatch(session, old).await?;
    if let Some(aside_table) = aside_table {
        aside_table.move_to(new).await?;
    }

    let styles = async {
        session
            .query(STYLES, &[&old.name(), &new.name(), &new.table("features")])
            .await
            .map(drop)
    };
    // The database can lack that table, and the role the right to change it.
    session.try_briefly(styles).await.map(drop)
}
