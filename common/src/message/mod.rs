//! The message of an error or a problem, as a value: `cannot ACTION OBJECT: CAUSE; hint: WHAT TO DO`.
//!
//! [`message!`](crate::message!) creates a [`Message`]. It keeps its action, causes, hints and
//! settings apart until a front end prints it, so no code has to search or edit a text. It also
//! knows which words are geoclaim's own, and which are values of a user or a server.

mod arguments;
#[cfg(test)]
mod tests;
mod text;

use std::{borrow::Cow, fmt, mem};

use serde::{Deserialize, Serialize};

use crate::Setting;

#[doc(hidden)]
pub use arguments::{Argument, TextArgument};

/// Outcome of a refused input. It follows the last cause.
const NOTHING_SENT: &str = "nothing was sent";

/// The words between advice and the command that it introduces.
const BEFORE_COMMAND: &str = ":\n  ";

/// What has failed, why, and what can be done about it.
///
/// `Display` gives all of it as one text, with `; hint: ` before each hint, and the names of the
/// settings at its end.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Message(Box<MessageContent>);

/// A message, a fault or a text. A text becomes one foreign cause, whatever it says.
pub trait ToMessage {
    /// Returns the value as a message.
    fn to_message(&self) -> Message;
}

/// It is boxed, because each `Result` of the libraries has the size of a message.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct MessageContent {
    /// What has failed, such as `cannot push the input`.
    action: Option<Phrase>,
    earlier_causes: Vec<Phrase>,
    last_cause: Phrase,
    is_nothing_sent: bool,
    hints: Vec<MessageHint>,
    settings: Vec<Setting>,
}

/// A part of a message. Its borrowed pieces are geoclaim's own words, and the others are foreign.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Phrase(Vec<Cow<'static, str>>);

impl fmt::Display for Phrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|piece| f.write_str(piece))
    }
}

/// One thing to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MessageHint {
    /// The advice, without the colon before a command.
    pub advice: Phrase,
    /// Command to copy.
    pub command: Option<Phrase>,
}

/// A piece of a template, or the value of one of its arguments.
#[doc(hidden)]
pub enum MessagePart {
    /// Words of the template.
    Words(&'static str),
    /// The text of an argument.
    Value(String),
    /// An argument that is a part of another message.
    Phrase(Phrase),
    /// An argument that has a message of its own.
    Message(Message),
    /// The first one ends the action.
    Colon,
    /// Begins another cause.
    FurtherCause,
    /// Says that the failure has left the topic or the dataset as it was.
    NothingSent,
    /// Begins a hint.
    Hint,
    /// Begins the command of a hint.
    Command,
}

impl Message {
    /// Joins the parts that the macro has found in its template.
    #[doc(hidden)]
    pub fn of<const N: usize>(parts: [MessagePart; N]) -> Self {
        Self::of_parts(&mut parts.into_iter())
    }

    /// It is not generic, so that it is compiled once.
    fn of_parts(parts: &mut dyn Iterator<Item = MessagePart>) -> Self {
        let mut content = MessageContent::default();
        parts.for_each(|part| content.push(part));
        Self(Box::new(content))
    }

    /// Creates the message of an action that has failed for each of these causes.
    #[doc(hidden)]
    pub fn of_causes(action: &str, causes: Vec<Self>) -> Self {
        let mut causes = causes.into_iter();
        let first = message!("{action}: {}", causes.next().unwrap_or_default());
        causes.fold(first, |earlier, next| message!("{earlier}; also: {next}"))
    }

    /// Returns messages one after the other, with a separator between them.
    #[doc(hidden)]
    pub fn joined(messages: Vec<Self>, separator: &str) -> Self {
        let joined = messages
            .into_iter()
            .reduce(|earlier, next| message!("{earlier}{separator}{next}"));
        joined.unwrap_or_default()
    }

    /// Returns what has failed, if the message says that apart from its causes.
    pub fn action(&self) -> Option<&Phrase> {
        self.0.action.as_ref()
    }

    /// Returns why it has failed. There is at least one cause.
    pub fn causes(&self) -> impl Iterator<Item = &Phrase> {
        self.0.earlier_causes.iter().chain([&self.0.last_cause])
    }

    /// Returns what the failure has left behind, if the message says that.
    pub fn outcome(&self) -> Option<&'static str> {
        self.0.is_nothing_sent.then_some(NOTHING_SENT)
    }

    /// Returns what can be done.
    pub fn hints(&self) -> &[MessageHint] {
        &self.0.hints
    }

    /// Returns the settings whose change can remove the problem.
    pub fn settings(&self) -> &[Setting] {
        &self.0.settings
    }

    /// Names a setting whose change can remove the problem.
    #[must_use]
    pub fn about(mut self, setting: Setting) -> Self {
        self.0.add_setting(setting);
        self
    }

    /// Says that the failure has left the topic or the dataset as it was.
    #[doc(hidden)]
    #[must_use]
    pub fn with_nothing_sent(mut self) -> Self {
        self.0.is_nothing_sent = true;
        self
    }

    /// Replaces the action.
    #[doc(hidden)]
    #[must_use]
    pub fn with_action(mut self, action: Self) -> Self {
        self.0.action = Some(action.0.last_cause);
        self
    }

    /// Returns the causes alone.
    #[doc(hidden)]
    #[must_use]
    pub fn without_action(mut self) -> Self {
        self.0.action = None;
        self
    }

    /// Replaces the hints.
    #[doc(hidden)]
    #[must_use]
    pub fn with_hints(mut self, hints: Vec<MessageHint>) -> Self {
        self.0.hints = hints;
        self
    }

    /// Returns the message without its settings.
    #[doc(hidden)]
    pub fn without_settings(&self) -> Self {
        let mut message = self.clone();
        message.0.settings.clear();
        message
    }

    /// Returns the message without its hints and settings, so that other advice can follow.
    #[doc(hidden)]
    pub fn statement(&self) -> Self {
        self.without_settings().with_hints(Vec::new())
    }

    /// Replaces a value in all foreign text, such as a secret or the path of a temporary file.
    #[doc(hidden)]
    pub fn replace_value(&mut self, value: &str, shown: &str) {
        let content = &mut *self.0;
        let causes = content
            .earlier_causes
            .iter_mut()
            .chain([&mut content.last_cause]);
        let hints = content
            .hints
            .iter_mut()
            .flat_map(|hint| hint.command.iter_mut().chain([&mut hint.advice]));
        for phrase in content.action.iter_mut().chain(causes).chain(hints) {
            for piece in &mut phrase.0 {
                if let Cow::Owned(foreign) = piece {
                    *foreign = foreign.replace(value, shown);
                }
            }
        }
    }

    /// Returns all parts as JSON, so that the message can pass through a stream of text. The form is
    /// never stored.
    #[doc(hidden)]
    pub fn to_json(&self) -> String {
        serde_json::to_string(&self.0).unwrap_or_default()
    }

    /// Reads what [`Self::to_json`] has written.
    #[doc(hidden)]
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok().map(Self)
    }

    /// Returns the words of the causes and hints that come from a user, a server or the system.
    #[doc(hidden)]
    pub fn foreign_words(&self) -> impl Iterator<Item = &str> {
        let phrases = self
            .causes()
            .chain(self.hints().iter().map(|hint| &hint.advice));
        let pieces = phrases.flat_map(|phrase| &phrase.0);
        pieces
            .filter(|piece| matches!(piece, Cow::Owned(_)))
            .map(|piece| &**piece)
    }
}

impl MessageContent {
    /// Returns the phrase that further words continue.
    fn end(&mut self) -> &mut Vec<Cow<'static, str>> {
        match self.hints.last_mut() {
            Some(hint) => &mut hint.command.as_mut().unwrap_or(&mut hint.advice).0,
            None => &mut self.last_cause.0,
        }
    }

    fn push(&mut self, part: MessagePart) {
        match part {
            MessagePart::Words(words) => self.end().push(words.into()),
            MessagePart::Value(value) => self.end().push(value.into()),
            MessagePart::Phrase(phrase) => {
                for piece in phrase.0 {
                    match piece {
                        Cow::Borrowed(BEFORE_COMMAND) => self.push(MessagePart::Command),
                        piece => self.end().push(piece),
                    }
                }
            }
            MessagePart::Message(inner) => self.append(*inner.0),
            MessagePart::NothingSent => self.is_nothing_sent = true,
            MessagePart::Hint => self.hints.push(MessageHint::default()),
            MessagePart::FurtherCause => self.earlier_causes.push(mem::take(&mut self.last_cause)),
            MessagePart::Colon => {
                if self.action.is_none() && self.earlier_causes.is_empty() && self.hints.is_empty()
                {
                    self.action = Some(mem::take(&mut self.last_cause));
                } else {
                    self.end().push(": ".into());
                }
            }
            MessagePart::Command => match self.hints.last_mut() {
                Some(hint) if hint.command.is_none() => hint.command = Some(Phrase::default()),
                // The words can still become the hint of another message.
                _ => self.end().push(BEFORE_COMMAND.into()),
            },
        }
    }

    /// Continues this message with another, as if the two had one template. Only the causes of a
    /// further cause differ: they go before all hints.
    fn append(&mut self, inner: Self) {
        let is_further_cause = !self.earlier_causes.is_empty() && self.last_cause.0.is_empty();
        let earlier_hints = if is_further_cause {
            mem::take(&mut self.hints)
        } else {
            Vec::new()
        };
        if let Some(action) = inner.action {
            self.push(MessagePart::Phrase(action));
            self.push(MessagePart::Colon);
        }
        for cause in inner.earlier_causes {
            self.push(MessagePart::Phrase(cause));
            self.push(MessagePart::FurtherCause);
        }
        self.push(MessagePart::Phrase(inner.last_cause));

        self.is_nothing_sent |= inner.is_nothing_sent;
        self.hints
            .extend(inner.hints.into_iter().chain(earlier_hints));
        for setting in inner.settings {
            self.add_setting(setting);
        }
    }

    fn add_setting(&mut self, setting: Setting) {
        if !self.settings.contains(&setting) {
            self.settings.push(setting);
        }
    }
}

impl Setting {
    /// Returns the message with this setting, after those that it names already.
    #[must_use]
    pub fn after(self, message: impl ToMessage) -> Message {
        message.to_message().about(self)
    }
}

impl From<String> for Message {
    fn from(cause: String) -> Self {
        Self::of([MessagePart::Value(cause)])
    }
}

impl From<&str> for Message {
    fn from(cause: &str) -> Self {
        cause.to_owned().into()
    }
}
