//! Applies the choice of columns to one input, and keeps withheld values out of its ids.

use std::{borrow::Cow, sync::Arc};

use geoclaim_common::{
    Message, Setting,
    columns::{ColumnChoice, USUAL_MEMBERS, has_name},
    values::members,
};
use geoclaim_geometry::geojson::{Mending, member};

use super::{
    InputRun,
    id_copies::{IdCopies, IdMatch, comparable_text},
};
use crate::{
    identity::IdRule,
    read::{EventUnit, FeatureCut, InputBody, RawBody, ReadProblem},
    table::{SourceKey, TableFacts},
};

/// Number of features at the start of a file whose ids are compared before the first one is returned.
const LOOK_AHEAD: usize = 1000;

/// Filter for an input that withholds something.
#[derive(Debug)]
pub struct ColumnFilter {
    pub(super) choice: Arc<ColumnChoice>,
    /// The names that the user has given for this input, and that it must have.
    given: ColumnChoice,
    run: InputRun,
    id_copies: IdCopies,
    /// Number of the next features that the check of their file has compared already.
    checked: usize,
    /// Whether the key of a table is withheld, so that its rows lose their member `id`.
    hides_key: bool,
}

/// Returns the JSON of a feature with the repairs that it gets when it is accepted.
fn repair_json(body: &[u8]) -> Cow<'_, [u8]> {
    Mending::of(body)
        .apply(body)
        .map_or(Cow::Borrowed(body), Cow::Owned)
}

/// Passes the name and the JSON of each property of a feature to `visit`.
fn each_property(body: &[u8], mut visit: impl FnMut(&str, &str)) {
    let properties = member(body, 0..body.len(), "properties")
        .and_then(|range| members(str::from_utf8(&body[range]).ok()?));
    for (name, value) in properties.unwrap_or_default() {
        visit(&name, value.get());
    }
}

/// Returns whether the ids must not repeat a withheld property. An unlisted surrogate key stays the id.
fn is_private_id(choice: &ColumnChoice, name: &str) -> bool {
    has_name(&choice.dropped, name) || !SourceKey::is_surrogate(name)
}

/// Returns the problem of ids that are the values of withheld columns.
fn private_ids(columns: &[String]) -> Message {
    Setting::IdColumns.after(message!(
        "the ids are the values of {columns:?}, which the choice of columns leaves out; hint: take other ids, or, if the key is public, name it among the columns to publish"
    ))
}

impl ColumnFilter {
    /// Returns the filter for an input of a run, with the choice that the user has given for it;
    /// `None` if nothing is withheld.
    ///
    /// # Errors
    /// Returns the problem if a column with the ids, the versions or the event metadata is dropped,
    /// or if whole documents are the events.
    pub fn of(
        run: &InputRun,
        mut given: ColumnChoice,
        unit: EventUnit,
    ) -> Result<Option<Self>, Message> {
        let mut choice = run.columns.choice(false);
        choice.add(&given);
        if !choice.is_limited() {
            return Ok(None);
        }
        if unit == EventUnit::Body {
            let problem = message!(
                "a whole document keeps its bytes; hint: publish its features, or all their columns"
            );
            return Err(Setting::Columns.after(problem));
        }

        let ids = run.id_rule.columns().iter().map(|name| (name, "ids"));
        let version = run.version_property.as_ref().map(|name| (name, "versions"));
        let events = &run.event_properties;
        let event_id = events.id.as_ref().map(|name| (name, "event ids"));
        let time = events.time.as_ref().map(|name| (name, "event times"));
        for (name, role) in ids.chain([version, event_id, time].into_iter().flatten()) {
            if choice.dropped.contains(name) {
                let problem = message!("the column {name:?} has the {role}; hint: do not drop it");
                return Err(Setting::DropColumns.after(problem));
            }
            choice.required.push(name.clone());
            // A path into a listed column need not be a column itself. An unlisted one is not
            // kept for its sake, because that would publish all its other values.
            if let Some(kept) = &given.kept
                && !kept
                    .iter()
                    .any(|column| name.starts_with(&format!("{column}.")))
            {
                given.required.push(name.clone());
            }
        }

        Ok(Some(Self {
            choice: Arc::new(choice),
            given,
            run: run.clone(),
            id_copies: IdCopies::default(),
            checked: 0,
            hides_key: false,
        }))
    }

    /// Checks the columns and the key of a table. If other ids replace a withheld key, the rows
    /// lose their member `id`, which would publish its values.
    pub(super) fn check_table(&mut self, table: &mut TableFacts) -> Result<(), Message> {
        let mut ledger = self.run.columns.state();
        for name in table.property_names() {
            ledger.observe(name, &self.choice);
        }
        // The list of kept columns may also name one that is no property, such as the geometry.
        let kept = self
            .choice
            .kept
            .iter()
            .flatten()
            .chain(&self.choice.required);
        let others = kept.filter(|name| table.other_columns.contains(name));
        ledger.known.extend(others.cloned());
        ledger.check(&self.given)?;

        table.key.apply(&self.choice, &table.schema);
        if table.key.withheld.is_empty() {
            return Ok(());
        }
        let rule = &self.run.id_rule;
        if self.run.is_stream && *rule == IdRule::Member {
            return Err(Setting::IdRule.after(private_ids(&table.key.withheld)));
        }
        // With any other rule, the typed rows of a push keep no member `id`.
        if self.run.is_stream || (*rule == IdRule::Content && self.run.earlier.hides_key) {
            self.hides_key = true;
            table.key = SourceKey {
                object_ids: table.key.object_ids.take(),
                is_frame: table.key.is_frame,
                ..SourceKey::default()
            };
        }
        Ok(())
    }

    /// Checks a file of GeoJSON by its first features, and by further ones until it has shown the
    /// named columns. So also a first feature that lacks a withheld property loses an id that repeats it.
    pub(super) fn check_file(
        &mut self,
        features: impl Iterator<Item = RawBody>,
    ) -> Result<(), Message> {
        for (index, raw) in features.enumerate() {
            let lacks_names = self
                .given
                .names()
                .any(|name| self.run.columns.state().lacks(name));
            if index >= LOOK_AHEAD && !lacks_names {
                break;
            }
            self.observe(&raw.bytes, &[]);
            self.checked += 1;
        }
        self.check_names()?;
        self.check_ids()
    }

    /// Fails if the features so far lack a column that the user has named.
    pub(super) fn check_names(&self) -> Result<(), Message> {
        self.run.columns.state().check(&self.given)
    }

    /// Fails if the ids of a stream repeat a withheld property. A push checks that itself.
    pub(super) fn check_ids(&self) -> Result<(), Message> {
        let copied = self.copied_properties();
        if self.run.is_stream && !self.run.has_other_ids() && !copied.is_empty() {
            return Err(private_ids(&copied));
        }
        Ok(())
    }

    /// Checks the columns that an id is made of.
    ///
    /// # Errors
    /// Returns the problem if one of them is withheld.
    pub fn check_key(&self, mut columns: Vec<String>) -> Result<(), Message> {
        columns.retain(|name| !self.choice.has(name) && is_private_id(&self.choice, name));
        if columns.is_empty() {
            return Ok(());
        }
        Err(private_ids(&columns))
    }

    /// Returns the withheld properties that the members `id` repeat, although they must not.
    pub(super) fn copied_properties(&self) -> Vec<String> {
        let names = self.id_copies.names();
        names
            .filter(|name| is_private_id(&self.choice, name))
            .cloned()
            .collect()
    }

    /// Returns what a row of a table loses.
    pub(super) fn cut(&self) -> FeatureCut {
        FeatureCut {
            choice: Arc::clone(&self.choice),
            drops_id: self.hides_key,
            // The stored ids from content of a dataset are digests of the foreign members too.
            keeps_members: self.run.wants_batches,
        }
    }

    /// Lets a feature of GeoJSON lose what is withheld. `own_ids` has its id and the parts of that,
    /// if its sender gives the id beside the body.
    ///
    /// # Errors
    /// Returns a problem if the id of a feature of a stream repeats a withheld property.
    pub fn apply(&mut self, body: &mut InputBody, own_ids: &[&str]) -> Result<(), ReadProblem> {
        let has_other_ids = self.run.has_other_ids() && own_ids.is_empty();
        // A coincidence that is counted twice would look like a copy.
        if !has_other_ids && self.checked > 0 {
            self.checked -= 1;
            body.cut = Some(self.cut());
            return Ok(());
        }

        let (is_repeated, copied) = self.observe(&body.raw.bytes, own_ids);
        if self.run.is_stream && !has_other_ids && !copied.is_empty() {
            return Err(ReadProblem::new(body.raw.place, private_ids(&copied)));
        }
        body.cut = Some(FeatureCut {
            drops_id: has_other_ids && (is_repeated || self.id_copies.has_copies()),
            ..self.cut()
        });
        Ok(())
    }

    /// Records the columns of a feature, and compares the withheld ones with its member `id` and
    /// its `own_ids`. Returns whether one is equal, and those for which that is no coincidence.
    fn observe(&mut self, body: &[u8], own_ids: &[&str]) -> (bool, Vec<String>) {
        let body = repair_json(body);
        let range_of = |name: &str| member(&body, 0..body.len(), name);
        let mut ids: Vec<_> = own_ids.iter().map(|id| (*id).to_owned()).collect();
        ids.extend(range_of("id").and_then(|range| comparable_text(&body[range])));

        let mut ledger = self.run.columns.state();
        let mut is_repeated = false;
        let mut copied = Vec::new();
        each_property(&body, |name, value| {
            ledger.observe(name, &self.choice);
            // The counts are as bounded as the names that the ledger records.
            if ids.is_empty() || self.choice.has(name) || ledger.lacks(name) {
                return;
            }
            let id_match = self.id_copies.compare(name, value, &ids);
            is_repeated |= id_match != IdMatch::Different;
            if id_match == IdMatch::Copied && is_private_id(&self.choice, name) {
                copied.push(name.to_owned());
            }
        });

        // The user can also name a foreign member.
        for name in self.given.names() {
            if ledger.lacks(name) && !USUAL_MEMBERS.contains(&&**name) && range_of(name).is_some() {
                ledger.known.insert(name.clone());
            }
        }
        (is_repeated, copied)
    }
}
