//! Tests that summaries and chunks give the results of a scan of all rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_experiments::event::UnitId;
use verdict_journal::{Distinctions, Journal, Match, Policy, SearchQuery};

use super::support::{Bench, RecordValues, START_MS, all, last_file};

const UNIT_KEY: [u8; 16] = [3; 16];
const RECORDS: usize = 1_000;

pub fn nothing_apart() -> Distinctions<'static> {
    Distinctions {
        units: Vec::new(),
        decisions: BTreeSet::new(),
        reads_rules: false,
        is_same_time: &|_, _| true,
    }
}

/// Writes exposures of three hours, whose units the journal reads without a flow. Returns some ids.
fn fill(bench: &Bench, reasons: usize) -> (Journal, BTreeSet<u128>) {
    let (journal, _) = bench.open();
    journal.install_window_key([1; 32]).unwrap();
    let unit_key = Some(UNIT_KEY);
    let policy = Policy { unit_key, ..Policy::default() };
    journal.set_policy(policy).unwrap();
    let mut ids = Vec::new();
    for number in 0..RECORDS {
        let unit = format!("u{}", number % 300);
        let reason = format!("R{}", number % reasons);
        let values = RecordValues {
            flow: "flag:dark",
            outcome: Outcome::ALL[number % 3],
            reasons: &[&reason],
            test: number % 11 == 0,
            unit: Some(&unit),
            sensitive: Some(unit.as_bytes()),
            ..RecordValues::default()
        };
        ids.push(bench.append(&journal, values).0.0);
        bench.pass(10_000);
    }
    (journal, [ids[127], ids[128], ids[307], ids[RECORDS - 1]].into())
}

fn any() -> SearchQuery {
    SearchQuery { exposures: true, ..SearchQuery::default() }
}

/// Returns the counts by all that a caller tells apart, and the number of visits.
fn count(
    journal: &Journal,
    query: &SearchQuery,
    ids: &BTreeSet<u128>,
    interval_ms: i64,
) -> (BTreeMap<String, u64>, usize) {
    let apart = Distinctions {
        units: vec![UnitId::new(&UNIT_KEY, "u7")],
        decisions: ids.clone(),
        reads_rules: false,
        is_same_time: &|_, [first, last]| first / interval_ms == last / interval_ms,
    };
    let (mut counts, mut visits) = (BTreeMap::new(), 0);
    let mut visit = |found: &Match<'_>, count: u64| {
        let key = (found.at_ms / interval_ms, found.outcome, found.unit, ids.get(&found.id.0));
        *counts.entry(format!("{key:?}")).or_default() += count;
        visits += 1;
    };
    let limits = (u64::MAX, Instant::now() + Duration::from_secs(600));
    journal.scan(query, &apart, limits, &mut visit).unwrap();
    (counts, visits)
}

#[test]
fn compaction_changes_no_count_and_no_search() {
    let queries = [
        any(),
        SearchQuery { include_test: true, outcome: Some(Outcome::Approve), ..any() },
        SearchQuery { reason: Some("R1".to_owned()), ..any() },
        SearchQuery { unit: Some("u128".to_owned()), ..any() },
        SearchQuery { since: Some(TimestampMs(START_MS + 3_600_000)), ..any() },
        SearchQuery { until: Some(TimestampMs(START_MS + 3_590_000)), ..any() },
    ];
    // With many reasons, the groups have none.
    for reasons in [2, 200] {
        let bench = Bench::new();
        let (journal, ids) = fill(&bench, reasons);
        let results = |query| {
            let counts = [60_000, 3_600_000].map(|ms| count(&journal, query, &ids, ms).0);
            (counts, all(&journal, query))
        };
        let before = queries.each_ref().map(results);
        assert!(before.iter().all(|(_, hits)| !hits.is_empty()));
        journal.compact().unwrap();
        assert_eq!(queries.each_ref().map(results), before);
        let (_, visits) = count(&journal, &any(), &ids, 3_600_000);
        assert!(visits <= 30, "{visits}");
    }
}

#[test]
fn a_corrupted_chunk_fails_its_read_and_is_built_again() {
    let bench = Bench::new();
    let (journal, _) = fill(&bench, 2);
    let before = all(&journal, &any());
    journal.compact().unwrap();
    let path = last_file(bench.path(), "segment", ".vi");
    let mut index = std::fs::read(&path).unwrap();
    let in_last_chunks = index.len() - 1_000;
    index[in_last_chunks] ^= 0xff;
    std::fs::write(&path, index).unwrap();
    let error = journal.search(&any()).unwrap_err().to_string();
    assert!(error.contains(".vi is damaged") && error.contains("repeat the request"), "{error}");
    journal.compact().unwrap();
    assert_eq!(all(&journal, &any()), before);
}
