//! Guarantees of the library, as an embedder meets them. These tests name no crate of the workspace
//! but `geoclaim` and `geoclaim-shard`.

mod consume;
pub(crate) mod environment;
mod feature_order;
mod feed;
mod histories;
mod independent_feed;
mod kafka;
mod own_store;
mod positions;
mod publish;
mod recovery;
mod selection;
mod service;
mod shard;
mod tables;
mod templates;
mod typed;

use std::path::Path;

use geoclaim::{Connection, Consumed, RegionFeature, Source, sink::gpkg::rusqlite};

/// Returns a source of points at latitude 1, from their ids and longitudes.
fn points(places: &[(&str, i32)]) -> [Source; 1] {
    let point =
        |(id, x): &(&str, i32)| geoclaim_tests::sample::point(id, f64::from(*x), 1.0) + "\n";
    [Source::bytes(
        "points",
        places.iter().map(point).collect::<String>(),
    )]
}

/// Consumes the longitudes from 0 to `east` into a GeoPackage.
async fn copy(connection: &Connection, file: &Path, east: i32) -> Consumed {
    let job = connection.consume(file.to_str().unwrap());
    let areas = format!("0,0,{east},2").parse().unwrap();
    job.areas(areas).until_end().await.unwrap()
}

/// Returns the features that a topic or a dataset has now, sorted by id.
async fn current(connection: &Connection) -> Vec<RegionFeature> {
    let (mut stream, mut all) = (connection.read().stream(), Vec::new());
    while let Some(feature) = stream.next_feature().await.unwrap() {
        all.push(feature);
    }
    all.sort_by(|a, b| a.id.cmp(&b.id));
    all
}

/// Returns the points of a GeoPackage as `ID@LONGITUDE`, sorted by id.
fn rows(file: &Path) -> Vec<String> {
    let database = rusqlite::Connection::open(file).unwrap();
    let query = "SELECT feature_id, geom FROM features ORDER BY feature_id";
    let mut query = database.prepare(query).unwrap();
    let rows = query.query_map([], |row| {
        // The geometry of a point ends with its two ordinates.
        let (id, geometry): (String, Vec<u8>) = (row.get(0)?, row.get(1)?);
        let x = geometry[geometry.len() - 16..][..8].try_into().unwrap();
        Ok(format!("{id}@{}", f64::from_le_bytes(x)))
    });
    rows.unwrap().map(Result::unwrap).collect()
}
