//! False positives and power under 100 looks. It prints the tables of `docs/internals/figures.md`.
//!
//! `cargo bench -p verdict-stats --bench peeking -- RUNS`; the default is 1,000 runs. It fails if the
//! false positives of a valid test exceed alpha by more than three standard errors.

#![allow(clippy::print_stdout, reason = "a benchmark prints")]

#[path = "peeking/simulation.rs"]
mod simulation;

use simulation::{Rates, SCENARIOS, false_positives_max, simulate};
use verdict_stats::testing::Undefined;

fn main() -> Result<(), Undefined> {
    let runs = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(1_000);
    let (mut highest, mut margins) = (0.0_f64, Vec::new());
    for (title, has_effect) in [("False positives", false), ("Power", true)] {
        println!("### {title}, in percent of {runs} runs\n");
        println!(
            "| values | control + arm, each look | lift | fixed, last look | fixed, every look \
             | O'Brien-Fleming | Pocock | always valid | always valid, no guard |\n|---|{}",
            "--:|".repeat(8)
        );
        for scenario in &SCENARIOS {
            let lift = if has_effect { scenario.lift } else { 0.0 };
            let rates = simulate(scenario, lift, runs)?;
            if has_effect {
                margins.push((scenario.name, rates.non_inferior));
            } else {
                highest = highest.max(rates.highest_valid());
            }
            let Rates { fixed_once, fixed_peeking, obf, pocock, always_valid, unguarded, .. } =
                rates;
            let cells = [fixed_once, fixed_peeking, obf, pocock, always_valid, unguarded];
            let cells = cells.map(|rate| format!("{:.1}", 100.0 * rate)).join(" | ");
            let [control, arm] = scenario.step;
            println!("| {} | {control} + {arm} | {:.0} % | {cells} |", scenario.name, 100.0 * lift);
        }
        println!();
    }
    println!("### False proofs of non-inferiority, in percent of {runs} runs\n");
    println!("| values | fixed, one-sided at 2.5 % | always valid at 5 % |\n|---|--:|--:|");
    for (name, [fixed, always_valid]) in margins {
        println!("| {name} | {:.1} | {:.1} |", 100.0 * fixed, 100.0 * always_valid);
        highest = highest.max(fixed).max(always_valid);
    }
    assert!(highest <= false_positives_max(runs), "a valid test has the rate {highest}");
    Ok(())
}
