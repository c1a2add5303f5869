//! Attacks with misused identities: a learner that was about to become a voter, and an operator's
//! certificate at the port for nodes.

use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_admin::{KeyFile, connector};
use verdict_consensus::peers::{PROTOCOL, StoredIdentity};

use crate::attacks::{peer_address, remove_member};
use crate::attacks_proof::{Hostile, LOCAL_KEY};
use crate::cluster::harness::read_response;
use crate::process::eventually;

/// Asks a node to promote the learner, with an API key.
fn promote(hostile: &Hostile, node: usize, key: &str) -> (u16, Json) {
    let learner = hostile.cluster.nodes[hostile.learner].id;
    let http = &hostile.cluster.nodes[node].http;
    let request = hostile.cluster.agent.post(format!("{http}/v1/admin/members/{learner}:promote"));
    let request = request.header("X-API-Key", key).content_type("application/json");
    let result = read_response(request.send("{}")).expect("an answer");
    (result.status, result.body)
}

#[test]
fn a_learner_has_no_ca_key_before_it_votes() {
    let mut hostile = Hostile::new();
    // Give a voter an API key in its settings that the leader does not know.
    let follower = (hostile.leader + 1) % 3;
    let settings = hostile.cluster.nodes[follower].dir.join("node.toml");
    let hash = verdict_config::model::sha256_hex(LOCAL_KEY.as_bytes());
    let key = format!("\n[[keys]]\nname = \"local\"\nrole = \"operator\"\nsha256 = \"{hash}\"\n");
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(&settings, text + &key).unwrap();
    hostile.cluster.signal(follower, "-TERM");
    hostile.cluster.restart(follower);
    assert_ne!(hostile.cluster.leader(0), follower);

    let folder = hostile.cluster.nodes[hostile.learner].dir.join("data/identity");
    let authority_key = || StoredIdentity::load(&folder).unwrap().unwrap().authority_key_pem;
    let (status, result) = promote(&hostile, follower, LOCAL_KEY);
    assert_eq!((status, &result["code"]), (403, &json!("VD0820")), "{result}");
    assert!(authority_key().is_none(), "the promotion was refused");
    let url = format!("{}/v1/units/card-1", hostile.cluster.nodes[follower].http);
    let erased =
        read_response(hostile.cluster.agent.delete(url).header("X-API-Key", LOCAL_KEY).call());
    let erased = erased.expect("an answer");
    assert_eq!((erased.status, &erased.body["code"]), (403, &json!("VD0820")), "{}", erased.body);
    hostile.assert_no_effect();

    // Promote the learner through itself. No node sends it the authority's key, so it requests the
    // key.
    let learner = hostile.learner;
    let key = hostile.cluster.key.clone();
    let promoted = eventually(|| promote(&hostile, learner, &key), |(status, _)| *status == 200);
    assert_eq!(promoted.0, 200, "{}", promoted.1);
    assert!(eventually(authority_key, Option::is_some).is_some(), "a voter signs");
    // So its removal starts a rotation.
    let learner = hostile.cluster.nodes[learner].id;
    remove_member(&hostile.cluster, 0, learner);
    let shown =
        hostile.cluster.get(0, "/v1/history?kind=member&name=rotation", 0).expect("history");
    assert_ne!(shown.body["entries"], json!([]), "{}", shown.body);
}

#[test]
fn an_operator_certificate_does_not_authenticate_a_node() {
    let hostile = Hostile::new();
    let file = hostile.cluster.folder.path().join("cluster/operator.key");
    let key = KeyFile::load(&file).unwrap().open(None).unwrap();
    let cluster_id = key.file.cluster_id.clone();
    let tls = connector(&cluster_id, &key.chain(), key.pkcs8(), &key.authorities()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for node in 0..3 {
        let id = hostile.cluster.nodes[node].id;
        let address = peer_address(&hostile.cluster.nodes[node].http);
        // Send the hello of each channel with the id of a voter: protocol, channel, from, to,
        // cluster.
        for channel in 1..=4u8 {
            let mut hello = b"VDPH".to_vec();
            hello.extend(PROTOCOL.to_be_bytes().repeat(2));
            hello.push(channel);
            hello.extend(1u64.to_be_bytes());
            hello.extend(id.to_be_bytes());
            hello.push(u8::try_from(cluster_id.len()).unwrap());
            hello.extend(cluster_id.as_bytes());
            let response = runtime.block_on(greet(&tls, &address, &hello));
            assert_ne!(response.last(), Some(&0), "channel {channel}: {response:?}");
        }
    }
    hostile.assert_no_effect();
}

/// Sends a hello and returns the response, which ends with 0 if the connection is accepted.
async fn greet(tls: &tokio_rustls::TlsConnector, address: &str, hello: &[u8]) -> Vec<u8> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let name = "node.verdict.internal".try_into().unwrap();
    let Ok(mut stream) = tls.connect(name, stream).await else { return Vec::new() };
    if stream.write_all(hello).await.is_err() {
        return Vec::new();
    }
    let mut response = Vec::new();
    let reading = stream.read_to_end(&mut response);
    drop(tokio::time::timeout(Duration::from_secs(10), reading).await);
    response
}
