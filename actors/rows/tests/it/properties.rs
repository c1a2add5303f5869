//! The independence of rows and summaries from the way in which events arrive.

use std::sync::{Arc, LazyLock};

use proptest::collection::vec;
use proptest::prelude::*;
use verdict_experiments::design::Design;
use verdict_experiments::event::{Event, EventKind, TextHash, decode, encode};
use verdict_experiments::summary::{Period, Summary};
use verdict_experiments::table::{Applied, Change, Designs, Room, Table};
use verdict_experiments::tally::summarise;

use crate::support::*;

static DESIGNS: LazyLock<[Arc<Design>; 2]> = LazyLock::new(|| [every_metric("e"), revenue("f")]);

fn table(events_max: u32) -> Table {
    let mut table = Table::new(events_max);
    table.set_designs(&Arc::new(Designs::new(&*DESIGNS, &[])));
    table
}

fn apply(table: &mut Table, events: &[Event]) -> Vec<Change> {
    table.apply(&Vec::from_iter(events), &mut { Room::UNLIMITED }, &mut Applied::default())
}

fn summary(table: &mut Table, design: &Design, now_ms: i64) -> Summary {
    let mut total = summarise(design, &[], now_ms);
    assert!(table.add_summary(design.experiment.run_id(), now_ms, &mut total));
    total
}

/// The period of arrivals also covers an outcome that an earlier one with its id has replaced.
fn without_receipts(mut summary: Summary) -> Summary {
    summary.arrivals.iter_mut().for_each(|arrivals| arrivals.period = Period::default());
    summary
}

/// Events of a few units, one of them busy. Ids repeat, and those of outcomes conflict.
fn event() -> impl Strategy<Value = Event> {
    let unit = || prop_oneof![3 => Just(0), 2 => 0..8_u64];
    let decision = (unit(), 0..90_i64, 0..2_usize).prop_map(|(unit, step, run)| {
        with_decision(exposure(&DESIGNS[run], unit, step * 10), |decision| {
            decision.fields.push((TextHash::new("amount"), step as f64 / 7.0));
            let exposed = &mut decision.exposures[0];
            (exposed.segments, exposed.forced) = (step as u64, unit == 7 && step % 2 == 0);
            exposed.arm ^= u8::from(step % 9 == 0);
        })
    });
    let outcome = (unit(), 0..200_u64, -50.0..500.0, 0..90_i64, prop::option::of(0..90_i64));
    let outcome = outcome.prop_map(|(unit, id, value, step, decided)| {
        with_outcome(paid(unit, id, value, step * 10), |outcome| {
            outcome.name = TextHash::new(if id % 5 == 0 { "chargeback" } else { "paid" });
            outcome.decision = decided.map(|step| decision_id(unit, step * 10));
        })
    });
    prop_oneof![decision, outcome]
}

/// Events, and the same ones in another order with repetitions.
fn deliveries() -> impl Strategy<Value = (Vec<Event>, Vec<Event>)> {
    vec(event(), 1..180).prop_flat_map(|events| {
        let repeated = [&events[..], &events[..events.len() / 3]].concat();
        (Just(events), Just(repeated).prop_shuffle())
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 50, ..Default::default() })]

    #[test]
    fn any_delivery_gives_the_summary_from_scratch(
        (events, delivered) in deliveries(),
        batch in 3..30_usize,
        steps in vec(0..6, 80),
    ) {
        let (mut live, mut replayed, mut now_ms) = (table(1_000), table(1_000), 0);
        for (batch, step) in delivered.chunks(batch).zip(steps) {
            now_ms += 4 * batch.len() as i64;
            match step {
                0 => drop(live.maintain(now_ms, 1 << 40)),
                1 => drop(summary(&mut live, &DESIGNS[0], now_ms)),
                2 => drop(live.check(&Vec::from_iter(batch), &mut { Room::UNLIMITED })),
                _ => {}
            }
            apply(&mut live, batch).iter().for_each(|change| replayed.replay(change).unwrap());
        }
        let mut restored = Table::new(1_000);
        replayed.snapshot().iter().for_each(|change| restored.replay(change).unwrap());
        restored.set_designs(&Arc::new(Designs::new(&*DESIGNS, &[])));
        for now_ms in [now_ms, now_ms + 130, 2_000] {
            for design in &*DESIGNS {
                let expected = summarise(design, &events, now_ms);
                prop_assert!(summary(&mut restored, design, now_ms) == expected);
                let found = summary(&mut live, design, now_ms);
                prop_assert!(without_receipts(found) == without_receipts(expected));
            }
        }
        prop_assert!(live.snapshot() == restored.snapshot());
    }

    #[test]
    fn limits_keep_the_same_events_in_any_order((events, delivered) in deliveries(), limit in 1..25_u32) {
        let (mut left, mut right) = (Table::new(limit), Table::new(limit));
        apply(&mut left, &events);
        delivered.chunks(3).for_each(|batch| drop(apply(&mut right, batch)));
        prop_assert!(left.snapshot().last() == right.snapshot().last());
    }

    #[test]
    fn summaries_of_any_split_merge_to_the_same_bits(events in vec(event(), 0..60), bit in 0..8_u8) {
        let (left, right): (Vec<_>, Vec<_>) =
            events.iter().cloned().partition(|event| event.unit.0[1] >> bit & 1 == 0);
        let sent = serde_json::to_string(&summarise(&DESIGNS[0], &left, 900)).unwrap();
        let mut merged = summarise(&DESIGNS[0], &right, 900);
        merged.merge(&serde_json::from_str(&sent).unwrap()).unwrap();
        prop_assert!(merged == summarise(&DESIGNS[0], &events, 900));
    }

    #[test]
    fn no_time_and_no_byte_causes_a_panic(
        mut events in vec(event(), 6),
        times in vec(prop_oneof![Just(i64::MIN), Just(i64::MAX), any::<i64>()], 6),
        flips in vec(any::<(usize, u8)>(), 12),
    ) {
        events[5].kind = EventKind::Erasure;
        events.iter_mut().zip(&times).for_each(|(event, at_ms)| event.at_ms = *at_ms);
        let mut bytes = Vec::new();
        events.iter().for_each(|event| encode(event, &mut bytes));
        prop_assert_eq!(decode(&bytes), Ok(events));
        prop_assert!(decode(&bytes[..bytes.len() - 1]).is_err());
        let mut table = table(3);
        for ((position, mask), now_ms) in flips.into_iter().zip(times.iter().cycle()) {
            let mut changed = bytes.clone();
            changed[position % bytes.len()] ^= mask;
            apply(&mut table, &decode(&changed).unwrap_or_default());
            table.maintain(*now_ms, 1_000);
            prop_assert!(summary(&mut table, &DESIGNS[0], *now_ms).units(ALL) <= 72);
        }
    }
}
