//! An attack by an unknown server at the address of a stopped voter. It is not trusted and has no
//! effect.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio_util::sync::CancellationToken;
use verdict_config::TimestampMs;
use verdict_consensus::PeerChannel;
use verdict_consensus::peers::{
    CertificateAuthority, JoiningNode, NodeKey, PeerIdentity, PeerListener, PeerService,
    ServiceFuture, StoredIdentity,
};

use crate::attacks::peer_address;
use crate::cluster::harness::Cluster;
use crate::process::eventually;

struct UnknownServer;

impl PeerService for UnknownServer {
    fn handle(&self, _: u64, _: PeerChannel, _: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async { Vec::new() })
    }

    fn join(&self, _: JoiningNode, _: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async { Vec::new() })
    }
}

#[allow(clippy::disallowed_methods, reason = "of a test")]
fn now() -> TimestampMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    TimestampMs(i64::try_from(since.as_millis()).expect("a time before the year 292,000,000"))
}

/// Returns a certificate for a node of the cluster, signed by the attacker's own authority.
fn identity(cluster_id: &str, node_id: u64) -> PeerIdentity {
    let authority = CertificateAuthority::generate(cluster_id, now()).expect("an authority");
    let key = NodeKey::generate().expect("a key");
    let certificate = authority.issue(node_id, &key.public(), now()).expect("a certificate");
    let trusted = [authority.certificate().to_vec()];
    PeerIdentity::new(cluster_id, node_id, &[certificate], &key.pkcs8(), &trusted)
        .expect("an identity")
}

#[test]
fn an_unknown_server_at_a_voters_address_removes_no_member() {
    let cluster = Cluster::up(3, &["--empty"]);
    cluster.set_flag(0, "before", "a");
    let leader = cluster.leader(0);
    let (gone, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let folder = cluster.nodes[leader].dir.join("data/identity");
    let cluster_id =
        StoredIdentity::load(&folder).expect("a file").expect("an identity").cluster_id;
    cluster.signal(gone, "-KILL");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let stop = CancellationToken::new();
    let address = peer_address(&cluster.nodes[gone].http).parse().expect("an address");
    let stranger = identity(&cluster_id, cluster.nodes[gone].id);
    let bind =
        || runtime.block_on(PeerListener::bind(address, stranger.clone(), Default::default()));
    let listener = eventually(|| bind().ok(), Option::is_some).expect("the port is free");
    runtime.spawn(listener.serve(Arc::new(UnknownServer), stop.clone()));
    cluster.set_flag(leader, "with-stranger", "b");
    // There is no leader at first, and each member sees one untrusted voter.
    cluster.signal(leader, "-KILL");
    cluster.spawn(leader);
    for node in [leader, other] {
        cluster.wait_ready(node);
        cluster.set_flag(node, &format!("led-again-{node}"), "a");
    }
    for node in [leader, other] {
        let log = std::fs::read_to_string(cluster.nodes[node].dir.join("node.log")).expect("log");
        assert!(!log.contains("VD0620"), "node {node} takes itself for removed: {log}");
    }
    stop.cancel();
}
