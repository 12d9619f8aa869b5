//! The release that a push would make: all its tables, examined one after the other. Writes nothing.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use geoclaim_common::{Fault, columns::ColumnChoice, values::Spelling};
use geoclaim_shard::plumbing::{CurrentState, NoticeList, Worker, WriterFile};

use super::{
    column_changes::warning_of_older_releases,
    credentials,
    metadata::SourceDescription,
    notes::sameness,
    release::{ColumnRequest, ReleaseDraft},
    renamed_tables::Renamings,
    table::{ExaminedTable, Predecessor, StagedInput},
    withhold,
};
use crate::{
    Notice, Source,
    base::selection::in_table,
    push::{
        PushJob, Pushed,
        guards::{
            limits::Guards,
            refusals::{OF_INPUT, Refusals},
        },
        input::tables::InputTable,
        schema::{
            earlier_rules::recall_withheld, exported::complete_description, ids::check_successor,
        },
    },
    release::{DatasetRules, PrefetchPlan, Prefetcher, Release, ReleaseFiles, ReleasedTable},
};

/// Number of rows from which a table probably needs its index while it is read, to leave out the unchanged ones.
const FILTERED_ROWS: u64 = 10_000;

/// What a push has gathered from the tables of its input so far.
struct DraftProgress<'a> {
    before: &'a Predecessor,
    draft: ReleaseDraft,
    /// The metadata of the source of each table.
    descriptions: Vec<SourceDescription>,
    /// Whether all these tables were exported by geoclaim.
    are_exports: bool,
    renamings: Renamings<'a>,
    prefetcher: Prefetcher,
    read_faults: Refusals,
}

/// Returns the metadata of a table's source. An export gets what its format has lost from the release before.
fn description_of(
    staged: &StagedInput,
    name: &str,
    before: &Predecessor,
    worker: &Worker,
) -> Result<SourceDescription, Fault> {
    let mut source = SourceDescription::of(&staged.facts, &staged.table.rules);
    if let Some(earlier) = before.table(name)
        && staged.facts.is_export()
        // A GeoPackage has all descriptions.
        && staged.facts.sources[0].spelling != Spelling::Layer
        && before.release.as_ref().is_some_and(|latest| latest.rules.describes)
    {
        complete_description(&mut source.description, earlier, &before.files, worker)?;
    }
    Ok(source)
}

/// Names the metadata that the sources have, for a release that leaves it out.
fn report_unreleased_metadata(sources: &[SourceDescription], notices: &NoticeList) {
    let offered: BTreeSet<_> = sources
        .iter()
        .flat_map(|source| source.description.kinds())
        .collect();
    if !offered.is_empty() {
        let kinds = offered.into_iter().map(str::to_owned).collect();
        notices.give(Notice::Undescribed { kinds });
    }
}

/// Returns whether a table of a draft differs from the one in the release before.
fn differs(table: &ReleasedTable, draft: &ReleaseDraft, before: Option<&Release>) -> bool {
    let Some(old) = before.and_then(|release| release.table(&table.name)) else {
        return true;
    };
    table.counts.sum() > 0
        || !old.describes(table, draft.rules.describes)
        || old.description != table.description
}

impl PushJob {
    /// Reads the input, compares it with the release `before`, and applies the guards. Returns the
    /// draft of the next release; a refusal by the guards is recorded in it, and is no error.
    pub(crate) async fn examine(
        self: &Arc<Self>,
        files: &ReleaseFiles,
        before: Option<&Release>,
        notices: &NoticeList,
    ) -> Result<ReleaseDraft, Fault> {
        self.check_parent(before)?;
        let dataset = self.connection.topic_name();
        match before {
            Some(latest) => {
                tracing::info!(dataset, release = latest.number, "found the latest release")
            }
            None => tracing::info!(dataset, "found no release"),
        }
        self.download_urls(None).await?;
        self.keep_sources();

        let topic_location = self.connection.place();
        let mut topic = None;
        // Before the first release, the input is compared with what the topic has already.
        if before.is_none()
            && !topic_location.is_nowhere()
            && topic_location.has_topic(dataset).await?
        {
            topic = Some(
                CurrentState::find(&self.connection, &files.0.store)
                    .await?
                    .compare_with_log()
                    .await?,
            );
        }
        let mut topic_columns = ColumnChoice::default();
        if before.is_none() && !topic_location.is_nowhere() {
            topic_columns = WriterFile::new(&files.0.store, dataset)
                .read()
                .await?
                .columns;
        }
        let mut before = Predecessor {
            topic_columns,
            files: files.clone(),
            release: before.cloned(),
            topic,
            is_damaged: false,
        };
        let warnings = match &mut before.release {
            Some(latest) => recall_withheld(&before.files, latest).await?,
            None => Vec::new(),
        };

        let job = Arc::clone(self);
        let notices = notices.clone();
        Worker::run(&self.progress, move |worker| {
            let mut draft = job.read_draft(&mut before, &notices, worker)?;
            // The rules now include all that older releases withhold, so no later push reads those.
            draft.rules.is_cumulative = true;
            // Only a new release can record that these warnings were given.
            draft.is_due |= !warnings.is_empty();
            for warning in warnings {
                notices.give(warning);
            }
            job.apply_guards(&mut draft, &before, &notices, worker)?;
            Ok(draft)
        })
        .await
    }

    /// Reads and compares the tables of a rollback, of a push of changes, or of a whole input.
    fn read_draft(
        &self,
        before: &mut Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let mut draft = match (self.restored, &before.release) {
            (Some(number), _) => {
                tracing::info!(release = number, "reading the release to restore");
                self.restore_all(number, before, notices, worker)?
            }
            (None, Some(latest)) if self.changes.is_some() => self
                .read_changes(latest, before, notices, worker)
                .map_err(|fault| self.with_advice_for_damage(fault))?,
            (None, _) => self.read_whole_input(before, notices, worker)?,
        };
        for ExaminedTable { table, .. } in &draft.tables {
            tracing::info!(
                table = table.logged_name(),
                added = table.counts.added,
                changed = table.counts.changed,
                deleted = table.counts.deleted,
                "compared with the latest release"
            );
        }

        credentials::remove_stored(
            &mut draft.tables,
            &mut draft.about,
            &draft.rules,
            before,
            notices,
            worker,
        )?;

        // A limit may also name a table that only the release before has.
        let mut names = before
            .release
            .as_ref()
            .map(Release::names)
            .unwrap_or_default();
        names.extend(
            draft
                .tables
                .iter()
                .map(|examined| examined.table.name.clone()),
        );
        self.guards.check_tables(names)?;
        Ok(draft)
    }

    /// Records in a draft why it is refused, or else gives the notices about the columns that it
    /// releases and withholds.
    fn apply_guards(
        &self,
        draft: &mut ReleaseDraft,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let Some(latest) = &before.release else {
            let refusal = worker.wait(withhold::refusal_by_neighbours(
                draft,
                &before.files.0.store,
            ))?;
            draft.refusal = refusal.or_else(|| self.refusal(draft));
            return Ok(());
        };

        draft.record_lost_tables(latest);
        if let Some(refusal) = withhold::check(draft, latest)
            .err()
            .or_else(|| self.refusal(draft))
        {
            draft.refusal = Some(draft.with_column_advice(refusal, latest));
            return Ok(());
        }

        draft.report_column_changes(latest, notices);
        let next = draft.outline(latest);
        if let Some(warning) =
            worker.wait(warning_of_older_releases(&next, latest, &before.files))?
        {
            notices.give(warning);
        }
        Ok(())
    }

    /// Reads each table of a whole input, compares it with the release before, and describes it.
    /// The faults in the data of several tables are reported together.
    fn read_whole_input(
        &self,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let release = before.release.as_ref();
        let mut rules = release
            .map(|latest| latest.rules.clone())
            .unwrap_or_default();
        self.descriptions.apply_to(&mut rules);
        let (inputs, set) = self.input_tables(release, &mut rules, notices)?;

        let input_names: Vec<_> = inputs.iter().map(|input| &input.name).collect();
        let plans = inputs.iter().map(|input| {
            before
                .table(&input.name)
                .map(PrefetchPlan::of_comparison)
                .unwrap_or_default()
        });
        let mut progress = DraftProgress {
            before,
            draft: ReleaseDraft::default(),
            descriptions: Vec::new(),
            are_exports: true,
            renamings: Renamings::new(before, &input_names),
            prefetcher: Prefetcher::of_possible(&before.files, plans.collect()),
            read_faults: Refusals::default(),
        };
        for (index, input) in inputs.into_iter().enumerate() {
            if self
                .add_table(index, input, &rules, &mut progress, notices, worker)?
                .is_break()
            {
                break;
            }
        }

        let mut draft = progress.draft;
        progress.read_faults.check(OF_INPUT)?;
        let names = progress.renamings.finish(draft.tables.is_empty())?;
        if !names.is_empty() {
            notices.give(Notice::OtherTables { names });
        }
        set.check_unchanged()?;

        // An export names no database schema, so the remembered one stays for later pushes.
        if progress.are_exports {
            rules.schema = release.and_then(|latest| latest.rules.schema.clone());
        }
        draft.rules = rules;
        draft.describe(&progress.descriptions, release, notices)?;
        if draft.rules.describes {
            credentials::warn_of_sources(&draft.tables, progress.descriptions, before, notices);
        } else {
            report_unreleased_metadata(&progress.descriptions, notices);
        }
        Ok(draft)
    }

    /// Reads and compares the table with this index in the input, and adds it or its fault to
    /// `progress`. Returns `Break` if the other tables are not worth reading.
    fn add_table(
        &self,
        index: usize,
        input: InputTable,
        rules: &DatasetRules,
        progress: &mut DraftProgress<'_>,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ControlFlow<()>, Fault> {
        let DraftProgress {
            before,
            draft,
            renamings,
            prefetcher,
            read_faults,
            ..
        } = progress;
        let name = input.name.clone();
        let mut request = ColumnRequest::of(&input);
        let is_rename_candidate = input.is_rename_candidate;
        let has_default_ids = input.id_rule.is_none()
            && input.general_id_rule.is_none()
            && before
                .release
                .as_ref()
                .is_some_and(|latest| latest.rules_of(&name).is_none());
        let is_piped = input.sources.iter().any(Source::is_pipe);
        let earlier = before.table(&name);
        // A large table needs its index while it is read, to leave out the unchanged rows.
        if earlier.is_some_and(|earlier| earlier.tally.features >= FILTERED_ROWS) {
            worker.wait(prefetcher.reach(index))?;
        }

        let (mut staged, ids) = match self.read(input, rules, before, notices, worker) {
            Ok(read) => read,
            // No one has asked for this table, so its fault counts only if it can be a lost one.
            Err(fault) if is_rename_candidate => {
                let fault = in_table(&name, fault);
                renamings.skip(name, fault);
                return Ok(ControlFlow::Continue(()));
            }
            Err(fault) => return Ok(read_faults.add_read_fault(&name, fault)),
        };
        if is_rename_candidate && !renamings.match_lost_table(self, &staged, worker)? {
            return Ok(ControlFlow::Continue(()));
        }

        let columns = staged.facts.columns.undecided();
        if !columns.is_empty() {
            let table = name.clone();
            let public = staged.table.column_names();
            notices.give(Notice::UndecidedColumns {
                table,
                columns,
                public,
            });
        }
        request.add_facts(&staged.facts);
        draft.requests.insert(name.clone(), request);
        let mut id_check = ids.check_key(&staged.table, &staged.facts, notices);
        if has_default_ids && !is_rename_candidate {
            id_check = id_check.and_then(|()| check_successor(&staged.table, &renamings.lost));
        }
        progress.are_exports &= staged.facts.is_export();
        progress
            .descriptions
            .push(description_of(&staged, &name, before, worker)?);
        let notes = std::mem::take(&mut staged.notes);

        // A small table that has not changed needs no index.
        if earlier.is_some_and(|earlier| earlier.tally != staged.rows.tally) {
            worker.wait(prefetcher.reach(index))?;
        }
        let examined = self.examine_table(staged, rules.describes, before, worker);
        let same = sameness(examined.as_ref().ok(), earlier, &notes)?;
        self.give_input_notes(&name, &notes, same, notices);
        draft.notes.extend(notes);
        let examined = match examined {
            Ok(examined) => examined,
            Err(fault) => return Ok(read_faults.add_read_fault(&name, fault)),
        };

        if let Err(fault) = id_check.and_then(|()| ids.check_source(&examined.table, earlier)) {
            draft.refused_ids.add(&name, fault);
        }
        let deleted = examined.table.counts.deleted;
        // A pipe that ends early looks like a smaller table.
        if is_piped && deleted > 0 {
            notices.give(Notice::PipedDeletion { deleted });
        }
        draft.tables.push(examined);
        Ok(ControlFlow::Continue(()))
    }

    /// Returns one error with all violations of the guards in a draft; `None` if it has none.
    fn refusal(&self, draft: &ReleaseDraft) -> Option<Fault> {
        let lost = draft.lost.iter().map(|table| match &*table.name {
            "" => {
                "it has named tables, and copies would drop the one table that the dataset has had"
                    .to_owned()
            }
            name => format!("the table {name:?} is missing"),
        });
        let mut violations = self.guards.of_schema(lost.collect());
        let mut refusals = draft.refused_ids.clone();
        for examined in &draft.tables {
            // With the wrong ids, the counts of a table mean nothing.
            if !refusals.has_table(&examined.table.name) {
                violations.extend_from_slice(&examined.violations);
            }
        }

        if let Some(fault) = Guards::refusal(violations) {
            refusals.add("", fault);
        }
        let features = draft
            .tables
            .iter()
            .map(|examined| examined.table.tally.features)
            .sum();
        if let Err(fault) = self.check_features(features) {
            refusals.add("", fault);
        }
        refusals.check(OF_INPUT).err()
    }

    /// Returns the report for a draft: whether it makes a new release, and the counts of each table
    /// with their sums.
    pub(crate) fn report(&self, draft: &ReleaseDraft, before: Option<&Release>) -> Pushed {
        let is_new = self.resends
            || draft.is_due
            || !draft.lost.is_empty()
            || draft
                .tables
                .iter()
                .any(|examined| differs(&examined.table, draft, before))
            || before.is_none_or(|latest| {
                latest.about != draft.about || !latest.rules.is_like(&draft.rules)
            });

        let present = draft.tables.iter().map(|ExaminedTable { table, .. }| {
            let ReleasedTable { counts, tally, .. } = table;
            let pushed = Pushed {
                is_new: differs(table, draft, before),
                features: tally.features,
                added: counts.added,
                changed: counts.changed,
                deleted: counts.deleted,
                unchanged: tally.features - counts.added - counts.changed,
                unknown_deletions: draft.unknown_deletions.get(&table.name).copied(),
                ..Pushed::default()
            };
            (&table.name, pushed)
        });
        let lost = draft.lost.iter().map(|table| {
            let pushed = Pushed {
                is_new: true,
                is_dropped: true,
                deleted: table.tally.features,
                ..Pushed::default()
            };
            (&table.name, pushed)
        });

        let mut total = Pushed {
            release: before.map_or(0, |latest| latest.number) + u64::from(is_new),
            is_new,
            input_notes: draft.notes.clone(),
            ..Pushed::default()
        };
        for (name, mut table) in present.chain(lost) {
            total.features += table.features;
            total.added += table.added;
            total.changed += table.changed;
            total.deleted += table.deleted;
            total.unchanged += table.unchanged;
            if let Some(count) = table.unknown_deletions {
                *total.unknown_deletions.get_or_insert(0) += count;
            }
            if !name.is_empty() {
                table.release = total.release;
                table.table = Some(name.clone());
                total.tables.push(table);
            }
        }
        total
    }
}
