//! Labels across nodes, the evidence of a rollback, and its verification.

use std::io::Write;

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;
use verdict_harness::story::payments::Payment;
use verdict_rollouts::proof::Proof;

use super::support::{install, pay};
use crate::admin::Operator;
use crate::attacks::remove_member;
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, report, revision_of, send};
use crate::process::eventually;

const PAYMENTS_EACH: u64 = 300;
const STATE: &str = "/v1/objects/rollout_state/lenient";

fn get_when(cluster: &Cluster, path: &str, holds: impl Fn(&Json) -> bool) -> Json {
    eventually(|| cluster.get(0, path, 0).map_or(Json::Null, |response| response.body), holds)
}

/// Returns the label `fraud`, for which silence is negative.
fn chargeback_label(mature_after: &str) -> Json {
    let outcomes = json!([{ "outcome": "chargeback", "means": "positive" }]);
    put(
        "label",
        "fraud",
        &json!({ "label": "fraud", "mature_after": mature_after, "outcomes": outcomes }),
    )
}

fn charge_back(cluster: &Cluster, node: usize, cards: impl Iterator<Item = u64>) {
    let outcome = |card| json!({ "id": format!("c{card}"), "unit": format!("card-{card}"), "metric": "chargeback", "value": true });
    let outcomes: Vec<Json> = cards.map(outcome).collect();
    eventually(|| report(cluster, node, &outcomes).status, |status| *status == 200);
}

fn verb(cluster: &Cluster, verb: &str) -> u64 {
    revision_of(&send(cluster, 0, &format!("/v1/rollouts/lenient:{verb}"), json!({})))
}

/// Returns the decisions of an arm and the approved fraud among them, from the responses alone.
fn missed(decisions: &[(u64, Json)], arm: &str) -> Json {
    let own = decisions.iter().filter(|(_, decision)| decision["exposures"][0]["arm"] == arm);
    let is_missed =
        |one: &&(u64, Json)| Payment::numbered(one.0).is_fraud && one.1["outcome"] == "approve";
    json!({ "count": own.clone().count(), "sum": own.filter(is_missed).count() })
}

/// Lets the cluster withdraw thresholds that approve everything. Returns the rollback's revision.
fn roll_back(cluster: &mut Cluster, removes_member: bool) -> u64 {
    install(cluster, &[]);
    change(cluster, &[chargeback_label("0s")]);
    let rollout = json!({ "rollout": "lenient", "flow": "checkout", "steps": [{ "share": 50 }],
        "levels": { "medium": 990, "high": 995, "critical": 999 }, "guardrails": [{ "measure": "missed_rate" }],
        "without_guardrails": ["latency", "decline_rate"] });
    change(cluster, &[put("rollout", "lenient", &rollout)]);
    get_when(cluster, STATE, |state| state["body"]["phase"] == "canary");
    let revision = verb(cluster, "freeze");
    let by_node = [0, 1, 2].map(|node| {
        let cards = node * PAYMENTS_EACH..(node + 1) * PAYMENTS_EACH;
        cards.clone().zip(pay(cluster, node as usize, cards, revision)).collect::<Vec<_>>()
    });
    // The third node is away when the outcomes arrive, and the others both receive them.
    if removes_member {
        remove_member(cluster, 0, 3);
    } else {
        cluster.signal(2, "-KILL");
    }
    for node in [0, 1] {
        charge_back(
            cluster,
            node,
            (0..3 * PAYMENTS_EACH).filter(|card| Payment::numbered(*card).is_fraud),
        );
    }
    if !removes_member {
        cluster.restart(2);
    }
    let totals = ["canary", "control"].map(|arm| (arm, missed(&by_node.concat(), arm)));
    get_when(cluster, "/v1/rollouts/lenient", |report| {
        let mut findings = report["guardrails"].as_array().into_iter().flatten();
        findings.any(|finding| totals.iter().all(|(arm, total)| finding[arm] == *total))
    });
    verb(cluster, "resume");
    let state = get_when(cluster, STATE, |state| state["body"]["phase"] == "rolled_back");
    state["revision"].as_u64().unwrap()
}

struct Auditor {
    operator: Operator,
    revision: u64,
}

impl Auditor {
    /// Runs `rollback verify`, checks its exit status, and returns its JSON.
    #[track_caller]
    fn verify(&self, options: &[&str], status: i32) -> Json {
        let (operator, revision) = (&self.operator, self.revision.to_string());
        let output = operator
            .run_with(&operator.key, &[&["rollback", "verify", &revision], options].concat());
        assert_eq!(output.code, Some(status), "{}{}", output.stdout, output.stderr);
        serde_json::from_str(&output.stdout).unwrap()
    }

    /// Writes the file `forged`: the exported entry with other evidence, and hashes that fit it.
    fn forge(&self, edit: impl Fn(&mut Proof)) {
        let is_wanted =
            |entry: &Json| entry["revision"] == self.revision && entry["kind"] == "rollout_state";
        let mut entry = read_export(&self.operator).into_iter().find(is_wanted).unwrap();
        let evidence = &mut entry["after"]["body"]["last"]["evidence"];
        let mut proof: Proof = serde_json::from_value(evidence.take()).unwrap();
        edit(&mut proof);
        *evidence = json!(Proof { checksum: proof.compute_checksum(), ..proof });
        entry["after"]["hash"] = sha256_hex(entry["after"]["body"].to_string().as_bytes()).into();
        std::fs::write(self.operator.path("forged"), entry.to_string()).unwrap();
    }
}

fn read_export(operator: &Operator) -> Vec<Json> {
    let text = std::fs::read_to_string(operator.path("audit")).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Restarts a node with the smallest retention, and fills its journal until it drops records.
fn drop_records(cluster: &mut Cluster, node: usize) {
    let mut settings = std::fs::File::options()
        .append(true)
        .open(cluster.nodes[node].dir.join("node.toml"))
        .unwrap();
    writeln!(settings, "[journal]\nsegment_bytes = 1048576\nretention_bytes = 4194304").unwrap();
    cluster.restart(node);
    let id = &pay(cluster, node, 0..1, 0)[0]["decision_id"];
    // Compaction cannot shrink a note of random characters below 490 bytes.
    let note = |number| {
        let text: String =
            (0..256).map(|_| rand::random_range('\u{20000}'..='\u{2A6DF}')).collect();
        json!({ "id": format!("n{number}"), "decision_id": id, "metric": "note", "value": text })
    };
    for first in (0..10_000).step_by(1_000) {
        let notes: Vec<Json> = (first..first + 1_000).map(note).collect();
        if report(cluster, node, &notes).status != 200 {
            // The decision is dropped already.
            break;
        }
    }
    let status = || cluster.get(node, "/v1/status", 0).unwrap().body;
    eventually(
        || status()["runtime"]["journal"]["segments_dropped"].as_u64(),
        |count| *count > Some(0),
    );
}

#[test]
fn a_rollback_by_outcomes_of_units_verifies_until_its_records_are_gone() {
    let mut operator = Operator::new(3);
    let revision = roll_back(&mut operator.cluster, false);
    charge_back(&operator.cluster, 0, 0..3 * PAYMENTS_EACH);
    let delete = json!({ "kind": "rollout", "name": "lenient", "op": "delete" });
    change(&operator.cluster, &[delete, chargeback_label("9d")]);
    operator.run(&["log", "--export", "audit"]);
    let mut auditor = Auditor { operator, revision };
    let equal = auditor.verify(&["--records"], 0);

    auditor.forge(|proof| proof.nodes[0].canary.sum += 1);
    auditor.verify(&["--audit", "forged"], 1);
    // Sums that move between nodes give the same statistic, so only the journals show it.
    auditor.forge(|proof| {
        proof.nodes.push(proof.nodes[0].clone());
        (proof.nodes[0].canary, proof.nodes[0].control) = Default::default();
    });
    auditor.verify(&["--audit", "forged", "--records"], 1);

    let last = equal["rollouts"][0]["records"].as_array().unwrap().last().unwrap();
    let node = last["node_id"].as_u64().unwrap() as usize - 1;
    auditor.operator.cluster.signal(node, "-KILL");
    assert!(auditor.verify(&["--records"], 2)["missing"].to_string().contains("cannot count"));
    drop_records(&mut auditor.operator.cluster, node);
    let missing = || auditor.verify(&["--records"], 2)["missing"].to_string();
    eventually(missing, |text| text.contains("are dropped"));
    auditor.verify(&[], 0);

    (0..3).for_each(|node| auditor.operator.cluster.signal(node, "-KILL"));
    std::fs::remove_file(&auditor.operator.key).unwrap();
    auditor.verify(&["--audit", "audit"], 0);
    auditor.verify(&[], 2);
    let text = std::fs::read_to_string(auditor.operator.path("audit")).unwrap();
    std::fs::write(
        auditor.operator.path("edited"),
        text.replace("\"reason\":\"", "\"reason\":\"no "),
    )
    .unwrap();
    auditor.verify(&["--audit", "edited"], 1);
    auditor.revision = 1;
    auditor.verify(&["--audit", "audit"], 2);
}

#[test]
fn a_removed_members_decisions_get_their_labels_and_stay_evidence() {
    let mut operator = Operator::new(3);
    let revision = roll_back(&mut operator.cluster, true);

    let verified = Auditor { operator, revision }.verify(&["--records"], 0);
    assert_eq!(verified["rollouts"][0]["records"].as_array().unwrap().len(), 2);
}

#[test]
fn monitoring_gets_a_label_and_its_correction_from_another_node() {
    let cluster = Cluster::up(2, &[]);
    install(&cluster, &[]);
    let paid = pay(&cluster, 0, 0..20, change(&cluster, &[chargeback_label("1s")]));
    // Silence says nothing about a declined payment.
    let good = |paid: &[Json]| paid.iter().filter(|it| it["outcome"] != "decline").count() as u64;
    let wait_for = |good: u64, fraud: u64| {
        get_when(&cluster, "/v1/models/champion/monitoring", |report| {
            ["negative", "positive"]
                .map(|label| report["labels"]["counts"][label].as_u64().unwrap_or(0))
                == [good, fraud]
        })
    };
    wait_for(good(&paid), 0);
    charge_back(&cluster, 1, 0..7);
    wait_for(good(&paid[7..]), 7);
}

#[test]
fn an_export_has_every_entry_also_of_large_values() {
    let operator = Operator::new(1);
    // Together these entries are larger than a response of the admin port.
    for round in 0..3 {
        let variants = json!({ "a": round.to_string().repeat(25_000) });
        let flag = json!({ "state": "ENABLED", "variants": variants, "defaultVariant": "a" });
        let flags: Vec<Json> =
            (0..60).map(|number| put("flag", &format!("f{number}"), &flag)).collect();
        change(&operator.cluster, &flags);
    }
    assert_eq!(operator.run(&["log", "--export", "audit"])["without_values"], 0);
    let mut exported = read_export(&operator);
    for entry in exported.iter_mut().filter_map(Json::as_object_mut) {
        let added = ["previous", "position", "part", "hash", "last", "seal"];
        entry.retain(|field, _| !added.contains(&field.as_str()));
    }
    // The chain also has the texts of YAML files, which the history lists only on request.
    assert!(exported.extract_if(.., |entry| entry["kind"] == "source").count() > 0);
    assert!(json!(exported) == operator.cluster.history(0, 0)["entries"]);
    assert_eq!(operator.run(&["log", "--verify", "audit"])["ok"], true);
    let hashes = operator.cluster.get(0, "/v1/history?bodies=false", 0).unwrap().body;
    assert_eq!(hashes["entries"][0]["after"].get("body"), Some(&Json::Null));
}
