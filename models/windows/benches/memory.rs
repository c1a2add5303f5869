//! Resident memory of a store with a million series, under the node's allocator. Linux only.
//!
//! `cargo bench -p verdict-windows --bench memory` runs each case in a process of its own, so that no
//! case reuses the memory of another.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark prints and may panic")]

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{WindowMeasure, WindowSpan};
use verdict_windows::{Change, Event, EventValue, Request, Scope, StoreOptions, WindowStore};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: u64 = 1_000_000;
const NOW: TimestampMs = TimestampMs(1_800_000_000_000);

struct Case {
    name: &'static str,
    /// `None` for request ids without series.
    measure: Option<WindowMeasure>,
    /// Own buckets of each series.
    buckets: i64,
    is_shared: bool,
}

const fn case(name: &'static str, measure: WindowMeasure, buckets: i64, is_shared: bool) -> Case {
    Case { name, measure: Some(measure), buckets, is_shared }
}

const CASES: [Case; 9] = [
    case("count, 1 bucket, one node", WindowMeasure::Events, 1, false),
    case("count, 1 bucket, shared", WindowMeasure::Events, 1, true),
    case("count, 3 buckets, shared", WindowMeasure::Events, 3, true),
    case("sum, 1 bucket, shared", WindowMeasure::Amounts, 1, true),
    case("sum, 3 buckets, shared", WindowMeasure::Amounts, 3, true),
    case("distinct, 1 bucket, shared", WindowMeasure::Values, 1, true),
    case("last, 1 bucket, shared", WindowMeasure::Last, 1, true),
    case("stddev, 1 bucket, shared", WindowMeasure::Squares, 1, true),
    Case { name: "request ids", measure: None, buckets: 1, is_shared: true },
];

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<u64>().unwrap() * 1_024
}

fn measure(case: &Case) {
    let before = resident_bytes();
    let options =
        StoreOptions { series_max: 2_000_000, requests_max: 2_000_000, ..StoreOptions::default() };
    let (store, span) = (WindowStore::new(options, 1), WindowSpan::new(60_000).unwrap());
    store.set_shared(case.is_shared);
    for (bucket, key) in (0..case.buckets).flat_map(|at| (1..=KEYS).map(move |key| (at, key))) {
        let hash = siphasher::sip128::SipHasher13::new().hash(&key.to_le_bytes()).as_u128();
        let event = case.measure.map(|measure| Event {
            series: hash,
            span,
            measure,
            at: TimestampMs(NOW.0 + bucket * span.bucket_ms()),
            value: EventValue::of(measure, &Value::Int(1_999)),
            settled: None,
            in_valkey: false,
        });
        let request = event.is_none().then_some(Request { hash, decision: hash });
        store
            .record(&Change { scope: Scope::of_flow("f"), events: event.as_slice(), request }, NOW);
    }
    let bytes = resident_bytes() - before;
    let mut snapshot = Vec::new();
    store.begin_snapshot();
    store.finish_snapshot().unwrap().encode_into(&mut snapshot);
    println!("| {} | {} | {} |", case.name, bytes / KEYS, snapshot.len() as u64 / KEYS);
}

fn main() {
    if let Some(case) = CASES.iter().find(|case| std::env::args().any(|word| word == case.name)) {
        return measure(case);
    }
    println!("| a million of | resident MB | checkpoint MB |\n|---|---|---|");
    for case in &CASES {
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        assert!(command.arg(case.name).status().unwrap().success());
    }
}
