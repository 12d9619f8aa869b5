//! Reads the input of a push, compares it with what was before, and applies the guards. Writes nothing.

use std::sync::Arc;

use geoclaim_common::{
    Fault, FaultKind, Setting, schema::ColumnType, store::Store, system::WGS_84, table::RowHead,
};
use geoclaim_geometry::Bbox;
use geoclaim_producer::{
    IdRule, publish::table::TableReader, read::InputNote, source::EarlierData,
};

use super::{
    PushJob,
    announce::features_of_topic,
    input::{Input, InputFacts},
    shape::{ShapeFacts, breaks, renamed_secret},
};
use crate::{
    Notice, Source,
    notice::NoticeList,
    state::{
        CurrentState, Worker,
        release::{
            Basis, Comparer, InputRules, Release, ReleaseFiles, ReleasedTable, RowProblem,
            StagedTable, TableComparison, digest_of_entry, no_dataset,
        },
    },
};

/// An input in temporary files.
pub(super) struct StagedInput {
    /// Its table, without files.
    pub(super) table: ReleasedTable,
    pub(super) rows: StagedTable,
    pub(super) facts: InputFacts,
    pub(super) notes: Vec<InputNote>,
}

/// An input that was compared with the features before it.
pub(super) struct ExaminedInput {
    pub(super) input: StagedInput,
    pub(super) comparison: TableComparison,
    /// Why the guards refuse it.
    pub(super) refusal: Option<Fault>,
    /// Whether those features were the rows of the release before.
    pub(super) has_parent: bool,
}

/// What an input is compared with.
struct Predecessor {
    files: ReleaseFiles,
    release: Option<Release>,
    /// The topic of a dataset without a release.
    topic: Option<CurrentState>,
}

impl PushJob {
    /// Reads the input, compares it, and applies the guards.
    pub(super) async fn examine(
        self: &Arc<Self>,
        store: &Store,
        before: Option<&Release>,
        notices: &NoticeList,
    ) -> Result<ExaminedInput, Fault> {
        let place = self.connection.place();
        let name = self.connection.topic_name();
        let mut before = Predecessor {
            files: ReleaseFiles::of(store, name),
            release: before.cloned(),
            topic: None,
        };
        if before.release.is_none() && !place.is_nowhere() && place.has_topic(name).await? {
            before.topic = Some(
                CurrentState::find(&self.connection, store)
                    .await?
                    .tied()
                    .await?,
            );
        }
        let job = Arc::clone(self);
        let notices = notices.clone();
        Worker::run(&self.progress, move |worker| {
            let input = match job.restored {
                Some(number) => job.restore(number, &before, worker)?,
                None => job.read(&before, &notices, worker)?,
            };
            job.judge(input, before, worker)
        })
        .await
    }

    fn judge(
        &self,
        mut input: StagedInput,
        before: Predecessor,
        worker: &Worker,
    ) -> Result<ExaminedInput, Fault> {
        let earlier = before.release.as_ref().map(|it| &it.table);
        let mut has_parent = earlier.is_some();
        let comparison = match self.compare(&input.rows, &before, worker) {
            Err(fault) if fault.kind == FaultKind::Corrupt && self.resends => {
                has_parent = false;
                // Only the number of the earlier features is known.
                let mut comparison = Comparer::new(&input.rows, worker)?.finish()?;
                comparison.existing = earlier.map_or(0, |it| it.tally.features);
                comparison.counts.deleted = comparison
                    .existing
                    .saturating_sub(input.rows.tally.features);
                comparison
            }
            comparison => comparison?,
        };
        let table = &mut input.table;
        table.tally = input.rows.tally;
        table.counts = comparison.counts;
        let same = earlier.filter(|_| has_parent && comparison.counts.sum() == 0);
        table.earlier_tally = same.and_then(ReleasedTable::tally_of_format_1);
        let breaks = earlier.map(|it| breaks(&it.schema, &table.schema, &input.facts.excused(it)));
        let leak = earlier
            .and_then(|it| renamed_secret(&it.schema, &table.schema, &input.facts.gone_columns));
        Ok(ExaminedInput {
            refusal: leak.or_else(|| self.guards.refusal(&comparison, breaks.unwrap_or_default())),
            input,
            comparison,
            has_parent,
        })
    }

    fn compare(
        &self,
        rows: &StagedTable,
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<TableComparison, Fault> {
        let files = &before.files;
        match &before.release {
            // Its digests are those of other bytes.
            Some(release) if release.table.is_format_1 => {
                return rows.compare_with(&files.staged(release, worker)?, worker);
            }
            Some(release) => return rows.compare_with_index(files, &release.table, worker),
            None => {}
        }
        let mut comparer = Comparer::for_topic(rows, worker)?;
        if let Some(state) = before.topic.clone() {
            let (held, _) =
                features_of_topic(state, &files.0.store, self.connection.topic_name(), worker)?;
            for row in held.all()? {
                let entry = worker.count().and(row)?.entry;
                comparer.meet(RowHead {
                    id: &entry.feature_id,
                    digest: Some(digest_of_entry(entry.content, entry.values)),
                    ..RowHead::default()
                })?;
            }
        }
        comparer.finish()
    }

    /// Takes the rows of a kept release.
    fn restore(
        &self,
        number: u64,
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<StagedInput, Fault> {
        let missing = || {
            no_dataset(
                self.connection.store_url(),
                Some(self.connection.topic_name()),
            )
        };
        let latest = before.release.clone().ok_or_else(missing)?;
        let release = worker.wait(before.files.numbered(latest, number))?;
        Ok(StagedInput {
            table: release.table.upgraded(),
            rows: before.files.staged(&release, worker)?,
            facts: InputFacts::default(),
            notes: Vec::new(),
        })
    }

    fn read(
        &self,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<StagedInput, Fault> {
        let earlier = before.release.as_ref().map(|it| &it.table);
        let (reader, sources, rules) = self.by_rules(earlier)?;
        let basis = match earlier {
            Some(table) if table.has_values_of_format_1() => Basis::Format1(table.schema.clone()),
            None if before.topic.is_some() => Basis::Topic(Box::new(reader.settings().clone())),
            _ => Basis::Rows,
        };
        let infers_anew = self.guards.allows_schema_change;
        let columns = earlier
            .iter()
            .filter(|_| !infers_anew)
            .flat_map(|it| &it.schema.columns);
        let texts = columns
            .filter(|it| it.kind == ColumnType::Text)
            .map(|it| it.name.clone());
        let has_topic = !self.connection.place().is_nowhere();
        let so_far = EarlierData {
            text_columns: texts.collect(),
            has_geojson: !matches!(basis, Basis::Rows)
                && before.topic.as_ref().is_none_or(|it| !it.is_empty()),
            assumes_wgs84: has_topic || earlier.is_some_and(|it| it.schema.system.epsg == WGS_84),
        };
        let read =
            Input::new(basis, self.on_problem.as_ref(), worker).read(&reader, sources, so_far);
        let notes = reader.input_notes();
        notes
            .iter()
            .for_each(|note| notices.give(Notice::Input(note.clone())));
        let (rows, facts) = read?;
        let shape = ShapeFacts {
            sources: &facts.sources,
            survey: &facts.survey,
            before: earlier.map(|it| &it.schema),
            infers_anew,
        };
        let table = ReleasedTable::new(shape.shape()?, rules);
        if let Err(cause) = table.schema.system.check_transformable()
            && has_topic
        {
            return Err(Fault::malformed(format!(
                "cannot push the input to a topic, whose envelopes need WGS 84: {cause}; push it to a store without a topic, or transform it: a file with ogr2ogr -t_srs EPSG:4326 FILE.gpkg FILE, and a table with --sql and ST_Transform"
            )));
        }
        let rows = rows.staged(&table, worker).map_err(|it| self.told(it))?;
        Ok(StagedInput {
            table,
            rows,
            facts,
            notes,
        })
    }

    /// Returns the error for a problem that shows after the input was read.
    pub(super) fn told(&self, problem: RowProblem) -> Fault {
        if let (RowProblem::Row(problem), Some(tell)) = (&problem, &self.on_problem) {
            tell(problem);
        }
        problem.into()
    }

    /// Gives the sources the rules of the release before, unless the job has others.
    fn by_rules(
        &self,
        before: Option<&ReleasedTable>,
    ) -> Result<(Arc<TableReader>, Vec<Source>, InputRules), Fault> {
        let mut rules = before.map(|it| it.rules.clone()).unwrap_or_default();
        let of_settings = Some(self.settings.id_rule.clone()).filter(|it| *it != IdRule::Member);
        let id_rule = self
            .id_rule
            .clone()
            .or(of_settings)
            .unwrap_or_else(|| rules.id_rule());
        rules.set_id_rule(&id_rule);
        let mut sources = std::mem::take(&mut *self.sources.lock());
        match sources.iter().find_map(|it| it.column_choice()) {
            Some(choice) => (rules.kept, rules.dropped) = choice,
            None if self.forgets_columns || (rules.kept.is_none() && rules.dropped.is_empty()) => {
                (rules.kept, rules.dropped) = (None, Vec::new())
            }
            None => {
                let chosen =
                    |it: Source| it.with_earlier_choice(rules.kept.clone(), rules.dropped.clone());
                sources = sources.into_iter().map(chosen).collect();
            }
        }
        rules.accepts_row_security |= self.accepts_row_security;
        if !rules.accepts_row_security {
            sources = sources.into_iter().map(Source::with_all_rows).collect();
        }
        let sources = self.with_box(sources, &mut rules)?;
        let mut settings = self.settings.clone();
        settings.id_rule = id_rule;
        let reader = Arc::new(TableReader::new(settings));
        Ok((reader, sources, rules))
    }

    /// Gives each source without a box that of the rules. A box that all sources then share enters the rules.
    fn with_box(&self, sources: Vec<Source>, rules: &mut InputRules) -> Result<Vec<Source>, Fault> {
        rules.bbox.take_if(|_| self.forgets_box);
        let boxed = |source: Source| match rules.bbox.filter(|_| source.chosen_box().is_none()) {
            Some([west, south, east, north]) => {
                Bbox::new(west, south, east, north).map(|it| source.with_earlier_box(it))
            }
            None => Ok(source),
        };
        let sources: Result<Vec<_>, _> = sources.into_iter().map(boxed).collect();
        let sources = sources.map_err(|error| {
            let detail = format!(
                "cannot read the box of the release before: {error}; give another box, or drop it"
            );
            Fault::malformed(detail).about(Setting::NoBbox)
        })?;
        let first = sources.first().and_then(Source::chosen_box);
        if !sources.is_empty() && sources.iter().all(|it| it.chosen_box() == first) {
            rules.bbox = first.map(Bbox::to_array);
        }
        Ok(sources)
    }
}

impl InputFacts {
    /// Returns the columns that may have another type than in a table, although the source is the same. Earlier
    /// versions have guessed their types in another way, and the values of a GeoPackage decide about a time zone.
    pub(super) fn excused(&self, before: &ReleasedTable) -> Vec<String> {
        let is_time = |kind| matches!(kind, ColumnType::Timestamp | ColumnType::LocalTimestamp);
        let was_time = |name: &String| {
            before
                .schema
                .columns
                .iter()
                .any(|it| it.name == *name && is_time(it.kind))
        };
        let guessed = self.sources.iter().flat_map(|it| &it.guessed_columns);
        guessed
            .filter(|it| before.has_values_of_format_1() || was_time(it))
            .cloned()
            .collect()
    }
}
