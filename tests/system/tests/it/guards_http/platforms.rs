//! Tests of what platforms expect: the delay of a stop, proxies, and writes without a majority.

use std::path::Path;

use serde_json::json;
use verdict_harness::cluster::{Cluster, KEY as CLUSTER_KEY};

use super::{Socket, key_change, start};
use crate::process::{KEY, VERDICT, eventually};

#[test]
fn a_node_fails_its_readiness_and_serves_before_it_drains() {
    let (mut node, _folder) = start("node.drain_delay_ms = 600000");
    let mut stream = Socket::open(&node.address);
    assert_eq!(stream.get("/v1/watch", KEY).status, 200);
    node.signal("-TERM").unwrap();
    let readiness = eventually(|| node.get("/readyz"), |response| response.status == 503);
    assert_eq!(readiness.json()["status"], "stopping");

    let mut socket = Socket::open(&node.address);
    assert_eq!(socket.get("/healthz", "").status, 200);
    let payment = json!({ "input": { "card": "c", "amount": 5 } }).to_string();
    assert_eq!(socket.request("POST /v1/decisions/payment", KEY, "", &payment).reply().status, 200);
    let change = key_change("late", json!({ "role": "decider" }));
    assert_eq!(node.post("/v1/changes", &change).status, 200);
    let mut lines = std::io::BufRead::lines(&mut stream.0);
    assert!(lines.any(|line| line.unwrap().contains("late")), "streams go on");
    // The second signal ends the delay.
    assert_eq!(node.terminate(), Some(0), "{}", node.log());
}

#[test]
fn forwarding_headers_count_only_from_a_trusted_proxy() {
    let forwarded = "x-forwarded-for: 192.0.2.66, 192.0.2.7, 10.1.2.3\r\nx-forwarded-proto: https\r\n\
        x-forwarded-host: risk.example\r\nx-forwarded-prefix: /verdict/\r\n";
    for (proxies, is_trusted) in [("['10.0.0.0/8', '127.0.0.1']", true), ("['10.0.0.0/8']", false)]
    {
        let (node, _folder) = start(&format!("http.trusted_proxies = {proxies}"));
        let mut socket = Socket::open(&node.address);
        let change = key_change("shop", json!({ "role": "decider" })).to_string();
        assert_eq!(socket.request("POST /v1/changes", KEY, forwarded, &change).reply().status, 200);
        let history = node.get("/v1/history?kind=key&name=shop").text;
        let client = if is_trusted { "192.0.2.7" } else { "127.0.0.1" };
        assert!(history.contains(&format!("\"address\":\"{client}\"")), "{history}");

        let of_page = format!("{forwarded}origin: https://risk.example\r\n");
        let reply = socket.request("POST /v1/changes", KEY, &of_page, &change).reply();
        assert_eq!(reply.status, if is_trusted { 200 } else { 403 }, "{reply:?}");

        let key = json!({ "key": KEY }).to_string();
        let sign_in = || socket.request("POST /sign-in", "", forwarded, &key).reply();
        let signed_in = eventually(sign_in, |reply| reply.status == 200);
        assert_eq!(signed_in.head.contains("; Secure"), is_trusted, "{signed_in:?}");

        let flags = socket.request("POST /ofrep/v1/evaluate/flags", KEY, forwarded, "{}").reply();
        let address = flags.body["eventStreams"][0]["endpoint"]["requestUri"].as_str().unwrap();
        let path = address.strip_prefix(if is_trusted { "/verdict" } else { "" }).unwrap();
        assert!(path.starts_with("/ofrep/v1/events?token="), "{address}");
        let greeting = &flags.body["flags"][0];
        assert_eq!(greeting["reason"], "UNKNOWN", "{greeting}");
        assert_eq!(greeting["metadata"], json!({ "verdict.reason": "DEFAULT" }));
        let stream = socket.get("/ofrep/v1/events", KEY);
        assert!(stream.head.contains("x-accel-buffering: no\r\n"), "{stream:?}");
    }
}

#[test]
fn a_waiting_write_leaves_the_permits_of_decisions_free() {
    let (node, _folder) = start("http.requests_max = 1\nhttp.request_timeout_ms = 600000");
    // The node asks for the body once the request has its permit.
    let head = format!(
        "POST /v1/changes HTTP/1.1\r\nx-api-key: {KEY}\r\ncontent-type: application/json\r\n\
         expect: 100-continue\r\ncontent-length: 100000\r\n\r\n"
    );
    let mut waiting = Socket::open(&node.address);
    assert_eq!(waiting.send(head.as_bytes()).reply().status, 100);
    let second = node.post("/v1/changes", &key_change("shop", json!({ "role": "decider" })));
    assert_eq!(second.status, 429, "{second:?}");
    let payment = json!({ "input": { "card": "c", "amount": 5 } });
    assert_eq!(node.post("/v1/decisions/payment", &payment).status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_without_a_majority_fails_before_the_timeout_of_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 2, 1).await.unwrap();
    cluster.kill(2);
    let change = key_change("shop", json!({ "role": "decider" })).to_string();
    let write = || {
        let mut socket = Socket::open(&cluster.address(1));
        socket.request("POST /v1/changes", CLUSTER_KEY, "", &change).reply()
    };
    tokio::task::block_in_place(|| {
        // The first write may have begun before the node detected the loss.
        let refused = eventually(write, |reply| reply.body["code"] == "VD0606");
        assert_eq!(refused.status, 503);
        assert!(refused.head.contains("retry-after: 1\r\n"), "{refused:?}");
        // The log's own timeout has another text.
        assert!(refused.body["detail"].to_string().contains("no majority"), "{refused:?}");
        cluster.spawn(2).unwrap();
        eventually(write, |reply| reply.status == 200);
    });
}
