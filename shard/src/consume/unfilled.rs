//! Shows whether a copy has a column that lacks values, because its database refuses to change it.

use std::{convert::Infallible, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch, telemetry};
use geoclaim_consumer::sink::Sink;

use super::status::ConsumeStatus;
use crate::CopyGap;

/// Minimum pause between two polls.
const PAUSE: Duration = Duration::from_secs(5);

/// Ratio of a pause to the poll before it, which can read the whole table.
const PAUSE_RATIO: u32 = 20;

async fn poll(sink: &dyn Sink, status: &ConsumeStatus) -> Result<(), Fault> {
    if let Some(check) = sink.replica().and_then(|replica| replica.layer_check()) {
        status.show_side_gap(CopyGap::UnfilledColumn, check.has_unfilled_column().await?);
    }
    Ok(())
}

pub(super) async fn watch(sink: &dyn Sink, status: &ConsumeStatus) -> Infallible {
    let mut pause = PAUSE;
    loop {
        tokio::time::sleep(pause).await;
        let started = Stopwatch::start();
        pause = match poll(sink, status).await {
            Ok(()) => PAUSE.max(started.elapsed() * PAUSE_RATIO),
            Err(fault) => {
                telemetry::minor_failure("check the attribute columns", &fault);
                PAUSE
            }
        };
    }
}

/// Closes the sink. That makes a last attempt to fill the columns, whose result counts.
pub(super) async fn close(sink: &dyn Sink, status: &ConsumeStatus) -> Result<(), Fault> {
    // After an outage, the job has its own error, or the last poll stands.
    drop(tokio::time::timeout(PAUSE, poll(sink, status)).await);
    sink.close().await?;
    if status.has_side_gap(CopyGap::UnfilledColumn) {
        poll(sink, status).await?;
        sink.close().await?;
    }
    Ok(())
}
