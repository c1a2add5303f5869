//! Tests of large objects with corrupted files and stalled links, on real nodes.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;
use verdict_test_support::until_some;
use verdict_tests::chaos::cluster::Cluster;
use verdict_tests::chaos::fault_runner::disk::count_objects;
use verdict_tests::chaos::http::ApiRequest;
use verdict_tests::chaos::links::Mode;
use verdict_tests::chaos::schedule::setup;

use crate::process::VERDICT;

/// Maximum bytes per piece.
const PIECE_BYTES_MAX: u64 = 1 << 20;

/// Returns a seed whose settings keep many log entries, so that their objects must be fetched.
fn seed() -> u64 {
    (1..).find(|seed| setup(*seed).snapshot_entries == 1_000).expect("a seed")
}

/// Returns a list of about this size.
fn list(name: &str, bytes: usize) -> Json {
    let value = |number: usize| json!({ "value": format!("{name}-{number:040}") });
    json!({ "entries": (0..bytes / (name.len() + 54)).map(value).collect::<Vec<_>>() })
}

struct Put {
    hash: String,
    bytes: u64,
    revision: u64,
}

async fn put(cluster: &Cluster, node: u64, name: &str, bytes: usize) -> Put {
    let list = list(name, bytes);
    let body = json!({ "request_id": name, "why": "a test", "changes": [
        { "kind": "list", "name": name, "op": "put", "body": list } ] });
    let taken = until_some("the change is taken", async || {
        let api_request = ApiRequest::post("/v1/changes", &body).within(Duration::from_secs(20));
        let answer = cluster.ask(node, api_request).await.ok()?;
        assert!(answer.status != 400 && answer.status != 413, "{}", answer.body);
        answer.body["revision"].as_u64().filter(|_| answer.status == 200)
    });
    let revision = taken.await;
    let text = list.to_string();
    Put { hash: sha256_hex(text.as_bytes()), bytes: text.len() as u64, revision }
}

fn object_path(cluster: &Cluster, node: u64, hash: &str) -> PathBuf {
    cluster.dir(node).join("data/blobs/objects").join(hash)
}

async fn wait_until_served(cluster: &Cluster, node: u64, revision: u64) {
    until_some("the revision is served", async || {
        let api_request = ApiRequest::get("/v1/status").at_least(revision);
        cluster.ask(node, api_request).await.ok().filter(|answer| answer.status == 200)
    })
    .await;
}

/// Returns the blob counts in a node's status.
async fn counts(cluster: &Cluster, node: u64) -> Json {
    let answer = cluster.ask(node, ApiRequest::get("/v1/status")).await.expect("an answer");
    answer.body["runtime"]["blobs"].clone()
}

/// Waits until all blobs in a node's store match their hashes.
async fn wait_until_intact(cluster: &Cluster, node: u64) {
    until_some("its store is whole", async || {
        let (_, damaged) = count_objects(&cluster.dir(node)).expect("its store");
        damaged.is_empty().then_some(())
    })
    .await;
}

/// Returns the leader, the node to stop, and the third node. The stopped node fetches missing
/// objects from the third first, although its log entries come from the leader.
async fn roles(cluster: &Cluster) -> (u64, u64, u64) {
    let leader = until_some("a leader", async || cluster.leader().await).await;
    let next = |id: u64| id % 3 + 1;
    (leader, next(leader), next(next(leader)))
}

/// Flips a bit near the end of a file, in place.
fn flip_the_end(path: &Path) {
    use std::os::unix::fs::FileExt;
    let file = std::fs::File::options().read(true).write(true).open(path).expect("the file");
    let place = file.metadata().expect("a length").len() - 10;
    let mut byte = [0];
    file.read_exact_at(&mut byte, place).expect("it is read");
    file.write_all_at(&[byte[0] ^ 1], place).expect("it is written");
}

fn cut_the_end(path: &Path) {
    let file = std::fs::File::options().write(true).open(path).expect("the file");
    file.set_len(PIECE_BYTES_MAX + 5).expect("it is cut");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: waits for timeouts"]
async fn a_blob_is_fetched_despite_a_peer_with_corrupt_short_or_stalled_data() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 3, seed()).await;
    let cluster = cluster.expect("it starts");
    for (fault, count) in [("lie", "lies"), ("cut", "cut_short"), ("stall", "bytes_resumed")] {
        // On a busy machine the slow peer's handshake can time out. The fetch then never uses it.
        for attempt in 1.. {
            if fetch_with_fault(&cluster, &format!("{fault}{attempt}"), fault, count).await {
                break;
            }
            assert!(attempt < 4, "{fault}: no fetch counted the fault");
            // Straight to the terminal, because the runner hides the output of a test that passes.
            writeln!(std::io::stderr(), "{fault}: fetch {attempt} did not meet the fault").unwrap();
        }
    }
}

/// Lets a node fetch a new blob from a faulty peer. Returns whether the fetch met the fault.
async fn fetch_with_fault(cluster: &Cluster, name: &str, fault: &str, count: &str) -> bool {
    let (leader, away, third) = roles(cluster).await;
    cluster.kill(away);
    let put = put(cluster, leader, name, 1_900_000).await;
    assert!(put.bytes > PIECE_BYTES_MAX + 100_000, "of two pieces");
    wait_until_served(cluster, third, put.revision).await;
    // Delay the requests to the third node, so that its file can change between two pieces.
    cluster.links.set((away, third), Mode::Delay { ms: 600, jitter_ms: 0 });
    cluster.spawn(away).expect("it starts");
    let partial = format!(".partial-{}", put.hash);
    let partial = cluster.dir(away).join("data/blobs/objects").join(partial);
    until_some("the first piece came", async || {
        let has_piece = partial.metadata().is_ok_and(|about| about.len() == PIECE_BYTES_MAX);
        (has_piece || object_path(cluster, away, &put.hash).exists()).then_some(())
    })
    .await;
    let given = object_path(cluster, third, &put.hash);
    match fault {
        "lie" => flip_the_end(&given),
        "cut" => cut_the_end(&given),
        _ => cluster.links.set((third, away), Mode::Cut),
    }
    wait_until_served(cluster, away, put.revision).await;
    cluster.links.heal();
    let reported = counts(cluster, away).await;
    let seen = reported[count].as_u64().expect("a count");
    let once = if fault == "stall" { PIECE_BYTES_MAX } else { 1 };
    let is_met = reported["bytes_resumed"] != 0 || seen != 0;
    assert!(!is_met || seen == once, "{fault}: {reported}");
    assert_eq!(reported["brought"], 1, "{fault}: {reported}");
    wait_until_intact(cluster, away).await;
    cluster.wait_ready(away).await.expect("it is ready");
    // The node with the wrong data must detect it by itself, at the latest at its next start.
    cluster.kill(third);
    cluster.restart(third).await.expect("it starts");
    wait_until_intact(cluster, third).await;
    let reported = counts(cluster, third).await;
    let expected = json!(u64::from(fault != "stall"));
    assert_eq!((&reported["damaged"], &reported["repaired"]), (&expected, &expected), "{reported}");
    is_met
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_detects_and_repairs_a_corrupted_blob_before_serving_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 3, seed()).await;
    let cluster = cluster.expect("it starts");
    let (leader, away, third) = roles(&cluster).await;
    cluster.kill(away);
    let first = put(&cluster, leader, "large", 200_000).await;
    // Only the leader can be reached, and its copy is corrupted.
    flip_the_end(&object_path(&cluster, leader, &first.hash));
    cluster.links.set((third, away), Mode::Cut);
    cluster.links.set((away, third), Mode::Cut);
    cluster.spawn(away).expect("it starts");
    wait_until_served(&cluster, away, first.revision).await;
    let reported = counts(&cluster, leader).await;
    assert_eq!((&reported["damaged"], &reported["repaired"]), (&json!(1), &json!(1)), "{reported}");
    assert_eq!(counts(&cluster, away).await["lies"], 0, "it was given nothing wrong");
    for node in 1..=3 {
        wait_until_intact(&cluster, node).await;
    }
    // If no node has an intact copy on disk, the copy in memory replaces the corrupted ones.
    cluster.links.heal();
    cluster.wait_ready(away).await.expect("it is ready");
    cluster.kill(third);
    let second = put(&cluster, leader, "larger", 300_000).await;
    wait_until_served(&cluster, away, second.revision).await;
    for node in [leader, away] {
        flip_the_end(&object_path(&cluster, node, &second.hash));
    }
    cluster.spawn(third).expect("it starts");
    wait_until_served(&cluster, third, second.revision).await;
    for node in 1..=3 {
        wait_until_intact(&cluster, node).await;
    }
}
