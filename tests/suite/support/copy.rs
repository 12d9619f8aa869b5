//! The copy of a site in either kind of sink, and the callers that follow a site without such a sink.

use std::process::Command;

use geoclaim::sink::OutputOptions;
use geoclaim::{AreaSet, ConsumeJob, Consumed, FeatureChange, sink::OnLeft};
use geoclaim_tests::components::{Postgres, require};

use super::{
    release::{Release, Rows, WEST, area, postgis_rows},
    site::Site,
};
use crate::state::export::row;

/// A site with a copy of [`WEST`] in its GeoPackage, or in a database of its own.
pub struct SiteCopy {
    pub site: Site,
    database: Option<(&'static Postgres, String)>,
}

impl SiteCopy {
    /// Returns a copy in a GeoPackage and one in PostGIS. Each has a local topic in the folder
    /// `data`.
    pub fn local() -> Vec<Self> {
        Self::both(|_| Some(Site::local_in("data")))
    }

    /// Returns the copies of [`Self::local`] and those with Kafka topics.
    pub fn local_and_kafka(topic: &str) -> Vec<Self> {
        let mut copies = Self::local();
        copies.extend(Self::kafka(topic));
        copies
    }

    /// Returns the same with Kafka topics whose names begin with `topic`.
    pub fn kafka(topic: &str) -> Vec<Self> {
        Self::both(|sink| Site::kafka(&format!("{topic}-{sink}")))
    }

    fn both(site: impl Fn(&str) -> Option<Site>) -> Vec<Self> {
        let copies = [
            site("gpkg").map(Self::gpkg),
            site("postgis").and_then(Self::postgis),
        ];
        copies.into_iter().flatten().collect()
    }

    pub fn gpkg(site: Site) -> Self {
        let database = None;
        Self { site, database }
    }

    /// Returns `None` without PostgreSQL.
    pub fn postgis(site: Site) -> Option<Self> {
        let postgres = require("postgres", Postgres::shared())?;
        let database = Some((postgres, postgres.create_database_with_postgis().unwrap()));
        Some(Self { site, database })
    }

    /// Returns the URL of the sink.
    pub fn url(&self) -> String {
        match &self.database {
            Some((postgres, name)) => postgres.url(name),
            None => self.site.path("c.gpkg").display().to_string(),
        }
    }

    /// Returns the job that follows the topic.
    pub fn job(&self) -> ConsumeJob {
        let data = &self.site.data;
        let job = data.consume(&*self.url());
        let job = job.areas(area(WEST).parse().unwrap());
        match data.place().is_local() {
            true => job,
            false => job.group(data.topic_name()),
        }
    }

    /// Returns the command of the program that does the same.
    pub fn command(&self) -> String {
        format!("consume --aoi={} --sink {}", area(WEST), self.url())
    }

    /// Returns all rows; of a GeoPackage only those that are not marked as left.
    pub fn rows(&self) -> Rows {
        match &self.database {
            Some((postgres, name)) => postgis_rows(postgres, name),
            None => self.site.rows(),
        }
    }

    /// Consumes, and checks that the copy is complete and has a release.
    pub async fn assert_copies(&self, release: &Release) -> Consumed {
        let consumed = self.job().until_end().await.unwrap();
        assert!(consumed.is_complete(), "{}: {consumed:?}", self.url());
        assert_eq!(self.rows(), release.west(), "{}", self.url());
        consumed
    }

    /// Consumes, and marks the features that leave. Returns the number of marked rows.
    pub async fn mark(&self) -> i64 {
        let consumed = self.job().on_left(OnLeft::Mark).until_end().await.unwrap();
        assert!(consumed.is_complete(), "{consumed:?}");
        self.count("features WHERE left_at IS NOT NULL")
    }

    pub fn execute(&self, sql: &str) {
        match &self.database {
            Some((postgres, name)) => drop(postgres.query(name, sql).unwrap()),
            None => self.site.database().execute_batch(sql).unwrap(),
        }
    }

    /// Returns the number of rows of a table, which a condition can follow.
    pub fn count(&self, rows: &str) -> i64 {
        let query = format!("SELECT count(*) FROM {rows}");
        match &self.database {
            Some((postgres, name)) => postgres.query(name, &query).unwrap().parse().unwrap(),
            None => (self.site.database().query_row(&query, [], |row| row.get(0))).unwrap(),
        }
    }

    /// Saves the copy with its bookkeeping.
    pub fn back_up(&self) {
        match self.database {
            Some(_) => self.dump("features|geoclaim_*"),
            None => self.site.back_up(),
        }
    }

    /// Saves the tables of PostGIS that match a pattern.
    pub fn dump(&self, tables: &str) {
        self.run_on_backup("pg_dump", &["--clean", "--table", tables]);
    }

    pub fn restore(&self) {
        match self.database {
            Some(_) => self.run_on_backup("psql", &["-X", "-v", "ON_ERROR_STOP=1"]),
            None => self.site.restore(),
        }
    }

    fn run_on_backup(&self, program: &str, args: &[&str]) {
        let mut command = Command::new(program);
        command.args(args).arg("-f").arg(self.site.path("backup"));
        let run = command.arg(self.url()).output().unwrap();
        assert!(run.status.success(), "{run:?}");
    }
}

/// A caller of `changes`, with the rows that it has derived from them.
pub struct Follower {
    pub group: String,
    pub rows: Rows,
}

impl Follower {
    pub fn new(site: &Site, name: &str) -> Self {
        Self {
            group: format!("{}-{name}", site.data.topic_name()),
            rows: Rows::new(),
        }
    }

    /// Applies the changes in [`WEST`] up to the end of the topic.
    pub async fn follow(&mut self, site: &Site) -> Consumed {
        let (job, mut batches) = site.data.changes(&self.group, area(WEST).parse().unwrap());
        let job = tokio::spawn(job.until_end().into_future());
        while let Some(batch) = batches.next_batch().await {
            for feature in batch.features() {
                match feature.change {
                    FeatureChange::Upsert => self.rows.extend([row(feature)]),
                    _ => drop(self.rows.remove(&feature.id)),
                }
            }
            batch.commit();
        }
        job.await.unwrap().unwrap()
    }

    /// Follows, and checks that the result is complete and that the caller has a release.
    pub async fn assert_gets(&mut self, site: &Site, release: &Release) {
        let consumed = self.follow(site).await;
        assert!(consumed.is_complete(), "{consumed:?}");
        assert_eq!(self.rows, release.west(), "{}", self.group);
    }
}

/// Two Kafka topics with one store. A Kafka sink passes [`WEST`] from the first on to the second.
pub struct Chain {
    pub input: Site,
    pub output: Site,
}

impl Chain {
    /// Returns `None` without Kafka.
    pub fn new(topic: &str) -> Option<Self> {
        let (input, name) = (Site::kafka(topic)?, format!("{topic}-out"));
        let mut output = Site::kafka(&name)?;
        output.data = input.data.clone().topic(name);
        output.directory = input.directory.clone();
        Some(Self { input, output })
    }

    /// Runs the sink, and checks that a copy of all of its output has a release.
    pub async fn assert_passes_on(&self, release: &Release) {
        let (input, output) = (&self.input.data, &self.output);
        let mut options = OutputOptions::default();
        options.create_topic = true;
        let job = input.consume(&*format!("kafka:{}", output.data.topic_name()));
        let job = job.output(options).group(input.topic_name());
        let job = job.areas(area(WEST).parse().unwrap());
        let passed = job.until_end().await.unwrap();
        assert!(passed.is_complete(), "{passed:?}");
        let copy = output.job("c.gpkg").areas(AreaSet::world());
        let copied = copy.until_end().await.unwrap();
        assert!(copied.is_complete(), "{copied:?}");
        assert_eq!(output.rows(), release.west());
    }
}
