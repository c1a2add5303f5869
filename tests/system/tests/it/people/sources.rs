//! Sources: what leaves the node, what comes back, and what a failure does.

use serde_json::{Value as Json, json};

use super::Team;
use crate::experiments::support::put;
use crate::outbound::Remote;

#[test]
fn a_source_is_asked_once_and_its_failures_are_marked() {
    let remote = Remote::start(&[
        "200 OK\n\n{\"content\": \"```json\\n{\\\"age\\\": 1}```\", \"staff\": [{\"n\": \"Bo\", \"id\": 1}]}",
        "200 OK\n\n{\"content\": {\"age\": \"old\"}}",
        "404 Not Found",
        "200 OK\n\n{\"error\": \"quota\"}",
    ]);
    let settings = format!(
        "[sources.registry]\nurl = \"http://{}/v1?key=k\"\ntimeout_ms = 9000\nheaders = {{ token = \"t\" }}",
        remote.address
    );
    let team = Team::new(&["eu"], &settings, Json::Null);
    let mut flow = json!({ "flow": "ask", "rules": ["ask"], "unit": "name",
        "fields": { "name": { "type": "string" }, "owner": { "type": "string", "sensitive": true } },
        "sources": { "registry": { "when": "name != \"known\"", "path": "/firms/{name}", "body": { "q": "is {name}" },
            "cache": "1h", "fields": { "age": { "type": "int", "at": "/content/age" },
                "staff": { "type": "parties", "party": { "name": "/n", "role": "owner" } } } } },
        "tests": [{ "input": { "name": "x" }, "sources": { "registry": { "age": 0 } }, "expect": { "outcome": "decline" } },
            { "input": { "name": "known" }, "sources": { "registry": { "age": 0 } }, "expect": { "outcome": "review" } }] });
    let rule = json!({ "id": "young", "when": "sources.registry.age < 2", "unknown": "review", "then": { "outcome": "decline" } });
    team.put(&[
        put("flow", "ask", &flow),
        put("rule_set", "ask", &json!({ "rule_set": "ask", "flow": "ask", "rules": [rule] })),
    ]);
    let decide = |name: &str| {
        team.ok(
            "decider",
            "POST /v1/decisions/ask",
            &json!({ "input": { "name": name, "owner": "Ann" } }),
        )
    };

    let [first, cached] = [decide("../\"{owner}?"), decide("../\"{owner}?")];
    assert_eq!([&first["outcome"], &cached["outcome"]], ["decline"; 2]);
    let record = format!("GET /v1/decisions/{}", first["decision_id"].as_str().unwrap());
    assert_eq!(
        team.ok("operator", &record, &Json::Null)["input"]["sources.registry.staff"],
        json!([{ "name": "Bo", "role": "owner" }])
    );
    let replay = format!("POST /v1/decisions/{}:replay", first["decision_id"].as_str().unwrap());
    assert_eq!(team.ok("operator", &replay, &json!({}))["equal"], true);
    assert_eq!(decide("known")["degraded"], json!([]));
    assert_eq!(decide("..")["degraded"], json!(["source_invalid:registry"]));
    let path = std::mem::replace(&mut flow["sources"]["registry"]["path"], json!("/{owner}"));
    let change = json!({ "request_id": "owner", "why": "a test", "accept": ["source_unusable"],
        "changes": [put("flow", "ask", &flow)] });
    team.ok("operator", "POST /v1/changes", &change);
    assert_eq!(decide("a")["degraded"], json!(["source_failed:registry"]));
    let [call] = &remote.calls.lock().clone()[..] else { panic!("one call") };
    assert!(
        call.head.starts_with("POST /v1/firms/..%2F%22%7Bowner%7D%3F?key=k ")
            && call.head.contains("token: t"),
        "{call:?}"
    );
    assert_eq!(call.json(), json!({ "q": "is ../\"{owner}?" }));

    flow["sources"]["registry"]["path"] = path;
    team.put(&[put("flow", "ask", &flow)]);
    for (at, state) in
        ["invalid", "not_found", "invalid"].into_iter().chain(["failed"; 20]).enumerate()
    {
        let decision = decide(&at.to_string());
        assert_eq!(
            [&decision["outcome"], &decision["degraded"][0]],
            ["review", &format!("source_{state}:registry")]
        );
    }
    assert!(remote.calls.lock().len() < 20, "the breaker is open");
}
