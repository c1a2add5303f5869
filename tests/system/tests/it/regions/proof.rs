//! The topologies' settings files, and the story of `scripts/demo-regions`.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use verdict_harness::ports::PortBlock;
use verdict_harness::topology::Topology;

use crate::process::VERDICT;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

#[test]
fn the_settings_files_of_each_topology_are_valid_and_describe_it() {
    for topology in Topology::ALL {
        let folder = Path::new(ROOT).join("docs/examples/regions").join(topology.name);
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), topology.places.len());
        for (id, place) in (1..).zip(topology.places) {
            let file = folder.join(format!("node-{id}.toml"));
            let mut command = Command::new(VERDICT);
            let output = command.args(["--json", "check-config", "--config"]).arg(&file).output();
            let output = output.unwrap();
            assert!(output.status.success(), "{}: {output:?}", file.display());
            let settings: Json = serde_json::from_slice(&output.stdout).unwrap();
            let node = &settings["node"];
            assert_eq!(
                json!([node["id"], node["region"], node["zone"], node["learning"]]),
                json!([id, place.region, place.zone, place.may_train()])
            );
            assert_eq!(settings["cluster"]["network"], topology.network());
            let is_learner = std::fs::read_to_string(&file).unwrap().contains("token --learner");
            assert_eq!(is_learner, !place.is_voter, "{}", file.display());
        }
    }
}

#[test]
#[ignore = "long: many nodes behind slow links"]
fn the_story_of_one_card_in_three_regions_holds() {
    let ports = PortBlock::claim().unwrap();
    let output = Command::new(Path::new(ROOT).join("scripts/demo-regions"))
        .args(["--verdict", VERDICT, "--base-port", &ports.first().to_string()])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("Every part held"), "{text}");
}
