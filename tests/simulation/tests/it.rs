//! The runs of the simulation. `VERDICT_SEEDS=100..200` selects other seeds than the first four.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "a test panics and prints")]

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use verdict_simulation::{Bug, Check, Fault, Report, run};

/// One seed for each kind of fault.
const DEFAULT_SEEDS: Range<u64> = 0..4;
/// The seeds of the long run, which together meet every rare case.
const SWEEP_SEEDS: Range<u64> = 0..20;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("VERDICT_SEEDS") else { return DEFAULT_SEEDS };
    let bounds = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    let seeds = bounds.filter(|seeds| !seeds.is_empty());
    seeds.unwrap_or_else(|| panic!("VERDICT_SEEDS must be a range such as 7..8, got {text:?}"))
}

/// Runs seeds on all cores, and panics with every seed that fails.
fn run_all(seeds: &Range<u64>) -> Vec<(u64, Report)> {
    let next = AtomicU64::new(seeds.start);
    let take = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| seeds.contains(seed));
    let work = || std::iter::from_fn(take).map(|seed| (seed, run(seed, None))).collect::<Vec<_>>();
    let results: Vec<_> = std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let failures = results.iter().filter_map(|(seed, result)| {
        let (violation, faults) = (result.as_ref().err()?, Fault::of_seed(*seed));
        Some(format!("VERDICT_SEEDS={seed}..{} {faults:?}: {violation}\n", seed + 1))
    });
    let failures: String = failures.collect();
    assert!(failures.is_empty(), "\n{failures}");
    results.into_iter().map(|(seed, result)| (seed, result.unwrap())).collect()
}

fn print_spread(name: &str, times: impl Iterator<Item = Duration>) {
    let mut times: Vec<u128> = times.map(|time| time.as_millis()).collect();
    times.sort_unstable();
    if let Some(most) = times.last() {
        let (count, median, p99) =
            (times.len(), times[times.len() / 2], times[times.len() * 99 / 100]);
        println!("{name}: n {count}, p50 {median} ms, p99 {p99} ms, max {most} ms");
    }
}

#[test]
fn fifty_nodes_converge_and_fail_over() {
    let results = run_all(&seeds());
    let reports = || results.iter().map(|(_, report)| report);
    let sum = |figure: fn(&Report) -> u64| reports().map(figure).sum::<u64>();
    let seconds = sum(|it| it.duration.as_millis() as u64) / 1_000;
    println!("{seconds} s, {} decisions, {} batches", sum(|it| it.decisions), sum(|it| it.batches));
    println!(
        "bytes a decision and receiver: {}",
        sum(|it| it.content_bytes) / sum(|it| it.deliveries)
    );
    println!(
        "bytes of heartbeats a node and second: {}",
        sum(|it| it.heartbeat_bytes) / seconds / 50
    );
    print_spread("lag", reports().flat_map(|it| &it.lags_ms).map(|ms| Duration::from_millis(*ms)));
    print_spread("convergence", reports().map(|it| it.convergence));
    for (profile, is_wan) in [("lan", false), ("wan", true)] {
        let runs = || reports().filter(move |it| it.is_wan == is_wan);
        print_spread(&format!("failover, {profile}"), runs().flat_map(|it| it.failovers.clone()));
        print_spread(
            &format!("slow leader, {profile}"),
            runs().flat_map(|it| it.step_downs.clone()),
        );
    }
    let cases = [
        ("doubles", sum(|it| it.doubles)),
        ("partial decisions", sum(|it| it.partial)),
        ("pages of backlogs", sum(|it| it.pages)),
        ("repeated batches", sum(|it| it.repeats)),
        ("lost pre-votes", sum(|it| it.lost_pre_votes)),
    ];
    for (case, count) in cases {
        println!("{case}: {count}");
        assert!(count > 0 || seeds() != SWEEP_SEEDS, "no run has {case}");
    }

    let (seed, first) = &results[0];
    assert_eq!(run(*seed, None).as_ref(), Ok(first), "seed {seed} replays exactly");
    assert!(reports().skip(1).all(|other| other.digest != first.digest));
}

#[test]
fn a_batch_that_is_applied_twice_is_found() {
    let violation = run(0, Some(Bug::BatchAppliedTwice)).unwrap_err();
    assert_eq!(violation.check, Check::NoDoubleCount, "{violation}");
    assert_eq!(run(0, Some(Bug::BatchAppliedTwice)), Err(violation), "a failure replays too");
}
