//! Restarts from snapshots, and the form of a single node.

use verdict_rules::window::WindowMeasure;
use verdict_windows::{Change, OwnSeries, Request, Scope, StoreOptions, WindowStore};

use crate::support::{
    NOW, PAGE_BYTES, after, bounded, catch_up, count, count_one, event, name, payment, record,
    restored, snapshot_bytes, store,
};

#[test]
fn origin_and_receiver_resume_after_orderly_restarts() {
    let (mut one, mut two) = (store(1), store(2));
    (0..50).for_each(|key| count_one(&one, key, NOW));
    record(&one, &[], Some(Request { hash: 5, decision: (NOW.0 as u128) << 80 }));
    catch_up(&two, 1, &one, PAGE_BYTES);
    for epoch in [10, 20] {
        one = restored(&snapshot_bytes(&one), 1 << 20, epoch);
        two = restored(&snapshot_bytes(&two), 1 << 20, epoch + 1);
    }
    count_one(&one, 7, NOW);
    assert_eq!(catch_up(&two, 1, &one, 1).len(), 1, "only the new change travels");
    assert_eq!([7, 8].map(|key| count(&two, key, NOW)), [(2, true), (1, true)]);
    assert!(two.first_decision(5, NOW).is_some());
}

#[test]
fn a_receiver_drops_the_events_that_their_origin_has_lost() {
    let (one, two) = (store(1), store(2));
    count_one(&one, 0, NOW);
    let saved = snapshot_bytes(&one);
    [0, 1].into_iter().for_each(|key| count_one(&one, key, NOW));
    catch_up(&two, 1, &one, PAGE_BYTES);
    // The new process passes the receiver's sequence number with other events.
    let one = restored(&saved, 1 << 20, 10);
    (0..5).for_each(|_| count_one(&one, 2, NOW));
    catch_up(&two, 1, &one, 1);
    assert_eq!([0, 1, 2].map(|key| count(&two, key, NOW).0), [1, 0, 5]);
}

#[test]
fn a_restored_cluster_counts_the_part_of_each_origin_once() {
    let [one, two, gone, new] = [1, 2, 3, 4].map(store);
    for origin in [&one, &two, &gone] {
        count_one(origin, 0, NOW);
    }
    catch_up(&one, 2, &two, PAGE_BYTES);
    catch_up(&one, 3, &gone, PAGE_BYTES);
    for origin in [&two, &gone] {
        count_one(origin, 0, NOW);
    }
    catch_up(&two, 1, &one, PAGE_BYTES);
    catch_up(&two, 3, &gone, PAGE_BYTES);
    let mut parts = verdict_windows::RestoredParts::default();
    parts.add(1, &one);
    parts.add(2, &two);
    parts.merge_into(&new, NOW);
    assert_eq!(count(&new, 0, NOW), (5, true));
}

#[test]
fn a_crash_between_two_pages_skips_no_series() {
    let (one, two) = (store(1), store(2));
    [0, 1].into_iter().for_each(|key| count_one(&one, key, NOW));
    let saved = snapshot_bytes(&one);
    count_one(&one, 0, NOW);
    assert!(!two.apply(1, &one.batch(&two.cursor(1), &|_| true, 1), NOW).unwrap().is_end);
    catch_up(&two, 1, &restored(&saved, 1 << 20, 10), 1);
    assert_eq!([0, 1].map(|key| count(&two, key, NOW)), [(1, true); 2]);
}

#[test]
fn a_snapshot_holds_the_instant_at_which_it_began() {
    let one = bounded(4 * 64, 1);
    (0..4).for_each(|key| count_one(&one, key, after(key as i64)));
    one.set_note(vec![1]);
    assert!(one.begin_snapshot() && !one.begin_snapshot());
    one.set_note(vec![2]);
    (3..6).for_each(|key| count_one(&one, key, after(9)));
    let copy = restored(&snapshot_bytes(&one), 4 * 64, 2);
    assert_eq!([0, 3, 5].map(|key| count(&copy, key, NOW)), [(1, true), (1, true), (0, true)]);
    assert_eq!(copy.note(), [1]);
    let bytes = snapshot_bytes(&one);
    let copy = restored(&bytes, 1 << 20, 3);
    assert_eq!([0, 3].map(|key| count(&copy, key, NOW)), [(0, false), (2, true)]);
    for length in 0..bytes.len() {
        assert!(WindowStore::restore(StoreOptions::default(), 4, &bytes[..length]).is_err());
    }
}

#[test]
fn local_series_keep_their_evictions_in_the_old_form_and_under_new_names() {
    let old = bounded(4 * 64, 1);
    for key in 0..5 {
        let events = &[event(key, WindowMeasure::Events, after(key as i64 * 1_000), 0)];
        old.record(&Change { scope: Scope::LOCAL, events, request: None }, NOW);
    }
    old.begin_snapshot();
    let series: Vec<OwnSeries> = old.finish_snapshot().unwrap().into_own_series().unwrap();
    let (new, at) =
        (WindowStore::from_own_series(StoreOptions::default(), 2, series), after(5_000));
    assert_eq!([0, 3].map(|key| count(&new, key, at)), [(0, false), (1, true)]);
    assert_eq!(new.local_series().len(), 4);

    let renamed = name(7_000, WindowMeasure::Events);
    count_one(&new, 7_000, after(4_000));
    let moved = new.take_own(name(4, WindowMeasure::Events)).unwrap();
    new.merge_own(renamed, payment(), &moved, NOW);
    assert_eq!(new.take_own(renamed), None);
    let other = store(3);
    catch_up(&other, 2, &new, PAGE_BYTES);
    assert_eq!((other.series_count(), count(&other, 7_000, at)), (1, (2, false)));
    assert_eq!(count(&other, 7_000, after(60_000)), (2, true));
}

#[test]
fn only_a_full_file_without_marks_is_presumed_to_have_evictions() {
    let options = StoreOptions { series_max: 4 * 64, ..StoreOptions::default() };
    let full = bounded(options.series_max, 1);
    (0..4).for_each(|key| count_one(&full, key, NOW));
    full.begin_snapshot();
    let mut series = full.finish_snapshot().unwrap().into_own_series().unwrap();
    assert_eq!(count(&WindowStore::from_own_series(options, 2, series.clone()), 9, NOW), (0, true));
    series.retain(|(_, _, series)| series.buckets().len() > 0);
    assert_eq!(count(&WindowStore::from_own_series(options, 3, series), 9, NOW), (0, false));
}
