//! Reports columns that are renamed because their name comes twice.

use geoclaim_common::{Message, Setting};

use super::Opening;
use crate::read::NoteKind;

impl Opening {
    /// Reports that a column with a duplicate `name` is renamed to `new`. Fails if the choice of
    /// columns keeps only one of the two, because either can be the private one. If the renamed one
    /// is dropped and earlier runs can have published the other, it only warns.
    pub(super) fn report_renamed(&self, name: &str, new: &str) -> Result<(), Message> {
        let cause = format!("has several columns {name:?}, so one is called {new:?}");
        // The choice is unambiguous if it names the new column, or if the ids come from the other.
        if let Some(choice) = &self.choice
            && choice.has(name) != choice.has(new)
            && !choice.names().any(|column| column == new)
            && !self
                .run
                .id_rule
                .columns()
                .iter()
                .any(|column| column == name)
        {
            let problem = Setting::DropColumns.after(message!(
                "{cause}, and either can be the private one; hint: rename one in the source, or also leave out {new:?}"
            ));
            let may_be_published =
                self.run.is_stream || self.run.earlier.former_types.contains_key(name);
            if choice.has(new) || !may_be_published {
                return Err(message!("it {problem}"));
            }
            let detail = message!("{} {problem}", self.name);
            self.note_choice(detail);
            return Ok(());
        }

        let detail = message!("{} {cause}", self.name);
        self.notes.add(NoteKind::RenamedColumn, detail);
        Ok(())
    }
}
