//! Reads sources as one table, in batches that any thread can look at. Stores and sends nothing.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use geoclaim_common::{
    Body, Envelope, Fault, Message, Timestamp, ToMessage, schema::Schema, values::Spelling,
};
use geoclaim_geometry::geojson::{BodyCrs, MemberRanges};
use geoclaim_sources::{
    plumbing::ColumnLedger,
    read::{InputBody, InputNote, InputNotes, NoteKind, RawBody, ReadProblem, SourceLocation},
    source::{DecimalMark, EarlierData, InputRun, SourceBodies},
};
use geoclaim_table::{Rows, description::TableDescription};

use super::{
    Problem, PublishSettings, Source,
    missing_ids::MissingIds,
    other_members::note_other_members,
    prepare::{prepare_in, record_of},
};
pub use super::{measure::ambiguous_edge_problem, other_members::outline_of};
use crate::IdRule;
pub use geoclaim_sources::table::{DatabaseInput, GeometryFacts, SourceKey, unfit_problem};

/// Maximum number of bodies in a batch of GeoJSON.
const BATCH_BODIES: usize = 4_096;

/// Size at which such a batch ends.
const BATCH_BYTES: usize = 1 << 20;

/// What a source says about its rows.
#[derive(Debug, Default)]
pub struct SourceFacts {
    /// Name for messages.
    pub name: String,
    /// `None` for GeoJSON.
    pub schema: Option<Schema>,
    /// Whether the source declares the types of that schema. Otherwise, its values have shown them.
    pub has_types: bool,
    /// Columns whose types earlier versions have guessed in another way, or that depend on their values.
    pub guessed_columns: Vec<String>,
    /// How GeoJSON has its values.
    pub spelling: Spelling,
    /// Reference system of the rows of a table.
    pub crs: BodyCrs,
    /// What a table says about its geometries.
    pub geometries: GeometryFacts,
    /// Whether the index of a row is its number in a table.
    pub has_all_rows: bool,
    /// Most characters in the columns that declare a limit.
    pub widths: BTreeMap<String, u32>,
    /// What explains it, if that is wanted.
    pub description: TableDescription,
    /// Its columns that are not chosen.
    pub left_out: Vec<String>,
    /// The key of a table.
    pub key: SourceKey,
    /// Left-out properties of GeoJSON that its member `id` repeats. Known at the end of the source.
    pub id_copies: OnceLock<Vec<String>>,
    /// Columns of a CSV file that the options declare as text.
    pub text_columns: Vec<String>,
    /// Decimal mark of a CSV file that the options or the dataset declare.
    pub decimal_mark: Option<DecimalMark>,
    /// `None` for a file.
    pub database_input: Option<DatabaseInput>,
}

impl SourceFacts {
    /// Returns the problem of an invalid row.
    pub fn problem(&self, location: SourceLocation, problem: impl ToMessage) -> Problem {
        Problem::invalid(&self.name, location, problem)
    }

    /// Returns the problem of the row with an index and an id.
    pub fn problem_of_row(&self, index: u64, id: &str, problem: impl ToMessage) -> Problem {
        let location = SourceLocation::in_table(index, self.has_all_rows);
        let problem = self
            .key
            .explain(location, &problem.to_message())
            .unwrap_or_else(|| message!("id {id:.80}: {problem}"));
        self.problem(location, problem)
    }
}

/// Rows of one source.
#[derive(Debug)]
pub struct InputBatch {
    /// The source.
    pub source: Arc<SourceFacts>,
    /// Size of the rows that are GeoJSON.
    pub bytes: usize,
    /// Index of the first row in its source.
    pub first: u64,
    /// The rows of a table. Each one with an empty id also has a body, with its id
    /// and its geometry.
    pub rows: Option<Rows>,
    /// The bodies, and the problems of the source.
    pub bodies: Vec<Result<InputBody, ReadProblem>>,
}

/// Reader of the sources of one table.
pub struct TableReader {
    settings: PublishSettings,
    missing_ids: MissingIds,
    /// What was changed or left out so far.
    pub notes: InputNotes,
}

impl TableReader {
    /// Creates a reader.
    pub fn new(settings: PublishSettings) -> Self {
        Self {
            settings,
            missing_ids: MissingIds::default(),
            notes: InputNotes::default(),
        }
    }

    /// Returns what was changed or left out so far. Both kinds of copy get the bytes of a binary column.
    pub fn input_notes(&self) -> Vec<InputNote> {
        let mut notes = self.notes.all();
        notes.retain(|note| note.kind != NoteKind::BinaryColumn);
        notes
    }

    /// Passes at least one batch of each source to `visit`, with the source's own coordinates. `columns` has the
    /// choice of columns, and records those of the sources. Blocks.
    ///
    /// # Errors
    /// Returns the first error of `visit`.
    pub fn read(
        &self,
        sources: Vec<Source>,
        earlier: EarlierData,
        columns: &ColumnLedger,
        mut visit: impl FnMut(InputBatch) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut run = InputRun::new(self.settings.id_rule.clone(), None);
        run.wants_batches = true;
        run.takes_any_system = true;
        run.columns = columns.clone();
        run.earlier = Arc::new(earlier);

        for source in sources {
            let mut facts = SourceFacts {
                name: source.name().to_owned(),
                spelling: if source.is_layer() {
                    Spelling::Layer
                } else {
                    Spelling::Plain
                },
                ..SourceFacts::default()
            };
            let source = source.in_own_crs().in_run(run.clone());
            let bodies = source.bodies(self.settings.read_options(), &self.notes);

            if let Some((table, (schema, has_types))) = bodies.table().zip(bodies.declared()) {
                facts.left_out = table
                    .property_names()
                    .filter(|name| schema.columns.iter().all(|column| column.name != **name))
                    .cloned()
                    .collect();
                facts.key = table.key.clone();
                facts.text_columns.clone_from(&table.text_columns);
                facts.widths.clone_from(&table.widths);
                facts.description.clone_from(&table.description);
                facts.schema = Some(schema);
                facts.decimal_mark = table.decimal_mark;
                facts.database_input = table.database_input;
                facts.has_types = has_types;
                facts.guessed_columns.clone_from(&table.guessed_columns);
                facts.crs = table.crs;
                facts.geometries = table.geometries.clone();
                facts.has_all_rows = table.has_all_rows;
            }

            each_batch(bodies, &Arc::new(facts), &mut visit)?;
        }
        Ok(())
    }

    /// Returns the settings.
    pub fn settings(&self) -> &PublishSettings {
        &self.settings
    }

    /// Passes a body to `scan`, as [`InputBody::accept`] does. Returns its id, the result, and the accepted body.
    ///
    /// # Errors
    /// Returns the problem of the body.
    pub fn accept<T>(
        &self,
        source: &SourceFacts,
        body: Result<InputBody, ReadProblem>,
        scan: impl Fn(&RawBody, BodyCrs) -> Result<(MemberRanges, T), ReadProblem>,
    ) -> Result<AcceptedBody<T>, Problem> {
        let mut body = body.map_err(|cause| Problem::of_body(&source.name, cause, false))?;
        let (id, members, scanned) = body
            .accept(&self.notes, |raw, crs| {
                let (members, scanned) = scan(raw, crs)?;
                let id = source
                    .key
                    .rule_for(&self.settings.id_rule)
                    .feature_id(&raw.bytes, &members, raw.place.index)
                    .map_err(|problem| ReadProblem::new(raw.place, problem))?;
                Ok((id, members, scanned))
            })
            .map_err(|cause| {
                let has_no_id =
                    self.missing_ids
                        .add_if_without_id(&body.raw, body.crs, &self.settings);
                Problem::of_body(&source.name, cause, has_no_id)
            })?;

        let has_choice = body.has_column_choice();
        note_other_members(&body.raw.bytes, &members, &self.notes, has_choice, |name| {
            body.keeps_member(name)
        });
        Ok(AcceptedBody {
            id,
            members,
            scanned,
            body,
        })
    }

    /// Counts features without a geometry in the notes.
    pub fn note_without_geometry(&self, count: u64) {
        for _ in 0..count {
            self.notes.add(NoteKind::NoGeometry, "");
        }
    }

    /// Counts a row of a table with an open ring in the notes.
    pub fn note_mended(&self) {
        self.notes.add(NoteKind::MendedGeometry, "");
    }

    /// Returns the name of the property that the ids must come from, if the settings name one.
    pub fn id_property(&self) -> Option<&str> {
        match &self.settings.id_rule {
            IdRule::Property(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the names of properties that would identify the features without an id, the best first.
    pub fn id_properties(&self) -> Vec<String> {
        self.missing_ids.suggestions(&self.settings.id_rule)
    }
}

/// A valid body.
#[derive(Debug)]
pub struct AcceptedBody<T> {
    /// Id of its feature.
    pub id: String,
    /// Byte ranges of its members.
    pub members: MemberRanges,
    /// What the caller has found in it.
    pub scanned: T,
    /// Its bytes and its reference system.
    pub body: InputBody,
}

/// Passes the features of a source to `visit` in batches: first those that it reads as rows, then
/// single bodies. The last batch can be empty.
fn each_batch(
    mut bodies: SourceBodies,
    source: &Arc<SourceFacts>,
    visit: &mut impl FnMut(InputBatch) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let batch_from = |first| InputBatch {
        source: Arc::clone(source),
        bytes: 0,
        first,
        rows: None,
        bodies: Vec::new(),
    };

    let mut batch = batch_from(0);
    while let Some((rows, row_bodies)) = bodies.next_batch(batch.first) {
        let next = batch_from(batch.first + rows.len() as u64);
        batch.rows = Some(rows);
        batch.bodies = row_bodies;
        visit(std::mem::replace(&mut batch, next))?;
    }

    for body in &mut bodies {
        batch.bytes += body.as_ref().map_or(0, |body| body.raw.bytes.len());
        batch.bodies.push(body);
        if batch.bodies.len() >= BATCH_BODIES || batch.bytes >= BATCH_BYTES {
            let next = batch_from(batch.first + batch.bodies.len() as u64);
            visit(std::mem::replace(&mut batch, next))?;
        }
    }

    source.id_copies.get_or_init(|| bodies.copied_properties());
    visit(batch)
}

/// Returns the envelope of a valid feature, and its body if that must be stored.
///
/// # Errors
/// Returns why the body cannot be measured or compressed.
pub fn prepare_feature(
    id: &str,
    bytes: Bytes,
    crs: BodyCrs,
    settings: &PublishSettings,
) -> Result<(Envelope, Option<Body>), Message> {
    // The body need not contain an id. This rule always gives one, which `id` replaces below.
    let index_settings = PublishSettings {
        id_rule: IdRule::Index,
        ..settings.clone()
    };
    let raw = RawBody {
        bytes,
        place: SourceLocation::default(),
    };
    // The time is a placeholder, and is removed below.
    let record = prepare_in(crs, &raw, Timestamp::from_millis(0), &index_settings)
        .map_err(|cause| cause.problem)?;

    let mut envelope = record.envelope;
    id.clone_into(&mut envelope.feature_id);
    // With a long id, the record has no room for its optional members.
    if record.body.is_some()
        && record_of(&envelope, settings.form).bytes() + 64
            >= geoclaim_common::limits::CLAIM_RECORD_BYTES
    {
        envelope.cells = None;
        envelope.others.clear();
    }
    envelope.occurred_at = None;
    Ok((envelope, record.body))
}

/// Returns the record that announces an envelope.
pub fn record(
    envelope: &Envelope,
    settings: &PublishSettings,
) -> geoclaim_common::stream::OutgoingRecord {
    record_of(envelope, settings.form)
}
