//! Test of searches, counts and exports over three real nodes.

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put};
use crate::process::eventually;
use crate::rollouts::support::run;

fn ids(decisions: &Json) -> Vec<Json> {
    let decisions = decisions.as_array().unwrap_or_else(|| panic!("{decisions}"));
    decisions.iter().map(|decision| decision["decision_id"].clone()).collect()
}

#[test]
fn any_node_finds_the_decisions_of_all_and_names_a_stopped_one() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let flow = json!({ "flow": "pay", "unit": "card", "score": { "base": 100 },
        "record": "durable", "fields": {
        "card": { "type": "symbol" }, "amount": { "type": "int" },
        "device": { "type": "string", "sensitive": true, "indexed": true },
    }});
    let key = json!({ "role": "viewer", "hash": sha256_hex(b"other"), "flows": ["other"] });
    let revision = change(&cluster, &[put("flow", "pay", &flow), put("key", "other", &key)]);
    let pay = |cluster: &Cluster, number: usize| {
        let input =
            json!({ "card": format!("c{}", number % 2), "amount": number, "device": "a&b" });
        let body = json!({ "input": input, "request_id": format!("r{number}") });
        let response = cluster.post(number % 3, "/v1/decisions/pay", &body, revision).unwrap();
        assert_eq!(response.status, 200, "{}", response.body);
        response.body["decision_id"].clone()
    };
    let paid: Vec<Json> = (0..9).map(|number| pay(&cluster, number)).collect();
    let get = |cluster: &Cluster, path: &str| cluster.get(0, path, revision).unwrap().body;
    let all = eventually(
        || get(&cluster, "/v1/decisions"),
        |page| page["silent"] == json!([]) && page["missing"] == json!([]),
    );
    let order = ids(&all["decisions"]);
    assert!(order.len() == 9 && paid.iter().all(|id| order.contains(id)), "{all}");
    assert_eq!(ids(&get(&cluster, "/v1/decisions?scope=node")["decisions"]).len(), 3);
    assert_eq!(get(&cluster, "/v1/decision-counts")["total"]["count"], 9);

    let (mut paged, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(after) = cursor {
        let page = get(&cluster, &format!("/v1/records?limit=2{after}"));
        let records = page["records"].as_array().unwrap_or_else(|| panic!("{page}"));
        paged.extend(records.iter().map(|record| record["decision"]["decision_id"].clone()));
        cursor = page["next"].as_str().map(|next| format!("&cursor={next}"));
    }
    assert_eq!(paged, order);

    let listed = run(&cluster, &["decisions", "--unit", "c1", "--field", "device=a&b", "--input"]);
    assert_eq!(ids(&listed["decisions"]).len(), 4, "{listed}");
    assert_eq!(listed["decisions"][0]["input"]["device"], "a&b");
    let total = &run(&cluster, &["decisions", "--counts", "--interval", "1h"])["total"];
    assert_eq!((&total["count"], &total["amount"]), (&json!(9), &json!(36.0)));
    assert_eq!(run(&cluster, &["explain", "r4"])["decision"]["decision_id"], paid[4]);
    let file = cluster.folder.path().join("all.jsonl");
    let export = ["export-decisions", "--out", file.to_str().unwrap()];
    assert_eq!(run(&cluster, &[&export[..], &["--local"]].concat())["decisions"], 3);
    assert_eq!(ids(&run(&cluster, &["decisions", "--local"])["decisions"]).len(), 3);
    assert_eq!(run(&cluster, &export)["decisions"], 9);
    assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 9);
    assert_eq!(get(&cluster, "/v1/decisions?field.card=c1")["status"], 400);

    let own = std::mem::replace(&mut cluster.key, "other".to_owned());
    assert_eq!(get(&cluster, "/v1/decisions?scope=cluster")["decisions"], json!([]));
    cluster.key = own;

    // The flow is durable, so a replica has the last decision of the third node.
    let last = pay(&cluster, 11);

    cluster.signal(2, "-STOP");
    check_export_fails(&cluster, revision);

    cluster.signal(2, "-KILL");
    let page = get(&cluster, "/v1/decisions?scope=cluster");
    assert_eq!(page["silent"], json!([cluster.nodes[2].id]), "{page}");
    let found = ids(&page["decisions"]);
    assert!(found.contains(&last) && paid.iter().all(|id| found.contains(id)), "{page}");

    cluster.signal(1, "-KILL");
    check_alone(&cluster, revision);
}

/// Checks that the last node of a cluster says that its durable decisions have no replica.
fn check_alone(cluster: &Cluster, revision: u64) {
    let payment = json!({ "input": { "card": "alone" } });
    let single = cluster.post(0, "/v1/decisions/pay", &payment, revision).unwrap().body;
    assert_eq!(single["degraded"], json!(["not_replicated"]), "{single}");
    let items = json!({ "items": [payment] });
    let batch = cluster.post(0, "/v1/decisions/pay:batch", &items, revision).unwrap().body;
    assert_eq!(batch["items"][0]["degraded"], json!(["not_replicated"]), "{batch}");
}

/// Checks that an export fails while a node does not respond, because that node may still decide.
fn check_export_fails(cluster: &Cluster, revision: u64) {
    assert_eq!(cluster.get(0, "/v1/records", revision).unwrap().status, 503);
    let partial = cluster.get(0, "/v1/records?scope=cluster", revision).unwrap().body;
    assert!(partial["missing"][0].is_u64(), "{partial}");

    let file = cluster.folder.path().join("partial.jsonl");
    let mut command = cluster.program.command();
    command.env("VERDICT_URL", &cluster.nodes[0].http).env("VERDICT_API_KEY", &cluster.key);
    let output = command.args(["export-decisions", "--out"]).arg(&file).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(!file.exists());
}
