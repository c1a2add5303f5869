//! Tests of windows under the cluster's key: equal names, batches, doubles, and crashes.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::definition::Outcome;
use verdict_config::{FieldType, Value};
use verdict_decisions::WindowEvent;
use verdict_experiments::event::UnitId;
use verdict_journal::{
    DecisionId, Journal, JournalError, KeyWindows, NewRecord, NewWindowEvent, PastEvents, Place,
    Reservation, SearchQuery, ValkeyErasures,
};
use verdict_rules::{WindowFunction, WindowRead};
use verdict_windows::valkey::{Content, Entry, Source};
use verdict_windows::{Query, UnitTag};

use super::support::{Bench, FLOW, RecordValues, count, counted, read, read_window};

const KEY: [u8; 32] = [7; 32];

fn open_shared(bench: &Bench) -> Journal {
    let (journal, _) = bench.open();
    journal.install_window_key(KEY).unwrap();
    journal.share_windows(true).unwrap();
    journal
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else if let Err(error) = std::fs::copy(entry.path(), target) {
            // Maintenance may have renamed a temporary file.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
        }
    }
}

/// Opens a copy of an open journal's folder, which is what the end of its process would leave.
fn crash(bench: &Bench) -> (Bench, Journal) {
    let copy = Bench { now: Arc::clone(&bench.now), ..Bench::new() };
    copy_folder(bench.path(), copy.path());
    let (journal, report) = copy.open();
    assert_eq!(report.damage, []);
    (copy, journal)
}

/// Returns the number of series that travelled.
fn pull(to: &Journal, origin: u64, from: &Journal) -> usize {
    let batch = from.windows().batch(&to.windows().cursor(origin), &|_| true, 1 << 20);
    let applied = to.apply_window_batch(origin, &batch).unwrap();
    assert!(applied.is_end);
    applied.series
}

fn pay(bench: &Bench, journal: &Journal, key: &str) {
    bench.append(journal, RecordValues { key, ..RecordValues::default() });
}

fn pay_with_id(bench: &Bench, journal: &Journal, request_id: &str) -> DecisionId {
    let Reservation::New(guard) = journal.reserve(FLOW, request_id, &[0; 32]).unwrap() else {
        panic!("the request id is in use");
    };
    let values = RecordValues { key: "c", request: Some(guard), ..RecordValues::default() };
    bench.append(journal, values).0
}

fn checkpoint_version(bench: &Bench) -> u8 {
    std::fs::read(bench.path().join("windows.checkpoint")).unwrap()[8]
}

#[test]
fn counts_add_up_across_journals_and_survive_stops_and_crashes() {
    let (first, second) = (Bench::new(), Bench::new());
    let (one, two) = (open_shared(&first), open_shared(&second));
    ["a", "a", "b"].into_iter().for_each(|key| pay(&first, &one, key));
    pay(&second, &two, "a");
    assert_eq!(pull(&two, 1, &one), 2);
    drop((one, two));
    let (one, two) = (first.open().0, second.open().0);
    assert_eq!(counted(&two, "a", second.at()), 3, "the checkpoint holds the other's part");
    pay(&first, &one, "a");
    assert_eq!(pull(&two, 1, &one), 1, "the exchange resumes");

    let (first, one) = crash(&first);
    pay(&first, &one, "a");
    pull(&two, 1, &one);
    assert_eq!(counted(&two, "a", second.at()), 5);
    let (second, two) = crash(&second);
    pull(&two, 1, &one);
    pull(&one, 2, &two);
    for journal in [&one, &two] {
        assert_eq!(["a", "b"].map(|key| counted(journal, key, second.at())), [5, 1]);
    }
}

#[test]
fn old_names_and_the_old_checkpoint_last_until_the_key_arrives() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    let (card, windows) = (Value::Text("c".into()), [Arc::new(count("1h"))]);
    let of = KeyWindows { flow: FLOW, flow_hash: &[1; 32], windows: &windows, key_field: 0 };
    let old = journal.series_of_key(of, &card)[0];
    pay(&bench, &journal, "c");
    journal.checkpoint_windows().unwrap();
    assert_eq!((checkpoint_version(&bench), journal.window_key()), (1, None));
    pay(&bench, &journal, "c");

    journal.install_window_key(KEY).unwrap();
    let other = Bench::new();
    let peer = open_shared(&other);
    assert_eq!(journal.series_of_key(of, &card)[0], peer.series(FLOW, &windows[0], &card));
    assert_eq!(journal.legacy_series(FLOW, &windows[0], &card), old);
    let distinct = read(WindowFunction::Distinct, "1h");
    assert_eq!(journal.window_value(&distinct, &card), peer.window_value(&distinct, &card));
    pay(&bench, &journal, "c");
    let (bench, journal) = crash(&bench);
    assert_eq!(pull(&peer, 1, &journal), 1, "the old name stays on its node");
    let kept = journal.read_series(old, &windows[0], bench.at()).unwrap();
    assert_eq!((kept.value, counted(&peer, "c", bench.at())), (Ok(Value::Int(2)), 1));
    drop(journal);
    assert_eq!(checkpoint_version(&bench), 2);

    let path = bench.path().join("keys/windows");
    assert!(!std::fs::read(&path).unwrap().windows(8).any(|bytes| bytes == &KEY[..8]));
    std::fs::remove_file(path).unwrap();
    assert!(matches!(bench.try_open(), Err(JournalError::Corrupted { .. })));
}

#[test]
fn another_key_drops_the_series_of_the_first_also_after_a_crash() {
    let bench = Bench::new();
    let journal = open_shared(&bench);
    pay(&bench, &journal, "a");
    journal.checkpoint_windows().unwrap();
    pay(&bench, &journal, "b");
    journal.install_window_key([8; 32]).unwrap();
    pay(&bench, &journal, "a");
    for journal in [&journal, &crash(&bench).1] {
        assert_eq!((journal.status().window_series, counted(journal, "a", bench.at())), (1, 1));
    }
}

#[test]
fn a_double_is_taken_out_once_and_stays_out() {
    let (first, second) = (Bench::new(), Bench::new());
    let (one, two) = (open_shared(&first), open_shared(&second));
    second.pass(5);
    let (early, late) = (pay_with_id(&first, &one, "r"), pay_with_id(&second, &two, "r"));
    pay_with_id(&second, &two, "other");
    pull(&one, 2, &two);
    pull(&two, 1, &one);
    let first_of = |flow| {
        let request = two.shared_request(flow, "r").unwrap();
        two.windows().first_decision(request, second.at()).map(|first| first.decision)
    };
    assert_eq!((first_of(FLOW), first_of("login")), (Some(early.0), None));
    assert!(two.is_double(late).unwrap() && !one.is_double(early).unwrap());
    assert_eq!(
        (
            one.take_out_doubles(&one.counted_doubles(), &|_| Vec::new()).unwrap(),
            two.take_out_doubles(&two.counted_doubles(), &|_| Vec::new()).unwrap()
        ),
        (0, 1)
    );

    // The crash loses the cursor, so the first node's request arrives again.
    let (second, two) = crash(&second);
    pull(&two, 1, &one);
    assert_eq!(two.take_out_doubles(&two.counted_doubles(), &|_| Vec::new()).unwrap(), 0);
    assert!(two.is_taken_out(late).unwrap() && !one.is_taken_out(early).unwrap());
    let (mut scanned, limits) = (Vec::new(), (u64::MAX, Instant::now() + Duration::from_secs(60)));
    two.scan(
        &SearchQuery::default(),
        &super::summaries::nothing_apart(),
        limits,
        &mut |found, _| scanned.push(found.id),
    )
    .unwrap();
    assert!(scanned.len() == 1 && scanned != [late], "counts leave out the double: {scanned:?}");
    pull(&one, 2, &two);
    assert_eq!([&one, &two].map(|journal| counted(journal, "c", second.at())), [2, 2]);
}

#[test]
fn events_without_a_decision_count_once_and_keep_their_last_value() {
    let bench = Bench::with(|options| options.segment_bytes = 4_096);
    let journal = open_shared(&bench);
    let last = WindowRead { result: FieldType::String, ..read(WindowFunction::Last, "1h") };
    let (hourly, card) = (count("1h"), Value::Text("c".into()));
    let country = Value::Text("Liechtenstein and its neighbours".into());
    let append = |journal: &Journal, once| {
        let events = [&last, &hourly].map(|read| NewWindowEvent {
            read,
            series: journal.series(FLOW, read, &card),
            value: Some(&country),
            at: bench.at(),
            settled: None,
        });
        journal.append_window_events(once, FLOW, bench.at(), &events).unwrap().is_some()
    };
    assert!((0..60).all(|once| append(&journal, once)) && !append(&journal, 3));
    assert!(journal.status().segments > 2);
    drop(journal);
    std::fs::remove_file(bench.path().join("windows.checkpoint")).unwrap();
    let (journal, _) = bench.open();
    assert!(!append(&journal, 0) && !append(&journal, 59));
    assert_eq!(counted(&journal, "c", bench.at()), 60);
    let reading = read_window(&journal, &last, &card, bench.at()).unwrap();
    assert_eq!(reading.value, Ok(country.clone()));
    assert_eq!(journal.window_events_once(0).unwrap().map(|series| series.len()), Some(2));
    let segment = std::fs::read(bench.path().join("segment-0000000001.vj")).unwrap();
    assert!(!segment.windows(13).any(|bytes| bytes == b"Liechtenstein"));
}

#[test]
fn a_lost_checkpoint_of_dropped_records_makes_windows_incomplete_on_all_nodes() {
    let bench = Bench::with(|options| (options.segment_bytes, options.bytes_max) = (4_096, 8_192));
    let journal = open_shared(&bench);
    (0..200).for_each(|_| pay(&bench, &journal, "c"));
    drop(journal);
    let reading = |journal: &Journal| {
        read_window(journal, &count("1h"), &Value::Text("c".into()), bench.at()).unwrap()
    };
    let kept = reading(&bench.open().0);
    assert_eq!((kept.value, kept.complete), (Ok(Value::Int(200)), true));
    std::fs::remove_file(bench.path().join("windows.checkpoint")).unwrap();
    let other = Bench::new();
    let (journal, peer) = (bench.open().0, open_shared(&other));
    pull(&peer, 1, &journal);
    assert!(counted(&journal, "c", bench.at()) < 200);
    assert!(!reading(&journal).complete && !reading(&peer).complete);
}

#[test]
fn a_removal_has_the_receipt_time_of_its_events_for_valkey() {
    let bench = Bench::new();
    let journal = open_shared(&bench);
    let mut read = count("1h");
    read.storage.in_valkey = true;
    let series = journal.series(FLOW, &read, &Value::Text("card".into()));
    let at = bench.at();

    let event = NewWindowEvent { read: &read, series, value: None, at, settled: None };
    journal.append_window_events(1, FLOW, bench.at(), &[event]).unwrap();
    bench.pass(1_000);
    journal.take_out_window_events(1).unwrap();

    let page = journal.valkey_page(&journal.places()).unwrap();
    let sources = page.entries.iter().map(|placed| placed.entry.source);
    let found: Vec<_> = sources.map(|source| (source.takes_out, source.received_ms)).collect();
    assert_eq!(found, [(false, at.0), (true, at.0)]);
}

#[test]
fn a_refill_finds_the_erasure_in_a_later_segment_and_keeps_newer_events() {
    let bench = Bench::with(|options| options.segment_bytes = 4_096);
    let journal = open_shared(&bench);
    let mut read = count("1h");
    read.storage.in_valkey = true;
    let series = || journal.series(FLOW, &read, &Value::Text("card".into()));
    let since_ms = bench.at().0;

    for id in 1..=300 {
        let at = bench.at();
        let event =
            NewWindowEvent { read: &read, series: series(), value: None, at, settled: None };
        journal.append_window_events(id, FLOW, bench.at(), &[event]).unwrap();
        if id == 120 {
            journal.erase_in_valkey(UnitTag::of(series().name()), at).unwrap();
        }
        bench.pass(1);
    }

    let mut erasures = ValkeyErasures::default();
    while !erasures.read_back(&journal, since_ms).unwrap() {}

    let mut covered = Vec::new();
    let mut range = journal.places();
    while !range.is_empty() {
        let page = journal.valkey_page(&range).unwrap();
        covered.extend(page.entries.iter().map(|placed| erasures.covers(placed)));
        range.start = page.next;
    }
    assert_eq!(covered, [vec![true; 120], vec![false; 181]].concat());
}

/// Returns a window that an erasure empties in both stores.
fn year_of_unit(function: WindowFunction, in_valkey: bool) -> WindowRead {
    let mut window = read(function, "1h");
    window.window_ms = 365 * 86_400_000;
    window.storage.unit_position = Some(0);
    window.storage.in_valkey = in_valkey;
    window
}

#[test]
fn an_erasure_waits_for_a_label_that_has_read_its_record() {
    let bench = Bench::new();
    let journal = open_shared(&bench);
    let read = year_of_unit(WindowFunction::Count, false);
    let card = Value::Text("card".into());
    let at = bench.at();
    let value = || read_window(&journal, &read, &card, at).unwrap().value;

    std::thread::scope(|scope| {
        let _erasures = journal.delay_erasures();
        scope.spawn(|| journal.erase_events("card", UnitId([1; 16]), None).unwrap());

        for id in 1..=500 {
            let series = journal.series(FLOW, &read, &card);
            let event = NewWindowEvent { read: &read, series, value: None, at, settled: None };
            journal.append_window_events(id, FLOW, bench.at(), &[event]).unwrap();
        }
        assert_eq!(value(), Ok(Value::Int(500)));
    });

    assert_eq!(value(), Ok(Value::Int(0)));
}

#[test]
fn an_erasure_in_valkey_covers_later_labels_and_backfills_of_its_records() {
    let bench = Bench::new();
    let journal = open_shared(&bench);
    journal.start_valkey(Place::default());
    let read = Arc::new(year_of_unit(WindowFunction::Sum, true));
    let series = |card: &str| journal.series(FLOW, &read, &Value::Text(card.into()));
    let event = |amount: i64| WindowEvent {
        read: Arc::clone(&read),
        key: Value::Int(0),
        value: Some(Value::Int(amount)),
        at: bench.at(),
    };
    let label = |id: u128, amount: i64, recorded| {
        let event = event(amount);
        let events = ["erased", "other"].map(|card| NewWindowEvent::of(series(card), &event));
        journal.append_window_events(id, FLOW, recorded, &events).unwrap();
    };

    let ordered = bench.at();
    bench.pass(3 * 3_600_000);
    label(1, 1, ordered);
    let mut past = PastEvents::default();
    past.add_for_valkey(&journal, series("erased"), &event(10), ordered);
    past.add_for_valkey(&journal, series("other"), &event(10), ordered);
    past.add_for_valkey(&journal, series("erased"), &event(1_000), bench.at());
    journal.append_fill(FLOW, 7, Place::default(), &past, &[]).unwrap();
    journal.erase_events("erased", UnitId([1; 16]), Some(ordered)).unwrap();

    // The card returns, and the order arrives again.
    bench.pass(10);
    label(2, 100, bench.at());
    journal.erase_events("erased", UnitId([1; 16]), Some(ordered)).unwrap();

    let sum = |card: &str| {
        let page = journal.valkey_page(&journal.places()).unwrap();
        let mut erasures = ValkeyErasures::default();
        while !erasures.read_back(&journal, ordered.0).unwrap() {}

        let mut tail = Vec::new();
        for placed in
            page.entries.iter().filter(|it| !it.entry.is_erasure() && !erasures.covers(it))
        {
            let encoded = placed.entry.encode();
            let bytes = [encoded.table, encoded.entry].concat();
            assert_eq!(Entry::decode_all(&bytes).unwrap()[0], *placed.entry);
            tail.extend(bytes);
        }

        let kept = Entry::decode_all(&tail).unwrap();
        let query = Query::of(series(card).name(), &read, bench.at()).unwrap();
        let content = Content::new(Arc::default(), kept, &Source::default());
        content.read(query, None, None).value.unwrap()
    };
    assert_eq!([sum("erased"), sum("other")], [Value::Int(1_100), Value::Int(111)]);

    // The first label belonged to a duplicate.
    journal.take_out_window_events(1).unwrap();
    assert_eq!([sum("erased"), sum("other")], [Value::Int(1_100), Value::Int(110)]);
}

/// Returns an event of each card.
fn events_of<'a>(
    bench: &Bench,
    journal: &Journal,
    read: &'a WindowRead,
) -> [NewWindowEvent<'a>; 2] {
    ["erased", "other"].map(|card| {
        let series = journal.series(FLOW, read, &Value::Text(card.into()));
        NewWindowEvent { read, series, value: None, at: bench.at(), settled: None }
    })
}

fn assert_counts(bench: &Bench, journal: &Journal, read: &WindowRead, expected: [i64; 2]) {
    let counts = events_of(bench, journal, read)
        .map(|event| journal.read_series(event.series, read, event.at).unwrap().value.unwrap());
    assert_eq!(counts, expected.map(Value::Int));
}

#[test]
fn an_erased_double_and_its_label_subtract_nothing_from_new_events() {
    let other = Bench::new();
    let peer = open_shared(&other);
    pay_with_id(&other, &peer, "r");

    let bench = Bench::new();
    let journal = open_shared(&bench);
    bench.pass(5);
    let read = year_of_unit(WindowFunction::Count, false);
    let events = events_of(&bench, &journal, &read);
    let Ok(Reservation::New(guard)) = journal.reserve(FLOW, "r", &[0; 32]) else {
        panic!("the request id is in use");
    };
    let double = NewRecord {
        id: journal.next_id(),
        at: bench.at(),
        flow: FLOW,
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: Some(guard),
        unit: None,
        open: b"open",
        sensitive: None,
        window_events: &events,
    };
    journal.append(double).unwrap();
    journal.append_window_events(1, FLOW, bench.at(), &events).unwrap();

    // The clock stands still, so only the order of the frames shows what is erased.
    journal.erase_events("erased", UnitId([1; 16]), None).unwrap();
    journal.append_window_events(2, FLOW, bench.at(), &events).unwrap();
    journal.append_window_events(3, FLOW, bench.at(), &events).unwrap();
    assert_counts(&bench, &journal, &read, [2, 4]);

    pull(&journal, 1, &peer);
    assert_eq!(journal.take_out_doubles(&journal.counted_doubles(), &|_| Vec::new()).unwrap(), 1);
    assert_counts(&bench, &journal, &read, [2, 3]);

    let (bench, journal) = crash(&bench);
    journal.take_out_window_events(1).unwrap();
    assert_counts(&bench, &journal, &read, [2, 2]);

    journal.take_out_window_events(2).unwrap();
    let (bench, journal) = crash(&bench);
    assert_counts(&bench, &journal, &read, [1, 1]);
}

#[test]
fn an_order_without_its_tombstone_erases_again() {
    let bench = Bench::new();
    let read = year_of_unit(WindowFunction::Count, false);
    let add_and_erase = |journal: &Journal, id: u128| {
        journal
            .append_window_events(id, FLOW, bench.at(), &events_of(&bench, journal, &read))
            .unwrap();
        journal.erase_events("erased", UnitId([1; 16]), Some(bench.at())).unwrap();
    };

    add_and_erase(&open_shared(&bench), 1);
    for name in ["tombstones", "tombstones-kept"] {
        std::fs::remove_file(bench.path().join(name)).unwrap();
    }

    let (journal, _) = bench.open();
    add_and_erase(&journal, 2);
    assert_counts(&bench, &journal, &read, [0, 2]);

    add_and_erase(&journal, 3);
    let (copy, journal) = crash(&bench);
    assert_counts(&copy, &journal, &read, [1, 3]);
}

#[test]
fn an_earlier_order_that_arrives_last_erases_nothing_more() {
    let bench = Bench::new();
    let journal = open_shared(&bench);
    let read = year_of_unit(WindowFunction::Count, false);
    let unit = UnitId([1; 16]);
    let label = |id: u128| {
        let events = events_of(&bench, &journal, &read);
        journal.append_window_events(id, FLOW, bench.at(), &events).unwrap();
    };

    let earlier = bench.at();
    bench.pass(10);
    label(1);
    journal.erase_events("erased", unit, Some(bench.at())).unwrap();

    bench.pass(10);
    label(2);
    journal.erase_events("erased", unit, Some(earlier)).unwrap();
    assert!(!journal.is_erased(unit, bench.at()));

    // The first label belonged to a duplicate.
    journal.take_out_window_events(1).unwrap();
    assert_counts(&bench, &journal, &read, [1, 1]);
}
