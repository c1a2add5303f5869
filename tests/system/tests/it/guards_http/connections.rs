//! Tests of connections: their number, refused heads, half-closing, and the limits of HTTP/2.

use std::io::Write;
use std::net::Shutdown;

use serde_json::json;

use super::{Socket, key_change, read_metric, start};
use crate::process::{KEY, VIEWER_KEY, eventually};

#[test]
fn idle_connections_give_way_and_busy_ones_leave_room_for_probes_and_operators() {
    let (node, _folder) = start("http.connections_max = 3\nhttp.idle_timeout_ms = 3600000");
    // A connection gets 429 while no other has been idle for a moment.
    let take_place = |path: &str| {
        let mut placed = None;
        let try_once = || {
            let socket = placed.insert(Socket::open(&node.address));
            socket.get(path, VIEWER_KEY).status
        };
        eventually(try_once, |status| *status == 200);
        placed.unwrap()
    };
    let mut idle = [(); 3].map(|()| take_place("/v1/status"));
    let first_stream = take_place("/v1/watch");
    assert!(idle[0].read_rest().is_empty(), "the longest idle one is closed");
    assert_eq!(idle[2].get("/v1/status", VIEWER_KEY).status, 200);

    let _streams = [(); 2].map(|()| take_place("/v1/watch"));
    let get = |path, key| Socket::open(&node.address).get(path, key);
    let refused = get("/v1/status", VIEWER_KEY);
    refused.assert_problem(429, "VD0804");
    assert!(refused.head.contains("connection: close"), "{refused:?}");
    assert_eq!(get("/readyz", "").status, 200);
    assert_eq!(get("/v1/status", KEY).status, 200);

    drop(first_stream);
    take_place("/v1/status");
    assert!(read_metric(&node, "verdict_http_idle_connections_closed_total") >= 3.0);
}

#[test]
fn refused_heads_get_a_code_and_a_client_that_half_closes_gets_its_response() {
    let (node, _folder) = start("");
    let long = "a".repeat(200_000);
    for (head, status, code) in [
        ("GET / HTTP/1.1\r\nno colon\r\n\r\n".to_owned(), 400, "VD0808"),
        ("not a request\r\n\r\n".to_owned(), 400, "VD0808"),
        (format!("GET /{long} HTTP/1.1\r\n\r\n"), 414, "VD0827"),
        (format!("GET / HTTP/1.1\r\nlong: {long}\r\n\r\n"), 431, "VD0828"),
        (format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(65)), 431, "VD0828"),
    ] {
        Socket::open(&node.address).send(head.as_bytes()).reply().assert_problem(status, code);
    }
    let mut used = Socket::open(&node.address);
    assert_eq!(used.get("/healthz", "").status, 200);
    used.send(b"GET / HTTP/9\r\n\r\n").reply().assert_problem(400, "VD0808");
    for (status, count) in [(400, 3.0), (414, 1.0), (431, 2.0)] {
        let series = format!("verdict_http_heads_refused_total{{status=\"{status}\"}}");
        assert_eq!(read_metric(&node, &series), count, "{series}");
    }

    for number in 0..5 {
        let change = key_change(&format!("key-{number}"), json!({ "role": "decider" }));
        let mut socket = Socket::open(&node.address);
        socket.request("POST /v1/changes", KEY, "", &change.to_string());
        socket.0.get_ref().shutdown(Shutdown::Write).unwrap();
        assert_eq!(socket.reply().status, 200);
    }
}

const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const ENHANCE_YOUR_CALM: u8 = 11;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Sends frames on a new HTTP/2 connection, and returns the error code with which the node ends it.
fn send_frames(address: &str, frames: &[u8]) -> Option<u8> {
    let mut socket = Socket::open(address);
    let bytes =
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &*frame(SETTINGS, 0, 0, &[]), frames].concat();
    // The node may close before it has read everything.
    let _ = socket.0.get_mut().write_all(&bytes);
    let received = socket.read_rest();
    let mut rest = &received[..];
    while let [_, high, low, kind, _, _, _, _, _, payload @ ..] = rest {
        if *kind == GO_AWAY {
            return payload.get(7).copied();
        }
        rest = payload.get(usize::from(u16::from_be_bytes([*high, *low]))..)?;
    }
    None
}

#[test]
fn http2_connections_with_rapid_resets_or_endless_continuations_are_ended() {
    let (node, _folder) = start("");
    // `GET http /` from the static table of HPACK. The flags 5 end the headers and the stream.
    let get = [0x82, 0x86, 0x84];
    let open_and_reset =
        |id| [frame(HEADERS, 5, id, &get), frame(RESET, 0, id, &[0, 0, 0, 8])].concat();
    let resets: Vec<u8> = (1..200).step_by(2).flat_map(open_and_reset).collect();
    assert_eq!(send_frames(&node.address, &resets), Some(ENHANCE_YOUR_CALM));

    let endless = [frame(HEADERS, 1, 1, &get), frame(CONTINUATION, 0, 1, &[]).repeat(100)].concat();
    assert_eq!(send_frames(&node.address, &endless), Some(ENHANCE_YOUR_CALM));
    assert_eq!(node.get("/readyz").status, 200);
}
