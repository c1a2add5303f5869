//! Tests of API keys in the catalogue, and of the permissions of roles.

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use serde_json::{Value as Json, json};
use verdict_cluster::keys::{LastKey, digest};
use verdict_config::Code;
use verdict_consensus::Limits;

use crate::flag_events::{Events, stream_address};
use crate::gateway::{Reply, World, payment};

async fn change(world: &World, by: &str, id: &str, changes: Json) -> Reply {
    let body = json!({"request_id": id, "why": "a test", "changes": changes});
    world.send(by, "POST", "/v1/changes", body.to_string().as_bytes()).await
}

fn put_key(name: &str, secret: &str, role: &str, more: Json) -> Json {
    let mut body = json!({"role": role, "hash": hex::encode(digest(secret))});
    for (key, value) in more.as_object().unwrap() {
        body[key] = value.clone();
    }
    json!([{"kind": "key", "name": name, "op": "put", "body": body}])
}

async fn decide(world: &World, key: &str, flow: &str) -> u16 {
    let path = format!("/v1/decisions/{flow}");
    world.send(key, "POST", &path, payment(1.0).to_string().as_bytes()).await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catalogue_key_is_accepted_until_it_is_revoked() {
    let world = World::start(|_| {}).await;
    assert_eq!(decide(&world, "vk_shop", "payment").await, 401);
    let put = put_key("shop", "vk_shop", "decider", json!({"comment": "the shop"}));
    assert_eq!(change(&world, "releaser", "r1", put.clone()).await.status, 403);
    assert_eq!(change(&world, "operator", "r2", put).await.status, 200);
    assert_eq!(decide(&world, "vk_shop", "payment").await, 200);
    let reply = world.send("vk_shop", "GET", "/v1/status", b"").await;
    assert_eq!(reply.status, 403, "a decider looks at nothing");

    // A higher role applies at once, and the history contains the name of the key.
    let put = put_key("shop", "vk_shop", "editor", json!({}));
    assert_eq!(change(&world, "operator", "r3", put).await.status, 200);
    let list = json!([{"kind": "list", "name": "words", "op": "put", "body": {"entries": []}}]);
    assert_eq!(change(&world, "vk_shop", "r4", list).await.status, 200);
    let history = world.get("/v1/history?kind=list").await.json();
    assert_eq!(history["entries"][0]["author"], "shop");

    // Streams opened with the key end when it is revoked.
    let address = stream_address(&world, "vk_shop").await;
    let mut events = Events::open(&world, &address, None).await;
    assert!(events.next().await.is_some());
    let watch = Request::get("/v1/watch").header("x-api-key", "vk_shop");
    let watched = world.gateway.handle(watch.body(Body::empty()).unwrap()).await;
    assert_eq!(watched.status(), 200);
    let last_key = LastKey::default();
    let on_kept_connection = || {
        let request = Request::get("/v1/session").header("x-api-key", "vk_shop");
        world.send_request(request.extension(last_key.clone()).body(Body::empty()).unwrap())
    };
    assert_eq!(on_kept_connection().await.status, 200);
    let delete = json!([{"kind": "key", "name": "shop", "op": "delete"}]);
    assert_eq!(change(&world, "operator", "r5", delete).await.status, 200);
    let text = watched.into_body().collect().await.unwrap().to_bytes();
    assert!(text.is_empty(), "not even the change that ended it: {text:?}");
    assert_eq!(decide(&world, "vk_shop", "payment").await, 401);
    assert_eq!(on_kept_connection().await.status, 401);
    assert!(events.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_limited_to_their_flows_and_validity() {
    let world = World::start(|_| {}).await;
    let keys = [
        ("one", json!({"flows": ["payment"]})),
        ("other", json!({"flows": ["message"]})),
        ("none", json!({"flows": []})),
        ("young", json!({"expires": "2999-01-01T00:00:00Z"})),
        ("old", json!({"expires": "2020-01-01T00:00:00Z"})),
    ];
    for (name, more) in keys {
        let put = put_key(name, &format!("vk_{name}"), "decider", more);
        let answer = change(&world, "operator", name, put).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    let table = [
        ("vk_one", "payment", 200),
        ("vk_one", "pay%6Dent", 200),
        ("vk_one", "message", 403),
        ("vk_other", "payment", 403),
        ("vk_other", "pay%6Dent", 403),
        ("vk_other", "payment:batch", 403),
        ("vk_none", "payment", 403),
        ("vk_young", "payment", 200),
        ("vk_old", "payment", 401),
    ];
    for (key, flow, status) in table {
        assert_eq!(decide(&world, key, flow).await, status, "{key} {flow}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_key_objects_are_rejected() {
    let world = World::start(|_| {}).await;
    for body in [json!({}), json!({"role": "decider", "hash": "secret"}), json!({"role": "x"})] {
        let put = json!([{"kind": "key", "name": "k", "op": "put", "body": body}]);
        let refused = change(&world, "operator", "r", put).await;
        assert_eq!((refused.status.as_u16(), refused.code().as_str()), (422, "VD0602"), "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_operators_roll_back_keys_and_members() {
    let world = World::start(|_| {}).await;
    let start = world.handle.log().catalogue().revision();
    let list = json!([{"kind": "list", "name": "words", "op": "put", "body": {"entries": []}}]);
    assert_eq!(change(&world, "editor", "r1", list).await.status, 200);
    let member = json!([{"kind": "member", "name": "n2", "op": "put", "body": {}}]);
    assert_eq!(change(&world, "operator", "r2", member).await.status, 200);
    let back = |id: &str, objects: Json| json!({"request_id": id, "why": "a test", "to_revision": start, "objects": objects});
    let only_list = json!([{"kind": "list", "name": "words"}]);
    let table = [
        ("editor", back("b1", only_list.clone()), 403),
        ("releaser", back("b2", json!([])), 403),
        ("releaser", back("b3", json!([{"kind": "member", "name": "n2"}])), 403),
        ("releaser", back("b4", only_list), 200),
        ("operator", back("b5", json!([])), 200),
    ];
    for (by, body, status) in table {
        let reply = world.send(by, "POST", "/v1/rollback", body.to_string().as_bytes()).await;
        assert_eq!(reply.status.as_u16(), status, "{by} {body}: {reply:?}");
    }
}

/// A watcher that starts before the retained history receives the first available revision, and
/// misses nothing after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_from_before_the_history_gets_the_oldest_revision() {
    let limits = Limits { history_entries_max: 4, ..Limits::default() };
    let world = World::with_limits(limits, |_| {}).await;
    for number in 0..10 {
        let body = json!({"entries": [{"value": format!("v{number}")}]});
        let put = json!([{"kind": "list", "name": "words", "op": "put", "body": body}]);
        assert_eq!(change(&world, "operator", &format!("w{number}"), put).await.status, 200);
    }
    let newest = world.handle.log().catalogue().revision();
    let refused = world.get("/v1/watch?from=0&poll_ms=0").await;
    assert_eq!(refused.status, 410, "{}", refused.text);
    let refused = refused.json();
    assert_eq!(refused["code"], Code::RevisionNotRetained.as_str(), "{refused}");
    let detail = refused["detail"].as_str().unwrap();
    let digits = detail.split(|letter: char| !letter.is_ascii_digit());
    let oldest: u64 = digits.filter_map(|digits| digits.parse().ok()).next().unwrap();
    assert!(oldest > 0 && oldest < newest, "{detail}");
    let polled = world.get(&format!("/v1/watch?from={oldest}&poll_ms=0")).await.json();
    let seen: Vec<u64> = polled["changes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|change| change["revision"].as_u64().unwrap())
        .collect();
    assert_eq!(seen, (oldest + 1..=newest).collect::<Vec<_>>());
    assert_eq!(polled["next"], newest);
}

/// Adds a flow whose rule names a list. The rule's limit and the list's entry occur nowhere else.
async fn add_brand(world: &World, brand: &str, limit: u32) {
    let put = |kind, body| json!({"kind": kind, "name": brand, "op": "put", "body": body});
    let fields = json!({"email": {"type": "symbol"}, "amount": {"type": "decimal"}});
    let changes = json!([
        put("list", json!({"entries": [{"value": format!("customer-of-{brand}")}]})),
        put("flow", json!({"flow": brand, "rules": [brand], "fields": fields})),
        put("rule_set", brand_rules(brand, limit, brand)),
    ]);
    let reply = change(world, "operator", brand, changes).await;
    assert_eq!(reply.status, 200, "{reply:?}");
}

fn brand_rules(brand: &str, limit: u32, list: &str) -> Json {
    let when = format!("amount > {limit} || listed({list:?}, email)");
    let rule = json!({"id": "limit", "when": when, "then": {"outcome": "decline"}});
    json!({"rule_set": brand, "flow": brand, "rules": [rule]})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_one_flow_reads_only_what_that_flow_uses() {
    let world = World::start(|_| {}).await;
    add_brand(&world, "north", 111_222).await;
    add_brand(&world, "south", 777_888).await;
    let put = put_key("north", "vk_north", "editor", json!({"flows": ["north"]}));
    assert_eq!(change(&world, "operator", "key", put).await.status, 200);

    for (path, own) in [
        ("/v1/objects/list", "customer-of-north"),
        ("/v1/objects/list/north", "customer-of-north"),
        ("/v1/objects/rule_set?revision=3", "111222"),
        ("/v1/files/rule_set/north", "111222"),
        ("/v1/history", "111222"),
        ("/v1/history?limit=1", "north"),
        ("/v1/admin/diff?from=1", "111222"),
        ("/v1/watch?from=1&poll_ms=1000", "north"),
        ("/v1/status", "north"),
    ] {
        let text = world.send("vk_north", "GET", path, b"").await.json().to_string();
        assert!(text.contains(own), "{path}: {text}");
        assert!(!text.contains("south") && !text.contains("777888"), "{path}: {text}");
    }
    for path in ["/v1/objects/list/south", "/v1/files/rule_set/south"] {
        assert_eq!(world.send("vk_north", "GET", path, b"").await.status, 404, "{path}");
    }

    // A rule with the other brand's list would make that list readable, and a test would probe it.
    let body = brand_rules("north", 1, "south");
    let put = json!([{"kind": "rule_set", "name": "north", "op": "put", "body": body}]);
    assert_eq!(change(&world, "vk_north", "borrow", put).await.code(), "VD0818");
    let check = json!({"objects": [{"kind": "rule_set", "name": "north", "body": body}]});
    let checked = world.send("vk_north", "POST", "/v1/checks", check.to_string().as_bytes()).await;
    assert_eq!(checked.code(), "VD0818");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_operators_read_keys() {
    let world = World::start(|_| {}).await;
    let put = put_key("shop", "vk_shop", "decider", json!({}));
    assert_eq!(change(&world, "operator", "key", put).await.status, 200);
    let hash = hex::encode(digest("vk_shop"));

    for path in ["/v1/objects/key", "/v1/objects/key/shop", "/v1/history", "/v1/admin/diff?from=1"]
    {
        for (key, reads) in [("releaser", false), ("operator", true)] {
            let text = world.send(key, "GET", path, b"").await.json().to_string();
            assert_eq!(text.contains(&hash), reads, "{path} by {key}: {text}");
        }
    }
}
