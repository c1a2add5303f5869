//! Tests of the journal as the outbox of events.

use std::fs;

use verdict_config::definition::Outcome;
use verdict_experiments::event::{DecisionEvent, Event, EventKind, Exposed, UnitId};
use verdict_journal::{
    EventBatch, EventCursor, Journal, NewOutcome, NewRecord, OutcomeState, OutcomeTarget, Policy,
};

use super::support::{Bench, DAY_MS, FLOW, RecordValues, last_file};

/// Writes a record of `bytes` with one event, and returns the event.
fn expose(bench: &Bench, journal: &Journal, unit: u8, bytes: usize) -> Event {
    let id = journal.next_id();
    let exposed = Exposed { run: 1, arm: 1, position: 2, draw: 3, forced: false, segments: 0 };
    let kind = EventKind::Decision(DecisionEvent {
        id: id.0,
        outcome: None,
        latency_us: 0,
        degraded: false,
        fields: Vec::new(),
        exposures: vec![exposed],
    });
    let event = Event { unit: UnitId([unit; 16]), at_ms: bench.at().0, kind };
    let record = NewRecord {
        id,
        at: bench.at(),
        flow: FLOW,
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: None,
        unit: None,
        open: &vec![b'.'; bytes],
        sensitive: None,
        window_events: &[],
    };
    journal.append_with_events(record, std::slice::from_ref(&event)).unwrap();
    event
}

/// Reads to the end in small batches, and returns them as one.
fn read_all(journal: &Journal, next: EventCursor) -> EventBatch {
    let mut all = EventBatch { next, ..EventBatch::default() };
    while !all.is_end {
        let (batch, _) = journal.read_events(all.next, 7).unwrap();
        let (events, unreadable) =
            ([all.events, batch.events].concat(), all.unreadable + batch.unreadable);
        all = EventBatch { events, unreadable, ..batch };
    }
    all
}

const START: EventCursor = EventCursor { segment: 0, offset: 0 };

#[test]
fn a_reader_beside_the_writer_gets_each_event_once_and_again_after_a_restart() {
    let bench = Bench::with(|options| options.segment_bytes = 600_000);
    let (journal, _) = bench.open();
    let (mut read, mut cursor) = (Vec::new(), START);
    let write = |unit: u8| {
        bench.append(&journal, RecordValues::default());
        // Some frames are larger than one read.
        expose(&bench, &journal, unit, if unit.is_multiple_of(40) { 300_000 } else { 9_000 })
    };
    let written: Vec<Event> = std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..=255).map(write).collect());
        while !writer.is_finished() || cursor < journal.events_end() {
            let batch = read_all(&journal, cursor);
            read.extend(batch.events);
            cursor = batch.next;
        }
        writer.join().unwrap()
    });
    assert_eq!(read, written);
    bench.append(&journal, RecordValues::default());
    drop(journal);
    let (journal, _) = bench.open();
    assert_eq!((journal.events_end(), journal.event_bytes_after(cursor)), (cursor, 0));
    assert_eq!(read_all(&journal, START).events, written);
}

#[test]
fn records_without_events_give_a_reader_nothing_to_read() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    bench.append(&journal, RecordValues::default());
    assert_eq!((journal.events_end(), journal.event_bytes_after(START)), (START, 0));
}

#[test]
fn a_cursor_beyond_a_lost_end_skips_no_new_event() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    let kept = expose(&bench, &journal, 1, 10);
    expose(&bench, &journal, 2, 1_000);
    let cursor = journal.events_end();
    drop(journal);
    let path = last_file(bench.path(), "segment", ".vj");
    fs::File::options().write(true).open(path).unwrap().set_len(cursor.offset - 1).unwrap();
    let (journal, _) = bench.open();
    let new = expose(&bench, &journal, 3, 10);
    assert_eq!(read_all(&journal, cursor).events, std::slice::from_ref(&new));
    assert_eq!(read_all(&journal, START).events, [kept, new]);
}

#[test]
fn a_flipped_bit_costs_the_events_of_its_frame_and_is_counted() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    let events = [1, 2, 3].map(|unit| expose(&bench, &journal, unit, 10));
    let path = last_file(bench.path(), "segment", ".vj");
    let whole = fs::read(&path).unwrap();
    assert!(!whole.windows(16).any(|bytes| bytes == [2; 16]), "events are masked");
    for at in 24..whole.len() {
        let (mut corrupted, mut expected) = (whole.clone(), events.to_vec());
        corrupted[at] ^= 4;
        fs::write(&path, corrupted).unwrap();
        if at == 24 {
            assert!(journal.read_events(START, 7).is_err(), "a repair may bring the frame back");
            journal.give_up(&verdict_journal::JournalPart::Segment(1)).unwrap();
        }
        expected.remove((at - 24) * 3 / (whole.len() - 24));
        let batch = read_all(&journal, START);
        assert_eq!((batch.events, batch.unreadable), (expected, 1), "byte {at}");
    }
}

#[test]
fn events_under_a_lost_key_are_counted_as_unreadable() {
    let bench = Bench::new();
    expose(&bench, &bench.open().0, 1, 10);
    fs::remove_dir_all(bench.path().join("keys")).unwrap();
    let batch = read_all(&bench.open().0, START);
    assert_eq!((batch.events, batch.unreadable), (Vec::new(), 1));
}

#[test]
fn retention_holds_unreleased_events_within_its_size_and_counts_the_rest() {
    let mut bench = Bench::with(|options| options.segment_bytes = 4_096);
    let (journal, _) = bench.open();
    let events: Vec<Event> = (0..50).map(|unit| expose(&bench, &journal, unit, 500)).collect();
    let released = journal.read_events(START, 20).unwrap().0.next;
    journal.release_events(released);
    drop(journal);
    bench.pass(100 * DAY_MS);
    let (journal, _) = bench.open();
    journal.set_policy(Policy { is_current: true, ..Policy::default() }).unwrap();
    journal.compact().unwrap();
    let batch = read_all(&journal, START);
    drop(journal);
    assert!(batch.events.len() < 40 && batch.events.ends_with(&events[20..]));
    assert_eq!(batch.dropped, 0);
    bench.options.bytes_max = 8_192;
    for _ in 0..2 {
        let batch = read_all(&bench.open().0, released);
        assert!(batch.dropped > 0);
        assert_eq!(batch.events, events[20 + batch.dropped as usize..]);
    }
}

#[test]
fn an_erasure_hides_older_events_for_good_and_its_repeat_hides_no_newer_ones() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    let [erased, other] = [1, 2].map(|unit| expose(&bench, &journal, unit, 10));
    let ordered = Some(bench.at());
    journal.erase_events("one", erased.unit, ordered).unwrap();
    bench.pass(1);
    let newer = expose(&bench, &journal, 1, 10);
    drop(journal);
    let (journal, _) = bench.open();
    journal.erase_events("one", erased.unit, ordered).unwrap();
    let erasure = Event { kind: EventKind::Erasure, ..erased };
    assert_eq!(read_all(&journal, START).events, [other, erasure.clone(), newer, erasure]);
}

#[tokio::test]
async fn an_encrypted_outcome_ends_with_its_unit_and_still_counts_once() {
    let bench = Bench::new();
    let outcome = |id: &str, encrypt| NewOutcome {
        id: id.to_owned(),
        unit: Some("secret".to_owned()),
        body: id.into(),
        encrypt,
        ..NewOutcome::default()
    };
    let first = vec![outcome("older", false), outcome("secret", true)];
    bench.open().0.record_outcomes(first).await.unwrap();
    let bytes = fs::read(last_file(bench.path(), "segment", ".vj")).unwrap();
    assert!(!bytes.windows(6).any(|bytes| bytes == b"secret"));
    let (journal, _) = bench.open();
    let stored = || journal.outcomes_of(OutcomeTarget::Unit("secret")).unwrap();
    assert_eq!(stored()[1].body, b"secret");
    assert!(journal.erase_unit("secret").await.unwrap());
    let again = vec![outcome("older", true), outcome("secret", true)];
    assert_eq!(journal.record_outcomes(again).await.unwrap(), [OutcomeState::Repeated; 2]);
    assert_eq!(stored().len(), 1);
}
