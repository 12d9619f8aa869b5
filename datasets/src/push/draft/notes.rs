//! Tells what was changed or left out while a table of a push was read.

use geoclaim_common::Fault;
use geoclaim_producer::read::{InputNote, NoteKind};
use geoclaim_shard::plumbing::{InputSameness, NoticeList};

use super::table::ExaminedTable;
use crate::{push::PushJob, release::ReleasedTable};

impl PushJob {
    /// Gives the notices for the notes about a table.
    pub(crate) fn give_input_notes(
        &self,
        table: &str,
        notes: &[InputNote],
        same: InputSameness,
        notices: &NoticeList,
    ) {
        let named = notes.iter().cloned().map(|mut note| {
            // The only table has the name of its dataset. Other notes mostly name their file.
            if !table.is_empty() {
                note.table = Some(table.to_owned());
            } else if matches!(note.kind, NoteKind::NoGeometry | NoteKind::OtherMembers) {
                note.table = Some(self.connection.topic_name().to_owned());
            }
            note
        });
        same.give_notes(named, notices);
    }
}

/// Returns in which respects a table equals its `earlier` version, so that warnings about the input
/// need not be repeated. `examined` is `None` if the comparison has failed.
pub(super) fn sameness(
    examined: Option<&ExaminedTable>,
    earlier: Option<&ReleasedTable>,
    notes: &[InputNote],
) -> Result<InputSameness, Fault> {
    let Some((ExaminedTable { table, rows, .. }, earlier)) = examined.zip(earlier) else {
        return Ok(InputSameness::default());
    };
    let features = table.counts.added + table.counts.changed == 0;
    let warns_of_no_geometry = notes.iter().any(|note| note.kind == NoteKind::NoGeometry);
    let missing_geometries = match rows {
        // Format 1 is compared without bounding boxes.
        Some(rows) if warns_of_no_geometry && !features && earlier.has_row_index() => {
            !rows.staged.newly_lacks_geometry(&rows.comparison)?
        }
        _ => features,
    };
    Ok(InputSameness {
        schema: earlier.schema == table.schema,
        features,
        missing_geometries,
    })
}
