//! Test of a rotation of the cluster's certificate authority by the command line, during writes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_cluster::blobs::{BlobRequest, BlobResponse};
use verdict_cluster::wire;
use verdict_consensus::peers::{PeerClients, PeerClientsOptions, StoredIdentity};
use verdict_consensus::{NodeAttributes, Peer, PeerChannel, PeerError, PeerTransport};

use verdict_test_support::until_blocking;

use crate::admin::Operator;
use crate::cluster::harness::read_response;
use crate::process::{eventually, files_in};

/// A writer that sends changes one by one to the nodes in turn, repeating each with the same
/// `request_id` until it is applied.
struct Writes {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<u64>>,
}

impl Writes {
    fn start(operator: &Operator) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, agent, key) =
            (Arc::clone(&stop), operator.cluster.agent.clone(), operator.cluster.key.clone());
        let nodes: Vec<String> =
            operator.cluster.nodes.iter().map(|node| node.http.clone()).collect();
        let thread = std::thread::spawn(move || {
            let mut revisions = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                let number = revisions.len();
                let body = json!({ "request_id": format!("w{number}"), "why": "load", "changes": [
                    { "kind": "setting", "name": "s", "op": "put", "body": { "n": number } }] });
                let mut tries = number;
                let write = || {
                    tries += 1;
                    let node = &nodes[tries % nodes.len()];
                    let request = agent.post(format!("{node}/v1/changes"));
                    let request = request.header("X-API-Key", &key);
                    let request = request.content_type("application/json");
                    let reported =
                        read_response(request.send(serde_json::to_vec(&body).expect("JSON")));
                    reported.map(|reported| (reported.status, reported.body))
                };
                let reported = eventually(write, |reported| matches!(reported, Some((200, _))));
                let reported = reported.expect("an answer").1;
                revisions.push(reported["revision"].as_u64().expect("a revision"));
            }
            revisions
        });
        Self { stop, thread }
    }

    fn end(self) -> Vec<u64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("every write was taken")
    }
}

/// Sends a request to a node as another node, with an identity from its disk.
fn ask_as(
    identity: &StoredIdentity,
    folder: &Path,
    id: u64,
    http: &str,
) -> Result<BlobResponse, PeerError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (host, port) = http.trim_start_matches("http://").rsplit_once(':').unwrap();
    let peer_address = format!("{host}:{}", port.parse::<u16>().unwrap() + 1);
    let attributes = Arc::new(NodeAttributes { peer_address, ..NodeAttributes::default() });
    let peer = Peer { node_id: id, attributes };
    let request = crate::attacks::encode(&BlobRequest::ListBlobs);
    let answer = runtime.block_on(async {
        let clients = PeerClients::new(
            identity.peer_identity(folder).unwrap(),
            PeerClientsOptions::default(),
        );
        clients.call(peer, PeerChannel::Blob, request, Duration::from_secs(10)).await
    });
    Ok(wire::decode_response(&answer?).expect("an answer"))
}

fn digits(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).expect("a key file");
    let file: Json = serde_json::from_str(&text).expect("JSON");
    let list = file["authorities"].as_array().expect("authorities").clone();
    list.iter().map(|text| text.as_str().expect("a text").to_owned()).collect()
}

/// Waits until every node has completed the current step, and returns the authorities.
fn settled(operator: &Operator, next: &str) -> Json {
    let shown = || operator.run(&["authority", "show"]);
    eventually(shown, |shown| shown["next"] == next && shown["waits_for"] == json!([]))
}

#[test]
fn the_ca_is_rotated_under_writes_and_restarts() {
    let mut operator = Operator::new(3);
    let first = operator.run(&["status"])["revision"].as_u64().expect("a revision");
    // Two copies of the original key file: for a working operator, and for an absent one.
    let (working, away) = (operator.path("working.key"), operator.path("away.key"));
    std::fs::copy(&operator.key, &working).unwrap();
    std::fs::copy(&operator.key, &away).unwrap();
    let old_trust = digits(&operator.key);
    let folder =
        |operator: &Operator, node: usize| operator.cluster.nodes[node].dir.join("data/identity");
    let before = StoredIdentity::load(&folder(&operator, 0)).unwrap().unwrap();
    let old_key = before.authority_key_pem.clone().expect("a voter has the key");
    // Nodes that join concurrently get their ids in the order of admission.
    let ids: Vec<u64> = (0..3)
        .map(|node| StoredIdentity::load(&folder(&operator, node)).unwrap().unwrap().node_id)
        .collect();
    let (id, http) = (ids[1], operator.cluster.nodes[1].http.clone());
    ask_as(&before, &folder(&operator, 0), id, &http).expect("one of the cluster is answered");
    let writes = Writes::start(&operator);

    // Install a new authority. A dry run shows the change first and does not apply it.
    let dry = operator.run(&["authority", "install", "--dry-run"]);
    assert_eq!(dry["differences"].as_array().map(Vec::len), Some(1), "{dry}");
    assert_eq!(operator.run(&["authority", "show"])["trusted"].as_array().map(Vec::len), Some(1));
    let too_early = operator.run_with(&operator.key, &["authority", "use"]);
    assert!(too_early.stderr.contains("VD0612"), "{}", too_early.stderr);
    operator.run(&["authority", "install", "--why", "yearly"]);

    // A stopped node blocks the next step, and the error names it.
    let leader = eventually(
        || {
            let members = operator.cluster.get(0, "/v1/admin/members", 0)?.body;
            ids.iter().position(|id| members["leader"] == *id)
        },
        Option::is_some,
    );
    let leader = leader.expect("a leader");
    let follower = (leader + 1) % 3;
    operator.cluster.signal(follower, "-KILL");
    let name = format!("node {} cannot be reached", ids[follower]);
    until_blocking("the node that is away is named", || {
        let reported = operator.run_with(&operator.key, &["authority", "use"]);
        assert_eq!(reported.code, Some(1), "{}", reported.stdout);
        reported.stderr.contains("VD0612") && reported.stderr.contains(&name)
    });
    operator.cluster.restart(follower);
    settled(&operator, "use");

    // Use the new authority, and kill the leader at that moment. The next leader continues.
    operator.run(&["authority", "use"]);
    operator.cluster.signal(leader, "-KILL");
    let waiting = operator.run_with(&operator.key, &["authority", "remove"]);
    assert_eq!(waiting.code, Some(1), "{}", waiting.stdout);
    operator.cluster.restart(leader);
    let shown = settled(&operator, "remove");
    let certified = shown["members"].as_array().expect("members").iter();
    assert!(certified.clone().all(|member| member["certified_by"] == shown["issues"]), "{shown}");
    // The old key file still works at every node, and is updated.
    for node in 0..3 {
        let address = operator.admin_address(node);
        operator.run_with(&working, &["--node", &address, "status"]).json();
    }
    let both = digits(&working);
    assert_eq!(both.len(), 2);
    assert_eq!(both[1], old_trust[0], "the new one is the first");
    let mode = |path: &Path| {
        use std::os::unix::fs::PermissionsExt;
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    };
    assert_eq!(mode(&working), 0o600);

    // Remove the old authority. No node trusts it or has its key, and no rollback restores it.
    operator.run(&["authority", "remove"]);
    let gone = |shown: &Json| {
        let mut members = shown["members"].as_array().expect("members").iter();
        members.all(|member| member["trusts"] == json!([shown["issues"]]))
    };
    eventually(|| operator.run(&["authority", "show"]), gone);
    for node in 0..3 {
        let text = std::fs::read_to_string(folder(&operator, node).join("identity.json")).unwrap();
        assert!(!text.contains(&old_trust[0]), "node {node} trusts the old authority");
        let secret = old_key.lines().nth(1).expect("a line of the key");
        assert!(!text.contains(secret), "node {node} has the old key");
    }
    let refused = ask_as(&before, &folder(&operator, 0), id, &http);
    assert!(matches!(refused, Err(PeerError::Distrusted(_))), "{refused:?}");
    let now = StoredIdentity::load(&folder(&operator, 0)).unwrap().unwrap();
    ask_as(&now, &folder(&operator, 0), id, &http).expect("one of the cluster is answered");
    let revisions = writes.end();
    assert!(revisions.len() > 10, "{revisions:?}");
    assert!(revisions.windows(2).all(|pair| pair[0] < pair[1]), "{revisions:?}");
    operator.run(&["rollback", "--to", &first.to_string(), "--why", "everything"]);
    assert_eq!(operator.run(&["authority", "show"])["trusted"].as_array().map(Vec::len), Some(1));
    let restored = operator.run_with(
        &operator.key,
        &["rollback", "--to", &first.to_string(), "--object", "member/authority"],
    );
    assert!(restored.code != Some(0) && restored.stdout.contains("VD0104"), "{}", restored.stdout);
    let put = json!({ "request_id": "forged", "why": "w", "changes": [
        { "kind": "member", "name": "authority", "op": "delete" }] });
    let reported = operator.cluster.post(0, "/v1/changes", &put, 0).expect("an answer");
    assert_eq!(
        (reported.status, &reported.body["code"]),
        (422, &json!("VD0602")),
        "{}",
        reported.body
    );

    // Both files follow, and another operator can still renew one.
    for file in [&working, &away] {
        operator.run_with(file, &["status"]).json();
        assert_eq!(digits(file), [both[0].clone()]);
    }
    operator.run_with(&working, &["keys", "renew", "operator", "--out", "away.enrolment"]);
    let completed = operator.run_with(&away, &["keys", "enrolled", "away.key", "away.enrolment"]);
    assert_eq!(completed.code, Some(0), "{}", completed.stderr);
    operator.run_with(&away, &["status"]).json();

    // A new node joins with the new authority and becomes a voter.
    let token = operator.token();
    operator.join(4, &token);
    until_blocking("the fourth node votes", || operator.voters() == 4);
    let shown = eventually(
        || operator.run(&["authority", "show"]),
        |shown| {
            shown["members"].as_array().is_some_and(|members| {
                members.len() == 4
                    && members.iter().all(|member| member["keys"] == json!([shown["issues"]]))
            })
        },
    );
    assert_eq!(shown["next"], "install");

    // The log of every node contains every step.
    let expected = ["yearly", "use the authority", "remove the authority"];
    for node in 0..3 {
        let path = "/v1/history?kind=member&name=authority&limit=100";
        let reported = operator.cluster.get(node, path, 0).expect("an answer").body;
        let entries = reported["entries"].as_array().expect("entries").iter().rev();
        let whys: Vec<&str> = entries.filter_map(|entry| entry["why"].as_str()).collect();
        assert_eq!(whys, expected, "node {node}: {reported}");
    }
}

#[test]
#[ignore = "long: several rotations"]
fn an_enrolled_key_file_follows_rotations_that_it_missed() {
    let operator = Operator::new(1);
    let [away, revoked] =
        ["away", "revoked"].map(|name| operator.enrol_operator(name, &["--role", "viewer"]));
    let before = digits(&away);
    for _ in 0..2 {
        for (step, next) in [("install", "use"), ("use", "remove"), ("remove", "install")] {
            operator.run(&["authority", step]);
            settled(&operator, next);
        }
    }
    let delete = json!({ "request_id": "revoke", "why": "w", "changes": [
        { "kind": "key", "name": "revoked", "op": "delete" }] });
    assert_eq!(operator.cluster.post(0, "/v1/changes", &delete, 0).expect("an answer").status, 200);

    operator.run_with(&away, &["status"]).json();
    assert!(!digits(&away).contains(&before[0]));
    let refused = operator.run_with(&revoked, &["status"]);
    assert!(refused.code == Some(1) && refused.stderr.contains("keys renew"), "{}", refused.stderr);
    assert_eq!(digits(&revoked), before);
}

#[test]
fn an_unused_new_ca_can_be_abandoned() {
    let operator = Operator::new(1);
    let before = digits(&operator.key);
    operator.run(&["authority", "install"]);
    settled(&operator, "use");
    let twice = operator.run_with(&operator.key, &["authority", "install"]);
    assert!(twice.stderr.contains("VD0612"), "{}", twice.stderr);
    let early = operator.run_with(&operator.key, &["authority", "remove"]);
    assert!(early.stderr.contains("VD0612"), "{}", early.stderr);
    operator.run(&["authority", "abandon"]);
    settled(&operator, "install");
    operator.run(&["status"]);
    assert_eq!(digits(&operator.key), before);
    // The same steps work over HTTP. A retry returns the original result.
    let step = |step: &str, id: &str| {
        let path = format!("/v1/admin/authority/{step}");
        let reported = operator.cluster.post(0, &path, &json!({ "request_id": id, "why": "w" }), 0);
        reported.map(|reported| (reported.status, reported.body)).expect("an answer")
    };
    let (status, installed) = step("install", "i");
    assert_eq!(status, 200, "{installed}");
    let again = step("install", "i");
    assert_eq!((again.0, &again.1["revision"]), (200, &installed["revision"]), "{}", again.1);
    assert_eq!(step("install", "j").0, 409);
    assert_eq!(step("grow", "k").0, 404);
    settled(&operator, "use");
    assert_eq!(step("use", "u").0, 200);
    settled(&operator, "remove");
    assert_eq!(step("remove", "r").0, 200);
    let kept = operator.cluster.nodes[0].dir.join("data/identity");
    let certified = || StoredIdentity::load(&kept).unwrap().unwrap();
    eventually(certified, |kept| kept.authorities.len() == 1 && kept.spare_authorities.is_empty());
    operator.run(&["status"]);
}

/// Checks that the CA's private key is in no log, snapshot or export, and not in a backup.
fn assert_private_key_stays(operator: &Operator, backup: &str) {
    let cluster = &operator.cluster;
    let node = &cluster.nodes[0];
    let identity = StoredIdentity::load(&node.dir.join("data/identity")).unwrap().unwrap();
    let key = identity.authority_key_pem.expect("a voter has the key");
    // One line, because JSON escapes the ends of lines.
    let secret = key.lines().nth(1).expect("a line of the key");

    let export = ["export", "exported", "--url", node.http.as_str()];
    let output = crate::commands::run(cluster.folder.path(), &cluster.key, &export);
    assert!(output.status.success(), "{output:?}");
    let mut files = vec![(backup.to_owned(), std::fs::read(operator.path(backup)).unwrap())];
    for folder in [node.dir.join("data/raft"), operator.path("exported")] {
        let found = files_in(&folder);
        assert!(!found.is_empty(), "{}", folder.display());
        files.extend(found);
    }
    for (name, bytes) in files {
        assert!(!String::from_utf8_lossy(&bytes).contains(secret), "{name}");
    }
}

#[test]
fn a_restored_cluster_has_its_own_certificate_authority() {
    let operator = Operator::new(1);
    for step in ["install", "use", "remove"] {
        operator.run(&["authority", step]);
        let next = if step == "install" { "use" } else { "remove" };
        settled(&operator, if step == "remove" { "install" } else { next });
    }
    operator.run(&["backup", "saved.tar"]);
    assert_private_key_stays(&operator, "saved.tar");
    let before = digits(&operator.key);
    // The original operator keeps access, through the key file that the new node completes.
    let restored = operator.path("restored.key");
    std::fs::copy(&operator.key, &restored).unwrap();
    let node = operator.cluster.configure(5, &format!("[admin]\nfirst_key_file = {restored:?}"));
    operator.run(&["restore", "saved.tar", "--config", "node-5/node.toml"]);
    node.start(operator.cluster.program.command()).unwrap();
    let address = format!("127.0.0.1:{}", operator.cluster.port(5) + 2);
    let ask = |arguments: &[&str]| {
        operator.run_with(&restored, &[&["--node", &address][..], arguments].concat())
    };
    eventually(|| ask(&["status"]).code, |code| *code == Some(0));
    assert_ne!(digits(&restored), before);
    // The restored cluster ignores the authorities of the original one, and replaces them with its
    // own.
    let shown = ask(&["authority", "show"]).json();
    assert_eq!(
        (shown["trusted"].as_array().map(Vec::len), &shown["next"]),
        (Some(1), &json!("install"))
    );
    assert_ne!(shown["trusted"][0]["certificate"], json!(before[0]));
    ask(&["authority", "install"]).json();
    eventually(
        || ask(&["authority", "show"]).json(),
        |shown| shown["next"] == "use" && shown["waits_for"] == json!([]),
    );
}
