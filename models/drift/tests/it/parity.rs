//! Every value of `drift_parity.json`, and further ones from scipy and river.

use std::f64::consts::{LN_2, TAU};

use serde_json::{Value as Json, json};
use verdict_drift::Distribution;
use verdict_drift::measures::*;
use verdict_drift::stream::{Detector, Method, Tuning};
use verdict_stats::testing::{Correction, Sample, mann_whitney, sample_ratio};

fn parity() -> Json {
    let path = verdict_test_support::test_data("drift_parity.json");
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn oracles() -> Json {
    serde_json::from_str(include_str!("../fixtures/oracles.json")).unwrap()
}

fn list<T: serde::de::DeserializeOwned>(json: &Json) -> Vec<T> {
    serde_json::from_value(json.clone()).unwrap()
}

/// Lists each of their values that ours lack or miss by more than 1e-9 relative.
fn differences(path: &str, ours: &Json, theirs: &Json) -> Vec<String> {
    match (theirs, ours.as_f64().zip(theirs.as_f64())) {
        (Json::Object(members), _) => members
            .iter()
            .flat_map(|(key, it)| differences(&format!("{path}.{key}"), &ours[key], it))
            .collect(),
        (Json::Array(items), _) if ours.as_array().map(Vec::len) == Some(items.len()) => {
            items.iter().enumerate().flat_map(|(at, it)| differences(path, &ours[at], it)).collect()
        }
        (_, Some((a, b))) if (a - b).abs() <= 1e-9 * b.abs() + 1e-290 => Vec::new(),
        _ if ours == theirs => Vec::new(),
        _ => vec![format!("{path}: {ours} is not {theirs}")],
    }
}

#[track_caller]
fn check(ours: impl Into<Json>, theirs: &Json) {
    let found = differences("", &ours.into(), theirs);
    assert!(found.is_empty(), "{found:#?}");
}

fn uniform(mut state: u64, count: usize) -> impl Iterator<Item = f64> {
    (0..count).map(move |_| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 11) as f64 / 2_f64.powi(53)
    })
}

fn normal(seed: u64, count: usize, mean: f64, deviation: f64) -> Vec<f64> {
    let draw =
        |u: &[f64]| mean + deviation * (-2.0 * (1.0 - u[0]).ln()).sqrt() * (TAU * u[1]).cos();
    Vec::from_iter(uniform(seed, 2 * count)).chunks(2).map(draw).collect()
}

fn bernoulli(seed: u64, count: usize, rate: impl Fn(usize) -> f64) -> Vec<f64> {
    uniform(seed, count).enumerate().map(|(at, u)| f64::from(u < rate(at))).collect()
}

/// Our measures over the bins of evidently: Sturges' rule, or single values of a small reference.
fn evidently(samples: [&Distribution; 2], ks_p: f64) -> Json {
    let all = samples.iter().flat_map(|sample| sample.steps().map(|step| step.0)).collect();
    let distinct = Vec::from_iter(Distribution::of_values(all).unwrap().steps().map(|it| it.0));
    let sturges = |count: u64| {
        let bins = ((count as f64).log2() + 1.0).ceil();
        let width = (distinct[distinct.len() - 1] - distinct[0]) / bins;
        Vec::from_iter((0..=bins as u32).map(|at| distinct[0] + f64::from(at) * width))
    };
    let count = |edges: &[f64]| samples.map(|sample| sample.histogram(&edges[1..edges.len() - 1]));
    let bins = sturges(samples[0].count() + samples[1].count());
    let [p, q] = match samples[0].steps().count() {
        ..=20 => samples.map(|sample| sample.histogram(&distinct[1..])),
        _ => count(&bins),
    };
    // evidently fills an empty bin with less than 1e-4 if another share is that small.
    let filled = [&p, &q].map(|counts| {
        let least = *counts.iter().filter(|count| **count > 0).min().unwrap();
        let fill = if least * 10_000 <= counts.iter().sum() { least } else { 0 };
        Vec::from_iter(counts.iter().map(|count| (count * 1_000_000).max(fill)))
    });
    let coarse = count(&sturges(distinct.len() as u64));
    json!({
        "psi": population_stability_index(&filled[0], &filled[1]),
        "kl_div": kullback_leibler(&filled[0], &filled[1]),
        "jensenshannon": jensen_shannon(&p, &q).map(f64::sqrt),
        "wasserstein_norm": wasserstein(samples[0], samples[1], samples[0].deviation()),
        "hellinger": hellinger(&coarse[0], &coarse[1]), "ks_p": ks_p, "bins": bins,
    })
}

/// Our measures over the given bins of NannyML, with one more bin for both sides outside them.
fn nannyml(samples: [&Distribution; 2], given: &Json) -> Json {
    let mut edges: Vec<f64> = list(given);
    edges[0] -= 1e-12;
    *edges.last_mut().unwrap() += 1e-12;
    let [p, q] = samples.map(|sample| {
        let mut counts = sample.histogram(&edges);
        counts[0] += counts.pop().unwrap();
        counts
    });
    let js = (jensen_shannon(&p, &q).unwrap() / LN_2).sqrt();
    json!({ "js": js, "hellinger": hellinger(&p, &q), "doane_edges": given })
}

fn measure(values: [Vec<f64>; 2], case: &Json) -> Json {
    let [a, b] = values.clone().map(|values| Distribution::of_values(values).unwrap());
    let [first, second] = values.map(|values| Sample::new(values).unwrap());
    let ranks = mann_whitney(&second, &first, 0.05).unwrap().test.unwrap();
    let (ks, root) = (KsDistance::new(&a, &b), effective_size(a.count(), b.count()).sqrt());
    let (exact, asymptotic) = (ks.exact_p_value(), ks.asymptotic_p_value());
    let automatic = if a.count() <= 10_000 { exact } else { asymptotic };
    let sign = if ks.is_increase { 1 } else { -1 };
    let test = |p: f64| json!({ "D": ks.statistic, "p": p, "loc": ks.location, "sign": sign });
    let (p, q) = (a.deciles().counts, b.histogram(&a.deciles().edges));
    let (nats, cramer) = (jensen_shannon(&p, &q).unwrap(), cramer_von_mises(&a, &b).unwrap());
    json!({
        "name": case["name"], "n": a.count(), "m": b.count(),
        "ks_exact": test(exact), "ks_asymp": test(asymptotic), "ks_auto": test(automatic),
        "p_smirnov_limit": kolmogorov_tail(root * ks.statistic), "p_kstwo_round_en": asymptotic,
        "p_numerical_recipes": kolmogorov_tail((root + 0.12 + 0.11 / root) * ks.statistic),
        "wasserstein": wasserstein(&a, &b, 1.0), "energy": energy(&a, &b),
        "mannwhitney": [ranks.statistic, ranks.p_value], "cvm": [cramer.statistic, cramer.p_value],
        "psi_ref_deciles_eps1e-4": population_stability_index(&p, &q),
        "psi_ref_decile_counts": [p, q], "jsd_nat_deciles": nats,
        "js_dist_base2_deciles": (nats / LN_2).sqrt(), "js_dist_nat_deciles": nats.sqrt(),
        "hellinger_deciles": hellinger(&p, &q), "evidently": evidently([&a, &b], automatic),
        "nannyml": nannyml([&a, &b], &case["nannyml"]["doane_edges"]),
    })
}

#[test]
#[ignore = "needs drift_parity.json in VERDICT_TESTDATA"]
fn numbers_equal_the_parity_file() {
    let parity = parity();
    let round = |values: Vec<f64>| values.iter().map(|it| (it * 10.0).round() / 10.0).collect();
    let samples = [
        [normal(1, 1_000, 0.0, 1.0), normal(2, 1_000, 0.0, 1.0)],
        [normal(1, 1_000, 0.0, 1.0), normal(3, 1_000, 0.2, 1.0)],
        [normal(4, 500, 0.0, 1.0), normal(5, 800, 0.0, 1.5)],
        [normal(6, 12, 0.0, 1.0), normal(7, 9, 1.0, 1.0)],
        [normal(8, 300, 0.0, 1.0), normal(9, 400, 0.1, 1.0)].map(round),
        [normal(10, 20_000, 0.0, 1.0), normal(11, 20_000, 0.02, 1.0)],
    ];
    let cases = samples.into_iter().enumerate().map(|(at, it)| measure(it, &parity["cases"][at]));
    check(Vec::from_iter(cases), &parity["cases"]);
}

#[test]
#[ignore = "needs drift_parity.json in VERDICT_TESTDATA"]
fn categories_and_corrections_equal_the_parity_file() {
    let parity = parity();
    let theirs = &parity["categorical"];
    let (p, q): (Vec<u64>, Vec<u64>) = (list(&theirs["ref"]), list(&theirs["cur"]));
    let (chi, g, nats) =
        (chi_square(&p, &q).unwrap(), g_test(&p, &q), jensen_shannon(&p, &q).unwrap());
    let fit = sample_ratio(&q, &list(&theirs["ref"])).unwrap();
    let ours = json!({
        "ref": p, "cur": q, "chi2_contingency": [chi.statistic, chi.p_value, p.len() - 1],
        "chisquare_gof": [fit.statistic, fit.p_value], "psi": population_stability_index(&p, &q),
        "kl_ref_cur_nat": kullback_leibler(&p, &q), "js_dist_base2": (nats / LN_2).sqrt(),
        "js_dist_nat": nats.sqrt(), "jsd_base2": nats / LN_2, "linf": l_infinity(&p, &q),
        "tvd": total_variation(&p, &q), "hellinger": hellinger(&p, &q),
        "gtest": [g.statistic, g.p_value],
    });
    check(ours, theirs);
    let p: Vec<f64> = list(&parity["multiple_testing"]["p"]);
    let ours = json!({
        "p": p, "BH_adjusted": Correction::Bh.adjust(&p).unwrap(),
        "BY_adjusted": Correction::By.adjust(&p).unwrap(),
        "bonferroni_threshold_0.05": Correction::Bonferroni.interval_alpha(0.05, p.len()),
    });
    check(ours, &parity["multiple_testing"]);
}

fn detections(method: Method, tuning: Tuning, values: &[f64]) -> Vec<usize> {
    let mut detector = Detector::tuned(method, tuning).unwrap();
    (0..values.len()).filter(|at| detector.update(values[*at])).collect()
}

#[test]
#[ignore = "needs drift_parity.json in VERDICT_TESTDATA"]
fn detectors_equal_the_parity_file() {
    let parity = parity();
    let (theirs, plain) = (&parity["streaming"], Tuning::default());
    let strict = Tuning { alpha: Some(1e-4), ..plain };
    let run = |key: &str, values: &[f64]| match key {
        "ph" => detections(Method::PageHinkley, plain, values),
        "ph_thr20_delta.05" => detections(
            Method::PageHinkley,
            Tuning { threshold: Some(20.0), tolerance: Some(0.05), ..plain },
            values,
        ),
        "kswin_alpha1e-4_seed42" => detections(Method::Kswin, strict, values),
        "kswin_1e-4" => detections(Method::Kswin, Tuning { seed: Some(1), ..strict }, values),
        "kswin_default(alpha.005)" => {
            detections(Method::Kswin, Tuning { seed: Some(1), ..plain }, values)
        }
        _ => detections(
            Method::ALL.iter().find(|it| key.starts_with(it.0)).unwrap().1,
            plain,
            values,
        ),
    };
    let streams = [
        list(&theirs["river_doc_stream_python_random_12345"]["values"]),
        bernoulli(77, 4_000, |at| if at < 2_000 { 0.1 } else { 0.3 }),
        bernoulli(78, 100_000, |_| 0.1),
        normal(79, 20_000, 0.0, 1.0),
        [normal(80, 2_000, 0.0, 1.0), normal(81, 2_000, 0.5, 1.0)].concat(),
    ];
    let mut ours = json!({});
    for ((name, results), values) in theirs.as_object().unwrap().iter().zip(streams) {
        for (key, expected) in results.as_object().unwrap() {
            ours[name][key] = match expected {
                _ if key.starts_with("values") => expected.clone(),
                Json::Number(_) => run(key, &values).len().into(),
                _ => run(key, &values).into(),
            };
        }
    }
    check(ours, theirs);
}

#[test]
fn detectors_equal_river_through_many_changes() {
    let stream = |seed| {
        let values = bernoulli(seed, 7_000, |at| [0.1, 0.3, 0.15, 0.7, 0.5][at / 700 % 5]);
        Json::from_iter(Method::ALL.map(|(name, method)| {
            let values = if method == Method::Kswin { &values[..2_500] } else { &values };
            (name, detections(method, Tuning::default(), values))
        }))
    };
    check(Vec::from_iter((0..4).map(stream)), &oracles()["streams"]);
}

#[test]
fn ks_equals_scipy_on_both_sides_of_1000_rows() {
    let test = |(n, m, shift, _): (usize, usize, f64, f64)| {
        let a = Distribution::of_values(uniform(n as u64, n).collect()).unwrap();
        let b = Distribution::of_values(uniform(m as u64 + 1, m).map(|u| u + shift).collect());
        json!([n, m, shift, KsDistance::new(&a, &b.unwrap()).test().p_value])
    };
    check(Vec::from_iter(list(&oracles()["ks"]).into_iter().map(test)), &oracles()["ks"]);
}
