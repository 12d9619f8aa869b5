//! Reads runs on CPUs with AVX2.
//!
//! There are four steps:
//! 1. [`index`] finds where the whole part of each number ends.
//! 2. [`digits`] isolates the digits of each number, and compares the text before it.
//! 3. [`values`] converts the digits to doubles.
//! 4. [`lines`] finds the lines, and checks that there is no other text.
//!
//! Each step is a loop over the whole run. In a single loop, the CPU would wait for the results of
//! one step before it could begin the next one.
//!
//! This folder contains all unsafe code of the scanner. There are two reasons: a vector is loaded
//! through a pointer, and a function for an optional CPU feature cannot be called safely. The code
//! is sound because:
//! - A [`Wide`] exists only if the CPU supports the instructions.
//! - Every load begins at most [`MARGIN_BEFORE`] bytes before the first number of a run, and ends
//!   at most [`MARGIN_BEHIND`] bytes behind the examined text. [`read`] checks that all these bytes
//!   are in the slice.
#![allow(
    unsafe_code,
    reason = "vector loads, and calls that need optional CPU features; see above"
)]

mod digits;
mod index;
mod lines;
mod separators;
mod values;

use std::mem::MaybeUninit;

use super::{End, MOST, PositionRun, backoff::Backoff};
use separators::Separators;

/// Bytes that must be readable before the first number: the eight bytes before the end of its whole
/// part.
const MARGIN_BEFORE: usize = 8;

/// Bytes that must be readable behind the examined text: a fraction of 24 bytes, and eight bytes
/// after it.
const MARGIN_BEHIND: usize = 32;

/// Length of a text that is copied, so that there is a margin behind it.
const SHORT_TEXT: usize = 512;

/// Maximum number of runs before the fastest method is tried again.
const MAX_DELAY_RUNS: u8 = 64;

/// Proof that this CPU supports the instructions of this module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wide(());

impl Wide {
    /// Returns a `Wide` if the CPU supports AVX2, FMA, BMI1, BMI2, LZCNT and POPCNT.
    pub(super) fn detect() -> Option<Self> {
        let is_supported = is_x86_feature_detected!("avx2")
            && is_x86_feature_detected!("fma")
            && is_x86_feature_detected!("bmi1")
            && is_x86_feature_detected!("bmi2")
            && is_x86_feature_detected!("lzcnt")
            && is_x86_feature_detected!("popcnt");
        is_supported.then_some(Self(()))
    }

    /// Reads positions into an empty run, from the `[` at `at` on. Returns where the run ends, or
    /// `None` if the text needs another method.
    #[inline]
    pub(super) fn read(self, bytes: &[u8], at: usize, run: &mut PositionRun) -> Option<End> {
        // SAFETY: `self` proves that the CPU supports the target features of `read`.
        unsafe { read(bytes, at, run) }
    }
}

/// Forms that numbers may have. The first ones are read fastest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Forms {
    /// With a point and at most seven decimal places.
    Short,
    /// Also integers.
    Integers,
    /// With a point and at most sixteen decimal places.
    Long,
    /// Integers, and up to sixteen decimal places.
    Mixed,
}

impl Forms {
    const ALL: [Self; 4] = [Self::Short, Self::Integers, Self::Long, Self::Mixed];
}

/// Forms of the last numbers. The next ones probably have them too.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastForms {
    forms: Forms,
    /// Number of runs before [`Forms::Short`] are tried again.
    runs: u8,
    /// Last value of `runs` when other forms were needed. It doubles each time. 0 after a run with
    /// short forms.
    delay_runs: u8,
    /// Attempts to read runs. Numbers in other forms are read without vectors.
    attempts: Backoff,
}

impl LastForms {
    /// Before the first run.
    pub(super) const NONE: Self = Self {
        forms: Forms::Short,
        runs: 0,
        delay_runs: 1,
        attempts: Backoff::NONE,
    };

    /// Returns the forms to begin with, or `None` to skip the run. `text` begins with a number.
    fn first(&mut self, text: &[u8]) -> Option<Forms> {
        if self.attempts.skips() {
            return None;
        }
        match self.runs.checked_sub(1) {
            Some(runs) => self.runs = runs,
            None if self.delay_runs > 0 && is_long(text) => self.forms = Forms::Long,
            None => self.forms = Forms::Short,
        }
        Some(self.forms)
    }

    /// Stores the forms that a run needed.
    fn store(&mut self, forms: Forms) {
        self.attempts.store(true);
        if forms == Forms::Short {
            self.delay_runs = 0;
        } else if forms != self.forms {
            self.delay_runs = (2 * self.delay_runs).clamp(4, MAX_DELAY_RUNS);
            self.runs = self.delay_runs;
        }
        self.forms = forms;
    }
}

/// Returns whether the first number of a text has more than seven decimal places.
fn is_long(text: &[u8]) -> bool {
    let point = text.iter().take(5).position(|byte| *byte == b'.');
    let places = point.and_then(|point| text.get(point + 1..point + 9));
    places.is_some_and(|places| places.iter().all(u8::is_ascii_digit))
}

/// Distance from the first number of a run to the end of the whole part of each number. There is
/// room for the numbers of one more block, and for a step that writes more than there are.
type WholeEnds = [MaybeUninit<u16>; 2 * MOST + index::MAX_PER_BLOCK + 8];

#[inline(never)]
#[target_feature(enable = "avx2,fma,bmi1,bmi2,lzcnt,popcnt")]
fn read(bytes: &[u8], at: usize, run: &mut PositionRun) -> Option<End> {
    let start = at + 1;
    // From the margin before the first number on.
    let text = bytes.get(start.checked_sub(MARGIN_BEFORE)?..)?;
    let (_, numbers) = text.split_at_checked(MARGIN_BEFORE)?;
    let first = run.last_forms.first(numbers)?;

    let mut padded = [0; MARGIN_BEFORE + SHORT_TEXT + MARGIN_BEHIND];
    let (text, length) = if numbers.len() < SHORT_TEXT {
        padded[..text.len()].copy_from_slice(text);
        (&padded[..], numbers.len().next_multiple_of(index::BLOCK))
    } else {
        (text, numbers.len() - MARGIN_BEHIND)
    };

    for forms in Forms::ALL.into_iter().skip_while(|forms| *forms != first) {
        // SAFETY: both margins around the examined text are in the slice.
        let end = unsafe {
            let text = text.as_ptr().add(MARGIN_BEFORE);
            match forms {
                Forms::Short => read_forms::<false, false>(text, length, run),
                Forms::Integers => read_forms::<true, false>(text, length, run),
                Forms::Long => read_forms::<false, true>(text, length, run),
                Forms::Mixed => read_forms::<true, true>(text, length, run),
            }
        };
        if let Some(end) = end {
            run.last_forms.store(forms);
            return Some(match end {
                End::BeforePosition(distance) => End::BeforePosition(start + distance),
                End::AfterPosition(distance) => End::AfterPosition(start + distance),
            });
        }
    }
    run.last_forms.attempts.store(false);
    None
}

/// Reads positions whose numbers have certain forms. Returns where the run ends, as a distance from
/// `text`, or `None` if a number has another form.
///
/// # Safety
/// `length` bytes from `text` on and both margins around them must be readable.
#[inline]
#[target_feature(enable = "avx2,fma,bmi1,bmi2,lzcnt,popcnt")]
unsafe fn read_forms<const INTEGERS: bool, const LONG: bool>(
    text: *const u8,
    length: usize,
    run: &mut PositionRun,
) -> Option<End> {
    let mut whole_ends: WholeEnds = [const { MaybeUninit::uninit() }; _];
    let mut isolated = digits::Isolated::new();
    let separators = Separators::of(run.is_spaced);
    // SAFETY: the caller guarantees the margins.
    unsafe {
        let is_single_line = run.max_brackets == 1;
        let count = index::find::<INTEGERS, LONG>(text, length, is_single_line, &mut whole_ends);
        if count == 0 {
            return None;
        }
        let is_valid =
            digits::isolate::<LONG>(text, count, separators, &mut whole_ends, &mut isolated)
                && values::convert::<LONG>(&isolated, count, &mut run.positions);
        is_valid.then(|| lines::check(text, count, separators, &whole_ends, &isolated, run))?
    }
}
