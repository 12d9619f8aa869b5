//! Rules of the code base, and its examples.

mod architecture;
#[cfg(feature = "servers")]
mod compose;
mod error_texts;
mod examples;
mod imports;
mod manual;
#[cfg(feature = "servers")]
mod services;
