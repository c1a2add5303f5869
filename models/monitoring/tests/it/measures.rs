//! Measures against scikit-learn and numpy (`scripts/fixtures/monitoring.py`), and the sampler.

use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use verdict_monitoring::{Amount, Label, Merge, Sample, Sampler, Scale, Statistics, Target};
use verdict_stats::random::SeededRandom;
use verdict_stats::ranking::{Mass, Ranking};

fn fixture() -> Json {
    serde_json::from_str(include_str!("measures.json")).unwrap()
}

fn read<T: DeserializeOwned>(json: &Json) -> T {
    T::deserialize(json).unwrap()
}

fn label(score: f64, actual: bool, weight: i64) -> Label {
    let target = Target::Binary { predicted: score > 0.5, actual };
    Label {
        weight,
        score: Some((Scale::Probability, score)),
        target,
        delay_ms: None,
        cost: Some(score),
        amount: None,
    }
}

fn statistics_of(rows: &[(f64, u8, u32)]) -> Statistics {
    let mut statistics = Statistics::default();
    for &(score, truth, weight) in rows {
        let label = label(score, truth == 1, weight.into());
        statistics.add_sample(&Sample { weight, score: label.score, ..Sample::default() });
        statistics.add_label(&label);
    }
    statistics
}

#[test]
fn binary_measures_equal_scikit_learn() {
    for case in fixture()["binary"].as_array().unwrap() {
        let measures = statistics_of(&read::<Vec<_>>(&case["rows"])).measures(1, &[]);
        for kind in ["realised", "estimated"] {
            let found = &json!(measures)[kind];
            for (name, expected) in case[kind].as_object().unwrap() {
                let tolerance = match (kind, name.as_str()) {
                    (_, "auc") => read::<f64>(&found["auc_error_max"]).min(1e-3),
                    ("estimated", "brier") => 1e-4,
                    (_, "brier") => 1e-6,
                    _ => 1e-9,
                };
                let error = (read::<f64>(&found[name]) - read::<f64>(expected)).abs();
                assert!(error <= tolerance, "{kind} {name}: {found} against {expected}");
            }
        }
        let (curve, expected) = (measures.labels.unwrap().calibration, &case["calibration"]);
        assert_eq!(curve.len(), expected.as_array().unwrap().len());
        for (bin, (score, observed)) in curve.iter().zip(read::<Vec<(f64, f64)>>(expected)) {
            assert!((bin.score - score).abs() + (bin.observed - observed).abs() < 1e-9, "{bin:?}");
        }
    }
}

#[test]
fn average_precision_is_within_its_stated_error() {
    for case in fixture()["binary"].as_array().unwrap() {
        let rows: Vec<(f64, u8, u32)> = read(&case["rows"]);
        let exact = rows.iter().map(|row| (row.0, Mass::row(row.1 == 1, row.2.into(), 0.0)));
        let exact = Ranking::new(exact).average_precision().unwrap();
        let found = statistics_of(&rows).measures(1, &[]).realised.unwrap();
        let error = (found.average_precision.unwrap() - exact).abs();
        assert!(error <= found.average_precision_error_max.unwrap() + 1e-12, "{found:?}");
    }
}

#[test]
fn amounts_merge_and_follow_corrections_and_are_no_classes() {
    let mut merged = Statistics::default();
    for (score, actual, weight, amount) in [
        (0.9, true, 5, 10.5),
        (0.8, false, 5, 3.0),
        (0.7, false, 1, -1.0),
        (0.1, true, 5, 20.0),
        (0.1, false, 90, 7.0),
    ] {
        let mut node = Statistics::default();
        node.add_label(&Label {
            amount: Some(Amount::new(amount, "EUR")),
            ..label(score, actual, weight)
        });
        merged.merge(&node);
    }
    merged.add_label(&Label { amount: Some(Amount::new(20.0, "EUR")), ..label(0.1, true, -1) });
    let labels = json!(merged.measures(1, &["no".into(), "yes".into()]).labels);
    let amounts = json!({ "labelled": 105, "caught": 52.5, "missed": 80.0, "false_alarms": 14.0 });
    assert_eq!(labels["amounts"], amounts);
    assert_eq!(labels["counts"], json!({ "negative": 96, "positive": 9 }));
    assert_eq!(labels["at_k"][0], json!({ "k": 10, "precision": 0.5, "recall": 5.0 / 9.0 }));
}

#[test]
fn no_sum_adds_the_currencies_of_two_nodes() {
    let missed = |currency: &str, weight: i64| Label {
        amount: Some(Amount::new(10.0, currency)),
        ..label(0.25, true, weight)
    };
    let money = |statistics: &Statistics| {
        let labels = statistics.measures(1, &[]).labels.unwrap();
        (labels.amounts.map(|amounts| amounts.missed), labels.cost)
    };

    let mut merged = Statistics::default();
    merged.add_label(&missed("EUR", 2));
    let mut other = Statistics::default();
    other.add_label(&missed("JPY", 1));
    merged.merge(&other);
    assert_eq!(money(&merged), (None, None));

    merged.add_label(&missed("JPY", -1));
    assert_eq!(money(&merged), (Some(20.0), Some(0.5)));
}

#[test]
fn measures_of_classes_equal_scikit_learn() {
    let (case, mut statistics) = (&fixture()["classes"], Statistics::default());
    for (predicted, actual) in read::<Vec<(usize, usize)>>(&case["rows"]) {
        let target = Target::Class { predicted, actual, squared_error: 0.0 };
        statistics.add_label(&Label {
            score: Some((Scale::Confidence, 0.9)),
            target,
            ..label(0.0, true, 1)
        });
    }
    let measures = statistics.measures(1, &[]);
    let (found, accuracy) = (measures.realised.unwrap(), read::<f64>(&case["accuracy"]));
    assert!((found.accuracy - accuracy).abs() < 1e-12);
    assert!((found.macro_f1.unwrap() - read::<f64>(&case["macro_f1"])).abs() < 1e-12);
    assert!((measures.labels.unwrap().ece.unwrap() - (0.9 - accuracy)).abs() < 1e-12);
    assert_eq!(found.auc, None);
}

#[test]
fn latencies_are_within_their_relative_error() {
    let mut statistics = Statistics::default();
    for latency_us in read::<Vec<Option<u64>>>(&fixture()["latencies"]) {
        statistics.add_sample(&Sample { weight: 3, latency_us, ..Sample::default() });
    }
    let found = statistics.measures(1, &[]).latency_us.unwrap();
    let expected: [f64; 4] = read(&fixture()["quantiles"]);
    for (found, expected) in [found.p50, found.p90, found.p99, found.max].into_iter().zip(expected)
    {
        assert!((found / expected - 1.0).abs() < 0.045, "{found} against {expected}");
    }
}

#[test]
fn merges_and_corrections_change_no_digit() {
    let rows: Vec<_> = read(&fixture()["binary"][1]["rows"]);
    let mut merged = Statistics::default();
    rows.chunks(77).rev().for_each(|part| merged.merge(&statistics_of(part)));
    assert_eq!(merged, statistics_of(&rows));
    merged.add_label(&label(0.987, false, 5));
    merged.add_label(&label(0.987, false, -5));
    assert_eq!(merged.measures(1, &[]), statistics_of(&rows).measures(1, &[]));
}

#[test]
fn forged_sums_cause_no_panic() {
    let mut statistics =
        statistics_of(&[(f64::NAN, 0, 1), (-1.0, 1, u32::MAX), (f64::INFINITY, 1, 1)]);
    statistics.add_label(&label(0.5, true, i64::MIN));
    for _ in 0..70 {
        statistics.merge(&statistics.clone());
    }
    assert_eq!(statistics.measures(i64::MIN, &[]).sampled, u64::MAX);
}

#[test]
fn the_sample_is_whole_at_low_traffic_and_bounded_and_unbiased_at_high_traffic() {
    let mut random = SeededRandom::new(1, 0);
    let seconds = [20, 300, 5_000, 5_000, 500, 20_000, 10, 10];
    let mut estimates = [0; 8];
    for _ in 0..200 {
        let mut sampler = Sampler::new(20);
        for (second, offered) in seconds.into_iter().enumerate() {
            let weights: Vec<u32> =
                (0..offered).filter_map(|_| sampler.draw(1, random.bits())).collect();
            match second {
                0 | 1 | 7 => assert_eq!(weights, vec![1; offered]),
                _ => assert!(weights.len() < 200, "{} in second {second}", weights.len()),
            }
            estimates[second] += weights.iter().sum::<u32>();
            sampler.renew(20);
        }
    }
    for (estimate, offered) in estimates.into_iter().zip(seconds).filter(|pair| pair.1 > 1_000) {
        assert!((f64::from(estimate) / 200.0 / offered as f64 - 1.0).abs() < 0.07, "{estimates:?}");
    }
}
