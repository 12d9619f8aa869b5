//! The kinds of steps, and when a history can take each.

use super::{History, HistorySubject, kill, pick};

/// Kinds of steps, and how often each is chosen.
const STEPS: [(Step, usize); 33] = [
    (Step::PublishAll, 7),
    (Step::PublishSome, 5),
    (Step::Delete, 1),
    (Step::Feed, 3),
    (Step::Repeat, 5),
    (Step::KillPublisher, 2),
    (Step::Snapshot, 2),
    (Step::KillSnapshot, 1),
    (Step::Trim, 4),
    (Step::Expire, 1),
    (Step::Recreate, 1),
    (Step::AddPartition, 2),
    (Step::LoseBodies, 2),
    (Step::LoseStore, 1),
    (Step::Redrive, 3),
    (Step::GoOffline, 1),
    (Step::ArchiveDirectory, 2),
    (Step::RestoreDirectory, 1),
    (Step::RestoreOverDirectory, 1),
    (Step::MoveDirectory, 1),
    (Step::Consume, 10),
    (Step::WrongOption, 2),
    (Step::Follow, 1),
    (Step::Replay, 1),
    (Step::Interrupt, 3),
    (Step::Verify, 2),
    (Step::Repair, 1),
    (Step::ChangeAreas, 3),
    (Step::ChangeClipping, 1),
    (Step::LoseCopy, 1),
    (Step::BackUp, 3),
    (Step::Restore, 3),
    (Step::KillAndRestore, 1),
];

/// The same for a handler. It lacks the accidents after which a handler must start over.
const HANDLER_STEPS: [(Step, usize); 19] = [
    (Step::PublishAll, 4),
    (Step::PublishSome, 3),
    (Step::EditStored, 8),
    (Step::Delete, 1),
    (Step::Feed, 2),
    (Step::Repeat, 3),
    (Step::KillPublisher, 2),
    (Step::Snapshot, 3),
    (Step::KillSnapshot, 1),
    (Step::Trim, 4),
    (Step::LoseBodies, 1),
    (Step::DamagePatches, 1),
    (Step::LoseCache, 1),
    (Step::Redrive, 2),
    (Step::MoveDirectory, 1),
    (Step::Consume, 10),
    (Step::Interrupt, 5),
    (Step::ChangeAreas, 4),
    (Step::ChangeClipping, 1),
];

#[derive(Clone, Copy, Debug)]
enum Step {
    PublishAll,
    PublishSome,
    EditStored,
    Delete,
    /// Appends events of another producer.
    Feed,
    /// Appends copies of earlier records.
    Repeat,
    KillPublisher,
    Snapshot,
    KillSnapshot,
    /// Deletes the records that the last snapshot has.
    Trim,
    /// Deletes all records.
    Expire,
    Recreate,
    AddPartition,
    LoseBodies,
    DamagePatches,
    LoseCache,
    LoseStore,
    /// Restores the bodies, and may redrive the dead letters.
    Redrive,
    /// Lets months pass, so that deletions are forgotten.
    GoOffline,
    ArchiveDirectory,
    RestoreDirectory,
    /// Unpacks the archive into the directory, whose newer files stay.
    RestoreOverDirectory,
    MoveDirectory,
    Consume,
    WrongOption,
    /// Publishes and changes the areas beside a running consumer.
    Follow,
    Replay,
    /// Stops or kills a consumer or a replay.
    Interrupt,
    Verify,
    /// Edits the copy by hand, and repairs it.
    Repair,
    ChangeAreas,
    ChangeClipping,
    LoseCopy,
    BackUp,
    Restore,
    KillAndRestore,
}

impl History {
    async fn take(&mut self, step: Step) {
        self.story.push(format!("{step:?}"));
        let (is_local, has_copy) = (self.is_local(), self.site.path("c.gpkg").exists());
        let (is_whole, is_intact) = (self.oracle.data.is_whole, self.oracle.data.is_intact());
        let is_handler = self.subject == HistorySubject::Handler;
        match step {
            Step::PublishAll => self.publish_all().await,
            Step::PublishSome => self.publish_some().await,
            Step::EditStored => self.edit_stored().await,
            Step::Delete => self.delete().await,
            Step::Feed => self.feed().await,
            Step::Repeat => self.repeat().await,
            // A killed publisher holds its lease on Kafka for 20 seconds.
            Step::KillPublisher if is_local => self.kill_publisher().await,
            Step::Snapshot => self.snapshot().await,
            Step::KillSnapshot => {
                let job = self.site.data.snapshot().into_future();
                kill(self.random.below(16), job).await;
            }
            Step::Trim => self.trim(),
            Step::Expire => self.expire().await,
            Step::Recreate => self.recreate().await,
            Step::AddPartition if !is_local => self.site.add_partitions(1),
            Step::LoseBodies => self.lose_bodies(),
            Step::DamagePatches => self.damage_patches(),
            Step::LoseCache => self.lose_cache(),
            // Only the store knows that a Kafka topic was recreated.
            Step::LoseStore if is_local || is_whole => self.lose_store().await,
            Step::Redrive => self.redrive().await,
            // In several partitions, dated records would come before the others.
            Step::GoOffline if is_local && is_whole => self.go_offline().await,
            Step::ArchiveDirectory if is_local => self.archive_directory(),
            Step::RestoreDirectory if is_local => self.restore_directory(false).await,
            Step::RestoreOverDirectory if is_local => self.restore_directory(true).await,
            Step::MoveDirectory if is_local => self.move_directory(),
            Step::Consume if is_handler => self.handle().await,
            Step::Consume => self.consume(false).await,
            Step::WrongOption if is_intact => self.run_with_wrong_option().await,
            Step::Follow if is_intact => self.follow().await,
            Step::Replay => self.consume(true).await,
            Step::Interrupt if is_handler => self.kill_handler().await,
            Step::Interrupt => self.interrupt().await,
            Step::Verify if self.has_layer("c.gpkg") => drop(self.verify().await),
            Step::Repair if has_copy && self.oracle.can_be_copied() => self.repair().await,
            Step::ChangeAreas => {
                self.oracle.change_areas(&mut self.random);
                self.oracle.change_filter();
            }
            Step::ChangeClipping => self.oracle.is_clipping ^= true,
            Step::LoseCopy => self.lose_copy(),
            Step::BackUp if has_copy => self.back_up(),
            Step::Restore if self.site.path("backup").exists() => self.restore(),
            Step::KillAndRestore if is_intact => self.kill_and_restore().await,
            _ => drop(self.story.pop()),
        }
        if self.is_unrelated(&self.oracle.copy) {
            self.tell("another dataset gets a new sink".into());
            self.lose_copy();
        }
    }

    /// Takes `count` random steps, and then checks that the copy can be healed.
    pub(super) async fn run(&mut self, count: usize) {
        let weighted: &[_] = match self.subject {
            HistorySubject::Copy => &STEPS,
            HistorySubject::Handler => &HANDLER_STEPS,
        };
        let steps = weighted
            .iter()
            .flat_map(|(step, times)| vec![*step; *times]);
        let steps: Vec<Step> = steps.collect();
        self.take(Step::PublishAll).await;
        for _ in 0..count {
            let step = pick(&mut self.random, &steps);
            self.take(step).await;
        }
        self.take(Step::Consume).await;
        if !self.oracle.data.is_whole {
            self.take(Step::PublishAll).await;
            self.take(Step::Consume).await;
        }
        if !self.oracle.can_be_copied() {
            // A change that its version hides replaces no lost body.
            self.publish_all_with(false).await;
            self.take(Step::Consume).await;
        }
        match self.subject {
            HistorySubject::Copy => assert!(self.verify().await),
            HistorySubject::Handler => self.assert_handler_is_done().await,
        }
    }
}
