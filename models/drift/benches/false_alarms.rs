//! False alarms on traffic without drift. `SEEDS` is the number of references.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark prints, and panics")]

#[path = "false_alarms/simulation.rs"]
mod simulation;

const WINDOWS: u64 = 48;

fn main() {
    let default = if std::env::args().any(|argument| argument == "--bench") { 100 } else { 1 };
    let seeds = std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap());
    println!("| reference | window | windows | significant alone | drift | serious findings |");
    println!("|---|---|---|---|---|---|");
    for (n, m) in [(5_000, 50), (5_000, 500), (500, 500), (200, 1_000)] {
        let simulation::FalseAlarms { single, drifts, quality } =
            simulation::quiet([n, m], seeds, WINDOWS);
        println!("| {n} | {m} | {} | {single} | {drifts} | {quality} |", seeds * WINDOWS);
    }
}
