//! Keeps the [note](GroupNote) of a group up to date, for a sink that cannot be compared with the state.

use std::time::Duration;

use geoclaim_common::{Fault, FaultKind, telemetry};

use super::note::{GroupNote, GroupOffsets};
use crate::{
    Connection, Notice,
    notice::NoticeList,
    state::CurrentState,
    stream::{copy::CopyContext, order::GroupPast},
    topics::blocking,
};

/// Time for which the first batch waits for its note.
const NOTING_TIME: Duration = Duration::from_secs(5);

/// How far a group has come, also after Kafka has deleted its offsets.
#[derive(Debug)]
pub(crate) struct GroupTrail {
    connection: Connection,
    group: String,
    /// `None` before the first run.
    note: Option<GroupNote>,
    /// First offsets of the log at the start of the run, until its first batch.
    unnoted_log: Option<GroupOffsets>,
    /// Receives the first refusal of the store.
    notices: Option<NoticeList>,
}

impl GroupTrail {
    pub(crate) fn new(connection: Connection, group: &str) -> Self {
        Self {
            connection,
            group: group.to_owned(),
            note: None,
            unnoted_log: None,
            notices: None,
        }
    }

    /// Begins a run of `changes`. Refuses a group that cannot continue.
    pub(super) async fn begin_changes(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        let note = GroupNote::open(context, &self.group, now).await?;
        self.begin(note, now).await;
        Ok(())
    }

    /// Begins a run with any other sink. Its areas may change.
    pub(crate) async fn begin_sink(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        if self.note.is_none() {
            self.notices = Some(context.notices.clone());
        }
        let note = GroupNote::of_sink(context, &self.group, now).await?;
        self.begin(note, now).await;
        // Such a sink notes its first batch in advance, and an empty topic has none.
        self.unnoted_log
            .take_if(|_| now.span.ends().values().all(|end| *end == 0));
        Ok(())
    }

    async fn begin(&mut self, note: GroupNote, now: &CurrentState) {
        self.note = Some(note);
        self.note_offsets().await;
        self.unnoted_log = self.can_expire().then(|| now.span.starts());
    }

    /// Returns whether the topic deletes the offsets of an idle group, which then looks new. Kafka does.
    fn can_expire(&self) -> bool {
        #[cfg(feature = "kafka")]
        return self.connection.place().kafka().is_some();
        #[cfg(not(feature = "kafka"))]
        false
    }

    fn report(&mut self, action: &'static str, noted: Result<(), Fault>) {
        let Err(fault) = noted else { return };
        match self
            .notices
            .take_if(|_| fault.kind != FaultKind::Unavailable)
        {
            Some(notices) => notices.give(Notice::UnnotedGroup {
                cause: fault.one_line(),
            }),
            None => telemetry::minor_failure(action, &fault),
        }
    }

    /// Notes the offsets of the group in the store, where they do not expire.
    pub(crate) async fn note_offsets(&mut self) {
        if !self.can_expire() || self.note.is_none() {
            return;
        }
        let noted = match (self.group_offsets().await, &mut self.note) {
            (Ok(offsets), Some(note)) => note.keep(offsets).await,
            (offsets, _) => offsets.map(drop),
        };
        self.report("note the offsets of the group", noted);
    }

    /// Notes in the store that the sink gets features. A run that is killed before the group has offsets
    /// leaves no other trace of that.
    pub(crate) async fn note_batch(&mut self) {
        let Some((log, note)) = self.unnoted_log.take().zip(self.note.as_mut()) else {
            return;
        };
        let noted = tokio::time::timeout(NOTING_TIME, note.keep_first_batch(log)).await;
        let late = |_| Err(Fault::unavailable("the store has not answered in time"));
        self.report(
            "note the first batch of the group",
            noted.unwrap_or_else(late),
        );
    }

    /// Notes that the sink has features whose deletions are forgotten. Returns whether later runs know it.
    pub(crate) async fn note_loss(&mut self) -> bool {
        if let Some(note) = &mut self.note {
            let noted = note.keep_loss().await;
            self.report("note the missed deletions of the group", noted);
        }
        self.has_loss()
    }

    pub(crate) fn past(&self) -> GroupPast {
        self.note.as_ref().map(GroupNote::past).unwrap_or_default()
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.note
            .as_ref()
            .is_some_and(|note| note.has_missed_deletions)
    }

    /// Returns the offsets that the group has had, if it has had any that can expire.
    pub(crate) fn noted_offsets(&self) -> Option<&GroupOffsets> {
        self.note.as_ref()?.offsets()
    }

    /// For a group without offsets, returns whether the state has forgotten a deletion after those in its note.
    pub(crate) fn lacks_forgotten(&self, now: &CurrentState) -> bool {
        let note = self.note.as_ref().filter(|_| self.can_expire());
        note.is_some_and(|note| note.lacks_forgotten(now))
    }

    pub(crate) async fn group_offsets(&self) -> Result<GroupOffsets, Fault> {
        let (connection, group) = (self.connection.clone(), self.group.clone());
        let read = move || {
            connection
                .place()
                .positions(connection.topic_name(), &group)?()
        };
        let positions = blocking(read).await?.into_iter();
        Ok(positions
            .map(|(id, at)| (id, at.next - at.missed))
            .collect())
    }
}
