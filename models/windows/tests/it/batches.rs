//! Batches: paging, resuming, regions, evictions, tickets and invalid input.

use verdict_config::Value;
use verdict_rules::window::{WindowFunction, WindowMeasure, WindowSpan};
use verdict_windows::{
    Batch, BatchError, Change, Cursor, Event, Origin, Query, Scope, Settled, Ticket,
};

use crate::support::{
    NOW, PAGE_BYTES, after, bounded, catch_up, count, count_one, decode, encode, event, events,
    payment, query, record, store,
};

#[test]
fn a_repeated_batch_is_refused_and_a_heartbeat_is_small() {
    let (one, two) = (store(1), store(2));
    count_one(&one, 0, NOW);
    let first = catch_up(&two, 1, &one, PAGE_BYTES).remove(0);
    count_one(&one, 0, NOW);
    catch_up(&two, 1, &one, PAGE_BYTES);
    assert_eq!(two.apply(1, &first, NOW), Err(BatchError::OutOfOrder));
    assert_eq!(count(&two, 0, NOW), (2, true));
    let heartbeat = catch_up(&two, 1, &one, PAGE_BYTES).remove(0);
    assert!(heartbeat.is_empty() && encode(&heartbeat).len() < 64);
    assert_eq!(one.sequence(), two.cursor(1).sequence());
}

#[test]
fn a_series_that_changes_between_pages_keeps_its_older_buckets() {
    let (one, two) = (store(1), store(2));
    (0..3).for_each(|key| count_one(&one, key, NOW));
    count_one(&one, 0, after(5_000));
    let pages = catch_up(&two, 1, &one, 1);
    assert_eq!(pages.iter().map(|page| page.is_end).collect::<Vec<_>>(), [false, false, true]);
    assert_eq!(count(&two, 0, after(5_000)), (2, true));
}

#[test]
fn pages_stay_near_their_bound_and_their_estimate() {
    let (one, two) = (store(1), store(2));
    (0..3_000).for_each(|key| record(&one, &events(key * 997, NOW, 12_345), None));
    let pages = catch_up(&two, 1, &one, PAGE_BYTES);
    assert!(pages.len() > 5);
    for page in pages {
        let (bytes, estimate) = (encode(&page).len(), page.size());
        assert!(bytes <= estimate && estimate <= bytes * 3 / 2, "{bytes} {estimate}");
        assert!(estimate < PAGE_BYTES + 256, "{estimate}");
    }
    assert_eq!(two.series_count(), 12_000);
}

#[test]
fn a_withheld_flow_arrives_once_it_is_allowed_and_a_local_series_never() {
    let (one, two) = (store(1), store(2));
    for (key, scope) in [(0, payment()), (1, Scope::of_flow("login")), (2, Scope::LOCAL)] {
        let events = &[event(key, WindowMeasure::Events, NOW, 0)];
        one.record(&Change { scope, events, request: None }, NOW);
    }
    for _ in 0..2 {
        let batch = one.batch(&two.cursor(1), &|scope| scope == payment(), PAGE_BYTES);
        assert!(two.apply(1, &batch, NOW).unwrap().is_end);
    }
    assert_eq!([0, 1, 2].map(|key| count(&two, key, NOW).0), [1, 0, 0]);
    assert_eq!(two.newest_event(1, payment()), Some(NOW));
    assert_eq!(two.newest_event(1, Scope::of_flow("login")), None);
    catch_up(&two, 1, &one, 1);
    assert_eq!([0, 1, 2].map(|key| count(&two, key, NOW).0), [1, 1, 0]);
}

#[test]
fn an_eviction_at_the_origin_makes_the_reading_incomplete() {
    let (small, current, late) = (bounded(4 * 64, 1), store(2), store(3));
    count_one(&small, 0, NOW);
    count_one(&small, 0, NOW);
    catch_up(&current, 1, &small, PAGE_BYTES);
    (1..5).for_each(|key| count_one(&small, key, after(1_000)));
    assert_eq!((small.evicted(), count(&small, 0, after(1_000))), (1, (0, false)));
    // A receiver that had the series in time keeps it. One that comes later cannot know what it lacks.
    catch_up(&current, 1, &small, PAGE_BYTES);
    assert_eq!(count(&current, 0, after(1_000)), (2, true));
    catch_up(&late, 1, &small, PAGE_BYTES);
    assert_eq!(count(&late, 0, after(1_000)), (0, false));
    assert_eq!(
        count(&late, 1, after(60_000)),
        (1, true),
        "the evicted events have left the window"
    );
    // The origin begins the bucket again, and its smaller number replaces the copy.
    count_one(&small, 0, NOW);
    catch_up(&current, 1, &small, PAGE_BYTES);
    assert_eq!(count(&current, 0, after(1_000)), (1, false));
}

#[test]
fn an_eviction_at_the_receiver_concerns_windows_of_its_length_only() {
    let (one, small) = (store(1), bounded(4 * 64, 2));
    (0..5).for_each(|key| count_one(&one, key, after(key as i64 * 1_000)));
    catch_up(&small, 1, &one, PAGE_BYTES);
    assert_eq!((small.evicted(), count(&small, 0, after(5_000))), (1, (0, false)));
    assert_eq!(count(&small, 1, after(5_000)), (1, true));
    let span = WindowSpan::new(3_600_000).unwrap();
    assert!(small.read(Query { span, ..query(9, WindowFunction::Count, NOW) }).complete);
}

#[test]
fn a_ticket_is_settled_together_with_its_event() {
    let (one, home) = (store(1), store(2));
    let ticket = Ticket { run: 9, number: 1 };
    let read_with_ticket = || {
        let reading = home.read_with(
            query(0, WindowFunction::Count, NOW),
            || NOW,
            |settled| {
                let is_settled =
                    settled(Origin::Member(1)).is_some_and(|mark| mark.includes(ticket));
                if is_settled { Vec::new() } else { vec![(NOW, None), (after(-60_000), None)] }
            },
        );
        reading.value
    };
    count_one(&home, 0, NOW);
    assert_eq!((read_with_ticket(), count(&home, 0, NOW).0), (Ok(Value::Int(2)), 1));
    let settled = Some(Box::new(Settled::new(ticket, [])));
    record(&one, &[Event { settled, ..event(0, WindowMeasure::Events, NOW, 0) }], None);
    catch_up(&home, 1, &one, PAGE_BYTES);
    assert_eq!((read_with_ticket(), count(&home, 0, NOW).0), (Ok(Value::Int(2)), 2));
    let parts = home.read_by_origin(query(0, WindowFunction::Count, NOW));
    let parts: Vec<_> = parts.into_iter().map(|(origin, part)| (origin, part.value)).collect();
    assert_eq!(parts, [(Origin::Own, Ok(Value::Int(1))), (Origin::Member(1), Ok(Value::Int(1)))]);
}

#[test]
fn coverage_arrives_after_the_events_before_it() {
    let (one, two) = (store(1), store(2));
    (0..2).for_each(|key| count_one(&one, key, NOW));
    assert!(one.set_coverage(b"filled".to_vec()));
    let (version, page) = (two.coverage_version(), one.batch(&Cursor::default(), &|_| true, 1));
    assert!(two.apply(1, &page, NOW).unwrap().is_rebuilding);
    assert_eq!(two.coverage_of(Origin::Member(1)), None);
    catch_up(&two, 1, &one, 1);
    assert_eq!(two.coverage_of(Origin::Member(1)).as_deref(), Some(&b"filled"[..]));
    assert!(two.coverage_version() > version);
    assert!(catch_up(&two, 1, &one, 1)[0].is_empty(), "it is sent once");
}

#[test]
fn no_changed_byte_of_a_batch_causes_a_panic() {
    let one = store(1);
    (0..3).for_each(|second| record(&one, &events(0, after(second * 1_000), second), None));
    let bytes = encode(&one.batch(&Cursor::default(), &|_| true, PAGE_BYTES));
    let mut invalid = 0;
    for (at, byte) in (0..bytes.len()).flat_map(|at| [0, 1, 250, 253, 254].map(|byte| (at, byte))) {
        let mut changed = bytes.clone();
        changed[at] = byte;
        let (Some(batch), two) = (decode::<Batch>(&changed), store(2)) else { continue };
        if let Err(error) = two.apply(1, &batch, NOW) {
            invalid += usize::from(matches!(error, BatchError::Invalid(_)));
            assert_eq!((two.series_count(), two.cursor(1)), (0, Cursor::default()));
        }
        record(&two, &events(0, NOW, 1), None);
        for function in [WindowFunction::Sum, WindowFunction::Distinct, WindowFunction::Last] {
            let _ = two.read(query(0, function, after(3_000)));
        }
    }
    assert!(invalid > 10, "{invalid}");
}
