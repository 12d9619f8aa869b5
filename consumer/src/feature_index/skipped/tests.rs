use super::*;

#[test]
fn the_oldest_are_forgotten_first() {
    let mut discarded = DiscardedEvents::default();
    discarded.set_capacity(4);
    discarded.add(DiscardedEvent::Version {
        feature: 1,
        version: 1,
    });
    discarded.add(DiscardedEvent::Event(7));
    discarded.add(DiscardedEvent::Version {
        feature: 1,
        version: 2,
    });
    discarded.add(DiscardedEvent::Event(8));
    assert_eq!(
        (discarded.newest(1), discarded.has(7), discarded.has(8)),
        (Some(2), true, true)
    );

    discarded.add(DiscardedEvent::Event(7));
    discarded.add(DiscardedEvent::Event(9));
    assert_eq!(
        (discarded.newest(1), discarded.has(7), discarded.has(9)),
        (Some(2), true, true),
        "the later trace of the event stays"
    );

    for event in 10..14 {
        discarded.add(DiscardedEvent::Event(event));
    }
    assert_eq!(
        (
            discarded.newest(1),
            discarded.has(7),
            discarded.has(10),
            discarded.has(13)
        ),
        (None, false, true, true)
    );
    assert_eq!(
        (
            discarded.order.len(),
            discarded.events.len(),
            discarded.newest.len()
        ),
        (4, 4, 0)
    );
}

#[test]
fn a_search_after_more_than_there_is_room_for_finds_what_is_left() {
    let mut discarded = DiscardedEvents::default();
    discarded.set_capacity(2);
    assert!(!discarded.has(1));
    for event in 0..10 {
        discarded.add(DiscardedEvent::Event(event));
    }
    assert_eq!(
        [7, 8, 9].map(|event| discarded.has(event)),
        [false, true, true]
    );
}

#[test]
fn a_note_is_read_as_far_as_it_goes() {
    let mut discarded = DiscardedEvents::default();
    discarded.set_capacity(10);
    discarded.add(DiscardedEvent::Version {
        feature: u64::MAX,
        version: -5,
    });
    discarded.add(DiscardedEvent::Event(u64::MAX));
    let mut note = discarded.take_note().unwrap();
    assert_eq!(discarded.take_note(), None);

    note.extend_from_slice(&[VERSION, 1, 2, 3]);
    let mut read = DiscardedEvents::default();
    read.set_capacity(10);
    read.recall(&note);
    assert_eq!(
        (read.newest(u64::MAX), read.has(u64::MAX), read.order.len()),
        (Some(-5), true, 2)
    );
}
