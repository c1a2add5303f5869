//! Tests of `apply` beside other writers. `readme.rs` runs the pipeline of the guide.

use std::process::Command;

use serde_json::{Value as Json, json};

use crate::process::{KEY, Node, VERDICT, eventually, write_files};

const FLOW: &str = "flow: pay\nfields:\n  amount: { type: int }\n";
const FLOW_WITH_RULES: &str = "flow: pay\nrules: [pay]\nfields:\n  amount: { type: int }\n";
const CONFLICT: i32 = 3;

fn start() -> Node {
    Node::start(&[("flows/pay.yaml", FLOW)])
}

fn run(node: &Node, line: &str, status: i32) -> String {
    let mut command = Command::new(VERDICT);
    command.current_dir(&node.folder).args(line.split(' '));
    command.env("VERDICT_URL", &node.address);
    command.env("VERDICT_API_KEY", KEY).env("VERDICT_FROM_API_KEY", KEY);

    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{line}: {printed}");
    printed
}

fn assert_prints(node: &Node, line: &str, status: i32, part: &str) {
    let printed = run(node, line, status);
    assert!(printed.contains(part), "{line}: {printed}");
}

fn read(node: &Node, object: &str) -> Json {
    node.get(&format!("/v1/objects/{object}")).json()["body"].clone()
}

fn put(node: &Node, object: &str, body: &Json, why: &str) {
    put_accepting(node, object, body, why, &[]);
}

fn put_accepting(node: &Node, object: &str, body: &Json, why: &str, findings: &[&str]) {
    let (kind, name) = object.split_once('/').unwrap();
    let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
    let set = json!({ "request_id": why, "why": why, "accept": findings, "changes": [change] });
    let response = node.post("/v1/changes", &set);
    assert_eq!(response.status, 200, "{}", response.text);
}

fn rules(large: u32, small: u32) -> Json {
    let large = json!({ "id": "large", "when": format!("amount > {large}") });
    let small = json!({ "id": "small", "when": format!("amount < {small}") });
    json!({ "rule_set": "pay", "flow": "pay", "rules": [large, small] })
}

fn write_rules(node: &Node, folder: &str, rules: &Json) {
    let rules = rules.to_string();
    write_files(
        &node.folder.join(folder),
        &[("flows/pay.yaml", FLOW_WITH_RULES), ("rules/pay.yaml", &rules)],
    );
}

fn flag() -> Json {
    json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "off" })
}

#[test]
fn a_merge_keeps_the_edits_of_an_inline_experiment() {
    let node = start();
    let commit = |share: u32, default: &str| {
        let arms = json!([{ "variant": "off", "weight": 1 }, { "variant": "on", "weight": 1 }]);
        let mut flag = flag();
        flag["experiment"] = json!({ "key": "e", "share": share, "arms": arms });
        flag["defaultVariant"] = default.into();
        let text = json!({ "flags": { "f": flag } }).to_string();
        write_files(&node.folder, &[("git/flags/all.flagd.json", &text)]);
    };
    let share = || read(&node, "experiment/e")["allocation"].as_f64();

    for own in [10, 25, 20] {
        commit(own, "off");
        run(&node, "apply git", 0);
        assert_eq!(share(), Some(own.into()));
    }

    let mut experiment = read(&node, "experiment/e");
    experiment["allocation"] = 30.into();
    put(&node, "experiment/e", &experiment, "ramp");
    commit(20, "on");
    assert_prints(&node, "apply git", 0, "(\"ramp\"): experiment");
    assert_eq!(read(&node, "flag/f")["defaultVariant"], "on");

    commit(40, "on");
    assert_prints(&node, "apply git", CONFLICT, "\"ramp\"");
    assert_prints(&node, "apply git --no-merge --dry-run", 0, "\"ramp\"");
    assert_eq!(share(), Some(30.0));
    run(&node, "apply git --prefer-folder", 0);
    assert_eq!(share(), Some(40.0));

    // Another share would resume the experiment.
    let mut experiment = read(&node, "experiment/e");
    experiment["state"] = "paused".into();
    put(&node, "experiment/e", &experiment, "incident");
    commit(50, "on");
    assert_prints(&node, "apply git", CONFLICT, "\"incident\"");
}

#[test]
fn an_old_checkout_names_what_it_takes_back_after_many_changes() {
    let node = start();
    write_rules(&node, "git", &rules(100, 1));
    run(&node, "apply git", 0);

    put(&node, "rule_set/pay", &rules(200, 1), "first");
    put(&node, "rule_set/pay", &rules(300, 1), "second");
    for small in 2..=32 {
        put(&node, "rule_set/pay", &rules(300, small), &format!("other-{small}"));
    }
    write_rules(&node, "git", &rules(300, 32));
    run(&node, "apply git", 0);

    write_rules(&node, "git", &rules(400, 32));
    assert!(!run(&node, "apply git --dry-run", 0).contains("replaces"));

    write_rules(&node, "git", &rules(100, 32));
    for number in 0..100 {
        let flow = FLOW.replace("pay", &format!("f{number}"));
        write_files(&node.folder, &[(&format!("git/flows/f{number}.yaml"), &flow)]);
    }
    assert_prints(&node, "apply git --dry-run", 0, "(\"second\"): rule large");
}

#[test]
fn similar_folders_without_a_name_have_their_own_bases() {
    let node = start();
    write_rules(&node, "one", &rules(100, 1));
    write_files(&node.folder, &[("one/lists/own.csv", "value\nx\n")]);
    run(&node, "apply one --why of-one", 0);

    write_rules(&node, "two", &rules(200, 1));
    assert_prints(&node, "apply two --prune", 0, "(\"of-one\"): rule large");
    run(&node, "apply two --prune", 0);
    assert!(read(&node, "list/own").is_object());

    run(&node, "apply one --merge", 0);
    assert_eq!(read(&node, "rule_set/pay")["rules"][0]["when"], "amount > 200");
}

fn rule_ids(node: &Node) -> Vec<Json> {
    let set = read(node, "rule_set/pay");
    set["rules"].as_array().unwrap().iter().map(|rule| rule["id"].clone()).collect()
}

fn with_third_rule(mut set: Json) -> Json {
    set["rules"].as_array_mut().unwrap().push(json!({ "id": "hers", "when": "amount == 7" }));
    set
}

#[test]
fn a_commit_of_a_hotfix_does_not_undo_its_rollback() {
    let node = start();
    write_rules(&node, "git", &rules(100, 1));
    run(&node, "apply git", 0);

    let good = node.get("/v1/objects/rule_set/pay").json()["revision"].clone();
    put(&node, "rule_set/pay", &with_third_rule(rules(100, 1)), "hotfix");
    let rollback = json!({ "request_id": "undo", "why": "incident", "to_revision": good });
    let response = node.post("/v1/rollback", &rollback);
    assert_eq!(response.status, 200, "{}", response.text);

    write_rules(&node, "git", &with_third_rule(rules(100, 1)));
    assert_prints(&node, "apply git", CONFLICT, "\"incident\"");
    assert_eq!(rule_ids(&node).len(), 2);

    // Another rule set of the flow does not hide the rule's return.
    let extra = with_third_rule(json!({ "rule_set": "extra", "flow": "pay", "rules": [] }));
    let flow = FLOW_WITH_RULES.replace("[pay]", "[pay, extra]");
    write_rules(&node, "git", &rules(100, 1));
    write_files(
        &node.folder.join("git"),
        &[("flows/pay.yaml", &flow), ("rules/extra.yaml", &extra.to_string())],
    );
    assert_prints(&node, "apply git", CONFLICT, "withdrawn_challenger: the rule hers returns");
    run(&node, "apply git --accept withdrawn_challenger --why wanted --dry-run", 0);

    std::fs::remove_file(node.folder.join("git/rules/extra.yaml")).unwrap();
    write_rules(&node, "git", &with_third_rule(rules(100, 1)));
    run(&node, "apply git --prefer-folder --accept withdrawn_challenger --why wanted", 0);
    assert_eq!(rule_ids(&node).len(), 3);
}

#[test]
fn a_commit_may_return_to_a_value_from_before_the_one_that_was_rolled_back() {
    let node = start();
    for large in [100, 200] {
        write_rules(&node, "git", &rules(large, 1));
        run(&node, "apply git", 0);
    }

    let good = node.get("/v1/objects/rule_set/pay").json()["revision"].clone();
    put(&node, "rule_set/pay", &rules(1, 1), "mistake");
    let rollback = json!({ "request_id": "undo", "why": "incident", "to_revision": good });
    assert_eq!(node.post("/v1/rollback", &rollback).status, 200);

    write_rules(&node, "git", &rules(100, 1));
    run(&node, "apply git", 0);
    assert_eq!(read(&node, "rule_set/pay")["rules"][0]["when"], "amount > 100");
}

#[test]
fn only_no_merge_overwrites() {
    let node = start();
    write_rules(&node, "git", &rules(100, 1));
    write_files(&node.folder, &[("git/verdict-folder.yaml", "name: shop\nmerge: false\n")]);
    run(&node, "apply git", 0);

    put(&node, "rule_set/pay", &with_third_rule(rules(100, 1)), "attack");
    write_rules(&node, "git", &rules(200, 1));
    assert_prints(&node, "apply git", 0, "has no effect");
    assert_eq!(rule_ids(&node), ["large", "small", "hers"]);
    assert_eq!(read(&node, "rule_set/pay")["rules"][0]["when"], "amount > 200");

    assert_prints(&node, "apply git --no-merge", 0, "(\"attack\"): rule hers");
    assert_eq!(rule_ids(&node), ["large", "small"]);
}

#[test]
fn an_unknown_folder_removes_no_work() {
    let node = start();
    put_accepting(&node, "rule_set/pay", &with_third_rule(rules(100, 1)), "attack", &["unused"]);
    put(&node, "list/hers", &json!({ "entries": [{ "value": "x" }] }), "list");

    write_rules(&node, "git", &rules(200, 1));
    assert_prints(&node, "apply git --prune", CONFLICT, "no record");

    write_rules(&node, "git", &rules(100, 1));
    run(&node, "apply git --prune", 0);
    assert_eq!(rule_ids(&node), ["large", "small", "hers"]);
    assert!(read(&node, "list/hers").is_object());
}

#[test]
fn an_unknown_folder_edits_what_its_author_has_applied() {
    let node = start();
    write_rules(&node, "git", &rules(100, 1));
    run(&node, "apply git", 0);

    let write_part = |folder: &str, set: &Json| {
        write_files(&node.folder.join(folder), &[("rules/pay.yaml", &set.to_string())]);
    };
    write_part("first", &rules(200, 1));
    run(&node, "apply first", 0);

    run(&node, "admin rollback --last", 0);
    write_part("second", &rules(300, 1));
    run(&node, "apply second", 0);
    assert_eq!(read(&node, "rule_set/pay")["rules"][0]["when"], "amount > 300");
}

#[test]
fn a_guessed_base_removes_no_rule() {
    let hers = with_third_rule(rules(100, 1));
    let node =
        Node::start(&[("flows/pay.yaml", FLOW_WITH_RULES), ("rules/pay.yaml", &hers.to_string())]);

    // The first guess is the watched folder, and the second is the similar folder.
    write_rules(&node, "mine", &rules(100, 1));
    assert_prints(&node, "apply mine", CONFLICT, "would remove rule hers");
    write_rules(&node, "hers", &hers);
    run(&node, "apply hers", 0);
    assert_prints(&node, "apply mine", CONFLICT, "would remove rule hers");
    assert_eq!(rule_ids(&node), ["large", "small", "hers"]);

    run(&node, "apply mine --prefer-folder", 0);
    assert_eq!(rule_ids(&node), ["large", "small"]);
}

#[test]
fn a_promotion_merges_with_the_changes_of_its_target() {
    let staging = start();
    let production = start();
    let promote = format!("apply --from {} --yes", staging.address);
    put_accepting(&staging, "rule_set/pay", &rules(100, 1), "first", &["unused"]);
    put(&staging, "flag/f", &flag(), "flag");

    // The node writes the flag to a new file, and then stores its layout. That must not overtake a promotion.
    eventually(|| read(&staging, "setting/flag-file.flags"), Json::is_object);
    run(&production, &format!("{promote} --accept unused --why first"), 0);

    let mut killed = flag();
    killed["off"] = "off".into();
    put(&staging, "flag/f", &killed, "kill");
    put(&staging, "rule_set/pay", &rules(200, 1), "second");
    put(&production, "rule_set/pay", &rules(100, 2), "hotfix");
    assert_prints(&production, &promote, 0, "(\"hotfix\"): rule small");
    let merged = read(&production, "rule_set/pay");
    assert_eq!(merged["rules"][0]["when"], "amount > 200");
    assert_eq!(merged["rules"][1]["when"], "amount < 2");

    // The killed flag was left out, and still has its base.
    let mut fixed = flag();
    fixed["defaultVariant"] = "on".into();
    put(&staging, "flag/f", &fixed, "fix");
    run(&production, &promote, 0);
    assert_eq!(read(&production, "flag/f")["defaultVariant"], "on");

    put(&staging, "rule_set/pay", &rules(200, 3), "third");
    assert_prints(&production, &promote, CONFLICT, "\"hotfix\"");
}
