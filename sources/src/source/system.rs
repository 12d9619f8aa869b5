//! Decides which reference system the rows of a table have.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use geoclaim_common::{Message, Setting};
use geoclaim_geometry::geojson::{BodyCrs, Epsg};
use geoclaim_geometry::system::{NO_CODE, ReferenceSystem, WGS_84, epsg_of_esri};

use super::{Opening, Purpose, gdal};
use crate::read::CrsRule;
use crate::read::NoteKind;

impl Opening {
    /// Decides the CRS of the rows of a table, from the one that it declares and the settings. For
    /// a push, it also returns the definition that the release carries.
    pub(super) fn system_of(
        &self,
        declared: ReferenceSystem,
    ) -> Result<(BodyCrs, Option<ReferenceSystem>), Message> {
        self.system_by(self.rule, declared)
    }

    /// As [`Self::system_of`], with a rule that has the advice for the format of the input.
    pub(super) fn system_by(
        &self,
        rule: CrsRule,
        declared: ReferenceSystem,
    ) -> Result<(BodyCrs, Option<ReferenceSystem>), Message> {
        let declared = self.reconcile_with_earlier(declared);
        // The settings win, or no CRS needs checking because only the schema is wanted.
        if rule.ignores_names
            || self.purpose == Purpose::Schema
            || (rule.is_declared && declared.epsg == NO_CODE)
        {
            return Ok((rule.declared, None));
        }

        if declared.is_local() {
            let stays_local = rule.accepts_any_crs && !self.run.earlier.assumes_wgs84;
            self.warn_of_undefined_crs(&declared, stays_local);
            return Ok(if stays_local {
                (declared.body_crs(), Some(declared))
            } else {
                (rule.declared, None)
            });
        }

        // Without a push, the CRS must be one that geoclaim can transform, which `choose` checks.
        if !rule.accepts_any_crs {
            let name = if declared.epsg == NO_CODE {
                declared.to_string()
            } else {
                Epsg(declared.epsg).to_string()
            };
            return Ok((rule.choose(Some(&name))?, None));
        }

        let definition = with_wkt(declared);
        let crs = match definition.epsg {
            NO_CODE => definition.body_crs(),
            WGS_84 => rule.choose(Some("EPSG:4326"))?,
            code => rule.choose(Some(&Epsg(code).to_string()))?,
        };
        Ok((crs, Some(definition)))
    }

    /// Returns the declared CRS, but keeps the unknown CRS of the dataset if the table declares an
    /// undefined Cartesian one. Reports a CRS that has the code of the earlier one with other
    /// parameters.
    fn reconcile_with_earlier(&self, declared: ReferenceSystem) -> ReferenceSystem {
        let Some(earlier) = &self.run.earlier.system else {
            return declared;
        };
        if earlier.is_unknown() && declared == ReferenceSystem::cartesian() {
            return earlier.clone();
        }
        if declared.is_edited_from(earlier) && !self.rule.is_declared {
            let choice = format!(
                "{} names {earlier}, but has other parameters, so it has a system of its own",
                self.name
            );
            self.note_choice(choice);
        }
        declared
    }

    /// Warns that the coordinate epoch of a table is lost, if it has one.
    pub(super) fn warn_of_lost_epoch(&self, epoch: Option<f64>) {
        if let Some(epoch) = epoch {
            let detail = format!("{epoch} of {}", self.name);
            self.notes.add(NoteKind::CoordinateEpoch, detail);
        }
    }

    /// Returns the CRS of the dataset, if the table declares the same one with a newer code.
    /// `former_codes` are the codes that the source says this CRS has had.
    pub(super) fn crs_with_earlier_code(
        &self,
        declared: &ReferenceSystem,
        former_codes: &[u32],
    ) -> Option<ReferenceSystem> {
        let earlier = self.run.earlier.system.as_ref()?;
        let (authority, code) = earlier.authority()?;
        let is_esri_alias =
            authority == "ESRI" && declared.is_plain() && epsg_of_esri(code) == Some(declared.epsg);
        let is_renamed = earlier.authority() != declared.authority()
            && (is_esri_alias || former_codes.contains(&code));
        if !is_renamed || self.rule.is_overruled() || self.run.earlier.allows_other_system {
            return None;
        }

        let warning = format!(
            "the dataset keeps the code {earlier} for the CRS of {}, which is the same as {declared}; to take that code, allow a change of the schema once",
            self.name
        );
        self.note_choice(Setting::SchemaChange.after(warning));
        Some(earlier.clone())
    }

    /// Warns that the CRS of a table is not tied to the Earth. Unless it `stays_local`, the
    /// coordinates count as WGS 84.
    pub(super) fn warn_of_undefined_crs(&self, crs: &ReferenceSystem, stays_local: bool) {
        let outcome = match (stays_local, crs.is_unknown()) {
            (false, _) => "its coordinates count as WGS 84",
            (true, true) => {
                "its coordinates count as WGS 84 if they can be degrees, and otherwise have no place on the Earth"
            }
            (true, false) if crs.wkt().is_some() => return,
            (true, false) => "its coordinates have no place on the Earth",
        };
        self.notes.add(
            NoteKind::UndefinedSystem,
            message!("{} has {crs}, so {outcome}", self.name),
        );
    }
}

/// Adds the WKT that databases need to a CRS that has only PROJJSON, if GDAL is installed.
fn with_wkt(system: ReferenceSystem) -> ReferenceSystem {
    if system.is_plain() || system.wkt().is_some() {
        return system;
    }

    let wkt = system
        .projjson()
        .map(|json| json.to_string())
        .or_else(|| {
            system
                .authority()
                .map(|(name, number)| format!("{name}:{number}"))
        })
        .filter(|definition| definition.starts_with('{') || definition.starts_with("ESRI:"))
        .and_then(|definition| gdal::wkt_of(&definition));
    match wkt {
        Some(wkt) => system.with_wkt(&wkt),
        None => system,
    }
}
