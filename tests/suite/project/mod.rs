//! Rules of the code base, and its examples.

mod architecture;
mod examples;
mod imports;
mod manual;
#[cfg(feature = "servers")]
mod services;
