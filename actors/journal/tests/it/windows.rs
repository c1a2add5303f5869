//! Tests of windows: events count once, series are bounded, and a restart changes nothing.

use verdict_config::definition::Outcome;
use verdict_config::{TimestampMs, Value};
use verdict_journal::{FlowPolicy, Journal, NewRecord, NewWindowEvent, Policy};
use verdict_rules::WindowFunction;

use super::support::{Bench, DAY_MS, FLOW, RecordValues, counted, read, read_window};

#[tokio::test]
async fn counts_by_key_and_window_but_no_tests() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    assert_eq!(counted(&journal, "c1", bench.at()), 0);
    for _ in 0..3 {
        bench.append(&journal, RecordValues { key: "c1", ..RecordValues::default() });
    }
    bench.append(&journal, RecordValues { key: "c2", ..RecordValues::default() });
    bench.append(&journal, RecordValues { key: "c1", test: true, ..RecordValues::default() });
    bench.append(&journal, RecordValues { key: "c1", flow: "other", ..RecordValues::default() });
    assert_eq!(counted(&journal, "c1", bench.at()), 3);
    assert_eq!(counted(&journal, "c2", bench.at()), 1);
    assert_eq!(counted(&journal, "c1", TimestampMs(bench.at().0 + 7_200_000)), 0);
    // Phase 2: restore from the checkpoint alone, then add records after it.
    journal.drain().await;
    let (journal, report) = bench.open();
    assert_eq!(report.window_series, 3);
    assert_eq!(counted(&journal, "c1", bench.at()), 3);
    bench.append(&journal, RecordValues { key: "c1", ..RecordValues::default() });
    assert_eq!(counted(&journal, "c1", bench.at()), 4);
}

#[tokio::test]
async fn checkpoints_and_records_add_up_across_segments() {
    let bench = Bench::with(|options| options.segment_bytes = 4_096);
    let mut expected = [0i64; 8];
    for round in 0..5usize {
        let (journal, report) = bench.open();
        assert_eq!(report.damage, []);
        for number in 0..200 {
            let key = (number * 7 + round) % expected.len();
            bench.append(
                &journal,
                RecordValues { key: &format!("c{key}"), ..RecordValues::default() },
            );
            expected[key] += 1;
        }
        let found: Vec<i64> =
            (0..8).map(|key| counted(&journal, &format!("c{key}"), bench.at())).collect();
        assert_eq!(found, expected, "round {round}");
        if round % 2 == 0 {
            journal.drain().await;
        }
    }
    // Without a checkpoint, a start counts all records again.
    std::fs::remove_file(bench.path().join("windows.checkpoint")).unwrap();
    let (journal, _) = bench.open();
    let total: i64 = (0..8).map(|key| counted(&journal, &format!("c{key}"), bench.at())).sum();
    assert_eq!(total, 1_000);
}

#[test]
fn amounts_and_values_are_restored_exactly() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    let functions = [WindowFunction::Sum, WindowFunction::Max, WindowFunction::Distinct];
    let reads = functions.map(|function| read(function, "24h"));
    let key = Value::Text("c".into());
    for amount in [5, 7, 5] {
        let amount = Value::Int(amount);
        let event = |read| NewWindowEvent {
            read,
            series: journal.series(FLOW, read, &key),
            value: Some(&amount),
            at: bench.at(),
            settled: None,
        };
        let events: Vec<_> = reads.iter().map(event).collect();
        let record = NewRecord {
            id: journal.next_id(),
            at: bench.at(),
            flow: FLOW,
            outcome: Outcome::Approve,
            reasons: &[],
            test: false,
            request: None,
            unit: None,
            open: b"",
            sensitive: None,
            window_events: &events,
        };
        journal.append(record).unwrap();
    }
    let answers = |journal: &Journal| {
        reads.each_ref().map(|read| read_window(journal, read, &key, bench.at()).unwrap().value)
    };
    // Sum and maximum share a series, which counts each event once.
    let expected = [17, 7, 2].map(|number| Ok(Value::Int(number)));
    assert_eq!(answers(&journal), expected);
    assert_eq!(journal.status().window_series, 2);
    drop(journal);
    assert_eq!(answers(&bench.open().0), expected);
}

#[test]
fn series_are_bounded_and_the_longest_inactive_go() {
    let bench = Bench::with(|options| options.window_series_max = 640);
    let (journal, _) = bench.open();
    for number in 0..5_000 {
        bench.append(
            &journal,
            RecordValues { key: &format!("c{number}"), ..RecordValues::default() },
        );
        bench.pass(10);
    }
    let status = journal.status();
    assert!(status.window_series <= 640, "{status:?}");
    assert!(status.window_series_evicted >= 4_000, "{status:?}");
    assert_eq!(counted(&journal, "c4999", bench.at()), 1);
    assert_eq!(counted(&journal, "c0", bench.at()), 0);
    // The window of an evicted series is incomplete, also after a restart and a new event of its key.
    let is_complete = |journal: &Journal, key: &str, at: TimestampMs| {
        let window = super::support::count("1h");
        read_window(journal, &window, &Value::Text(key.into()), at).unwrap().complete
    };
    let later = TimestampMs(bench.at().0 + 3_660_000);
    let check = |journal: &Journal| {
        assert!(!is_complete(journal, "c0", bench.at()));
        assert!(is_complete(journal, "c0", later), "an hour later nothing is missing");
    };
    check(&journal);
    drop(journal);
    let (journal, _) = bench.open();
    check(&journal);
    bench.append(&journal, RecordValues { key: "c0", ..RecordValues::default() });
    assert_eq!(counted(&journal, "c0", bench.at()), 1);
    assert!(!is_complete(&journal, "c0", bench.at()));
}

#[test]
fn times_far_ahead_are_not_counted() {
    let bench = Bench::new();
    let (journal, _) = bench.open();
    bench.append(&journal, RecordValues { key: "c", ..RecordValues::default() });
    let (now, key, window) = (bench.at(), Value::Text("c".into()), super::support::count("1h"));
    let event = NewWindowEvent {
        read: &window,
        series: journal.series(FLOW, &window, &key),
        value: None,
        at: TimestampMs(now.0 + 600_000),
        settled: None,
    };
    let record = NewRecord {
        id: journal.next_id(),
        at: now,
        flow: FLOW,
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: None,
        unit: None,
        open: b"",
        sensitive: None,
        window_events: std::slice::from_ref(&event),
    };
    journal.append(record).unwrap();
    assert_eq!(journal.status().window_events_refused, 1);
    assert_eq!(counted(&journal, "c", TimestampMs(now.0 + 600_000)), 1);
}

#[test]
fn the_ended_series_of_a_flow_without_further_decisions_go_after_a_day() {
    for (idle_ms, is_kept) in [(DAY_MS / 2, true), (2 * DAY_MS, false)] {
        let bench = Bench::new();
        let (journal, _) = bench.open();
        journal.install_window_key([1; 32]).unwrap();
        let flows = [(FLOW.to_owned(), FlowPolicy::default())].into();
        journal.set_policy(Policy { flows, ..Policy::default() }).unwrap();
        bench.append(&journal, RecordValues { key: "card", ..RecordValues::default() });
        bench.pass(idle_ms);
        drop(journal);
        assert_eq!(bench.open().1.window_series > 0, is_kept, "after {idle_ms} ms");
    }
}
