//! The evidence of an entry, and attempts to change it.

use serde_json::{Value as Json, json};
use verdict_config::definition::{RolloutAction, RolloutState};
use verdict_rollouts::evidence::{Arm, Sum};
use verdict_rollouts::proof::{Conclusion, PROOF_BYTES_MAX, Proof, Test, verify};

use crate::cluster::Cluster;
use crate::support::*;

fn withdrawn() -> Cluster {
    let mut cluster = canary(json!({}));
    cluster.pass_steps(1);
    cluster.send(150, inaccurate);
    cluster.tick(1_000);
    cluster
}

fn conclude(state: &RolloutState, evidence: Json) -> Conclusion {
    let mut state = state.clone();
    state.last.evidence = Some(evidence);
    verify(&state).conclusion
}

/// Returns the pointer of each leaf, with another value of the same type.
fn mutations(value: &Json, path: &str) -> Vec<(String, Json)> {
    let below = |key: &str, value| mutations(value, &format!("{path}/{key}"));
    let changed = match value {
        Json::Object(fields) => {
            return fields.iter().flat_map(|(key, value)| below(key, value)).collect();
        }
        Json::Array(items) => {
            return (0..items.len()).flat_map(|at| below(&at.to_string(), &items[at])).collect();
        }
        Json::String(text) if text.contains('1') => json!(text.replacen('1', "2", 1)),
        Json::Number(number) if number.is_f64() => json!(number.as_f64().unwrap() + 1e-6),
        Json::Number(number) => json!(number.as_i64().unwrap() + 1),
        Json::Bool(flag) => json!(!flag),
        _ => json!("other"),
    };
    vec![(path.into(), changed)]
}

#[test]
fn a_change_of_any_field_is_noticed() {
    let state = withdrawn().state;
    let mut evidence: Json = state.last.evidence.as_ref().unwrap().to_string().parse().unwrap();
    evidence.sort_all_objects();
    assert_eq!(conclude(&state, evidence.clone()), Conclusion::Equal);
    let mutations = mutations(&evidence, "");
    assert!(mutations.len() > 40);
    for (path, value) in mutations {
        let mut changed = evidence.clone();
        *changed.pointer_mut(&path).unwrap() = value;
        assert_eq!(conclude(&state, changed), Conclusion::Different, "{path}");
    }
}

#[test]
fn a_new_checksum_does_not_hide_wrong_numbers() {
    let state = withdrawn().state;
    for case in 0..7 {
        let mut proof = Proof::of(&state).unwrap();
        let Test::GroupedMixture { finding, groups } = &mut proof.test else { panic!() };
        match case {
            0 => finding.statistic.log_e += 0.1,
            1 => finding.threshold -= 0.1,
            2 => finding.claim.bound = 0.01,
            3 => groups[0].add(3, Sum { count: 1, sum: 0 }),
            4 => proof.nodes[1].control.sum += 1,
            5 => proof.window.run += 1,
            _ => proof.test = Test::Nan {},
        }
        proof.checksum = proof.compute_checksum();
        assert_eq!(conclude(&state, json!(proof)), Conclusion::Different, "case {case}");
    }
}

#[test]
fn each_node_can_count_its_sums_again() {
    let cluster = withdrawn();
    let proof = Proof::of(&cluster.state).unwrap();
    assert_eq!(proof.nodes[0].canary, Sum { count: 84, sum: 34 * 10_000 + 50 * 360_000 });
    for (stated, node) in proof.nodes.iter().zip(&cluster.evidence.nodes) {
        assert_eq!(proof.recount(&node.tally), [stated.canary, stated.control]);
    }
}

#[test]
fn large_sums_of_many_nodes_fit_into_the_entry() {
    let fields = json!({"steps": [{"share": 5}], "guardrails": [{"measure": {"outcome": "loss"}}]});
    let mut cluster = Cluster::started(fields, 64);
    cluster.evidence.nodes.iter_mut().for_each(|node| node.position = "9".repeat(130));
    cluster.send(512, |_, sample| {
        sample.outcomes =
            vec![("loss".into(), if sample.arm == Arm::Canary { 1e300 } else { -1e300 })];
    });
    cluster.tick(0);
    assert!(cluster.state.last.evidence.as_ref().unwrap().to_string().len() <= PROOF_BYTES_MAX);
    assert_eq!(verify(&cluster.state).conclusion, Conclusion::Equal);
}

#[test]
fn a_rollback_by_hand_has_no_evidence() {
    let mut cluster = canary(json!({}));
    cluster.pass_steps(1);
    cluster.operate(RolloutAction::Abort);
    assert_eq!(verify(&cluster.state).conclusion, Conclusion::NoEvidence);
}
