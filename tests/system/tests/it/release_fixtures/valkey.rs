//! Tests that a node reads and continues the windows that a release stored in Valkey.

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{Release, decide, differences, read_json, start_valkey};
use super::{RELEASE_38E8AA1B, RELEASE_FC2AC888};
use crate::process::{Node, eventually};

fn read_windows(node: &Node, request: &Json) -> Json {
    let decision = node.post("/v1/decisions/visit", request).json();
    let id = decision["decision_id"].as_str().unwrap_or_else(|| panic!("{decision}"));

    node.get(&format!("/v1/decisions/{id}")).json()["windows"].take()
}

fn count_in(windows: &Json) -> Option<u64> {
    let count = windows.as_array()?.iter().find(|window| window["name"] == "windows.the_count")?;
    count["value"].as_u64()
}

#[test]
#[ignore = "needs valkey-server and valkey-cli on the PATH"]
fn windows_in_the_dump_of_38e8aa1b_keep_their_values_and_go_on_counting() {
    check_dump(&RELEASE_38E8AA1B);
}

#[test]
#[ignore = "needs valkey-server and valkey-cli on the PATH"]
fn windows_in_the_dump_of_fc2ac888_keep_their_values_and_go_on_counting() {
    check_dump(&RELEASE_FC2AC888);
}

fn check_dump(release: &Release) {
    let temporary = TempDir::new().unwrap();
    let folder = release.unpack_folder("valkey", temporary.path());
    let recorded = read_json(&folder.join("recorded.json"));

    let valkey = start_valkey(&folder);
    let dumped_keys = valkey.series_keys();
    let node = release.start_unpacked(&folder, &valkey.settings());

    let readings = recorded["readings"].as_array().unwrap();
    assert_eq!(readings.len(), 2);
    for reading in readings {
        let request = &reading["request"];
        eventually(
            || differences("", &reading["windows"], &read_windows(&node, request)),
            Vec::is_empty,
        );

        decide(&node, "visit", &request["input"]);
        let expected = count_in(&reading["windows"]).unwrap() + 1;
        let probe = json!({ "input": request["input"], "test": true });
        eventually(|| count_in(&read_windows(&node, &probe)), |count| *count == Some(expected));
    }

    // A node that ignored the dump could get equal values from its journal, under other keys.
    assert_eq!(valkey.series_keys(), dumped_keys);
}
