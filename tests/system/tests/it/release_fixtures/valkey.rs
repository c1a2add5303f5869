//! The test that a node reads and continues the windows that 38e8aa1b stored in Valkey.

use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_harness::launcher::Process;

use super::RELEASE_38E8AA1B as RELEASE;
use super::support::{decide, differences, read_json};
use crate::process::{Node, eventually, reserve_addresses};

/// Returns the sorted keys of series. The others have cursors and recent requests.
fn series_keys(port: &str) -> Vec<String> {
    let output = Command::new("valkey-cli").args(["-p", port, "keys", "*"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();

    let mut keys: Vec<String> = text.lines().map(str::to_owned).collect();
    keys.retain(|key| key.starts_with("vd{") && !key.contains(':') && !key.ends_with('r'));
    keys.sort();
    keys
}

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
fn windows_in_a_dump_keep_their_values_and_go_on_counting() {
    let temporary = TempDir::new().unwrap();
    let folder = RELEASE.unpack_folder("valkey", temporary.path());
    let recorded = read_json(&folder.join("recorded.json"));

    let [address, ..] = reserve_addresses();
    let (host, port) = address.split_once(':').unwrap();
    let mut command = Command::new("valkey-server");
    command.args(["--bind", host, "--port", port]).current_dir(&folder).stdout(Stdio::null());
    let _server = Process::Child(command.spawn().unwrap());
    let dumped_keys = eventually(|| series_keys(port), |keys| !keys.is_empty());

    let settings =
        format!("[windows]\nvalkey = [\"redis://{address}\"]\nvalkey_timeout_ms = 900\n");
    let node = RELEASE.start_unpacked(&folder, &settings);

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
    assert_eq!(series_keys(port), dumped_keys);
}
