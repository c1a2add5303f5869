//! Flows that are limited to regions: where they are served, and where their data goes.

use std::ops::Range;

use serde::Serialize;
use serde_json::{Value as Json, json};
use verdict_cluster::wire;
use verdict_config::Code;
use verdict_config::definition::ExperimentDefinition;
use verdict_consensus::PeerChannel;
use verdict_harness::http::{ApiRequest, ApiResponse};
use verdict_harness::story::payments::{EXAMPLE, Payment, champion_commands};
use verdict_journal::DecisionId;

use super::support::{Layout, Place, Regions};
use crate::attacks::Attacker;
use crate::experiments::support::{draft, flow_and_metric, put};
use crate::process::eventually;

const KEY: &str = "levels";
const WRONG_REGION: &str = Code::WrongRegion.as_str();

fn list(value: &Json) -> &[Json] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Checks that a change was applied, and waits until all nodes serve it.
#[track_caller]
fn applied(cluster: &Regions, response: ApiResponse) -> Json {
    assert_eq!(response.status, 200, "{}", response.body);
    cluster.wait_served(response.body["revision"].as_u64().unwrap());
    response.body
}

fn verb(cluster: &Regions, path: &str) {
    applied(cluster, cluster.post(1, path, &json!({ "request_id": path, "why": "a test" })));
}

fn limit(cluster: &Regions, flow: &str, regions: &[&str]) -> ApiResponse {
    let mut body = cluster.get(1, &format!("/v1/objects/flow/{flow}")).body["body"].clone();
    body["regions"] = json!(regions);
    cluster.put(1, "flow", flow, &body)
}

#[track_caller]
fn assert_refused(response: &ApiResponse, status: u16, texts: &[&str]) {
    let body = response.body.to_string();
    assert!(response.status == status && texts.iter().all(|text| body.contains(text)), "{body}");
}

fn payment(card: u64) -> Json {
    json!({ "input": { "card": format!("card-{card}"), "amount": 1 } })
}

/// Decides about cards, and returns a conversion for each decision.
fn expose(cluster: &Regions, node: u64, cards: Range<u64>) -> Vec<Json> {
    let conversion = |card| {
        let id = cluster.decide(node, "pay", &payment(card))["decision_id"].clone();
        json!({ "id": format!("o-{card}"), "decision_id": id, "metric": "converted", "value": true })
    };
    cards.map(conversion).collect()
}

fn report(cluster: &Regions, node: u64, outcomes: &[Json]) -> ApiResponse {
    cluster.post(node, "/v1/outcomes", &json!({ "outcomes": outcomes }))
}

/// Waits for a complete result, and checks its units and conversions, and that nothing is lost.
#[track_caller]
fn assert_counts(cluster: &Regions, node: u64, expected: (u64, u64)) {
    let is_complete = |result: &Json| {
        let (coverage, nodes) = (&result["coverage"], list(&result["coverage"]["nodes"]));
        coverage["moving_shards"] == json!([])
            && nodes.iter().all(|node| node["behind"] == false && node["backlog"] == 0)
    };
    let path = format!("/v1/experiments/{KEY}/results");
    let result = eventually(|| cluster.get(node, &path).body, is_complete);
    let sums = list(&result["metrics"][0]["arms"]).iter().filter_map(|arm| arm["sum"].as_f64());
    assert_eq!((result["units"].as_u64().unwrap(), sums.sum::<f64>() as u64), expected);
    assert_eq!(result["coverage"]["losses"], json!([]));
}

/// Waits until these nodes have these numbers of rows.
fn wait_for_rows<const N: usize>(cluster: &Regions, nodes: [u64; N], rows: [u64; N]) {
    let read = || nodes.map(|node| cluster.metric(node, "verdict_rows ") as u64);
    eventually(read, |seen| *seen == rows);
}

#[test]
fn a_flow_and_its_data_stay_in_their_regions_while_regions_come_and_go() {
    let places = [Place::voter("eu", "a"), Place::learner("eu", "b"), Place::learner("us", "a")];
    let cluster = Regions::start(Layout::near(&places));
    count_in_two_flows(&cluster);
    let objects = flow_and_metric();
    applied(&cluster, cluster.put(1, "flow", "pay", &objects[0]["body"]));
    applied(&cluster, cluster.put(1, "metric", "converted", &objects[1]["body"]));
    let misspelt = applied(&cluster, limit(&cluster, "pay", &["eu", "apac"]));
    assert!(misspelt["findings"].to_string().contains("no member is in the region apac"));
    applied(&cluster, limit(&cluster, "pay", &["eu"]));
    applied(&cluster, cluster.put(1, "experiment", KEY, &draft(KEY)));
    verb(&cluster, &format!("/v1/experiments/{KEY}:start"));

    let outcomes = expose(&cluster, 2, 0..40);
    // Outcomes may enter anywhere: by their decision, and by their unit.
    let of_unit = json!({ "id": "u", "unit": "card-39", "metric": "converted", "value": true });
    assert_eq!(report(&cluster, 3, &[&outcomes[..10], &[of_unit]].concat()).status, 200);
    assert_counts(&cluster, 3, (40, 11));
    wait_for_rows(&cluster, [1, 2, 3], [40, 40, 0]);
    let id = outcomes[0]["decision_id"].as_str().unwrap();
    ask_as_a_client_outside(&cluster, id);
    ask_as_a_member_outside(&cluster, id);
    assert_eq!(cluster.metric(3, "verdict_rows_events_total"), 0.0);
    erase_while_a_region_is_away(&cluster);

    // The steps of docs/internals/regions/placement.md: the region ap comes, and takes the flow over.
    let new = cluster.add(Place::learner("ap", "a"));
    applied(&cluster, limit(&cluster, "pay", &["eu", "ap"]));
    let late = expose(&cluster, new, 40..50);
    applied(&cluster, limit(&cluster, "pay", &["ap"]));
    assert_counts(&cluster, 1, (50, 11));
    wait_for_rows(&cluster, [1, 2, 3, new], [0, 0, 0, 50]);
    let drain = cluster.post(1, &format!("/v1/admin/members/{new}:drain"), &Json::Null);
    assert_refused(&drain, 503, &["no other holder"]);

    // The region goes again. Outcomes of its decisions still count where the rows are.
    applied(&cluster, limit(&cluster, "pay", &["eu"]));
    cluster.runtime.block_on(cluster.change_member(new, "drain")).unwrap();
    cluster.kill(new);
    // A member outside passes them on to the one that has inherited the records.
    eventually(|| report(&cluster, 3, &late).body.to_string(), |it| it.contains("repeated"));
    assert_eq!(report(&cluster, 1, &late).status, 200);
    cluster.kill(2);
    cluster.start_again(2);
    assert_counts(&cluster, 2, (50, 21));
    wait_for_rows(&cluster, [1, 2, 3], [50, 50, 0]);

    // A record outlives its experiment, and its limit outlives its flow.
    verb(&cluster, &format!("/v1/experiments/{KEY}:stop"));
    verb(&cluster, &format!("/v1/experiments/{KEY}:archive"));
    let folder = cluster.dir(2).join("data/regional-rows");
    eventually(|| std::fs::read_dir(&folder).unwrap().count(), |runs| *runs == 0);
    let changes = [("experiment", KEY), ("flow", "pay")]
        .map(|(kind, name)| json!({ "kind": kind, "name": name, "op": "delete" }));
    let deletion = json!({ "request_id": "delete", "why": "a test", "changes": changes,
        "accept": ["refuses_requests"] });
    applied(&cluster, cluster.post(1, "/v1/changes", &deletion));
    assert_refused(&cluster.get(3, &format!("/v1/decisions/{id}")), 421, &[WRONG_REGION]);
    assert_eq!(cluster.get(1, &format!("/v1/decisions/{id}")).status, 200);
}

/// Node 3 gets the series of a flow without regions, but not the earlier one of a limited flow.
fn count_in_two_flows(cluster: &Regions) {
    for (name, regions) in [("near", json!(["eu"])), ("everywhere", json!([]))] {
        let flow = json!({ "flow": name, "regions": regions, "rules": [name],
            "fields": { "card": { "type": "symbol" }, "amount": { "type": "int" } } });
        let rules = json!({ "rule_set": name, "flow": name, "rules": [{ "id": "often",
            "when": r#"window_count("1h", card) > 5"#, "then": { "points": 1, "reason": "OFTEN" } }] });
        let changes = [put("flow", name, &flow), put("rule_set", name, &rules)];
        let change = json!({ "request_id": name, "why": "a test", "changes": changes });
        applied(cluster, cluster.post(1, "/v1/changes", &change));
        cluster.decide(2, name, &payment(1));
    }
    let series =
        |node| cluster.get(node, "/v1/status").body["runtime"]["journal"]["window_series"].as_u64();
    let seen = eventually(|| [1, 3].map(series), |seen| seen[0] >= Some(2) && seen[1] >= Some(1));
    assert_eq!(seen, [Some(2), Some(1)]);
    let query = json!({ "flow": "near", "key": "card-1" });
    assert_refused(&cluster.post(3, "/v1/admin/windows", &query), 421, &[WRONG_REGION]);
}

fn ask_as_a_client_outside(cluster: &Regions, id: &str) {
    let (record, export) = (format!("/v1/decisions/{id}"), format!("/v1/experiments/{KEY}/export"));
    for response in [
        cluster.post(3, "/v1/decisions/pay", &payment(1)),
        cluster.post(3, "/v1/decisions/pay:batch", &json!({ "items": [payment(1)] })),
        cluster.get(3, &record),
        cluster.post(3, &format!("{record}:replay"), &json!({})),
        cluster.get(3, &export),
    ] {
        assert_refused(&response, 421, &[WRONG_REGION, "node 3 is in us", &cluster.address(1)]);
    }
    assert!(cluster.get(1, &record).status == 200 && cluster.get(1, &export).status == 200);
    assert!(!cluster.get(3, "/v1/decisions?flow=pay").body.to_string().contains(id));

    let flag = json!({ "state": "ENABLED", "variants": { "off": false, "on": true },
        "defaultVariant": "off", "targeting": { "if": [true, "on"] }, "regions": ["us"] });
    applied(cluster, cluster.put(1, "flag", "f", &flag));
    let context = json!({ "context": { "targetingKey": "u" } });
    let read =
        |node| cluster.post(node, "/ofrep/v1/evaluate/flags/f", &context).body["value"] == true;
    assert_eq!([1, 2, 3].map(read), [false, false, true]);
}

/// Sends requests with the certificate of node 3 to node 2, which has the data.
fn ask_as_a_member_outside(cluster: &Regions, id: &str) {
    fn send(cluster: &Regions, topic: &str, request: &impl Serialize) -> Vec<u8> {
        let attacker = Attacker::with(&cluster.dir(3).join("data/identity"));
        let bytes = wire::encode_request(topic, request).unwrap();
        attacker.call((2, &cluster.address(2)), PeerChannel::Blob, bytes).unwrap()
    }
    let code = |response: Vec<u8>| wire::decode_response::<()>(&response).unwrap_err().code;
    let stored = cluster.get(1, &format!("/v1/objects/experiment/{KEY}")).body["body"].clone();
    let run = serde_json::from_value::<ExperimentDefinition>(stored).unwrap().run_id();
    // The numbers are the positions of the variants `Export`, `Find` and `Prepare`.
    let export = (run, 0_u64, 5_u32, 0_u16, 0_u64, None::<u8>);
    assert_eq!(code(send(cluster, "regional_rows", &export)), Code::MembershipRefused);
    let id = id.parse::<DecisionId>().unwrap().0;
    let found = send(cluster, "regional_rows", &(run, 0_u64, 3_u32, vec![id]));
    assert!(found.windows(32).any(|bytes| bytes == [id.to_le_bytes(), [0; 16]].concat()));
    let query = json!({ "flow": "pay", "as_of": "2026-01-01", "data": {}, "training": {} });
    let set = ("job", 0_u64, query.to_string(), 0_u32, vec![3_u16]);
    assert_eq!(code(send(cluster, "sets", &set)), Code::WrongRegion);
    assert!(cluster.metric(2, "verdict_region_refusals_total") > 0.0);
}

fn erase_while_a_region_is_away(cluster: &Regions) {
    let erase = || {
        let request = ApiRequest::get("/v1/units/stranger");
        cluster.send(1, ApiRequest { method: "DELETE".parse().unwrap(), ..request })
    };
    cluster.kill(3);
    assert_refused(&erase(), 503, &["0 of 1 members in us"]);
    // The node now claims to be in the flow's region. The cluster does not believe it.
    cluster.set_variable("VERDICT_NODE_REGION", Some("eu"));
    cluster.start_again(3);
    cluster.set_variable("VERDICT_NODE_REGION", None);
    let read_log = || std::fs::read_to_string(cluster.dir(3).join("node.log")).unwrap();
    eventually(|| read_log().contains("may not move from the region us to eu"), |found| *found);
    assert_refused(&cluster.post(3, "/v1/decisions/pay", &payment(1)), 421, &[WRONG_REGION]);
    eventually(|| erase().status, |status| *status < 300);
}

#[test]
#[ignore = "long: many nodes behind slow links"]
fn models_rollouts_and_jobs_wait_for_the_regions_of_their_flow_only() {
    let places = [Place::voter("eu", "a"), Place::learner("us", "a"), Place::learner("ap", "a")];
    let layout = Layout::near(&places)
        .with("VERDICT_CLUSTER_ACTIVATION_WAIT_MS", "1500")
        .with("VERDICT_NODE_LEARNING", "true")
        .with("VERDICT_LEARNING_INTERVAL_MS", "50")
        .with("VERDICT_ROLLOUTS_INTERVAL_MS", "100");
    let cluster = Regions::start(layout);
    cluster.kill(3);
    for command in champion_commands(cluster.folder.path(), &["--network", "scorecard"]).unwrap() {
        cluster.run(1, &command.iter().map(String::as_str).collect::<Vec<_>>());
    }
    cluster.run(1, &["apply", &format!("{EXAMPLE}/catalogue")]);
    let evidence = |regions: &[&str]| {
        let changing = || limit(&cluster, "checkout", regions);
        applied(&cluster, eventually(changing, |response| response.status == 200));
        let history = cluster.get(1, "/v1/history?kind=flow&name=checkout&limit=1").body;
        list(&history["entries"][0]["evidence"])
            .iter()
            .map(|it| it["node_id"].clone())
            .collect::<Json>()
    };
    assert_eq!(evidence(&["eu"]), json!([1]));
    assert_refused(&limit(&cluster, "checkout", &["ap"]), 503, &["VD0611", "node 3"]);

    // Without regions, the silent node would hold the rollout, and the learner would get the job.
    let step = json!({ "share": 50, "samples_min": 1_000_000 });
    let rollout = json!({ "rollout": "r", "flow": "checkout", "steps": [step],
        "levels": { "medium": 100, "high": 200, "critical": 850 },
        "guardrails": [{ "measure": "decline_rate" }] });
    applied(&cluster, cluster.put(1, "rollout", "r", &rollout));
    let is_canary = |report: &Json| report["phase"] == "canary";
    let report = eventually(|| cluster.get(1, "/v1/rollouts/r").body, is_canary);
    assert_eq!(report["silent_nodes"], json!([]));
    verb(&cluster, "/v1/rollouts/r:abort");
    let learning = json!({ "learning": "risk", "flow": "checkout", "triggers": [] });
    applied(&cluster, cluster.put(1, "learning", "risk", &learning));
    let start = json!({ "request_id": "job", "why": "a test", "model": "risk" });
    let job = applied(&cluster, cluster.post(1, "/v1/learning/jobs", &start));
    let path = format!("/v1/learning/jobs/{}", job["applied"][0]["name"].as_str().unwrap());
    assert_eq!(eventually(|| cluster.get(1, &path).body, |job| job["node"].is_u64())["node"], 1);

    // A region that cannot load the model follows the catalogue, but does not get the flow.
    let model = cluster.get(1, "/v1/objects/model/champion").body;
    let hash = model["body"]["content_hash"].as_str().unwrap();
    let obstacle = cluster.dir(3).join(format!("data/blobs/.partial-{hash}"));
    std::fs::write(&obstacle, "no folder").unwrap();
    cluster.start_again(3);
    assert_eq!(evidence(&["eu", "us"]), json!([1, 2]));
    let widening = || limit(&cluster, "checkout", &["eu", "ap"]);
    assert_refused(&widening(), 503, &["VD0611", "node 3"]);
    std::fs::remove_file(&obstacle).unwrap();
    assert_eq!(evidence(&["eu", "ap"]), json!([1, 3]));
    let decision = cluster.decide(3, "checkout", &Payment::numbered(1).request());
    assert_eq!(decision["degraded"], json!([]));
}
