//! Tests of outcomes, exposure records and exports.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::support::{change, decide, draft, flow_and_metric, put, report};
use crate::admin::Operator;
use crate::cluster::harness::{Cluster, read_response};
use crate::process::eventually;

fn running(mut experiment: Json) -> Json {
    experiment["state"] = "running".into();
    put("experiment", experiment["experiment"].as_str().unwrap(), &experiment)
}

fn by_unit(id: &str, unit: &str, metric: &str, value: impl Into<Json>) -> Json {
    json!({ "id": id, "unit": unit, "metric": metric, "value": value.into() })
}

fn converted(id: &str, decision_id: &Json) -> Json {
    json!({ "id": id, "decision_id": decision_id, "metric": "converted", "value": true })
}

fn accept(cluster: &Cluster, node: usize, outcomes: &[Json]) -> Json {
    let response = report(cluster, node, outcomes);
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

fn erase(cluster: &Cluster, unit: &str) {
    let request = cluster.agent.delete(format!("{}/v1/units/{unit}", cluster.nodes[0].http));
    assert_eq!(
        read_response(request.header("X-API-Key", &cluster.key).call()).unwrap().status,
        200
    );
}

/// Reads an export without gaps in small pages, each from another node. Returns its lines and end.
fn export_since(cluster: &Cluster, key: &str, since: &str) -> (Vec<Json>, String) {
    let (mut lines, mut query, mut node) = (Vec::new(), format!("since={since}"), 0);
    loop {
        let path = format!("/v1/experiments/{key}/export?limit=9&{query}");
        let page = cluster.get(node, &path, 0).unwrap().body;
        assert_eq!(page["gaps"], json!([]), "{page}");
        lines.extend_from_slice(page["lines"].as_array().unwrap());
        let Some(next) = page["next"].as_str() else {
            return (lines, page["until"].as_str().unwrap().to_owned());
        };
        (query, node) = (format!("cursor={next}"), (node + 1) % cluster.nodes.len());
    }
}

fn export(cluster: &Cluster, key: &str) -> Vec<Json> {
    export_since(cluster, key, "2020-01-01").0
}

/// Returns the sorted values of a member.
fn column<'a>(lines: &'a [Json], name: &str) -> Vec<&'a str> {
    let mut values: Vec<&str> =
        lines.iter().map(|line| line[name].as_str().unwrap_or("")).collect();
    values.sort_unstable();
    values
}

fn assert_not_in_journal(cluster: &Cluster, text: &str) {
    for node in &cluster.nodes {
        let bytes = std::fs::read(node.dir.join("data/journal/segment-0000000001.vj")).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains(text));
    }
}

#[test]
fn outcomes_are_checked_and_reach_each_unit_once() {
    let mut cluster = Cluster::up(1, &[]);
    let early = [by_unit("early", "card-9", "converted", 1)];
    assert_eq!(accept(&cluster, 0, &early)["unread"], json!(["converted"]));
    let (mut objects, mut experiment) = (flow_and_metric(), draft("shops"));
    objects[0]["body"]["fields"]["card"]["sensitive"] = true.into();
    objects[0]["body"]["fields"]["shop"] = json!({ "type": "symbol" });
    experiment["unit"] = "shop".into();
    let label = json!({ "label": "fraud", "mature_after": "1d",
        "outcomes": [{ "outcome": "analyst", "values": ["fraud"], "means": "positive" }] });
    objects.extend([running(experiment), put("label", "fraud", &label)]);
    let revision = change(&cluster, &objects);
    reject_wrong_outcomes(&cluster);
    assert!(export(&cluster, "shops").is_empty());

    let decide = |request_id: &str, test: bool| {
        let body = json!({ "request_id": request_id, "test": test, "as_of": "2021-01-01T00:00:00Z",
            "input": { "card": "card-1", "shop": "shop-1", "amount": 1 } });
        cluster.post(0, "/v1/decisions/pay", &body, revision).unwrap().body["decision_id"].take()
    };
    let (real, test) = (decide("real", false), decide("test", true));
    assert_eq!(decide("real", false), real);
    let outcomes = [converted("real", &real), converted("test", &test), early[0].clone()];
    assert_eq!(accept(&cluster, 0, &outcomes)["unread"], json!([]));
    cluster.signal(0, "-KILL");
    cluster.restart(0);
    let repeated = accept(&cluster, 0, &outcomes);
    assert_eq!(column(repeated["outcomes"].as_array().unwrap(), "state"), ["repeated"; 3]);
    let lines = export(&cluster, "shops");
    assert_eq!(column(&lines, "unit"), ["card-1", "card-9", "shop-1", "shop-1"]);
    assert!(lines[0]["id"] == real && lines[0]["at"].as_str() > Some("2022"), "{}", lines[0]);
    assert_not_in_journal(&cluster, "card-");

    // Neither a retry nor a later outcome of the old decision brings an erased unit back.
    erase(&cluster, "shop-1");
    erase(&cluster, "card-9");
    accept(&cluster, 0, &[&outcomes[..], &[converted("late", &real)]].concat());
    assert_eq!(column(&export(&cluster, "shops"), "unit"), ["card-1", "card-1"]);
}

fn reject_wrong_outcomes(cluster: &Cluster) {
    let mut future = by_unit("wrong", "card-1", "converted", 1);
    future["at"] = "2999-01-01T00:00:00Z".into();
    let unknown = |node| {
        let id = verdict_journal::DecisionId::new(verdict_supervision::clock::now(), node, 1);
        converted("wrong", &id.to_string().into())
    };
    for (outcome, member) in [
        (by_unit("wrong", "card-1", "converted", "NaN"), "value"),
        (by_unit("wrong", "card-1", "converted", Json::Null), "value"),
        (by_unit("wrong", "card-1", "converted", -1e300), "value"),
        (by_unit("wrong", "card-1", "analyst", true), "value"),
        (future, "at"),
        (unknown(1), "decision_id"),
        (unknown(999), "decision_id"),
    ] {
        let outcomes = [by_unit("valid", "card-1", "converted", 1), outcome];
        let body = report(cluster, 0, &outcomes).body;
        assert_eq!(body["code"], "VD0408", "{}: {body}", outcomes[1]);
        assert_eq!(body["faults"][0]["path"], format!("outcomes[1].{member}"), "{body}");
    }
}

#[test]
fn an_export_has_the_records_of_all_nodes_or_names_the_gap() {
    let operator = Operator::new(3);
    let cluster = &operator.cluster;
    let flag = json!({ "state": "ENABLED", "variants": { "a": 1, "b": 2 }, "defaultVariant": "a",
        "experiment": "banner" });
    let banner = json!({ "experiment": "banner", "metrics": ["converted"], "arms": [
        { "name": "a", "weight": 50, "variant": "a" }, { "name": "b", "weight": 50, "variant": "b" }] });
    let objects = vec![running(draft("levels")), running(banner), put("flag", "banner", &flag)];
    let viewer = operator.enrol_operator("viewer", &["--role", "viewer"]);
    let revision = change(cluster, &[flow_and_metric(), objects].concat());
    for node in 0..3 {
        assert_eq!(cluster.get(node, "/v1/status", revision).unwrap().status, 200);
    }
    expose_by_a_flag(cluster);
    let whole = export_during_traffic(cluster);

    let (status, summary, lines) = export_by_command(&operator, &viewer);
    assert_eq!((status, &summary["exposures"]), (Some(0), &json!(whole.len())), "{summary}");
    assert_eq!(column(&lines, "unit_hash"), column(&whole, "unit_hash"));
    assert!(!Json::from(lines).to_string().contains("card-"));
    operator.run(&["experiment", "export", "levels", "--out", "all.parquet"]);
    assert!(std::fs::read(operator.path("all.parquet")).unwrap().ends_with(b"PAR1"));

    // The receipt waits for the copy, which then has all earlier records.
    assert_eq!(report(cluster, 2, &[by_unit("note", "nobody", "note", 1)]).status, 200);
    cluster.signal(2, "-KILL");
    let is_whole =
        |lines: &[Json]| lines.len() == whole.len() && whole.iter().all(|it| lines.contains(it));
    let (status, summary, lines) = export_by_command(&operator, &operator.key);
    let gap = &summary["gaps"][0];
    assert_eq!(json!([status, gap["node_id"], gap["reason"]]), json!([3, 3, "unavailable"]));
    assert!(summary["next_since"].is_null() && is_whole(&lines), "{summary}");

    let remove = || operator.run_with(&operator.key, &["members", "remove", "3"]).code;
    eventually(remove, |code| *code == Some(0));
    let export = || export_by_command(&operator, &operator.key);
    let (_, summary, lines) = eventually(export, |(status, ..)| *status == Some(0));
    assert!(summary["next_since"].is_string() && is_whole(&lines), "{summary}");
}

fn export_by_command(operator: &Operator, key: &Path) -> (Option<i32>, Json, Vec<Json>) {
    let output = operator.run_with(key, &["experiment", "export", "levels", "--out", "all"]);
    let summary = output.stdout.parse().expect(&output.stderr);
    let text = std::fs::read_to_string(operator.path("all")).expect(&output.stdout);
    (output.code, summary, text.lines().map(|line| line.parse().unwrap()).collect())
}

/// Checks that consecutive exports add up to what clients saw, and returns the whole export.
fn export_during_traffic(cluster: &Cluster) -> Vec<Json> {
    let (mut pieces, mut since) = (Vec::new(), "2020-01-01".to_owned());
    let decisions: Vec<Json> = std::thread::scope(|scope| {
        let traffic = scope.spawn(|| {
            // The decisions of a batch have the time of its arrival, but are written later.
            let batch = json!({ "items": vec![json!({ "input": { "card": "card-0", "amount": 1 } }); 300] });
            let batch = cluster.post(0, "/v1/decisions/pay:batch", &batch, 0).unwrap().body;
            let single = (0..60).map(|unit| decide(cluster, unit as usize % 3, unit, 0));
            single.chain(batch["items"].as_array().unwrap().clone()).collect()
        });
        loop {
            let is_last = traffic.is_finished();
            let (lines, until) = export_since(cluster, "levels", &since);
            pieces.extend(lines);
            since = until;
            if is_last {
                return traffic.join().unwrap();
            }
        }
    });
    assert_eq!(column(&pieces, "id"), column(&decisions, "decision_id"));
    for decision in &decisions {
        let line = pieces.iter().find(|line| line["id"] == decision["decision_id"]).unwrap();
        assert_eq!(
            (&line["arm"], &line["outcome"]),
            (&decision["experiment"]["arm"], &decision["outcome"])
        );
    }
    export(cluster, "levels")
}

fn expose_by_a_flag(cluster: &Cluster) {
    let evaluate = |flag: &str, header: Option<&str>| {
        let url = format!("{}/ofrep/v1/evaluate/flags{flag}", cluster.nodes[1].http);
        let mut request = cluster.agent.post(url).header("X-API-Key", &cluster.key);
        if let Some(value) = header {
            request = request.header("X-Verdict-Exposure", value);
        }
        let body = r#"{"context":{"targetingKey":"visitor-1"}}"#;
        let response = request.content_type("application/json").send(body).unwrap();
        let id = response.headers().get("X-Verdict-Exposure-Id");
        (id.map(|id| id.to_str().unwrap().to_owned()), read_response(Ok(response)).unwrap())
    };
    for (flag, header, status) in [
        ("/banner", None, 200),
        ("/banner", Some("false"), 200),
        ("/banner", Some("yes"), 400),
        ("/absent", Some("true"), 404),
        ("", Some("true"), 200),
    ] {
        let (id, response) = evaluate(flag, header);
        assert_eq!((id, response.status), (None, status), "{flag} {header:?}");
    }
    let (id, response) = evaluate("/banner", Some("true"));
    let (id, get) = (id.unwrap(), |node, path: &str| cluster.get(node, path, 0).unwrap());
    let record = get(2, &format!("/v1/exposures/{id}")).body;
    assert_eq!((&record["arm"], &record["unit"]), (&response.body["variant"], &json!("visitor-1")));
    let search = "/v1/exposures?flag=banner&experiment=banner";
    assert_eq!(get(1, search).body["exposures"], json!([record]));
    assert_eq!(get(1, "/v1/decisions").body["decisions"], json!([]));
    assert_eq!(get(1, &format!("/v1/decisions/{id}")).status, 404);
    accept(cluster, 0, &[converted("click", &record["id"])]);
    for node in 0..3 {
        accept(cluster, node, &[by_unit("retried", "visitor-1", "converted", 1)]);
    }
    assert_eq!(column(&export(cluster, "banner"), "unit"), ["visitor-1"; 3]);
    assert_not_in_journal(cluster, "visitor-1");

    erase(cluster, "visitor-1");
    assert_eq!(get(2, &format!("/v1/exposures/{id}")).status, 410);
    assert_eq!(get(1, search).body["exposures"][0]["unit"], Json::Null);
    assert!(export(cluster, "banner").is_empty());
}
