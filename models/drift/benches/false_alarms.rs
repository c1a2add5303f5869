//! The time between false alarms, against its setting. `SEEDS` is the number of references.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark prints, and panics")]

#[path = "false_alarms/simulation.rs"]
mod simulation;

const WINDOWS: u64 = 48;

fn main() {
    let default = if std::env::args().any(|argument| argument == "--bench") { 100 } else { 1 };
    let seeds = std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap());
    println!(
        "| reference | window | setting | windows | significant alone | warnings | allowed | drift | serious findings |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for (n, m, interval) in
        [(5_000, 50, 720), (5_000, 500, 100), (500, 500, 720), (200, 1_000, 720)]
    {
        let simulation::FalseAlarms { single, warnings, drifts, quality } =
            simulation::quiet([n, m], interval as f64, seeds, WINDOWS);
        let (all, allowed) = (seeds * WINDOWS, seeds * WINDOWS / interval);
        println!(
            "| {n} | {m} | {interval} | {all} | {single} | {warnings} | {allowed} | {drifts} | {quality} |"
        );
    }
}
