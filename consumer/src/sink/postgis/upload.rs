//! Sends large geometries to PostGIS in small pieces.
//!
//! A parameter of a statement is copied several times in memory before it is sent. The pieces go
//! into a temporary table instead, and the statement that writes the features puts them together.

use std::pin::pin;

use tokio_postgres::{Error, Transaction, binary_copy::BinaryCopyInWriter, types::Type};

/// Table of the pieces. It ends with its transaction. A transaction that compares and then writes
/// fills it twice.
const TABLE: &str = "CREATE TEMPORARY TABLE IF NOT EXISTS geoclaim_pieces
  (feature_id text NOT NULL, number integer NOT NULL, piece bytea NOT NULL) ON COMMIT DROP;
  DELETE FROM pg_temp.geoclaim_pieces";

/// Expression for the geometry of a row that was sent in pieces.
pub(super) const JOINED: &str =
    "(SELECT string_agg(piece, ''::bytea ORDER BY number) FROM pg_temp.geoclaim_pieces AS sent
  WHERE sent.feature_id = given.feature_id)";

/// Size of a piece, in bytes.
const PIECE_BYTES: usize = 256 << 10;

/// Sends geometries, each with the id of its feature. Does nothing if there are none.
pub(super) async fn send(
    transaction: &Transaction<'_>,
    geometries: &[(&str, &[u8])],
) -> Result<(), Error> {
    if geometries.is_empty() {
        return Ok(());
    }

    transaction.batch_execute(TABLE).await?;
    let copy = "COPY pg_temp.geoclaim_pieces FROM STDIN (FORMAT binary)";
    let sink = transaction.copy_in(copy).await?;
    let types = [Type::TEXT, Type::INT4, Type::BYTEA];
    let mut writer = pin!(BinaryCopyInWriter::new(sink, &types));

    for (feature_id, geometry) in geometries {
        for (number, piece) in (0_i32..).zip(geometry.chunks(PIECE_BYTES)) {
            writer
                .as_mut()
                .write(&[feature_id, &number, &piece])
                .await?;
        }
    }
    writer.finish().await.map(drop)
}
