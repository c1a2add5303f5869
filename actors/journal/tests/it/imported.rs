//! Tests of imported decisions between live ones.

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_journal::{DecisionId, Journal, NewRecord, Policy, SearchQuery, request_hash};

use super::support::{Bench, DAY_MS, FLOW, RecordValues, START_MS, all};

const fn days_ago(days: i64) -> TimestampMs {
    TimestampMs(START_MS - days * DAY_MS)
}

/// Imports the payment of a day, unless the journal has it.
fn import(journal: &Journal, days: i64) -> Option<DecisionId> {
    let request = request_hash(FLOW, &format!("p{days}"));
    let id = journal.imported_decision_id(request, days_ago(days));

    let record = NewRecord {
        id,
        at: id.at(),
        flow: FLOW,
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: Some(journal.reserve_imported(request).unwrap()?),
        unit: Some("unit"),
        open: b"open",
        sensitive: Some(b"hidden"),
        window_events: &[],
    };
    journal.append(record).unwrap();
    Some(id)
}

#[test]
fn imported_decisions_are_found_by_their_own_time_and_retained_from_their_import() {
    let bench = Bench::new();
    let open = || {
        let (journal, report) = bench.open();
        assert_eq!(report.damage, []);
        journal.install_window_key([1; 32]).unwrap();
        let policy = Policy { is_current: true, ..Policy::default() };
        journal.set_policy(policy).unwrap();
        journal
    };

    let journal = open();
    let old = import(&journal, 400).unwrap();
    let (live, _) = bench.append(&journal, RecordValues::default());
    journal.compact().unwrap();
    let [recent, oldest] = [100, 500].map(|days| import(&journal, days).unwrap());

    let check = |journal: &Journal| {
        let search = |since: Option<i64>, until: Option<i64>| -> Vec<DecisionId> {
            let [since, until] = [since, until].map(|days| days.map(days_ago));
            let query = SearchQuery { since, until, limit: 1, ..SearchQuery::default() };
            all(journal, &query).iter().map(|hit| hit.id).collect()
        };
        assert_eq!(search(None, None), [live, recent, old, oldest]);
        assert_eq!(search(Some(450), Some(50)), [recent, old]);
        assert_eq!(search(None, Some(450)), [oldest]);

        for id in [live, recent, old, oldest] {
            let imported_at = journal.get(id).unwrap().unwrap().imported_at;
            assert_eq!(imported_at, (id != live).then_some(days_ago(0)));

            let place = journal.place_of(id).unwrap().unwrap();
            let page = journal.decisions_in(FLOW, &(place..place.after())).unwrap();
            assert_eq!(journal.is_imported(place, &page.rows[0].1), Ok(id != live));
        }

        assert_eq!([100, 400, 500].map(|days| import(journal, days)), [None; 3]);
    };
    check(&journal);

    drop(journal);
    let journal = open();
    bench.pass(89 * DAY_MS);
    journal.compact().unwrap();
    check(&journal);

    bench.pass(2 * DAY_MS);
    journal.compact().unwrap();
    assert_eq!(all(&journal, &SearchQuery::default()), []);
}
