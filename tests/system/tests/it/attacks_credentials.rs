//! Attacks with keys that lack permissions, under other nodes' names, with expired tokens and
//! orders, and with the identity of another cluster.

use serde_json::{Value as Json, json};
use verdict_admin::NodeSigner;
use verdict_cluster::blobs::BlobRequest;
use verdict_cluster::membership::certificate_authority::CertificateRequest;
use verdict_cluster::membership::enrolment::OperatorRequest;
use verdict_cluster::order_format::Order;
use verdict_cluster::orders::OrderRequest;
use verdict_config::ObjectKind;
use verdict_config::model::sha256_hex;
use verdict_consensus::command::Change;
use verdict_consensus::peers::{NodeKey, Secret, StoredIdentity};
use verdict_consensus::{ChangeSet, PeerChannel, ProofV1};
use verdict_records::erasures::ErasureRequest;

use crate::attacks::{
    Attacker, NO_VOTER, cluster_state, encode, number, numbers, place, remove_member,
};
use crate::attacks_proof::{Hostile, forged, holds, member, proved};
use crate::cluster::harness::Cluster;
use crate::process::eventually;

/// Start of the response to a message in another node's name or for another node.
const MISDIRECTED: [u8; 2] = [0, 0];

fn put(cluster: &Cluster, kind: &str, name: &str, body: Json) {
    let op = if body.is_null() { "delete" } else { "put" };
    let mut change = json!({ "kind": kind, "name": name, "op": op });
    if !body.is_null() {
        change["body"] = body;
    }
    let set = json!({ "request_id": format!("{op}-{name}"), "why": "w", "changes": [change] });
    let answer = cluster.post(0, "/v1/changes", &set, 0).expect("an answer");
    assert_eq!(answer.status, 200, "{}", answer.body);
}

fn key(cluster: &Cluster, name: &str, mut body: Json) {
    body["hash"] = sha256_hex(name.as_bytes()).into();
    put(cluster, "key", name, body);
}

#[test]
fn a_learner_gets_only_the_permissions_of_a_key() {
    let hostile = Hostile::new();
    let cluster = &hostile.cluster;
    key(cluster, "a-viewer", json!({ "role": "viewer" }));
    key(cluster, "an-editor", json!({ "role": "editor" }));
    key(cluster, "limited", json!({ "role": "operator", "flows": ["payment"] }));
    key(cluster, "regional", json!({ "role": "operator", "regions": ["r"] }));
    key(cluster, "expired", json!({ "role": "operator", "expires": "2020-01-01T00:00:00Z" }));
    key(cluster, "revoked", json!({ "role": "operator" }));
    put(cluster, "key", "revoked", Json::Null);
    let too_little = [
        ("a-viewer", "VD0802"),
        ("an-editor", "VD0802"),
        ("limited", "VD0818"),
        ("regional", "VD0818"),
        ("expired", "VD0820"),
        ("revoked", "VD0820"),
    ];
    let leaves = [3, cluster.nodes[(hostile.leader + 1) % 3].id];
    for (name, code) in too_little {
        let shown = Some((0, name.as_bytes()));
        for body in [proved(forged(), "operator", shown), member(&leaves, shown)] {
            let response = hostile.forward(&body);
            assert!(holds(&response, code), "{name} {code}: {response:?}");
        }
        let proof = || ProofV1::ApiKey(Secret(name.to_owned()));
        let order = Order::EraseUnit { unit: "card-1".to_owned(), issued_ms: 0 };
        let certify =
            OperatorRequest { name: "x".to_owned(), public_key: vec![1; 32], proof: proof() };
        for request in [encode(&OrderRequest::Sign { order, proof: proof() }), encode(&certify)] {
            let response = hostile.ask_encoded(hostile.leader, request.clone());
            assert!(holds(&response, code), "{name} {request:?} {code}: {response:?}");
        }
    }
    // Try to change the log's time.
    let shown = Some((0, cluster.key.as_bytes()));
    let years_ago = r#"{"from":"2030-01-01T00:00:00Z","to":"2020-01-01T00:00:00Z"}"#;
    let time = || Change::put(ObjectKind::Member, "time", years_ago);
    hostile.forward(&proved(ChangeSet::new("t", "w", vec![time()]), "x", shown));
    let without = hostile.forward(&proved(ChangeSet::new("u", "w", vec![time()]), "x", None));
    assert!(holds(&without, "VD0819"), "{without:?}");
    let stored = cluster.get(0, "/v1/objects/member/time", 0).expect("an answer");
    assert_eq!(stored.status, 404, "{}", stored.body);
    hostile.assert_no_effect();
    a_learner_that_speaks_as_another_is_not_heard(&hostile);
    nothing_is_kept_of_a_learner_that_leaves(hostile);
}

fn a_learner_that_speaks_as_another_is_not_heard(hostile: &Hostile) {
    let now = cluster_state(&hostile.cluster, 0);
    let own = &hostile.attacker.identity;
    for node in 0..3 {
        let target = hostile.target(node);
        // Send a message in the current leader's name and term. The certificate shows another
        // sender.
        let mut append = numbers(&[0, now.term, now.leader, 1]);
        append.extend(place(now.term, now.leader, now.last_index));
        append.extend(numbers(&[0, 0]));
        let answer = hostile.attacker.raft(target, &append).expect("a member is answered");
        assert_eq!(answer[..2], NO_VOTER, "{answer:?}");
        // Send messages with the id of a voter, with another cluster's id, and for another node.
        let leader = now.leader;
        let heads = [
            (leader, target.0, own.cluster_id.as_str()),
            (own.node_id, target.0, "another"),
            (own.node_id, target.0 + 1, own.cluster_id.as_str()),
        ];
        for (from, to, cluster_id) in heads {
            let mut request = b"VDPQ\x01\x00".to_vec();
            request.extend(numbers(&[from, to, cluster_id.len() as u64]));
            request.extend_from_slice(cluster_id.as_bytes());
            request.extend(&append);
            let answer = hostile.attacker.call(target, PeerChannel::Raft, request);
            let answer = answer.expect("a member is answered");
            assert_eq!(answer[6..8], MISDIRECTED, "{answer:?}");
        }
        // Request the authority's keys, and what only a voter may request.
        let certificate = own.authorities[0].clone();
        let requests = [
            CertificateRequest::StoreCaKey { key_pem: Secret("k".to_owned()) },
            CertificateRequest::StoreNextCaKey {
                certificate: certificate.clone(),
                key_pem: Secret("k".to_owned()),
            },
            CertificateRequest::CaKey { certificate },
        ];
        for request in requests {
            let response = hostile.ask(node, &request);
            assert!(holds(&response, "only"), "{response:?}");
        }
    }
    hostile.assert_no_effect();
}

fn nothing_is_kept_of_a_learner_that_leaves(mut hostile: Hostile) {
    let folder = hostile.cluster.nodes[hostile.learner].dir.join("data/identity");
    let settings = hostile.cluster.nodes[hostile.learner].dir.join("node.toml");
    let settings = std::fs::read_to_string(settings).unwrap();
    let token = settings.lines().find_map(|line| line.strip_prefix("join = ")).expect("a token");
    let kept = StoredIdentity::load(&folder).unwrap().unwrap();
    hostile.cluster.signal(hostile.learner, "-KILL");
    remove_member(&hostile.cluster, 0, kept.node_id);
    // Join again with the used token, without presenting the old certificate.
    let node = hostile.cluster.add_stopped(5, &format!("join = {token}\n"));
    hostile.cluster.spawn(node);
    let log = hostile.cluster.nodes[node].dir.join("node.log");
    let refused = |text: &String| {
        ["the token was used by another node", "the token is not valid here"]
            .iter()
            .any(|part| text.contains(part))
    };
    let text = eventually(|| std::fs::read_to_string(&log).unwrap(), refused);
    assert!(refused(&text), "{text}");
    // Join again with the used token and the original key.
    let again = hostile.cluster.folder.path().join("node-6/data/identity");
    std::fs::create_dir_all(&again).unwrap();
    StoredIdentity::joining(&NodeKey::from_pem(&kept.key_pem).unwrap()).save(&again).unwrap();
    let node = hostile.cluster.add_stopped(6, &format!("join = {token}\n"));
    hostile.cluster.spawn(node);
    let log = hostile.cluster.nodes[node].dir.join("node.log");
    let refused = |text: &String| {
        ["was not allocated, or is used up", "the token is not valid here"]
            .iter()
            .any(|part| text.contains(part))
    };
    let text = eventually(|| std::fs::read_to_string(&log).unwrap(), refused);
    assert!(refused(&text), "{text}");
    let members = hostile.cluster.get(0, "/v1/admin/members", 0).expect("members").body;
    assert_eq!(members["peers"].as_array().map(Vec::len), Some(3), "{members}");
}

#[test]
fn an_order_of_a_removed_voter_or_an_unknown_node_erases_nothing() {
    let hostile = Hostile::new();
    let cluster = &hostile.cluster;
    let gone = (hostile.leader + 1) % 3;
    let folder = cluster.nodes[gone].dir.join("data/identity");
    let voter = StoredIdentity::load(&folder).unwrap().unwrap();
    let key = NodeKey::from_pem(&voter.key_pem).unwrap().pkcs8();
    let signer = NodeSigner::new(&key, voter.chain.clone()).unwrap();
    let order = Order::EraseUnit { unit: "card-1".to_owned(), issued_ms: 0 }.encode().unwrap();
    let sealed = signer.sign_statement(&voter.cluster_id, voter.node_id, order).unwrap();
    let ask = |node: usize, sealed: &[u8]| {
        hostile.ask(node, &ErasureRequest::Erase { sealed: sealed.to_vec() })
    };
    // The signed bytes are changed at several positions.
    for at in [sealed.len() / 4, sealed.len() / 2, sealed.len() - 1] {
        let mut other = sealed.clone();
        other[at] ^= 1;
        let response = ask(hostile.leader, &other);
        assert!(holds(&response, "VD0821"), "{at}: {response:?}");
    }
    let taken = ask(hostile.leader, &sealed);
    assert!(!holds(&taken, "VD0821"), "a voter's order counts: {taken:?}");
    cluster.signal(gone, "-KILL");
    remove_member(cluster, hostile.leader, voter.node_id);
    for node in (0..3).filter(|node| *node != gone) {
        let is_refused = |response: &Vec<u8>| holds(response, "VD0821");
        let response = eventually(|| ask(node, &sealed), is_refused);
        assert!(is_refused(&response), "{response:?}");
    }
    // A node of another cluster has the same id as a voter of this one.
    let mut other = Cluster::bare();
    other.add(1, "");
    let stranger = Attacker::with(&other.nodes[0].dir.join("data/identity"));
    for channel in
        [PeerChannel::Raft, PeerChannel::Snapshot, PeerChannel::Forward, PeerChannel::Blob]
    {
        let request = match channel {
            PeerChannel::Blob => encode(&BlobRequest::ListBlobs),
            _ => {
                let mut request = b"VDPQ\x01\x00".to_vec();
                let (to, cluster_id) = (hostile.target(hostile.leader).0, &voter.cluster_id);
                request.extend(numbers(&[1, to]));
                number(cluster_id.len() as u64, &mut request);
                request.extend_from_slice(cluster_id.as_bytes());
                request.extend(numbers(&[4]));
                request
            }
        };
        let answer = stranger.call(hostile.target(hostile.leader), channel, request);
        assert!(answer.is_err(), "{channel:?}: {answer:?}");
    }
}
