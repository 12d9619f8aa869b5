//! Bookmarks in PostgreSQL.

use geoclaim_common::plumbing::TransactionClient;
use tokio_postgres::{Error, Row};

use super::{pipeline::pipelined, statements::PreparedConnection};
use crate::sink::{Bookmark, BookmarkMove, binding::Binding, tables::LayerTables};

/// Returns the bookmarks of a consumer in a topic.
pub(super) async fn read(
    client: &mut TransactionClient,
    tables: &LayerTables,
    consumer: &str,
    topic: &str,
) -> Result<Vec<Bookmark>, Error> {
    const READ: &str =
        "SELECT partition, first_offset, next_offset, areas FROM {geoclaim_bookmarks}
      WHERE consumer = $1 AND topic = $2";
    let rows = client
        .query(&tables.sql(READ), &[&consumer, &topic])
        .await?;
    rows.iter().map(bookmark_in).collect()
}

fn bookmark_in(row: &Row) -> Result<Bookmark, Error> {
    Ok(Bookmark::new(
        row.try_get(0)?,
        row.try_get(1)?,
        row.try_get(2)?,
        row.try_get(3)?,
    ))
}

/// Stores all bookmarks, or none if one of them does not continue the stored one or the sink is
/// fenced.
pub(super) async fn store(
    PreparedConnection { client, prepared }: &mut PreparedConnection,
    consumer: &str,
    binding: Option<Binding>,
    topic: &str,
    moves: &[BookmarkMove],
) -> Result<bool, Error> {
    // `$7` is the offset that the stored bookmark must have reached; with 0, none need exist. A
    // move forward keeps a higher stored offset, because a former partition owner can be late.
    const STORE: &str = "INSERT INTO {geoclaim_bookmarks} AS stored
      SELECT $1::text, $2::text, $3::integer, $4::bigint, $5::bigint, $6::bigint
      WHERE $7::bigint = 0 OR EXISTS (SELECT FROM {geoclaim_bookmarks} WHERE consumer = $1 AND topic = $2 AND partition = $3)
      ON CONFLICT (consumer, topic, partition) DO UPDATE
        SET first_offset = least(stored.first_offset, $4), areas = $6,
          next_offset = CASE WHEN $7 > 0 AND $5 > $7 THEN greatest(stored.next_offset, $5) ELSE $5 END
        WHERE $7 = 0 OR (stored.areas = $6 AND stored.next_offset >= $7)";

    let store = prepared.tables.sql(STORE);
    let transaction = client.transaction().await?;
    let pass = prepared.fence.pass(&transaction, consumer, binding);
    let prepare = transaction.prepare(&store);
    let (has_passed, statement) = pipelined!(pass, prepare)?;
    if !has_passed {
        return Ok(false);
    }

    for BookmarkMove { to, from } in moves {
        let stored_count = transaction
            .execute(
                &statement,
                &[
                    &consumer,
                    &topic,
                    &to.partition,
                    &to.first,
                    &to.next,
                    &to.areas,
                    from,
                ],
            )
            .await?;
        if stored_count == 0 {
            return Ok(false);
        }
    }
    transaction.commit().await.map(|()| true)
}
