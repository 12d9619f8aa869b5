//! Progress on a terminal. A pipe gets it only [as JSON](super::json_progress).

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use geoclaim::StateProgress;
use geoclaim_producer::source::InputSize;
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};
use parking_lot::{Mutex, MutexGuard};

use super::json_progress;

/// How progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProgressForm {
    Hidden,
    Line,
    Json,
}

static FORM: OnceLock<ProgressForm> = OnceLock::new();

pub(super) fn choose_form(form: ProgressForm) {
    let _ = FORM.set(form);
}

pub(super) fn form() -> ProgressForm {
    FORM.get().copied().unwrap_or(ProgressForm::Hidden)
}

/// Returns whether progress is shown, so that it pays to find its total.
pub(crate) fn is_wanted() -> bool {
    form() != ProgressForm::Hidden
}

/// Reports the count of a step, if progress is shown as JSON.
pub(super) fn report(step: &'static str, done: u64, total: Option<u64>) {
    if form() == ProgressForm::Json {
        json_progress::report(step, done, total);
    }
}

/// The line on the terminal, if there is one.
static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

fn shown() -> MutexGuard<'static, Option<ProgressBar>> {
    SHOWN.lock()
}

/// The progress of a download. It takes the place of the message of the line.
struct ShownDownload {
    message: String,
    /// Its own line, if the command has none yet.
    bar: Option<ProgressBar>,
}

static DOWNLOAD: Mutex<Option<ShownDownload>> = Mutex::new(None);

/// Shows the progress of a download, or that it has ended.
pub(super) fn show_download(message: Option<String>) {
    let mut download = DOWNLOAD.lock();
    let mut bar = download.take().and_then(|download| download.bar);
    let Some(message) = message else {
        if let Some(bar) = bar {
            bar.finish_and_clear();
        }
        return;
    };
    if shown().is_none() {
        let bar = bar.get_or_insert_with(|| ProgressLine::of_work().bar);
        bar.set_message(message.clone());
        bar.tick();
    }
    *download = Some(ShownDownload { message, bar });
}

/// Calls `print` while the progress line is hidden, so that the output does not overwrite the line.
pub(super) fn above(print: impl FnOnce()) {
    // Not while the lock is held: `print` may print more.
    let of_download = DOWNLOAD
        .lock()
        .as_ref()
        .and_then(|download| download.bar.clone());
    let bar = of_download.or_else(|| shown().clone());
    match bar {
        Some(bar) => bar.suspend(print),
        None => print(),
    }
}

/// Layouts of the line, without and with a total.
const SPINNER: &str = "{spinner} [{elapsed}] {wide_msg}";
const BAR: &str = "{bar:12} {wide_msg}";

/// Line that shows the progress of a command.
#[derive(Clone, Debug)]
pub(crate) struct ProgressLine {
    bar: ProgressBar,
    /// Size of the input of the command.
    input: Option<InputSize>,
    /// Step that the bar shows. Each one has its own speed.
    step: Arc<Mutex<Option<&'static str>>>,
}

impl ProgressLine {
    /// Creates a line for a command that reads an input.
    pub(crate) fn of_input(input: Option<InputSize>) -> Self {
        let bar = ProgressBar::new_spinner().with_style(style(SPINNER));
        if form() != ProgressForm::Line {
            bar.set_draw_target(indicatif::ProgressDrawTarget::hidden());
        }
        Self {
            bar,
            input,
            step: Arc::default(),
        }
    }

    /// Creates a line. It has a spinner until a step has a total.
    pub(crate) fn of_work() -> Self {
        Self::of_input(None)
    }

    /// Runs a job that reads or writes the state of a topic, and shows its steps.
    pub(crate) async fn of_state<T>(
        progress: StateProgress,
        job: impl IntoFuture<Output = T>,
    ) -> T {
        Self::of_work().with_steps(progress, job).await
    }

    /// Runs a job like [`Self::of_state`], and shows its steps on this line.
    pub(crate) async fn with_steps<T>(
        &self,
        progress: StateProgress,
        job: impl IntoFuture<Output = T>,
    ) -> T {
        self.during(job.into_future(), |_| self.show_state(&progress))
            .await
    }

    /// Shows the current step of a job.
    pub(crate) fn show_state(&self, progress: &StateProgress) {
        match (progress.step(), progress.input_bytes()) {
            (Some((step, count, total)), 0) => self.show_count(step, count, total, ""),
            (Some((_, features, _)), bytes) => self.show_input(features, bytes, ""),
            (None, _) => self.message(""),
        }
    }

    /// Shows how much of the input is read. `rest` ends the line.
    pub(crate) fn show_input(&self, features: u64, bytes: u64, rest: &str) {
        match self.input {
            Some(InputSize::Bytes(total)) => {
                report("bytes read", bytes, Some(total));
                self.show_share("read", [bytes, total], super::bytes, rest)
            }
            Some(InputSize::Rows(total)) => {
                self.show_count("features read", features, Some(total), rest)
            }
            None => self.show_count("features read", features, None, rest),
        }
    }

    /// Shows a count. With a total, also shows a bar and the time left.
    pub(crate) fn show_count(
        &self,
        step: &'static str,
        count: u64,
        total: Option<u64>,
        rest: &str,
    ) {
        report(step, count, total);
        match total {
            Some(total) => self.show_share(step, [count, total], |count| count.to_string(), rest),
            None => self.message(&format!("{step}: {count}{rest}")),
        }
    }

    fn show_share(
        &self,
        step: &'static str,
        [done, total]: [u64; 2],
        text: fn(u64) -> String,
        rest: &str,
    ) {
        let total = total.max(done);
        self.bar.update(|state| {
            state.set_len(total);
            state.set_pos(done);
        });
        if self.step.lock().replace(step) != Some(step) {
            self.bar.set_style(style(BAR));
            self.bar.reset_eta();
        }

        // The estimate is 0 until the step has moved, and grows without limit while it stands still.
        let left = match self.bar.eta() {
            left if (1..1_000_000).contains(&left.as_secs()) => {
                format!(", {:#} left", HumanDuration(left))
            }
            _ => String::new(),
        };
        self.bar.set_message(format!(
            "{step}: {} of {}{left}{rest}",
            text(done),
            text(total)
        ));
    }

    /// Shows a text beside a spinner.
    pub(crate) fn message(&self, message: &str) {
        if self.step.lock().take().is_some() {
            self.bar.set_style(style(SPINNER));
        }
        self.bar.set_message(message.to_owned());
    }

    /// Runs `work`, and calls `update` ten times a second to update the line.
    pub(crate) async fn during<T>(
        &self,
        work: impl Future<Output = T>,
        update: impl Fn(&ProgressBar),
    ) -> T {
        let mut work = std::pin::pin!(work);
        *shown() = Some(self.bar.clone());
        let mut ticks = tokio::time::interval(Duration::from_millis(100));

        let done = loop {
            tokio::select! {
                done = &mut work => break done,
                _ = ticks.tick() => {
                    let download = DOWNLOAD.lock().as_ref().map(|download| download.message.clone());
                    match download {
                        Some(message) => self.message(&message),
                        None => update(&self.bar),
                    }
                    self.bar.tick();
                }
            }
        };

        *shown() = None;
        self.bar.finish_and_clear();
        done
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_with_a_total_has_a_time_left_once_it_has_moved() {
        let line = ProgressLine::of_input(Some(InputSize::Rows(2_000)));
        line.bar
            .set_draw_target(indicatif::ProgressDrawTarget::hidden());
        line.show_input(0, 0, "");
        assert_eq!(line.bar.message(), "features read: 0 of 2000");
        // At least 20 s for all.
        std::thread::sleep(Duration::from_millis(10));
        line.show_input(1, 50, "; 1 published");
        let moved = line.bar.message();
        assert!(
            moved.starts_with("features read: 1 of 2000, ")
                && moved.ends_with(" left; 1 published"),
            "{moved}"
        );
        line.show_count("rows written", 5, Some(9_000), "");
        assert_eq!(line.bar.message(), "rows written: 5 of 9000");
    }
}
