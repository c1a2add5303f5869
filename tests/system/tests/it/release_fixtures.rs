//! Tests with fixtures that older releases made: their state folders start, their backups are
//! restored, and both serve the original data. The tests of e23b5c5 are in this file.
//! `tests/fixtures/README.md` describes the files.

#[path = "release_fixtures/cluster.rs"]
mod cluster;
#[path = "release_fixtures/compacted.rs"]
mod compacted;
#[path = "release_fixtures/learning.rs"]
mod learning;
#[path = "release_fixtures/onboarding.rs"]
mod onboarding;
#[path = "release_fixtures/stored.rs"]
mod stored;
#[path = "release_fixtures/support.rs"]
mod support;
#[path = "release_fixtures/valkey.rs"]
mod valkey;
#[path = "release_fixtures/voters.rs"]
mod voters;

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_tests::chaos::cluster::CLOCK_FILE;

use self::support::{DAY_MS, Release, check_replay, wait_for_migration, write_settings};
use crate::process::{Node, eventually};

const RELEASE_E23B5C5: Release = Release { commit: "e23b5c5", evaluation: 1 };
const RELEASE_39E9D03B: Release = Release { commit: "39e9d03b", evaluation: 2 };
const RELEASE_C3F7BA82: Release = Release { commit: "c3f7ba82", evaluation: 3 };
const RELEASE_38E8AA1B: Release = Release { commit: "38e8aa1b", evaluation: 4 };
const RELEASE_FC2AC888: Release = Release { commit: "fc2ac888", evaluation: 5 };
/// Maximum size of the fixtures of e23b5c5, in bytes.
const FIXTURE_BYTES_MAX: u64 = 1 << 20;

fn read_json(name: &str) -> Vec<Json> {
    serde_json::from_value(support::read_json(&RELEASE_E23B5C5.fixture(name))).unwrap()
}

/// Checks that each decision is returned as it was sent, and that its replay is equal.
fn check_decisions(node: &Node) {
    for answer in read_json("answers.json") {
        let id = answer["decision_id"].as_str().unwrap();
        let read = node.get(&format!("/v1/decisions/{id}")).json();
        assert_eq!(read["decision"], answer);
        check_replay(node, id, RELEASE_E23B5C5.evaluation);
    }
}

/// Returns the parts of a decision that do not depend on the evaluation version. The text that
/// explains a name score does.
fn shown(decision: &Json) -> Json {
    let reasons = decision["reasons"].as_array().expect("reasons").iter();
    let reasons = reasons.map(|reason| {
        let (entry, terms) = (&reason["evidence"]["entry"], &reason["evidence"]["terms"]);
        let (row, values) = (&reason["evidence"]["row"], &reason["evidence"]["values"]);
        let (code, source) = (&reason["code"], &reason["source"]);
        let (points, outcome) = (&reason["points"], &reason["outcome"]);
        json!([code, source, points, outcome, reason["unknown"], entry, terms, row, values])
    });
    let rules = &decision["rules"];
    json!({
        "outcome": decision["outcome"], "score": decision["risk"]["score"],
        "level": decision["risk"]["level"], "categories": decision["risk"]["categories"],
        "reasons": reasons.collect::<Vec<_>>(), "hits": rules["hits"], "unknown": rules["unknown"],
        "abstained": decision["abstained"], "flags": decision["flags"],
    })
}

/// Returns the codes of the reasons that come from rules.
fn codes_of_rules(decision: &Json) -> Vec<&str> {
    let reasons = decision["reasons"].as_array().expect("reasons").iter();
    let of_rules = reasons.filter(|reason| {
        reason["source"].as_str().is_some_and(|source| source.starts_with("rule:"))
    });
    let mut codes: Vec<&str> = of_rules.filter_map(|reason| reason["code"].as_str()).collect();
    codes.sort_unstable();
    codes
}

/// Checks that the old requests get the same decisions as before, except where the second
/// evaluation version gives another result.
fn check_new_decisions(node: &Node) {
    // For each request: added and removed reasons. The card is new, so no window has counted it.
    let changed: [(&[&str], &[&str]); 8] = [
        (&[], &[]),
        // `RamiMakhlouf` matches, `US` has an invisible character in the list, and `١٢٣` has no
        // ASCII digit.
        (&["COUNTRY", "SANCTIONED"], &["DIGITS"]),
        // `...` is not a name, `ß` folds to `ss`, and a new card is not frequent.
        (&["SANCTIONED", "WORDS"], &["FREQUENT"]),
        // A name in Japanese script cannot be compared, and `é` can be one character or two.
        (&["COUNTRY", "SANCTIONED"], &[]),
        (&["COUNTRY", "WORDS"], &[]),
        (&[], &[]),
        // Invisible characters do not hide a name.
        (&["SANCTIONED"], &[]),
        (&[], &[]),
    ];
    let (requests, answers) = (read_json("requests.json"), read_json("answers.json"));
    assert_eq!((requests.len(), answers.len()), (changed.len(), changed.len()));
    for ((request, before), (came, went)) in requests.iter().zip(&answers).zip(changed) {
        let mut input = request["body"]["input"].clone();
        if !input["card_id"].is_null() {
            input["card_id"] = json!("a card that was never seen");
        }
        let body = json!({"input": input, "as_of": request["body"]["as_of"], "test": true});
        let flow = request["flow"].as_str().unwrap();
        let decided = node.post(&format!("/v1/decisions/{flow}?detail=full"), &body).json();
        let mut expected = codes_of_rules(before);
        expected.retain(|code| !went.contains(code));
        expected.extend(came);
        expected.sort_unstable();
        assert_eq!(codes_of_rules(&decided), expected, "{body}: {decided}");
        if came.is_empty() && went.is_empty() {
            assert_eq!(shown(&decided), shown(before), "{body}");
        }
        // The model of the refunds was reported as absent, and is now reported as unfit.
        let degraded = match flow {
            "refunds" => json!(["model_unfit:order-risk", "without_model:scores.risk"]),
            _ if input["amount"].is_null() && decided["models"] != json!([]) => {
                json!(["absent_input:amount"])
            }
            _ => before["degraded"].clone(),
        };
        assert_eq!(decided["degraded"], degraded, "{body}");
    }
}

#[test]
fn the_fixtures_of_a_release_are_small() {
    let bytes = RELEASE_E23B5C5.count_bytes();
    assert!(bytes < FIXTURE_BYTES_MAX, "{bytes} bytes");
}

#[test]
fn a_state_folder_of_an_older_release_starts_and_serves_what_it_held() {
    let folder = TempDir::new().unwrap();
    let node = RELEASE_E23B5C5.start(folder.path());
    check_decisions(&node);

    check_new_decisions(&node);

    // Rules may now use functions that the older program could not evaluate.
    let mut rules = node.get("/v1/objects/rule_set/orders").json()["body"].clone();
    let rule = json!({"id": "weekend", "when": "as_of.getDayOfWeek(\"Europe/Berlin\") == 0",
        "then": {"points": 1, "reason": "WEEKEND"}});
    rules["rules"].as_array_mut().unwrap().push(rule);
    let change = json!({"request_id": "weekend", "why": "test",
        "changes": [{"kind": "rule_set", "name": "orders", "op": "put", "body": rules}]});
    let changed = node.post("/v1/changes", &change);
    assert_eq!(changed.status, 200, "{changed:?}");
}

#[test]
fn check_lists_what_changes_for_a_folder_of_the_last_release_until_it_names_its_version() {
    let folder = TempDir::new().unwrap();
    crate::flows::copy(&RELEASE_FC2AC888.fixture("cluster"), folder.path());
    let list_changes = || {
        let output = crate::commands::run(folder.path(), "", &["check", ".", "--json"]);
        assert!(output.status.success(), "{output:?}");

        let report: Json = serde_json::from_slice(&output.stdout).unwrap();
        let notes = report["upgrade"].as_array().unwrap();
        notes.iter().map(|note| json!([note["file"], note["path"]])).collect::<Json>()
    };
    let flow = "flows/payment.yaml";
    assert_eq!(list_changes(), json!([[flow, "record"], [flow, "fields"]]));

    std::fs::write(folder.path().join("verdict-folder.yaml"), "version: 14\n").unwrap();
    assert_eq!(list_changes(), json!([]));
}

#[test]
fn a_node_that_nobody_changed_for_months_takes_changes_after_its_upgrade() {
    let folder = TempDir::new().unwrap();
    RELEASE_E23B5C5.unpack("state.tar.gz", folder.path());
    let address = write_settings(folder.path(), "");
    // The node made decisions until a day ago.
    let decided = RELEASE_E23B5C5.made_ms() + 199 * DAY_MS;
    let journal = folder.path().join("state/journal/segment-0000000001.vj");
    let journal = std::fs::File::options().append(true).open(journal).unwrap();
    let decided = Duration::from_millis(u64::try_from(decided).unwrap());
    journal.set_modified(UNIX_EPOCH + decided).unwrap();
    let clock = RELEASE_E23B5C5.clock_after(folder.path(), 200);
    let node = Node::spawn_with(folder.path(), address, &[(CLOCK_FILE, &clock)]);
    wait_for_migration(&node);
    let change = json!({"request_id": "later", "why": "test", "changes": [
        {"kind": "setting", "name": "later", "op": "put", "body": {"n": 1}}]});
    let changed = node.post("/v1/changes", &change);
    assert_eq!(changed.status, 200, "{changed:?}");
}

#[test]
fn objects_accepted_by_an_older_release_are_served_and_rejected_when_changed() {
    let folder = TempDir::new().unwrap();
    let node = RELEASE_E23B5C5.start(folder.path());
    let listed = || {
        let status = node.get("/v1/status").json();
        let findings = status["runtime"]["publisher"]["findings"].as_array().cloned();
        let shown = |finding: &Json| {
            let (object, code) = (&finding["object"], &finding["refusal"]["code"]);
            format!("{}/{} {code}", object["kind"], object["name"]).replace('"', "")
        };
        findings.iter().flatten().map(shown).collect::<Vec<_>>()
    };
    let expected = ["table/limits VD0206", "flow/refunds VD0503", "list/countries VD0103"];
    eventually(listed, |listed| listed == &expected);
    let object = |kind: &str, name: &str| {
        node.get(&format!("/v1/objects/{kind}/{name}")).json()["body"].clone()
    };
    let mut limits = object("table", "limits");
    limits["rows"][0][1] = json!("> 11");
    let mut refunds = object("flow", "refunds");
    refunds["score"] = json!({"base": 1, "levels": {"medium": 300, "high": 600, "critical": 850}});
    for (kind, name, body, code) in
        [("table", "limits", limits, "VD0206"), ("flow", "refunds", refunds, "VD0503")]
    {
        let change = json!({"request_id": name, "why": "test",
            "changes": [{"kind": kind, "name": name, "op": "put", "body": body}]});
        let refused = node.post("/v1/changes", &change);
        assert_eq!(refused.status, 422, "{refused:?}");
        assert_eq!(refused.json()["faults"][0]["code"], code, "{refused:?}");
    }
    // Once corrected, the objects are accepted, and their findings disappear.
    let mut limits = object("table", "limits");
    limits["rows"][1][1] = json!("> 1000");
    let change = json!({"request_id": "right", "why": "test",
        "changes": [{"kind": "table", "name": "limits", "op": "put", "body": limits}]});
    assert_eq!(node.post("/v1/changes", &change).status, 200);
    eventually(listed, |listed| listed == &expected[1..]);
}

#[test]
fn a_backup_of_an_older_release_is_restored() {
    let folder = TempDir::new().unwrap();
    let node = RELEASE_E23B5C5.restore(folder.path(), 200);
    let objects = |kind: &str| {
        let listed = node.get(&format!("/v1/objects/{kind}")).json();
        listed["objects"].as_array().map_or(0, Vec::len)
    };
    let found = ["flow", "rule_set", "list", "table", "flag", "model"].map(objects);
    assert_eq!(found, [2, 1, 3, 2, 3, 1]);
    // The newest change is months old. By restoring the backup, the operator confirms the clock.
    let change = json!({"request_id": "restored", "why": "test", "changes": [
        {"kind": "setting", "name": "restored", "op": "put", "body": {"n": 1}}]});
    let changed = node.post("/v1/changes", &change);
    assert_eq!(changed.status, 200, "{changed:?}");
}
