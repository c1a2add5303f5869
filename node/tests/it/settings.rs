//! Tests that `node.example.toml` is complete and correct.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value as Json;
use verdict_cli::settings::{Sources, load};
use verdict_config::settings::Settings;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node.example.toml");

fn leaves(json: &Json) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (section, members) in json.as_object().unwrap() {
        match members.as_object() {
            Some(members) => names.extend(members.keys().map(|key| format!("{section}.{key}"))),
            None => {
                names.insert(section.clone());
            }
        }
    }
    names
}

/// Returns the settings in the schema, which also contains those that are omitted when empty.
fn schema_leaves() -> BTreeSet<String> {
    let schema = serde_json::to_value(schemars::schema_for!(Settings)).unwrap();
    let mut names = BTreeSet::new();
    for (section, member) in schema["properties"].as_object().unwrap() {
        let target = member["$ref"].as_str().or_else(|| member["allOf"][0]["$ref"].as_str());
        let Some(target) = target else {
            names.insert(section.clone());
            continue;
        };
        let definition = schema.pointer(target.trim_start_matches('#')).unwrap();
        let members = definition["properties"].as_object().unwrap();
        names.extend(members.keys().map(|key| format!("{section}.{key}")));
    }
    names
}

#[test]
fn the_example_names_every_setting_with_its_default() {
    let text = std::fs::read_to_string(EXAMPLE).unwrap();
    let written: Json = figment::Figment::new()
        .merge(<figment::providers::Toml as figment::providers::Format>::string(&text))
        .extract()
        .unwrap();
    let mut expected = schema_leaves();
    assert!(expected.remove("keys") && expected.remove("sources"), "these are comments");
    assert!(expected.remove("archive.access_key") && expected.remove("archive.secret_key"));
    assert!(
        expected.remove("windows.valkey_password") && expected.remove("windows.valkey_ca_file")
    );
    for name in ["cert_file", "key_file", "sentinel_primary", "sentinel_password"] {
        assert!(expected.remove(&format!("windows.valkey_{name}")));
    }
    assert!(expected.remove("telemetry.proxy") && expected.remove("http.metrics_key"));
    assert!(expected.remove("backup.secret"));
    assert!(expected.remove("cluster.secret") && expected.remove("admin.first_key"));
    assert!(
        ["client_secret", "ca_file", "proxy"]
            .iter()
            .all(|it| expected.remove(&format!("sign_on.{it}")))
    );
    assert_eq!(leaves(&written), expected);
    let loaded = load(Sources { file: Some(Path::new(EXAMPLE)), ..Sources::default() }).unwrap();
    assert_eq!(loaded, Settings::default());
}

#[test]
fn the_key_in_the_example_settings_is_valid() {
    let text = std::fs::read_to_string(EXAMPLE).unwrap();
    let block: String = text
        .lines()
        .skip_while(|line| *line != "# [[keys]]")
        .filter(|line| line.contains(['=', '[']))
        .map(|line| format!("{}\n", line.trim_start_matches("# ")))
        .collect();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    std::fs::write(&file, block).unwrap();
    let loaded = load(Sources { file: Some(&file), ..Sources::default() }).unwrap();
    assert_eq!(loaded.keys[0].name, "shop");
    assert_eq!(loaded.sources["registry"].headers.len(), 1);
}
