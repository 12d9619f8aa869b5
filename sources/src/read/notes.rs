//! Collects the notes about an input, and the facts that show a missing page.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{InputNote, Message, NoteKind, Setting, ToMessage};
use parking_lot::Mutex;

use super::{
    answers::{ResponsePage, ResponseTally},
    pages::{PageFacts, PageTally},
};

/// Notes about the input of one run. Clones share them.
#[derive(Clone, Default)]
pub struct InputNotes(Arc<Mutex<NoteState>>);

#[derive(Default)]
struct NoteState {
    notes: BTreeMap<NoteKind, InputNote>,
    pages: PageTally,
    responses: ResponseTally,
    accepts_pages: bool,
}

impl InputNotes {
    /// Returns the notes so far, one for each kind.
    pub fn all(&self) -> Vec<InputNote> {
        self.0.lock().notes.values().cloned().collect()
    }

    /// Returns why the input so far is only a part of a server's response, if it says so.
    /// `repeated_ids` is the number of its features that had the id of an earlier one.
    pub fn missing_pages(&self, repeated_ids: u64) -> Option<String> {
        let state = self.0.lock();
        if state.accepts_pages {
            return state.pages.broken.clone();
        }
        state
            .responses
            .gap()
            .map(|gap| gap.cause)
            .or_else(|| state.pages.gap(repeated_ids))
    }

    /// Returns how to get the missing pages, if the URL or the headers of a download show them.
    pub fn advice_for_pages(&self) -> Option<Message> {
        let advice = self.0.lock().responses.gap()?.advice;
        Some(Setting::AcceptPage.after(message!(
            "{advice}; hint: if you want only these rows, accept the page"
        )))
    }

    /// Returns whether a collection is not even a whole page.
    pub fn has_broken_page(&self) -> bool {
        self.0.lock().pages.broken.is_some()
    }

    pub(crate) fn add_response(&self, page: ResponsePage) {
        self.0.lock().responses.add(page);
    }

    pub(crate) fn accept_pages(&self) {
        self.0.lock().accepts_pages = true;
    }

    /// Counts a case. Only the first one keeps its details.
    pub fn add(&self, kind: NoteKind, detail: impl ToMessage) {
        let mut state = self.0.lock();
        let note = state
            .notes
            .entry(kind)
            .or_insert_with(|| InputNote::uncounted(kind, detail.to_message()));
        note.count += 1;
    }

    pub(super) fn add_page(&self, source: &str, page: &PageFacts) {
        let mut state = self.0.lock();
        state.responses.has_end_in_body |= page.shows_position();
        state.pages.add(source, page);
    }
}
