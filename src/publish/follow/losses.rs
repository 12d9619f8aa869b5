//! The deletions that a follower lets wait. A *loss* is what one round has found gone, if that is much.
//!
//! A table that is reloaded in several transactions lacks rows that are about to return. So a loss is judged only when
//! its rows have stopped returning. Time alone releases nothing, because the loader may have crashed.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use geoclaim_common::{
    Fault, Setting,
    clock::{Stopwatch, TEST_SPEED},
};
use geoclaim_shard::plumbing::{
    DeleteLimit, DeleteRule, FEW_FEATURES, HeldDeletions, Turnover, number_of,
};

/// Time in which no row of a loss must have returned.
const CALM: Duration = Duration::from_secs(60);

/// Number of ids that the file of the writer names.
const NAMED: usize = 10;

#[derive(Debug)]
struct Loss {
    /// Size of the table before it, with the rows of earlier losses that have returned since. These are no growth.
    before: u64,
    /// Number of its ids that count, and whose rows are still gone.
    gone: u64,
    /// Number of those that an earlier follower has found within the limit, in losses of their own.
    passing: u64,
    since_return: Stopwatch,
}

/// The losses of one table. Its *size* is the number of its rows that count for the rule.
#[derive(Debug)]
pub(super) struct WaitingLosses {
    pub(super) rule: DeleteRule,
    /// For each id, the number of its loss, and whether it counts.
    waiting: HashMap<String, (u64, bool)>,
    /// By their numbers, so the oldest comes first.
    losses: BTreeMap<u64, Loss>,
    digest: i64,
    /// What an earlier follower has stored, until a round has found the ids.
    inherited: Option<HeldDeletions>,
}

impl WaitingLosses {
    /// Continues with what the file of the writer has. That lacks the ids, so all that the next round finds gone is one loss.
    pub(super) fn new(limit: DeleteLimit, held: Option<HeldDeletions>) -> Self {
        let is_database = true;
        Self {
            rule: DeleteRule::new(limit, is_database),
            waiting: HashMap::new(),
            losses: BTreeMap::new(),
            digest: 0,
            inherited: if limit == DeleteLimit::Percent(100.0) {
                None
            } else {
                held
            },
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.losses.is_empty()
    }

    /// Returns the number of the waiting ids.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the number of those that count.
    pub(super) fn counted(&self) -> u64 {
        self.losses.values().map(|loss| loss.gone).sum()
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.waiting.contains_key(id)
    }

    /// Forgets the ids whose rows have returned to a table of this size, and returns the number of those that count.
    /// Each restarts the minute of its loss, and that of each later one that does not pass yet.
    pub(super) fn note_returns(&mut self, size: u64, is_gone: impl Fn(&str) -> bool) -> u64 {
        let mut returns = BTreeMap::<u64, u64>::new();
        for (id, (number, counts)) in self.waiting.extract_if(|id, _| !is_gone(id)) {
            self.digest = self.digest.wrapping_sub(number_of(id.as_bytes()));
            *returns.entry(number).or_default() += u64::from(counts);
        }

        let mut earlier = 0;
        for (number, loss) in &mut self.losses {
            let own = returns.get(number);
            if own.is_some() || (earlier > 0 && !self.rule.allows(loss.turnover(size))) {
                loss.since_return = Stopwatch::start();
            }
            loss.before += earlier;
            loss.gone -= own.unwrap_or(&0);
            earlier += own.unwrap_or(&0);
        }

        // Rows that do not count wait only beside those that do.
        let ended = self.losses.iter().filter(|(_, loss)| loss.gone == 0);
        self.remove(&ended.map(|(number, _)| *number).collect());
        earlier
    }

    /// Forgets the losses with these numbers.
    pub(super) fn remove(&mut self, numbers: &BTreeSet<u64>) {
        if numbers.is_empty() {
            return;
        }
        self.losses.retain(|number, _| !numbers.contains(number));
        for (id, _) in self
            .waiting
            .extract_if(|_, (number, _)| numbers.contains(number))
        {
            self.digest = self.digest.wrapping_sub(number_of(id.as_bytes()));
        }
        self.waiting.shrink_to(2 * self.waiting.len());
    }

    /// Takes the ids that a round has newly found gone, each with whether it counts, and the size of the table `before`
    /// that round. Returns them if they are no loss.
    pub(super) fn add(&mut self, ids: Vec<(String, bool)>, before: u64) -> Vec<String> {
        let gone = ids.iter().filter(|(_, counts)| *counts).count() as u64;
        let inherited = self.inherited.take();
        if gone == 0 || (inherited.is_none() && !self.rule.is_loss(gone, before)) {
            return ids.into_iter().map(|(id, _)| id).collect();
        }

        let number = self.losses.last_key_value().map_or(0, |(last, _)| last + 1);
        let loss = Loss {
            before: inherited.as_ref().map_or(before, |held| held.existing),
            gone,
            passing: inherited.map_or(0, |held| held.passing),
            since_return: Stopwatch::start(),
        };
        self.losses.insert(number, loss);
        for (id, counts) in ids {
            self.digest = self.digest.wrapping_add(number_of(id.as_bytes()));
            self.waiting.insert(id, (number, counts));
        }
        Vec::new()
    }

    /// Returns the numbers and the ids of the losses that may be sent for a table of this size. The count that a person has
    /// `confirmed` covers the oldest ones that fit into it.
    pub(super) fn due(&self, size: u64, confirmed: Option<u64>) -> (BTreeSet<u64>, Vec<String>) {
        let most = confirmed.map_or(0, |count| count + FEW_FEATURES);
        let mut total = 0;
        let mut due = BTreeSet::new();
        for (number, loss) in &self.losses {
            total += loss.gone;
            let is_calm = loss.since_return.elapsed() >= CALM / *TEST_SPEED;
            if total <= most || (is_calm && self.rule.allows(loss.turnover(size))) {
                due.insert(*number);
            }
        }
        let mut ids = Vec::new();
        if !due.is_empty() {
            let waiting = self
                .waiting
                .iter()
                .filter(|(_, (number, _))| due.contains(number));
            ids.extend(waiting.map(|(id, _)| id.clone()));
        }
        (due, ids)
    }

    /// Returns the digest of the waiting ids; `None` if there are none.
    pub(super) fn digest(&self) -> Option<String> {
        (!self.is_empty()).then(|| self.digest.to_string())
    }

    /// Returns what waits in a table of this size; `None` if nothing does.
    pub(super) fn summary(&self, size: u64) -> Option<HeldDeletions> {
        let before = self.losses.values().map(|loss| loss.before).max()?;
        let passing = self
            .losses
            .values()
            .filter(|loss| self.rule.allows(loss.turnover(size)));
        let count = self.counted();
        let mut ids: Vec<_> = self.waiting.keys().take(NAMED).cloned().collect();
        ids.sort_unstable();
        Some(HeldDeletions {
            count,
            existing: before,
            passing: passing.map(|loss| loss.gone).sum(),
            ids,
            digest: self.digest()?,
        })
    }

    /// Returns why deletions wait in a table of this size, and whether a loss would not pass after its minute.
    pub(super) fn cause(&self, size: u64, topic: &str) -> Option<(Fault, bool)> {
        let HeldDeletions {
            count, existing, ..
        } = self.summary(size)?;
        let lacks = format!("the table lacks {count} of {}", existing.max(count));
        let confirming = format!(
            "run geoclaim writer --topic {topic} --confirm-deletions with the connection options of this job"
        );
        let rule = self.rule;
        let mut turnovers = self.losses.values().map(|loss| loss.turnover(size));
        let Some(refused) = turnovers.find(|turnover| !rule.allows(*turnover)) else {
            let detail = message!(
                "{lacks} features, which are deleted once none has returned for a minute; hint: to delete them now, {confirming}"
            );
            return Some((Fault::malformed(detail), false));
        };

        // The name of the option follows the last hint, and must not look like a part of the command.
        let remedy = rule
            .key_advice(refused)
            .unwrap_or("otherwise bring the rows back, or raise the limit");
        let detail = message!(
            "cannot delete missing features: {lacks}, and the limit is {rule}; hint: if you have deleted them on purpose, {confirming}; hint: {remedy}"
        );
        Some((Fault::malformed(detail).about(Setting::MaxDelete), true))
    }
}

impl Loss {
    /// Compares the table before it with its present size. So later deletions count against it.
    fn turnover(&self, size: u64) -> Turnover {
        Turnover {
            before: self.before,
            gone: self.gone.saturating_sub(self.passing),
            after: size,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use tokio::time::sleep;

    use super::*;

    fn ids(numbers: Range<u32>) -> Vec<String> {
        numbers.map(|number| format!("{number:04}")).collect()
    }

    fn lose(losses: &mut WaitingLosses, numbers: Range<u32>, before: u64) -> Vec<String> {
        losses.add(
            ids(numbers).into_iter().map(|id| (id, true)).collect(),
            before,
        )
    }

    fn with_loss(numbers: Range<u32>, before: u64) -> WaitingLosses {
        let mut losses = WaitingLosses::new(DeleteLimit::default(), None);
        assert_eq!(lose(&mut losses, numbers, before), ids(0..0));
        losses
    }

    fn due(losses: &WaitingLosses, size: u64, confirmed: Option<u64>) -> Vec<String> {
        let (_, mut due) = losses.due(size, confirmed);
        due.sort();
        due
    }

    #[tokio::test(start_paused = true)]
    async fn time_alone_releases_nothing() {
        let losses = with_loss(0..300, 400);

        sleep(100 * CALM).await;

        assert_eq!(due(&losses, 100, None), ids(0..0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_loss_waits_a_minute_after_the_last_return() {
        let mut losses = with_loss(0..300, 400);
        sleep(2 * CALM).await;

        losses.note_returns(100, |id| id < "0020");
        sleep(CALM / 2).await;
        assert_eq!(due(&losses, 380, None), ids(0..0));

        sleep(CALM / 2).await;
        assert_eq!(due(&losses, 380, None), ids(0..20));
    }

    #[tokio::test(start_paused = true)]
    async fn later_deletions_wait_behind_nothing() {
        let mut losses = with_loss(0..600, 1_000);

        assert_eq!(lose(&mut losses, 600..610, 400), ids(600..610));
        lose(&mut losses, 700..720, 390);
        sleep(CALM / 2).await;
        losses.note_returns(370, |id| id != "0000");
        sleep(CALM / 2).await;

        assert_eq!(due(&losses, 371, None), ids(700..720));
    }

    #[tokio::test(start_paused = true)]
    async fn later_losses_count_against_an_earlier_one() {
        let losses = with_loss(0..50, 2_000);

        sleep(CALM).await;

        assert_eq!(due(&losses, 1_799, None), ids(0..0));
        assert_eq!(due(&losses, 1_800, None), ids(0..50));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reload_of_a_table_that_was_emptied_in_steps_removes_nothing() {
        let mut losses = WaitingLosses::new(DeleteLimit::default(), None);
        for part in 0..10 {
            lose(
                &mut losses,
                100 * part..100 * (part + 1),
                u64::from(1_000 - 100 * part),
            );
        }

        for size in (100..1_000).step_by(100) {
            sleep(CALM / 2).await;
            losses.note_returns(size - 100, |id| id.parse::<u64>().unwrap() >= size);

            assert_eq!(due(&losses, size, None), ids(0..0), "{size}");
            if size < 900 {
                sleep(2 * CALM).await;
                assert_eq!(due(&losses, size, None), ids(0..0), "a crash at {size}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn losses_that_would_pass_do_so_after_a_restart() {
        let mut losses = WaitingLosses::new(DeleteLimit::default(), None);
        for part in 0..6 {
            lose(&mut losses, 15 * part..15 * (part + 1), 100);
        }

        let mut losses = WaitingLosses::new(DeleteLimit::default(), losses.summary(100));
        lose(&mut losses, 0..105, 100);
        sleep(CALM).await;

        assert_eq!(due(&losses, 100, None), ids(0..105));
    }

    #[test]
    fn a_confirmation_covers_the_oldest_losses_up_to_its_count_and_ten_more() {
        let mut losses = with_loss(0..100, 400);
        lose(&mut losses, 100..400, 300);

        assert_eq!(due(&losses, 0, Some(89)), ids(0..0));
        assert_eq!(due(&losses, 0, Some(90)), ids(0..100));
        assert_eq!(due(&losses, 0, Some(400)), ids(0..400));
    }

    #[test]
    fn after_a_restart_even_the_last_rows_of_a_reload_wait_unless_the_limit_is_all() {
        let held = with_loss(0..300, 400).summary(100);

        for (limit, sent) in [("10%", 0..0), ("100%", 0..3)] {
            let mut losses = WaitingLosses::new(limit.parse().unwrap(), held.clone());

            assert_eq!(lose(&mut losses, 0..3, 400), ids(sent), "{limit}");
        }
    }

    #[test]
    fn nothing_is_kept_of_rows_that_have_returned() {
        let mut losses = with_loss(0..20, 100);
        losses.add(
            ids(20..60)
                .into_iter()
                .map(|id| (id.clone(), id.as_str() < "0040"))
                .collect(),
            80,
        );

        losses.note_returns(60, |id| id >= "0040");

        assert_eq!(
            (losses.len(), losses.digest, losses.summary(100)),
            (0, 0, None)
        );
    }
}
