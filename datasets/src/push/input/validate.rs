//! Checks one batch of an input, on any thread.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{Fault, Message, Setting, limits, values::CellType};
use geoclaim_geometry::{extent::ambiguous_edge_of_wkb, geojson::BodyCrs, system::ReferenceSystem};
use geoclaim_producer::{
    Problem,
    publish::table::{AcceptedBody, InputBatch, SourceFacts, TableReader, ambiguous_edge_problem},
    read::{InputBody, ReadProblem},
};
use geoclaim_table::{
    EncodedRows, HeadBuilder, RowHead, Rows,
    arrow_array::{
        builder::{BinaryBuilder, StringBuilder},
        cast::AsArray as _,
    },
};

use super::statistics::{RowStatistics, StatisticsCollector};
use crate::release::{
    DigestScheme, StagedRows, Stager, chosen_members, feature_head, scan_feature, spilled_bytes,
    untyped, with_spelled,
};

/// What a batch of an input is checked with.
pub(super) struct BatchValidator {
    pub(super) reader: Arc<TableReader>,
    pub(super) stager: Stager,
}

/// The rows of a batch without a fault.
pub(super) enum ValidatedRows {
    Typed(Box<StagedRows>),
    Untyped {
        encoded: EncodedRows,
        /// Length of the geometries that are in the spill file instead.
        spilled_bytes: usize,
        source: Arc<SourceFacts>,
        /// Index of the first row in its source.
        first: u64,
    },
}

/// A checked batch.
pub(super) struct ValidatedBatch {
    pub(super) rows: Option<ValidatedRows>,
    /// Number of valid rows.
    pub(super) valid: u64,
    pub(super) problems: Vec<Problem>,
    pub(super) stats: RowStatistics,
}

/// A batch that is being checked.
struct BatchValidation<'a> {
    reader: &'a TableReader,
    source: &'a SourceFacts,
    collector: StatisticsCollector<'a>,
    problems: Vec<Problem>,
    valid: u64,
    /// Number of valid rows without coordinates.
    without_coordinates: u64,
    /// The geometries that GeoJSON gives the rows, if they are compared with features that have passed through that.
    spelled: Option<BinaryBuilder>,
}

impl BatchValidator {
    /// Validates a batch and collects its statistics. If no row is faulty, typed rows are staged,
    /// and those of GeoJSON are encoded to be typed later.
    pub(super) fn accept(&self, batch: InputBatch) -> Result<ValidatedBatch, Fault> {
        let InputBatch {
            source,
            first,
            rows,
            bodies,
            ..
        } = batch;
        let mut validation = BatchValidation {
            reader: &self.reader,
            source: &source,
            collector: StatisticsCollector::new(&source, &self.reader.settings().id_rule),
            problems: Vec::new(),
            valid: 0,
            without_coordinates: 0,
            spelled: (!matches!(*self.stager.scheme, DigestScheme::Rows)).then(BinaryBuilder::new),
        };
        let is_typed = rows.is_some();
        let rows = match rows {
            Some(rows) => validation.validate_table(rows, bodies, first),
            None => validation.validate_geojson(bodies),
        };
        self.reader
            .note_without_geometry(validation.without_coordinates);

        let BatchValidation {
            collector,
            problems,
            valid,
            spelled,
            ..
        } = validation;
        let spelled = spelled.map(|mut builder| builder.finish());
        let stats = collector.stats;
        let rows = if rows.is_empty() || !problems.is_empty() {
            None
        } else if is_typed {
            // A table with more than one CRS is refused later.
            let epsg = stats.epsg_codes.first().copied().unwrap_or_default();
            let staged = self.stager.stage(rows, spelled, epsg, (source, first))?;
            Some(ValidatedRows::Typed(Box::new(staged)))
        } else {
            let mut rows = self.stager.spill.put(rows)?;
            let spilled_bytes = spilled_bytes(&rows);
            if let Some(spelled) = spelled {
                rows = with_spelled(rows, spelled);
            }
            let encoded = EncodedRows::of(&rows)?;
            Some(ValidatedRows::Untyped {
                encoded,
                spilled_bytes,
                source,
                first,
            })
        };
        Ok(ValidatedBatch {
            rows,
            valid,
            problems,
            stats,
        })
    }
}

impl BatchValidation<'_> {
    /// Adds the geometry of a row, and the one that GeoJSON gives it.
    fn add_geometry(&mut self, geometry: Option<&[u8]>, spelled: Option<&[u8]>, epsg: u16) {
        let has_coordinates = geometry.is_some_and(|wkb| self.collector.add_geometry(wkb, epsg));
        self.without_coordinates +=
            u64::from(!has_coordinates && !self.source.geometries.is_absent);
        if let Some(builder) = &mut self.spelled {
            builder.append_option(spelled);
        }
    }

    /// Returns the problem of a geometry with a long edge whose direction matters, unless the settings or the source say
    /// how to read that.
    fn long_edge_problem(&self, geometry: Option<&[u8]>, crs: BodyCrs) -> Option<Message> {
        let mut options = self.reader.settings().measure;
        let is_planar = self.source.database_input.is_some();
        if self.source.geometries.edges.is_some() || !options.long_edges.rejects(is_planar) {
            return None;
        }
        options.scan.crs = crs;
        options.cover_bytes = 0;
        ambiguous_edge_of_wkb(geometry?, &options).map(ambiguous_edge_problem)
    }

    /// Validates a GeoJSON feature, and appends its id, flags and geometry to `headers`. Returns
    /// `None` and records the problem if it is faulty. `keeps_members` keeps its foreign members
    /// too.
    fn add_body(
        &mut self,
        body: Result<InputBody, ReadProblem>,
        keeps_members: bool,
        headers: &mut HeadBuilder,
    ) -> Option<AcceptedBody<Option<Bytes>>> {
        let options = self.reader.settings().measure.scan;
        let accepted = self.reader.accept(self.source, body, |raw, crs| {
            scan_feature(&raw.bytes, options, crs).map_err(|error| raw.problem(&error))
        });
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(problem) => {
                self.problems.push(problem);
                return None;
            }
        };

        let (flags, members) =
            feature_head(&accepted.id, &accepted.body.raw.bytes, &accepted.members);
        // Members are withheld only now, because the stored ids from content are digests of them too.
        let members = members
            .and_then(|object| chosen_members(&object, |name| accepted.body.keeps_member(name)));
        let geometry = accepted.body.wkb.as_deref().or(accepted.scanned.as_deref());
        if let Some(why) = self.long_edge_problem(geometry, accepted.body.crs) {
            let body = &accepted.body;
            self.problems
                .push(self.source.problem(body.raw.place, body.with_id(why)));
            return None;
        }
        self.add_geometry(
            geometry,
            accepted.scanned.as_deref(),
            ReferenceSystem::of_body(accepted.body.crs).epsg,
        );
        if self.source.schema.is_some() && accepted.members.open_rings > 0 {
            self.reader.note_mended();
        }

        headers.push(RowHead {
            id: &accepted.id,
            flags,
            geometry,
            members: if keeps_members {
                members.as_deref()
            } else {
                None
            },
            ..RowHead::default()
        });
        Some(accepted)
    }

    /// Validates GeoJSON features. Returns them as rows whose properties are still JSON text.
    fn validate_geojson(&mut self, bodies: Vec<Result<InputBody, ReadProblem>>) -> Rows {
        let mut headers = HeadBuilder::with_capacity(bodies.len(), 0);
        let mut texts = StringBuilder::with_capacity(bodies.len(), 0);
        for body in bodies {
            let Some(AcceptedBody {
                id, members, body, ..
            }) = self.add_body(body, true, &mut headers)
            else {
                continue;
            };

            let properties = members
                .properties
                .and_then(|range| str::from_utf8(&body.raw.bytes[range]).ok());
            texts.append_option(properties);
            match self.collector.add_feature(&id, properties.unwrap_or("{}")) {
                Ok(()) => self.valid += 1,
                Err(why) => self
                    .problems
                    .push(self.source.problem(body.raw.place, body.with_id(why))),
            }
        }
        untyped(headers, texts.finish())
    }

    /// Validates typed rows, and returns them. A row with an empty id takes its id and geometry
    /// from the next of the `bodies`. `first` is the index of the first row in its source.
    fn validate_table(
        &mut self,
        mut rows: Rows,
        bodies: Vec<Result<InputBody, ReadProblem>>,
        first: u64,
    ) -> Rows {
        let epsg = ReferenceSystem::of_body(self.source.crs).epsg;
        let mut headers = (!bodies.is_empty()).then(HeadBuilder::default);
        let mut bodies = bodies.into_iter();
        let mut faulty = 0;
        let mut reasons = BTreeMap::new();
        for row in 0..rows.len() {
            if let Some(headers) = &mut headers
                && rows.id(row).is_empty()
            {
                let is_valid = bodies
                    .next()
                    .and_then(|body| self.add_body(body, false, headers))
                    .is_some();
                if !is_valid {
                    // A placeholder keeps the headers in line with the rows.
                    headers.push(RowHead::default());
                    faulty += 1;
                }
                continue;
            }
            if let Some(headers) = &mut headers {
                headers.push(rows.head(row));
            }
            self.add_geometry(rows.geometry(row), rows.geometry(row), epsg);
            let why = self.long_edge_problem(rows.geometry(row), self.source.crs);
            reasons.extend(why.map(|why| (row, why)));
        }

        // Further bodies are the problems with which the source has failed after these rows.
        for body in bodies {
            self.add_body(body, false, &mut HeadBuilder::default());
        }
        if let Some(headers) = headers {
            rows = rows.with_heads(headers);
        }

        self.collector.add_ids(&rows);
        self.collector.add_widths(&rows);
        self.collector.add_filled(&rows);
        self.collector.stats.long_integers.add(&rows);

        let earlier_problems = self.problems.len();
        reasons.extend(oversized_rows(&rows, self.reader.settings().body_bytes));
        for (row, why) in reasons {
            // A row without an id is faulty, and has its problem already.
            if !rows.id(row).is_empty() {
                self.problems.push(self.source.problem_of_row(
                    first + row as u64,
                    rows.id(row),
                    &why,
                ));
            }
        }
        self.valid += (rows.len() - faulty - (self.problems.len() - earlier_problems)) as u64;
        rows
    }
}

/// Returns the rows that are too large or too deeply nested for a topic, by their indexes, each
/// with the reason.
fn oversized_rows(rows: &Rows, max_bytes: u64) -> BTreeMap<usize, Message> {
    let mut reasons = BTreeMap::new();
    if rows.memory() as u64 > max_bytes {
        for (row, bytes) in rows.weights().into_iter().enumerate() {
            if bytes as u64 > max_bytes {
                let why = message!(
                    "the row has {bytes} bytes, and the limit is {max_bytes}; hint: raise the maximum size of a body"
                );
                reasons.insert(row, Setting::BodyBytes.after(why));
            }
        }
    }

    for (column, values) in rows.columns.iter().zip(&rows.cells) {
        if column.kind != CellType::Json {
            continue;
        }
        let texts = values.as_string::<i32>().iter().enumerate();
        for (row, _) in texts.filter(|(_, json)| json.is_some_and(is_too_deep)) {
            let why = message!(
                "the column {:?} is nested more than {} levels deep; hint: ask the owner of the data to correct the value, or leave out the column",
                column.name,
                limits::JSON_DEPTH
            );
            reasons.insert(row, Setting::DropColumns.after(why));
        }
    }
    reasons
}

fn is_too_deep(json: &str) -> bool {
    // Few values have enough brackets to need the scan.
    let brackets = json
        .bytes()
        .filter(|byte| matches!(byte, b'[' | b'{'))
        .count();
    if brackets < limits::JSON_DEPTH / 2 {
        return false;
    }
    // The limit applies to a whole feature, so the value is scanned at the depth of a property.
    let feature = format!(r#"{{"type":"Feature","geometry":null,"properties":{{"":{json}}}}}"#);
    scan_feature(feature.as_bytes(), Default::default(), Default::default()).is_err()
}
