//! Steps of a history in which the topic or the store loses something, by accident or with time.

use std::fs;

use super::{
    History,
    oracle::{DatasetTruth, is_gone},
    pick,
    source::{IDS, SourceModel},
};
use crate::support::{files_below, site::Offsets};

/// Time for which a copy is offline. Deletions are remembered for 35 days.
const OFFLINE_DAYS: i64 = 64;

impl History {
    pub(super) fn trim(&mut self) {
        // Otherwise the snapshot can be that of an earlier topic.
        if self.oracle.data.is_whole {
            self.stock_up();
            self.site.trim(&self.site.covered());
            self.tell(format!("{:?}", self.site.extent()));
        }
    }

    pub(super) async fn expire(&mut self) {
        if self.random.one_in(2) {
            self.publish_some().await;
        }
        self.stock_up();
        self.site.expire();
        if !self.oracle.data.is_whole || is_gone(&self.site.covered(), &self.site.extent()) {
            self.oracle.data.lose_events(self.site.ends());
        }
        self.tell(format!("whole: {}", self.oracle.data.is_whole));
    }

    pub(super) async fn recreate(&mut self) {
        self.site.wait_for_threads();
        self.site.delete_topic();
        (self.oracle.copy.read, self.oracle.backup.read) = (None, None);
        let (is_local, data) = (self.is_local(), &mut self.oracle.data);
        match is_local {
            // A new file has snapshots of its own, and its versions begin anew.
            true => {
                *data = DatasetTruth {
                    lost_bodies: std::mem::take(&mut data.lost_bodies),
                    has_orphans: data.has_orphans,
                    ..DatasetTruth::of(SourceModel::default())
                }
            }
            false => data.lose_events(Offsets::new()),
        }
        match self.random.one_in(2) {
            true => self.publish_all().await,
            false => self.publish_some().await,
        }
    }

    pub(super) fn lose_bodies(&mut self) {
        let (directory, data) = (&self.site.directory, &mut self.oracle.data);
        for file in files_below(&directory.join("bodies/geom")) {
            let name = file.strip_prefix(directory).unwrap().to_owned();
            data.lost_bodies.insert(name, fs::read(&file).unwrap());
            fs::remove_file(&file).unwrap();
        }
        let lines = data.source.release.0.iter();
        let stored = lines.filter(|(_, line)| line.is_padded);
        data.bodiless = stored.map(|(id, _)| id.clone()).collect();
    }

    /// Empties the store. The operator writes a snapshot, and may publish the whole dataset.
    pub(super) async fn lose_store(&mut self) {
        self.lose_bodies();
        self.site.empty_store();
        match self.site.extent().values().any(|range| range.start > 0) {
            true => self.oracle.data.lose_events(self.site.ends()),
            false => self.oracle.data.is_whole = true,
        }
        self.tell(format!("whole: {}", self.oracle.data.is_whole));
        if self.random.one_in(3) {
            let job = self.job();
            self.consume_without_snapshots(job).await;
        }
        self.snapshot().await;
        if self.random.one_in(2) {
            self.publish_all().await;
        }
    }

    /// Lets months pass since the last deletions, which the copy may have read.
    pub(super) async fn go_offline(&mut self) {
        for _ in 0..self.random.below(3) {
            let id = pick(&mut self.random, &IDS);
            self.oracle.data.set(id, None, false);
        }
        let absent = self.oracle.data.source.absent();
        self.tell(format!("deleted: {absent:?}"));
        self.site.delete_days_ago(OFFLINE_DAYS, &absent);
        if self.random.one_in(2) {
            self.consume(false).await;
        }
        self.stock_up();
        self.age_copies();
        self.site.age_snapshots(OFFLINE_DAYS);
        self.site.pass_weeks().await;
        for id in absent {
            self.oracle.data.source.forget(id);
            self.oracle.data.stock.forget(id);
        }
    }

    fn age_copies(&self) {
        let age = format!(
            "UPDATE geoclaim_ledger
               SET recorded_at = strftime('%Y-%m-%dT%H:%M:%fZ', recorded_at, '-{OFFLINE_DAYS} days');
             UPDATE geoclaim_features SET record_time = record_time - {OFFLINE_DAYS} * 86400000,
               loaded_at = loaded_at - {OFFLINE_DAYS} * 86400"
        );
        for name in ["c.gpkg", "backup"] {
            if self.has_layer(name) {
                let file = rusqlite::Connection::open(self.site.path(name)).unwrap();
                file.execute_batch(&age).unwrap();
            }
        }
    }
}
