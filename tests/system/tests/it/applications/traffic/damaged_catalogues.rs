//! The property that `verdict check` refuses a catalogue exactly if a node does.

use std::process::Command;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use serde_json::{Map, Value as Json, json};
use verdict_config::ObjectKind;

use crate::process::{Node, VERDICT, write_files};

/// A valid catalogue, as values by `kind/name`.
const CATALOGUE: &str = include_str!("catalogue.json");
const RANDOM_CASES: u64 = 150;

/// Returns the JSON pointer of each value inside another.
fn pointers(value: &Json, prefix: &str) -> Vec<String> {
    let children: Vec<(String, &Json)> = match value {
        Json::Object(members) => members.iter().map(|(k, it)| (k.replace('/', "~1"), it)).collect(),
        Json::Array(items) => items.iter().enumerate().map(|(n, it)| (n.to_string(), it)).collect(),
        _ => Vec::new(),
    };
    let mut all = Vec::new();
    for (key, child) in children {
        let pointer = format!("{prefix}/{key}");
        all.extend(pointers(child, &pointer));
        all.push(pointer);
    }
    all
}

/// Replaces the value at a pointer, or removes it.
fn damage(catalogue: &mut Json, pointer: &str, value: Option<&Json>) {
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    match (catalogue.pointer_mut(parent).unwrap(), value) {
        (Json::Object(members), Some(value)) => drop(members.insert(key.to_owned(), value.clone())),
        (Json::Object(members), None) => drop(members.shift_remove(&key.replace("~1", "/"))),
        (Json::Array(items), Some(value)) => items[key.parse::<usize>().unwrap()] = value.clone(),
        (Json::Array(items), None) => drop(items.remove(key.parse().unwrap())),
        (other, _) => panic!("{other} has no {key}"),
    }
}

fn objects(catalogue: &Json) -> impl Iterator<Item = (&str, &str, &Json)> {
    let members: &Map<String, Json> = catalogue.as_object().unwrap();
    members.iter().map(|(id, value)| {
        let (kind, name) = id.split_once('/').unwrap();
        (kind, name, value)
    })
}

/// Returns whether `verdict check` and the node accept a catalogue. They must agree.
fn is_accepted(node: &Node, catalogue: &Json, case: &str) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let mut changes = Vec::new();
    for (kind, name, value) in objects(catalogue) {
        let file = kind.parse::<ObjectKind>().unwrap().object_type().properties().file.unwrap();
        let path = format!("{}/{name}{}", file.folder, file.format.endings()[0]);
        let text = if kind == "flag" { json!({ "flags": { name: value } }) } else { value.clone() };
        write_files(folder.path(), &[(&path, &text.to_string())]);
        changes.push(json!({ "kind": kind, "name": name, "op": "put", "body": value }));
    }
    let check = Command::new(VERDICT).arg("check").arg(folder.path()).output().unwrap();
    let change = json!({ "request_id": "r", "why": "a test", "dry_run": true, "changes": changes });
    let response = node.post("/v1/changes", &change);
    assert!([200, 400, 422].contains(&response.status), "{case}: {}", response.text);
    assert_eq!(
        check.status.code(),
        Some(if response.status == 200 { 0 } else { 3 }),
        "{case}\ncheck: {}\nnode: {}",
        String::from_utf8_lossy(&check.stderr),
        response.text
    );
    response.status == 200
}

#[test]
#[ignore = "long: a wide sweep"]
fn check_and_node_refuse_the_same_catalogues() {
    let node = Node::start(&[]);
    let whole: Json = serde_json::from_str(CATALOGUE).unwrap();
    assert!(is_accepted(&node, &whole, "no damage"));
    for (pointer, value) in [
        ("/flow~1pay/record/keep_days", json!(0)),
        ("/flow~1pay/record/amount", json!("total")),
        ("/flow~1pay/fields/fee/indexed", json!(true)),
        ("/flow~1pay/review/queue", json!("other")),
        ("/experiment~1stricter/regions", json!(["other"])),
        ("/setting~1snooze-1/rule", json!("other")),
    ] {
        let mut catalogue = whole.clone();
        damage(&mut catalogue, pointer, Some(&value));
        assert!(!is_accepted(&node, &catalogue, pointer), "{pointer}");
    }

    let values =
        json!([null, true, 0, -1, 0.5, 100_000, "", "other", "0s", "pay", "refund", [], {}]);
    let values = values.as_array().unwrap();
    let mut accepted = 0;
    for seed in 0..RANDOM_CASES {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (mut catalogue, mut case) = (whole.clone(), format!("seed {seed}:"));
        for _ in 0..=seed % 2 {
            let all = pointers(&catalogue, "");
            let pointer = &all[random.random_range(0..all.len())];
            let is_object = pointer.rfind('/') == Some(0);
            // A position beyond the values removes the key.
            let value = values.get(random.random_range(0..values.len() + 6)).filter(|_| !is_object);
            damage(&mut catalogue, pointer, value);
            case += &format!(" {pointer} = {value:?}");
        }
        accepted += u64::from(is_accepted(&node, &catalogue, &case));
    }
    assert!((10..RANDOM_CASES - 10).contains(&accepted), "{accepted} were accepted");
}
