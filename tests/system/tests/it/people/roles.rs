//! Each role against each route for cases, streams and drafts, and each person against each action.

use serde_json::{Value as Json, json};

use super::{Team, key};
use crate::experiments::support::put;

const KEYS: [&str; 8] =
    ["decider", "viewer", "drafter", "reviewer", "editor", "with-cases", "releaser", "operator"];

/// A request, its body, and for each of [`KEYS`] whether it is admitted.
const TABLE: &[(&str, &str, &str)] = &[
    ("GET /v1/queues", "", ".xxxxxxx"),
    ("GET /v1/queues/desk", "", ".xxxxxxx"),
    ("GET /v1/cases?queue=desk", "", ".xxxxxxx"),
    ("POST /v1/queues/desk/cases", r#"{"decision_ids":["x"]}"#, "....xxxx"),
    ("POST /v1/queues/desk/close", r#"{"why":"a flood"}"#, ".....x.x"),
    ("POST /v1/cases:next", "{}", "...x.x.x"),
    ("GET /v1/cases/9", "", ".xxxxxxx"),
    ("GET /v1/cases/9/context", "", "...x.x.x"),
    ("POST /v1/cases/9:take", "{}", "...x.x.x"),
    ("POST /v1/cases/9:release", "{}", "...x.x.x"),
    ("POST /v1/cases/9:escalate", "{}", "...x.x.x"),
    ("POST /v1/cases/9:assign", "{}", "...xxxxx"),
    ("POST /v1/cases/9:resolve", r#"{"reason":"fraud"}"#, "...x.x.x"),
    ("POST /v1/cases/9:reopen", r#"{"reason":"wrong"}"#, "...x.x.x"),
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
    ("GET /v1/offsets/pay", "", "xxxxxxxx"),
    (
        "POST /v1/offsets/pay",
        r#"{"topic":"t","topic_id":"i","is_recreated":false,"partitions":[]}"#,
        "xxx.xxxx",
    ),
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

/// `drafter` and `analyst` are viewers with the scope `drafts`. `ann` and `bo` are reviewers.
const PEOPLE: [&str; 9] =
    ["viewer", "drafter", "analyst", "ann", "bo", "reviewer", "editor", "releaser", "operator"];

const SAVED: &str = "drafter save";
const APPROVED: &str = "drafter save, releaser approve";
const SCHEDULED: &str = "drafter save, releaser approve, releaser schedule";
const REVIEWED: &str = "ann take, ann fraud";
const DISPUTED: &str = "ann take, ann fraud, bo take, bo legitimate";

/// The steps so far on a guarded draft or on a case, an action, and which of [`PEOPLE`] succeed.
const ACTIONS: &[(&str, &str, &str)] = &[
    ("", "save", ".xx...xxx"),
    (SAVED, "comment", ".xx...xxx"),
    (SAVED, "save", ".x....xxx"),
    (SAVED, "discard", ".x....xxx"),
    (SAVED, "approve", ".......xx"),
    ("drafter save, releaser save, editor save", "approve", "........x"),
    (SAVED, "publish", "........."),
    (SAVED, "schedule", "........."),
    (SAVED, "override", "........x"),
    (APPROVED, "publish", "......xxx"),
    (APPROVED, "schedule", "......xxx"),
    ("drafter save, releaser approve, drafter save", "publish", "........."),
    (SCHEDULED, "save", "......xxx"),
    (SCHEDULED, "discard", "......xxx"),
    (SCHEDULED, "unschedule", "......xxx"),
    ("", "take", "...xxx..x"),
    ("ann take", "take", "...x....."),
    ("ann take", "fraud", "...x....."),
    ("ann take", "escalate", "...x....."),
    (REVIEWED, "take", "....xx..x"),
    (DISPUTED, "take", ".....x..x"),
    ("ann take, ann escalate, bo take, bo escalate", "take", ".....x..x"),
];

fn is_of_case(action: &str) -> bool {
    matches!(action, "take" | "escalate" | "fraud" | "legitimate")
}

/// Has a person act on the draft or the case with a number, and returns whether that succeeds.
fn act(team: &Team, number: usize, person: &str, action: &str) -> bool {
    let (draft, case) = (format!("/v1/drafts/d{number}"), format!("POST /v1/cases/{number}"));
    let content = || team.get("viewer", &draft)["draft"]["content"].take();
    let publish = format!("POST {draft}/publish");
    let (line, body) = match action {
        "save" => {
            let change = put("setting", &format!("s{number}"), &json!(rand::random::<u32>()));
            (format!("POST {draft}"), json!({ "why": "a test", "changes": [change] }))
        }
        "comment" => (format!("POST {draft}/comments"), json!({ "text": "why?" })),
        "discard" => (format!("DELETE {draft}"), Json::Null),
        "approve" => (format!("POST {draft}/approve"), json!({ "content": content() })),
        "publish" => (publish, json!({ "content": content() })),
        "schedule" => (publish, json!({ "content": content(), "at": "2099-01-01T00:00:00Z" })),
        "override" => (publish, json!({ "content": content(), "emergency": "an attack" })),
        "unschedule" => (format!("DELETE {draft}/publish"), Json::Null),
        "take" | "escalate" => (format!("{case}:{action}"), json!({})),
        reason => (format!("{case}:resolve"), json!({ "reason": reason })),
    };
    let response = team.send(0, person, &line, &body).unwrap();
    let is_refused = ["VD0802", "VD0616", "VD0415"].iter().any(|it| response.body["code"] == *it);
    assert!(response.status == 200 || is_refused, "{line} by {person}: {}", response.body);
    !is_refused
}

#[test]
fn each_person_may_do_only_their_part_to_a_draft_and_to_a_case() {
    let team = Team::new(&["eu"], "", json!({ "second_review_percent": 100 }));
    team.put(&[
        key("analyst", json!({ "role": "viewer", "drafts": true })),
        put("guard", "main", &json!({ "guard": "main", "objects": ["setting"] })),
    ]);
    let cases = PEOPLE.len() * ACTIONS.iter().filter(|row| is_of_case(row.1)).count();
    for card in 0..cases {
        team.pay(0, &format!("card-{card}"), 500);
    }
    team.wait_for_open(cases as u64);
    let (mut case_numbers, mut draft_numbers) = (1_usize.., 1_usize..);
    for (steps, action, expected) in ACTIONS {
        let succeeded = PEOPLE.map(|person| {
            let numbers = if is_of_case(action) { &mut case_numbers } else { &mut draft_numbers };
            let number = numbers.next().unwrap();
            for (earlier, step) in steps.split(", ").filter_map(|it| it.split_once(' ')) {
                assert!(act(&team, number, earlier, step), "{earlier} {step} of {steps}");
            }
            if act(&team, number, person, action) { 'x' } else { '.' }
        });
        assert_eq!(String::from_iter(succeeded), *expected, "{action} after {steps}");
    }
}
