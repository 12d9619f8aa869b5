//! Maps of features and areas of interest, in a browser.
//!
//! The commands `demo`, `diff` and `watch` of `geoclaim-cli` use it. The library `geoclaim` does not.
//!
//! - [`MapReport`] is one HTML file with the result of a run.
//! - [`diff`] writes one HTML file with the changes between two releases.
//! - [`live`] serves a page that shows the envelopes of a topic as they arrive.
//!
//! All pages share a script and a style sheet. Their sources are in `web`, and `npm run build`
//! writes them to `built`.

#[macro_use(message)]
extern crate geoclaim_common;

pub mod diff;
mod dots;
mod excerpt;
pub mod live;
mod outline;
mod page;
mod report;
mod shape;

use geoclaim_geometry::land::LAND;

pub use outline::{Line, Outline};
pub use report::{FeatureResult, MapFeature, MapReport};

/// Script of all pages.
const SCRIPT: &str = include_str!("../built/map.js");

/// Style sheet of all pages.
const STYLE: &str = include_str!("../built/map.css");
