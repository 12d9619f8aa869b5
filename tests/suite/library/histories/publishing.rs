//! Steps of a history that change the topic and the store.

use std::{fs, ops::ControlFlow, sync::Arc};

use geoclaim::{
    PublishJob, PublishSettings, Source,
    common::clock::SystemClock,
    consumer::redrive::{LetterFilter, Redrive, RedriveSettings},
};

use super::{
    History, kill,
    oracle::{IDS, any_line, is_gone},
    pick,
};
use crate::support::{
    files_below,
    release::{INLINE_BYTES, Release},
};

impl History {
    /// Gives a job any run name or none, and sometimes lets it resend.
    fn with_any_options(&mut self, job: PublishJob) -> PublishJob {
        let run = pick(&mut self.random, &[None, None, Some("n"), Some("other")]);
        let resends = self.random.one_in(6);
        self.tell(format!("run {run:?}, resend: {resends}"));
        let job = job.create_topic(2).settings(PublishSettings {
            inline_limit_bytes: INLINE_BYTES,
            ..PublishSettings::default()
        });
        let job = run.into_iter().fold(job, PublishJob::run);
        if resends { job.resend() } else { job }
    }

    fn next_release(&mut self) -> (Release, PublishJob) {
        let next = self.oracle.next_release(&mut self.random);
        let changing = next.0.iter().filter(|(id, _)| IDS.contains(&id.as_str()));
        self.tell(format!("{:?}", Vec::from_iter(changing)));
        let job = self.with_any_options(self.site.whole(&next));
        (next, job)
    }

    pub(super) async fn publish_all(&mut self) {
        let (next, job) = self.next_release();
        assert!(job.await.unwrap().is_complete());
        self.oracle.replace(next);
    }

    /// Publishes a few events, in which a feature can repeat. On Kafka and without a run name, they
    /// are a feed.
    pub(super) async fn publish_some(&mut self) {
        let mut sources = Vec::new();
        for _ in 0..=self.random.below(4) {
            let (id, line) = (pick(&mut self.random, &IDS), any_line(&mut self.random));
            self.tell(format!("{id}: {line:?}"));
            sources.push(Source::bytes(id, line.text(id)));
            self.oracle.set(id, Some(line));
        }
        let job = self.with_any_options(self.site.data.publish(sources));
        assert!(job.await.unwrap().is_complete());
    }

    pub(super) async fn delete(&mut self) {
        let id = pick(&mut self.random, &IDS);
        self.tell(id.into());
        self.site.data.delete([id]).await.unwrap();
        self.oracle.set(id, None);
    }

    /// Kills a publisher. The keys in the topic tell how far it has come.
    pub(super) async fn kill_publisher(&mut self) {
        let (next, job) = self.next_release();
        let (before, snapshot) = (self.site.records(), self.site.manifest());
        kill(self.random.below(60), job.into_future()).await;
        self.wait_for_threads();
        let read = self.site.file_topic().read(|record| {
            if record.offset >= before {
                let id = std::str::from_utf8(record.key.as_deref().unwrap()).unwrap();
                self.oracle.set(id, next.0.get(id).copied());
            }
            ControlFlow::Continue(())
        });
        read.unwrap();
        let now = self.site.manifest();
        if now != snapshot && now["complete"] == true {
            self.oracle.replace(next);
        }
        self.tell(format!(
            "{} records have arrived",
            self.site.records() - before
        ));
    }

    pub(super) async fn snapshot(&mut self) {
        let report = self.site.data.snapshot().await.unwrap();
        assert_eq!(report.complete, self.oracle.is_whole);
        if self.oracle.is_whole {
            assert_eq!(report.features, self.oracle.release.0.len() as u64);
        }
    }

    pub(super) fn trim(&mut self) {
        // Otherwise the snapshot can be that of an earlier topic.
        if self.oracle.is_whole {
            self.site.trim(&self.site.covered());
            self.tell(format!("{:?}", self.site.extent()));
        }
    }

    pub(super) async fn expire(&mut self) {
        if self.random.one_in(2) {
            self.publish_some().await;
        }
        self.site.expire();
        self.oracle.is_whole &= !is_gone(&self.site.covered(), &self.site.extent());
        self.tell(format!("whole: {}", self.oracle.is_whole));
    }

    pub(super) async fn recreate(&mut self) {
        self.wait_for_threads();
        self.site.delete_topic();
        (self.oracle.read, self.oracle.read_by_backup) = (None, None);
        match self.is_local() {
            // A new file has snapshots of its own.
            true => self.oracle.replace(Release::default()),
            false => self.oracle.is_whole = false,
        }
        match self.random.one_in(2) {
            true => self.publish_all().await,
            false => self.publish_some().await,
        }
    }

    pub(super) fn lose_bodies(&mut self) {
        for file in files_below(&self.site.path("bodies/geom")) {
            let body = fs::read(&file).unwrap();
            fs::remove_file(&file).unwrap();
            self.lost_bodies.insert(file, body);
        }
        let lines = self.oracle.release.0.iter();
        let stored = lines.filter(|(_, line)| line.is_padded);
        self.oracle.bodiless = stored.map(|(id, _)| id.clone()).collect();
    }

    pub(super) async fn redrive(&mut self) {
        for (file, body) in std::mem::take(&mut self.lost_bodies) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, body).unwrap();
        }
        self.oracle.bodiless.clear();
        if self.results == [0; 2] || self.random.one_in(3) {
            return;
        }
        // `Connection::redrive` does the same, but only with Kafka.
        let data = self.site.data.clone();
        let (topic, letters) = (data.topic_name(), data.dead_letter_topic_name());
        let redrive = Redrive {
            settings: RedriveSettings {
                choice: LetterFilter::default(),
                topic: topic.to_owned(),
                max_redrives: 3,
                ledger_retention: None,
                again: self.random.one_in(2),
            },
            resolver: data.resolver().await.unwrap(),
            sink: Some(data.place().writer(topic, None).await.unwrap()),
            receipts: Some(data.place().writer(&letters, None).await.unwrap()),
            clock: Arc::new(SystemClock),
        };
        let read = || data.place().read(&letters, |_| ControlFlow::Continue(true));
        let (report, ended) = redrive.run(read, |_, _| {}).await.unwrap();
        ended.unwrap();
        self.tell(format!("{} are sent again", report.sent));
    }
}
