//! Tests of calibration and abstention, against scikit-learn and against known distortions.

use verdict_stats::abstention::AbstentionCurve;
use verdict_stats::calibration::{Calibration, CalibrationMethod, softmax};
use verdict_stats::random::SeededRandom;

#[derive(serde::Deserialize)]
struct Reference {
    scores: Vec<f32>,
    truth: Vec<u32>,
    platt: [f64; 2],
    isotonic_levels: Vec<f64>,
    wilson_45_of_50: f64,
}

fn reference() -> Reference {
    serde_json::from_str(include_str!("../fixtures/calibration.json")).unwrap()
}

fn sigmoid(odds: f64) -> f64 {
    1.0 / (1.0 + (-odds).exp())
}

#[test]
fn fits_equal_those_of_scikit_learn() {
    let reference = reference();
    let scores: Vec<f32> =
        reference.scores.iter().flat_map(|score| [1.0 - score, *score]).collect();
    let fit = |method| Calibration::fit(method, &scores, 2, &reference.truth);
    let Calibration::Platt { slope, intercept } = fit(CalibrationMethod::Platt) else { panic!() };
    assert!((slope - reference.platt[0]).abs() + (intercept - reference.platt[1]).abs() < 1e-5);
    let Calibration::Isotonic { points } = fit(CalibrationMethod::Isotonic) else { panic!() };
    assert_eq!(points.len(), reference.isotonic_levels.len());
    for (point, level) in points.iter().zip(&reference.isotonic_levels) {
        assert!((sigmoid(point[1]) - level).abs() < 1e-9);
    }
}

#[test]
fn the_simplest_method_that_repairs_a_distortion_is_chosen() {
    let choose = |distort: fn(f64) -> f64| {
        let mut random = SeededRandom::new(1, 0);
        let (mut scores, mut truth) = (Vec::new(), Vec::new());
        for _ in 0..3_000 {
            let odds = 2.0 * random.normal();
            scores.extend([sigmoid(-odds) as f32, sigmoid(odds) as f32]);
            truth.push(u32::from(random.unit() < sigmoid(distort(odds))));
        }
        Calibration::choose(&scores, 2, &truth).method().as_str()
    };
    assert_eq!(choose(|odds| odds), "none");
    assert_eq!(choose(|odds| odds * 1e9), "none", "rows without errors give no evidence");
    assert_eq!(choose(|odds| odds / 3.0), "temperature");
    assert_eq!(choose(|odds| odds - 1.5), "platt");
    assert_eq!(choose(|odds| 1.5 * (odds - 1.0).signum()), "isotonic");
}

#[test]
fn a_map_of_many_labels_keeps_the_prediction_and_the_sum() {
    let mut random = SeededRandom::new(2, 0);
    let mut scores: Vec<f32> = (0..2_000).map(|_| 9.0 * random.normal() as f32).collect();
    scores.chunks_mut(4).for_each(|row| softmax(row, 1.0));
    scores.extend([0.0, 1.0, 0.0, 0.0]);
    let truth: Vec<u32> = (0..501).map(|_| random.below(5) as u32).collect();
    let highest = |row: &[f32]| (0..4).max_by(|left, right| row[*left].total_cmp(&row[*right]));
    for method in CalibrationMethod::ALL {
        assert_eq!(Calibration::fit(method, &[f32::NAN, 1.0], 2, &[0]), Calibration::Identity);
        let map = Calibration::fit(method, &scores, 4, &truth);
        assert_eq!(map.method(), method);
        for row in scores.chunks(4) {
            let mut mapped = row.to_vec();
            map.apply(&mut mapped);
            assert_eq!(highest(&mapped), highest(row));
            assert!((mapped.iter().sum::<f32>() - 1.0).abs() < 1e-5);
        }
    }
}

#[test]
fn a_threshold_is_the_lowest_for_which_the_rows_prove_the_accuracy() {
    let groups = [(0.6, false, 50), (0.99, true, 10), (0.8, true, 35), (0.8, false, 5)];
    let rows =
        groups.into_iter().flat_map(|(confidence, right, rows)| vec![(confidence, right); rows]);
    let (confidence, right): (Vec<f64>, Vec<bool>) = rows.unzip();
    let curve = AbstentionCurve::new(&confidence, &right);
    let point = curve.threshold_for(0.7).unwrap();
    assert_eq!((point.threshold, point.coverage, point.accuracy), (0.8, 0.5, 0.9));
    assert!((point.accuracy_low - reference().wilson_45_of_50).abs() < 1e-12);
    assert_eq!(curve.threshold_for(0.3).unwrap().coverage, 1.0);
    assert_eq!(curve.threshold_for(0.95), None);
    assert_eq!(curve.threshold_for(0.9), None, "45 of 50 may be luck");
    assert_eq!(curve.sample(10).len(), 3);
}

#[test]
fn a_small_sample_says_how_many_labels_are_missing() {
    let missing = |rows: usize, is_right: bool, accuracy: f64| {
        AbstentionCurve::new(&vec![0.9; rows], &vec![is_right; rows]).labels_missing(accuracy)
    };
    assert_eq!(missing(0, true, 0.9), Some(44));
    assert_eq!(missing(20, true, 0.9), Some(24));
    assert_eq!(missing(44, true, 0.9), Some(0));
    assert_eq!(missing(1_000, false, 0.9), None);
    assert_eq!(missing(1_000, true, 1.0), None);
}

#[test]
fn a_threshold_keeps_its_accuracy_on_new_rows() {
    let mut state = 1_u64;
    let mut uniform = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 32) as f64 / f64::from(u32::MAX)
    };

    let mut thresholds = Vec::new();
    for _ in 0..200 {
        // A row is right as often as its confidence says, so 0.8 is the lowest threshold for 90 %.
        let confidence: Vec<f64> = (0..1_000).map(|_| 0.5 + uniform() / 2.0).collect();
        let right: Vec<bool> = confidence.iter().map(|share| uniform() < *share).collect();
        let point = AbstentionCurve::new(&confidence, &right).threshold_for(0.9);
        thresholds.extend(point.map(|point| point.threshold));
    }

    let missed = thresholds.iter().filter(|threshold| **threshold < 0.8).count();
    assert!(missed <= 10 && thresholds.len() >= 140, "{missed} of {}", thresholds.len());
}
