//! A short history with the program, Kafka, SeaweedFS and PostGIS, and two members of one group. It
//! has each accident once, in a random order.

use std::fs;

use geoclaim_tests::{
    components::{Postgres, require},
    random::Random,
};

use super::{oracle::Oracle, source::Editor};
use crate::support::{
    Components,
    release::{INLINE_BYTES, area, postgis_rows},
    seeds,
    site::{Site, wait_until},
};

#[derive(Clone, Copy, Debug)]
enum Accident {
    /// The members are killed, and Kafka deletes the records that a snapshot has.
    Offline,
    OtherAreas,
    AddedPartitions,
    RecreatedTopic,
}

#[test]
fn two_members_keep_postgis_equal_through_trims_added_partitions_and_a_recreated_topic() {
    seeds(1).for_each(play);
}

fn play(seed: usize) {
    let (Some(real), Some(postgres)) = (Components::get(), require("postgres", Postgres::shared()))
    else {
        return;
    };
    let site = Site::with_bucket(&real, &format!("history-components-{seed}"));
    let database = postgres.create_database().unwrap();
    let random = &mut Random::new(seed as u64);
    let mut oracle = Oracle::new(random);
    let publish = |oracle: &mut Oracle, random: &mut Random| {
        let before = oracle.rows();
        while oracle.rows() == before {
            let next = Editor { top_version: None }.next_release(&oracle.data.source, random);
            oracle.data.replace(&next, false);
        }
        let options = format!("--create-topic --partitions 2 --inline-limit {INLINE_BYTES}");
        let line = format!("publish - --delete-missing --max-delete 100% {options}");
        site.run(0, &line, &oracle.data.source.release.text());
    };
    let write_areas = |areas| {
        fs::write(site.path("draft"), format!("[{}]", area(areas))).unwrap();
        fs::rename(site.path("draft"), site.path("areas.json")).unwrap();
    };
    let copy = format!("--aoi areas.json --sink {}", postgres.url(&database));
    let quick = "-X session.timeout.ms=3000 -X heartbeat.interval.ms=300 -X topic.metadata.refresh.interval.ms=1000";
    let start = || [(); 2].map(|()| site.start(&format!("consume {copy} {quick}")));

    let mut accidents = vec![
        Accident::Offline,
        Accident::OtherAreas,
        Accident::AddedPartitions,
        Accident::RecreatedTopic,
    ];
    write_areas(oracle.areas);
    publish(&mut oracle, random);
    let mut members = start();
    loop {
        let is_right = || postgis_rows(postgres, &database) == oracle.rows();
        members[0].wait_until("the copy has the state", is_right);
        if accidents.is_empty() {
            break;
        }
        let accident = accidents.remove(random.below(accidents.len() as u64) as usize);
        println!("{accident:?}");
        match accident {
            Accident::Offline => {
                drop(members);
                publish(&mut oracle, random);
                site.run(0, "snapshot", "");
                site.expire();
                members = start();
            }
            Accident::OtherAreas => {
                oracle.areas = (10, 30);
                write_areas(oracle.areas);
            }
            Accident::AddedPartitions => site.add_partitions(3),
            // A consumer that finds no topic ends with an error.
            Accident::RecreatedTopic => {
                members.iter().for_each(|member| member.signal("STOP"));
                site.delete_topic();
                publish(&mut oracle, random);
                members.iter().for_each(|member| member.signal("CONT"));
            }
        }
        publish(&mut oracle, random);
    }
    wait_until("a verification agrees", || {
        site.start(&format!("verify {copy}")).wait().code() == 0
    });
    members.iter().for_each(|member| member.signal("TERM"));
    for run in members.map(|mut member| member.wait()) {
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }

    // A new database gets the same from the snapshot, from two members that start together.
    site.run(0, "snapshot", "");
    site.expire();
    let database = postgres.create_database().unwrap();
    let sink = postgres.url(&database);
    let line = format!("consume -e --aoi areas.json --sink {sink} {quick}");
    for mut member in [(); 2].map(|()| site.start(&line)) {
        let run = member.wait();
        assert_eq!(run.code(), 0, "{}", run.stderr);
        assert_eq!(postgis_rows(postgres, &database), oracle.rows());
    }
}
