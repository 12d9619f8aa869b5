//! Checks the memory of a consumer with one large body, for each sink. The limit is the memory
//! budget plus 64 MiB.

use geoclaim_common::limits::MEMORY_SLACK_BYTES;
use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, require},
    sample::write_giant,
};

/// Memory budget of the consumer, in MiB.
const BUDGET: u64 = 64;

#[test]
fn a_consumer_needs_no_more_than_its_budget_and_64_mib_for_a_body_of_any_size() {
    let (Some(kafka), Some(postgres)) = (
        require("kafka", Kafka::shared()),
        require("postgres", Postgres::shared()),
    ) else {
        return;
    };
    let database = postgres.url(&postgres.create_database().unwrap());
    println!("{:>8} {:>8}  sink", "body", "memory");
    for size in [1, BUDGET / 4, BUDGET / 2, BUDGET - 1] {
        let folder = tempfile::tempdir().unwrap();
        let topic = format!("memory-{size}-{}", std::process::id());
        let output = format!("kafka:{topic}-output");
        kafka.create_topic(&topic, 1, &[]).unwrap();
        let env = [
            ("GEOCLAIM_BROKERS", kafka.bootstrap()),
            ("GEOCLAIM_TOPIC", &topic),
            ("GEOCLAIM_STORE", "bodies"),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let run = |args: &[&str]| binary::run_in(args, &env, b"", Some(folder.path()));
        write_giant(&folder.path().join("body.geojson"), (size << 20) - 100_000).unwrap();
        let published = run(&["publish", "body.geojson"]);
        assert_eq!(published.code(), 0, "{}", published.stderr);

        // The area cuts the body, so that copies are clipped.
        let budget = format!("{BUDGET}MiB");
        let consume = [
            "consume",
            "--aoi=0,0,100,50",
            "-e",
            "--report",
            "json",
            "--memory-budget",
            &budget,
            "--group",
        ];
        let copies = format!("file://{}", folder.path().join("copies").display());
        let sinks: [(&str, &str, &[&str]); 5] = [
            ("GeoPackage", "x.gpkg", &[]),
            ("PostGIS", &database, &[]),
            ("copies", &copies, &[]),
            ("lines", "stdout:", &[]),
            ("topic", &output, &["--create-topic"]),
        ];
        for (name, sink, more) in sinks {
            let group = format!("{name}-{topic}");
            let run = run(&[&consume[..], &[&group, "--sink", sink], more].concat());
            println!("{size:>4} MiB {:>4} MiB  {name}", run.peak_bytes >> 20);
            // Bodies above half of the budget are not clipped.
            let is_clipped = name != "copies" || size <= BUDGET / 2;
            let report = run.report();
            let outcome = if is_clipped { "applied" } else { "rejected" };
            assert_eq!(
                (run.code(), &report[outcome]),
                (i32::from(!is_clipped), &1.into()),
                "{name}, {size} MiB: {report}\n{}",
                run.stderr
            );
            let most = (BUDGET << 20) + MEMORY_SLACK_BYTES;
            assert!(
                (1..=most).contains(&run.peak_bytes),
                "{name}, {size} MiB: {} bytes",
                run.peak_bytes
            );
        }
    }
}
