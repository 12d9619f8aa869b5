//! A whole input: is judged before anything of it is sent, and then deletes the features that it lacks.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use geoclaim_common::{Fault, Setting, ToMessage};
use geoclaim_producer::{
    EventMetadata, PublishReport,
    history::{forget_deleted, read_feature_list, write_feature_list},
    publish::InputJudge,
    read::InputNotes,
};
use geoclaim_shard::plumbing::{DeleteLimit, is_within_limit};

use super::{
    PublishJob,
    changes::{FilterKind, StateFilter},
    columns::TopicColumns,
    deletions::{BATCH, DeletionTally, delete_missing, delete_named},
    topic::OpenTopic,
};

/// Number of missing features that a refusal names.
const NAMED: usize = 3;

/// Input of a job that deletes missing features.
pub(super) struct WholeInput {
    pub(super) filter: Arc<StateFilter>,
    topic: Arc<OpenTopic>,
    columns: TopicColumns,
    limit: DeleteLimit,
    /// The deletions that the caller has named.
    named: Vec<(String, EventMetadata)>,
    /// Whether the store has a list of the features of the topic.
    has_list: AtomicBool,
    /// Is set if the input is refused.
    refusal: OnceLock<Fault>,
}

impl WholeInput {
    pub(super) fn new(
        job: &PublishJob,
        topic: &Arc<OpenTopic>,
        columns: &TopicColumns,
        filter: Arc<StateFilter>,
    ) -> Self {
        Self {
            filter,
            topic: Arc::clone(topic),
            columns: columns.clone(),
            limit: job.delete_limit,
            named: job.deleted.clone(),
            has_list: AtomicBool::new(false),
            refusal: OnceLock::new(),
        }
    }

    /// Returns why the input may not be sent, if so.
    async fn find_refusal(
        &self,
        report: &PublishReport,
        notes: &InputNotes,
    ) -> Result<Option<Fault>, Fault> {
        let refused = |cause: &str, hint: &str| {
            Fault::malformed(message!(
                "cannot publish the input: {cause}; nothing was sent; hint: {hint}"
            ))
        };
        if let Some(problem) = self.columns.ledger.refusal() {
            let refusal = message!("cannot publish {problem}").with_nothing_sent();
            return Ok(Some(Fault::malformed(refusal)));
        }

        let (lost_geometries, ambiguous_id) = self.filter.doubts().await;
        let missing_pages = notes.missing_pages(report.repeated_ids);
        if let Some(id) = ambiguous_id {
            let cause = format!("it has different features with the id {id:?}");
            let hint = "choose ids that are unique, or give versions that decide between them";
            return Ok(Some(refused(&cause, hint).about(Setting::IdRule)));
        }

        let (missing, existing, examples) = self.count_missing().await?;
        let limit = self.limit;
        if is_within_limit(limit, missing + lost_geometries, existing) {
            return Ok(None);
        }

        let mut losses = Vec::new();
        if missing > 0 {
            losses.push(format!(
                "{missing} of {existing} features, such as {examples:?}"
            ));
        }
        if lost_geometries > 0 {
            losses.push(format!(
                "the geometries of {lost_geometries} of {existing} features"
            ));
        }
        let cause = format!(
            "it lacks {}, and the limit is {limit}",
            losses.join(", and ")
        );
        Ok(Some(
            if report.read == 0 && limit == DeleteLimit::default() {
                without_features()
            } else if let Some(pages) = missing_pages {
                refused(&pages, "name all pages in one command")
            } else if report.is_incomplete() {
                refused(
                    &format!("without the features that have errors, {cause}"),
                    "correct the errors, then publish again",
                )
            } else {
                refused(&cause, "check that it is whole, or raise the limit")
                    .about(Setting::MaxDelete)
            },
        ))
    }

    /// Returns how many features the input lacks, how many the topic has, and the ids of some missing ones.
    async fn count_missing(&self) -> Result<(u64, u64, Vec<String>), Fault> {
        let topic = &*self.topic;
        // A topic that is plain, or was so once, can have features that only this list knows.
        let listed_ids = read_feature_list(&topic.store, topic.connection.topic_name()).await?;
        self.has_list
            .store(!listed_ids.is_empty(), Ordering::Relaxed);
        let named_ids: BTreeSet<_> = self.named.iter().map(|(id, _)| id.clone()).collect();

        let counting = self.filter.with_features(move |features, _| {
            listed_ids.iter().try_for_each(|id| features.assume(id))?;
            let (mut missing, existing) = features.count_missing();
            // The caller wants these to go.
            for id in &named_ids {
                missing -= u64::from(features.peek(id)?.is_missing());
            }
            let mut examples = Vec::new();
            if missing > 0 {
                examples = features.missing(0, NAMED)?.0;
                examples.truncate(NAMED);
            }
            Ok((missing, existing, examples))
        });
        counting.await
    }

    /// Publishes the deletions after the run with this report: the named ones, and then those of the features
    /// that the input has not had. Returns the refusal of the input instead, if there is one.
    pub(super) async fn publish_deletions(
        &self,
        report: &PublishReport,
        missing_pages: Option<String>,
        tally: &DeletionTally,
    ) -> Result<(), Fault> {
        if let Some(refusal) = self.refusal.get() {
            return Err(refusal.clone());
        }
        let topic = &*self.topic;
        // First, so that the features are not also missing.
        let named_ids = delete_named(topic, &self.named, tally).await?;
        check_whole(report, missing_pages)?;
        // An empty input would delete everything. A limit shows that the caller has considered that. With the
        // default one, an empty table has passed the judgement only if the topic is empty too.
        if report.read == 0 && self.limit == DeleteLimit::default() && !self.columns.has_types() {
            return Err(without_features());
        }

        let counting = self.filter.with_features(move |features, _| {
            named_ids
                .iter()
                .try_for_each(|id| features.meet(id, None).map(drop))?;
            Ok(features.count_missing().0)
        });
        // The missing ids come in batches, beginning at the cursor 0.
        let mut next = (counting.await? > 0).then_some(0);
        if next.is_some() && !topic.is_dry_run {
            // The topic may have been handed over while the input was sent.
            topic.topic_writer.enter().await?;
        }
        while let Some(cursor) = next {
            let (ids, next_cursor) = self
                .filter
                .with_features(move |features, _| features.missing(cursor, BATCH))
                .await?;
            next = next_cursor;
            if topic.is_plain {
                forget_deleted(&topic.store, &ids).await?;
            }
            delete_missing(topic, ids, tally).await?;
        }

        // In a plain topic, the next whole input needs the list. A state takes its place.
        let listed_ids = match &self.filter.kind {
            FilterKind::PlainWhole { sent_ids } => std::mem::take(&mut *sent_ids.lock()),
            _ if self.has_list.load(Ordering::Relaxed) && !topic.is_dry_run => Default::default(),
            _ => return Ok(()),
        };
        write_feature_list(&topic.store, topic.connection.topic_name(), &listed_ids).await
    }
}

#[async_trait]
impl InputJudge for WholeInput {
    async fn accepts(&self, report: PublishReport, notes: &InputNotes) -> Result<bool, Fault> {
        if let Some(refusal) = self.find_refusal(&report, notes).await? {
            // The missing features can be those of a writer that has come first.
            self.topic.topic_writer.check().await?;
            self.refusal.get_or_init(|| refusal);
            return Ok(false);
        }
        // Enter the writer only after the input is accepted. Otherwise a mistaken run could claim a topic whose
        // real writer has no name there yet.
        let has_features = report.read > report.rejected + report.failed;
        let is_empty_table =
            report.read == 0 && !report.is_incomplete() && self.columns.has_types();
        if (has_features || is_empty_table) && !self.topic.is_dry_run {
            self.topic.topic_writer.enter().await?;
            self.columns.store().await?;
        }
        Ok(true)
    }
}

/// Checks that a run has published a whole dataset, so that all other features are missing.
fn check_whole(report: &PublishReport, missing_pages: Option<String>) -> Result<(), Fault> {
    if report.interrupted {
        return Err(cannot_delete(message!(
            "the run was stopped; hint: publish again"
        )));
    }
    if report.is_incomplete() {
        return Err(cannot_delete(message!(
            "not all features were published; hint: correct the errors, then publish again"
        )));
    }
    if let Some(cause) = missing_pages {
        return Err(cannot_delete(message!(
            "{cause}; hint: name all pages in one command"
        )));
    }
    Ok(())
}

fn without_features() -> Fault {
    let why = message!(
        "the input has no features; hint: if that can be right, set a limit such as 100%, or name the ids to delete"
    );
    cannot_delete(why)
        .about(Setting::MaxDelete)
        .about(Setting::Delete)
}

fn cannot_delete(why: impl ToMessage) -> Fault {
    Fault::malformed(message!("cannot delete missing features: {why}"))
}
