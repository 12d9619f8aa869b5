//! What the layers of a job should have: what they remember, with the options of the job, at a release.

use std::sync::Arc;

use geoclaim_common::{Fault, Setting};
use geoclaim_consumer::sink::table::IdOrigin;

use super::{
    PullJob,
    group::HeldLayer,
    note::CopyNote,
    plan::{GroupPlan, PullPlan},
};
use crate::{
    TargetCrs,
    selection::{TableChoice, TableSelection, in_table},
    state::release::{Release, ReleaseChoice, ReleaseFiles, ReleasedTable},
};

/// Returns where the ids of a layer come from. A note of an earlier version does not say, but its release does.
async fn ids_of(
    held: Option<&CopyNote>,
    files: &ReleaseFiles,
    wanted: (&Release, &ReleasedTable),
) -> Result<IdOrigin, Fault> {
    let Some(held) = held else {
        return Ok(IdOrigin::default());
    };
    let mut own = None;
    if held.id_rule.is_none() && held.release != wanted.0.digest {
        own = files.release_if_kept(&held.release).await?;
    }
    Ok(held.ids(&own.as_ref().map_or(wanted.1, Release::first_table).rules.id))
}

impl PullJob {
    /// Returns a note with the source, the areas and the other options that all layers share.
    pub(super) async fn wanted(&self, held: Option<CopyNote>) -> Result<CopyNote, Fault> {
        let is_new = held.is_none();
        let mut note = match held {
            Some(held) => held,
            None => CopyNote::new(self.topic_of_new_layer().await?),
        };
        if let Some(url) = self.store.as_ref().filter(|_| is_new || !self.keeps_store) {
            note.set_store(url);
        }
        if let Some(name) = self.topic.as_ref().filter(|_| !self.keeps_topic) {
            note.topic.clone_from(name);
        }
        self.areas
            .iter()
            .for_each(|areas| note.set_areas(areas.as_deref()));
        note.tables = self.tables.clone().unwrap_or(note.tables);
        note.choice.epsg = self.crs.map_or(note.choice.epsg, TargetCrs::code);
        note.is_clipping = self.is_clipping.unwrap_or(note.is_clipping);
        note.is_like_source = self.is_like_source.unwrap_or(note.is_like_source);
        note.is_pinned = self
            .release
            .map_or(note.is_pinned, |it| it != ReleaseChoice::Latest);
        if note.clips() && cfg!(not(feature = "objects")) {
            let detail = "cannot clip the features: it is not compiled in; build geoclaim with the feature objects";
            return Err(Fault::configuration(detail).about(Setting::CargoFeatures));
        }
        Ok(note)
    }

    /// Returns the chosen ones of some tables, each with the filter and the columns that the job gives for it.
    fn choices(
        &self,
        shared: &CopyNote,
        all: &[String],
    ) -> Result<Vec<(String, TableChoice)>, Fault> {
        let selection = TableSelection {
            names: shared.tables.clone(),
            filters: self.table_filters.clone(),
        };
        let general = TableChoice {
            filter: self.filter.clone().flatten(),
            columns: self.columns.clone(),
            epsg: shared.choice.epsg,
        };
        selection.choices(&general, all)
    }

    /// Returns the note of one layer: the shared one, with what only this layer has.
    fn note_of(&self, shared: &CopyNote, held: Option<&HeldLayer>, given: TableChoice) -> CopyNote {
        let own = held.map(|it| it.note.clone()).unwrap_or_default();
        let mut note = shared.for_layer(own);
        let forgets_filter = self.forgets || self.filter == Some(None);
        note.choice = TableChoice {
            filter: given
                .filter
                .or(note.choice.filter.filter(|_| !forgets_filter)),
            columns: given
                .columns
                .or(note.choice.columns.filter(|_| !self.forgets)),
            epsg: given.epsg,
        };
        note.keeps_geometry_column &= self.crs != Some(TargetCrs::Source);
        note
    }

    /// Returns whether the layers have what the job wants, as far as that shows without the manifest.
    pub(super) fn is_current(&self, shared: &CopyNote, held: &[HeldLayer]) -> bool {
        let tables = Vec::from_iter(held.iter().map(|it| it.table().to_owned()));
        let is_current = |(held, (_, given)): (&HeldLayer, (String, TableChoice))| {
            held.status.is_intact
                && !held.note.has_unbound_filter()
                && held.note == self.note_of(shared, Some(held), given)
        };
        held.len() == shared.layer_count.max(1)
            && self
                .choices(shared, &tables)
                .is_ok_and(|all| all.len() == held.len() && held.iter().zip(all).all(is_current))
    }

    /// Plans all layers. Returns `None` if another pull has just made one.
    pub(super) async fn plan(
        &self,
        mut shared: CopyNote,
        held: &[HeldLayer],
        (files, release): (&ReleaseFiles, &Release),
    ) -> Result<Option<GroupPlan>, Fault> {
        let remembers = self.tables.is_none()
            && shared
                .tables
                .iter()
                .flatten()
                .any(|it| release.table(it).is_none());
        let choices = self.choices(&shared, &release.names()).map_err(|fault| {
            if remembers {
                let advice = format!(
                    "the copy remembers this choice, which release {} no longer fits",
                    release.number
                );
                fault.advising(&advice).about(Setting::AllTables)
            } else {
                fault
            }
        })?;
        shared.layers = self.pattern(held, release.has_names());
        shared.layer_count = if shared.layers.is_some() {
            choices.len()
        } else {
            0
        };
        let tables = Vec::from_iter(choices.iter().map(|it| &*it.0));
        let Some(pairing) = self.paired(&tables, held, &shared).await? else {
            return Ok(None);
        };
        let mut layers = Vec::new();
        let chosen = release
            .tables
            .iter()
            .filter(|it| tables.contains(&&*it.name));
        for ((table, (_, given)), (layer, held)) in chosen.zip(&choices).zip(pairing.layers) {
            let note = self.note_of(&shared, held.as_ref(), given.clone());
            let plan = self
                .plan_layer((layer, held), note, (files, release, table))
                .await;
            layers.push(Arc::new(plan.map_err(|it| in_table(&table.name, it))?));
        }
        Ok(Some(GroupPlan {
            layers,
            dropped: pairing.dropped,
            stamp: release.stamp(&shared.topic),
            note: shared,
        }))
    }

    async fn plan_layer(
        &self,
        (layer, held): (String, Option<HeldLayer>),
        mut note: CopyNote,
        (files, release, table): (&ReleaseFiles, &Release, &ReleasedTable),
    ) -> Result<PullPlan, Fault> {
        let before = held.as_ref().map(|it| &it.note);
        note.note_table(table);
        let ids_before = ids_of(before, files, (release, table)).await?;
        let chosen = note
            .choice
            .of_dataset(&table.upgraded().schema, note.clips());
        let (choice, mut shape) = chosen.map_err(|fault| {
            if before.is_some_and(|it| it.choice == note.choice) {
                fault.advising(&format!(
                    "the layer remembers this selection, which release {} no longer fits",
                    release.number
                ))
            } else {
                fault
            }
        })?;
        table.make_room_for_cuts(&mut shape);
        let earlier = held.as_ref().map(|it| &it.status.shape);
        let earlier =
            earlier.filter(|it| self.crs != Some(TargetCrs::Source) && !it.lacks_geometry);
        let wanted = shape.clone();
        let is_straight = earlier.is_some_and(|it| shape.stay_usable_as(it));
        note.keeps_geometry_column = shape != wanted;
        Ok(PullPlan {
            areas: table.areas_for(note.areas().as_ref())?,
            is_straight,
            place: self.place()?,
            layer,
            held,
            ids: note.ids(""),
            ids_before,
            files: files.clone(),
            table: table.clone(),
            choice,
            shape: if note.is_like_source {
                shape.like_source()
            } else {
                shape.of_copy()
            },
            note,
        })
    }
}
