//! Tests with a forged ending for each check.

use serde_json::json;

use super::*;
use crate::chaos::history::{Call, Reply};

fn call(kind: Kind, id: &str, at_ms: u64) -> Record {
    Record::Call(Call {
        client: "client".to_owned(),
        node: 3,
        kind,
        request: json!({ "request_id": id }),
        min_revision: None,
        stale: false,
        begin_us: at_ms * 1_000,
        end_us: at_ms * 1_000 + 1,
        reply: Reply::Ok { revision: None, body: json!({ "decision_id": id }) },
    })
}

fn visit(id: &str, sequel: Sequel, acknowledged_ms: u64) -> Record {
    Record::Visit(Visit {
        node: 3,
        input: json!({ "card": id, "holder": "Ann" }),
        decision: json!({ "decision_id": id }),
        end_us: 4_900_000,
        sequel,
        acknowledged_us: Some(acknowledged_ms * 1_000),
    })
}

/// Returns the invariants that an ending violates, after node 3 was destroyed at five seconds.
fn violated(forge: fn(&mut Kept)) -> Vec<u8> {
    let records = [
        call(Kind::Decision, "old", 3_700),
        call(Kind::Decision, "last second", 3_900),
        call(Kind::Change, "change", 4_800),
        visit("kept", Sequel::Outcome, 4_950),
        visit("erased", Sequel::Erasure, 4_950),
        visit("lost before its outcome", Sequel::Outcome, 5_100),
        Record::Destroyed { node: 3, at_us: 5_000_000 },
    ];
    let mut kept = Kept {
        listed: vec!["old".to_owned()],
        missing: [3].into(),
        exported: vec![
            json!({ "decision": { "decision_id": "kept" }, "observed": [{}],
                "input": { "card": "kept", "holder": "Ann" } }),
            json!({ "decision": { "decision_id": "erased" }, "erased": true, "input": {} }),
        ],
        replays: [("old".to_owned(), json!({ "equal": true }))].into(),
        keys: [("kept".to_owned(), 2)].into(),
        ..Kept::default()
    };
    forge(&mut kept);
    let mut checks = CheckResult::default();
    check(&records, &kept, &mut checks);
    checks.counts.into_keys().collect()
}

#[test]
fn only_the_last_second_of_a_destroyed_node_may_be_lost() {
    assert_eq!(violated(|_| {}), [0; 0]);
    let forgeries: [fn(&mut Kept); 9] = [
        |kept| kept.listed.clear(),
        |kept| kept.listed.push("old".to_owned()),
        |kept| kept.replays.values_mut().for_each(|replay| replay["equal"] = json!(false)),
        |kept| drop(kept.exported.remove(0)),
        |kept| kept.exported[0]["decision"]["outcome"] = json!("block"),
        |kept| kept.exported[0]["observed"] = json!([]),
        |kept| kept.exported[0]["observed"] = json!([{}, {}]),
        |kept| kept.exported[0]["input"] = json!({}),
        |kept| kept.keys.extend([("kept".to_owned(), 1)]),
    ];
    assert_eq!(forgeries.map(violated), [[17]; 9]);
    assert_eq!(violated(|kept| kept.missing.clear()), [25]);
}

#[test]
fn each_trace_of_an_erased_unit_is_caught() {
    let forgeries: [fn(&mut Kept); 4] = [
        |kept| kept.exported[1]["erased"] = json!(false),
        |kept| kept.exported[1]["input"]["holder"] = json!("Ann"),
        |kept| kept.keys.extend([("erased".to_owned(), 1)]),
        |kept| kept.revealing.push("node.log".into()),
    ];
    assert_eq!(forgeries.map(violated), [[18]; 4]);
}

#[test]
fn a_destroyed_node_may_lose_the_lag_that_it_reported_up_to_a_bound() {
    let surviving = |lag_ms: u64| {
        let records = [
            call(Kind::Decision, "oldest", 9_000),
            call(Kind::Decision, "old", 17_000),
            call(Kind::Decision, "last second", 19_500),
            call(Kind::Change, "change", 19_900),
            Record::CopyLag { node: 3, at_us: 19_950_000, lag_ms },
            Record::Destroyed { node: 3, at_us: 20_000_000 },
        ];
        Losses::of(&records).surviving_decisions(&records).len()
    };
    assert_eq!([0, 2_500, 3_600, 60_000].map(surviving), [2, 2, 1, 1]);
}
