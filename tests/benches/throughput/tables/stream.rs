//! The table of buildings as a stream: from GeoParquet through Kafka into PostGIS, in both orders of events.

use geoclaim_tests::components::{Kafka, Postgres};

use super::{FEATURES, round_count};
use crate::{buildings::input::WORLD, figures::add, rounds::Rounds};

pub(crate) fn print() {
    let (kafka, postgres) = match (Kafka::shared(), Postgres::shared()) {
        (Ok(kafka), Ok(postgres)) => (kafka, postgres),
        (Err(why), _) | (_, Err(why)) => return println!("stream: skipped: {why}"),
    };
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    bench.python(&format!("inputs.py first.parquet {FEATURES} 0"));
    for round in 0..round_count() {
        bench.load_into_postgis(postgres);
        let place = |order: &str| {
            let brokers = kafka.bootstrap();
            format!("--brokers {brokers} --topic {order}-{round} --store bodies")
        };
        for order in ["input", "feature"] {
            let options = format!("--delete-missing --create-topic --order {order}");
            let publish = format!("publish first.parquet {options} {}", place(order));
            bench.counted(order, &publish, ("published", FEATURES));
        }
        bench.in_new_database(postgres, |bench, url| {
            let copy = format!("{WORLD} --group stream-{round} --sink {url}");
            let consume = format!("consume -e {copy} {}", place("input"));
            bench.counted("consume", &consume, ("applied", FEATURES));
        });
    }
    for (figure, steps) in [
        (
            "GeoParquet through Kafka into PostGIS, `publish` and `consume`",
            &["input", "consume"][..],
        ),
        ("that `publish` alone", &["input"]),
        ("the same with `--order feature`", &["feature"]),
        ("that `consume` alone", &["consume"]),
    ] {
        let ratio = bench.median(steps) / bench.median(&["load into PostGIS"]);
        add(format!("{figure}, × the time of ogr2ogr"), ratio);
    }
}
