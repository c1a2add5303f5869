//! Sets that are refused or fail a check, and the notes on biased sets.

use serde_json::json;
use verdict_config::Code;
use verdict_config::model::ModelValue;
use verdict_learning::Learned;
use verdict_learning::set::TrainingSet;

use crate::payments::*;
use crate::stream::{failures, run};

fn learn_changed(change: impl FnOnce(&mut TrainingSet)) -> Learned {
    let mut set = drift();
    change(&mut set);
    run(&recent_task(json!({})), &LINEAR, &set).unwrap()
}

fn assert_fails(name: &str, change: impl FnOnce(&mut TrainingSet)) -> Learned {
    let learned = learn_changed(change);
    assert!(failures(&learned).contains(&name), "{:#?}", learned.report);
    assert!(learned.model.is_none() && learned.report.gates.is_empty());
    learned
}

#[test]
fn nothing_trains_on_too_few_labels() {
    for rows in [0, 1, 499] {
        assert_fails("labels", |set| set.rows.truncate(rows));
    }
    let approve = |set: &mut TrainingSet, from: usize| {
        set.rows[from..].iter_mut().for_each(|row| row.label = "good".to_owned());
    };
    assert_fails("class_labels", |set| approve(set, 2_020));
    assert_fails("split", |set| approve(set, 3_700));
}

#[test]
fn a_few_unknown_labels_are_left_out_and_many_fail() {
    let rename = |set: &mut TrainingSet, step: usize| {
        set.rows.iter_mut().step_by(step).for_each(|row| row.label = "secret".to_owned());
    };
    let learned = learn_changed(|set| rename(set, 100));
    assert!(
        learned.model.is_some() && find(&learned, "known_labels").detail.starts_with("40 rows")
    );
    let learned = assert_fails("known_labels", |set| rename(set, 10));
    assert!(!serde_json::to_string(&learned.report).unwrap().contains("secret"));
}

#[test]
fn a_column_that_gives_the_label_away_fails_unless_it_is_recorded_or_named() {
    let mut set = drift();
    for row in &mut set.rows {
        row.cells[2] = ModelValue::Number(f64::from(row.label == "fraud"));
    }
    assert!(find(&run(&recent_task(json!({})), &LINEAR, &set).unwrap(), "leaks").passed);

    set.rows.iter_mut().for_each(|row| row.backfilled = true);
    let learned = run(&recent_task(json!({})), &LINEAR, &set).unwrap();
    assert_eq!(failures(&learned), ["leaks"]);
    assert!(find(&learned, "leaks").detail.contains("`abroad`"));
    let task = recent_task(json!({ "gates": { "strong_columns": ["abroad"] } }));
    assert!(find(&run(&task, &LINEAR, &set).unwrap(), "leaks").passed);
}

#[test]
fn repeated_decisions_requests_and_units_fail() {
    assert_fails("duplicates", |set| set.rows[1].decision = 0);
    assert_fails("duplicates", |set| {
        for at in 2_500..4_000 {
            let first = set.rows[at - 500].clone();
            (set.rows[at].unit, set.rows[at].cells) = (first.unit, first.cells);
        }
    });
    assert_fails("units", |set| {
        set.manifest.query.training.one_row_per_unit = true;
        set.rows[3_999].unit = set.rows[2_500].unit;
    });
}

#[test]
fn a_shift_is_named_and_stops_nothing() {
    assert!(find(&learn_changed(|_| ()), "shifts").detail.starts_with("No column"));
    for (rows, value) in [
        (0..2_000, ModelValue::Number(3.0)),
        (0..2_000, ModelValue::Missing),
        (2_000..4_000, ModelValue::Missing),
    ] {
        let learned = learn_changed(|set| {
            set.rows[rows].iter_mut().for_each(|row| row.cells[1] = value.clone());
        });
        let shifts = find(&learned, "shifts");
        assert!(shifts.passed && shifts.detail.ends_with(": `distance`."), "{shifts:?}");
    }
}

#[test]
fn the_notes_name_missing_labels_control_groups_and_later_windows() {
    assert!(!has_note(&learn_changed(|_| ()), "not at random"));
    let decline = |set: &mut TrainingSet| {
        set.manifest.left_out.insert("declined_without_label".to_owned(), 70);
    };
    let learned = learn_changed(decline);
    assert!(has_note(&learned, "not at random") && has_note(&learned, "training.control_group"));
    let learned = learn_changed(|set| {
        decline(set);
        (set.rows[5].weight, set.rows[6].backfilled) = (20.0, true);
    });
    assert!(has_note(&learned, "stand for 20 decisions") && has_note(&learned, "afterwards"));
}

#[test]
fn malformed_sets_and_objects_are_errors_with_codes() {
    let changes: [fn(&mut TrainingSet); 4] = [
        |set| set.rows[9].cells.clear(),
        |set| set.rows[9].weight = f64::NAN,
        |set| set.rows.swap(0, 9),
        |set| set.manifest.query.columns.reverse(),
    ];
    for change in changes {
        let mut set = drift();
        change(&mut set);
        assert_eq!(
            run(&recent_task(json!({})), &LINEAR, &set).unwrap_err().code(),
            Code::TrainingData
        );
    }
    for keys in [
        json!({ "gates": { "slices": ["absent"] } }),
        json!({ "gates": { "confidence": 1 } }),
        json!({ "labels": { "rate_min": 0.5, "rate_max": 0.4 } }),
        json!({ "method": "restack" }),
    ] {
        let error = run(&recent_task(keys), &LINEAR, &drift()).unwrap_err();
        assert_eq!(error.code(), Code::LearningInvalid, "{error}");
    }
}
