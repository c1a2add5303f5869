//! Challengers that must pass, and challengers that a gate must stop.

use serde_json::json;
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_engines::Model;
use verdict_learning::set::{SetRow, TrainingSet};
use verdict_stats::metrics::brier_binary;

use crate::payments::*;
use crate::stream::{Pace, adapt, failures, risks, run, task, training_set};

fn champions() -> [&'static Model; 3] {
    [&LINEAR, &MLP, &TREES]
}

#[test]
fn an_honest_drift_passes_with_and_without_old_rows() {
    for champion in champions() {
        for task in [recent_task(json!({})), task(json!({}))] {
            let learned = run(&task, champion, &drift()).unwrap();
            assert!(learned.model.is_some(), "{:?}: {:#?}", learned.method, learned.report);
            let has_old_rows = task.definition.data.recent_rows.is_some();
            assert_eq!(find(&learned, "forgetting").value.is_some(), has_old_rows);
        }
    }
}

#[test]
fn flipped_labels_win_against_the_champion_but_are_stopped() {
    for champion in champions() {
        for (world, from) in [(USUAL, 2_000), (USUAL, 0), (DRIFTED, 2_000)] {
            let mut set = payments(&[(2_000, USUAL), (2_000, world)]);
            flip(&mut set.rows[from..]);
            let learned = run(&recent_task(json!({})), champion, &set).unwrap();
            assert!(find(&learned, "champion").passed, "{:#?}", learned.report);
            assert!(failures(&learned).contains(&"inversion"), "{:#?}", learned.report);
            assert!(learned.model.is_none());
        }
    }
}

#[test]
fn forgetting_alone_stops_flipped_recent_labels() {
    let mut set = payments(&[(4_000, USUAL)]);
    flip(&mut set.rows[2_000..]);
    let task = recent_task(json!({ "method": "full", "gates": { "champion_auc_min": 0 } }));
    let learned = run(&task, &TREES, &set).unwrap();
    assert!(find(&learned, "inversion").passed && !find(&learned, "forgetting").passed);
}

#[test]
fn a_challenger_must_be_better_by_the_margin() {
    let unchanged = run(&recent_task(json!({})), &LINEAR, &payments(&[(4_000, USUAL)])).unwrap();
    assert!(failures(&unchanged).contains(&"champion"), "{:#?}", unchanged.report);
    let demanding = recent_task(json!({ "gates": { "gain_min": 0.3 } }));
    assert_eq!(failures(&run(&demanding, &LINEAR, &drift()).unwrap()), ["champion"]);
}

#[test]
fn a_champion_is_scored_on_the_mixed_windows_that_it_learnt() {
    let mut champion =
        crate::stream::first_champion(&dataset(&payments(&[(4_000, USUAL)]).rows), "linear");
    champion.manifest_mut().definitions.insert("amount".to_owned(), "mixed".to_owned());

    // The converted column has the same information, on another scale.
    let mut set = payments(&[(4_000, USUAL)]);
    set.manifest.definitions.insert("amount".to_owned(), "converted".to_owned());
    let copy = ModelColumn { name: "amount__mixed".to_owned(), kind: ColumnKind::Number };
    set.manifest.query.columns.push(copy);
    for row in &mut set.rows {
        let ModelValue::Number(amount) = row.cells[0] else { panic!("the amount comes first") };
        row.cells[0] = ModelValue::Number(amount / 100.0);
        row.cells.push(ModelValue::Number(amount));
    }

    let learned = run(&recent_task(json!({ "method": "full" })), &champion, &set).unwrap();
    assert!(failures(&learned).contains(&"champion"), "{:#?}", learned.report);
}

#[test]
fn limits_on_detection_and_money_stop_a_challenger() {
    let detection = json!({
        "k": 10, "amount": "amount", "precision_at_k_min": 0.5, "amount_missed_max": 1,
    });
    let gates = json!({ "detection": detection, "average_precision_gain_min": 0.9 });
    let learned = run(&recent_task(json!({ "gates": gates })), &LINEAR, &drift()).unwrap();
    assert_eq!(failures(&learned), ["average_precision", "detection:amount_missed"]);
    assert!(find(&learned, "detection:amount_caught").value > Some(0.0));
    let unknown = recent_task(json!({ "gates": { "detection": { "amount": "absent" } } }));
    assert!(run(&unknown, &LINEAR, &drift()).is_err());
}

#[test]
fn the_flows_money_counts_in_the_currency_of_the_contexts() {
    let task = recent_task(json!({ "gates": { "detection": { "amount": "amount" } } }));
    let caught = |foreign_rate: f64| {
        let mut set = drift();
        for (position, row) in set.rows.iter_mut().enumerate() {
            let ModelValue::Number(amount) = row.cells[0] else { panic!("the amount comes first") };
            let rate = if position.is_multiple_of(2) { 1.0 } else { foreign_rate };
            row.context.money = Some(amount * rate);
        }
        let learned = run(&task, &LINEAR, &set).unwrap();
        find(&learned, "detection:amount_caught").value.unwrap()
    };
    assert!(caught(0.01) < 0.8 * caught(1.0));
}

#[test]
fn average_precision_is_a_gate_by_default_only_for_a_rare_label() {
    let has_gate = |intercept: f64| {
        let set = payments(&[(8_000, [0.006, 0.05, 1.0, intercept])]);
        // Accepted labels keep a chance move of their rate from ending the job early.
        let mut task = task(json!({}));
        task.released = true;
        let gates = run(&task, &LINEAR, &set).unwrap().report.gates;
        assert!(gates.len() > 1, "{gates:?}");
        gates.iter().any(|gate| gate.name == "average_precision")
    };
    assert_eq!([-11.5, -6.5].map(has_gate), [true, false]);
}

#[test]
fn random_labels_lose_against_the_base_rate() {
    let set = payments(&[(2_000, USUAL), (2_000, [0.0; 4])]);
    let learned = run(&recent_task(json!({})), &TREES, &set).unwrap();
    assert!(find(&learned, "champion").passed, "{:#?}", learned.report);
    assert!(!find(&learned, "base_rate").passed, "{:#?}", learned.report);
}

#[test]
fn a_label_rate_that_moves_after_the_calibration_fails_it() {
    // The champion fits the test rows, and the challenger has learnt far more fraud.
    let set = payments(&[(1_700, [0.006, 0.05, 1.0, -4.0]), (300, USUAL)]);
    let learned = run(&task(json!({})), &LINEAR, &set).unwrap();
    assert!(failures(&learned).contains(&"calibration"), "{:#?}", learned.report);
}

/// Returns a drifted set in which each fifth row, of the region `north`, stays in the usual world.
fn regions() -> TrainingSet {
    let row = |number: usize| {
        let is_north = number.is_multiple_of(5);
        let mut row = payment(number, if is_north { &USUAL } else { &DRIFTED });
        row.cells.push(ModelValue::Text(if is_north { "north" } else { "south" }.to_owned()));
        row
    };
    let region = ModelColumn { name: "region".to_owned(), kind: ColumnKind::Category };
    training_set(&[columns(), vec![region]].concat(), (0..5_000).map(row).collect())
}

fn is_north(row: &SetRow) -> bool {
    row.decision.is_multiple_of(5)
}

#[test]
fn a_slice_stops_a_challenger_that_harms_one_group_and_hides_sensitive_values() {
    let (mut set, task) = (regions(), task(json!({ "gates": { "slices": ["region", "amount"] } })));
    let learned = run(&task, &LINEAR, &set).unwrap();
    assert_eq!(failures(&learned), ["slice:region"]);
    assert!(find(&learned, "slice:region").detail.contains("north"));
    assert!(find(&learned, "slice:amount").detail.contains("of 4 (quarter"));

    set.manifest.query.training.sensitive = vec!["region".to_owned()];
    let learned = run(&task, &LINEAR, &set).unwrap();
    assert_eq!(failures(&learned), ["slice:region"]);
    assert!(!serde_json::to_string(&learned.report).unwrap().contains("north"));
}

#[test]
fn the_gates_weigh_the_test_rows() {
    let mut set = regions();
    set.rows[4_250..].iter_mut().filter(|row| is_north(row)).for_each(|row| row.weight = 50.0);
    assert!(failures(&run(&task(json!({})), &LINEAR, &set).unwrap()).contains(&"champion"));
}

#[test]
fn a_gain_on_known_units_does_not_hide_a_loss_on_new_ones() {
    let mut set = regions();
    let returning = set.rows.iter_mut().filter(|row| !is_north(row));
    returning.for_each(|row| row.unit = Some(u128::MAX - row.decision % 100));
    let learned = run(&task(json!({})), &LINEAR, &set).unwrap();
    assert_eq!(failures(&learned), ["unseen"]);
    assert_eq!(find(&learned, "units").value, Some(0.8));
}

#[test]
fn the_same_inputs_give_the_same_bytes_with_their_origin() {
    let (task, set) = (recent_task(json!({})), drift());
    for champion in champions() {
        let [first, second] = [(); 2].map(|()| run(&task, champion, &set).unwrap());
        assert_eq!(first.report, second.report);
        let (first, second) = (first.model.unwrap(), second.model.unwrap());
        assert_eq!(first.to_files(), second.to_files());
        let manifest = first.manifest();
        assert_eq!((&*manifest.name, &*manifest.version), ("risk", "2"));
        assert_eq!(manifest.parent.as_ref(), Some(&task.parent));
        assert_eq!(manifest.training_data_sha256.as_ref(), Some(&set.manifest.content_hash));
    }
}

#[test]
fn on_a_stream_with_drift_the_adaptive_model_beats_the_static_one() {
    let stream = dataset(&payments(&[(2_000, USUAL), (4_000, DRIFTED)]).rows);
    let pace = Pace { warm_up: 1_000, batch: 500, rows_max: 4_000 };
    let adaptive = adapt((&stream, &pace), TREES.clone(), &recent_task(json!({})), |_| ());
    let truth: Vec<bool> = stream.labels[1_000..].iter().map(|label| *label == 1).collect();
    let fixed = risks(&TREES, &stream.rows[1_000..]);
    let [adaptive, fixed] = [adaptive, fixed].map(|risks| brier_binary(&risks, &truth).unwrap());
    assert!(adaptive < fixed - 0.03, "{adaptive} against {fixed}");
}
