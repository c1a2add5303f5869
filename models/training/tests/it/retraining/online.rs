//! The online linear model: its formula, its checkpoints and its growing features.

use verdict_config::definition::LearningMethod::{Auto, Online, WarmStart};
use verdict_config::definition::MethodOptions;
use verdict_config::model::ModelValue;
use verdict_engines::{Model, NeuralError};
use verdict_stats::calibration::Calibration;
use verdict_training::{LabelledRows, Retrained, Retraining, retrain};

use super::support::*;

const STATE: &str = "online.safetensors";

fn learn(champion: &Model, train: &LabelledRows, calibration: &LabelledRows) -> Retrained {
    run(Retraining { champion, train, calibration, ..TREES.task(Online, DEFAULTS) })
}

/// Generates rows in which only the region varies. The second name makes the label 1 likely.
fn regions(count: usize, seed: u64, names: [&str; 2]) -> LabelledRows {
    let mut part = table(count, seed, "", |a, b| u32::from(a + b > 0.0));
    for row in &mut part.rows {
        let is_risky = matches!(row[0], ModelValue::Number(a) if a > 0.0);
        *row = vec![ModelValue::Missing, ModelValue::Missing, text(names[usize::from(is_risky)])];
    }
    part
}

#[test]
fn two_jobs_equal_one_pass_and_the_published_algorithm() {
    // The second job meets a category that sorts before the known ones.
    let parts = [(1, "south"), (2, "south"), (3, "east"), (4, "east")]
        .map(|(seed, risky)| regions(200, seed, ["north", risky]));
    let [a, b, c, d] = &parts;
    let first = learn(&TREES.champion, a, b);
    assert_note(&first, "no online checkpoint");
    let second = learn(&first.model, c, d);
    assert_eq!(second.notes, Vec::<String>::new());
    let state = second.model.to_files()[STATE].clone();
    assert!(learn(&TREES.champion, &join(&[a, b, c]), d).model.to_files()[STATE] == state);
    let overlapping = learn(&first.model, &join(&[b, c]), d);
    assert_note(&overlapping, "the first 200 training rows");
    assert!(overlapping.model.to_files()[STATE] == state);

    // Algorithm 1 of McMahan and others (2013), with the decay of `n`. The bias is the last weight.
    let names = ["north", "south", "east"].map(text);
    let rates = [1.0, 1.0, 1.0, 4.0].map(|speed| speed * 0.3 / 3f64.sqrt());
    let (mut z, mut n) = ([0.0f64; 4], [0.0f64; 4]);
    let weight = |z: f64, n: f64, rate: f64| {
        -z.signum() * (z.abs() - 1e-3).max(0.0) / ((1.0 + n.sqrt()) / rate + 0.1)
    };
    let predict = |z: &[f64; 4], n: &[f64; 4], region: usize| {
        let margin: f64 = [region, 3].iter().map(|at| weight(z[*at], n[*at], rates[*at])).sum();
        1.0 / (1.0 + (-margin).exp())
    };
    let all = join(&[a, b, c, d]);
    for (row, label) in all.rows.iter().zip(all.labels) {
        let region = names.iter().position(|name| *name == row[2]).unwrap();
        let gradient = predict(&z, &n, region) - f64::from(label);
        for at in [region, 3] {
            let next = 0.999 * n[at] + gradient * gradient;
            let sigma = (next.sqrt() - n[at].sqrt()) / rates[at];
            (z[at], n[at]) = (z[at] + gradient - sigma * weight(z[at], n[at], rates[at]), next);
        }
    }
    let model = second.model.with_calibration(Calibration::Identity);
    for (region, name) in names.into_iter().enumerate() {
        let output =
            model.predict(&[vec![ModelValue::Missing, ModelValue::Missing, name]]).unwrap();
        assert!((f64::from(output[0].scores[1]) - predict(&z, &n, region)).abs() < 1e-3);
    }
}

#[test]
fn an_interrupted_pass_continues_at_its_row() {
    let train = &table(2_000, 1, "north", AFTER);
    let task = Retraining { train, ..TREES.task(Online, DEFAULTS) };
    let mut host = StoppingHost { stop_at: Some(2), ..StoppingHost::default() };
    assert_eq!(retrain(&task, &mut host).unwrap_err(), NeuralError::Interrupted);
    host.stop_at = None;
    let mut whole = StoppingHost::default();
    let expected = retrain(&task, &mut whole).unwrap().model.to_files();
    assert!(retrain(&task, &mut host).unwrap().model.to_files() == expected);
    assert_eq!(host.steps, whole.steps);
}

#[test]
fn an_old_model_still_follows_a_drift_into_new_ranges() {
    let shifted = |count, seed, shift: f64, rule| {
        let mut part = table(count, seed, "north", rule);
        for cell in part.rows.iter_mut().flatten() {
            if let ModelValue::Number(number) = cell {
                *number += shift;
            }
        }
        part
    };
    let mut model =
        learn(&TREES.champion, &shifted(20_000, 1, 0.0, BEFORE), &shifted(50, 2, 0.0, BEFORE))
            .model;
    // Bins below and above the known range leave the known rule intact.
    let outside = join(&[&shifted(10, 3, -20.0, |_, _| 0), &shifted(10, 4, 20.0, |_, _| 1)]);
    model = learn(&model, &outside, &shifted(50, 5, 0.0, BEFORE)).model;
    assert!(error(&model, &shifted(300, 6, 0.0, BEFORE)) < 0.1);
    for (shift, seed) in [(0.0, 10), (50.0, 20)] {
        let [train, calibration, test] =
            [(3_000, 0), (200, 1), (300, 2)].map(|(n, at)| shifted(n, seed + at, shift, AFTER));
        model = learn(&model, &train, &calibration).model;
        assert!(error(&model, &test) < 0.2, "{shift}: {}", error(&model, &test));
    }
}

#[test]
fn a_linear_champion_continues_with_other_options_and_survives_a_corrupted_state() {
    let champion = &run(TREES.task(Online, DEFAULTS)).model;
    let (train, calibration) = (&table(20, 8, "north", AFTER), &table(20, 9, "north", AFTER));
    let slow = MethodOptions { learning_rate: Some(1e-4), ..MethodOptions::default() };
    let task = Retraining { champion, train, calibration, ..TREES.task(Auto, &slow) };
    let next = run(task);
    assert!(next.method == Online && error(&next.model, &TREES.test) < 0.25);
    assert_note(&run(Retraining { old_rows: 20, ..task }), "the first 20 training rows");
    assert_note(&run(Retraining { method: WarmStart, ..task }), "no checkpoint");
    let mut files = champion.to_files();
    files.get_mut(STATE).unwrap().truncate(100);
    let champion = &Model::from_files(&files).unwrap();
    assert_note(&run(Retraining { champion, ..task }), "corrupted");
}
