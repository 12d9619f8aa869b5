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
use geoclaim_shard::plumbing::{
    DeleteLimit, DeleteRule, FEW_FEATURES, FeatureCounts, Turnover, WriterEntry,
};
use parking_lot::Mutex;

use super::{
    PublishJob,
    changes::{FilterKind, StateFilter},
    columns::TopicColumns,
    deletions::{BATCH, DeletionTally, delete_missing, delete_named},
    source_check::{PropertyNames, check_database},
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
    /// Names of the database that the topic is of, and of that of the input.
    databases: [Option<String>; 2],
    /// `None` for a table, which has a name of its own as the writer.
    survey: Option<Mutex<PropertyNames>>,
    /// Ids of the rejected rows, as far as they are known. Their features stay as they are.
    rejected_ids: OnceLock<Vec<String>>,
    /// The deletions that the caller has named.
    named: Vec<(String, EventMetadata)>,
    /// Whether the store has a list of the features of the topic.
    has_list: AtomicBool,
    /// Whether a follower has left deletions waiting.
    has_hold: AtomicBool,
    /// Is set if the input is refused.
    refusal: OnceLock<Fault>,
}

impl WholeInput {
    pub(super) fn new(
        job: &PublishJob,
        topic: &Arc<OpenTopic>,
        entry: &WriterEntry,
        columns: &TopicColumns,
        filter: Arc<StateFilter>,
    ) -> Self {
        let mut lacking = entry.common_columns.clone();
        lacking.retain(|_| !job.allows_schema_change);
        let survey = PropertyNames {
            lacking,
            common: None,
        };
        Self {
            databases: [entry.database.clone(), job.database_name.clone()],
            survey: job.table_name.is_none().then(|| Mutex::new(survey)),
            rejected_ids: OnceLock::new(),
            filter,
            topic: Arc::clone(topic),
            columns: columns.clone(),
            limit: job.delete_limit,
            named: job.deleted.clone(),
            has_list: AtomicBool::new(false),
            has_hold: AtomicBool::new(false),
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

        let findings = self.filter.findings().await;
        let lost_geometries = findings.lost_geometries;
        let missing_pages = notes.missing_pages(report.repeated_ids);
        if let Some(id) = findings.ambiguous_id {
            let cause = format!("it has different features with the id {id:?}");
            let hint = "choose ids that are unique, or give versions that decide between them";
            return Ok(Some(refused(&cause, hint).about(Setting::IdRule)));
        }

        let limit = self.limit;
        let rule = DeleteRule::new(limit, self.columns.has_types());
        let ([all, counted], examples) = self.count_missing(rule).await?;
        let changed = self.filter.counts().map_or(0, |counts| counts.changed);
        let names = self.databases.each_ref().map(Option::as_deref);
        if let Err(refusal) = check_database(names, changed + all.missing, all.existing, limit) {
            return Ok(Some(refusal));
        }
        if let Some(column) = self
            .lacking_column()
            .filter(|_| all.existing > FEW_FEATURES)
        {
            let cause = format!("it lacks the column {column:?}, which each published feature has");
            let hint = "check that it is the right input, or allow this";
            return Ok(Some(refused(&cause, hint).about(Setting::SchemaChange)));
        }

        let FeatureCounts { existing, missing } = counted;
        let added = match rule {
            DeleteRule::Table => findings.new_geometries,
            DeleteRule::Plain(_) => findings.new_features,
        };
        let turnover = Turnover::new(existing, missing + lost_geometries, added);
        if rule.allows(turnover) {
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
            "it lacks {}, and the limit is {rule}",
            losses.join(", and ")
        );
        Ok(Some(
            if report.read == 0 && rule == DeleteRule::Plain(DeleteLimit::Standard) {
                without_features()
            } else if let Some(pages) = missing_pages {
                refused(&pages, "name all pages in one command")
            } else if self.has_unknown_ids(report) {
                refused(
                    &format!("without the features that have errors, {cause}"),
                    "correct the errors, then publish again",
                )
            } else {
                let hint = rule.key_advice(turnover);
                refused(
                    &cause,
                    hint.unwrap_or("check that it is whole, or raise the limit"),
                )
                .about(Setting::MaxDelete)
            },
        ))
    }

    /// Returns a public column that each published feature had, and that no feature of the input has.
    fn lacking_column(&self) -> Option<String> {
        let survey = self.survey.as_ref()?.lock();
        // An empty input has no columns to compare.
        survey.common.as_ref()?;
        let choice = self.columns.ledger.choice(false);
        survey.lacking.iter().find(|name| choice.has(name)).cloned()
    }

    fn rejected_ids(&self) -> &[String] {
        self.rejected_ids.get().map_or(&[], Vec::as_slice)
    }

    /// Returns whether the input has features that were not published, and that could be any of the missing ones.
    fn has_unknown_ids(&self, report: &PublishReport) -> bool {
        report.failed + report.rejected > self.rejected_ids().len() as u64
    }

    /// Returns the numbers of all features and of those that count for a rule, and the ids of some missing ones.
    async fn count_missing(
        &self,
        rule: DeleteRule,
    ) -> Result<([FeatureCounts; 2], Vec<String>), Fault> {
        let topic = &*self.topic;
        // A topic that is plain, or was so once, can have features that only this list knows.
        let listed_ids = read_feature_list(&topic.store, topic.connection.topic_name()).await?;
        self.has_list
            .store(!listed_ids.is_empty(), Ordering::Relaxed);
        let named_ids: BTreeSet<_> = self.named.iter().map(|(id, _)| id.clone()).collect();

        let rejected_ids = self.rejected_ids().to_vec();

        let counting = self.filter.with_features(move |features, _| {
            listed_ids.iter().try_for_each(|id| features.assume(id))?;
            rejected_ids
                .iter()
                .try_for_each(|id| features.keep(id).map(drop))?;
            let [mut all, mut counted] = [features.counts(), features.counts_for(rule)];
            // The caller wants these to go.
            for id in &named_ids {
                let named = features.peek(id)?;
                all.missing -= u64::from(named.is_missing());
                counted.missing -= u64::from(named.is_missing() && rule.counts(named.has_geometry));
            }
            let mut examples = Vec::new();
            if counted.missing > 0 {
                examples = features.missing(0, NAMED)?.0;
                examples.truncate(NAMED);
            }
            Ok(([all, counted], examples))
        });
        counting.await
    }

    /// Lets the file of the writer, which has this `entry`, describe an accepted input.
    async fn store_source(&self, entry: WriterEntry) -> Result<(), Fault> {
        self.has_hold.store(entry.held.is_some(), Ordering::Relaxed);
        let common = self
            .survey
            .as_ref()
            .and_then(|survey| survey.lock().common.take());
        let change = |entry: &mut WriterEntry| {
            entry.common_columns = common.iter().flatten().cloned().collect();
            if let [_, Some(name)] = &self.databases {
                entry.database = Some(name.clone());
            }
        };
        let mut changed = entry.clone();
        change(&mut changed);
        if changed != entry {
            self.topic.topic_writer.file.update(change).await?;
        }
        Ok(())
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
        check_whole(report, self.has_unknown_ids(report), missing_pages)?;
        // An empty input would delete everything. A limit shows that the caller has considered that, and a
        // database is believed.
        if report.read == 0 && self.limit == DeleteLimit::default() && !self.columns.has_types() {
            return Err(without_features());
        }

        let counting = self.filter.with_features(move |features, _| {
            named_ids
                .iter()
                .try_for_each(|id| features.meet(id, None).map(drop))?;
            Ok(features.counts().missing)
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
        if self.has_hold.load(Ordering::Relaxed) {
            topic
                .topic_writer
                .file
                .update(|entry| entry.held = None)
                .await?;
        }

        // In a plain topic, the next whole input needs the list. A state takes its place.
        let has_list = self.has_list.load(Ordering::Relaxed);
        let listed_ids = match &self.filter.kind {
            FilterKind::PlainWhole { sent_ids } => {
                sent_ids.lock().extend(self.rejected_ids().iter().cloned());
                std::mem::take(&mut *sent_ids.lock())
            }
            _ if has_list && report.rejected == 0 && !topic.is_dry_run => Default::default(),
            _ => return Ok(()),
        };
        write_feature_list(&topic.store, topic.connection.topic_name(), &listed_ids).await
    }
}

#[async_trait]
impl InputJudge for WholeInput {
    fn note_properties(&self, properties: &[u8]) {
        if let Some(survey) = &self.survey {
            survey.lock().add(properties);
        }
    }

    async fn accepts(
        &self,
        report: PublishReport,
        notes: &InputNotes,
        rejected_ids: Vec<String>,
    ) -> Result<bool, Fault> {
        self.rejected_ids.get_or_init(|| rejected_ids);
        if let Some(refusal) = self.find_refusal(&report, notes).await? {
            // The missing features can be those of a writer that has come first.
            self.topic.topic_writer.check().await?;
            self.refusal.get_or_init(|| refusal);
            return Ok(false);
        }
        // Enter the writer only after the input is accepted. Otherwise a mistaken run could claim a topic whose
        // real writer has no name there yet.
        let has_features = report.read > report.rejected + report.failed;
        let is_believed = self.columns.has_types() || self.limit != DeleteLimit::default();
        let is_empty = report.read == 0 && !report.is_incomplete() && is_believed;
        if (has_features || is_empty) && !self.topic.is_dry_run {
            let entry = self.topic.topic_writer.enter().await?;
            self.columns.store().await?;
            self.store_source(entry).await?;
        }
        Ok(true)
    }
}

/// Checks that a run has published a whole dataset, so that all other features are missing.
fn check_whole(
    report: &PublishReport,
    has_unknown_ids: bool,
    missing_pages: Option<String>,
) -> Result<(), Fault> {
    if report.interrupted {
        return Err(cannot_delete(message!(
            "the run was stopped; hint: publish again"
        )));
    }
    if has_unknown_ids {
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
