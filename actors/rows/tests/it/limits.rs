//! The limits of a unit and of a node.

use verdict_config::settings::ExperimentsSettings;
use verdict_rows::Admission::{Conflict, New, Repeated, RowsFull, UnitFull};
use verdict_rows::RowsError;

use crate::support::*;

fn limited(rows_max: u64, unit_events_max: u32) -> Home {
    Home::with(
        revenue("e"),
        ExperimentsSettings { rows_max, unit_events_max, ..Default::default() },
    )
}

#[test]
fn the_check_counts_the_batch_itself_and_stores_nothing() {
    let home = limited(2, 2);
    home.fill([0]);
    let cases = [
        (paid(0, 0, 1.0, 99), Repeated),
        (paid(0, 0, 2.0, 20), Conflict),
        (with_outcome(paid(0, 0, 1.0, 21), |outcome| outcome.received_ms = 99), Conflict),
        (paid(100, 0, 1.0, 20), New),
        (paid(0, 1, 1.0, 20), New),
        (paid(0, 2, 1.0, 20), UnitFull),
        (paid(0, 1, 1.0, 20), Repeated),
        (paid(200, 0, 1.0, 20), RowsFull),
        (paid(100, 1, 1.0, 20), New),
    ];
    let (events, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(home.store.check(&events).unwrap(), expected);
    assert_eq!((home.totals(), home.store.usage().rows), ((1, 1.0), 1));
}

#[test]
fn a_full_node_keeps_acknowledged_outcomes_and_counts_dropped_exposures() {
    let by_bytes = ExperimentsSettings { rows_bytes_max: 100, ..Default::default() };
    for mut home in [limited(2, 10), Home::with(revenue("e"), by_bytes)] {
        home.fill(0..2);
        let [known, new] = [1, 2].map(|unit| exposure(&home.design, unit, 10));
        let events = [paid(3, 0, 1.0, 20), paid(0, 1, 1.0, 20), known, new];
        assert_eq!(home.store.check(&events[..1]).unwrap(), [RowsFull]);
        let applied = home.store.apply(&events).unwrap();
        assert_eq!((applied.stored, applied.repeated, applied.dropped), (2, 1, 1));
        home.restart();
        assert_eq!((home.totals(), home.summary(100).health.events_dropped), ((2, 3.0), 1));
    }
}

#[test]
fn a_busy_unit_keeps_its_earliest_events_and_can_enter_another_experiment() {
    let mut home = limited(10, 500);
    let events =
        |at_ms| [exposure(&home.design, 0, at_ms), paid(0, at_ms as u64, at_ms as f64, at_ms)];
    for batch in Vec::from_iter((1..=3_000).rev().flat_map(events)).chunks(100) {
        home.store.apply(batch).unwrap();
    }
    home.store.apply(&[exposure(&revenue("later"), 0, 5_000)]).unwrap();
    assert!(home.store.usage().memory_bytes < 100_000);
    for _ in 0..3 {
        let health = home.summary(1_000).health;
        assert_eq!((health.exposures, health.events_over_limit), (500, 2_500 + 2_000));
        assert_eq!(home.totals(), (1, 500_500.0));
        home.restart();
    }
    assert!(home.store.export_shard(0, None, 1_000).unwrap().bytes.len() < 1_100);
    home.redesign(|design| design.experiment.experiment = "later".to_owned());
    assert_eq!(home.totals(), (1, 0.0));
}

#[test]
fn wrong_shards_runs_and_pieces_are_refused() {
    let (home, small) = (Home::new(), limited(1, 10));
    home.fill(0..5);
    let (store, run) = (&home.store, home.design.experiment.run_id());
    assert_eq!(store.summary(1, &[0], 0), Err(RowsError::UnknownRun(1)));
    assert_eq!(store.summary(run, &[64], 0), Err(RowsError::UnknownShard(64)));
    assert_eq!(store.summary(run, &[0, 0], 0).unwrap().units(ALL), 5);
    assert_eq!(store.unit_of_decision(&[1, decision_id(3, 10)]), [vec![], vec![unit(3)]]);
    let piece = store.export_shard(0, None, 1 << 20).unwrap().bytes;
    assert_eq!(store.import(1, &piece, true), Err(RowsError::InvalidPiece(1)));
    assert_eq!(store.import(0, &piece[..50], true), Err(RowsError::InvalidPiece(0)));
    small.store.import(0, &piece, true).unwrap();
    assert_eq!(small.totals(), (5, 5.0));
    assert_eq!(small.store.import(0, &piece, true), Err(RowsError::Full(0)));
}

#[test]
fn outcomes_of_unexposed_units_leave_room_for_exposures() {
    let by_bytes = ExperimentsSettings { rows_bytes_max: 8_000, ..Default::default() };
    for mut home in [limited(20, 10), Home::with(revenue("e"), by_bytes)] {
        let flood = (100..1_000).map(|unit| [paid(unit, 0, 1.0, 20)]);
        for events in flood.take_while(|events| home.store.check(events).unwrap() == [New]) {
            home.store.apply(&events).unwrap();
        }
        home.restart();
        let flooded = home.store.usage().unexposed_rows;
        assert!((20..30).contains(&flooded), "{flooded}");
        let events = [exposure(&home.design, 0, 10), paid(0, 0, 1.0, 20)];
        assert_eq!(home.store.check(&events[1..]).unwrap(), [RowsFull]);
        assert_eq!(home.store.check(&events).unwrap(), [New, New]);
        home.fill((0..19).chain([100]));
        assert_eq!((home.totals(), home.summary(100).health.events_dropped), ((20, 20.0), 0));
        assert_eq!(home.store.usage().unexposed_rows, flooded - 1);
    }
}
