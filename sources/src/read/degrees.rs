//! Detects degrees that are read as the metres or feet of a projected CRS.

use geoclaim_common::{Message, Setting};
use geoclaim_geometry::{
    geojson::{BodyCrs, Epsg, Position, ScanOptions, Visitor, scan},
    reproject,
    system::{NO_CODE, ReferenceSystem},
};

use super::{CrsRule, InputNotes, NoteKind, RawBody, ReadProblem};

/// Checks the coordinates of a body in a CRS. Returns whether they show that the CRS is plausible.
/// Degrees that are also valid positions in the CRS only give a note.
///
/// # Errors
/// Returns the problem if they look like degrees, and are outside the area of the CRS.
pub fn check(
    raw: &RawBody,
    crs: &ReferenceSystem,
    rule: CrsRule,
    notes: &InputNotes,
) -> Result<bool, ReadProblem> {
    let options = ScanOptions::for_crs(crs.body_crs());
    let mut largest = LargestOrdinate(0.0);
    // The measurement reports an invalid body.
    let _ = scan(&raw.bytes, &options, &mut largest);
    if !crs.is_projected() {
        return Ok(true);
    }
    judge(largest.0, crs, rule, notes).map_err(|problem| ReadProblem::new(raw.place, problem))
}

/// Decides whether coordinates in a projected CRS are really degrees, by their `largest` magnitude.
/// Returns `true` if that exceeds 180, which rules out degrees, and `false` if it remains open.
///
/// Fails if such small values lie outside the area of the CRS. If they lie inside, or the area is
/// unknown, only adds a warning to `notes`.
pub(crate) fn judge(
    largest: f64,
    crs: &ReferenceSystem,
    rule: CrsRule,
    notes: &InputNotes,
) -> Result<bool, Message> {
    // 0 stands for no coordinates, or only the origin, which proves nothing.
    if largest > 180.0 || largest == 0.0 {
        return Ok(largest > 180.0);
    }
    if crs.epsg == NO_CODE {
        notes.add(NoteKind::LikeDegrees, "a projected system");
        return Ok(false);
    }

    let epsg = Epsg(crs.epsg);
    // Small values can be right if the area of the CRS includes its origin, or is unknown.
    if reproject::uses_origin(epsg)
        || (rule.accepts_any_crs && reproject::named(&epsg.to_string()).is_err())
    {
        notes.add(NoteKind::LikeDegrees, epsg.to_string());
        return Ok(false);
    }

    let problem = message!("the coordinates look like degrees, and are outside the area of {epsg}");
    Err(match rule.declared {
        BodyCrs::Epsg(_) => {
            Setting::Crs.after(message!("{problem}; hint: declare no reference system"))
        }
        _ => Setting::IgnoreCrs.after(message!(
            "{problem}; hint: ignore the reference system of the file"
        )),
    })
}

/// Visitor that finds the largest magnitude of the first two ordinates.
struct LargestOrdinate(f64);

impl Visitor for LargestOrdinate {
    fn position(&mut self, Position { x, y, .. }: Position) {
        self.0 = self.0.max(x.abs()).max(y.abs());
    }
}
