//! Erasure, expiry and the end of runs.

use serde_json::json;
use verdict_config::definition::ExperimentState;
use verdict_config::settings::ExperimentsSettings;

use crate::support::*;

const SECRET: u64 = 0x1122_3344_5566_7788;

fn short_grace() -> ExperimentsSettings {
    ExperimentsSettings { rows_grace_ms: 1_000, ..Default::default() }
}

/// Copies shard 0 in small pieces, and calls `between` after the second one.
fn copy(source: &Home, target: &Home, with_erasures: bool, between: impl Fn()) {
    let mut cursor = None;
    for count in 1..100 {
        let piece = source.store.export_shard(0, cursor, 120).unwrap();
        target.store.import(0, &piece.bytes, with_erasures).unwrap();
        cursor = piece.next;
        match cursor {
            None => return,
            Some(_) if count == 2 => between(),
            Some(_) => {}
        }
    }
    panic!("the export does not end");
}

#[test]
fn an_erasure_deletes_the_row_from_the_disk_and_keeps_the_sums() {
    for restarts in [false, true] {
        let mut home = Home::new();
        home.fill(0..30);
        home.store.apply(&[paid(1, SECRET, 1.0, 30)]).unwrap();
        home.restart();
        assert!(home.disk_has(&SECRET.to_le_bytes()));
        assert_eq!(home.store.apply(&[erasure(1, 50), erasure(1, 50)]).unwrap().erased, 1);
        if restarts {
            home.restart()
        } else {
            home.store.maintain(60).unwrap()
        }
        assert!(!home.disk_has(&SECRET.to_le_bytes()));
        home.restart();
        home.fill([1]);
        assert_eq!((home.totals(), home.store.usage().rows), ((30, 31.0), 29));
        assert_eq!(home.summary(100).health.units_erased, 1);

        home.redesign(|design| design.metrics[0].cap = Some(9.0));
        assert_eq!(
            (home.totals(), home.summary(100).health.units_erased_left_out),
            ((29, 29.0), 1)
        );
        home.store.apply(&[exposure(&home.design, 1, 51), erasure(1, 50)]).unwrap();
        assert_eq!(home.totals(), (30, 29.0));
    }
}

#[test]
fn units_that_are_erased_during_a_move_count_once() {
    for target_erases_at_once in [false, true] {
        let (source, mut target) = (Home::new(), Home::new());
        source.fill(0..12);
        let erasures = Vec::from_iter((0..10).map(|unit| erasure(unit, 50)));
        copy(&source, &target, true, || {
            source.store.apply(&erasures).unwrap();
            if target_erases_at_once {
                assert!(target.store.apply(&erasures).unwrap().erased > 0);
            }
        });
        target.store.apply(&erasures).unwrap();
        copy(&target, &source, true, || ());
        target.restart();
        assert_eq!((target.totals(), target.store.usage().rows), ((12, 12.0), 2));
        assert_eq!(target.summary(100), source.summary(100));
    }
}

#[test]
fn a_stale_copy_restores_no_erased_row_and_an_untrusted_one_erases_nothing() {
    let (current, stale) = (Home::new(), Home::new());
    current.fill(0..4);
    stale.fill(0..4);
    current.store.apply(&[erasure(0, 50)]).unwrap();
    copy(&stale, &current, true, || ());
    copy(&current, &stale, false, || ());
    assert_eq!((current.totals(), current.store.usage().rows), ((4, 4.0), 3));
    assert_eq!((stale.totals(), stale.store.usage().rows), ((4, 4.0), 4));
}

#[test]
fn only_the_newest_tombstones_stay() {
    let home = Home::new();
    home.store
        .apply(&Vec::from_iter((0..16_385).map(|n| erasure(n * 400, 50 + n as i64))))
        .unwrap();
    home.fill([0, 513 * 400, 16_384 * 400]);
    assert_eq!(home.store.usage().rows, 1);
}

#[test]
fn an_archived_run_leaves_nothing_and_other_runs_keep_their_rows() {
    let (home, other) = (Home::new(), revenue("other"));
    let runs = [&other, &home.design].map(|design| design.experiment.run_id());
    home.fill(0..3);
    home.store.apply(&[exposure(&other, 0, 10), exposure(&other, 9, 10)]).unwrap();
    home.store.set_designs(std::slice::from_ref(&home.design), &runs[..1]);
    home.store.maintain(100).unwrap();
    assert_eq!(home.store.apply(&[exposure(&other, 8, 10)]).unwrap().obsolete, 1);
    assert_eq!((home.totals(), home.store.usage().rows), ((3, 3.0), 3));
    assert!(!home.disk_has(&runs[0].to_le_bytes()));
    home.store.set_designs(&[], &runs);
    home.store.maintain(100).unwrap();
    let usage = home.store.usage();
    assert_eq!((usage.rows, usage.memory_bytes, usage.disk_bytes), (0, 0, 0));
}

#[test]
fn an_unknown_run_has_a_grace_that_a_restart_does_not_extend() {
    let mut home = Home::with(revenue("e"), short_grace());
    home.store
        .apply(&[exposure(&revenue("gone"), 0, 10), exposure(&revenue("new"), 1, 10)])
        .unwrap();
    home.store.maintain(100).unwrap();
    home.restart();
    home.store.maintain(1_100).unwrap();
    assert_eq!(home.store.usage().rows, 2);
    home.redesign(|design| design.experiment.experiment = "new".to_owned());
    home.store.maintain(1_101).unwrap();
    assert_eq!((home.store.usage().rows, home.totals()), (1, (1, 0.0)));
}

#[test]
fn outcomes_without_an_exposure_stay_for_the_covariates_of_drafts() {
    let metric =
        json!({ "type": "sum", "source": { "outcome": "paid" }, "covariate": { "window": "5s" } });
    let mut home = Home::with(design("e", &[metric]), short_grace());
    home.redesign(|design| design.experiment.state = ExperimentState::Draft);
    home.store.apply(&[paid(0, 0, 3.0, 0), paid(1, SECRET, 4.0, 0)]).unwrap();
    home.store.maintain(6_000).unwrap();
    assert_eq!(home.store.usage().rows, 2);
    home.redesign(|design| design.experiment.state = ExperimentState::Running);
    home.store.apply(&[exposure(&home.design, 0, 5_000)]).unwrap();
    home.store.maintain(6_200).unwrap();
    assert_eq!(home.summary(6_200).metric(0, ALL).covariate.sum_y(), 3.0);
    assert!(home.store.usage().rows == 1 && !home.disk_has(&SECRET.to_le_bytes()));
}
