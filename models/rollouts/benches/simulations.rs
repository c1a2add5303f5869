//! Simulations of the controller. It prints the tables of `docs/internals/figures.md`, and fails if a target is missed.
//!
//! `scripts/simulate-rollouts [errors] [year] [auc] [quiet]`; the default is all of them.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark prints and panics")]

#[path = "simulations/cluster.rs"]
mod cluster;
#[path = "simulations/error_rate.rs"]
mod error_rate;
#[path = "simulations/quiet.rs"]
mod quiet;
#[path = "simulations/traffic.rs"]
mod traffic;

use serde_json::json;
use verdict_config::definition::RolloutPhase;

use error_rate::{THEORY, WALD_BOUND};
use traffic::{End, GOOD, Scenario};

fn main() {
    let parts: [(&str, fn()); _] = [
        ("errors", doubled_errors),
        ("year", good_years),
        ("auc", small_loss),
        ("quiet", quiet_months),
    ];
    let wanted: Vec<String> = std::env::args().skip(1).filter(|name| name != "--bench").collect();
    for name in &wanted {
        assert!(parts.iter().any(|part| part.0 == name), "no simulation is named {name}");
    }
    for (name, simulate) in parts {
        if wanted.is_empty() || wanted.iter().any(|wanted| wanted == name) {
            simulate();
            println!();
        }
    }
}

/// Formats the median and the 90th percentile.
fn spread(mut values: Vec<u32>) -> String {
    values.sort_unstable();
    let percentile = |percent: usize| values.get(values.len() * percent / 100).unwrap_or(&0);
    format!("{} / {}", percentile(50), percentile(90))
}

fn doubled_errors() {
    let numbers: Vec<u32> = (0..1_000).map(error_rate::sample_number).collect();
    let mean = f64::from(numbers.iter().sum::<u32>()) / 1e3;
    let within = numbers.iter().filter(|number| f64::from(**number) <= 1.5 * THEORY).count();
    println!(
        "| mean | median / p90 | theory | ratio | runs within 1.5 times | Wald's bound | ratio |"
    );
    println!("|---|---|---|---|---|---|---|");
    let (spread, ratio, to_bound) = (spread(numbers), mean / THEORY, mean / WALD_BOUND);
    println!(
        "| {mean:.0} | {spread} | {THEORY} | {ratio:.2} | {within} | {WALD_BOUND} | {to_bound:.2} |"
    );
    assert!(ratio <= 1.5);
}

fn good_years() {
    const RUNS: u64 = 3 * 365;
    let heavy = Scenario { has_heavy_units: true, ..GOOD };
    let segments = json!({"new": {"var": "new"}, "abroad": {"var": "abroad"}});
    println!(
        "| traffic | alpha | allowed | rolled back | completed | neither | minutes, median / p90 |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (name, scenario, alpha, segments) in [
        ("independent decisions", GOOD, 0.01, json!({})),
        ("rare errors, two segments", Scenario { error_rate: 2e-4, ..GOOD }, 0.01, segments),
        ("heavy units", heavy, 0.01, json!({})),
        ("heavy units", heavy, 0.2, json!({})),
    ] {
        let fields = json!({"alpha": alpha, "segments": segments, "watch_for": "20m"});
        let ends: Vec<End> = (0..RUNS).map(|seed| traffic::run(&fields, scenario, seed)).collect();
        let [withdrawn, completed] = [RolloutPhase::RolledBack, RolloutPhase::Completed]
            .map(|phase| ends.iter().filter(|end| end.phase == phase).count());
        let (allowed, neither) =
            ((alpha * RUNS as f64) as usize, ends.len() - withdrawn - completed);
        let minutes = spread(ends.iter().map(|end| end.minutes).collect());
        println!(
            "| {name} | {alpha} | {allowed} | {withdrawn} | {completed} | {neither} | {minutes} |"
        );
        assert!(withdrawn <= allowed);
    }
}

fn small_loss() {
    let steps = [1, 5, 25, 50].map(|share| json!({"share": share}));
    let guardrails = json!([{"measure": "error_rate"}, {"measure": "latency", "tolerance": 0.5},
        {"measure": "brier", "margin": 0.002}]);
    println!(
        "| rollout | in shadow | in canary | in the watch | not found | minutes, median / p90 |"
    );
    println!("|---|---|---|---|---|---|");
    for (name, fields) in [
        ("defaults", json!({})),
        ("no shadow step", json!({"steps": steps})),
        ("no shadow step, `margin: 0.002`", json!({"steps": steps, "guardrails": guardrails})),
    ] {
        let scenario = Scenario { challenger_auc: traffic::CHAMPION_AUC - 0.02, ..GOOD };
        let ends = (0..200).map(|seed| traffic::run(&fields, scenario, seed));
        let found: Vec<End> = ends.filter(|end| end.phase == RolloutPhase::RolledBack).collect();
        let [shadow, canary, watch] =
            [RolloutPhase::Shadow, RolloutPhase::Canary, RolloutPhase::Champion]
                .map(|phase| found.iter().filter(|end| end.during == phase).count());
        let minutes = spread(found.iter().map(|end| end.minutes).collect());
        println!("| {name} | {shadow} | {canary} | {watch} | {} | {minutes} |", 200 - found.len());
    }
}

fn quiet_months() {
    println!(
        "| inputs | months | controller acts | trigger fires | drift alarm | drift warning | ADWIN or HDDM-A |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (name, seeds, shift) in [("quiet", 200, 0.0), ("shifted by 1.5 deviations", 10, 1.5)] {
        let months: Vec<_> = (0..seeds).map(|seed| quiet::run(seed, 30, shift)).collect();
        let count =
            |event: fn(&quiet::Month) -> bool| months.iter().filter(|month| event(month)).count();
        let (acted, fired) =
            (count(|month| month.controller_acted), count(|month| month.trigger_fired));
        println!(
            "| {name} | {seeds} | {acted} | {fired} | {} | {} | {} |",
            count(|month| month.drift_alarmed),
            count(|month| month.drift_warned),
            count(|month| month.stream_detected)
        );
        assert_eq!((acted, fired), (0, if shift == 0.0 { 0 } else { months.len() }));
    }
}
