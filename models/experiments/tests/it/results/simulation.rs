//! Experiments without an effect, through checkpoints and results.
//!
//! `SIMULATED_EXPERIMENTS=1000` with `--nocapture` prints the figures of `docs/internals/figures.md`.
#![expect(clippy::print_stdout, reason = "the figures go into the documentation")]

use verdict_stats::random::SeededRandom;

use super::*;

fn experiments() -> u64 {
    std::env::var("SIMULATED_EXPERIMENTS").map_or(50, |count| count.parse().unwrap())
}

pub fn binomial(random: &mut SeededRandom, trials: u64, chance: f64) -> u64 {
    (0..trials).filter(|_| random.unit() < chance).count() as u64
}

/// Assigns units of one slice at random. Both arms have the same rate and the same covariate.
fn add_traffic(run: &mut Run, random: &mut SeededRandom, slice: usize, rate: f64) {
    let weights = &run.design.experiment.slices[slice].weights;
    let control = binomial(random, 200, f64::from(weights[0]) / f64::from(weights[0] + weights[1]));
    for (arm, units) in [(0, control), (1, 200 - control)] {
        let (key, high) = (cell(slice as u32, arm), binomial(random, units, 0.5));
        run.expose(key, units);
        for (x, units) in [(1.5, high), (0.5, units - high)] {
            let ones = binomial(random, units, rate * x);
            run.measure(key, 0, [1.0, x], ones);
            run.measure(key, 0, [0.0, x], units - ones);
        }
    }
}

/// Asserts the rates of false findings and false alarms. Returns the last result of each experiment.
fn simulate(
    name: &str,
    members: Json,
    looks: u32,
    step: impl Fn(&mut Run, &mut SeededRandom, u32),
) -> Vec<ExperimentResult> {
    let (mut counts, mut last) = ([0; 3], Vec::new());
    for seed in 0..experiments() {
        let (mut run, mut random) = (Run::new(members.clone()), SeededRandom::new(seed, 7));
        let mut seen = [false; 3];
        for look in 0..looks {
            step(&mut run, &mut random, look);
            run.checkpoint();
            let result = run.result();
            let action = result.recommendation.action;
            seen[0] |= matches!(action, Action::Ship | Action::KeepControl);
            seen[1] |= action == Action::Blocked;
            seen[2] |= result.metrics[0].comparisons[0].p_value.is_some_and(|plain| plain < 0.05);
        }
        (0..3).for_each(|kind| counts[kind] += u32::from(seen[kind]));
        last.push(run.result());
    }
    let ([decided, blocked, plain], all) = (counts.map(f64::from), experiments() as f64);
    println!(
        "{name}: of {all}, {decided} decided, {blocked} blocked, {plain} had a plain p < 0.05"
    );
    let limit = |rate: f64| all * rate + 3.0 * (all * rate * (1.0 - rate)).sqrt();
    assert!(decided <= limit(0.05) && blocked <= limit(0.002) && plain > decided);
    last
}

#[test]
fn a_hundred_looks_keep_alpha() {
    for (name, members) in [
        ("always valid", json!({})),
        ("group sequential", json!({ "analysis": { "units": 19_500 } })),
        (
            "fixed, CUPED",
            json!({ "metrics": ["cuped"], "analysis": { "method": "fixed", "units": 19_500 } }),
        ),
    ] {
        simulate(name, members, 100, |run, random, _| add_traffic(run, random, 0, 0.1));
    }
}

/// Runs 20 looks at a rate that rises from 5 % to 24 %. Returns the bias of the estimate and that
/// of plain means.
fn simulate_trend(name: &str, members: Json, open_slice: fn(&mut Run)) -> [f64; 2] {
    let results = simulate(name, members, 20, |run, random, look| {
        if look > 0 && look % 5 == 0 {
            open_slice(run);
        }
        for slice in 0..run.design.experiment.slices.len() {
            add_traffic(run, random, slice, 0.05 + 0.01 * f64::from(look));
        }
    });
    let (all, mut bias, mut variance, mut covered) = (results.len() as f64, [0.0; 2], 0.0, 0.0);
    for metric in results.iter().map(|result| &result.metrics[0]) {
        let mean = |arm: usize| metric.arms[arm].sums.sum / metric.arms[arm].sums.n as f64;
        let comparison = &metric.comparisons[0];
        bias[0] += comparison.estimate.unwrap() / all;
        bias[1] += (mean(1) - mean(0)) / all;
        variance += (comparison.standard_error.unwrap() / all).powi(2);
        covered += f64::from(comparison.ci.is_some_and(|[low, high]| low < 0.0 && 0.0 < high));
    }
    println!("{name}: bias {bias:.5?} ± {:.5}, {covered} intervals hold", variance.sqrt());
    assert!(bias[0].abs() < 3.0 * variance.sqrt());
    assert!(covered >= 0.95 * all - 3.0 * (all * 0.95 * 0.05).sqrt());
    bias
}

#[test]
fn a_trend_does_not_bias_slices_with_unlike_weights() {
    let [_, plain] = simulate_trend("ramp", json!({ "analysis": { "units": 10_000 } }), |run| {
        let slices = &mut run.design.experiment.slices;
        let slice = json!({ "until": 10 + 10 * slices.len(), "weights": [10, 90] });
        slices.push(serde_json::from_value(slice).unwrap());
    });
    assert!(plain > 0.015);
    let automatic = json!({ "every": "1h", "step": 10, "until": 100, "floor": 10 });
    simulate_trend("Thompson", json!({ "automatic": automatic }), |run| drop(run.open_slice()));
}
