//! SIGINT and SIGTERM, or Ctrl-C on Windows. The first signal stops the command cleanly, the second one ends it
//! immediately.

use std::time::Duration;

use geoclaim_common::{clock::Stopwatch, platform::StopSignals};
use tokio::sync::watch;

use crate::output;

/// Time after the first signal in which further signals are ignored. Some programs send each signal
/// twice: `timeout`, for example, sends it to the process and to its group.
const REPEATED: Duration = Duration::from_millis(200);

/// Handle that shows whether a signal has arrived.
#[derive(Clone, Debug)]
pub(crate) struct Stop(watch::Receiver<bool>);

impl Stop {
    /// Starts to listen for both signals.
    pub(crate) fn listen() -> Self {
        let (sender, receiver) = watch::channel(false);
        // Before the task runs, so that no signal after this call ends the process.
        if let Ok(signals) = StopSignals::listen() {
            tokio::spawn(listen(signals, sender));
        }
        Self(receiver)
    }

    /// Completes when a signal arrives, or immediately if one has arrived.
    pub(crate) fn requested(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut receiver = self.0.clone();
        async move {
            // Without a listener, no signal can arrive.
            if receiver.wait_for(|stopping| *stopping).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Starts to listen for both signals, and returns a future that completes at the first one.
pub(crate) fn shutdown() -> impl Future<Output = ()> + Send + use<> {
    Stop::listen().requested()
}

/// Listens for signals. The first one requests a clean stop, and the second one ends the process.
///
/// The second signal loses no records: the topic delivers uncommitted records again.
async fn listen(mut signals: StopSignals, sender: watch::Sender<bool>) {
    let mut first: Option<Stopwatch> = None;
    loop {
        signals.next().await;
        match &first {
            None => {
                first = Some(Stopwatch::start());
                output::note("finishing the work in flight; press Ctrl-C again to stop now");
                let _ = sender.send(true);
            }
            Some(first) if first.elapsed() < REPEATED => {}
            Some(_) => std::process::exit(130),
        }
    }
}
