//! Reads the input of a push, compares it with what was before, and applies the guards. Writes nothing.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Setting, store::Store};
use geoclaim_consumer::sink::table::TableShape;
use geoclaim_geometry::Bbox;
use geoclaim_producer::{IdRule, publish::table::TableReader};

use super::{
    PushJob,
    announce::features_of_topic,
    compare::InputComparison,
    input::Input,
    measure::RowMeasurer,
    recognize::KnownRows,
    shape::{ShapeFacts, breaks, renamed_secret},
};
use crate::{
    Notice, Source,
    notice::NoticeList,
    state::{
        CurrentState, Worker,
        release::{InputRules, Release, ReleaseFiles, no_dataset},
    },
};

/// An input that was compared with the release before.
pub(super) struct ExaminedInput {
    pub(super) reader: Arc<TableReader>,
    pub(super) input: Input,
    pub(super) comparison: InputComparison,
    pub(super) shape: TableShape,
    pub(super) body_bytes: u64,
    /// Why the guards refuse it.
    pub(super) refusal: Option<Fault>,
    pub(super) rules: InputRules,
    /// Whether the rows were compared with those of the release before.
    pub(super) has_parent: bool,
}

/// What the caller needs of the rows of an input.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowUse {
    /// Each of them, by its id.
    #[cfg(feature = "parquet")]
    All,
    /// Only those that the release before may lack.
    Changes,
    /// Only a base of them.
    Base,
}

impl PushJob {
    /// Reads the input, compares it, and applies the guards.
    pub(super) async fn examine(
        self: &Arc<Self>,
        store: &Store,
        before: Option<&Release>,
        rows: RowUse,
        notices: &NoticeList,
    ) -> Result<ExaminedInput, Fault> {
        let (place, topic) = (self.connection.place(), self.connection.topic_name());
        let state = match before.is_none() && !place.is_nowhere() && place.has_topic(topic).await? {
            true => Some(
                CurrentState::find(&self.connection, store)
                    .await?
                    .tied()
                    .await?,
            ),
            false => None,
        };
        let (job, store, before, notices) = (
            Arc::clone(self),
            Arc::clone(store),
            before.cloned(),
            notices.clone(),
        );
        Worker::run(&self.progress, move |worker| {
            let topic = job.connection.topic_name();
            let files = ReleaseFiles::of(&store, topic);
            let restored = match (job.restored, before.clone()) {
                (Some(number), Some(latest)) => Some(worker.wait(files.numbered(latest, number))?),
                (Some(_), None) => return Err(no_dataset(job.connection.store_url(), Some(topic))),
                (None, _) => None,
            };
            let known = before
                .as_ref()
                .filter(|_| rows == RowUse::Changes && restored.is_none() && !job.resends);
            let known = known.map(|it| KnownRows::read(&files, it, worker).map(Arc::new));
            let known = known.transpose()?;
            let (reader, input, rules) = match &restored {
                Some(release) => (
                    Arc::new(TableReader::new(job.settings.clone())),
                    Input::of_release(&files, release, worker)?,
                    release.rules.clone(),
                ),
                None => job.read(before.as_ref(), (known.clone(), rows), &notices, worker)?,
            };
            let of_release = before.as_ref().map(|before| match &known {
                Some(known) => InputComparison::with_index(&known.index, &input, worker),
                None => InputComparison::with_index(
                    &files.index(before, worker, |_| {})?,
                    &input,
                    worker,
                ),
            });
            let (comparison, has_parent) = match (of_release, state) {
                (Some(Err(fault)), _) if fault.kind == FaultKind::Corrupt && job.resends => {
                    let mut comparison =
                        InputComparison::of(std::iter::empty(), &input, false, worker)?;
                    // Only the number of the earlier features is known.
                    comparison.existing = before.as_ref().map_or(0, |it| it.tally.features);
                    comparison.counts.deleted = comparison
                        .existing
                        .saturating_sub(comparison.tally.features);
                    (comparison, false)
                }
                (Some(comparison), _) => (comparison?, true),
                (None, Some(state)) => {
                    let (held, _) = features_of_topic(state, &store, topic, worker)?;
                    (
                        InputComparison::of(held.all()?, &input, false, worker)?,
                        false,
                    )
                }
                (None, None) => (
                    InputComparison::of(std::iter::empty(), &input, false, worker)?,
                    false,
                ),
            };
            let earlier = before.as_ref().map(|it| &it.schema);
            let facts = ShapeFacts {
                sources: &input.sources,
                survey: &input.survey,
                before: earlier,
                infers_anew: job.guards.allows_schema_change,
            };
            // Equal values in another spelling must not change the inferred types.
            let is_same = has_parent && comparison.counts.sum() == 0 && facts.is_all_geojson();
            let shape = match restored
                .as_ref()
                .map(|it| &it.schema)
                .or(earlier.filter(|_| is_same))
            {
                Some(known) => known.clone(),
                None => facts.shape()?,
            };
            let breaks = earlier.map(|it| breaks(it, &shape)).unwrap_or_default();
            let leak = earlier.and_then(|it| renamed_secret(it, &shape, &input.gone_columns));
            Ok(ExaminedInput {
                refusal: leak.or_else(|| comparison.check(job.guards, breaks).err()),
                body_bytes: restored.map_or(input.bodies.end(), |it| it.body_bytes),
                reader,
                input,
                comparison,
                shape,
                rules,
                has_parent,
            })
        })
        .await
    }

    /// Reads the input by the rules of the release before, unless the job has others.
    fn read(
        &self,
        before: Option<&Release>,
        (known, rows): (Option<Arc<KnownRows>>, RowUse),
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<(Arc<TableReader>, Input, InputRules), Fault> {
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
        let measurer = RowMeasurer {
            reader: Arc::clone(&reader),
            known,
            is_for_base: rows == RowUse::Base,
            recognised_bytes: Default::default(),
            offered_bytes: Default::default(),
        };
        let input = Input::read(measurer, sources, self.on_problem.as_ref(), worker);
        reader
            .input_notes()
            .into_iter()
            .for_each(|note| notices.give(Notice::Input(note)));
        Ok((reader, input?, rules))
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
