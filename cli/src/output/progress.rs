//! Progress on a terminal. In a pipe, nothing is shown.

use std::{io::IsTerminal, time::Duration};

use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::{Mutex, MutexGuard};

/// The line on the terminal, if there is one.
static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

fn shown() -> MutexGuard<'static, Option<ProgressBar>> {
    SHOWN.lock()
}

/// Calls `print` while the progress line is hidden, so that the output does not overwrite the line.
pub(super) fn above(print: impl FnOnce()) {
    // Not while the lock is held: `print` may print more.
    let bar = shown().clone();
    match bar {
        Some(bar) => bar.suspend(print),
        None => print(),
    }
}

/// Line that shows the progress of a command.
#[derive(Clone, Debug)]
pub(crate) struct ProgressLine(ProgressBar);

impl ProgressLine {
    /// Creates a progress bar for `total` bytes, or a spinner if the total is unknown.
    pub(crate) fn of_bytes(total: Option<u64>) -> Self {
        let bar = match total {
            Some(total) => ProgressBar::new(total).with_style(style(
                "{bar:20} {decimal_bytes}/{decimal_total_bytes} {wide_msg}",
            )),
            None => {
                ProgressBar::new_spinner().with_style(style("{spinner} {decimal_bytes} {wide_msg}"))
            }
        };
        Self::shown(bar)
    }

    /// Creates a spinner.
    pub(crate) fn of_work() -> Self {
        Self::shown(
            ProgressBar::new_spinner().with_style(style("{spinner} [{elapsed}] {wide_msg}")),
        )
    }

    /// Runs a job that reads or writes the state of a topic, and shows its steps.
    pub(crate) async fn of_state<T>(
        progress: geoclaim::StateProgress,
        job: impl IntoFuture<Output = T>,
    ) -> T {
        let show = |bar: &ProgressBar| bar.set_message(progress.to_string());
        Self::of_work().during(job.into_future(), show).await
    }

    fn shown(bar: ProgressBar) -> Self {
        if !std::io::stderr().is_terminal() {
            bar.set_draw_target(indicatif::ProgressDrawTarget::hidden());
        }
        Self(bar)
    }

    /// Sets the text of the line.
    pub(crate) fn message(&self, message: &str) {
        self.0.set_message(message.to_owned());
    }

    /// Runs `work`, and calls `look` ten times a second to update the line.
    pub(crate) async fn during<T>(
        &self,
        work: impl Future<Output = T>,
        look: impl Fn(&ProgressBar),
    ) -> T {
        let mut work = std::pin::pin!(work);
        *shown() = Some(self.0.clone());
        let mut ticks = tokio::time::interval(Duration::from_millis(100));
        let done = loop {
            tokio::select! {
                done = &mut work => break done,
                _ = ticks.tick() => {
                    look(&self.0);
                    self.0.tick();
                }
            }
        };
        *shown() = None;
        self.0.finish_and_clear();
        done
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
