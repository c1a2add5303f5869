//! The bytes of a key in Valkey, against the embedded store.

use std::sync::Arc;

use proptest::prelude::*;
use rust_decimal::Decimal;
use verdict_config::time::DAY_MS;
use verdict_config::{FieldType, Value};
use verdict_rules::window::WindowFunction::{Count, Distinct, Last, Max, Stddev, Sum};
use verdict_rules::window::{EVER_MS, WindowMeasure, WindowSpan};
use verdict_windows::valkey::{Content, Entry, Folded, Generation, Parts, Source};
use verdict_windows::{Event, EventValue, Frozen, Query};

use crate::support::*;

fn entries(source: Source, events: &[Event]) -> Vec<Entry> {
    let events: Vec<_> =
        events.iter().map(|event| Event { in_valkey: true, ..event.clone() }).collect();
    Entry::of_frame(source, &events).into_iter().map(|(_, entry)| entry).collect()
}

fn append_all(bytes: &mut Vec<u8>, source: Source, events: &[Event]) {
    for entry in entries(source, events) {
        let encoded = entry.encode();
        bytes.extend(encoded.table);
        bytes.extend(encoded.entry);
    }
}

fn append(bytes: &mut Vec<u8>, source: Source, events: [Event; 4]) {
    append_all(bytes, source, &events);
}

/// Appends entries as the first layout did.
fn append_plain(bytes: &mut Vec<u8>, source: Source, events: [Event; 4]) {
    for entry in entries(source, &events) {
        bytes.extend(bincode::serde::encode_to_vec(entry, bincode::config::standard()).unwrap());
    }
}

fn any_amount() -> impl Strategy<Value = Value> {
    let decimal = |(digits, scale)| Value::Decimal(Decimal::new(digits, scale));
    prop_oneof![
        8 => (-9_999..9_999_i64, 0..15_u32).prop_map(decimal),
        2 => any::<i64>().prop_map(Value::Int),
        2 => (-1e9..1e9).prop_map(Value::Float),
        1 => Just(Value::Decimal(Decimal::MAX)),
    ]
}

fn content(bytes: &[u8], request: Option<u128>) -> Option<Content> {
    let parts = Parts::split(bytes)?;
    Some(Content::new(
        Arc::new(Folded::decode(parts.folded)?),
        Entry::decode_all(parts.tail)?,
        &Source::new(0, request, NOW.0),
    ))
}

proptest! {
    #[test]
    fn any_folds_give_the_values_of_the_embedded_store(
        steps in prop::collection::vec((-3_000..9_000_i64, 0..90_i64, any::<bool>(), any::<bool>()), 1..80),
    ) {
        let (store, mut bytes, mut ms) = (store(1), vec![0; 10], 0);
        for (id, (step_ms, value, folds, is_plain)) in (1..).zip(steps) {
            ms += step_ms;
            record(&store, &events(1, after(ms), value), None);
            let append = if is_plain { append_plain } else { append };
            append(&mut bytes, Source::new(id, Some(id), NOW.0), events(1, after(ms), value));
            if folds {
                bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
            }
            for query in [Count, Sum, Max, Distinct, Last].map(|it| query(1, it, after(ms))) {
                let read = content(&bytes, None).unwrap().read(query, None, None);
                prop_assert_eq!(read, store.read(query));
            }
        }
        prop_assert!(content(&bytes[..bytes.len() - 1], None).is_none());
    }

    #[test]
    fn the_later_request_wins_a_tie_in_any_order_of_arrival(
        arrivals in prop::collection::vec((0..6_i64, 0..9_i64, any::<bool>()), 1..30),
    ) {
        let mut bytes = vec![0; 10];
        let mut requests = Vec::new();
        for (value, (step, received_ms, folds)) in (0..).zip(arrivals) {
            let events = events(1, after(step * 500), value);
            append(&mut bytes, Source::new(1, None, after(received_ms).0), events.clone());
            requests.push((received_ms, events));
            if folds {
                bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
            }
        }

        let store = store(1);
        requests.sort_by_key(|(received_ms, _)| *received_ms);
        for (_, events) in requests {
            record(&store, &events, None);
        }
        for ms in [999, 1_999, 2_999] {
            let last = query(1, Last, after(ms));
            for query in [last, Query { function: Count, ..last }] {
                let read = content(&bytes, None).unwrap().read(query, None, None);
                prop_assert_eq!(read, store.read(query));
            }
        }
    }

    #[test]
    fn the_compact_layout_keeps_every_amount_and_survives_any_wrong_byte(
        amounts in prop::collection::vec((-5_000..0_i64, any_amount()), 1..12),
        position: prop::sample::Index,
        wrong: u8,
    ) {
        let mut events = Vec::new();
        for (ms, amount) in amounts {
            for measure in [WindowMeasure::Amounts, WindowMeasure::Squares] {
                let value = EventValue::of(measure, &amount);
                events.push(Event { value, ..event(1, measure, after(ms), 0) });
            }
        }

        let source = Source::new(1, None, NOW.0);
        let mut loose = vec![0; 10];
        append_all(&mut loose, source, &events);
        prop_assert_eq!(Entry::decode_all(&loose[10..]), Some(entries(source, &events)));

        let folded = Parts::split(&loose).unwrap().fold([1; 6], NOW).unwrap();
        for function in [Sum, Max, Stddev] {
            let result = if function == Stddev { FieldType::Float } else { FieldType::Decimal };
            let query = Query { result, ..query(1, function, NOW) };
            let read = |bytes: &[u8]| content(bytes, None).unwrap().read(query, None, None);
            prop_assert_eq!(read(&folded), read(&loose));
        }

        for mut bytes in [loose, folded] {
            *position.get_mut(&mut bytes) = wrong;
            drop(content(&bytes, None));
        }
    }
}

#[test]
fn a_refill_restores_the_oldest_events_and_removals_of_ever() {
    let span = WindowSpan::new(EVER_MS).unwrap();
    let mut bytes = vec![0; 10];
    let mut send = |days: i64, takes_out: bool| {
        let at = after(-days * DAY_MS);
        let source = Source { takes_out, ..Source::new(1, None, at.0) };
        let short = [event(1, WindowMeasure::Events, at, 0)];
        let ever = [Event { span, ..short[0].clone() }];
        assert_eq!(entries(source, &short)[0].lifetime_ms(NOW), Some(0));
        assert!(entries(source, &ever)[0].lifetime_ms(NOW) >= Some(100 * DAY_MS));

        append_all(&mut bytes, source, &ever);
        bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
        let query = Query { span, ..query(1, Count, NOW) };
        content(&bytes, None).unwrap().read(query, None, None).value
    };

    // The series has ended after the first of these, and only a later event continues the others.
    for days in [2_000, 900, 700, 600] {
        assert_eq!(send(days, false), Ok(Value::Int(0)));
    }
    assert_eq!(send(300, false), Ok(Value::Int(4)));
    assert_eq!(send(700, true), Ok(Value::Int(3)));
}

#[test]
fn a_sketch_keeps_its_estimate_through_folds() {
    let store = store(1);
    let mut bytes = vec![0; 10];
    for value in 0..300 {
        record(&store, &events(1, NOW, value), None);
        append(&mut bytes, Source::new(1, None, NOW.0), events(1, NOW, value));
    }

    let query = query(1, Distinct, NOW);
    for _ in 0..2 {
        bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
        assert_eq!(content(&bytes, None).unwrap().read(query, None, None), store.read(query));
    }
}

#[test]
fn an_entry_that_arrives_during_a_fold_keeps_its_table() {
    let mut bytes = vec![0; 10];
    append(&mut bytes, Source::new(1, None, NOW.0), events(1, NOW, 5));
    bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();

    let late = entries(Source::new(2, None, NOW.0), &events(1, NOW, 7));
    bytes.extend(late[0].encode().entry);
    let sum = content(&bytes, None).unwrap().read(query(1, Sum, NOW), None, Some(NOW));
    assert_eq!(sum.value, Ok(Value::Int(12)));
}

#[test]
fn a_late_request_counts_a_later_bucket_or_is_incomplete() {
    let mut bytes = vec![0; 10];
    append(&mut bytes, Source::new(1, None, NOW.0), events(1, NOW, 5));
    let read = |now| {
        let reading = content(&bytes, None).unwrap().read(query(1, Sum, after(-3_000)), None, now);
        (reading.value, reading.complete)
    };

    assert_eq!(read(Some(NOW)), (Ok(Value::Int(5)), true));
    assert_eq!(read(Some(after(DAY_MS))), (Ok(Value::Int(0)), false));
    assert_eq!(read(None), (Ok(Value::Int(0)), true));
}

#[test]
fn two_attempts_count_once_before_and_after_the_double_is_taken_out() {
    let mut bytes = vec![0; 10];
    let [first, double] = [1, 2].map(|id| Source::new(id, Some(7), NOW.0));
    for source in [first, double, Source { takes_out: true, request: None, ..double }] {
        append(&mut bytes, source, events(1, NOW, 5));
        let sum = |request| {
            content(&bytes, request).unwrap().read(query(1, Sum, NOW), None, Some(NOW)).value
        };
        assert_eq!([sum(None), sum(Some(7))], [Ok(Value::Int(5)), Ok(Value::Int(0))]);
    }
}

/// Appends one payment for each request, and folds.
fn fold_requests(bytes: &mut Vec<u8>, requests: std::ops::Range<u128>, ms: i64) {
    for id in requests {
        append(bytes, Source::new(id, Some(id), after(ms).0), events(1, NOW, 1));
    }
    *bytes = Parts::split(bytes).unwrap().fold([1; 6], after(ms)).unwrap();
}

#[test]
fn a_double_counts_once_after_its_first_attempt_is_folded() {
    for loser in [1, 99] {
        let mut bytes = vec![0; 10];
        let count =
            |it: &[u8]| content(it, None).unwrap().read(query(1, Count, NOW), None, Some(NOW));
        fold_requests(&mut bytes, 1..21, 0);
        append(&mut bytes, Source::new(99, Some(1), NOW.0), events(1, NOW, 1));
        assert_eq!(count(&bytes).value, Ok(Value::Int(20)));
        fold_requests(&mut bytes, 21..41, 0);
        assert_eq!(count(&bytes).value, Ok(Value::Int(40)));
        let removal = Source { takes_out: true, ..Source::new(loser, None, NOW.0) };
        append(&mut bytes, removal, events(1, NOW, 1));
        assert_eq!(count(&bytes).value, Ok(Value::Int(40)));
        fold_requests(&mut bytes, 41..61, 0);
        assert_eq!(count(&bytes).value, Ok(Value::Int(60)));
    }
}

#[test]
fn a_retry_learns_that_its_first_attempt_may_be_folded() {
    let doubts = |bytes: &[u8], request, known_ms| {
        content(bytes, Some(request)).unwrap().may_count_twice(after(known_ms).0)
    };
    let mut bytes = vec![0; 10];
    fold_requests(&mut bytes, 1..21, 0);
    assert_eq!([1, 20, 77].map(|request| doubts(&bytes, request, -50)), [true, false, false]);
    // The key forgets requests by their age, and then by their number.
    fold_requests(&mut bytes, 21..41, 2_000);
    assert_eq!([-50, 50].map(|known_ms| doubts(&bytes, 1, known_ms)), [true, false]);
    fold_requests(&mut bytes, 41..3_000, 2_100);
    assert_eq!([2_050, 2_150].map(|known_ms| doubts(&bytes, 41, known_ms)), [true, false]);
}

#[test]
fn a_key_keeps_its_newest_requests_for_a_day() {
    let has =
        |bytes: &[u8], request| content(bytes, Some(request)).unwrap().may_count_twice(i64::MAX);
    let mut bytes = vec![0; 10];
    for request in 1..=16 {
        fold_requests(&mut bytes, request..request + 1, request as i64 * 100_000);
    }
    fold_requests(&mut bytes, 0..0, 1_700_000);
    assert_eq!([1, 16, 77].map(|request| has(&bytes, request)), [true, true, false]);

    append(&mut bytes, Source::new(17, Some(17), after(1_700_000).0), events(1, NOW, 1));
    fold_requests(&mut bytes, 0..0, 1_800_000);
    assert_eq!([1, 2, 17].map(|request| has(&bytes, request)), [false, true, true]);

    fold_requests(&mut bytes, 0..0, DAY_MS + 1_800_000);
    assert!(!has(&bytes, 17));
}

#[test]
fn the_events_of_a_replica_add_to_those_in_valkey() {
    let [reader, whole] = [1, 2].map(store);
    let mut bytes = vec![0; 10];
    append(&mut bytes, Source::new(1, None, NOW.0), events(1, NOW, 5));
    record(&whole, &events(1, NOW, 5), None);

    for (next, at) in [(10, after(-20_000)), (20, after(1))] {
        let scan = reader.replica_scan(3, 7);
        assert!(reader.add_from_replica(&scan, payment(), &events(1, at, 9), next, NOW));
        record(&whole, &events(1, at, 9), None);
    }

    for function in [Count, Sum, Max, Distinct, Last] {
        let query = query(1, function, after(1));
        let (members, parts): (Vec<_>, Vec<_>) =
            reader.replica_parts(query.series).into_iter().unzip();
        assert_eq!(members, [3]);

        let content = content(&bytes, None).unwrap();
        assert_eq!(content.read_with(query, &parts, None, None), whole.read(query));
    }
}

#[test]
fn buckets_have_their_times_of_receipt_where_an_erasure_reads_them() {
    let mut bytes = vec![0; 10];
    for ms in [5, 9, 2, 7] {
        append(&mut bytes, Source::new(1, None, after(ms).0), events(1, NOW, 1));
        bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
    }
    assert_eq!(bytes[11..17], after(2).0.to_le_bytes()[..6]);
    assert_eq!(bytes[17..23], after(9).0.to_le_bytes()[..6]);
}

#[test]
fn a_repeated_label_counts_once_and_a_backfill_counts_each_record() {
    let mut bytes = vec![0; 10];
    for round in 1..=4 {
        let label = Source::new(77, None, after(round).0).of_record(after(-500));
        append(&mut bytes, label, events(1, NOW, 5));
        append(&mut bytes, label.of_backfill(), events(1, NOW, 5));
        if round % 2 == 0 {
            bytes = Parts::split(&bytes).unwrap().fold([1; 6], NOW).unwrap();
        }

        let read = content(&bytes, None).unwrap().read(query(1, Count, NOW), None, None);
        assert_eq!(read.value, Ok(Value::Int(1 + round)));
    }
}

#[test]
fn a_new_generation_adds_the_frozen_buckets_of_the_old_one_to_its_refill() {
    let frozen = Frozen::Until(after(-30_000).0);
    let whole = store(1);
    let mut old = vec![0; 10];
    let mut new = vec![0; 10];

    // The first record has expired, and the last one is lost.
    for (id, ms) in [(1, -40_000), (2, -29_500), (3, -10_000), (4, -5)] {
        let events = events(1, after(ms), id);
        let source = Source::new(id as u128, None, after(ms).0);
        append_all(&mut old, source, &events);
        if id < 4 {
            record(&whole, &events, None);
        }

        let refilled = entries(source, &events).into_iter().filter(|_| [2, 3].contains(&id));
        for entry in refilled.filter_map(|entry| entry.without_frozen(frozen)) {
            let encoded = entry.encode();
            new.extend([encoded.table, encoded.entry].concat());
        }
    }

    for function in [Count, Sum, Max, Distinct, Last] {
        let query = query(1, function, NOW);
        let carried = content(&old, None).unwrap().frozen_buckets(query, frozen);
        let reading = content(&new, None).unwrap().read_with(query, &[carried], None, None);
        assert_eq!(reading, whole.read(query));
    }
}

#[test]
fn generations_are_bounded_and_report_the_frozen_buckets_that_they_drop() {
    let mut generation = Generation::default();
    for round in 1..=20 {
        let (next, dropped) = generation.next(Frozen::Until(round), NOW);
        assert!(next > generation);
        assert_eq!(dropped, if round > 16 { Frozen::Until(round - 16) } else { Frozen::Nothing });
        generation = next;
    }
}
