//! The memory and the speed of a home with many units.
//!
//! `cargo bench -p verdict-rows --bench rows -- 10000000`
//!
//! Each unit has one exposure with an amount, and every second one has an outcome. The experiment has
//! two arms, two segments and five metrics. A result is the summary of all shards and its analysis.
//! The files go to the temporary folder, and the allocator is the node's.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark")]

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{from_value, json};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::settings::ExperimentsSettings;
use verdict_experiments::analysis::analyse;
use verdict_experiments::coverage::Coverage;
use verdict_experiments::design::Design;
use verdict_experiments::event::*;
use verdict_experiments::history::History;
use verdict_experiments::summary::{Selection, Summary};
use verdict_rows::RowStore;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const START_MS: i64 = 1_767_225_600_000;
/// The exposures take 14 days. Windows have 7, so half of the units wait for their maturity.
const SPAN_MS: u64 = 14 * 86_400_000;
const BATCH_UNITS: u64 = 1_000;
const BUSY_UNITS: u64 = 1_000;

fn design() -> Arc<Design> {
    let paid = json!({ "outcome": "paid" });
    let metrics = json!([
        { "metric": "converted", "type": "binary", "source": paid, "window": "7d" },
        { "metric": "revenue", "type": "sum", "source": paid, "window": "7d", "winsorize": 0.99,
          "covariate": { "field": "amount" } },
        { "metric": "wait", "type": "duration", "source": paid, "window": "7d" },
        { "metric": "share", "type": "ratio", "source": paid, "denominator": { "decision": "amount" } },
        { "metric": "latency", "type": "quantile", "quantile": 0.95, "source": { "decision": "latency" } },
    ]);
    let experiment = json!({
        "experiment": "bench", "state": "running", "started_at": "2026-01-01T00:00:00Z",
        "arms": [{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50 }],
        "slices": [{ "until": 100, "weights": [50, 50] }], "segments": { "new": true, "large": true },
        "metrics": ["converted", "revenue", "wait", "share", "latency"],
    });
    let (experiment, metrics) = (from_value(experiment).unwrap(), from_value(metrics).unwrap());
    Arc::new(Design { experiment, metrics, labels: [].into(), class_metrics: [].into() })
}

struct Bench {
    store: RowStore,
    design: Arc<Design>,
    run: u64,
    units: u64,
    now_ms: AtomicI64,
}

impl Bench {
    fn open(folder: &std::path::Path, units: u64, now_ms: i64) -> Self {
        let settings = ExperimentsSettings { rows_max: units * 2, ..Default::default() };
        let (store, design) = (RowStore::open(folder, &settings).unwrap(), design());
        store.set_designs(std::slice::from_ref(&design), &[]);
        Self { store, run: design.experiment.run_id(), design, units, now_ms: now_ms.into() }
    }

    fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    /// Returns a decision and its outcome.
    fn events(&self, number: u64, unit: u64) -> (Event, Event) {
        let unit = UnitId::new(&[1; 16], &unit.to_string());
        let bits = u128::from_le_bytes(unit.0);
        let spread = |shift: u32| (f64::from((bits >> shift) as u16) / 9_000.0).exp();
        let at_ms = START_MS + (number * SPAN_MS / self.units) as i64;
        let (id, draw) = ((at_ms as u128) << 80 | u128::from(number), (bits >> 8) as u32);
        let (arm, segments) = ((draw >> 31) as u8, number / 2 % 4);
        let position = (number % 100_000) as u32;
        let decision = EventKind::Decision(DecisionEvent {
            id,
            outcome: Some(Outcome::Approve),
            latency_us: (spread(48) * 20.0) as u32,
            degraded: false,
            fields: vec![(TextHash::new("amount"), spread(64))],
            exposures: vec![Exposed {
                run: self.run,
                arm,
                position,
                draw,
                forced: false,
                segments,
            }],
        });
        let outcome = EventKind::Outcome(OutcomeEvent {
            id: TextHash(number),
            name: TextHash::new("paid"),
            value: OutcomeValue::Number(spread(64) + spread(80)),
            decision: Some(id),
            received_ms: at_ms + 61_000,
            is_random: false,
        });
        (
            Event { unit, at_ms, kind: decision },
            Event { unit, at_ms: at_ms + 60_000, kind: outcome },
        )
    }

    /// Stores decisions among `units` units, and their outcomes. The time includes maintenance.
    fn load(&self, name: &str, numbers: Range<u64>, units: u64) {
        let (start, mut maintained, mut stored) = (Instant::now(), Instant::now(), 0);
        let mut slowest = Duration::ZERO;
        for first in numbers.clone().step_by(BATCH_UNITS as usize) {
            let batch = first..numbers.end.min(first + BATCH_UNITS);
            let (decisions, outcomes): (Vec<_>, Vec<_>) =
                batch.map(|number| self.events(number, number % units)).unzip();
            self.now_ms.store(decisions[0].at_ms, Ordering::Relaxed);
            for events in [decisions, outcomes.into_iter().step_by(2).collect()] {
                let start = Instant::now();
                stored += self.store.apply(&events).unwrap().stored;
                slowest = slowest.max(start.elapsed());
            }
            if maintained.elapsed() >= Duration::from_secs(1) {
                self.store.maintain(self.now_ms()).unwrap();
                maintained = Instant::now();
            }
        }
        self.store.maintain(self.now_ms()).unwrap();
        let rate = stored as f64 / start.elapsed().as_secs_f64();
        println!("{name}: {stored} events, {rate:.0} a second, slowest batch {slowest:.1?}");
    }

    fn result(&self) -> (Duration, Summary) {
        let start = Instant::now();
        let mut summary = Summary::default();
        for shard in 0..SHARDS {
            summary.merge(&self.store.summary(self.run, &[shard], self.now_ms()).unwrap()).unwrap();
        }
        let now = TimestampMs(self.now_ms());
        black_box(analyse(&self.design, &summary, &Coverage::default(), &History::default(), now));
        (start.elapsed(), summary)
    }

    fn print_size(&self) {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let kib = |name| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0_u64)
        };
        let usage = self.store.usage();
        for (name, bytes) in [
            ("resident", kib("VmRSS:") << 10),
            ("resident at most", kib("VmHWM:") << 10),
            ("estimated", usage.memory_bytes),
            ("on disk", usage.disk_bytes),
        ] {
            println!("{name}: {} MiB, {} bytes a unit", bytes >> 20, bytes / usage.rows);
        }
    }

    /// Reads results while a thread adds 10,000 units a second, and as many mature.
    fn read_while_rows_change(&self, numbers: Range<u64>) {
        let mut times = Vec::new();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for first in numbers.step_by(BATCH_UNITS as usize) {
                    let start = Instant::now();
                    let events = (first..first + BATCH_UNITS).map(|n| self.events(n, n));
                    let events: Vec<Event> = events.flat_map(<[Event; 2]>::from).collect();
                    self.store.apply(&events).unwrap();
                    self.now_ms.store(events[0].at_ms, Ordering::Relaxed);
                    std::thread::sleep(Duration::from_millis(100).saturating_sub(start.elapsed()));
                }
            });
            while times.is_empty() || !writer.is_finished() {
                // Without maintenance, the result itself lets the units of this second mature.
                std::thread::sleep(Duration::from_secs(1));
                times.push(self.result().0);
            }
        });
        print_times("result while rows change and mature", times);
    }
}

fn print_times(name: &str, mut times: Vec<Duration>) {
    times.sort();
    let (median, slowest) = (times[times.len() / 2], times[times.len() - 1]);
    println!("{name}: median {median:.1?}, slowest {slowest:.1?} of {}", times.len());
}

fn main() {
    let units = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(10_000_u64);
    let (folder, units) = (tempfile::tempdir().unwrap(), units.max(BUSY_UNITS));
    let bench = Bench::open(folder.path(), units, START_MS);
    bench.load("apply", 0..units, units);
    bench.print_size();
    assert_eq!(bench.result().1.units(Selection::default()), units);
    print_times("result at rest", (0..5).map(|_| bench.result().0).collect());
    let end = units + (units / 10).min(100_000);
    bench.read_while_rows_change(units..end);

    let (before, now_ms) = (bench.result().1, bench.now_ms());
    drop(bench);
    let start = Instant::now();
    let bench = Bench::open(folder.path(), units, now_ms);
    println!("restart: {:.1?}", start.elapsed());
    let (time, after) = bench.result();
    assert!(before == after);
    println!("first result after the restart: {time:.1?}");
    let start = Instant::now();
    black_box(bench.store.unit_of_decision(&[1]));
    println!("search for a decision: {:.1?}", start.elapsed());
    bench.load("apply to 1,000 busy units", end..end + units.min(1_000_000), BUSY_UNITS);
    println!("result after that: {:.1?}", bench.result().0);
}
