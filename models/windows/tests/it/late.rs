//! Requests that arrive after later ones of their key.

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{WindowFunction, WindowReading};
use verdict_windows::WindowStore;

use crate::support::*;

fn count_of(reading: WindowReading) -> (i64, bool) {
    match reading {
        WindowReading { value: Ok(Value::Int(count)), complete, .. } => (count, complete),
        other => panic!("{other:?}"),
    }
}

/// Returns the count that a decision reads when the clock shows `now`, and whether it is complete.
fn live_count(store: &WindowStore, as_of: TimestampMs, now: TimestampMs) -> (i64, bool) {
    count_of(store.read_live(query(0, WindowFunction::Count, as_of), || now))
}

#[test]
fn a_batch_in_reverse_order_counts_each_earlier_request() {
    let store = store(1);
    for earlier in 0..20 {
        let as_of = after(-3_000 * earlier);
        assert_eq!(live_count(&store, as_of, NOW), (earlier, true));
        count_one(&store, 0, as_of);
    }
    assert_eq!(count(&store, 0, after(-57_000)).0, 1, "a backtest reads no later bucket");
}

#[test]
fn a_late_request_counts_later_events_of_members_and_of_running_decisions() {
    let (member, home) = (store(1), store(2));
    count_one(&member, 0, NOW);
    catch_up(&home, 1, &member, PAGE_BYTES);
    assert_eq!(live_count(&home, after(-3_000), NOW), (1, true));

    let late = query(0, WindowFunction::Count, after(-3_000));
    let reading = home.read_with(late, || NOW, |_| vec![(after(1_000), None)]);
    assert_eq!(count_of(reading), (2, true));
}

#[test]
fn history_reads_no_later_bucket_and_is_complete_only_in_order() {
    let (store, next_day) = (store(1), after(86_400_000));
    for earlier in 0..3 {
        let as_of = after(5_000 * earlier);
        assert_eq!(live_count(&store, as_of, next_day), (earlier, true));
        count_one(&store, 0, as_of);
    }
    assert_eq!(live_count(&store, after(7_000), next_day), (2, false));
}

#[test]
fn a_window_that_moves_far_past_its_oldest_events_is_incomplete() {
    let store = store(1);
    count_one(&store, 0, after(-61_000));
    count_one(&store, 0, NOW);
    assert_eq!(live_count(&store, after(-3_000), NOW), (1, true), "a slow clock");
    assert_eq!(live_count(&store, after(-30_000), NOW), (1, false));
}

#[test]
fn a_wrong_clock_moves_no_window() {
    let store = store(1);
    count_one(&store, 0, after(30_000));
    assert_eq!(live_count(&store, NOW, NOW), (0, false));
}
