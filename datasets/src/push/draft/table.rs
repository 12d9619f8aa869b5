//! Reads one table of a push, and compares it with what was before. Writes nothing.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Fault, FaultKind, Setting, columns::ColumnChoice, schema::ColumnType};
use geoclaim_geometry::{
    Bbox,
    system::{ReferenceSystem, WGS_84},
};
use geoclaim_producer::{
    plumbing::ColumnLedger,
    publish::table::{DatabaseInput, TableReader},
    read::{InputNote, InputNotes},
    source::{DescriptionNeed, EarlierData, InputRole},
};
use geoclaim_shard::plumbing::{CurrentState, InputSameness, NoticeList, Worker};
use geoclaim_table::RowHead;

use crate::{
    Source,
    push::{
        PushJob,
        announce::features_of_topic,
        guards::limits::GuardViolation,
        input::{
            read::{Input, InputFacts},
            tables::InputTable,
            type_conflicts::TypeConflicts,
        },
        schema::{
            exported::own_layer,
            geometries::{keep_derived_schema, type_rule},
            ids::{IdPlan, rejected},
            shape::{SchemaFacts, breaks},
        },
    },
    release::{
        Comparer, DatasetRules, DigestScheme, HAS_GEOMETRY, InputRules, Release, ReleaseFiles,
        ReleasedTable, RowProblem, StagedTable, Staging, TableComparison, digest_of_entry,
    },
};

/// A table in temporary files.
pub(crate) struct StagedInput {
    /// Its description in the manifest, without files.
    pub(crate) table: ReleasedTable,
    pub(crate) rows: StagedTable,
    pub(crate) facts: InputFacts,
    pub(crate) notes: Vec<InputNote>,
    /// Whether the job asks for these ids, by a new rule or by a rollback.
    pub(super) has_chosen_ids: bool,
}

/// A table that was compared with the features before it.
pub(crate) struct ExaminedTable {
    pub(crate) table: ReleasedTable,
    /// `None` if it keeps the files that it has in the release before.
    pub(crate) rows: Option<ComparedRows>,
    /// Text of its file of descriptions, unless a kept release has that.
    pub(crate) description: Option<Vec<u8>>,
    /// Whether its source has a list of columns.
    pub(crate) is_declared: bool,
    pub(crate) violations: Vec<GuardViolation>,
}

pub(crate) struct ComparedRows {
    pub(crate) staged: StagedTable,
    pub(crate) comparison: TableComparison,
    /// Whether the features before them were the rows of the release before.
    pub(crate) has_parent: bool,
}

/// What an input is compared with.
pub(crate) struct Predecessor {
    pub(crate) files: ReleaseFiles,
    pub(crate) release: Option<Release>,
    /// The topic of a dataset without a release.
    pub(super) topic: Option<CurrentState>,
    /// The choice of columns that this topic has had as a stream.
    pub(super) topic_columns: ColumnChoice,
    /// Whether the release is damaged, so that none of its files may be used.
    pub(super) is_damaged: bool,
}

impl Predecessor {
    fn is_of_earlier_version(&self) -> bool {
        let release = self.release.as_ref();
        release.is_some_and(|release| !release.rules.is_cumulative)
    }

    pub(crate) fn table(&self, name: &str) -> Option<&ReleasedTable> {
        self.release.as_ref()?.table(name)
    }
}

impl PushJob {
    /// Returns a named table with the files of the release before, if its rows and its schema are
    /// the same. `with_details` also compares the column widths and the name of the geometry
    /// column.
    pub(crate) fn unchanged(
        &self,
        table: &ReleasedTable,
        with_details: bool,
        before: &Predecessor,
    ) -> Option<ExaminedTable> {
        if table.name.is_empty() || self.resends || before.is_damaged {
            return None;
        }
        let earlier = before.table(&table.name)?;
        if earlier.tally != table.tally || !earlier.describes(table, with_details) {
            return None;
        }

        Some(ExaminedTable {
            table: ReleasedTable {
                schema: table.schema.clone(),
                description: table.description.clone(),
                rules: table.rules.clone(),
                ..earlier.unchanged()
            },
            rows: None,
            description: None,
            is_declared: false,
            violations: Vec::new(),
        })
    }

    /// Compares a staged table with its earlier version. Returns it with its counts of added,
    /// changed and deleted rows, and with its violations of the guards.
    pub(super) fn examine_table(
        &self,
        input: StagedInput,
        with_details: bool,
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<ExaminedTable, Fault> {
        let StagedInput {
            mut table,
            rows,
            facts,
            has_chosen_ids,
            ..
        } = input;
        table.tally = rows.tally;
        let earlier = before.table(&table.name);
        if let Some(earlier) = earlier
            && !self.resends
            && self.restored.is_none()
        {
            keep_derived_schema(&mut table, earlier, with_details);
        }
        if let Some(unchanged) = self.unchanged(&table, with_details, before) {
            return Ok(unchanged);
        }

        let compared = if before.is_damaged {
            None
        } else {
            match self.compare(&rows, earlier, before, worker) {
                // A resend mends a damaged store, so it goes on without a comparison.
                Err(fault) if fault.kind == FaultKind::Corrupt && self.resends => None,
                comparison => Some(comparison?),
            }
        };
        let has_parent = earlier.is_some() && compared.is_some();
        let comparison = match compared {
            Some(comparison) => comparison,
            None => {
                // Only the number of the earlier features is known.
                let mut comparison = Comparer::new(&rows, worker)?.finish()?;
                comparison.existing = earlier.map_or(0, |earlier| earlier.tally.features);
                comparison.counts.deleted = comparison.existing.saturating_sub(rows.tally.features);
                comparison
            }
        };
        table.counts = comparison.counts;
        // A topic can still know unchanged features by the tally that they had in format 1.
        table.earlier_tally = match earlier {
            Some(earlier) if has_parent && comparison.counts.sum() == 0 => {
                earlier.tally_of_format_1()
            }
            _ => None,
        };

        let breaks = earlier.map(|earlier| {
            let mut old_schema = earlier.schema.clone();
            // Earlier versions of geoclaim have recorded some edited CRS definitions as their plain
            // EPSG code. Recording the real definition now is no change.
            if before.is_of_earlier_version()
                && table.schema.system.is_edited_from(&old_schema.system)
            {
                old_schema.system = table.schema.system.clone();
            }
            breaks(
                &old_schema,
                &table,
                &facts.columns_with_guessed_types(earlier),
                &facts.conflicts,
            )
        });
        Ok(ExaminedTable {
            violations: self.guards.violations(
                &table.name,
                &comparison,
                breaks.unwrap_or_default(),
                has_chosen_ids,
                facts
                    .sources
                    .iter()
                    .any(|source| source.database_input.is_some()),
            ),
            is_declared: facts.sources.iter().any(|source| source.schema.is_some()),
            description: None,
            rows: Some(ComparedRows {
                staged: rows,
                comparison,
                has_parent,
            }),
            table,
        })
    }

    /// Compares staged rows with the `earlier` table. Without one, compares them with the features
    /// of the topic, if there is any.
    pub(super) fn compare(
        &self,
        rows: &StagedTable,
        earlier: Option<&ReleasedTable>,
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<TableComparison, Fault> {
        let files = &before.files;
        match earlier.zip(before.release.as_ref()) {
            // Format 1 has computed its digests from other bytes, so its rows are staged anew.
            Some((table, release)) if !table.has_row_index() => {
                return rows.compare_with(&files.staged(table, release.number, worker)?, worker);
            }
            Some((table, _)) => return rows.compare_with_index(files, table, worker),
            None => {}
        }

        let mut comparer = Comparer::for_topic(rows, worker)?;
        if let Some(state) = before.topic.clone() {
            let in_topic =
                features_of_topic(state, &files.0.store, self.connection.topic_name(), worker)?
                    .rows;
            for row in in_topic.all()? {
                // Counting fails if the job has been stopped.
                let entry = worker.count().and(row)?.entry;
                comparer.meet(RowHead {
                    id: &entry.feature_id,
                    digest: Some(digest_of_entry(entry.content, entry.values)),
                    flags: if entry.has_geometry() {
                        HAS_GEOMETRY
                    } else {
                        0
                    },
                    ..RowHead::default()
                })?;
            }
        }
        comparer.finish()
    }

    /// Reads the sources of one table into temporary files, with the job's options on top of the
    /// rules that the dataset remembers. Returns the typed rows with their inferred schema, and how
    /// their ids were chosen.
    pub(crate) fn read(
        &self,
        input: InputTable,
        dataset_rules: &DatasetRules,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<(StagedInput, IdPlan), Fault> {
        let earlier = before.table(&input.name);
        let remembered = before
            .release
            .as_ref()
            .and_then(|latest| latest.rules_of(&input.name));
        let mut rules = remembered.cloned().unwrap_or_default();
        if remembered.is_none() {
            rules.columns.clone_from(&before.topic_columns);
        }
        let mut choice_before =
            earlier.map_or_else(|| rules.columns.clone(), ReleasedTable::column_choice);
        input.choose_columns(&mut rules);
        if input.forgets_columns {
            rules.is_query = false;
            choice_before = ColumnChoice::default();
        } else if let Some(table) = earlier {
            rules.columns.add_published(table.column_names());
        }
        let columns = ColumnLedger::new(rules.columns.clone(), &choice_before);
        let ids = IdPlan::of(
            &input,
            &rules,
            before.release.as_ref(),
            before.topic.is_some(),
            notices,
        );
        rules.set_id_rule(&ids.rule);
        let name = input.name;
        let (reader, sources) = self.configure_sources(input.sources, &mut rules)?;

        // Rows are compared in the form of the earlier state. What that cannot record is no change.
        let scheme = match earlier {
            Some(table) if table.has_values_of_format_1() => {
                DigestScheme::Format1(table.schema.clone())
            }
            None if before.topic.is_some() => DigestScheme::Topic(reader.settings().clone().into()),
            _ => DigestScheme::Rows,
        };
        let mut earlier_data =
            self.earlier_data(earlier, &rules, &ids, &scheme, dataset_rules, before);
        // This lets the reader recognise a layer that was pulled or exported from the table.
        if let Some(table) = earlier
            && !ids.is_requested
            && sources.len() == 1
            && !table.has_values_of_format_1()
        {
            earlier_data.own_layer = Some(own_layer(self.connection.topic_name(), table));
        }

        let read = self.input(scheme, earlier, before, worker).read(
            &reader,
            sources,
            earlier_data,
            columns,
        );
        let mut notes = reader.input_notes();
        // The notes can explain the failure. Otherwise, the caller knows which ones are new.
        let (rows, facts) = read.inspect_err(|_| {
            self.give_input_notes(&name, &notes, InputSameness::default(), notices)
        })?;

        // An export says nothing about how the real sources are read, so those rules stay.
        let is_export = facts.is_export() && earlier.is_some();
        if !is_export {
            self.check_query(&rules, &facts)?;
            facts.record_in(&mut rules);
        }
        rules.columns.published = facts.columns.choice(true).published;
        rules.id_source = Some(ids.source_in(&facts));
        let schema_facts = SchemaFacts {
            sources: &facts.sources,
            stats: &facts.stats,
            before: earlier.map(|table| &table.schema),
            infers_anew: self.infers_anew(),
            is_export: is_export && !ids.is_requested,
        };
        let type_notes = InputNotes::default();
        let mut table = ReleasedTable::new(schema_facts.shape(&type_notes)?, rules);
        notes.extend(type_notes.all());
        table.name = name;
        if self.has_topic() {
            check_for_topic(&table)?;
        }

        let rows = rows
            .staged(&table, worker)
            .and_then(|rows| rows.conformed(&facts.sources, &table, &self.settings, worker))
            .map_err(|problem| self.report_problem(problem))?;
        let features = rows.tally.features;
        tracing::info!(table = table.logged_name(), features, "read the input");

        let mut staged = StagedInput {
            table,
            rows,
            facts,
            notes,
            has_chosen_ids: ids.is_requested,
        };
        self.explain_types(&mut staged, earlier, worker)?;
        for note in &mut staged.notes {
            note.table = Some(staged.table.name.clone()).filter(|name| !name.is_empty());
        }
        Ok((staged, ids))
    }

    /// Refuses an input without a query for a table that has come from one, which can have left out
    /// columns and rows. Changes can come in files.
    fn check_query(&self, rules: &InputRules, facts: &InputFacts) -> Result<(), Fault> {
        let lacks_query = facts
            .sources
            .iter()
            .any(|source| match source.database_input {
                Some(input) => input != DatabaseInput::Query,
                None => self.changes.is_none(),
            });
        if !(rules.is_query && lacks_query) {
            return Ok(());
        }
        let fault = rejected(message!(
            "the dataset comes from a query, which can have left out columns and rows, and this input has none; nothing was sent; hint: give the query again, or, if all rows of this input are public, take all columns and drop the private ones"
        ));
        Err(fault.about(Setting::Sql).about(Setting::AllColumns))
    }

    /// Returns whether the types come from the input alone. Upserts never change a type.
    fn infers_anew(&self) -> bool {
        self.guards.allows_schema_change && self.changes.is_none()
    }

    /// Returns what the reader of a table must know to read it as earlier pushes have done: the
    /// column types, the geometry columns, the key and the CRS. `earlier` is `None` for a new
    /// table.
    fn earlier_data(
        &self,
        earlier: Option<&ReleasedTable>,
        rules: &InputRules,
        ids: &IdPlan,
        scheme: &DigestScheme,
        dataset_rules: &DatasetRules,
        before: &Predecessor,
    ) -> EarlierData {
        // A CSV file keeps the types of these columns. With none, all types are inferred anew.
        let columns = match earlier {
            Some(table) if !self.infers_anew() => table.schema.columns.clone(),
            _ => Vec::new(),
        };
        let crs = earlier.and_then(crs_of);
        let need = self
            .descriptions
            .need(dataset_rules, before.release.is_none());
        let (role, descriptions) = match self.changes {
            // Upserts cannot change the metadata, so theirs is not read.
            Some(_) => (InputRole::Upserts, DescriptionNeed::None),
            None => (InputRole::Whole, need),
        };

        EarlierData {
            columns,
            former_types: types_of(earlier),
            decimal_mark: rules.decimal_mark,
            declared_texts: rules.text_columns.clone(),
            geometry_columns: named_geometry_columns(rules),
            geometry_name: geometry_name(rules, earlier),
            key: ids.key.clone(),
            hides_key: ids.hides_key,
            // The caller sets this, because it depends on the number of sources.
            own_layer: None,
            // Release format 1 and topics have geometries that went through GeoJSON. The new ones
            // must do so too, to compare equal. An empty topic has nothing to compare with.
            has_geojson: !matches!(scheme, DigestScheme::Rows)
                && before.topic.as_ref().is_none_or(|state| !state.is_empty()),
            // An undefined CRS counts as WGS 84 if the table has that, or if a topic needs it.
            assumes_wgs84: self.has_topic() || crs.is_some_and(|crs| crs.epsg == WGS_84),
            system: crs.cloned(),
            allows_other_system: self.infers_anew(),
            is_new: earlier.is_none(),
            descriptions,
            role,
        }
    }

    /// Finds the values that change an inferred type. Warns of them unless a guard will name them.
    fn explain_types(
        &self,
        input: &mut StagedInput,
        earlier: Option<&ReleasedTable>,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let Some(before) = earlier.map(|table| &table.schema) else {
            return Ok(());
        };
        input.facts.conflicts =
            TypeConflicts::find(before, &input.table.schema, &input.rows, worker)?;
        if self.infers_anew() {
            input
                .notes
                .extend(input.facts.conflicts.notes(before, &input.table));
        }
        Ok(())
    }

    /// Returns the input of a table, which stages only the rows that it must.
    fn input<'a>(
        &'a self,
        scheme: DigestScheme,
        earlier: Option<&ReleasedTable>,
        before: &Predecessor,
        worker: &'a Worker,
    ) -> Input<'a> {
        let mut staging = Staging::new(scheme, worker);
        if let Some(table) = earlier
            && self.can_start_over()
        {
            staging.leave_out_known(&before.files, table);
        }
        let is_presorted = earlier.is_none() && !self.has_topic() && !self.stages_all;
        let presorting = is_presorted.then(|| self.settings.clone());
        Input::new(staging, presorting, self.on_problem.as_ref(), worker)
    }

    /// Passes a problem that shows after the input was read to the job's handler, and returns it as
    /// an error.
    pub(crate) fn report_problem(&self, problem: RowProblem) -> Fault {
        match &problem {
            RowProblem::Row(problem) => {
                if let Some(on_problem) = &self.on_problem {
                    on_problem(problem);
                }
            }
            RowProblem::Other(fault) => self.note_lost_rows(fault),
        }
        problem.into()
    }

    /// Adds the job's bounding box and its acceptance of row-level security to `rules`, and applies
    /// the rules to the sources. Returns a reader with the id rule, and the sources.
    fn configure_sources(
        &self,
        mut sources: Vec<Source>,
        rules: &mut InputRules,
    ) -> Result<(Arc<TableReader>, Vec<Source>), Fault> {
        rules.accepts_row_security |= self.accepts_row_security;
        if !rules.accepts_row_security {
            sources = sources.into_iter().map(Source::with_all_rows).collect();
        }
        let sources = self.with_box(sources, rules)?;

        let mut settings = self.settings.clone();
        settings.id_rule = rules.id_rule();
        let reader = Arc::new(TableReader::new(settings));
        Ok((reader, sources))
    }

    /// Gives the remembered bounding box to each source that has none. If all sources then have the
    /// same box, stores it in `rules`.
    fn with_box(&self, sources: Vec<Source>, rules: &mut InputRules) -> Result<Vec<Source>, Fault> {
        if self.forgets_box {
            rules.bbox = None;
        }
        let sources: Result<Vec<_>, _> = sources
            .into_iter()
            .map(|source| match rules.bbox {
                Some([west, south, east, north]) if source.chosen_box().is_none() => {
                    Bbox::new(west, south, east, north).map(|bbox| source.with_earlier_box(bbox))
                }
                _ => Ok(source),
            })
            .collect();
        let sources = sources.map_err(|error| {
            let detail = message!(
                "cannot read the bounding box of the release before: {error}; hint: give another one, or drop it"
            );
            Fault::malformed(detail).about(Setting::NoBbox)
        })?;

        // The rules can hold only one box, so different boxes are not remembered.
        let first = sources.first().and_then(Source::chosen_box);
        if !sources.is_empty() && sources.iter().all(|source| source.chosen_box() == first) {
            rules.bbox = first.map(Bbox::to_array);
        }
        Ok(sources)
    }
}

/// Returns the columns that the publisher has named for the geometry.
fn named_geometry_columns(rules: &InputRules) -> Vec<String> {
    if rules.names_geometry {
        rules.geometry_columns.clone()
    } else {
        Vec::new()
    }
}

/// Refuses a table whose features cannot become envelopes.
fn check_for_topic(table: &ReleasedTable) -> Result<(), Fault> {
    let Err(cause) = table.schema.system.check_transformable() else {
        return Ok(());
    };
    Err(Fault::malformed(message!(
        "cannot push the input to a topic, whose envelopes need WGS 84: {cause}; hint: push it to a store without a topic, or transform it: a file with ogr2ogr -t_srs EPSG:4326 FILE.gpkg FILE, and a table with --sql and ST_Transform"
    )))
}

/// Returns the CRS of a table that has geometries.
fn crs_of(table: &ReleasedTable) -> Option<&ReferenceSystem> {
    (!table.schema.lacks_geometry).then_some(&table.schema.system)
}

/// Returns the type that each column has had.
fn types_of(earlier: Option<&ReleasedTable>) -> BTreeMap<String, ColumnType> {
    let columns = earlier.iter().flat_map(|table| &table.schema.columns);
    columns
        .map(|column| (column.name.clone(), column.kind))
        .collect()
}

/// Returns the name that the geometry column of a table has had in its source.
fn geometry_name(rules: &InputRules, earlier: Option<&ReleasedTable>) -> Option<String> {
    if let Some(name) = rules.geometry_columns.first() {
        return Some(name.clone());
    }
    let table =
        earlier.filter(|table| !table.schema.lacks_geometry && !table.has_values_of_format_1())?;
    // The schema leaves out the usual name.
    let name = table.schema.geometry_name.as_deref().unwrap_or("geom");
    Some(name.to_owned())
}

impl InputFacts {
    /// Returns whether the job names the columns with the geometry.
    pub(super) fn names_geometry(&self) -> bool {
        self.sources
            .iter()
            .any(|source| source.geometries.are_named)
    }

    /// Records in `rules` how the sources were read, so that later pushes read them in the same
    /// way.
    fn record_in(&self, rules: &mut InputRules) {
        rules.geometry_columns = self
            .sources
            .iter()
            .map(|source| &source.geometries.chosen_columns)
            .find(|columns| !columns.is_empty())
            .cloned()
            .unwrap_or_default();
        rules.names_geometry =
            (rules.names_geometry || self.names_geometry()) && !rules.geometry_columns.is_empty();
        if let Some(source) = self
            .sources
            .iter()
            .find(|source| !source.text_columns.is_empty())
        {
            rules.text_columns.clone_from(&source.text_columns);
            rules.text_columns.retain(|name| !name.is_empty());
        }

        let mut sources = self.sources.iter();
        rules.is_query = sources
            .clone()
            .any(|source| source.database_input == Some(DatabaseInput::Query));
        rules.decimal_mark = sources
            .find_map(|source| source.decimal_mark)
            .or(rules.decimal_mark);
        rules.is_replaced = false;
        rules.geometry_type = type_rule(self);
        rules.has_derived_shape = false;
    }

    /// Returns the columns that may have another type than in a table, although the source is the same. Earlier
    /// versions have guessed their types in another way, and the values of a GeoPackage decide about a time zone.
    pub(super) fn columns_with_guessed_types(&self, before: &ReleasedTable) -> Vec<String> {
        self.sources
            .iter()
            .flat_map(|source| &source.guessed_columns)
            .filter(|name| before.has_values_of_format_1() || has_timestamp_column(before, name))
            .cloned()
            .collect()
    }
}

fn has_timestamp_column(table: &ReleasedTable, name: &str) -> bool {
    table.schema.columns.iter().any(|column| {
        column.name == name
            && matches!(
                column.kind,
                ColumnType::Timestamp | ColumnType::LocalTimestamp
            )
    })
}
