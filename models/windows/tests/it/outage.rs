//! The counts that a node keeps itself while Valkey is unavailable.

use std::sync::Arc;

use verdict_config::Value;
use verdict_rules::window::{WindowFunction, WindowMeasure};
use verdict_windows::valkey::{Entry, Key, Outbox, Placed, Source};
use verdict_windows::{Event, Query};

use crate::support::*;

fn payment_of(card: u64, id: u64) -> (Key, Entry) {
    let event = Event { in_valkey: true, ..event(card, WindowMeasure::Events, NOW, 0) };
    Entry::of_frame(Source::new(id.into(), None, NOW.0), &[event]).remove(0)
}

fn write(outbox: &Outbox, (key, entry): (Key, Entry)) {
    outbox.push(Placed { place: entry.source.id, key, entry: Arc::new(entry) });
}

/// Returns the count that a decision reads. It reserves its own payment if `pays`.
fn read(outbox: &Outbox, card: u64, id: u64, pays: bool) -> Option<Value> {
    let (key, entry) = payment_of(card, id);
    let query: Query = query(card, WindowFunction::Count, NOW);

    let mut count = None;
    outbox.read_local(key, &entry.source, pays.then_some(&entry), |content| {
        count = content.read(query, None, Some(NOW)).value.ok();
    });
    count
}

#[test]
fn parallel_decisions_see_each_other_and_count_once() {
    let outbox = Outbox::new(0);
    write(&outbox, payment_of(1, 1));

    for (id, count) in [(2, 1), (3, 2), (4, 3)] {
        assert_eq!(read(&outbox, 1, id, true), Some(Value::Int(count)));
    }
    write(&outbox, payment_of(1, 2));
    assert_eq!(read(&outbox, 1, 9, false), Some(Value::Int(4)));

    let (key, refused) = payment_of(1, 3);
    outbox.cancel_local(key, refused.source.id);
    assert_eq!(read(&outbox, 1, 9, false), Some(Value::Int(3)));
}

#[test]
fn the_counts_outlast_a_short_recovery_and_end_with_an_erasure() {
    let outbox = Outbox::new(0);
    let (key, _) = payment_of(1, 1);
    let pay_and_recover = |id, after_ms| {
        read(&outbox, 1, id, true);
        write(&outbox, payment_of(1, id));
        outbox.confirm(key.lane(), id + 1);
        outbox.expire_local(key.lane(), after(after_ms));
        read(&outbox, 1, 99, false)
    };

    assert_eq!(pay_and_recover(1, 1_000), Some(Value::Int(1)));
    assert_eq!(pay_and_recover(2, 3_600_000), Some(Value::Int(0)));
    assert_eq!(pay_and_recover(3, 1_000), Some(Value::Int(1)));

    write(&outbox, (key.unit(), Entry::erasure(NOW)));
    assert_eq!(read(&outbox, 1, 99, false), Some(Value::Int(0)));
}

#[test]
fn a_full_lane_keeps_the_cards_that_are_in_use() {
    let outbox = Outbox::new(0);
    let lane = payment_of(0, 0).0.lane();
    let cards = (1..).map(|number| number * 1_024_000);
    let mut cards = cards.filter(|card| payment_of(*card, 0).0.lane() == lane);
    let idle = cards.next().unwrap();

    read(&outbox, 0, 1, false);
    write(&outbox, payment_of(0, 1));
    write(&outbox, payment_of(idle, 2));
    for (id, card) in (3..10_000).zip(cards) {
        write(&outbox, payment_of(card, id));
        assert_eq!(read(&outbox, 0, 0, false), Some(Value::Int(1)));
    }
    assert_eq!(read(&outbox, idle, 0, false), Some(Value::Int(0)));
}
