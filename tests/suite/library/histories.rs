//! Random histories of a dataset and its regional copy. After each run to the end of the topic, the
//! copy must equal the last published state within its areas. The topic keeps all records.
//!
//! `tests/copy-histories` runs more of them.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use futures_util::{StreamExt as _, stream};
use geoclaim::{Connection, ConsumeJob, stream::ReplayFrom};
use geoclaim_tests::{
    components::{Kafka, require},
    random::Random,
};

use super::{points, rows};
use crate::support::flow::setting;

const IDS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Longitudes of the features, and the ranges of longitudes that a copy can have.
const PLACES: [i32; 4] = [5, 15, 25, 35];
const AREAS: [(i32, i32); 4] = [(0, 10), (10, 20), (0, 20), (10, 30)];

/// Dataset and settings of its copy. They are the oracle.
struct History<'a> {
    random: Random,
    connection: &'a Connection,
    folder: &'a Path,
    features: BTreeMap<&'static str, i32>,
    areas: (i32, i32),
    is_clipping: bool,
    steps: Vec<String>,
}

impl History<'_> {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn job(&self) -> ConsumeJob {
        let (west, east) = self.areas;
        let job = self
            .connection
            .consume(self.folder.join("c.gpkg").to_str().unwrap());
        let job = job.group(self.connection.topic_name());
        let job = job.areas(format!("{west},0,{east},2").parse().unwrap());
        if self.is_clipping { job.clip() } else { job }.until_end()
    }

    /// Moves, adds and deletes features, and publishes the whole dataset.
    async fn publish(&mut self) {
        for id in IDS {
            let place = self.pick(&PLACES);
            match self.random.below(6) {
                0 if self.features.len() > 1 => self.features.remove(id),
                1 | 2 => self.features.insert(id, place),
                _ => None,
            };
        }
        let all: Vec<_> = self.features.clone().into_iter().collect();
        let job = self.connection.publish(points(&all)).run("nightly");
        job.create_topic(2).delete_missing().await.unwrap();
        self.steps.push(format!("{all:?}"));
    }

    async fn consume_and_compare(&mut self) {
        assert!(self.job().await.unwrap().is_complete());
        let (west, east) = self.areas;
        let inside = self
            .features
            .iter()
            .filter(|(_, x)| (west..=east).contains(x));
        let expected: Vec<String> = inside.map(|(id, x)| format!("{id}@{x}")).collect();
        assert_eq!(
            rows(&self.folder.join("c.gpkg")),
            expected,
            "{:#?}",
            self.steps
        );
    }

    async fn step(&mut self) {
        let (copy, backup) = (self.folder.join("c.gpkg"), self.folder.join("backup"));
        let step = self.pick(&[
            "publish",
            "publish",
            "publish",
            "publish",
            "consume",
            "consume",
            "consume",
            "areas",
            "areas",
            "clip",
            "lose",
            "back up",
            "back up",
            "restore",
            "restore",
            "interrupt",
            "replay",
        ]);
        self.steps.push(format!("{step} with {:?}", self.areas));
        match step {
            "publish" => self.publish().await,
            "consume" => self.consume_and_compare().await,
            "areas" => self.areas = self.pick(&AREAS),
            "clip" => self.is_clipping = !self.is_clipping,
            "lose" => drop(fs::remove_file(copy)),
            "back up" => drop(fs::copy(copy, backup)),
            "restore" => drop(fs::copy(backup, copy)),
            "interrupt" => {
                let stop = tokio::time::sleep(Duration::from_millis(self.random.below(10)));
                self.job()
                    .open()
                    .await
                    .unwrap()
                    .run_until(stop)
                    .await
                    .unwrap();
            }
            _ => drop(self.job().replay(ReplayFrom::Start).await.unwrap()),
        }
    }
}

async fn check(seed: usize, steps: usize, connect: impl Fn(&Path) -> Connection) {
    let folder = tempfile::tempdir().unwrap();
    let mut history = History {
        random: Random::new(seed as u64),
        connection: &connect(folder.path()),
        folder: folder.path(),
        features: [("a", 5)].into(),
        areas: AREAS[0],
        is_clipping: false,
        steps: vec![format!("seed {seed}")],
    };
    history.publish().await;
    for _ in 0..steps {
        history.step().await;
    }
    history.consume_and_compare().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_local_topic_equals_the_last_published_state() {
    let seeds = stream::iter(0..setting("GEOCLAIM_HISTORIES", 24));
    let history = |seed| check(seed, 30, |folder| Connection::local(folder));
    seeds.for_each_concurrent(12, history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_kafka_topic_equals_the_last_published_state() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let history = |seed| {
        check(seed, 20, move |folder| {
            let store = folder.join("store").display().to_string();
            Connection::kafka(kafka.bootstrap(), format!("library-history-{seed}"), store)
        })
    };
    stream::iter(0..3).for_each_concurrent(None, history).await;
}
