//! A real node with corrupted state files, for the rows of their table.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use verdict_disk::state_files::{
    ALL, FORMING, IDENTITY, ROLLOUT_PLAN, ROLLOUT_TALLY, VOTERS, WINDOWS_LOST, WINDOWS_SEEN,
};
use verdict_disk::{OnDamage, StateFile};

use super::run;
use crate::fixture::FILES;
use crate::process::{BACKUP_SECRET, Node, eventually, write_files};

const GARBAGE: &[u8] = b"\xff\x00 garbage";
/// The files that a node reads only while it joins a cluster or counts a rollout. Unit tests cover them.
const NOT_READ: [StateFile; 4] = [VOTERS, FORMING, ROLLOUT_PLAN, ROLLOUT_TALLY];
const COPIED_JOURNAL: &str = "0000000000010002";

/// A flow with a label, which makes the node copy outcomes.
const LABELLED: &[(&str, &str)] = &[
    (
        "labels/fraud.yaml",
        "label: fraud\nmature_after: 1h\noutcomes: [{outcome: chargeback, means: positive}]",
    ),
    (
        "flows/labelled.yaml",
        "flow: labelled\nlabel: fraud\nunit: card\nfields: {card: {type: symbol, need: required}}",
    ),
];

fn path_of(node: &Node, file: &StateFile) -> PathBuf {
    file.path(&node.folder.join("data").join(file.folder.replace('*', COPIED_JOURNAL)))
}

fn corrupt(path: &Path) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, GARBAGE).unwrap();
}

fn pay(node: &Node) -> Json {
    node.post("/v1/decisions/payment", &json!({ "input": { "card": "c", "amount": 1 } })).json()
}

fn count_records(node: &Node) -> usize {
    node.get("/v1/decisions").json()["decisions"].as_array().unwrap().len()
}

fn files_that_stop(stops: bool) -> impl Iterator<Item = &'static StateFile> {
    ALL.iter()
        .filter(move |file| (file.on_damage == OnDamage::Stop) == stops && !NOT_READ.contains(file))
}

#[test]
fn a_corrupted_essential_file_stops_the_start_and_stays_untouched() {
    let mut node = Node::start(FILES);
    node.terminate();

    for file in files_that_stop(true) {
        let path = path_of(&node, file);
        let intact = std::fs::read(&path);
        corrupt(&path);

        let output = run(&node.folder, &["node", "--config", "node.toml"]);
        let name = format!("{}/{}", file.folder, file.name);
        assert_eq!(output.code, Some(1), "{name}: {}", output.stderr);
        assert!(
            output.stderr.contains("VD0701") && output.stderr.contains(&name),
            "{name}: {}",
            output.stderr
        );
        assert_eq!(std::fs::read(&path).unwrap(), GARBAGE);

        match intact {
            Ok(bytes) => std::fs::write(&path, bytes).unwrap(),
            Err(_) => std::fs::remove_file(&path).unwrap(),
        }
    }

    // Without its identity, the node must not become a new member beside its old log.
    let identity = path_of(&node, &IDENTITY);
    let aside = node.folder.join("identity-aside");
    std::fs::rename(&identity, &aside).unwrap();
    let output = run(&node.folder, &["node", "--config", "node.toml"]);
    assert!(output.stderr.contains("move the whole state folder away"), "{}", output.stderr);
    assert!(!identity.exists());
    std::fs::rename(&aside, &identity).unwrap();

    let restarted = Node::spawn(&node.folder, node.address.clone());
    assert_eq!(pay(&restarted)["outcome"], "approve");
}

#[test]
fn a_node_reports_each_other_corrupted_file_and_keeps_its_records() {
    let mut first = Node::start(FILES);
    eventually(|| pay(&first), |decision| decision["windows"]["partial"] == false);
    let recorded = count_records(&first);
    assert!(recorded > 0);
    first.terminate();

    write_files(&first.folder.join("catalogue"), LABELLED);
    for file in files_that_stop(false) {
        corrupt(&path_of(&first, file));
    }

    let archive = first.folder.join("archive");
    let variables = [
        ("VERDICT_ARCHIVE_URL", archive.as_path()),
        ("VERDICT_BACKUP_SECRET", Path::new(BACKUP_SECRET)),
    ];
    let mut node = Node::spawn_with(&first.folder, first.address.clone(), &variables);

    // The damage of other files has made the node replace windows.lost before reading it.
    eventually(|| unreported(&node), |names| names == &[WINDOWS_LOST.name, WINDOWS_SEEN.name]);
    assert_eq!(count_records(&node), recorded);
    assert_eq!(pay(&node)["windows"]["partial"], true);

    let log = std::fs::read_to_string(node.folder.join("node.log")).unwrap();
    assert!(!log.contains("records of the journal cannot be read"), "{log}");

    node.terminate();
    corrupt(&path_of(&node, &WINDOWS_LOST));

    // Only a node with an address of Valkey reads windows.seen.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = json!([format!("redis://{}", silent.local_addr().unwrap())]).to_string();
    let variables = [variables[0], variables[1], ("VERDICT_WINDOWS_VALKEY", Path::new(&urls))];
    let restarted = Node::spawn_with(&node.folder, node.address.clone(), &variables);
    for file in [WINDOWS_LOST, WINDOWS_SEEN] {
        eventually(|| unreported(&restarted), |names| !names.contains(&file.name));
    }
}

/// Returns the files for which the node's log has no warning with the effect.
fn unreported(node: &Node) -> Vec<&'static str> {
    let log = std::fs::read_to_string(node.folder.join("node.log")).unwrap();
    let is_reported = |file: &StateFile| {
        let cause = format!("/{} is corrupted", file.name);
        log.lines().any(|line| line.contains(&cause) && line.contains(file.effect()))
    };

    files_that_stop(false).filter(|file| !is_reported(file)).map(|file| file.name).collect()
}
