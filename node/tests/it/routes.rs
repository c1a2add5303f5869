//! Tests that every route responds and every error has a code.

use axum::body::Body;
use axum::http::Request;
use serde_json::json;

use crate::gateway::{World, payment};

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_is_made_explained_found_and_replayed() {
    let world = World::start(|_| {}).await;
    let decided = world.post("/v1/decisions/payment", payment(6000.0)).await;
    assert_eq!(decided.status, 200, "{decided:?}");
    assert_eq!(decided.json()["reasons"][0]["code"], "LARGE");
    assert!(decided.header("x-verdict-revision").is_some());
    assert!(decided.header("x-request-id").is_some());
    let id = decided.json()["decision_id"].as_str().unwrap().to_owned();

    let explained = world.get(&format!("/v1/decisions/{id}")).await;
    assert_eq!(explained.status, 200, "{explained:?}");
    assert_eq!(explained.json()["decision"]["decision_id"], json!(id));
    let replayed = world.post(&format!("/v1/decisions/{id}:replay"), json!({})).await;
    assert_eq!((replayed.status.as_u16(), replayed.json()["equal"].clone()), (200, json!(true)));

    let found = world.get("/v1/decisions?flow=payment&reason=LARGE").await.json();
    assert_eq!(found["decisions"][0]["decision_id"], json!(id));
    let outcome =
        json!({"outcomes": [{"id": "o1", "decision_id": id, "metric": "label", "value": "bad"}]});
    let recorded = world.post("/v1/outcomes", outcome.clone()).await;
    assert_eq!(recorded.json()["outcomes"][0]["state"], "recorded", "{recorded:?}");
    let again = world.post("/v1/outcomes", outcome).await;
    assert_eq!(again.json()["outcomes"][0]["state"], "repeated", "{again:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redelivered_batch_repeats_only_the_decisions_of_equal_requests() {
    let world = World::start(|_| {}).await;
    let item =
        |id: &str, amount: u32| json!({"request_id": id, "input": {"card": "c", "amount": amount}});
    let first = world.post("/v1/decisions/payment", item("old", 1)).await.json();

    let items = json!({"items": [item("new", 1), item("old", 1), item("old", 2), item("last", 1)]});
    let path = "/v1/decisions/payment:batch?ordered=true&redelivered=true";
    let results = world.post(path, items).await.json();
    assert_eq!(results["items"][0]["request_id"], "new");
    assert_eq!(results["items"][1], first);
    assert_eq!(results["items"][2]["code"], "VD0405");
    assert_eq!(results["items"][3]["request_id"], "last");

    assert_eq!(world.post("/v1/decisions/payment?ordered=true", payment(1.0)).await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_results_are_in_order_and_faults_affect_one_item() {
    let world = World::start(|_| {}).await;
    let items = json!({"items": [payment(1.0), {"input": {"card": "c"}}, payment(9000.0)]});
    let answers = world.post("/v1/decisions/payment:batch", items).await.json();
    assert_eq!(answers["items"][0]["outcome"], "approve");
    assert_eq!(answers["items"][1]["code"], "VD0402");
    assert_eq!(answers["items"][2]["reasons"][0]["code"], "LARGE");

    let lines = format!("{}\nnot json\n{}\n", payment(1.0), payment(9000.0));
    let request = Request::post("/v1/decisions/payment:batch")
        .header("x-api-key", "decider")
        .header("content-type", "application/x-ndjson")
        .body(Body::from(lines))
        .unwrap();
    let reply = world.send_request(request).await;
    assert_eq!(reply.header("content-type"), Some("application/x-ndjson"));
    let lines: Vec<serde_json::Value> =
        reply.text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((lines.len(), lines[1]["code"].as_str()), (3, Some("VD0401")));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_get_error_codes() {
    let world = World::start(|_| {}).await;
    let deep = format!("{{\"input\":{}{}}}", "[".repeat(10_000), "]".repeat(10_000));
    let large = vec![b' '; 3 << 20];
    let decide = "/v1/decisions/payment";
    let table: &[(&str, &str, &[u8], u16, &str)] = &[
        ("POST", decide, b"", 400, "VD0401"),
        ("POST", decide, b"{", 400, "VD0401"),
        ("POST", decide, b"\xff", 400, "VD0401"),
        ("POST", decide, b"\"\xff\"", 400, "VD0402"),
        ("POST", decide, deep.as_bytes(), 400, "VD0401"),
        ("POST", decide, &large, 413, "VD0803"),
        ("POST", decide, br#"{"input":{"card":1,"amount":1}}"#, 400, "VD0402"),
        ("POST", "/v1/decisions/none", b"{}", 404, "VD0403"),
        ("POST", "/v1/decisions/payment:dance", b"{}", 404, "VD0806"),
        ("GET", "/v1/decisions/none", b"", 404, "VD0404"),
        ("GET", "/v1/decisions?limit=0&flw=x", b"", 400, "VD0808"),
        ("GET", "/v1/nothing", b"", 404, "VD0806"),
        ("PUT", decide, b"", 405, "VD0807"),
        ("GET", "/v1/objects/thing", b"", 400, "VD0808"),
        ("GET", "/v1/objects/flow/none", b"", 404, "VD0605"),
        ("GET", "/v1/objects/flow/payment?revision=999", b"", 410, "VD0603"),
        ("POST", "/v1/changes", b"{}", 400, "VD0808"),
        ("POST", "/v1/outcomes", br#"{"outcomes":[{"id":"1"}]}"#, 400, "VD0408"),
    ];
    for (method, path, body, status, code) in table {
        let reply = world.send("operator", method, path, body).await;
        assert_eq!(
            (reply.status.as_u16(), reply.code().as_str()),
            (*status, *code),
            "{method} {path} {reply:?}"
        );
        assert_eq!(reply.header("content-type"), Some("application/problem+json"), "{path}");
        assert!(reply.header("x-verdict-revision").is_some(), "{path}");
    }
    let reply = world.send("operator", "PUT", decide, b"").await;
    assert_eq!(reply.header("allow"), Some("GET, HEAD, POST"));
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_require_roles() {
    let world = World::start(|_| {}).await;
    let change = json!({"request_id": "r", "why": "w", "changes": [
        {"kind": "key", "name": "k", "op": "put", "body": {}}]});
    let table = [
        ("nobody", "GET", "/v1/status", None, 401),
        ("decider", "GET", "/v1/objects/flow", None, 403),
        ("viewer", "GET", "/v1/objects/flow", None, 200),
        ("viewer", "POST", "/v1/changes", Some(change.clone()), 403),
        ("editor", "POST", "/v1/changes", Some(change), 403),
        ("editor", "DELETE", "/v1/units/u", None, 403),
        ("operator", "DELETE", "/v1/units/u", None, 200),
    ];
    for (key, method, path, body, status) in table {
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let reply = world.send(key, method, path, body.as_bytes()).await;
        assert_eq!(reply.status.as_u16(), status, "{key} {method} {path}: {reply:?}");
    }
    for path in ["/healthz", "/readyz", "/metrics", "/openapi.json"] {
        assert_eq!(world.send("nobody", "GET", path, b"").await.status, 200, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_applied_seen_in_history_and_rolled_back() {
    let world = World::start(|_| {}).await;
    let before = world.get("/v1/objects/list").await.json();
    assert_eq!(before["objects"], json!([]));
    let body = json!({"entries": [{"value": "x"}]});
    let change = |dry_run: bool| {
        json!({"request_id": "r1", "why": "a list", "dry_run": dry_run, "changes": [
            {"kind": "list", "name": "words", "op": "put", "expected_revision": 0, "body": body}]})
    };
    let dry = world.post("/v1/changes", change(true)).await;
    assert_eq!(dry.status, 200, "{dry:?}");
    assert_eq!(world.get("/v1/objects/list/words").await.status, 404);
    let applied = world.post("/v1/changes", change(false)).await.json();
    assert_eq!(applied["applied"][0], json!({"kind": "list", "name": "words", "op": "put"}));
    let revision = applied["revision"].as_u64().unwrap();
    let conflict = json!({"request_id": "r2", "why": "a test", "changes": [
        {"kind": "list", "name": "words", "op": "delete", "expected_revision": 0}]});
    let refused = world.post("/v1/changes", conflict).await;
    assert_eq!((refused.status.as_u16(), refused.code().as_str()), (409, "VD0601"), "{refused:?}");
    let invalid = json!({"request_id": "r3", "why": "a test", "changes": [
        {"kind": "rule_set", "name": "payment", "op": "put", "body": {"rule_set": "payment"}}]});
    let refused = world.post("/v1/changes", invalid).await;
    assert_eq!((refused.status.as_u16(), refused.code().as_str()), (422, "VD0602"), "{refused:?}");

    let history = world.get("/v1/history?kind=list").await.json();
    assert_eq!(history["entries"][0]["why"], "a list");
    let rollback = json!({"request_id": "r4", "why": "back", "to_revision": revision - 1});
    let back = world.post("/v1/rollback", rollback).await;
    assert_eq!(back.status, 200, "{back:?}");
    assert_eq!(world.get("/v1/objects/list/words").await.status, 404);
    let old = world.get(&format!("/v1/objects/list/words?revision={revision}")).await;
    assert_eq!(old.status, 200, "{old:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_without_a_reason_are_rejected() {
    let world = World::start(|_| {}).await;
    let list = json!([{"kind": "list", "name": "words", "op": "put", "body": {"entries": []}}]);
    for why in ["", " \t"] {
        let step = json!({"request_id": "r", "why": why});
        let token = json!({"valid_s": 60, "why": why});
        let member = json!({"why": why});
        let table = [
            ("/v1/changes", json!({"request_id": "r", "why": why, "changes": list})),
            ("/v1/rollback", json!({"request_id": "r", "why": why, "to_revision": 0})),
            ("/v1/admin/authority/install", step.clone()),
            ("/v1/admin/authority/use", step),
            ("/v1/admin/tokens", token),
            ("/v1/admin/members/1:promote", member.clone()),
            ("/v1/admin/members/1:remove", member.clone()),
            ("/v1/admin/members/1:drain", member.clone()),
            ("/v1/admin/members/1:replace", member),
        ];
        for (path, body) in table {
            let reply = world.post(path, body).await;
            let detail = reply.json()["detail"].as_str().unwrap_or_default().to_owned();
            assert!(reply.status == 400 && detail.contains("`why` is empty"), "{path}: {reply:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_are_evaluated_with_entity_tags() {
    let world = World::start(|_| {}).await;
    let one = world.post("/ofrep/v1/evaluate/flags/limit", json!({})).await;
    assert!(one.text.contains("\"value\":10.0"), "{one:?}");
    let absent = world.post("/ofrep/v1/evaluate/flags/none", json!({})).await;
    assert_eq!(
        (absent.status.as_u16(), absent.json()["errorCode"].as_str()),
        (404, Some("FLAG_NOT_FOUND"))
    );
    for path in ["/ofrep/v1/evaluate/flags", "/ofrep/v1/evaluate/flags/"] {
        let all = world.post(path, json!({"context": {"targetingKey": "u"}})).await;
        assert_eq!(all.json()["flags"].as_array().unwrap().len(), 2, "{all:?}");
        let tag = all.header("etag").unwrap();
        let request = Request::post(path)
            .header("authorization", "Bearer operator")
            .header("if-none-match", tag)
            .header("origin", "https://shop.example")
            .body(Body::from(r#"{"context":{"targetingKey":"u"}}"#))
            .unwrap();
        let same = world.send_request(request).await;
        assert_eq!((same.status.as_u16(), same.text.as_str()), (304, ""));
        assert!(same.header("access-control-expose-headers").unwrap().contains("ETag"));
    }
    let denied = world.send("nobody", "POST", "/ofrep/v1/evaluate/flags/limit", b"{}").await;
    let body = denied.json();
    assert_eq!((denied.status.as_u16(), body["key"].as_str()), (401, Some("limit")));
    assert!(body["errorCode"].is_string(), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overloaded_node_sends_retry_after() {
    let world = World::start(|settings| settings.http.requests_max = 1).await;
    let (body, sender) = tokio::io::duplex(16);
    let slow = Request::post("/v1/decisions/payment")
        .header("x-api-key", "operator")
        .body(Body::from_stream(tokio_util::io::ReaderStream::new(body)))
        .unwrap();
    let held = world.send_request(slow);
    tokio::pin!(held);
    // The first poll takes the permit and waits for the body.
    assert!(futures::poll!(&mut held).is_pending());
    let shed = world.post("/v1/decisions/payment", payment(1.0)).await;
    assert_eq!((shed.status.as_u16(), shed.code().as_str()), (429, "VD0804"));
    assert!(shed.header("retry-after").is_some());
    drop(sender);
    assert_eq!(held.await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_batch_takes_no_permit_of_single_decisions() {
    let world = World::start(|settings| settings.http.requests_max = 1).await;
    for path in ["/v1/decisions/payment:batch", "/v1/decisions/payment%3Abatch", "/v1/outcomes"] {
        let (body, sender) = tokio::io::duplex(16);
        let stalled = Request::post(path)
            .header("x-api-key", "operator")
            .body(Body::from_stream(tokio_util::io::ReaderStream::new(body)))
            .unwrap();
        let mut held = std::pin::pin!(world.send_request(stalled));
        assert!(futures::poll!(&mut held).is_pending());

        assert_eq!(world.post("/v1/decisions/payment", payment(1.0)).await.status, 200, "{path}");
        let shed = world.post("/v1/decisions/payment:batch", json!({ "items": [] })).await;
        assert_eq!((shed.status.as_u16(), shed.header("retry-after")), (429, Some("1")));

        drop(sender);
        held.await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreached_revision_is_reported() {
    let world = World::start(|_| {}).await;
    let request = Request::get("/v1/objects/flow")
        .header("x-api-key", "operator")
        .header("x-verdict-min-revision", "999")
        .body(Body::empty())
        .unwrap();
    let reply = world.send_request(request).await;
    assert_eq!((reply.status.as_u16(), reply.code().as_str()), (412, "VD0809"));
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_are_recognised_without_exposing_hashes_of_bodies() {
    let world = World::start(|_| {}).await;
    let body = json!({"request_id": "r-1", "input": {"card": "c1", "amount": 12}});
    let first = world.post("/v1/decisions/payment", body.clone()).await.json();
    let again = world.post("/v1/decisions/payment", body.clone()).await.json();
    assert_eq!(first["decision_id"], again["decision_id"]);
    let mut other = body.clone();
    other["input"]["amount"] = json!(13);
    assert_eq!(world.post("/v1/decisions/payment", other).await.status, 409);

    let request = verdict_decisions::request::parse_body(body.to_string().as_bytes()).unwrap();
    let hash = request.body_sha256();
    let segment = std::fs::read_dir(world.folder.path().join("data/journal"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|ending| ending == "vj"))
        .unwrap();
    let bytes = std::fs::read(segment).unwrap();
    let is_stored = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    assert!(is_stored(b"r-1") && !is_stored(&hash) && !is_stored(&digest_of(&hash)[..16]));
}

fn digest_of(bytes: &[u8]) -> [u8; 32] {
    use sha2::{Digest, Sha256};
    Sha256::digest(bytes).into()
}

/// The API's description contains every status that an invalid request can get.
#[tokio::test(flavor = "multi_thread")]
async fn every_error_status_is_documented() {
    let world = World::start(|_| {}).await;
    let document = world.get("/openapi.json").await.json();
    let mut seen = 0;
    for (template, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let path = template.replace(['{', '}'], "");
            let id = operation["operationId"].as_str().unwrap();
            let request = |query: &str| {
                let method = method.to_uppercase();
                let uri = format!("{path}{query}");
                Request::builder().method(method.as_str()).uri(uri).header("x-api-key", "operator")
            };
            let json = "application/json";
            let wrong = [
                request("?no_such_parameter=1").body(Body::empty()),
                request("").header("x-verdict-min-revision", "abc").body(Body::empty()),
                request("").header("x-verdict-min-revision", "999").body(Body::empty()),
                request("?x=1").header("content-type", "text/plain").body(Body::from("x")),
                request("?x=1").header("content-type", json).body(Body::from("{")),
                request("?x=1").header("content-type", json).body(Body::from(r#"{"no_such":1}"#)),
                request("?x=1").header("x-api-key", "nobody").body(Body::empty()),
            ];
            for (number, request) in wrong.into_iter().enumerate() {
                let reply = world.send_request(request.unwrap()).await;
                let status = reply.status.as_u16();
                let described = operation["responses"].get(status.to_string()).is_some();
                assert!(
                    described,
                    "{id} {method} {path}: request {number} gets {status}: {reply:?}"
                );
                seen += 1;
            }
        }
    }
    assert!(seen > 200, "{seen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cursors_and_revisions_are_parsed_strictly() {
    let world = World::start(|_| {}).await;
    for cursor in ["xx", "1", "1.", "+1.0", "1.0.0.0", "-1.0"] {
        for path in ["/v1/history", "/v1/decisions", "/v1/records"] {
            let reply = world.get(&format!("{path}?cursor={cursor}")).await;
            assert_eq!(
                (reply.status.as_u16(), reply.code().as_str()),
                (400, "VD0808"),
                "{reply:?}"
            );
            assert!(reply.text.contains("next"), "{reply:?}");
        }
    }
    for header in ["last-event-id", "x-verdict-min-revision"] {
        for value in ["abc", "", "-1", "+1", "1.5", "99999999999999999999999"] {
            let request = Request::get("/v1/watch").header("x-api-key", "operator");
            let request = request.header(header, value).body(Body::empty()).unwrap();
            let reply = world.send_request(request).await;
            assert_eq!(
                (reply.status.as_u16(), reply.code().as_str()),
                (400, "VD0808"),
                "{reply:?}"
            );
            assert!(reply.text.contains("expected a revision"), "{reply:?}");
        }
    }
    // A revision that does not exist yet is also rejected.
    let reply = world.get("/v1/watch?from=999&poll_ms=0").await;
    assert_eq!((reply.status.as_u16(), reply.code().as_str()), (412, "VD0809"), "{reply:?}");
    let reply = world.get("/v1/history?limit=+5").await;
    assert_eq!(reply.status, 400, "{reply:?}");
}
