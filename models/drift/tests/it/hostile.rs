//! Profiles come from model folders, and accumulators from peers. Neither may cause a panic.

use serde::Deserialize;
use serde_json::{Value as Json, json};
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelScores, ModelValue};
use verdict_drift::*;
use verdict_stats::random::SeededRandom;

use crate::behaviour::rows;
use crate::simulation::{columns, manifest};

/// Changes one random place.
fn corrupt(json: &mut Json, random: &mut SeededRandom) {
    match json {
        Json::Object(members) if !members.is_empty() => {
            // The choice goes by size, or most changes would hit the few members at the top.
            let drawn = [(); 2].map(|()| random.below(members.len()));
            let size =
                |at: &usize| members.values().nth(*at).map(|it| it.is_object() || it.is_array());
            let at = drawn.into_iter().max_by_key(size).unwrap();
            corrupt(members.values_mut().nth(at).unwrap(), random);
        }
        Json::Array(items) if !items.is_empty() => {
            match (random.below(12), random.below(items.len())) {
                (0, at) => items.truncate(at),
                (1, at) => items.push(items[at].clone()),
                (2, _) => items.fill(json!(0)),
                (_, at) => corrupt(&mut items[at], random),
            }
        }
        _ => {
            let values =
                json!([0, 1, 77, u64::MAX, 1_u64 << 39, f64::MAX, f64::MIN, 5e-324, null, "1"]);
            *json = values[random.below(10)].clone();
        }
    }
}

fn scores() -> ModelScores {
    ModelScores { scores: vec![0.3, 0.7], ood_distance: Some(f32::NAN), kernel: String::new() }
}

fn fill(reference: &Reference, rows: &[ModelRow]) -> Accumulator {
    let mut window = Accumulator::new(reference);
    for (at, row) in rows.iter().enumerate() {
        window.observe(reference, row, Some(&scores()));
        window.observe_label(reference, at % 3);
        window.observe_embedding(&[at as f32, 1.0]);
    }
    window
}

/// Checks that clients can read the report, which fails if a number is not finite.
fn check(report: DriftReport) {
    assert_eq!(DriftReport::deserialize(json!(report)).unwrap(), report);
    assert!(!html(&report, "").contains("NaN"));
}

#[test]
fn corrupted_profiles_and_counts_give_an_error_or_a_readable_report() {
    let (mut columns, mut rows) = (columns(), rows(1, 100));
    columns.push(ModelColumn { name: "note".into(), kind: ColumnKind::Text });
    rows.iter_mut()
        .zip(0..)
        .for_each(|(row, at)| row.push(ModelValue::Text(format!("a b{} {at}", at % 2))));
    let mut profile = Profile::of_rows(&columns, &rows);
    profile.set_outputs(&manifest(&columns, &profile), &[scores()]);
    profile.set_embeddings(&vec![vec![1.0, 2.0]; 30]);
    profile.labels.insert("no".into(), 100);
    let sound = manifest(&columns, &profile);
    let (mut random, mut reports) = (SeededRandom::new(1, 0), 0);
    let rounds = std::env::var("HOSTILE_ROUNDS").map_or(500, |rounds| rounds.parse().unwrap());
    for _ in 0..rounds {
        let mut manifest = sound.clone();
        corrupt(manifest.reference_profile.as_mut().unwrap(), &mut random);
        let reference = Reference::of_model(&manifest, None);
        let mut window = fill(&reference, &rows);
        let mut sent = json!(window);
        corrupt(&mut sent, &mut random);
        if let Ok(received) = Accumulator::deserialize(sent) {
            let _ = (
                received.freeze(&reference),
                received.clone().merge(&window),
                window.merge(&received),
            );
        }
        if let Ok(report) = compare(&reference, &window, &Thresholds::default()) {
            reports += u32::from(!report.features.is_empty());
            check(report);
        }
    }
    assert!((rounds / 10..rounds).contains(&reports), "{reports}");
}

#[test]
fn extreme_numbers_give_readable_reports_and_profiles() {
    let values = [f64::MAX, f64::MIN, 5e-324, 0.0, -0.0, 1.0, f64::NAN, f64::INFINITY];
    let (columns, mut random) = (&columns()[..2], SeededRandom::new(1, 0));
    for _ in 0..200 {
        let [before, now] = [(); 2].map(|()| {
            let count = [0, 1, 2, 5, 60][random.below(5)];
            let mut cell = || ModelValue::Number(values[random.below(8)]);
            Vec::from_iter((0..count).map(|_| vec![cell(), cell()]))
        });
        check(files::Comparison::new(columns, [&before, &now]).finish(&Thresholds::default()));
        let reference = crate::simulation::reference(columns, &before);
        assert_eq!(reference.source(), ReferenceSource::Model);
        check(compare(&reference, &fill(&reference, &now), &Thresholds::default()).unwrap());
    }
}
