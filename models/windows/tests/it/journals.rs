//! The counts that come from another node's journal: the offset for its heir, and its replicas.

use verdict_rules::window::WindowMeasure;
use verdict_windows::RestoredParts;

use crate::support::{
    NOW, PAGE_BYTES, catch_up, count, count_one, event, payment, restored, snapshot_bytes, store,
};

#[test]
fn the_offset_includes_a_removal_that_a_batch_has_brought() {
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
    assert_eq!(heir.sent_offset(1), Some(30));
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
