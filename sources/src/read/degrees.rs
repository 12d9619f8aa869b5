//! Notices degrees that are read as the metres or feet of a projected system.

use geoclaim_common::Setting;
use geoclaim_geometry::{
    geojson::{BodyCrs, Epsg, Position, ScanOptions, Visitor, scan},
    reproject,
    system::{NO_CODE, ReferenceSystem},
};

use super::{CrsRule, InputNotes, NoteKind, RawBody, ReadProblem};

/// Checks the coordinates of a body in a system. Returns whether they show that the system is
/// plausible. Degrees that are valid places of the system are only noted.
///
/// # Errors
/// Returns the problem if they look like degrees, and are outside the area of the system.
#[doc(hidden)]
pub fn check(
    raw: &RawBody,
    system: &ReferenceSystem,
    rule: CrsRule,
    notes: &InputNotes,
) -> Result<bool, ReadProblem> {
    let options = ScanOptions::for_crs(system.body_crs());
    let mut largest = LargestOrdinate(0.0);
    // The measurement reports an invalid body.
    let _ = scan(&raw.bytes, &options, &mut largest);
    if !system.is_projected() {
        return Ok(true);
    }
    let epsg = (system.epsg != NO_CODE).then_some(Epsg(system.epsg));
    judge(largest.0, epsg, rule, notes).map_err(|it| ReadProblem::new(raw.place, it))
}

/// Does the same for the largest magnitude of the coordinates in a projected system. The area of one
/// without a code is unknown, so its degrees are only noted.
pub(crate) fn judge(
    largest: f64,
    epsg: Option<Epsg>,
    rule: CrsRule,
    notes: &InputNotes,
) -> Result<bool, String> {
    match epsg {
        _ if largest > 180.0 || largest == 0.0 => {}
        None => notes.add(NoteKind::LikeDegrees, "a projected system"),
        Some(epsg)
            if reproject::uses_origin(epsg)
                || (rule.takes_any && reproject::named(&epsg.to_string()).is_err()) =>
        {
            notes.add(NoteKind::LikeDegrees, epsg)
        }
        Some(epsg) => {
            let problem =
                format!("the coordinates look like degrees, and are outside the area of {epsg}");
            return Err(match rule.declared {
                BodyCrs::Epsg(_) => {
                    Setting::Crs.after(problem + "; hint: declare no reference system")
                }
                _ => Setting::IgnoreCrs
                    .after(problem + "; hint: ignore the reference system of the file"),
            });
        }
    }
    Ok(largest > 180.0)
}

/// Visitor that finds the largest magnitude of the first two ordinates.
struct LargestOrdinate(f64);

impl Visitor for LargestOrdinate {
    fn position(&mut self, Position { x, y, .. }: Position) {
        self.0 = self.0.max(x.abs()).max(y.abs());
    }
}
