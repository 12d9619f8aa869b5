//! The facts of an ArcGIS layer that its GeoPackage lacks, and the notes and checks that they
//! cause.
#![cfg_attr(not(feature = "http"), allow(dead_code))]

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Message, Setting};

use crate::{
    identity::IdRule,
    read::{NoteKind, ObjectIds},
    source::{DescriptionNeed, EarlierKey, FileOptions, Opening, Purpose},
};

/// A change of a field's type or values.
#[derive(Debug)]
pub(super) struct ServiceNote {
    kind: NoteKind,
    field: String,
    /// The sentence after the name of the field and of the layer.
    rest: String,
}

impl ServiceNote {
    pub(super) fn new(kind: NoteKind, field: &str, rest: String) -> Self {
        let field = field.to_owned();
        Self { kind, field, rest }
    }
}

/// The facts of a layer beside its file.
#[derive(Debug)]
pub(super) struct ServiceLayer {
    pub(super) object_ids: Arc<ObjectIds>,
    /// Whether rows share object ids. The primary key of the file then only counts them.
    pub(super) has_repeated_ids: bool,
    /// Field with the global id.
    pub(super) global_id: Option<String>,
    /// Object id of a row whose global id is missing or not unique.
    pub(super) row_with_bad_global_id: Option<i64>,
    /// Codes that the service has had for its CRS.
    pub(super) former_codes: Vec<u32>,
    /// Code of its CRS, if the file has no definition of that.
    pub(super) undefined_code: Option<u32>,
    /// Fields whose domains are left out, because they depend on the subtype.
    pub(super) subtype_domains: Vec<String>,
    /// Fields that the file lacks.
    pub(super) left_out: Vec<String>,
    pub(super) notes: Vec<ServiceNote>,
    /// The kinds of corrections made to rows, each with the object id of the first such row.
    pub(super) corrections: BTreeMap<NoteKind, i64>,
}

impl ServiceLayer {
    fn key(&self) -> &String {
        &self.object_ids.exclusion.field
    }

    /// Returns the field with the global id, if each row has a distinct one.
    fn unique_global_id(&self) -> Option<&String> {
        match self.row_with_bad_global_id {
            Some(_) => None,
            None => self.global_id.as_ref(),
        }
    }

    /// Turns the options for the URL into those for the file.
    pub(super) fn adjust(&self, options: &mut FileOptions) {
        let repeated = self.has_repeated_ids.then(|| self.key());
        options.layer = None;
        options.id_column = self.unique_global_id().or(repeated).cloned();
        options.former_system_codes.clone_from(&self.former_codes);
    }

    /// Runs when the layer's file is opened. Refuses ids that cannot identify the rows, and adds a
    /// warning to `opening.notes` for each field or row that was changed or left out.
    pub(super) fn open(&self, options: &FileOptions, opening: &Opening) -> Result<(), Message> {
        let Opening { name, notes, .. } = opening;
        if !self.has_repeated_ids {
            self.check_global_id(opening)?;
        } else if !options.as_areas && opening.purpose != Purpose::Schema {
            self.check_repeated_ids(opening)?;
        }

        for field in &self.left_out {
            notes.add(NoteKind::FieldLeftOut, message!("{field:?} of {name}"));
        }
        for (kind, id) in &self.corrections {
            notes.add(*kind, message!("{name} (see the object id {id})"));
        }

        for ServiceNote { kind, field, rest } in &self.notes {
            if opening.wants(field) {
                notes.add(*kind, message!("the field {field:?} of {name} {rest}"));
            }
        }
        if opening.run.earlier.descriptions == DescriptionNeed::Required {
            for field in self
                .subtype_domains
                .iter()
                .filter(|field| opening.wants(field))
            {
                notes.add(NoteKind::SubtypeDomain, message!("{field:?} of {name}"));
            }
        }

        if let Some(code) = self.undefined_code
            && !opening.rule.is_overruled()
        {
            notes.add(NoteKind::UndefinedCode, message!("{code} of {name}"));
        }
        Ok(())
    }

    /// For a layer whose rows share object ids, as in a one-to-many join: fails if the run would take
    /// the ids of its features from the object id.
    fn check_repeated_ids(&self, opening: &Opening) -> Result<(), Message> {
        let run = &opening.run;
        let key = self.key();
        let dataset_uses_object_id = run.earlier.key == EarlierKey::Columns(vec![key.clone()]);
        let uses_object_id = match &run.id_rule {
            IdRule::Member => dataset_uses_object_id || self.unique_global_id().is_none(),
            IdRule::Content => dataset_uses_object_id,
            rule => rule.columns() == [key.as_str()],
        };

        if !uses_object_id {
            return Ok(());
        }
        let mut ids = self.object_ids.ids.clone();
        ids.sort_unstable();
        let pair = ids.windows(2).find(|pair| pair[0] == pair[1]);
        Err(Setting::IdColumns.after(message!(
            "several rows have the object id {}, as in a join of one to many; hint: name the fields that identify a row, such as {key:?} and the key of the joined table",
            pair.map_or(0, |pair| pair[0])
        )))
    }

    /// Handles a global id that is missing or repeated in some rows, so that the object id must replace
    /// it. Fails if that would change the ids of a dataset or a stream, and warns otherwise.
    fn check_global_id(&self, opening: &Opening) -> Result<(), Message> {
        let run = &opening.run;
        let (Some(field), Some(id), IdRule::Member | IdRule::Content) =
            (&self.global_id, self.row_with_bad_global_id, &run.id_rule)
        else {
            return Ok(());
        };

        let cause = format!(
            "some rows lack or share the global id {field:?}, such as that with the object id {id}"
        );
        let exclusion = self.object_ids.exclusion.advice(id);
        let key = self.key();

        if run.earlier.key == EarlierKey::Columns(vec![field.clone()]) {
            return Err(Setting::IdColumns.after(message!(
                "{cause}, and the dataset has its ids from that field; hint: {exclusion}; or change all ids once, to those in {key:?}"
            )));
        }
        if run.is_stream {
            return Err(Setting::IdColumns.after(message!(
                "{cause}; hint: {exclusion}; or, unless the topic has global ids already, take the ids from {key:?}"
            )));
        }
        let note = format_args!("{field:?} of {} (see the object id {id})", opening.name);
        opening.notes.add(NoteKind::UnfitGlobalId, note.to_string());
        Ok(())
    }
}
