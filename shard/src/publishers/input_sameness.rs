//! Keeps the notes about an input from becoming warnings in each run of a scheduled job.

use geoclaim_common::{InputNote, NoteKind};

use crate::{Notice, notice::NoticeList};

/// What an input has in common with the one before it.
#[derive(Clone, Copy, Debug, Default)]
pub struct InputSameness {
    /// It has the same columns and the same CRS.
    pub schema: bool,
    /// No feature has been added or changed.
    pub features: bool,
    /// Each feature without a geometry had none before.
    pub missing_geometries: bool,
}

impl InputSameness {
    /// Returns whether the previous run has already reported this kind of remark about the same data.
    fn repeats(self, kind: NoteKind) -> bool {
        match kind {
            NoteKind::NoGeometry => self.missing_geometries,
            NoteKind::BinaryColumn
            | NoteKind::MissingValueMarks
            | NoteKind::NumbersAsText
            | NoteKind::RenamedColumn
            | NoteKind::RetypedField
            | NoteKind::SubtypeDomain
            | NoteKind::UndefinedCode
            | NoteKind::UndefinedSystem => self.schema,
            NoteKind::BeyondPole
            | NoteKind::Curves
            | NoteKind::CutCharacter
            | NoteKind::LikeDegrees
            | NoteKind::ListOfProperties
            | NoteKind::LongEdges
            | NoteKind::MendedGeometry
            | NoteKind::MixedTypes
            | NoteKind::PrefixedIds
            | NoteKind::RoundTheEarth
            | NoteKind::RowNumbers
            | NoteKind::SharedFolder => self.features && self.schema,
            // Nothing that is stored shows whether the same data was lost before.
            _ => false,
        }
    }

    /// Gives a notice for each remark about the input that is new, and only logs the repeated ones.
    pub fn give_notes(self, notes: impl IntoIterator<Item = InputNote>, notices: &NoticeList) {
        for note in notes {
            if self.repeats(note.kind) {
                tracing::info!(
                    note = note.message().without_settings().sentence(),
                    "as before"
                );
            } else {
                notices.give(Notice::Input(note));
            }
        }
    }
}
