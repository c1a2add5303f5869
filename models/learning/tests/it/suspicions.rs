//! Patterns of labels that hold a job, and ordinary ones that do not.

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::model::ModelValue;
use verdict_learning::Task;
use verdict_learning::set::{SetRow, TrainingSet};

use crate::payments::*;
use crate::stream::{START, run, task};

const MINUTE: i64 = 60_000;
const DAY: i64 = 1_440 * MINUTE;

/// Returns 4,000 rows whose labels arrive so many milliseconds after the start.
fn arriving(time: impl Fn(i64) -> i64) -> TrainingSet {
    let mut set = drift();
    for (row, number) in set.rows.iter_mut().zip(0..) {
        row.labelled_at = TimestampMs(START + time(number));
    }
    set
}

/// Returns a label a minute, and the last 1,000 at this distance.
fn ending_with(distance: i64) -> TrainingSet {
    arriving(|row| row.min(3_000) * MINUTE + (row - 3_000).max(0) * distance)
}

fn send(rows: &mut [SetRow], key: &str, label: Option<&str>) {
    for row in rows {
        row.key = Some(key.to_owned());
        row.label = label.unwrap_or(&row.label).to_owned();
    }
}

fn suspicions(set: &TrainingSet) -> Vec<String> {
    // The failing check saves the training.
    let task = task(json!({ "gates": { "class_labels_min": 9_999 } }));
    run(&task, &LINEAR, set).unwrap().suspicions
}

#[test]
fn ordinary_senders_are_not_suspect() {
    let mut rotated = ending_with(MINUTE);
    send(&mut rotated.rows[3_000..], "next", None);
    let mut weekly =
        arriving(|row| if row % 2 == 0 { row * 10 * MINUTE } else { (row / 1_000 + 1) * 7 * DAY });
    weekly.rows.iter_mut().skip(1).step_by(2).for_each(|row| row.key = Some("bank".to_owned()));
    let sets = [
        ("steady", ending_with(MINUTE)),
        ("twice as fast", ending_with(MINUTE / 2)),
        ("all at once", arriving(|_| 0)),
        ("the first labels", arriving(|row| row.min(5) * DAY + row)),
        ("daily, the first cut", arriving(|row| (row + 3_250) / 3_500 * DAY + row)),
        ("hourly", arriving(|row| row / 400 * 60 * MINUTE + row)),
        ("an outage", arriving(|row| if row / 500 == 6 { 3_500 } else { row } * MINUTE)),
        ("a new key", rotated),
        ("weekly beside steady", weekly),
    ];
    for (name, set) in sets {
        assert_eq!(suspicions(&set), [""; 0], "{name}");
    }
}

#[test]
fn a_burst_names_its_key_and_its_start() {
    let mut set = ending_with(10);
    let found = suspicions(&set);
    assert!(found.len() == 1 && found[0].contains("sent 1000 labels within 1m"), "{found:?}");
    assert!(found[0].contains("quarantine --key shop --since 2026-01-03T02:00:00Z`"), "{found:?}");

    send(&mut set.rows[3_000..], "intruder", None);
    set.rows[3_000..].iter_mut().for_each(|row| row.source = Some("a'; rm\n".to_owned()));
    let found = suspicions(&set);
    assert!(found[0].contains("--key intruder --since 2026-01-03T02:00:00Z`"), "{found:?}");
    assert!(found.len() == 2 && found[1].contains("--source 'a?; rm?' --since"), "{found:?}");
}

#[test]
fn another_label_rate_makes_a_smaller_rise_suspect() {
    for (distance, key) in [(MINUTE / 5, "shop"), (MINUTE, "intruder")] {
        let mut set = ending_with(distance);
        send(&mut set.rows[3_000..], key, None);
        assert_eq!(suspicions(&set), [""; 0]);
        send(&mut set.rows[3_000..], key, Some("good"));
        let found = suspicions(&set);
        assert!(found.len() == 1 && found[0].contains("another label rate"), "{key}: {found:?}");
    }
}

#[test]
fn a_slow_flood_shows_in_a_longer_window() {
    assert_eq!(suspicions(&ending_with(MINUTE / 20)).len(), 1);
    let endless = arriving(|row| row.min(300) * 10 * MINUTE + (row - 300).max(0) * MINUTE / 2);
    assert_eq!(suspicions(&endless).len(), 1);
}

#[test]
fn a_release_trains_and_also_holds_for_the_next_job() {
    let (set, task) = (ending_with(10), recent_task(json!({})));
    let held = run(&task, &LINEAR, &set).unwrap();
    assert!(held.model.is_none() && held.report.gates.is_empty() && !held.suspicions.is_empty());
    let released = run(&Task { released: true, ..task.clone() }, &LINEAR, &set).unwrap();
    assert!(released.suspicions.is_empty() && has_note(&released, "An operator has accepted"));
    assert_eq!(run(&task, &released.model.unwrap(), &set).unwrap().suspicions, [""; 0]);
}

#[test]
fn a_rate_out_of_bounds_names_the_key_that_causes_it() {
    let task = recent_task(json!({ "labels": { "rate_min": 0.35, "rate_max": 0.5 } }));
    assert_eq!(run(&task, &LINEAR, &drift()).unwrap().suspicions, [""; 0]);
    for (label, side) in [("fraud", "above labels.rate_max"), ("good", "below labels.rate_min")] {
        let mut set = drift();
        set.rows[2_000..].chunks_mut(3).for_each(|rows| send(&mut rows[..1], "other", Some(label)));
        let found = run(&task, &LINEAR, &set).unwrap().suspicions;
        assert!(found.last().unwrap().contains(side), "{found:?}");
        assert!(found.last().unwrap().contains("--key other --since 2026-01-01T00:33:20Z"));
    }
}

#[test]
fn an_import_and_the_first_weekly_file_are_no_bursts() {
    let mut imported = ending_with(10);
    imported.rows.iter_mut().for_each(|row| row.context.is_imported = true);
    assert_eq!(suspicions(&imported), [""; 0]);

    let mut weekly = arriving(|row| if row < 3_000 { row } else { 4_000 } * 10 * MINUTE);
    for (row, number) in weekly.rows.iter_mut().zip(0..) {
        row.at = TimestampMs(START + number * 10 * MINUTE);
    }
    send(&mut weekly.rows[3_000..], "bank", None);
    assert_eq!(suspicions(&weekly), [""; 0]);
}

#[test]
fn a_burst_of_fraud_is_honest_if_its_payments_are_new_in_the_traffic() {
    let is_reported = |row: i64| row >= 3_000 && row % 4 == 0;
    for is_new in [true, false] {
        let mut set = arriving(|row| if is_reported(row) { 4_000 } else { row } * MINUTE);
        for row in set.rows[3_000..].iter_mut().step_by(4) {
            send(std::slice::from_mut(row), "bank", Some("fraud"));
            if is_new {
                row.cells[0] = ModelValue::Number(0.5);
            }
        }
        assert_eq!(suspicions(&set).is_empty(), is_new);
    }
}
