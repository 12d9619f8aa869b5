//! Reads sources as one table, in batches that can be measured on any thread. Stores and sends nothing.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{
    Body, Envelope, Fault, Timestamp, envelope::Content, schema::Schema, values::BinaryText,
};
use geoclaim_geometry::{
    geojson::{BodyCrs, Cursor, GeoJsonType},
    reproject,
};

use super::{
    Problem, ProblemKind, PublishSettings, Source,
    missing_ids::MissingIds,
    other_members::note_other_members,
    prepare::{prepare_in, prepare_with_facts},
};
pub use crate::read::cells::{RowDigest, RowMemory};
use crate::{
    read::{
        InputBody, InputNote, InputNotes, NoteKind, RawBody, ReadProblem, SourceLocation,
        cells::CellRequest,
    },
    source::InputRun,
};

/// Most rows and bytes of a batch. With more, the allocator would get its buffers from the system each time.
const BATCH: (usize, usize) = (1_024, 256 << 10);

/// What a source says about its rows.
#[derive(Debug)]
pub struct SourceFacts {
    /// Name for messages.
    pub name: String,
    /// `None` for GeoJSON.
    pub schema: Option<Schema>,
    /// Whether the source declares the types of that schema.
    pub has_types: bool,
    /// How its values have bytes.
    pub binary: BinaryText,
}

impl SourceFacts {
    /// Returns the problem of an invalid row.
    pub fn problem(&self, place: SourceLocation, problem: String) -> Problem {
        Problem {
            source: self.name.clone(),
            place,
            problem,
            kind: ProblemKind::Invalid,
        }
    }
}

/// Rows of one source.
#[derive(Debug)]
pub struct InputBatch {
    /// The source.
    pub source: Arc<SourceFacts>,
    /// Size of the rows.
    pub bytes: usize,
    items: Vec<Result<InputBody, ReadProblem>>,
}

impl InputBatch {
    /// Returns the digests of the cells of its rows, where the source has them.
    pub fn cells(&self) -> impl Iterator<Item = &RowDigest> {
        self.items
            .iter()
            .flatten()
            .filter_map(|it| it.cells.as_ref())
    }
}

/// A valid feature.
#[derive(Debug)]
pub struct MeasuredRow {
    /// Its envelope. A claim check is that of the uncompressed body.
    pub envelope: Envelope,
    /// Its GeoJSON.
    pub body: Bytes,
    /// Place of the properties in the body.
    pub properties: Option<Range<usize>>,
    /// Place of the type of the geometry in the body, with its quotes.
    pub geometry_type: Option<Range<usize>>,
    /// Whether the geometry has heights.
    pub has_heights: bool,
}

/// Reader of the sources of one table.
#[derive(Debug)]
pub struct TableReader {
    settings: PublishSettings,
    /// The same without compression and covers, which only the bodies need that are stored.
    measuring: PublishSettings,
    missing_ids: MissingIds,
    /// What was changed or left out so far.
    pub notes: InputNotes,
}

impl TableReader {
    /// Creates a reader.
    pub fn new(settings: PublishSettings) -> Self {
        let mut measuring = settings.clone();
        (measuring.zstd_level, measuring.measure.cover_bytes) = (None, 0);
        Self {
            settings,
            measuring,
            missing_ids: MissingIds::default(),
            notes: InputNotes::default(),
        }
    }

    /// Returns what was changed or left out so far. Both kinds of copy get the bytes of a binary column.
    pub fn input_notes(&self) -> Vec<InputNote> {
        let mut all = self.notes.all();
        all.retain(|it| it.kind != NoteKind::BinaryColumn);
        all
    }

    /// Passes at least one batch of each source to `visit`, with the source's own coordinates. Blocks.
    /// Returns the columns that an [earlier choice](Source::with_earlier_choice) drops, and that a source lacks.
    ///
    /// # Errors
    /// Returns the first error of `visit`.
    pub fn read(
        &self,
        sources: Vec<Source>,
        memory: Arc<dyn RowMemory>,
        mut visit: impl FnMut(InputBatch) -> Result<(), Fault>,
    ) -> Result<Vec<String>, Fault> {
        let mut run = InputRun::new(self.settings.id_rule.clone(), None);
        run.cells = Some(CellRequest {
            memory,
            choice: None,
        });
        for source in sources {
            let (name, is_layer) = (source.name().to_owned(), source.is_layer());
            let source = source.in_own_crs().in_run(run.clone());
            let bodies = source.bodies(self.settings.read_options(), &self.notes);
            let (schema, has_types) = bodies.declared().unzip();
            let source = Arc::new(SourceFacts {
                name,
                schema,
                has_types: has_types == Some(true),
                binary: if is_layer {
                    BinaryText::Hexadecimal
                } else {
                    BinaryText::Base64
                },
            });
            let (mut items, mut bytes) = (Vec::new(), 0);
            for item in bodies {
                bytes += item.as_ref().map_or(0, |it| it.raw.bytes.len());
                items.push(item);
                if items.len() >= BATCH.0 || bytes >= BATCH.1 {
                    let (source, items) = (
                        Arc::clone(&source),
                        std::mem::replace(&mut items, Vec::with_capacity(BATCH.0)),
                    );
                    visit(InputBatch {
                        source,
                        bytes: std::mem::take(&mut bytes),
                        items,
                    })?;
                }
            }
            visit(InputBatch {
                source,
                bytes,
                items,
            })?;
        }
        Ok(run.gone_columns())
    }

    /// Returns the settings.
    pub fn settings(&self) -> &PublishSettings {
        &self.settings
    }

    /// Passes each body of a batch to `measure`, as [`InputBody::accept`] does. Returns its results with the
    /// bodies that it has accepted. `measure` also gets the digest of the cells, if the source has one, and
    /// no bytes for a row that the [`RowMemory`] has spared.
    pub fn accept<T>(
        &self,
        batch: InputBatch,
        mut measure: impl FnMut(&RawBody, BodyCrs, Option<RowDigest>) -> Result<T, ReadProblem>,
    ) -> impl Iterator<Item = Result<(T, InputBody), Problem>> {
        let problem = move |problem: ReadProblem, has_no_id| Problem {
            source: batch.source.name.clone(),
            place: problem.place,
            problem: problem.problem,
            kind: match problem.is_failure {
                true => ProblemKind::Failed,
                false if has_no_id => ProblemKind::NoId,
                false => ProblemKind::Invalid,
            },
        };
        batch.items.into_iter().map(move |item| {
            let mut body = item.map_err(|it| problem(it, false))?;
            // A corrected body is no longer what its cells give.
            let mut cells = body.cells;
            let measured = match cells.is_some() && body.raw.bytes.is_empty() {
                true => measure(&body.raw, body.crs, cells),
                false => body.accept(&self.notes, |raw, crs| measure(raw, crs, cells.take())),
            };
            match measured {
                Ok(measured) => Ok((measured, body)),
                Err(it) => {
                    let ids = &self.missing_ids;
                    let has_no_id = ids.add_if_without_id(&body.raw, body.crs, &self.settings);
                    Err(problem(it, has_no_id))
                }
            }
        })
    }

    /// Counts features without a geometry in the notes.
    pub fn note_without_geometry(&self, count: u64) {
        (0..count).for_each(|_| self.notes.add(NoteKind::NoGeometry, ""));
    }

    /// Measures a body.
    ///
    /// # Errors
    /// Returns the problem of an invalid body.
    pub fn measure(&self, raw: &RawBody, crs: BodyCrs) -> Result<MeasuredRow, ReadProblem> {
        let (record, members, has_heights) =
            prepare_with_facts(crs, raw, Timestamp::from_millis(0), &self.measuring)?;
        let (mut envelope, body) = (record.envelope, raw.bytes.clone());
        envelope.occurred_at = None;
        note_other_members(&body, &members, &self.notes);
        let geometry = match members.kind {
            _ if envelope.bbox.is_none() => None,
            GeoJsonType::Feature => members.geometry,
            _ => Some(0..body.len()),
        };
        Ok(MeasuredRow {
            geometry_type: geometry.and_then(|at| type_of(&body, at.start)),
            properties: members.properties,
            envelope,
            body,
            has_heights,
        })
    }

    /// Returns the body to store for a measured envelope with a claim check, and completes the envelope.
    ///
    /// # Errors
    /// Returns an error if the body cannot be compressed.
    pub fn body_to_store(&self, envelope: &mut Envelope, bytes: Bytes) -> Result<Body, Fault> {
        let id = &envelope.feature_id;
        let cannot =
            |why: String| Fault::unavailable(format!("cannot store the feature {id:?}: {why}"));
        let crs = reproject::of_published(&envelope.crs).map_err(cannot)?;
        let crs = crs.map_or(BodyCrs::IgnoredMember, BodyCrs::Epsg);
        let settings = PublishSettings {
            id_rule: crate::IdRule::Index,
            inline_limit_bytes: 0,
            ..self.settings.clone()
        };
        let raw = RawBody {
            bytes,
            place: Default::default(),
        };
        let record = prepare_in(crs, &raw, Timestamp::from_millis(0), &settings);
        let record = record.map_err(|it| cannot(it.problem))?;
        let body = record
            .body
            .ok_or_else(|| cannot("it has no claim check".to_owned()))?;
        (envelope.cells, envelope.content) = (record.envelope.cells, Content::Claim(body.claim()));
        // With a long id, the record has no room for both.
        if super::prepare::record_of(envelope, settings.form).bytes() + 64
            >= geoclaim_common::limits::CLAIM_RECORD_BYTES
        {
            envelope.cells = None;
            envelope.others.clear();
        }
        Ok(body)
    }

    /// Returns the names of properties that would identify the features without an id, the best first.
    pub fn id_properties(&self) -> Vec<String> {
        self.missing_ids.suggestions(&self.settings.id_rule)
    }
}

/// Returns the digest of the cells of an accepted body, unless it had to be corrected.
pub fn cells_of(body: &InputBody) -> Option<RowDigest> {
    body.cells
}

/// Returns the place of the type of a valid geometry. It has only one, mostly before its coordinates.
fn type_of(body: &[u8], start: usize) -> Option<Range<usize>> {
    let mut cursor = Cursor::at(body, start);
    cursor.open_object().ok()?;
    loop {
        let (key, start) = (cursor.next_key().ok()??, cursor.position());
        cursor.skip_value().ok()?;
        if cursor.key_is(&key, "type") {
            return Some(start..cursor.position());
        }
    }
}

/// Returns the record that announces an envelope.
pub fn record(
    envelope: &Envelope,
    settings: &PublishSettings,
) -> geoclaim_common::stream::OutgoingRecord {
    super::prepare::record_of(envelope, settings.form)
}

/// Returns the name that an envelope has for a reference system.
pub fn crs_name(crs: BodyCrs) -> String {
    super::prepare::crs_of(crs)
}
