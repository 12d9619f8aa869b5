//! Watermark of a partition: the offset up to which all records are done.

use std::collections::VecDeque;

/// Tracks the finished records of one partition. Records begin in order and finish in any order.
///
/// Consecutive finished records share one entry, so memory grows only with unfinished records.
#[derive(Debug, Default)]
pub struct Watermark {
    next: Option<i64>,
    /// Offsets in order. The flag is `true` if all records after the previous entry, up to this
    /// offset, are done.
    pending: VecDeque<(i64, bool)>,
}

impl Watermark {
    /// Adds a record that needs work.
    pub fn begin(&mut self, offset: i64) {
        self.pending.push_back((offset, false));
    }

    /// Adds a record that needs no work.
    pub fn skip(&mut self, offset: i64) {
        match self.pending.back_mut() {
            None => self.next = Some(offset + 1),
            Some((last, true)) => *last = offset,
            Some((_, false)) => self.pending.push_back((offset, true)),
        }
    }

    /// Marks a record as done and advances the watermark. Ignores unknown offsets.
    pub fn done(&mut self, offset: i64) {
        let position = match self.pending.front() {
            // Most records finish in order.
            Some((first, _)) if *first == offset => Ok(0),
            _ => self
                .pending
                .binary_search_by_key(&offset, |(offset, _)| *offset),
        };
        if let Ok(index) = position {
            self.pending[index].1 = true;
        }

        while let Some((offset, true)) = self.pending.front() {
            self.next = Some(offset + 1);
            self.pending.pop_front();
        }
    }

    /// Returns the offset to commit, which is the next one to read. `None` before the first record
    /// is done.
    pub fn next(&self) -> Option<i64> {
        self.next
    }

    /// Returns the offset from which a reader gets all unfinished records again. `None` before the
    /// first record.
    pub fn resume_offset(&self) -> Option<i64> {
        let first = self.pending.front().map(|(offset, _)| *offset);
        self.next.or(first)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_watermark_never_passes_an_unfinished_record() {
        let mut watermark = Watermark::default();
        for offset in 5..=8 {
            watermark.begin(offset);
        }
        for offset in 6..=8 {
            watermark.done(offset);
        }
        assert_eq!(watermark.next(), None);
        assert_eq!(watermark.resume_offset(), Some(5));
        watermark.done(5);
        assert_eq!(watermark.next(), Some(9));
    }

    #[test]
    fn discarded_records_behind_a_stuck_one_take_no_memory() {
        let mut watermark = Watermark::default();
        watermark.begin(0);
        (1..1_000_000).for_each(|offset| watermark.skip(offset));
        assert_eq!((watermark.next(), watermark.pending.len()), (None, 2));
        watermark.done(0);
        assert_eq!(
            (watermark.next(), watermark.pending.len()),
            (Some(1_000_000), 0)
        );
    }

    proptest! {
        #[test]
        fn it_is_the_first_unfinished_offset_whatever_the_order(kinds in proptest::collection::vec(any::<bool>(), 1..60), seed in any::<u64>()) {
            let mut watermark = Watermark::default();
            let mut unfinished = Vec::new();
            for (offset, skipped) in kinds.iter().enumerate() {
                let offset = offset as i64 * 3;
                if *skipped { watermark.skip(offset) } else { watermark.begin(offset); unfinished.push(offset) }
            }
            let last = (kinds.len() as i64 - 1) * 3;
            let mut state = seed;
            while !unfinished.is_empty() {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let done = unfinished.remove((state >> 33) as usize % unfinished.len());
                watermark.done(done);
                let next = watermark.next().unwrap_or(0);
                prop_assert!(unfinished.first().is_none_or(|first| next <= *first));
                prop_assert!(unfinished.first().is_none_or(|first| next > first - 3));
            }
            prop_assert_eq!(watermark.next(), Some(last + 1));
        }
    }
}
