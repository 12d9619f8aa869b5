//! Progress for a program that reads standard error through a pipe, with `--log-format json`.

use std::time::Duration;

use geoclaim_common::clock::Stopwatch;
use parking_lot::Mutex;
use serde_json::json;

use super::json_log::json_event;

/// Minimum time between two lines of a step.
const PAUSE: Duration = Duration::from_secs(1);

/// Minimum time between two lines of a step that has no total and has already run this long, such
/// as a feed that never ends.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// The line that was written last.
struct LastProgress {
    step: &'static str,
    done: u64,
    step_began: Stopwatch,
    written: Stopwatch,
}

static LAST: Mutex<Option<LastProgress>> = Mutex::new(None);

/// Writes a line if a step has begun, or has moved and the pause is over.
pub(super) fn report(step: &'static str, done: u64, total: Option<u64>) {
    let mut last = LAST.lock();
    if let Some(last) = last.as_mut().filter(|last| last.step == step) {
        let is_endless = total.is_none() && last.step_began.elapsed() >= LONG_PAUSE;
        let pause = if is_endless { LONG_PAUSE } else { PAUSE };
        if done == last.done || last.written.elapsed() < pause {
            return;
        }
        last.done = done;
        last.written = Stopwatch::start();
    } else {
        *last = Some(LastProgress {
            step,
            done,
            step_began: Stopwatch::start(),
            written: Stopwatch::start(),
        });
    }

    let total = total.map(|total| total.max(done));
    let fields = json!({ "message": "progress", "step": step, "done": done, "total": total });
    super::write_line(&json_event("INFO", &fields));
}
