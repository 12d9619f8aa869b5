//! Reads the bodies of a source, each with its reference system.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use geoclaim_common::{Digest, Fault, FaultKind, Message, limits};
use geoclaim_geometry::{
    geojson::{BodyCrs, Epsg, member, scalar_text},
    reproject,
    system::ReferenceSystem,
    wkb,
};
use geoclaim_table::{HeadBuilder, RowHead, Rows};
use memchr::memmem::Finder;

use super::{InputRun, OpenedText, Opening, Source, column_filter::ColumnFilter};
use crate::{
    identity::{IdRule, number_id},
    read::{
        CrsRule, InputBody, InputNotes, NoteKind, RawBody, ReadContext, ReadOptions, ReadProblem,
        Reader, Reopen, SourceLocation, UNREADABLE_ROW, damaged, degrees, first_unreadable_row,
    },
    table::{DatabaseInput, TableFacts, TypedBatch, TypedBatches},
};

/// Member that every GeoJSON object has.
pub(super) static TYPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"type\""));

/// Iterator over the bodies and problems of a [`Source`].
pub struct SourceBodies {
    /// `None` after a problem that ends the source.
    reader: Option<Reader<Box<dyn io::Read + Send>>>,
    /// The rows of a table for a push. It then has no reader.
    batches: Option<TypedBatches>,
    /// The empty text beside these rows. It keeps the download that they come from.
    _beside_batches: Option<Box<dyn io::Read + Send>>,
    /// The problem that ends the source, until it is returned.
    final_problem: Option<ReadProblem>,
    rule: CrsRule,
    notes: InputNotes,
    name: String,
    run: InputRun,
    /// Whether another source of the run can have row numbers as its ids.
    is_beside_layers: bool,
    table: Option<TableFacts>,
    /// The columns that the user has named for the ids, if there are any.
    id_columns: Option<Arc<[String]>>,
    /// `None` if nothing is withheld.
    filter: Option<ColumnFilter>,
    /// Number of items since the last one that can be GeoJSON.
    invalid_in_a_row: u64,
    /// CRS in which a feature had coordinates that cannot be degrees. Later features in it are not
    /// checked for that.
    plausible_crs: Option<Epsg>,
}

impl Source {
    /// Opens the source, and returns its bodies. What is changed or left out is added to `notes`.
    ///
    /// Unlike a [`Reader`], it follows the reference system that a file names, unless
    /// [`ReadOptions::crs`] declares one. A source that cannot be opened has one problem.
    pub fn bodies(self, options: ReadOptions, notes: &InputNotes) -> SourceBodies {
        let open = Arc::clone(&self.open);
        self.opened_with(options, notes, &mut &*open)
    }

    /// Does the same, but lets `open` take the place of the source's own function.
    pub(super) fn opened_with(
        mut self,
        options: ReadOptions,
        notes: &InputNotes,
        open: &mut dyn FnMut(&Opening) -> io::Result<OpenedText>,
    ) -> SourceBodies {
        let mut rule = CrsRule::of(options.crs).overruled(self.ignores_crs, self.declares_wgs84);
        rule.accepts_any_crs = self.run.takes_any_system;
        if self.is_record {
            rule = rule.converted_by("transform the features to WGS 84 in their producer");
        }
        let mut bodies = SourceBodies::unopened(&self, rule, notes);
        let mut opening = self.opening(
            notes.clone(),
            rule,
            options.max_bytes,
            options.spool.clone(),
        );

        match catch_panic(|| bodies.open(&mut self, &mut opening, &options, open)) {
            Ok(opened) if opened.batches.is_some() => {
                bodies.batches = opened.batches;
                bodies._beside_batches = Some(opened.text);
                bodies.table = opened.table;
            }
            Ok(opened) => {
                let mut context = ReadContext::new(self.name.into(), notes.clone(), Some(rule));
                context.reopen = opened.reopen;
                bodies.reader = Some(Reader::in_context(opened.text, options, context));
                bodies.table = opened.table;
            }
            Err(error) => {
                self.run
                    .so_far()
                    .unreadable_source
                    .get_or_insert(bodies.name.clone());
                self.run.columns.state().is_partial = true;
                let problem = message!("cannot open the source: {error}");
                bodies.final_problem = Some(ReadProblem {
                    is_failure: fault_kind(&error) == Some(FaultKind::Unavailable),
                    ..ReadProblem::new(Default::default(), problem)
                });
            }
        }
        bodies
    }
}

/// Turns a panic into an error. Libraries can panic in a damaged file.
pub(super) fn catch_panic<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err(io::Error::other(damaged())))
}

/// Returns the kind of the [`Fault`] that an I/O error wraps, if it wraps one.
pub(super) fn fault_kind(error: &io::Error) -> Option<FaultKind> {
    Some(error.get_ref()?.downcast_ref::<Fault>()?.kind)
}

impl Iterator for SourceBodies {
    type Item = Result<InputBody, ReadProblem>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(reader) = &mut self.reader else {
            return self.final_problem.take().map(Err);
        };
        let Ok(item) = catch_unwind(AssertUnwindSafe(|| reader.next())) else {
            self.reader = None;
            let problem = message!("cannot read the rest of the source: {}", damaged());
            return Some(Err(ReadProblem::new(Default::default(), problem)));
        };

        let crs = self.table.as_ref().map_or(reader.crs(), |table| table.crs);
        let Some(mut item) = item else {
            self.check_columns_at_end();
            return None;
        };

        match &self.table {
            Some(table) => item = locate_in_table(item, table, &self.run.id_rule),
            None => self.count_invalid(&item),
        }
        Some(item.and_then(|raw| self.check_and_build_body(raw, crs, None)))
    }
}

impl SourceBodies {
    fn unopened(source: &Source, rule: CrsRule, notes: &InputNotes) -> Self {
        let id_columns = source.run.id_rule.columns();
        Self {
            reader: None,
            batches: None,
            _beside_batches: None,
            final_problem: None,
            rule,
            notes: notes.clone(),
            name: source.name.clone(),
            run: source.run.clone(),
            is_beside_layers: source.is_beside_layers,
            table: None,
            id_columns: (!id_columns.is_empty()).then(|| id_columns.into()),
            filter: None,
            invalid_in_a_row: 0,
            plausible_crs: None,
        }
    }

    /// Opens the source, and runs the checks that come before its first feature. Takes over its
    /// choice of columns.
    fn open(
        &mut self,
        source: &mut Source,
        opening: &mut Opening,
        options: &ReadOptions,
        open: &mut dyn FnMut(&Opening) -> io::Result<OpenedText>,
    ) -> io::Result<OpenedText> {
        // An unsupported CRS in the options fails once, and not for each feature.
        if let BodyCrs::Epsg(epsg) = options.crs
            && !self.rule.accepts_any_crs
        {
            reproject::named(&epsg.to_string())
                .map_err(|cause| io::Error::other(self.rule.with_conversion(&cause)))?;
        }
        let given = source.choice.take().unwrap_or_default();
        let mut filter =
            ColumnFilter::of(&self.run, *given, options.event_unit).map_err(io::Error::other)?;
        opening.choice = filter.as_ref().map(|filter| Arc::clone(&filter.choice));

        let mut opened = open(opening)?;
        if let Some(filter) = &mut filter {
            let checked = match (&mut opened.table, &opened.reopen) {
                (Some(table), _) => filter.check_table(table),
                (None, Some(reopen)) if source.is_file => {
                    filter.check_file(self.read_again(reopen, options)?.flatten())
                }
                // A feed or a pipe cannot be read twice, so it is checked at its end.
                _ => Ok(()),
            };
            checked.map_err(io::Error::other)?;
        }
        self.filter = filter;
        let table = opened.table.as_ref();
        let types = table.map_or_else(Vec::new, |table| table.database_columns.clone());
        let is_relation =
            table.is_some_and(|table| table.database_input == Some(DatabaseInput::Relation));
        let table_digest = is_relation.then(|| Digest::of(source.name.as_bytes()).to_string());
        self.run
            .columns
            .adopt(opening.choice.as_deref(), types, table_digest)
            .map_err(io::Error::other)?;
        Ok(opened)
    }

    /// At the end of a text, warns of a named column that no feature has had. That refuses a whole
    /// input, and so do ids that repeat a withheld property.
    fn check_columns_at_end(&self) {
        let Some(filter) = &self.filter else {
            return;
        };
        let in_source = |problem: Message| message!("{}: {problem}", self.name);
        let names = filter.check_names().map_err(in_source);
        if let Err(problem) = &names {
            self.notes.add(NoteKind::UnknownColumn, problem);
        }
        if let Err(problem) = names.and(filter.check_ids().map_err(in_source)) {
            self.run.columns.state().refusal = Some(problem);
        }
    }

    /// Returns the withheld properties that the members `id` of the features so far repeat.
    pub fn copied_properties(&self) -> Vec<String> {
        self.filter
            .as_ref()
            .map(ColumnFilter::copied_properties)
            .unwrap_or_default()
    }

    /// Returns a reader for a further pass over a text. That pass adds no notes.
    fn read_again(
        &self,
        reopen: &Reopen,
        options: &ReadOptions,
    ) -> io::Result<Reader<Box<dyn io::Read + Send>>> {
        let context = ReadContext::new("".into(), InputNotes::default(), Some(self.rule));
        Ok(Reader::in_context(reopen()?, options.clone(), context))
    }

    /// Checks the id and the coordinates of a feature, and returns its body with the choice of
    /// columns and the id settings of the source.
    fn check_and_build_body(
        &mut self,
        mut raw: RawBody,
        crs: BodyCrs,
        wkb: Option<Bytes>,
    ) -> Result<InputBody, ReadProblem> {
        if self.run.id_rule == IdRule::Index {
            raw.place.index = self.run.so_far().index_of(&self.name, raw.place.index);
        }
        self.check_id(&raw)?;
        let degrees_check = self.check_degrees(&raw, crs);

        let mut body = InputBody::new(raw, crs, self.rule);
        match &mut self.filter {
            Some(filter) if self.table.is_some() => body.cut = Some(filter.cut()),
            Some(filter) => filter.apply(&mut body, &[])?,
            None => {}
        }
        body.wkb = wkb;
        body.has_planar_edges = self.table.as_ref().is_some_and(|table| {
            table.database_input.is_some() && table.geometries.edges.is_none()
        });
        body.id_columns.clone_from(&self.id_columns);
        body.object_ids = self
            .table
            .as_ref()
            .and_then(|table| table.key.object_ids.clone());

        degrees_check.map_err(|problem| ReadProblem {
            problem: body.with_id(problem.problem),
            feature_id: body.raw.id_of_rejected(&self.run.id_rule),
            ..problem
        })?;
        Ok(body)
    }

    /// Returns the next rows of a table that gives batches, and the bodies of those rows that had to
    /// be written as GeoJSON. `first` is the index of the first row. After the last batch, the
    /// iterator has the problem that has ended the source.
    pub fn next_batch(
        &mut self,
        first: u64,
    ) -> Option<(Rows, Vec<Result<InputBody, ReadProblem>>)> {
        let mut batches = self.batches.take()?;
        // `None` is the end of the table. The batches stay taken, also after an error.
        match catch_panic(|| batches.next().transpose()).transpose()? {
            Ok(batch) => {
                self.batches = Some(batches);
                self.check_batch(batch, first)
            }
            Err(error) => {
                let place = SourceLocation::in_table(first, self.table.as_ref()?.has_all_rows);
                self.final_problem = Some(ReadProblem {
                    // Only errors of the operating system have a code. Others mean damaged content.
                    is_failure: error.raw_os_error().is_some(),
                    ..ReadProblem::new(place, message!("cannot read the source: {error}"))
                });
                None
            }
        }
    }

    /// Checks the ids of a batch whose first row has the index `first`, and numbers its rows if
    /// their ids are indices. Returns the rows, and the bodies or problems of those that are
    /// GeoJSON lines or are rejected.
    fn check_batch(
        &mut self,
        batch: TypedBatch,
        first_index: u64,
    ) -> Option<(Rows, Vec<Result<InputBody, ReadProblem>>)> {
        let TypedBatch { rows, lines } = batch;
        let table = self.table.clone()?;
        let has_index_ids = *table.key.rule_for(&self.run.id_rule) == IdRule::Index;

        let mut lines = lines.into_iter();
        let mut bodies = Vec::new();
        let mut heads = HeadBuilder::default();
        for (row, index) in (0..rows.len()).zip(first_index..) {
            let place = SourceLocation::in_table(index, table.has_all_rows);
            // A row without an id comes as a line of GeoJSON.
            let is_line = rows.id(row).is_empty();
            if is_line {
                let bytes = lines.next()?;
                let raw = locate_in_table(Ok(RawBody { bytes, place }), &table, &self.run.id_rule);
                let wkb = rows.geometry(row).map(Bytes::copy_from_slice);
                bodies.push(raw.and_then(|raw| self.check_and_build_body(raw, table.crs, wkb)));
            } else if let Err(problem) = self.add_id(|| Some(rows.id(row).to_owned())) {
                bodies.push(Err(ReadProblem::new(place, problem)));
            } else if let BodyCrs::Epsg(epsg) = table.crs
                && rows
                    .geometry(row)
                    .is_some_and(|geometry| !wkb::is_empty(geometry))
            {
                self.plausible_crs = Some(epsg);
            }

            if has_index_ids {
                // The empty id still marks a line, whose body has its own index.
                let id = if is_line {
                    String::new()
                } else {
                    self.run.so_far().index_of(&self.name, index).to_string()
                };
                heads.push(RowHead {
                    id: &id,
                    ..rows.head(row)
                });
            }
        }

        let rows = if has_index_ids {
            rows.with_heads(heads)
        } else {
            rows
        };
        Some((rows, bodies))
    }

    /// Returns the bodies of these rows of its table, in place of those of its text.
    ///
    /// # Errors
    /// Returns the problem if the source could not be opened.
    #[cfg(feature = "postgis")]
    pub(super) fn of_rows<R: Iterator<Item = Result<RawBody, ReadProblem>>>(
        mut self,
        rows: R,
    ) -> Result<impl Iterator<Item = Result<InputBody, ReadProblem>> + use<R>, ReadProblem> {
        if let Some(problem) = self.final_problem.take() {
            return Err(problem);
        }
        let table = self.table.clone().unwrap_or_default();
        Ok(rows.map(move |row| {
            let raw = locate_in_table(row, &table, &self.run.id_rule)?;
            self.check_and_build_body(raw, table.crs, None)
        }))
    }

    /// Returns what is known about the table, if the bodies were made from one.
    pub fn table(&self) -> Option<&TableFacts> {
        self.table.as_ref()
    }

    /// Returns the schema of a table with the chosen columns, and whether the table declares their types.
    pub fn declared(&self) -> Option<(geoclaim_common::schema::Schema, bool)> {
        let table = self.table.as_ref()?;
        let mut schema = table.schema.clone();
        if let Some(filter) = &self.filter {
            schema
                .columns
                .retain(|column| filter.choice.has(&column.name));
        }
        Some((schema, table.has_types))
    }

    /// Checks that the id of a feature is not the row number of one in an earlier source.
    fn check_id(&self, raw: &RawBody) -> Result<(), ReadProblem> {
        self.add_id(|| {
            let range = member(&raw.bytes, 0..raw.bytes.len(), "id")?;
            scalar_text(&raw.bytes[range]).map(number_id)
        })
        .map_err(|problem| ReadProblem::new(raw.place, problem))
    }

    /// Records an id, and fails if a layer of the run has used it as a row number. Calls `id` only
    /// if such a collision is possible.
    fn add_id(&self, id: impl FnOnce() -> Option<String>) -> Result<(), Message> {
        let is_numbered = self.table.as_ref().is_some_and(|table| table.is_numbered);
        if !self.is_beside_layers || is_numbered || self.run.has_other_ids() {
            return Ok(());
        }
        id().map_or(Ok(()), |id| self.run.so_far().add_id(&id))
    }

    /// Counts the successive items that are no GeoJSON objects. After too many it ends the source,
    /// instead of rejecting each further line.
    fn count_invalid(&mut self, item: &Result<RawBody, ReadProblem>) {
        let is_object = item
            .as_ref()
            .is_ok_and(|raw| TYPE.find(&raw.bytes).is_some());
        self.invalid_in_a_row = if is_object {
            0
        } else {
            self.invalid_in_a_row + 1
        };
        if self.invalid_in_a_row >= limits::STRANGERS_IN_A_ROW {
            let problem = message!(
                "cannot read the rest of the source: {} values in a row are no features; hint: check that it is GeoJSON",
                self.invalid_in_a_row
            );
            self.reader = None;
            self.final_problem = Some(ReadProblem::new(Default::default(), problem));
        }
    }

    /// Checks that coordinates in a projected CRS are not degrees. Stops checking that CRS once a
    /// feature has had coordinates that cannot be degrees.
    fn check_degrees(&mut self, raw: &RawBody, crs: BodyCrs) -> Result<(), ReadProblem> {
        let body_crs = ReferenceSystem::of_body(crs);
        let table_crs = self
            .table
            .as_ref()
            .and_then(|table| table.geometries.system.as_ref());
        if let BodyCrs::Epsg(epsg) = crs
            && self.plausible_crs != Some(epsg)
            && degrees::check(raw, table_crs.unwrap_or(&body_crs), self.rule, &self.notes)?
        {
            self.plausible_crs = Some(epsg);
        }
        Ok(())
    }
}

/// Replaces the location in the generated GeoJSON, which the user never sees, by the table's row.
fn locate_in_table(
    item: Result<RawBody, ReadProblem>,
    table: &TableFacts,
    rule: &IdRule,
) -> Result<RawBody, ReadProblem> {
    let row_of = |place: SourceLocation| SourceLocation::in_table(place.index, table.has_all_rows);
    let problem = match item {
        Ok(raw) => {
            if raw.bytes.starts_with(UNREADABLE_ROW.as_bytes())
                && let Some(cause) = first_unreadable_row(&raw.bytes)
            {
                // The reader has taken the id from the key, or from whole columns.
                let is_column = |name: &String| {
                    table
                        .schema
                        .columns
                        .iter()
                        .any(|column| column.name == *name)
                };
                let is_of_rule = !matches!(rule, IdRule::Index | IdRule::Content)
                    && rule.columns().iter().all(is_column);
                ReadProblem {
                    place: raw.place,
                    feature_id: if is_of_rule { cause.feature_id } else { None },
                    ..cause
                }
            } else {
                return Ok(RawBody {
                    place: row_of(raw.place),
                    ..raw
                });
            }
        }
        Err(problem) => problem,
    };

    let place = row_of(problem.place);
    Err(ReadProblem {
        place,
        problem: table
            .key
            .explain(place, &problem.problem)
            .unwrap_or(problem.problem),
        ..problem
    })
}
