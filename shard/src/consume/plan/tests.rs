//! The table "What happened" of `shard/src/consume/decisions.md`, row by row.

use super::{
    CopyFacts, CopyPosition, Facts, Missed, Occasion, Reading, SinkFacts, Standing, StateKind,
    Step, next,
};
use crate::{CopyGap, copy::LoadKind, sink::CopyPhase};

/// Changes the facts of a right copy at the end of a topic with a complete state.
type Event = fn(&mut Facts, &mut CopyFacts);

fn facts(event: Event) -> Facts {
    let mut copy = CopyFacts {
        phase: CopyPhase::Current,
        position: CopyPosition::InTail,
        has_basis: true,
        is_due: false,
        is_unsure: false,
        gap_in_backoff: None,
    };
    let mut facts = Facts {
        occasion: Occasion::End,
        reading: Reading::Onwards,
        state: StateKind::Complete,
        missed: Missed::Nothing,
        is_replaced: false,
        sink: SinkFacts::Copy(copy),
    };
    event(&mut facts, &mut copy);
    if matches!(facts.sink, SinkFacts::Copy(_)) {
        facts.sink = SinkFacts::Copy(copy);
    }
    facts
}

/// Returns the facts that a row of the table stands for.
#[rustfmt::skip]
fn event_of(row: &str) -> Event {
    const NOWHERE: fn(bool) -> CopyPosition = |needs_load| CopyPosition::Nowhere { needs_load };
    let events: [(&str, Event); 22] = [
        ("Nothing.", |_, _| {}),
        ("the log is whole and short", |facts, copy| { facts.occasion = Occasion::Start; copy.position = NOWHERE(false); }),
        ("the log is long or trimmed", |facts, copy| { facts.occasion = Occasion::Start; copy.position = NOWHERE(true); }),
        ("restored from a backup", |facts, copy| { facts.occasion = Occasion::Start; copy.position = CopyPosition::InLog; }),
        ("The topic has deleted records", |facts, _| { facts.occasion = Occasion::Start; facts.missed = Missed::Records; }),
        ("shorter than the position", |facts, copy| { facts.occasion = Occasion::Start; copy.position = CopyPosition::Beyond; }),
        ("Another consumer is loading", |_, copy| copy.phase = CopyPhase::Loading),
        ("a new snapshot", |_, copy| copy.is_due = true),
        ("The same, for a running consumer", |facts, copy| { facts.occasion = Occasion::Running; copy.is_due = true; }),
        ("could not judge alone", |_, copy| copy.is_unsure = true),
        ("A running consumer had such an event", |facts, copy| { facts.occasion = Occasion::Running; copy.is_unsure = true; }),
        ("Partitions were added", |_, copy| copy.has_basis = false),
        ("in an earlier run", |_, copy| copy.phase = CopyPhase::Doubtful),
        ("in this run", |_, copy| { copy.phase = CopyPhase::Doubtful; copy.gap_in_backoff = Some(CopyGap::FailedFeatures); }),
        ("leave their partitions unread", |_, copy| copy.position = CopyPosition::Unattended),
        ("to another sink", |facts, copy| { facts.occasion = Occasion::Running; copy.position = CopyPosition::Unattended; }),
        ("the state is incomplete", |facts, copy| { facts.state = StateKind::Incomplete; copy.has_basis = false; }),
        ("the store has no snapshot", |facts, copy| { facts.state = StateKind::Lost; copy.phase = CopyPhase::Incomplete; }),
        ("A plain topic", |facts, copy| { facts.state = StateKind::Plain; copy.phase = CopyPhase::Incomplete; }),
        ("A Kafka sink", |facts, _| { facts.occasion = Occasion::Start; facts.sink = SinkFacts::Output { is_outdated: true }; }),
        ("Another kind of sink", |facts, _| { facts.occasion = Occasion::Start; facts.sink = SinkFacts::Other; facts.missed = Missed::Records; }),
        ("has forgotten", |facts, _| { facts.occasion = Occasion::Start; facts.sink = SinkFacts::Changes; facts.missed = Missed::Deletions; }),
    ];
    let matches: Vec<_> = events.iter().filter(|(words, _)| row.contains(words)).collect();
    assert_eq!(matches.len(), 1, "{row}");
    matches[0].1
}

/// Returns the words of the table for a plan.
fn words_for(facts: &Facts) -> &'static str {
    let plan = next(facts);
    match (plan.step, plan.standing) {
        (Step::Done, Standing::Right) => "exits with 0",
        (Step::Done, Standing::Wrong(_)) => "exits with 1",
        (Step::Follow, _) => "reads the records",
        (Step::Wait, _) => "waits",
        (Step::Load(LoadKind::Fill), Standing::Wrong(_)) => "says so, and loads",
        (Step::Load(LoadKind::Fill), _) => "loads",
        (Step::Load(LoadKind::Routine | LoadKind::Check), _) => "compares the values",
        (Step::Load(LoadKind::Events), _) => "compares the event ids",
        (Step::Compare(LoadKind::Routine), _) => "compares the values, and keeps reading",
        (Step::Compare(LoadKind::Events), _) => "compares the event ids, and keeps reading",
        (Step::Resync, _) => "passes on the state",
        (Step::PassMissed, _) => "passes on the missed changes",
        other => panic!("the table has no words for {other:?}"),
    }
}

#[test]
fn the_consumer_does_what_the_manual_says() {
    let manual = include_str!("../decisions.md");
    let table = manual
        .lines()
        .skip_while(|line| !line.starts_with("| What happened"));
    let rows: Vec<_> = table
        .skip(2)
        .take_while(|line| line.starts_with('|'))
        .collect();
    for row in &rows {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        assert_eq!(words_for(&facts(event_of(cells[1]))), cells[2], "{row}");
    }
    assert_eq!(rows.len(), 22);
}

#[test]
fn a_copy_that_lacks_records_notes_that_before_it_moves_on() {
    let begin = |state, position| {
        let mut facts = facts(|facts, _| {
            facts.occasion = Occasion::Start;
            facts.missed = Missed::Records;
        });
        facts.state = state;
        if let SinkFacts::Copy(copy) = &mut facts.sink {
            copy.position = position;
        }
        let plan = next(&facts);
        assert_eq!(plan.step, Step::PassMissed);
        plan.new_phase
    };
    let new = CopyPosition::Nowhere { needs_load: true };
    let incomplete = Some(CopyPhase::Incomplete);
    assert_eq!(begin(StateKind::Incomplete, new), incomplete);
    assert_eq!(begin(StateKind::Lost, new), incomplete);
    assert_eq!(begin(StateKind::Plain, CopyPosition::InLog), incomplete);
    assert_eq!(begin(StateKind::Plain, new), incomplete);
}

#[test]
fn a_running_consumer_reads_its_events_before_a_comparison() {
    let behind = facts(|facts, copy| {
        facts.occasion = Occasion::Running;
        copy.position = CopyPosition::InLog;
        copy.is_due = true;
    });
    assert_eq!(next(&behind).step, Step::Follow);
    let after = facts(|facts, copy| {
        facts.occasion = Occasion::Running;
        copy.is_due = true;
    });
    assert_eq!(next(&after).step, Step::Compare(LoadKind::Routine));
}

#[test]
fn a_running_consumer_stops_for_the_comparison_of_a_doubtful_copy() {
    let doubtful = facts(|facts, copy| {
        facts.occasion = Occasion::Running;
        copy.phase = CopyPhase::Doubtful;
    });
    assert_eq!(next(&doubtful).step, Step::Load(LoadKind::Check));
}

#[test]
fn a_copy_of_an_earlier_topic_is_wrong_while_the_snapshots_are_lost() {
    let lost = facts(|facts, copy| {
        facts.state = StateKind::Lost;
        copy.has_basis = false;
    });
    let wrong = Standing::Wrong(CopyGap::LostSnapshots);
    assert_eq!(next(&lost).standing, wrong);
}
