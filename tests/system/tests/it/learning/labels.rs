//! The sources of labels: keys with the scope `labels`, and control groups.

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;

use crate::admin::Operator;
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, report};

/// Puts the flow `shop`, whose score declines everything and whose label reads `chargeback`. A rule
/// declines amounts from 1,000.
fn install(cluster: &Cluster) -> u64 {
    let label = json!({ "label": "fraud", "mature_after": "0s",
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    let rules = json!({ "rule_set": "limits", "flow": "shop",
        "rules": [{ "id": "large", "when": "amount >= 1000", "then": { "outcome": "decline" } }] });
    let flow = json!({ "flow": "shop", "unit": "card", "label": "fraud", "rules": ["limits"],
        "fields": { "card": { "type": "symbol" }, "amount": { "type": "int" } },
        "score": { "base": 900 }, "training": { "control_group": 10 } });
    let objects = [
        put("label", "fraud", &label),
        put("flow", "shop", &flow),
        put("rule_set", "limits", &rules),
    ];
    change(cluster, &objects)
}

fn decide(cluster: &Cluster, node: usize, cards: u32, amount: u32, revision: u64) -> Vec<Json> {
    let item = |card| json!({ "input": { "card": format!("card-{card}"), "amount": amount } });
    let body = json!({ "items": (0..cards).map(item).collect::<Vec<_>>() });
    let response = cluster.post(node, "/v1/decisions/shop:batch", &body, revision).unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    response.body["items"].as_array().unwrap().clone()
}

#[test]
fn only_keys_with_the_scope_send_labels() {
    let cluster = Cluster::up(3, &["--empty"]);
    let mut operator =
        Operator { key: cluster.folder.path().join("cluster/operator.key"), cluster };
    let admin = |operator: &Operator, line: &str| {
        operator.run_with(&operator.key, &line.split(' ').collect::<Vec<_>>()).json()
    };
    let create = |line: &str| admin(&operator, line)["key"].as_str().unwrap().to_owned();
    let (web, desk) =
        (create("keys api web --role decider"), create("keys api desk --role decider --labels"));
    let unstated = json!({ "role": "decider", "hash": sha256_hex(b"unstated") });
    change(&operator.cluster, &[put("key", "unstated", &unstated)]);
    let revision = install(&operator.cluster);

    // The second node receives the outcomes, and forwards them to the first one. It must know the
    // label to ask for the scope.
    assert_eq!(operator.cluster.get(1, "/v1/status", revision).unwrap().status, 200);
    let id = decide(&operator.cluster, 0, 1, 5, revision)[0]["decision_id"].clone();
    let own_key = operator.cluster.key.clone();
    let report_as = |operator: &mut Operator, key: &str, metrics: &[&str]| {
        let outcome = |metric| {
            let name = format!("{}-{metric}", sha256_hex(key.as_bytes()));
            json!({ "id": name, "decision_id": id, "metric": metric, "value": true })
        };
        key.clone_into(&mut operator.cluster.key);
        let response =
            report(&operator.cluster, 1, &metrics.iter().map(outcome).collect::<Vec<_>>());
        own_key.clone_into(&mut operator.cluster.key);
        response
    };
    let refused = report_as(&mut operator, &web, &["purchase", "chargeback"]);
    assert_eq!((refused.status, &refused.body["code"]), (403, &json!("VD0818")));
    assert!(refused.body.to_string().contains("keys labels web allow"), "{}", refused.body);
    assert_eq!(report_as(&mut operator, "unstated", &["chargeback"]).status, 403);
    for (key, metric) in [(&*web, "purchase"), (&desk, "chargeback"), (&own_key, "chargeback")] {
        let response = report_as(&mut operator, key, &[metric]);
        assert_eq!(response.body["outcomes"][0]["state"], "recorded", "{}", response.body);
    }

    let revision = admin(&operator, "keys labels web allow")["revision"].as_u64().unwrap();
    assert_eq!(operator.cluster.get(1, "/v1/status", revision).unwrap().status, 200);
    assert_eq!(report_as(&mut operator, &web, &["chargeback"]).status, 200);
    let listed = admin(&operator, "keys list");
    let desk = listed["keys"].as_array().unwrap().iter().find(|key| key["name"] == "desk");
    assert_eq!(desk.unwrap()["body"]["labels"], true);
}

#[test]
fn all_nodes_approve_the_same_control_group_and_no_decline_of_a_rule() {
    let cluster = Cluster::up(3, &["--empty"]);
    let revision = install(&cluster);
    let approved = |decisions: &[Json]| -> Vec<usize> {
        (0..decisions.len()).filter(|card| decisions[*card]["outcome"] == "approve").collect()
    };
    let decisions = decide(&cluster, 0, 400, 5, revision);
    let cards = approved(&decisions);
    // The expected count is 40 with a standard deviation of 6, and each run has another secret.
    assert!((10..=80).contains(&cards.len()), "{cards:?}");
    assert_eq!(approved(&decide(&cluster, 1, 400, 7, revision)), cards);
    assert!(approved(&decide(&cluster, 1, 400, 1_000, revision)).is_empty());

    let decision = &decisions[cards[0]];
    assert_eq!(decision["control_group"], json!({ "percent": 10.0 }));
    let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
    let replayed = cluster.post(2, &format!("{path}:replay"), &json!({}), revision).unwrap().body;
    assert_eq!(replayed["equal"], true, "{replayed}");
    let explained = cluster.get(2, &path, revision).unwrap().body;
    let stages = explained["stages"].as_array().unwrap();
    assert_eq!(stages.last().unwrap()["stage"], "control_group");
}
