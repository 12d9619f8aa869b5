//! Steps of a history that save, restore and move the copy or the directory.

use std::fs;

use super::{
    History,
    consuming::RunningJob,
    oracle::{CopyTruth, Origin},
};
use crate::support::site::Offsets;

impl History {
    /// Returns whether a GeoPackage has its layer. A killed consumer can leave a file without it.
    pub(super) fn has_layer(&self, name: &str) -> bool {
        let file = self.site.path(name);
        let open = || rusqlite::Connection::open(&file).unwrap();
        file.exists() && open().table_exists(None, "features").unwrap()
    }

    /// Returns `None` for Kafka, where the name of a topic stays the same.
    pub(super) fn origin(&self) -> Option<Origin> {
        let id = || self.site.file_topic().id().unwrap();
        self.is_local().then(|| (id(), self.site.directory.clone()))
    }

    /// Returns whether a copy can have rows from another topic in another directory. Nothing shows
    /// that they are of the same dataset.
    pub(super) fn is_unrelated(&self, copy: &CopyTruth) -> bool {
        let is_elsewhere = |(_, place): &&Origin| *place != self.site.directory;
        let mut elsewhere = copy.origins.iter().filter(is_elsewhere);
        elsewhere.any(|(id, _)| *id != self.site.file_topic().id().unwrap())
    }

    pub(super) fn lose_copy(&mut self) {
        self.site.lose_copy();
        self.oracle.copy = CopyTruth::empty();
    }

    pub(super) fn back_up(&mut self) {
        if self.random.one_in(2) && !self.site.path("c.gpkg-wal").exists() {
            self.tell("with cp".into());
            fs::copy(self.site.path("c.gpkg"), self.site.path("backup")).unwrap();
        } else {
            self.site.back_up();
        }
        self.oracle.backup = self.oracle.copy.clone();
    }

    pub(super) fn restore(&mut self) {
        self.site.restore();
        self.oracle.copy = self.oracle.backup.clone();
    }

    /// Kills a running consumer, and copies the backup over its file.
    pub(super) async fn kill_and_restore(&mut self) {
        self.consume(false).await;
        if !self.site.path("backup").exists() || self.is_unrelated(&self.oracle.backup) {
            self.back_up();
            self.publish_all().await;
            self.consume(false).await;
        }
        let running = RunningJob::start(self.job()).await;
        self.publish_some().await;
        self.wait_for(&running);
        // The end of a job in this process removes the files that a kill leaves.
        let left = ["c.gpkg-wal", "c.gpkg-shm"].map(|name| self.site.path(name));
        let left = left.map(|file| (fs::read(&file).unwrap(), file));
        running.stop().await;
        self.site.wait_for_threads();
        fs::copy(self.site.path("backup"), self.site.path("c.gpkg")).unwrap();
        for (content, file) in left {
            fs::write(file, content).unwrap();
        }
        self.oracle.copy = self.oracle.backup.clone();
        // At once, because any other program would apply the log to the file.
        self.consume(false).await;
    }

    pub(super) fn archive_directory(&mut self) {
        self.archive = Some((self.site.archive(), self.oracle.data.clone()));
    }

    /// Restores the directory. With `keeps_others`, the files that are newer than the archive stay.
    pub(super) async fn restore_directory(&mut self, keeps_others: bool) {
        if self.archive.is_none() {
            self.archive_directory();
            self.publish_all().await;
            self.consume(false).await;
        }
        let (files, data) = self.archive.clone().unwrap();
        if !keeps_others {
            self.site.remove_directory();
        }
        self.site.unpack(&files);
        self.oracle.data = data;
        // The offsets that the copy has read can belong to other records.
        let any = Some(Offsets::from([(0, i64::MAX)]));
        (self.oracle.copy.read, self.oracle.backup.read) = (any.clone(), any);

        let last = self.site.manifest_files().remove(0);
        let is_archived = files.contains_key(last.strip_prefix(&self.site.directory).unwrap());
        let fits = || {
            self.site.covered()[&0] <= self.site.records()
                && self.site.manifest()["complete"] == true
        };
        if !(is_archived || fits()) {
            self.oracle.data.lose_events(self.site.ends());
        }
        self.tell(format!("whole: {}", self.oracle.data.is_whole));
    }

    pub(super) fn move_directory(&mut self) {
        self.site
            .move_directory(&format!("data{}", self.story.len()));
    }
}
