//! The counts that come from another node's journal: offsets for its heir, and its replicas.

use verdict_rules::window::WindowMeasure;
use verdict_windows::{
    Change, Origin, RelayCursor, RestoredParts, Scope, SentOffsets, WindowStore,
};

use crate::support::{
    NOW, PAGE_BYTES, catch_up, count, count_one, event, payment, restored, snapshot_bytes, store,
};

/// Passes on all parts of the origin 1.
fn relay(source: &WindowStore, to: &WindowStore) {
    let mut next = Some(RelayCursor::default());
    while let Some(from) = next {
        let page = source.relay(1, from, &|_| true, PAGE_BYTES).unwrap();
        to.apply_relay(1, &page, NOW).unwrap();
        next = page.next;
    }
}

#[test]
fn the_offsets_include_a_removal_that_a_batch_has_brought() {
    let [lost, heir] = [1, 2].map(store);
    lost.start_offsets(10);
    lost.begin_frame(20);
    count_one(&lost, 0, NOW);
    catch_up(&heir, 1, &lost, PAGE_BYTES);

    lost.begin_frame(30);
    lost.take_out(7, &[event(0, WindowMeasure::Events, NOW, 0)]);
    // A duplicate whose record is gone has no frame, so this frame is another decision's.
    lost.begin_frame(40);
    lost.take_out(8, &[]);
    catch_up(&heir, 1, &lost, PAGE_BYTES);

    assert_eq!(count(&heir, 0, NOW).0, 0);
    assert_eq!(heir.sent_offsets(1), SentOffsets { all_before: 30, none_from: 30 });
}

#[test]
fn offsets_and_coverage_follow_batches_snapshots_and_relays() {
    let [lost, heir, ahead] = [1, 2, 3].map(store);
    lost.start_offsets(10);
    lost.set_coverage(vec![1]);
    catch_up(&heir, 1, &lost, PAGE_BYTES);

    for end in [20, 30] {
        lost.begin_frame(end);
        count_one(&lost, end, NOW);
    }
    lost.set_coverage(vec![2]);
    // The store does not have the events of this frame yet.
    lost.begin_frame(40);
    catch_up(&ahead, 1, &lost, PAGE_BYTES);

    heir.apply(1, &lost.batch(&heir.cursor(1), &|_| true, 1), NOW).unwrap();
    let heir = restored(&snapshot_bytes(&heir), 10_000, 4);
    assert_eq!(heir.sent_offsets(1), SentOffsets { all_before: 10, none_from: 30 });
    assert!(heir.cursor(1).is_in_backlog());

    relay(&ahead, &heir);
    assert_eq!(heir.sent_offsets(1), SentOffsets { all_before: 30, none_from: 30 });
    assert_eq!(*heir.coverage_of(Origin::Member(1)).unwrap(), [2]);
    assert!(!heir.cursor(1).is_in_backlog());
}

#[test]
fn a_relayed_coverage_does_not_hide_the_later_pages_of_a_backlog() {
    let [lost, heir, other] = [1, 2, 3].map(store);
    lost.start_offsets(10);
    lost.set_coverage(vec![1]);
    catch_up(&heir, 1, &lost, PAGE_BYTES);
    lost.set_coverage(vec![2]);
    catch_up(&other, 1, &lost, PAGE_BYTES);

    count_one(&lost, 20, NOW);
    count_one(&lost, 30, NOW);
    heir.apply(1, &lost.batch(&heir.cursor(1), &|_| true, 1), NOW).unwrap();

    relay(&other, &heir);
    assert_eq!(*heir.coverage_of(Origin::Member(1)).unwrap(), [2]);
    assert!(heir.cursor(1).is_in_backlog());
}

#[test]
fn a_relay_that_has_added_counts_is_unfinished_until_their_coverage_arrives() {
    let [lost, heir, behind, ahead, current] = [1, 2, 3, 4, 5].map(store);
    lost.start_offsets(10);
    lost.set_coverage(vec![1]);
    catch_up(&heir, 1, &lost, PAGE_BYTES);
    catch_up(&behind, 1, &lost, PAGE_BYTES);

    (0..200).for_each(|key| count_one(&lost, key * 331, NOW));
    lost.set_coverage(vec![2]);
    catch_up(&ahead, 1, &lost, PAGE_BYTES);
    catch_up(&current, 1, &lost, PAGE_BYTES);

    let mut page = ahead.relay(1, RelayCursor::default(), &|_| true, PAGE_BYTES).unwrap();
    while let Some(from) = page.next {
        heir.apply_relay(1, &page, NOW).unwrap();
        current.apply_relay(1, &page, NOW).unwrap();
        page = ahead.relay(1, from, &|_| true, PAGE_BYTES).unwrap();
    }
    assert_eq!(current.unfinished_relay(1), None);

    let heir = restored(&snapshot_bytes(&heir), 10_000, 6);
    relay(&behind, &heir);
    assert_eq!(*heir.coverage_of(Origin::Member(1)).unwrap(), [1]);
    assert!(heir.unfinished_relay(1) > Some(heir.cursor(1).sequence()));

    relay(&current, &heir);
    assert_eq!(heir.unfinished_relay(1), None);
}

#[test]
fn a_relay_from_before_a_crash_does_not_hide_later_counts() {
    // The heir has one page of the counts after the crash, or all of them.
    for bytes_max in [1, PAGE_BYTES] {
        let [lost, heir, other] = [1, 2, 3].map(store);
        lost.start_offsets(10);
        lost.set_coverage(vec![1]);
        catch_up(&heir, 1, &lost, PAGE_BYTES);
        let checkpoint = snapshot_bytes(&lost);

        for version in 2..20 {
            lost.set_coverage(vec![version]);
            catch_up(&other, 1, &lost, PAGE_BYTES);
        }

        let lost = restored(&checkpoint, 10_000, 4);
        lost.start_offsets(10);
        count_one(&lost, 20, NOW);
        count_one(&lost, 30, NOW);
        lost.set_coverage(vec![20]);
        heir.apply(1, &lost.batch(&heir.cursor(1), &|_| true, bytes_max), NOW).unwrap();

        relay(&other, &heir);
        assert!(heir.cursor(1).is_in_backlog());
    }
}

#[test]
fn the_events_of_a_replica_count_once_and_only_while_their_member_is_away() {
    let [away, reader, new_cluster] = [1, 2, 3].map(store);
    let events = [event(0, WindowMeasure::Events, NOW, 0)];
    let scan = reader.replica_scan(1, 7);
    assert!(reader.add_from_replica(&scan, payment(), &events, 10, NOW));

    let reader = restored(&snapshot_bytes(&reader), 10_000, 4);
    assert!(!reader.add_from_replica(&scan, payment(), &events, 10, NOW));
    assert_eq!(count(&reader, 0, NOW).0, 1);
    assert!(reader.origins().is_empty());

    let mut parts = RestoredParts::default();
    parts.add(2, &reader);
    parts.merge_into(&new_cluster, NOW);
    assert_eq!(count(&new_cluster, 0, NOW).0, 0);

    count_one(&away, 0, NOW);
    catch_up(&reader, 1, &away, PAGE_BYTES);
    assert!(!reader.add_from_replica(&scan, payment(), &events, 10, NOW));
    assert_eq!(count(&reader, 0, NOW).0, 1);
}

#[test]
fn an_heir_with_only_relays_detects_counts_from_both_sides_of_a_crash() {
    let [lost, behind, before, after] = [1, 2, 3, 4].map(store);
    lost.start_offsets(10);
    lost.set_coverage(vec![1]);
    catch_up(&behind, 1, &lost, PAGE_BYTES);
    let checkpoint = snapshot_bytes(&lost);

    for version in 2..20 {
        lost.set_coverage(vec![version]);
    }
    catch_up(&before, 1, &lost, PAGE_BYTES);

    let lost = restored(&checkpoint, 10_000, 5);
    lost.start_offsets(10);
    count_one(&lost, 20, NOW);
    lost.set_coverage(vec![20]);
    catch_up(&after, 1, &lost, PAGE_BYTES);

    let doubts = |first: &WindowStore, second: &WindowStore| {
        let [joined, heir] = [6, 7].map(store);
        relay(first, &joined);
        relay(&joined, &heir);

        let heir = restored(&snapshot_bytes(&heir), 10_000, 8);
        relay(second, &heir);
        assert_eq!(heir.cursor(1).epoch(), 0);
        heir.cursor(1).is_in_backlog()
    };
    assert!(doubts(&before, &after));
    assert!(doubts(&after, &before));
    assert!(!doubts(&behind, &before));
}

#[test]
fn a_relay_from_another_region_leaves_a_backlog_only_with_a_new_coverage() {
    for coverage in [1, 2] {
        let [lost, heir, abroad, current] = [1, 2, 3, 4].map(store);
        lost.start_offsets(10);
        lost.set_coverage(vec![1]);
        let events = &[event(1, WindowMeasure::Events, NOW, 0)];
        lost.record(&Change { scope: Scope::of_flow("login"), events, request: None }, NOW);
        catch_up(&heir, 1, &lost, PAGE_BYTES);

        count_one(&lost, 0, NOW);
        lost.set_coverage(vec![coverage]);
        let batch = lost.batch(&abroad.cursor(1), &|scope| scope == payment(), PAGE_BYTES);
        assert!(batch.is_end);
        abroad.apply(1, &batch, NOW).unwrap();

        relay(&abroad, &heir);
        assert_eq!(count(&heir, 0, NOW).0, 1);
        assert_eq!(heir.cursor(1).is_in_backlog(), coverage == 2);

        catch_up(&current, 1, &lost, PAGE_BYTES);
        relay(&current, &heir);
        assert!(!heir.cursor(1).is_in_backlog());
    }
}
