//! The release that a push would make: all its tables, examined one after the other. Writes nothing.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{Fault, FaultKind, Setting, description::About, store::Store};
use geoclaim_producer::read::InputNote;

use super::{
    PushJob, Pushed,
    describe::{self, SourceDescription},
    examine::{ExaminedTable, Predecessor},
    guards::Guards,
    tables::{several_with_topic, token_of},
};
use crate::{
    Notice, Source,
    notice::NoticeList,
    selection::{in_table, listed},
    state::{
        CurrentState, Worker,
        release::{DatasetRules, Release, ReleaseFiles, ReleasedTable, no_dataset},
    },
};

/// An input that was compared with the release before.
#[derive(Default)]
pub(super) struct ReleaseDraft {
    pub(super) tables: Vec<ExaminedTable>,
    /// The tables that only the release before has.
    pub(super) lost: Vec<ReleasedTable>,
    pub(super) rules: DatasetRules,
    pub(super) about: About,
    /// Why the guards refuse it.
    pub(super) refusal: Option<Fault>,
    notes: Vec<InputNote>,
    /// The tables whose columns the job chooses.
    chooses_columns: Vec<String>,
}

impl ReleaseDraft {
    /// Gives the tables their descriptions, from those of their sources.
    fn describe(
        &mut self,
        sources: &[SourceDescription],
        notices: &NoticeList,
    ) -> Result<(), Fault> {
        let mut descriptions = Vec::new();
        for (examined, source) in self.tables.iter_mut().zip(sources) {
            let (description, losses) =
                describe::of_table((source, &examined.table), sources, &self.rules);
            for cause in losses {
                let table = examined.table.name.clone();
                notices.give(Notice::DescriptionLeftOut { table, cause });
            }
            examined.description = examined.table.describe(&description)?;
            descriptions.push(description);
        }
        self.about = describe::of_dataset(&descriptions);
        let unreadable = sources.iter().flat_map(|it| &it.description.unreadable);
        for name in BTreeSet::from_iter(unreadable.filter(|_| self.rules.describes)) {
            notices.give(Notice::DescriptionLeftOut {
                table: String::new(),
                cause: format!("the content of {name} needs GRANT SELECT for this role"),
            });
        }
        let offered = BTreeSet::from_iter(sources.iter().flat_map(|it| it.description.kinds()));
        if !self.rules.describes && !offered.is_empty() {
            let kinds = offered.into_iter().map(str::to_owned).collect();
            notices.give(Notice::Undescribed { kinds });
        }
        Ok(())
    }
}

impl PushJob {
    /// Reads the input, compares it, and applies the guards.
    pub(super) async fn examine(
        self: &Arc<Self>,
        store: &Store,
        before: Option<&Release>,
        notices: &NoticeList,
    ) -> Result<ReleaseDraft, Fault> {
        self.download_addresses().await?;
        let place = self.connection.place();
        let name = self.connection.topic_name();
        let mut topic = None;
        if before.is_none() && !place.is_nowhere() && place.has_topic(name).await? {
            topic = Some(
                CurrentState::find(&self.connection, store)
                    .await?
                    .tied()
                    .await?,
            );
        }
        let before = Predecessor {
            files: ReleaseFiles::of(store, name),
            release: before.cloned(),
            topic,
        };
        let job = Arc::clone(self);
        let notices = notices.clone();
        Worker::run(&self.progress, move |worker| {
            let mut candidate = match job.restored {
                Some(number) => job.restore_all(number, &before, worker)?,
                None => job.read_all(&before, &notices, worker)?,
            };
            let is_lost =
                |old: &&ReleasedTable| candidate.tables.iter().all(|it| it.table.name != old.name);
            let earlier = before.release.iter().flat_map(|it| &it.tables);
            candidate.lost = earlier.filter(is_lost).cloned().collect();
            let earlier = before.release.as_ref().filter(|_| job.restored.is_none());
            let renamed = earlier.and_then(|it| job.note_gone(&mut candidate, it));
            candidate.refusal = job.refusal(&candidate).or(renamed);
            Ok(candidate)
        })
        .await
    }

    /// Takes the tables of a kept release.
    fn restore_all(
        &self,
        number: u64,
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let missing = || {
            no_dataset(
                self.connection.store_url(),
                Some(self.connection.topic_name()),
            )
        };
        let latest = before.release.clone().ok_or_else(missing)?;
        let release = worker.wait(before.files.numbered(latest, number))?;
        if release.has_names() && !self.connection.place().is_nowhere() {
            return Err(several_with_topic());
        }
        let tables = release
            .tables
            .iter()
            .map(|table| self.restore(table, number, before, worker));
        Ok(ReleaseDraft {
            tables: tables.collect::<Result<_, _>>()?,
            rules: release.rules,
            about: release.about,
            ..ReleaseDraft::default()
        })
    }

    fn read_all(
        &self,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let release = before.release.as_ref();
        let mut rules = release.map(|it| it.rules.clone()).unwrap_or_default();
        self.descriptions.apply_to(&mut rules);
        let (inputs, set) = self.input_tables(release, &mut rules, notices)?;
        let mut candidate = ReleaseDraft::default();
        let mut sources = Vec::new();
        for input in inputs {
            let name = input.name.clone();
            candidate
                .chooses_columns
                .extend(input.chooses_columns().then(|| name.clone()));
            let is_piped = input.sources.iter().any(Source::is_pipe);
            let staged = self.read(input, &rules, before, notices, worker);
            let mut staged = staged.map_err(|it| in_table(&name, it))?;
            sources.push(SourceDescription::of(&staged.facts, &staged.table.rules));
            candidate.notes.append(&mut staged.notes);
            let examined = self.judge(staged, rules.describes, before, worker);
            let examined = examined.map_err(|it| in_table(&name, it))?;
            let deleted = examined.table.counts.deleted;
            if is_piped && deleted > 0 {
                notices.give(Notice::PipedDeletion { deleted });
            }
            candidate.tables.push(examined);
        }
        set.check_unchanged()?;
        candidate.rules = rules;
        candidate.describe(&sources, notices)?;
        Ok(candidate)
    }

    fn refusal(&self, candidate: &ReleaseDraft) -> Option<Fault> {
        let leak = candidate.tables.iter().find_map(|it| it.leak.clone());
        let lost = candidate.lost.iter().map(|it| match &*it.name {
            "" => {
                "it has named tables, and copies would drop the one table that the dataset has had"
                    .to_owned()
            }
            name => format!("the table {name:?} is missing"),
        });
        let of_tables = candidate.tables.iter().flat_map(|it| it.objections.clone());
        let objections = self
            .guards
            .of_schema(lost.collect())
            .into_iter()
            .chain(of_tables);
        leak.or_else(|| Guards::refusal(objections.collect()))
    }

    /// Notes the rules of the lost tables with left-out columns. Returns the refusal of a new table that can be one of
    /// these under another name, and whose columns the job does not choose.
    fn note_gone(&self, candidate: &mut ReleaseDraft, before: &Release) -> Option<Fault> {
        let gone = &mut candidate.rules.gone;
        let mut new = Vec::from_iter(candidate.tables.iter().map(|it| &it.table.name));
        new.retain(|name| before.table(name).is_none() && gone.remove(&token_of(name)).is_none());
        let is_limited =
            |it: &&ReleasedTable| it.rules.kept.is_some() || !it.rules.dropped.is_empty();
        let lost = Vec::from_iter(candidate.lost.iter().filter(is_limited));
        let is_at_risk = !(self.forgets_columns || gone.is_empty() && lost.is_empty());
        // With a new table beside it, a lost one is taken for renamed.
        if new.is_empty() {
            gone.extend(lost.iter().map(|it| (token_of(&it.name), it.rules.clone())));
        }
        new.retain(|name| is_at_risk && !candidate.chooses_columns.contains(name));
        let detail = format!(
            "cannot push the input: the dataset leaves out columns of a table that is gone, and the new {} could have their values; nothing was sent; name the columns to leave out again, or keep all of a table with '{}.*'",
            listed(&new),
            new.first()?
        );
        Some(
            Fault::new(FaultKind::Rejected, detail)
                .about(Setting::DropColumns)
                .about(Setting::Columns),
        )
    }

    pub(super) fn report(&self, candidate: &ReleaseDraft, before: Option<&Release>) -> Pushed {
        let differs = |it: &ExaminedTable| {
            let old = before.and_then(|release| release.table(&it.table.name));
            !old.is_some_and(|old| {
                it.table.counts.sum() == 0
                    && old.describes(&it.table, candidate.rules.describes)
                    && old.description == it.table.description
            })
        };
        let is_new = self.resends
            || !candidate.lost.is_empty()
            || candidate.tables.iter().any(differs)
            || before.is_none_or(|it| {
                it.about != candidate.about || !it.rules.is_like(&candidate.rules)
            });
        let mut all = Pushed {
            release: before.map_or(0, |it| it.number) + u64::from(is_new),
            is_new,
            input_notes: candidate.notes.clone(),
            ..Pushed::default()
        };
        let present = candidate.tables.iter().map(|it| {
            let ReleasedTable { counts, tally, .. } = it.table;
            let pushed = Pushed {
                is_new: differs(it),
                features: tally.features,
                added: counts.added,
                changed: counts.changed,
                deleted: counts.deleted,
                unchanged: tally.features - counts.added - counts.changed,
                ..Pushed::default()
            };
            (&it.table.name, pushed)
        });
        let lost = candidate.lost.iter().map(|it| {
            let pushed = Pushed {
                is_new: true,
                is_dropped: true,
                deleted: it.tally.features,
                ..Pushed::default()
            };
            (&it.name, pushed)
        });
        for (name, mut table) in present.chain(lost) {
            all.features += table.features;
            all.added += table.added;
            all.changed += table.changed;
            all.deleted += table.deleted;
            all.unchanged += table.unchanged;
            table.release = all.release;
            table.table = Some(name.clone());
            all.tables.extend((!name.is_empty()).then_some(table));
        }
        all
    }
}
