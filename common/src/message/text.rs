//! Writes a message as a text.

use std::{borrow::Cow, fmt};

use super::{Message, Phrase};
use crate::{Setting, limits};

/// The words between the parts of a message.
struct Marks {
    further_cause: &'static str,
    hint: &'static str,
    /// A command ends its line, so that it can be copied.
    hint_after_command: &'static str,
}

const MARKED: Marks = Marks {
    further_cause: "; also: ",
    hint: "; hint: ",
    hint_after_command: "\nhint: ",
};

const PLAIN: Marks = Marks {
    further_cause: "; and ",
    hint: "; ",
    hint_after_command: "\n",
};

impl Message {
    /// Returns the message as a plain sentence, for a place where its parts get no lines of their
    /// own, such as a report.
    pub fn sentence(&self) -> String {
        self.text(&PLAIN, Phrase::to_string) + &Setting::shown(self.settings())
    }

    /// Returns the text for an object whose bytes must not depend on the front end.
    #[doc(hidden)]
    pub fn stored_text(&self) -> String {
        self.text(&MARKED, Phrase::to_string) + &Setting::in_rust(self.settings())
    }

    /// Returns the [sentence](Self::sentence) as one line, for a log or a dead letter.
    ///
    /// Control characters are escaped. Each foreign text of the action and the causes is cut after
    /// [`limits::ERROR_TEXT_BYTES`]. Hints and settings stay whole.
    pub fn one_line(&self) -> String {
        let mut line = String::new();
        for character in self.text(&PLAIN, with_foreign_text_cut).chars() {
            if character.is_control() {
                line.extend(character.escape_default());
            } else {
                line.push(character);
            }
        }
        line + &Setting::shown(self.settings())
    }

    /// Leaves out the settings. `write` gives the text of the action and of each cause.
    fn text(&self, marks: &Marks, write: fn(&Phrase) -> String) -> String {
        let mut text = self
            .action()
            .map(|action| write(action) + ": ")
            .unwrap_or_default();
        text += &Vec::from_iter(self.causes().map(write)).join(marks.further_cause);
        if let Some(outcome) = self.outcome() {
            text += &format!("; {outcome}");
        }

        let mut mark = marks.hint;
        for hint in self.hints() {
            text += &format!("{mark}{}", hint.advice);
            mark = marks.hint;
            if let Some(command) = &hint.command {
                text += &format!(":\n  {command}");
                mark = marks.hint_after_command;
            }
        }
        text
    }
}

fn with_foreign_text_cut(phrase: &Phrase) -> String {
    let mut text = String::new();
    for piece in &phrase.0 {
        match piece {
            Cow::Owned(foreign) if foreign.len() > limits::ERROR_TEXT_BYTES => {
                text += &foreign[..foreign.floor_char_boundary(limits::ERROR_TEXT_BYTES)];
                text.push('…');
            }
            whole => text += whole,
        }
    }
    text
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&(self.text(&MARKED, Phrase::to_string) + &Setting::shown(self.settings())))
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_string().fmt(f)
    }
}

impl std::error::Error for Message {}

impl serde::Serialize for Message {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.sentence())
    }
}
