//! The table of buildings as a stream: from GeoParquet through Kafka into PostGIS.

use geoclaim_tests::components::{Kafka, Postgres};

use crate::{
    buildings::input::WORLD,
    rounds::Rounds,
    settings::{round_count, rows},
};

pub(crate) fn print() {
    let (kafka, postgres) = match (Kafka::shared(), Postgres::start()) {
        (Ok(kafka), Ok(postgres)) => (kafka, postgres),
        (Err(why), _) | (_, Err(why)) => return println!("stream: skipped: {why}"),
    };
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    bench.write_buildings(&[("first", 0)]);
    for round in 0..round_count() {
        bench.load_into_postgis(&postgres);
        let brokers = kafka.bootstrap();
        let place = format!("--brokers {brokers} --topic stream-{round} --store bodies");
        let publish = format!("publish first.parquet --delete-missing --create-topic {place}");
        bench.counted("publish", &publish, ("published", rows()));
        bench.in_new_database(&postgres, |bench, url| {
            let copy = format!("{WORLD} --group stream-{round} --sink {url}");
            let consume = format!("consume -e {copy} {place}");
            bench.counted("consume", &consume, ("applied", rows()));
        });
    }
    for (figure, steps) in [
        (
            "GeoParquet through Kafka into PostGIS, `publish` and `consume`",
            &["publish", "consume"][..],
        ),
        ("that `publish` alone", &["publish"]),
        ("that `consume` alone", &["consume"]),
    ] {
        let figure = format!("{figure}, × the time of ogr2ogr");
        bench.compare(&figure, steps, &["load into PostGIS"]);
    }
}
