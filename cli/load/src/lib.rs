//! Load test for a publisher and its consumers. It publishes synthetic features at a given rate,
//! and measures the time until the sink has recorded each event. At the end, it can check that the
//! sink has the right features.
//!
//! The command `load` of `geoclaim-cli` runs it, with the engine of `geoclaim-producer`.
//!
//! ```text
//! synthetic ──▶ Publisher ──▶ RecordingWriter ──▶ topic ──▶ consumers ──▶ sink
//!                                   │                                    │
//!                                   ▼                                    ▼
//!                              SentEvents ◀──── latencies, check ──── ledger
//! ```
//!
//! The consumers are separate processes, with the usual options. The test only reads their ledger.
//! Of groups without a ledger, it follows the committed offsets.

#[macro_use(message)]
extern crate geoclaim_common;

mod ahead;
mod check;
mod deletions;
mod fleet;
mod groups;
mod latency;
mod plot;
mod recording;
mod report;
mod run;
mod sent;
pub mod synthetic;

pub use check::{CheckedCopy, CheckedSink, Difference};
pub use fleet::{FleetLedger, regions};
pub use groups::{FollowedGroup, GroupResult, GroupTestReport, PositionReader, test_groups};
pub use latency::SecondOfRun;
pub use plot::{plot, plot_lags};
pub use report::LoadReport;
pub use run::{LoadPublisher, LoadSettings, LoadTest};
pub use sent::LoadProgress;
