//! The adoption of a removed origin's part, and the frozen buckets of a rebuild.

use proptest::prelude::*;
use verdict_rules::window::WindowMeasure;
use verdict_windows::{BatchError, Change, Frozen, Origin, Scope, WindowStore};

use crate::support::*;

const GONE: u64 = 1;
const HEIR: u64 = 2;

fn keys() -> impl Iterator<Item = u64> {
    (0..50).map(|key| key * 331)
}

fn adopt(heir: &WindowStore, frozen: Frozen) {
    heir.adopt(&[(GONE, frozen)], vec![7], Vec::new());
}

/// Returns an heir and a reader that both have one event of the removed origin for each key.
fn before_adoption() -> [WindowStore; 3] {
    let [gone, heir, reader] = [1, 2, 3].map(store);
    keys().for_each(|key| count_one(&gone, key, NOW));
    heir.set_coverage(vec![7]);

    catch_up(&heir, GONE, &gone, PAGE_BYTES);
    catch_up(&reader, GONE, &gone, PAGE_BYTES);
    catch_up(&reader, HEIR, &heir, PAGE_BYTES);
    [gone, heir, reader]
}

#[test]
fn no_page_of_a_planned_handover_changes_a_count() {
    let [gone, heir, reader] = before_adoption();
    adopt(&heir, Frozen::All);

    let mut is_end = false;
    while !is_end {
        let page = heir.batch(&reader.cursor(HEIR), &|_| true, 1);
        is_end = reader.apply(HEIR, &page, NOW).unwrap().is_end;

        assert!(keys().all(|key| count(&reader, key, NOW) == (1, true)));
        assert!(reader.coverage_of(Origin::Member(HEIR)).is_some());
    }

    assert_eq!(reader.origins(), [HEIR]);
    let late = gone.batch(&reader.cursor(GONE), &|_| true, PAGE_BYTES);
    assert_eq!(reader.apply(GONE, &late, NOW), Err(BatchError::OutOfOrder));
}

#[test]
fn adopted_counts_pass_from_heir_to_heir_and_outlast_a_restart() {
    let [_, heir, stale] = before_adoption();
    adopt(&heir, Frozen::All);
    let heir = restored(&snapshot_bytes(&heir), 10_000, 4);
    assert!(heir.is_heir_of(GONE));

    let [next, joined] = [5, 6].map(store);
    catch_up(&next, HEIR, &heir, PAGE_BYTES);
    next.adopt(&[(HEIR, Frozen::All), (GONE, Frozen::All)], Vec::new(), Vec::new());

    for reader in [&stale, &joined] {
        catch_up(reader, 5, &next, 1);
        assert!(keys().all(|key| count(reader, key, NOW) == (1, true)));
    }
}

#[test]
fn the_first_page_of_a_rebuild_ends_the_coverage_of_the_heir() {
    let [_, heir, reader] = before_adoption();
    adopt(&heir, Frozen::Nothing);
    keys().skip(1).for_each(|key| count_one(&heir, key, NOW));

    reader.apply(HEIR, &heir.batch(&reader.cursor(HEIR), &|_| true, 1), NOW).unwrap();
    assert_eq!(reader.coverage_of(Origin::Member(HEIR)), None);

    catch_up(&reader, HEIR, &heir, 1);
    assert!(reader.coverage_of(Origin::Member(HEIR)).is_some());
    assert_eq!(count(&reader, 0, NOW), (0, true), "its record is lost");
    assert!(keys().skip(1).all(|key| count(&reader, key, NOW) == (1, true)));
}

#[test]
fn an_heir_keeps_nothing_of_a_flow_that_batches_have_left_out() {
    let [gone, heir] = [1, 2].map(store);
    let login = Scope::of_flow("login");
    let events = &[event(1, WindowMeasure::Events, NOW, 0)];
    let log_in = || gone.record(&Change { scope: login, events, request: None }, NOW);

    log_in();
    catch_up(&heir, GONE, &gone, PAGE_BYTES);
    log_in();
    let batch = gone.batch(&heir.cursor(GONE), &|scope| scope != login, PAGE_BYTES);
    heir.apply(GONE, &batch, NOW).unwrap();

    adopt(&heir, Frozen::All);
    assert_eq!(count(&heir, 1, NOW).0, 0);
}

proptest! {
    /// Frame n has an event at `times_ms[n]`, in any order. Batches have brought the first `sent`
    /// frames. The journal has lost its frames from `kept` on, and the first `expired` ones.
    #[test]
    fn frozen_buckets_and_a_rebuild_count_each_surviving_event_once(
        times_ms in prop::collection::vec(-50_000..0_i64, 30),
        expired in 0..10_usize,
        sent in 10..=30_usize,
        kept in 10..=30_usize,
    ) {
        let [gone, heir, reader] = [1, 2, 3].map(store);
        gone.start_offsets(0);
        for (frame, ms) in times_ms.iter().enumerate().take(sent) {
            gone.begin_frame(frame as u64 + 1);
            count_one(&gone, 0, after(*ms));
        }
        catch_up(&heir, GONE, &gone, 1);
        catch_up(&reader, GONE, &gone, 1);

        let newest_expired = times_ms[..expired].iter().max();
        let frozen = newest_expired.map_or(Frozen::Nothing, |ms| Frozen::Until(after(*ms).0));
        let is_frozen = |frame: usize| frozen.has_event(MINUTE, after(times_ms[frame]));

        let offset = heir.sent_offset(GONE).unwrap() as usize;
        adopt(&heir, frozen);
        for frame in (expired..kept).filter(|frame| *frame >= offset || !is_frozen(*frame)) {
            count_one(&heir, 0, after(times_ms[frame]));
        }
        catch_up(&reader, HEIR, &heir, 1);

        // Only a frozen bucket still has an event whose record is lost.
        let lost_but_frozen = (kept..sent).filter(|frame| is_frozen(*frame)).count();
        for store in [&heir, &reader] {
            prop_assert_eq!(count(store, 0, NOW), ((kept + lost_but_frozen) as i64, true));
        }
    }
}
