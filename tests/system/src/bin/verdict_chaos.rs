//! Fault injection for clusters of real processes, checked by an oracle.
//!
//! `verdict-chaos --verdict PATH --minutes 5 --seed 7` starts three nodes of the program. Clients
//! send changes and decisions to all of them while nodes are killed, paused and disconnected. At
//! the end the program reports whether every invariant held. The same seed gives the same faults in
//! the same order.

#![allow(clippy::print_stdout, reason = "a program whose product is its output")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use serde_json::json;
use tokio::time::Instant;
use verdict_tests::chaos::episode::{self, Episode, EpisodeResult};
use verdict_tests::chaos::schedule::{Fault, episode_seed};
use verdict_tests::chaos::{history, oracle, regions, valkey};

#[derive(Parser)]
#[command(
    name = "verdict-chaos",
    about = "Faults against clusters of real processes, checked by an oracle"
)]
struct Arguments {
    /// The program under test.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["check", "list"])]
    verdict: Option<PathBuf>,
    /// Hours of faults, added to the minutes.
    #[arg(long, default_value_t = 0.0)]
    hours: f64,
    /// Minutes of faults; 5 by default.
    #[arg(long, default_value_t = 0.0)]
    minutes: f64,
    /// Seed of all choices. If absent, a random seed is used and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// Minutes per episode. At its end the episode is checked, and the next one starts a new
    /// cluster.
    #[arg(long, default_value_t = 5.0)]
    episode_minutes: f64,
    /// Runs six nodes in regions that are 75 ms apart, and checks windows across them.
    #[arg(long, value_name = "NAME", value_parser = [regions::TOPOLOGY.name])]
    topology: Option<String>,
    /// Also runs an experiment, learning jobs with their rollouts, and backtests.
    #[arg(long, conflicts_with = "topology")]
    automation: bool,
    /// Keeps windows in a Valkey cluster, and kills its servers. Needs `valkey-server` and `valkey-cli`.
    #[arg(long, conflicts_with_all = ["topology", "automation", "faults", "list"])]
    valkey: bool,
    /// Uses only these faults.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    faults: Vec<Fault>,
    /// Also runs faults of clocks. This needs a program with an adjustable clock, such as
    /// `verdict-under-test`.
    #[arg(long)]
    clocks: bool,
    /// Fails unless each of these invariants is violated. This checks builds with deliberate bugs.
    #[arg(long, value_delimiter = ',')]
    expect: Vec<u8>,
    /// Stores state and histories here; by default only after a violation.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Checks a stored history and runs nothing.
    #[arg(long, value_name = "FILE")]
    check: Option<PathBuf>,
    /// Lists the faults and runs nothing.
    #[arg(long)]
    list: bool,
    /// Prints one JSON object per episode instead of text.
    #[arg(long)]
    json: bool,
}

fn fault(name: &str) -> Result<Fault, String> {
    Fault::named(name).ok_or_else(|| "no such fault: --list names them".to_owned())
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.list {
        let kinds = Fault::of_topology(arguments.topology.is_some());
        kinds.iter().for_each(|fault| println!("{}", fault.name()));
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(file) = &arguments.check {
        let checks = oracle::check(&history::read(file)?);
        println!("{}", serde_json::to_string_pretty(&checks)?);
        return Ok(exit_code(checks.violations.is_empty()));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            ended = run(&arguments) => ended,
            // Dropping the run also drops its nodes.
            stopped = wait_for_stop_signal() => { stopped?; anyhow::bail!("signalled to stop") }
        }
    })
}

async fn wait_for_stop_signal() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminated.recv() => {}
        _ = interrupted.recv() => {}
    }
    Ok(())
}

const fn exit_code(good: bool) -> ExitCode {
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let seed = arguments.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
    let minutes = arguments.hours * 60.0 + arguments.minutes;
    let minutes = if minutes > 0.0 { minutes } else { 5.0 };
    let length = Duration::from_secs_f64(minutes * 60.0);
    let begun = Instant::now();
    let mut number = 0;
    loop {
        let left = length.saturating_sub(begun.elapsed());
        if number > 0 && left < Duration::from_secs(20) {
            return Ok(exit_code(arguments.expect.is_empty()));
        }
        let own = episode_seed(seed, number);
        let most = Duration::from_secs_f64(arguments.episode_minutes * 60.0);
        let temporary = tempfile::Builder::new().prefix("verdict-chaos-").tempdir()?;
        let folder = match &arguments.keep {
            Some(folder) => folder.join(format!("episode-{number}")),
            None => temporary.path().to_owned(),
        };
        let episode = Episode {
            program: arguments.verdict.clone().context("name the program: --verdict FILE")?,
            folder,
            seed: own,
            length: left.min(most),
            only: arguments.faults.clone(),
            clocks: arguments.clocks,
            in_regions: arguments.topology.is_some(),
            has_automation: arguments.automation,
        };
        print_line(
            arguments,
            &format!("episode {number}: --seed {own}, {:.0} s", episode.length.as_secs_f64()),
        );
        let report = |text| print_line(arguments, &format!("  {text}"));
        let outcome = if arguments.valkey {
            valkey::run(&episode, report).await?
        } else {
            episode.run(report).await?
        };
        print_result(arguments, &outcome, own)?;
        let found: Vec<u8> = outcome.checks.counts.keys().copied().collect();
        if !found.is_empty() {
            let _kept = temporary.keep();
            let history = outcome.history.display();
            print_line(arguments, &format!("state and history are kept: {history}"));
            let expected = !arguments.expect.is_empty()
                && arguments.expect.iter().all(|invariant| found.contains(invariant));
            return Ok(exit_code(expected));
        }
        number += 1;
    }
}

fn print_line(arguments: &Arguments, text: &str) {
    if !arguments.json {
        println!("{text}");
    }
}

fn print_result(arguments: &Arguments, outcome: &EpisodeResult, seed: u64) -> Result<()> {
    if arguments.json {
        println!("{}", serde_json::to_string(&episode::report(outcome, seed, &outcome.history))?);
        return Ok(());
    }
    println!("  longest of each fault, in ms:");
    println!("  {:<24} {:>5} {:>12} {:>18}", "fault", "times", "convergence", "without a change");
    for (name, row) in &outcome.faults {
        let (count, converged, silent) = (row.count, row.converged_ms_max, row.silence_ms_max);
        println!("  {name:<24} {count:>5} {converged:>12} {silent:>18}");
    }
    println!("  checked: {}", json!(outcome.checks.checked));
    if outcome.corrupted > 0 {
        println!("  bytes changed on links: {}", outcome.corrupted);
    }
    for violation in &outcome.checks.violations {
        println!("  INVARIANT {}: {}", violation.invariant, violation.what);
    }
    if outcome.checks.violations.is_empty() {
        println!("  every invariant held");
    } else {
        println!("  violations by invariant: {}", json!(outcome.checks.counts));
        let topology = arguments.topology.as_ref().map(|name| format!(" --topology {name}"));
        let topology = topology.or(arguments.automation.then(|| " --automation".to_owned()));
        let topology = topology.or(arguments.valkey.then(|| " --valkey".to_owned()));
        println!(
            "  again: verdict-chaos --verdict FILE --seed {seed}{}",
            topology.unwrap_or_default()
        );
    }
    Ok(())
}
