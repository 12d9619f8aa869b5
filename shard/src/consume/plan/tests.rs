//! The table "What happened" of `docs/internals/consumer-decisions.md`, row by row.

use super::{
    CopyFacts, CopyPlace, Facts, Missed, Occasion, Reading, SinkFacts, Standing, StateKind, Step,
    next,
};
use crate::{CopyGap, copy::LoadKind, sink::CopyPhase};

/// Changes the facts of a right copy at the end of a topic with a complete state.
type Event = fn(&mut Facts, &mut CopyFacts);

fn facts(event: Event) -> Facts {
    let mut copy = CopyFacts {
        phase: CopyPhase::Current,
        place: CopyPlace::InTail,
        has_basis: true,
        is_due: false,
        is_unsure: false,
        resting: None,
    };
    let mut facts = Facts {
        moment: Occasion::End,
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
    const NOWHERE: fn(bool) -> CopyPlace = |needs_load| CopyPlace::Nowhere { needs_load };
    let events: [(&str, Event); 22] = [
        ("Nothing.", |_, _| {}),
        ("the log is whole and short", |f, c| (f.moment, c.place) = (Occasion::Start, NOWHERE(false))),
        ("the log is long or trimmed", |f, c| (f.moment, c.place) = (Occasion::Start, NOWHERE(true))),
        ("restored from a backup", |f, c| (f.moment, c.place) = (Occasion::Start, CopyPlace::InLog)),
        ("The topic has deleted records", |f, _| (f.moment, f.missed) = (Occasion::Start, Missed::Records)),
        ("shorter than the position", |f, c| (f.moment, c.place) = (Occasion::Start, CopyPlace::Beyond)),
        ("Another consumer is loading", |_, c| c.phase = CopyPhase::Loading),
        ("a new snapshot", |_, c| c.is_due = true),
        ("The same, for a running consumer", |f, c| (f.moment, c.is_due) = (Occasion::Running, true)),
        ("could not judge alone", |_, c| c.is_unsure = true),
        ("A running consumer had such an event", |f, c| (f.moment, c.is_unsure) = (Occasion::Running, true)),
        ("Partitions were added", |_, c| c.has_basis = false),
        ("in an earlier run", |_, c| c.phase = CopyPhase::Doubtful),
        ("in this run", |_, c| (c.phase, c.resting) = (CopyPhase::Doubtful, Some(CopyGap::FailedFeatures))),
        ("leave their partitions unread", |_, c| c.place = CopyPlace::Stranded),
        ("to another sink", |f, c| (f.moment, c.place) = (Occasion::Running, CopyPlace::Stranded)),
        ("the state is incomplete", |f, c| (f.state, c.has_basis) = (StateKind::Incomplete, false)),
        ("the store has no snapshot", |f, c| (f.state, c.phase) = (StateKind::Lost, CopyPhase::Incomplete)),
        ("A plain topic", |f, c| (f.state, c.phase) = (StateKind::Plain, CopyPhase::Incomplete)),
        ("A Kafka sink", |f, _| (f.moment, f.sink) = (Occasion::Start, SinkFacts::Output { is_outdated: true })),
        ("Another kind of sink", |f, _| (f.moment, f.sink, f.missed) = (Occasion::Start, SinkFacts::Other, Missed::Records)),
        ("has forgotten", |f, _| (f.moment, f.sink, f.missed) = (Occasion::Start, SinkFacts::Changes, Missed::Deletions)),
    ];
    let found = Vec::from_iter(events.iter().filter(|(words, _)| row.contains(words)));
    assert_eq!(found.len(), 1, "{row}");
    found[0].1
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
    let manual = include_str!("../../../../docs/internals/consumer-decisions.md");
    let table = manual
        .lines()
        .skip_while(|line| !line.starts_with("| What happened"));
    let rows = Vec::from_iter(table.skip(2).take_while(|line| line.starts_with('|')));
    for row in &rows {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        assert_eq!(words_for(&facts(event_of(cells[1]))), cells[2], "{row}");
    }
    assert_eq!(rows.len(), 22);
}

#[test]
fn a_copy_that_lacks_records_notes_that_before_it_moves_on() {
    let begin = |state, place| {
        let mut facts = facts(|f, _| (f.moment, f.missed) = (Occasion::Start, Missed::Records));
        facts.state = state;
        if let SinkFacts::Copy(copy) = &mut facts.sink {
            copy.place = place;
        }
        let plan = next(&facts);
        assert_eq!(plan.step, Step::PassMissed);
        plan.lowers
    };
    let (new, incomplete) = (
        CopyPlace::Nowhere { needs_load: true },
        Some(CopyPhase::Incomplete),
    );
    assert_eq!(begin(StateKind::Incomplete, new), incomplete);
    assert_eq!(begin(StateKind::Lost, new), incomplete);
    assert_eq!(begin(StateKind::Plain, CopyPlace::InLog), incomplete);
    assert_eq!(begin(StateKind::Plain, new), None);
}

#[test]
fn a_running_consumer_reads_its_events_before_a_comparison() {
    let behind =
        facts(|f, c| (f.moment, c.place, c.is_due) = (Occasion::Running, CopyPlace::InLog, true));
    assert_eq!(next(&behind).step, Step::Follow);
    let after = facts(|f, c| (f.moment, c.is_due) = (Occasion::Running, true));
    assert_eq!(next(&after).step, Step::Compare(LoadKind::Routine));
}

#[test]
fn a_running_consumer_stops_for_the_comparison_of_a_doubtful_copy() {
    let doubtful = facts(|f, c| {
        f.moment = Occasion::Running;
        c.phase = CopyPhase::Doubtful;
    });
    assert_eq!(next(&doubtful).step, Step::Load(LoadKind::Check));
}

#[test]
fn a_copy_of_an_earlier_topic_is_wrong_while_the_snapshots_are_lost() {
    let lost = facts(|f, c| (f.state, c.has_basis) = (StateKind::Lost, false));
    let wrong = Standing::Wrong(CopyGap::LostSnapshots);
    assert_eq!(next(&lost).standing, wrong);
}
