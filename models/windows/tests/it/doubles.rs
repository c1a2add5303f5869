//! Requests that several nodes decide, and taking their events out.

use verdict_config::Value;
use verdict_rules::window::WindowFunction;
use verdict_windows::{FirstDecision, Frozen, Origin, Request, StoreOptions, WindowStore};

use crate::support::{
    NOW, PAGE_BYTES, after, catch_up, count, events, payment, query, record, snapshot_bytes, store,
};

const DAY_MS: i64 = 86_400_000;

fn request(hash: u128, ms: i64) -> Request {
    Request { hash, decision: (after(ms).0 as u128) << 80 }
}

fn values(store: &WindowStore) -> [i64; 6] {
    use WindowFunction::{Count, Distinct, Last, Max, Min, Sum};
    [Count, Sum, Min, Max, Distinct, Last].map(|function| {
        match store.read(query(0, function, NOW)).value {
            Ok(Value::Int(number)) => number,
            other => panic!("{function:?}: {other:?}"),
        }
    })
}

#[test]
fn only_the_later_nodes_take_their_event_out() {
    let nodes = [store(1), store(2), store(3)];
    let exchange = || {
        for (to, from) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 1), (2, 0)] {
            catch_up(&nodes[to], from as u64, &nodes[from], PAGE_BYTES);
        }
    };
    record(&nodes[1], &events(0, NOW, 5), None);
    for (node, value) in [(0, 7), (1, 90), (2, -3)] {
        record(&nodes[node], &events(0, after(node as i64), value), Some(request(1, node as i64)));
    }
    record(&nodes[1], &events(0, NOW, 6), None);
    exchange();
    let first = FirstDecision { origin: 0, decision: request(1, 0).decision };
    assert_eq!(nodes[2].first_decision(1, NOW), Some(first));
    assert_eq!(nodes[2].first_decision(1, after(DAY_MS + 1)), None);
    assert!(nodes[0].doubles(9).is_empty());
    for (node, value) in [(1, 90), (2, -3)] {
        let decision = request(1, node as i64).decision;
        assert_eq!(nodes[node].doubles(9), [decision]);
        nodes[node].take_out(decision, &events(0, after(node as i64), value));
        assert!(nodes[node].doubles(9).is_empty());
    }
    exchange();
    assert!(nodes.iter().all(|node| values(node) == [3, 18, 5, 7, 3, 7]));
}

#[test]
fn after_a_rebuild_only_the_requests_with_a_record_are_known() {
    for is_announced_first in [false, true] {
        let [removed, heir, other] = [1, 2, 3].map(store);
        for hash in [1, 2] {
            record(&removed, &events(0, NOW, 1), Some(request(hash, 0)));
        }
        catch_up(&heir, 1, &removed, PAGE_BYTES);
        catch_up(&other, 1, &removed, PAGE_BYTES);

        for announces in [is_announced_first, !is_announced_first] {
            if announces {
                heir.announce_missed(payment(), request(1, 0), true);
            } else {
                heir.adopt(&[(1, Frozen::Nothing)], Vec::new(), Vec::new());
            }
            catch_up(&other, 2, &heir, PAGE_BYTES);
        }

        assert_eq!(other.first_decision(1, NOW).map(|first| first.origin), Some(2));
        assert_eq!(other.first_decision(2, NOW), None);
    }
}

#[test]
fn the_request_ids_of_a_month_take_no_more_room_than_those_of_a_week() {
    let origin = store(1);
    let receiver = store(2);

    let mut sizes = Vec::new();
    for day in 0..30 {
        let today = day * DAY_MS;
        for number in 1..=512 {
            record(&origin, &[], Some(request((today + number) as u128, today)));
        }
        catch_up(&receiver, 1, &origin, PAGE_BYTES);

        for node in [&origin, &receiver] {
            node.forget_old_requests(after(today), node.sequence());
            let of_yesterday = (today - DAY_MS).max(0) as u128 + 1;
            assert!(node.first_attempt(of_yesterday, after(today)).is_some());
        }
        sizes.push(snapshot_bytes(&origin).len() + snapshot_bytes(&receiver).len());
    }

    assert!(sizes[29] < sizes[7] * 11 / 10, "{sizes:?}");
}

#[test]
fn old_request_ids_stay_until_a_partition_has_shown_its_duplicates() {
    let first = store(1);
    let second = store(2);
    record(&second, &events(0, NOW, 5), None);
    record(&first, &events(0, NOW, 7), Some(request(1, 0)));
    record(&second, &events(0, NOW, 90), Some(request(1, 5)));
    for hash in 2..2_000 {
        record(&first, &[], Some(request(hash, 9)));
        record(&second, &[], Some(request(hash + 2_000, 9)));
    }

    let later = after(9 * DAY_MS);
    first.forget_old_requests(later, 0);
    catch_up(&second, 1, &first, PAGE_BYTES);
    second.forget_old_requests(later, second.sequence());
    assert_eq!(second.doubles(9), [request(1, 5).decision]);
    assert!(second.first_decision(1, NOW).is_some());

    second.take_out(request(1, 5).decision, &events(0, NOW, 90));
    second.forget_old_requests(later, second.sequence());
    assert_eq!(second.first_attempt(1, NOW), None);
    assert_eq!(values(&second), [2, 12, 5, 7, 2, 7]);
}

#[test]
fn a_decision_that_ends_after_the_batch_is_a_double_too() {
    let (one, two) = (store(1), store(2));
    record(&one, &events(0, NOW, 1), Some(request(1, 0)));
    catch_up(&two, 1, &one, PAGE_BYTES);
    record(&two, &events(0, NOW, 1), Some(request(1, 5)));
    assert_eq!(two.doubles(9), [request(1, 5).decision]);
}

#[test]
fn a_marked_repetition_is_the_double_and_a_reused_id_is_none() {
    let (one, two) = (store(1), store(2));
    record(&one, &events(0, NOW, 1), Some(request(1, 0)));
    record(&one, &events(0, NOW, 1), Some(request(2, 0)));
    catch_up(&two, 1, &one, PAGE_BYTES);
    // The second node's clock is behind, so its repetition has the lower id.
    record(&two, &[], Some(request(1, -50)));
    record(&two, &events(0, NOW, 1), Some(request(2, DAY_MS + 1)));
    catch_up(&one, 2, &two, PAGE_BYTES);
    assert!(one.doubles(9).is_empty());
    assert_eq!(two.doubles(9), [request(1, -50).decision]);
}

#[test]
fn a_decision_whose_first_one_is_lost_is_no_double() {
    let (one, two) = (store(1), store(2));
    record(&one, &events(0, NOW, 1), Some(request(1, 0)));
    catch_up(&two, 1, &one, PAGE_BYTES);
    two.forget_first_decision(1);
    record(&two, &events(0, NOW, 1), Some(request(1, 5)));
    assert!(two.doubles(9).is_empty());
    assert_eq!(two.first_attempt(1, NOW), Some((Origin::Own, request(1, 5).decision)));
}

#[test]
fn the_first_page_of_a_decision_has_its_request() {
    let (one, two) = (store(1), store(2));
    record(&one, &events(0, NOW, 1), Some(request(1, 0)));
    let pages = catch_up(&two, 1, &one, 1);
    assert!(pages.len() > 1);
    assert_eq!(pages[0].requests(), [request(1, 0)]);
}

#[test]
fn a_window_can_be_read_without_the_first_attempt() {
    use WindowFunction::{Count, Distinct, Last, Max, Min, Sum};
    let (one, two) = (store(1), store(2));
    record(&two, &events(0, NOW, 5), None);
    record(&one, &events(0, after(999), 90), Some(request(1, 1_000)));
    catch_up(&two, 1, &one, PAGE_BYTES);
    let (origin, _) = two.first_attempt(1, NOW).unwrap();
    // The id is from the bucket after that of the event.
    let (at, value) = (after(1_000), Value::Int(90));
    let without = [Count, Sum, Min, Max, Distinct, Last]
        .map(|function| two.read_without(query(0, function, at), origin, at, Some(&value)).value);
    assert_eq!(without, [1, 5, 5, 5, 1, 5].map(|number| Ok(Value::Int(number))));
    assert_eq!(count(&two, 0, at), (2, true));
}

#[test]
fn an_old_event_still_leaves_count_and_sum() {
    let one = store(1);
    record(&one, &events(0, NOW, 9), Some(request(0, 0)));
    record(&one, &events(0, NOW, 2), None);
    (1..25_000).for_each(|hash| record(&one, &events(1, NOW, 1), Some(request(hash, 0))));
    one.take_out(request(0, 0).decision, &events(0, NOW, 9));
    assert_eq!(values(&one), [1, 2, 2, 9, 2, 2]);
    assert_eq!(count(&one, 1, NOW), (24_999, true));
}

#[test]
fn the_oldest_requests_are_forgotten_first() {
    let one = store(1);
    let two = WindowStore::new(StoreOptions { requests_max: 1_000, ..StoreOptions::default() }, 2);
    (0..5_000).for_each(|hash| record(&one, &[], Some(request(hash, 0))));
    catch_up(&two, 1, &one, PAGE_BYTES);
    let is_known = |hash| two.first_decision(hash, NOW).is_some();
    assert!((4_000..5_000).all(is_known) && !(0..2_976).any(is_known));
}
