//! The query and the key of a followed table, which hold as long as its server and its shape stay the same.

use std::sync::Arc;

use geoclaim_common::{Fault, Setting};

use super::{
    super::{
        access::{DatabaseAccess, OpenTransaction},
        query::TableQuery,
        relations,
    },
    FollowSetback, FollowedTable,
    key::FollowedKey,
    pool::TakenReader,
    shape::{PageLayout, ShapeQuery},
};

pub(super) const OTHER_SHAPE: FollowSetback =
    FollowSetback::Outdated("the columns, the key or the CRS of the table have changed");

/// A table on one server, in one shape.
pub(super) struct DescribedTable {
    pub(super) table: Arc<FollowedTable>,
    pub(super) query: TableQuery,
    pub(super) key: FollowedKey,
    pub(super) server_id: String,
    shape: ShapeQuery,
    shape_digest: i64,
}

impl DescribedTable {
    /// Describes the table. Blocks.
    pub(super) fn read(table: &Arc<FollowedTable>) -> Result<Self, FollowSetback> {
        let address = &table.address;
        let name = &*address.quoted_name;
        let (connection, server) = table.session.take()?;

        table
            .session
            .in_transaction(connection, name, &server.id, |transaction| {
                let (query, key) =
                    DatabaseAccess::Shared(Arc::clone(transaction)).run(async |client| {
                        // First, because its refusals say more than that of a missing key.
                        ShapeQuery::new(name, &[], None).read(client).await?;
                        let is_for_push = false;
                        let relation = relations::choose(client, Some(name), is_for_push).await?;
                        let query = relation.query(client, &address.geometry_columns).await?;
                        check_one_geometry(&query)?;
                        let key = FollowedKey::find(client, name, &query, &table.id_rule).await?;
                        Ok((query, key))
                    })?;
                let shape = ShapeQuery::new(name, &key.names, Some(&query));
                let (shape_digest, _) = transaction.run(async |client| shape.read(client).await)?;
                // A CRS may have changed, and PostGIS caches its definition for each connection.
                let last_shape = table.last_shape.lock().replace(shape_digest);
                if last_shape.is_some_and(|last| last != shape_digest) {
                    table.session.pool.renew();
                }
                Ok(Self {
                    table: Arc::clone(table),
                    query,
                    key,
                    server_id: server.id.clone(),
                    shape,
                    shape_digest,
                })
            })
    }

    /// Runs `work` in a transaction that has locked the table in this shape. Otherwise a migration could shift a
    /// withheld value into a public column. Blocks.
    pub(super) fn in_transaction<T>(
        &self,
        connection: TakenReader<'_>,
        work: impl FnOnce(&Arc<OpenTransaction>, PageLayout) -> Result<T, FollowSetback>,
    ) -> Result<T, FollowSetback> {
        let name = &self.table.address.quoted_name;
        let session = &self.table.session;
        session.in_transaction(connection, name, &self.server_id, |transaction| {
            let (digest, layout) = transaction.run(async |client| self.shape.read(client).await)?;
            if digest != self.shape_digest {
                return Err(OTHER_SHAPE);
            }
            work(transaction, layout)
        })
    }
}

/// Refuses to choose among several geometry columns, because a migration can change their order.
fn check_one_geometry(query: &TableQuery) -> Result<(), Fault> {
    let others = &query.other_geometry_columns;
    if others.is_empty() {
        return Ok(());
    }
    let first = query.geometry_column();
    let problem = message!(
        "it has geometries in the column {first:?}, and also in {others:?}; hint: name one"
    );
    Err(Fault::configuration(problem).about(Setting::GeometryColumns))
}
