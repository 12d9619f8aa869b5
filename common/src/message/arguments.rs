//! The arguments of the macro `message!`, and the values that have a message.

use std::{borrow::Cow, fmt::Display, io};

use geoclaim_geometry::{
    geojson::{ScanError, ScanRemedy},
    wkb::WkbError,
};

use super::{Message, MessagePart, Phrase, ToMessage};
use crate::Setting;

/// An argument of the macro.
///
/// Rust prefers an inherent method to that of a trait. So `part` keeps the message of a value that
/// has one, and takes the text of any other.
pub struct Argument<'a, T: ?Sized>(pub &'a T);

impl<T: ToMessage + ?Sized> Argument<'_, T> {
    /// Returns the message of the argument.
    pub fn part(self) -> MessagePart {
        MessagePart::Message(self.0.to_message())
    }
}

/// An [`Argument`] without a message.
pub trait TextArgument {
    /// Returns the text of the argument.
    fn part(self) -> MessagePart;
}

impl<T: Display + ?Sized> TextArgument for Argument<'_, T> {
    fn part(self) -> MessagePart {
        MessagePart::Value(self.0.to_string())
    }
}

impl<T: ToMessage + ?Sized> ToMessage for &T {
    fn to_message(&self) -> Message {
        (**self).to_message()
    }
}

impl ToMessage for Message {
    fn to_message(&self) -> Message {
        self.clone()
    }
}

impl ToMessage for Phrase {
    fn to_message(&self) -> Message {
        Message::of([MessagePart::Phrase(self.clone())])
    }
}

impl ToMessage for str {
    fn to_message(&self) -> Message {
        self.into()
    }
}

impl ToMessage for String {
    fn to_message(&self) -> Message {
        self.clone().into()
    }
}

impl ToMessage for Cow<'_, str> {
    fn to_message(&self) -> Message {
        self.to_string().into()
    }
}

/// A reader of geoclaim can give its message through the traits of `std::io`.
impl ToMessage for io::Error {
    fn to_message(&self) -> Message {
        match self
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<Message>())
        {
            Some(message) => message.clone(),
            None => self.to_string().into(),
        }
    }
}

impl From<WkbError> for Message {
    fn from(error: WkbError) -> Self {
        error.to_string().into()
    }
}

impl ToMessage for ScanError {
    fn to_message(&self) -> Message {
        Message::of_scan(self, &format!(" (at byte {})", self.at))
    }
}

impl Message {
    /// Returns the problem of an invalid body, then `place`, and then its remedy.
    #[doc(hidden)]
    pub fn of_scan(error: &ScanError, place: &str) -> Self {
        let problem = &error.problem;
        match &error.remedy {
            None => message!("{problem}{place}"),
            Some(ScanRemedy::EmptyFeatures) => {
                message!("{problem}{place}; hint: if it has none, write \"features\": []")
            }
            Some(ScanRemedy::DeclareProjection) => message!(
                "{problem}: for projected coordinates, declare their reference system as EPSG:n{place}"
            )
            .about(Setting::Crs),
            Some(ScanRemedy::IgnoreCrs) => message!(
                "{problem}{place}; hint: remove it, or ignore it if the coordinates are in WGS 84"
            )
            .about(Setting::IgnoreCrs),
            Some(ScanRemedy::DeclareCrs(code)) => {
                let code = code.map_or_else(|| "n".to_owned(), |code| code.to_string());
                message!(
                    "{problem}{place}; hint: declare EPSG:{code} as the reference system, transform the body, or ignore the member if the coordinates are in WGS 84"
                )
                .about(Setting::Crs)
                .about(Setting::IgnoreCrs)
            }
        }
    }
}
