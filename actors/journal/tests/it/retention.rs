//! Tests of retention by size and by age. Whole segments are dropped, oldest first.

use std::sync::Arc;

use verdict_journal::{Journal, JournalHost, JournalRole, Policy, SearchQuery, Sensitive};

use super::support::{Bench, DAY_MS, RecordValues, all};

#[test]
fn size_is_limited_and_keys_of_dropped_records_are_freed() {
    let bench = Bench::with(|options| {
        options.segment_bytes = 8_192;
        options.bytes_max = 40_960;
    });
    let (journal, _) = bench.open();
    let mut ids = Vec::new();
    for number in 0..400 {
        let unit = format!("u{number}");
        let values = RecordValues {
            unit: Some(&unit),
            sensitive: Some(b"s"),
            open: &[7; 400],
            ..RecordValues::default()
        };
        ids.push(bench.append(&journal, values).0);
    }
    drop(journal);
    let (journal, report) = bench.open();
    assert_eq!(report.damage, []);
    let status = journal.status();
    assert!(status.bytes <= 40_960, "{status:?}");
    let found = all(&journal, &SearchQuery::default());
    assert!((40..100).contains(&found.len()), "{}", found.len());
    // The newest records remain, complete and with their keys.
    let newest: Vec<_> = ids.iter().rev().take(found.len()).copied().collect();
    assert_eq!(found.iter().map(|hit| hit.id).collect::<Vec<_>>(), newest);
    for id in newest {
        let record = journal.get(id).unwrap().unwrap();
        assert_eq!(record.sensitive, Sensitive::Plain(b"s".to_vec()));
    }
    assert_eq!(journal.get(ids[0]), Ok(None));
    assert!(status.units < 400, "{status:?}");
    let files = std::fs::read_dir(bench.path()).unwrap().count();
    assert!(files < 2 * 6 + 8, "{files} files");
}

#[test]
fn old_segments_are_dropped() {
    let bench = Bench::with(|options| {
        options.segment_bytes = 4_096;
        options.days_max = 30;
    });
    let (journal, _) = bench.open();
    for _ in 0..60 {
        bench.append(&journal, RecordValues { open: &[7; 400], ..RecordValues::default() });
    }
    drop(journal);
    bench.pass(31 * DAY_MS);

    // Nothing expires while the clock is in doubt.
    let now = bench.at();
    let clock = Arc::new(move || now);
    let may_expire = Arc::new(|| false);
    let host = JournalHost { node: 7, role: JournalRole::Own, clock, may_expire, archive: None };
    let (journal, _) = Journal::open_for(bench.path(), bench.options.clone(), host).unwrap();
    let policy = Policy { is_current: true, ..Policy::default() };
    journal.set_policy(policy.clone()).unwrap();
    journal.compact().unwrap();
    assert_eq!(all(&journal, &SearchQuery::default()).len(), 60);

    let (young, _) = bench.append(&journal, RecordValues::default());
    drop(journal);

    // Nor does anything expire before the node knows the holds.
    let (journal, _) = bench.open();
    assert_eq!(all(&journal, &SearchQuery::default()).len(), 61);

    journal.set_policy(policy).unwrap();
    journal.compact().unwrap();
    let left = all(&journal, &SearchQuery::default());
    assert_eq!(left.len(), 1);
    assert_eq!(left[0].id, young);
}
