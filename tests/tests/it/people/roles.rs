//! Each role against each route for cases, streams and drafts.

use serde_json::{Value as Json, json};

use super::{Team, key};

const KEYS: [&str; 8] =
    ["decider", "viewer", "drafter", "reviewer", "editor", "with-cases", "releaser", "operator"];

/// A request, its body, and for each of [`KEYS`] whether it is admitted.
const TABLE: &[(&str, &str, &str)] = &[
    ("GET /v1/queues", "", ".xxxxxxx"),
    ("GET /v1/queues/desk", "", ".xxxxxxx"),
    ("GET /v1/cases?queue=desk", "", ".xxxxxxx"),
    ("POST /v1/queues/desk/cases", r#"{"decision_ids":["x"]}"#, "....xxxx"),
    ("POST /v1/cases:next", "{}", "...x.x.x"),
    ("GET /v1/cases/9", "", ".xxxxxxx"),
    ("GET /v1/cases/9/context", "", "...x.x.x"),
    ("POST /v1/cases/9:take", "{}", "...x.x.x"),
    ("POST /v1/cases/9:release", "{}", "...x.x.x"),
    ("POST /v1/cases/9:escalate", "{}", "...x.x.x"),
    ("POST /v1/cases/9:resolve", r#"{"reason":"fraud"}"#, "...x.x.x"),
    ("POST /v1/cases/9/notes", r#"{"text":"t"}"#, "...x.x.x"),
    ("GET /v1/streams/resolutions", "", "xxxxxxxx"),
    ("GET /v1/streams/decisions", "", ".xxxxxxx"),
    ("GET /v1/streams/outcomes", "", ".xxxxxxx"),
    ("GET /v1/drafts", "", ".xxxxxxx"),
    ("GET /v1/drafts/d", "", ".xxxxxxx"),
    ("POST /v1/drafts/d", r#"{"why":"w","changes":[]}"#, "..x.xxxx"),
    ("DELETE /v1/drafts/d", "", "..x.xxxx"),
    ("POST /v1/drafts/d/comments", r#"{"text":"t"}"#, "..x.xxxx"),
    ("POST /v1/drafts/d/backtest", r#"{"id":"x"}"#, "..x.xxxx"),
    ("POST /v1/drafts/d/approve", r#"{"content":"x"}"#, "....xxxx"),
    ("POST /v1/drafts/d/publish", r#"{"content":"x"}"#, "....xxxx"),
    ("DELETE /v1/drafts/d/publish", "", "....xxxx"),
    ("GET /sign-on", "", "xxxxxxxx"),
    ("POST /sign-on", r#"{"redirect_uri":"x"}"#, "xxxxxxxx"),
    ("POST /sign-on/finish", r#"{"redirect_uri":"x","verifier":"x","code":"x"}"#, "xxxxxxxx"),
    ("POST /v1/decisions/pay", r#"{"input":{}}"#, "xxx.xxxx"),
    ("POST /v1/outcomes", r#"{"outcomes":[]}"#, "xxx.xxxx"),
];

#[test]
fn each_role_gets_only_its_routes_at_the_leader_and_at_a_follower() {
    let team = Team::new(&["eu", "eu"], "", json!({}));
    team.put(&[key("with-cases", json!({ "role": "editor", "cases": true }))]);
    for (line, body, expected) in TABLE {
        let body: Json = serde_json::from_str(body).unwrap_or_default();
        for node in 0..2 {
            let admitted = KEYS.map(|name| match team.send(node, name, line, &body).unwrap() {
                refused if refused.body["code"] == "VD0802" => '.',
                other if matches!(other.status, 401 | 403 | 500..) => {
                    panic!("{line} by {name}: {}", other.body)
                }
                _ => 'x',
            });
            assert_eq!(String::from_iter(admitted), *expected, "{line} at node {node}");
        }
    }
}
