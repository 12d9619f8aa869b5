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

pub use check::Difference;
pub use check::{CheckedCopy, CheckedSink};
pub use fleet::{FleetLedger, regions};
pub use latency::{Latencies, SecondOfRun};
pub use plot::plot;
pub use report::LoadReport;
pub use run::{LoadSettings, LoadTarget, LoadTest};
pub use sent::LoadProgress;

/// Items for the program. They promise nothing.
pub mod plumbing {
    pub use crate::{
        groups::{FollowedGroup, GroupResult, GroupTestReport, PositionReader, test_groups},
        plot::plot_lags,
        run::LoadPublisher,
    };
}
