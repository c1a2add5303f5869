//! Tests of invariants 20 to 26 and 36: a history that holds them, and a forgery against each check.

use serde_json::{Value as Json, json};

use super::windows::Kill;
use super::{CheckResult, check};
use crate::chaos::backups::{Backup, Verified};
use crate::chaos::cases::{Followed, RESOLUTION, Stream};
use crate::chaos::history::{Naming, Record};
use crate::chaos::records::{self, ERASABLE, Kept, Sequel, Sought, Visit};
use crate::chaos::windows::{self, Charge, Sum};

const SECOND: u64 = 1_000_000;

/// The parts of a history. Node 1 has the resolved case 7, and node 2 had an erased unit.
struct History {
    events: Vec<Record>,
    charges: [Charge; 2],
    kept: Kept,
    restored: Kept,
    verified: Verified,
}

fn visit(node: u64, id: &str, mark: &str, sequel: Sequel) -> Visit {
    Visit {
        node,
        input: records::input(mark, node, true),
        decision: json!({ "decision_id": id, "outcome": "review" }),
        end_us: SECOND,
        sequel,
        acknowledged_us: Some(2 * SECOND),
    }
}

fn stream(name: &str, items: &[&str]) -> (String, Stream) {
    let items = items.iter().map(|item| (*item).to_owned()).collect();
    (name.to_owned(), Stream { items, gap_us: None })
}

fn charge(position: u8, value: u64) -> Charge {
    let begin_us = u64::from(position + 1) * SECOND;
    let sum = Some(Sum { value, lag_ms: 50, is_marked: false });
    Charge { card: 1, position, node: 1, begin_us, end_us: begin_us + 1, sum }
}

impl History {
    fn new() -> Self {
        let reviewed = visit(1, "a", "kept", Sequel::Outcome);
        let erased = visit(2, "b", ERASABLE, Sequel::Erasure);
        let case = json!({ "id": 7, "state": "resolved", "decisions": ["a"],
            "reviews": [{ "list": { "name": "fraudsters" } }] });
        let observed =
            json!([{ "id": "a", "metric": "note" }, { "id": "r", "metric": RESOLUTION }]);
        let streams = [
            stream("decisions", &["a"]),
            stream("outcomes", &["a", "r"]),
            stream("resolutions", &["7"]),
        ];
        let followed = Followed {
            streams: streams.into(),
            delivered: [7].into(),
            blocked: ["a".to_owned()].into(),
        };
        let kept = Kept {
            exported: vec![
                json!({ "decision": reviewed.decision, "input": reviewed.input, "observed": observed }),
                json!({ "decision": erased.decision, "input": {}, "erased": true }),
            ],
            keys: [(reviewed.unit().to_owned(), 2)].into(),
            cases: vec![case.clone()],
            sought: vec![Sought { node: 1, filter: "unit=b".to_owned(), found: 0 }],
            charged: vec![windows::input(1, 0), windows::input(1, 1)],
            followed,
            ..Kept::default()
        };
        Self {
            events: vec![Record::Visit(reviewed), Record::Visit(erased), Record::Resolved { case }],
            charges: [charge(0, 0), charge(1, 1)],
            restored: kept.clone(),
            kept,
            verified: Verified { id: "backup".to_owned(), age_ms: 5, fault: None },
        }
    }

    fn stream(&mut self, name: &str) -> &mut Stream {
        self.kept.followed.streams.get_mut(name).unwrap()
    }

    fn sum(&mut self) -> &mut Sum {
        self.charges[1].sum.as_mut().unwrap()
    }

    fn lose(&mut self, count: usize, before: Naming, accepted: Naming) {
        self.events.push(Record::Lost { fault: "fault".to_owned(), count, before, accepted });
    }
}

/// Returns the invariants that a forged history violates.
fn violated(forge: fn(&mut History)) -> Vec<u8> {
    let mut history = History::new();
    forge(&mut history);
    let History { mut events, charges, kept, restored, verified } = history;
    let backup = Backup { id: verified.id.clone(), begin_us: 3 * SECOND };
    events.extend(charges.map(Record::Charge));
    events.push(Record::Kept(Box::new(kept)));
    events.push(Record::Verified(verified));
    events.push(Record::RestoredFromStore { backup, kept: Ok(Box::new(restored)) });
    check(&events).counts.into_keys().collect()
}

fn open_case(decision: &str) -> Json {
    json!({ "id": 8, "state": "open", "decisions": [decision] })
}

#[test]
fn a_history_that_keeps_every_promise_passes() {
    let allowed: [fn(&mut History); 6] = [
        |_| {},
        |it| *it.sum() = Sum { value: 0, lag_ms: 50, is_marked: true },
        |it| *it.sum() = Sum { value: 0, lag_ms: 1_500, is_marked: false },
        |it| {
            it.events.push(Record::Destroyed { node: 1, at_us: 4 * SECOND });
            *it.stream("decisions") = Stream { gap_us: Some(5 * SECOND), ..Stream::default() };
        },
        |it| it.lose(0, Naming::default(), Naming::default()),
        |it| it.lose(3, Naming::EVERYWHERE, Naming::default()),
    ];
    assert_eq!(allowed.map(violated), [[0_u8; 0]; 6]);
}

#[test]
fn a_lost_or_doubled_case_and_a_resolution_without_its_effects_are_caught() {
    let forgeries: [fn(&mut History); 7] = [
        |it| it.kept.cases.clear(),
        |it| it.kept.cases.push(open_case("a")),
        |it| it.kept.cases[0]["state"] = json!("open"),
        |it| it.kept.exported[0]["observed"] = json!([{ "id": "a", "metric": "note" }]),
        |it| it.kept.followed.blocked.clear(),
        |it| it.kept.followed.delivered.clear(),
        |it| it.restored.cases.clear(),
    ];
    assert_eq!(forgeries.map(violated), [[20]; 7]);
}

#[test]
fn a_case_that_another_reviewer_took_from_its_assignee_is_caught() {
    let forge = |it: &mut History| {
        let case = json!({ "id": 7, "decisions": ["a"], "assignee": "absent" });
        it.events.push(Record::Assigned { case });
    };
    assert_eq!(violated(forge), [33]);
}

#[test]
fn a_skipped_item_of_a_stream_and_a_gap_without_a_loss_are_caught() {
    let forgeries: [fn(&mut History); 5] = [
        |it| it.stream("decisions").items.clear(),
        |it| it.stream("outcomes").items.retain(|item| item != "r"),
        |it| it.stream("resolutions").items.clear(),
        |it| it.stream("decisions").gap_us = Some(SECOND),
        |it| {
            it.events.push(Record::Destroyed { node: 3, at_us: 4 * SECOND });
            *it.stream("decisions") = Stream { gap_us: Some(5 * SECOND), ..Stream::default() };
        },
    ];
    assert_eq!(forgeries.map(violated), [[21]; 5]);
}

#[test]
fn a_window_without_a_mark_that_differs_from_its_records_is_caught() {
    let forgeries: [fn(&mut History); 4] = [
        |it| it.sum().value = 0,
        |it| it.sum().value = 2,
        |it| it.sum().value = 1 + 4,
        |it| it.kept.charged.clear(),
    ];
    assert_eq!(forgeries.map(violated), [[22]; 4]);
}

#[test]
fn a_window_may_lack_only_a_record_that_was_lost_before_the_read() {
    let violations = |destroyed_us: u64, has_record: bool| {
        let read = Charge { node: 2, ..charge(1, 0) };
        let destroyed = Record::Destroyed { node: 1, at_us: destroyed_us };
        let records = [Record::Charge(charge(0, 0)), destroyed, Record::Charge(read)];

        let mut kept = Kept { charged: vec![windows::input(1, 1)], ..Kept::default() };
        kept.charged.extend(has_record.then(|| windows::input(1, 0)));
        let mut checks = CheckResult::default();
        super::windows::check(&records, &kept, None, &mut checks);
        checks.violations.len()
    };

    assert_eq!(violations(SECOND + 2, false), 0);
    assert_eq!(violations(SECOND + 2, true), 1);
    assert_eq!(violations(3 * SECOND, false), 1);
}

#[test]
fn a_backup_that_lacks_what_it_claimed_is_caught() {
    let forgeries: [fn(&mut History); 6] = [
        |it| it.verified.fault = Some("a hash differs".to_owned()),
        |it| it.verified.age_ms = -3_600_000,
        |it| it.restored.exported.clear(),
        |it| it.restored.exported[0]["observed"] = json!([]),
        |it| it.restored.exported[0]["input"] = json!({}),
        |it| {
            it.events
                .push(Record::DamagedInStore { object: "state".to_owned(), is_reported: false })
        },
    ];
    assert_eq!(forgeries.map(violated), [[23]; 6]);
}

#[test]
fn an_erased_unit_in_a_search_or_a_case_is_caught_also_after_a_restore() {
    let forgeries: [fn(&mut History); 6] = [
        |it| it.kept.sought[0].found = 1,
        |it| it.kept.cases.push(open_case("b")),
        |it| it.events.push(Record::Sought(Sought { node: 3, filter: String::new(), found: 1 })),
        |it| it.restored.sought[0].found = 1,
        |it| it.restored.cases.push(open_case("b")),
        |it| it.restored.exported[1]["input"] = records::input(ERASABLE, 2, true),
    ];
    assert_eq!(forgeries.map(violated), [[24]; 6]);
}

#[test]
fn a_loss_that_is_not_named_everywhere_or_stays_after_its_acceptance_is_caught() {
    let forgeries: [fn(&mut History); 4] = [
        |it| it.lose(1, Naming { by_search: false, ..Naming::EVERYWHERE }, Naming::default()),
        |it| it.lose(1, Naming { by_alert: false, ..Naming::EVERYWHERE }, Naming::default()),
        |it| it.lose(1, Naming { by_doctor: false, ..Naming::EVERYWHERE }, Naming::default()),
        |it| it.lose(1, Naming::EVERYWHERE, Naming { by_alert: true, ..Naming::default() }),
    ];
    assert_eq!(forgeries.map(violated), [[25]; 4]);
}

#[test]
fn a_node_that_stays_in_service_is_caught() {
    let stays = |history: &mut History| {
        let (fault, failure) = ("stalled-disk".to_owned(), Some("it is ready".to_owned()));
        history.events.push(Record::Distrusted { fault, node: 1, failure });
    };
    assert_eq!(violated(stays), [26]);
}

#[test]
fn whatever_outlasts_the_last_fault_is_a_violation() {
    let quiet = |clean_reads| check(&[Record::Quiet { after: "replace".to_owned(), clean_reads }]);

    assert_eq!(quiet(Ok(30)).violations, []);
    assert_eq!(quiet(Err("alerts still fire".to_owned())).counts, [(36, 1)].into());
}

#[test]
fn only_a_payment_that_a_kill_cut_off_counts_without_a_record_and_only_for_ten_seconds() {
    let passes = |node: u64, killed_us: u64, read: Charge| {
        let unanswered = Charge { sum: None, ..charge(0, 0) };
        let records = [unanswered, read].map(Record::Charge);
        let kill = Kill { node, time: killed_us..killed_us + 1 };

        let mut checks = CheckResult::default();
        super::windows::check(&records, &Kept::default(), Some(&[kill]), &mut checks);
        checks.counts.is_empty()
    };

    assert!(passes(1, SECOND, charge(9, 1)));
    assert!(passes(1, SECOND, charge(9, 0)));
    assert!(!passes(1, SECOND, charge(9, 2)));
    assert!(!passes(1, SECOND, charge(11, 1)));
    assert!(!passes(2, SECOND, charge(9, 1)));
    assert!(!passes(1, 2 * SECOND, charge(9, 1)));
}
