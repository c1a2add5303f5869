//! Tests of requests: their JSON, and which of them a client may repeat.

use serde_json::json;
use verdict_admin::{
    ChangeRequest, ObjectChange, decode_request, encode_request, may_be_repeated, writes,
};
use verdict_api::RouteCall;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::Op;

/// A change of this form needs a new number in `PROTOCOL`.
#[test]
fn a_request_is_a_call_whose_body_keeps_its_text() {
    for json in [
        r#"{"method":"GET","path":"/v1/history?kind=flag&name=a%20b"}"#,
        r#"{"method":"POST","path":"/v1/changes","body":{"z": 1.50, "a": []}}"#,
        r#"{"method":"DELETE","path":"/v1/admin/transfers/a"}"#,
    ] {
        let call = decode_request(json.as_bytes()).unwrap();
        assert_eq!(encode_request(&call).unwrap(), json.as_bytes());
    }
}

#[test]
fn unknown_methods_and_fields_are_rejected() {
    for json in [
        r#"{"method":"PUT","path":"/v1/status"}"#,
        r#"{"method":"GET","path":"/v1/status","x":1}"#,
        r#"{"method":"GET"}"#,
        "{}",
        "[]",
    ] {
        let fault = decode_request(json.as_bytes()).unwrap_err();
        assert_eq!(fault.code, Code::EnvelopeInvalid, "{json}");
    }
}

#[test]
fn only_harmless_calls_are_repeated() {
    let named = json!({ "request_id": "r" });
    let unnamed = json!({});
    for (method, path, body, expected) in [
        ("GET", "/v1/status", &unnamed, (false, true)),
        ("POST", "/v1/admin/certificates/own", &unnamed, (false, true)),
        ("POST", "/v1/changes", &named, (true, true)),
        ("POST", "/v1/admin/loglevel", &unnamed, (true, true)),
        ("POST", "/v1/admin/transfers/t:stage", &unnamed, (true, true)),
        ("POST", "/v1/admin/members/3:remove", &named, (true, true)),
        ("POST", "/v1/admin/members/3:replace", &named, (true, false)),
        ("POST", "/v1/admin/tokens", &unnamed, (true, false)),
        ("POST", "/v1/admin/drain", &unnamed, (true, false)),
        ("POST", "/v1/admin/clock", &unnamed, (true, false)),
    ] {
        let call = RouteCall { method, path: path.to_owned(), body: None }.body(body);
        assert_eq!((writes(&call), may_be_repeated(&call)), expected, "{path}");
    }
}

#[test]
fn a_change_is_the_body_of_its_route() {
    let change = ObjectChange {
        kind: ObjectKind::Flag,
        name: "f".to_owned(),
        op: Op::Put,
        expected_revision: Some(3),
        body: Some(json!({ "state": "ENABLED" })),
    };
    let request = ChangeRequest {
        request_id: "r".to_owned(),
        why: "w".to_owned(),
        dry_run: false,
        changes: vec![change],
    };
    let body = String::from_utf8(request.route().body.unwrap()).unwrap();
    assert_eq!(
        body,
        r#"{"request_id":"r","why":"w","changes":[{"kind":"flag","name":"f","op":"put","expected_revision":3,"body":{"state":"ENABLED"}}]}"#
    );
}
