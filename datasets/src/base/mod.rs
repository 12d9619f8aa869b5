//! Small types that several jobs use, and that know no releases.

pub(crate) mod address;
pub(crate) mod selection;
pub(crate) mod values;

use std::sync::Arc;

use geoclaim_producer::Problem;

/// Function that receives each feature that is not pushed.
pub(crate) type PushProblemHandler = Arc<dyn Fn(&Problem) + Send + Sync>;

/// Returns a text, or its first letters and an ellipsis if it has more.
pub(crate) fn shortened(text: &str, most_letters: usize) -> String {
    match text.char_indices().nth(most_letters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
