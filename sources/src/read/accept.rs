//! Retries a rejected body in the CRS that it names, and with its small flaws corrected.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{Message, ToMessage};
use geoclaim_geometry::{
    geojson::{BodyCrs, Mending, ScanError, check_crs, member, scalar_text},
    system::ReferenceSystem,
};

use super::{FeatureCut, InputNotes, ObjectIds, RawBody, ReadProblem, crs::CrsRule, with_row_id};
use crate::{identity::id_of_properties, metadata::EventMetadata};

/// Body of a [`Source`](crate::source::Source), with its reference system.
#[derive(Clone, Debug)]
pub struct InputBody {
    /// The bytes and their location.
    pub raw: RawBody,
    /// Reference system of the coordinates.
    pub crs: BodyCrs,
    /// For a push, the WKB of a row of a table. The bytes have only what GeoJSON can hold of that.
    pub wkb: Option<Bytes>,
    /// The id, version and time that the sender of a feed has set for the event.
    pub metadata: Option<Box<EventMetadata>>,
    /// Whether it is a `geometry` of PostGIS, which takes a long edge as it is written.
    pub has_planar_edges: bool,
    rule: CrsRule,
    /// What [`Self::accept`] removes.
    pub(crate) cut: Option<FeatureCut>,
    /// The columns that the user has named for the ids, if there are any.
    pub(crate) id_columns: Option<Arc<[String]>>,
    pub(crate) object_ids: Option<Arc<ObjectIds>>,
}

impl InputBody {
    /// Creates a body in this CRS, without WKB or metadata.
    pub fn new(raw: RawBody, crs: BodyCrs, rule: CrsRule) -> Self {
        Self {
            raw,
            crs,
            wkb: None,
            metadata: None,
            has_planar_edges: false,
            rule,
            cut: None,
            id_columns: None,
            object_ids: None,
        }
    }

    /// Returns whether a choice of columns applies, which withholds all foreign members of the geometry.
    pub fn has_column_choice(&self) -> bool {
        self.cut.is_some()
    }

    /// Returns whether a push stores a member of the feature.
    pub fn keeps_member(&self, name: &str) -> bool {
        self.cut
            .as_ref()
            .is_none_or(|cut| cut.choice.has_member(name))
    }

    /// Removes the properties that are not chosen from the body, and calls `measure` with the result.
    /// Fails if they cannot be removed, also if `measure` accepts the original body.
    fn measure_chosen<T>(
        &mut self,
        measure: &mut impl FnMut(&RawBody, BodyCrs) -> Result<T, ReadProblem>,
    ) -> Result<T, ReadProblem> {
        let Some(cut) = &self.cut else {
            return measure(&self.raw, self.crs);
        };
        let Some(bytes) = cut.apply(&self.raw.bytes) else {
            let problem = message!("the name of a member is no valid text; hint: correct it");
            // A syntax error that `measure` finds is the better message, so it comes first.
            return measure(&self.raw, self.crs)
                .and(Err(ReadProblem::new(self.raw.place, problem)));
        };

        let place = self.raw.place;
        let chosen = RawBody { bytes, place };
        // Only a problem of the original body has its true location in the source.
        let measured =
            measure(&chosen, self.crs).map_err(|problem| match measure(&self.raw, self.crs) {
                Err(original) if original.problem == problem.problem => original,
                _ => problem,
            });
        self.raw = chosen;
        measured
    }

    /// Calls `measure` with the body and its reference system. The body then has only the properties that
    /// its source has chosen.
    ///
    /// If that fails, corrects the body and calls it again. The body then has the system of its own
    /// `crs` member, and none of the flaws that [`Mending`] finds. These are counted in `notes`.
    ///
    /// # Errors
    /// Returns the last problem of `measure`, or that of a `crs` member.
    pub fn accept<T>(
        &mut self,
        notes: &InputNotes,
        measure: impl FnMut(&RawBody, BodyCrs) -> Result<T, ReadProblem>,
    ) -> Result<T, ReadProblem> {
        self.measure_with_repairs(notes, measure)
            .map_err(|problem| ReadProblem {
                problem: self.with_id(problem.problem),
                ..problem
            })
    }

    /// Names the id in a problem of a row of a table.
    pub fn with_id(&self, problem: impl ToMessage) -> Message {
        let problem = problem.to_message();
        if let Some(ids) = &self.object_ids
            && let Some(explained) = ids.explain(self.raw.place, &problem)
        {
            return explained;
        }
        // Only the rows of a table have the line 0. In a text, the line locates the problem.
        if self.raw.place.line > 0 {
            return problem;
        }
        with_row_id(
            self.id_from_columns().or_else(|| self.id_from_member()),
            problem,
        )
    }

    fn id_from_columns(&self) -> Option<String> {
        let body = &self.raw.bytes;
        let properties = member(body, 0..body.len(), "properties")?;
        id_of_properties(body, properties, self.id_columns.as_ref()?)
    }

    fn id_from_member(&self) -> Option<String> {
        let body = &self.raw.bytes;
        scalar_text(&body[member(body, 0..body.len(), "id")?])
    }

    /// Calls `measure`. If it rejects the content, repairs the body, takes the CRS from its `crs`
    /// members, and calls it once more. Each repair is counted in `notes`.
    fn measure_with_repairs<T>(
        &mut self,
        notes: &InputNotes,
        mut measure: impl FnMut(&RawBody, BodyCrs) -> Result<T, ReadProblem>,
    ) -> Result<T, ReadProblem> {
        let problem = match self.measure_chosen(&mut measure) {
            Err(problem) if !problem.is_failure => problem,
            measured => return measured,
        };

        let mut mending = Mending::of(&self.raw.bytes);
        let crs = self.crs_of_members(&mut mending)?;
        match mending.apply(&self.raw.bytes) {
            Some(mended) => self.raw.bytes = mended.into(),
            // Nothing has changed, so a second attempt would fail in the same way.
            None if crs == self.crs => return Err(problem),
            None => {}
        }
        if let BodyCrs::Epsg(_) = crs
            && crs != self.crs
        {
            super::degrees::check(&self.raw, &ReferenceSystem::of_body(crs), self.rule, notes)?;
        }
        self.crs = crs;

        let measured = self.measure_chosen(&mut measure)?;
        for flaw in mending.flaws() {
            notes.add((*flaw).into(), "");
        }
        Ok(measured)
    }

    /// Returns the CRS that the body's `crs` members name, and fails if they disagree. Adds a
    /// replacement to `mending` for each such member that a consumer would refuse.
    fn crs_of_members(&self, mending: &mut Mending) -> Result<BodyCrs, ReadProblem> {
        let body = &self.raw.bytes;
        let mut first_crs = None;
        for member in mending.crs_members().to_vec() {
            let Some(name) = self.rule.name_in(&body[member.clone()]) else {
                mending.replace(member, "null".to_owned());
                continue;
            };

            let locate = |problem: Message| {
                let place = self
                    .raw
                    .place
                    .within(body, &ScanError::new(member.start, ""));
                ReadProblem::new(place, problem)
            };
            let crs = self.rule.choose(Some(&name)).map_err(locate)?;
            if *first_crs.get_or_insert(crs) != crs {
                return Err(locate(
                    self.rule
                        .with_conversion("the body names two reference systems"),
                ));
            }

            if check_crs(body, member.clone(), crs).is_err() {
                let name = crs.epsg();
                let standard = format!(r#"{{"type":"name","properties":{{"name":"{name}"}}}}"#);
                mending.replace(member, standard);
            }
        }
        Ok(first_crs.unwrap_or(self.crs))
    }
}
