//! Downloads an input from a URL. Unlike the client of a store, it follows redirects, and waits for
//! minutes.

mod cookies;
mod limits;
mod meter;
mod request;
mod retries;
mod setback;
mod transfer;

pub use request::WebInput;
pub use retries::RequestRetries;
pub use setback::{Setback, WebFailure};
pub use transfer::SavedFile;
