//! Test suites of models: on files, and as the gate of promotions in a cluster.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_harness::story::payments::{EXAMPLE, Payment};

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, send};
use crate::process::{VERDICT, eventually, write_files};
use crate::rollouts::support::install;

/// Runs a command in a folder, and returns its exit status and its JSON.
fn run(folder: &Path, cluster: Option<&Cluster>, line: &str) -> (Option<i32>, Json) {
    let mut command = Command::new(VERDICT);
    if let Some(cluster) = cluster {
        command.env("VERDICT_URL", &cluster.nodes[1].http).env("VERDICT_API_KEY", &cluster.key);
    }
    let output = command.current_dir(folder).arg("--json").args(line.split(' ')).output().unwrap();
    let json = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code(), json)
}

fn check<'a>(result: &'a Json, name: &str) -> &'a Json {
    let mut checks = result["checks"].as_array().into_iter().flatten();
    checks.find(|check| check["name"] == name).unwrap_or_else(|| panic!("no {name} in {result}"))
}

#[test]
fn a_folder_is_tested_with_and_without_a_suite() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(format!("{EXAMPLE}/.."), folder.path().join("in")).unwrap();
    let expect = |status: i32, line: &str| {
        let (found, json) = run(folder.path(), None, line);
        assert_eq!(found, Some(status), "{line}: {json}");
        json
    };
    expect(0, "train --data in/loans.csv --label result --network scorecard --out card");
    assert_eq!(check(&expect(0, "model test card"), "outputs.unusual_inputs")["status"], "passed");
    let result = expect(0, "model test card --suite in/loans-suite.yaml --champion card");
    let metrics = expect(0, "eval --model card --data in/loans-new.csv --label result");
    for name in ["accuracy", "macro_f1", "auc", "brier", "ece"] {
        let value = check(&result, &format!("quality.{name}"))["value"].as_f64().unwrap();
        assert!((value - metrics[name].as_f64().unwrap()).abs() < 1e-12, "{name}");
    }
    let result = expect(3, "model test card --data in/loans-new.csv --label absent");
    assert_eq!(check(&result, "quality")["status"], "not_run");
    write_files(folder.path(), &[("bad.yaml", "owner: risk\nthreshold: 2\n")]);
    let error = expect(3, "model test card --suite bad.yaml").to_string();
    assert!(error.contains("VD0505") && error.contains("bad.yaml"), "{error}");
}

/// Starts a cluster whose alias `risk` has a suite.
fn guarded_cluster() -> Cluster {
    let cluster = Cluster::up(3, &["--empty"]);
    let revision = install(&cluster, &["good", "shuffled"]);
    cluster.get(1, "/v1/status", revision);
    let rows = (0..300).map(Payment::numbered).map(|payment| {
        let [amount, distance, abroad] = payment.features;
        format!(
            "{amount},{distance},{abroad},{}\n",
            if payment.is_fraud { "fraud" } else { "good" }
        )
    });
    let rows = format!("amount,distance,abroad,truth\n{}", rows.collect::<String>());
    let suite = "data: holdout\nlabel: truth\nquality: { auc_min: 0.7 }\nchampion: {}\n";
    write_files(cluster.folder.path(), &[("risk.yaml", suite), ("holdout.csv", &rows)]);
    let (status, pushed) = run(cluster.folder.path(), Some(&cluster), "model suite push risk.yaml");
    assert_eq!(status, Some(0), "{pushed}");
    cluster
}

#[test]
fn a_promotion_by_hand_needs_a_model_that_passes_its_suite() {
    let cluster = guarded_cluster();
    let command = |line: &str| run(cluster.folder.path(), Some(&cluster), line);
    let finding = |change: Json| {
        let body = json!({ "changes": [change], "dry_run": true });
        let response = send(&cluster, 1, "/v1/changes", body);
        let faults = response.body["faults"].to_string();
        let kinds = ["model_untested", "model_failed_tests"];
        let found = kinds.into_iter().find(|kind| faults.contains(kind));
        assert_eq!(response.status == 200, found.is_none(), "{}", response.body);
        found
    };
    let activate = |model: &str| put("alias", "risk", &json!({ "model": model }));
    // Without a stored result, the node runs the suite.
    assert_eq!(finding(activate("good")), None);
    assert_eq!(finding(activate("shuffled")), Some("model_failed_tests"));
    let (status, passed) = command("model suite run risk good");
    assert_eq!((status, &check(&passed, "champion.auc")["status"]), (Some(0), &json!("passed")));
    assert_eq!(finding(activate("good")), None);
    let (_, again) = command("model suite run risk good");
    assert!(again["at"] != passed["at"] && again["result_hash"] == passed["result_hash"]);
    assert_eq!(command("export copy").0, Some(0));
    let (_, local) = command(
        "model test copy/models/good --champion copy/models/champion --suite copy/suites/risk.yaml",
    );
    assert_eq!(local["result_hash"], passed["result_hash"], "{local}\n{passed}");
    assert_eq!(command("model suite run risk shuffled").0, Some(3));
    assert_eq!(command("model suite results shuffled").1["results"][0]["passed"], false);

    // Each way into the champion's place meets its suite.
    let value =
        |id: &str| cluster.get(1, &format!("/v1/objects/{id}"), 0).unwrap().body["body"].take();
    let mut flow = value("flow/checkout");
    flow["models"]["risk"]["model"] = "shuffled".into();
    let overwritten = put("model", "champion", &value("model/shuffled"));
    for change in [activate("shuffled"), put("flow", "checkout", &flow), overwritten] {
        assert_eq!(finding(change), Some("model_failed_tests"));
    }
    // A suite that arrives with a model's new version tests it too.
    let version = put("model", "good", &value("model/shuffled"));
    assert_eq!(finding(version.clone()), None);
    let changes = [version, put("suite", "good", &value("suite/risk"))];
    let refused = send(&cluster, 1, "/v1/changes", json!({ "changes": changes })).body;
    assert!(refused["faults"].to_string().contains("model_failed_tests"), "{refused}");

    let select = |variant: &str| {
        let variants = json!({ "old": "risk", "new": "shuffled" });
        let flag = json!({ "state": "ENABLED", "variants": variants, "defaultVariant": variant });
        send(&cluster, 1, "/v1/changes", json!({ "changes": [put("flag", "choice", &flag)] })).body
    };
    select("old");
    assert!(select("new")["faults"].to_string().contains("model_failed_tests"));
    for node in 0..3 {
        let forged = json!({ "changes": [put("test_result", "forged", &passed)] });
        let response = send(&cluster, node, "/v1/changes", forged);
        assert!(response.body.to_string().contains("the leader writes"), "{}", response.body);
    }

    let mut table = value("table/holdout");
    table["rows"].as_array_mut().unwrap().pop();
    send(&cluster, 1, "/v1/changes", json!({ "changes": [put("table", "holdout", &table)] }));
    assert_eq!(finding(activate("good")), Some("model_failed_tests"));
    let (status, result) = command("model suite run risk good");
    assert_eq!((status, &check(&result, "pin.holdout")["status"]), (Some(3), &json!("not_run")));
}

#[test]
fn a_challenger_gets_traffic_only_after_it_has_passed() {
    let cluster = guarded_cluster();
    change(&cluster, &[put("automation", "policy", &json!({ "cool_down": "0s" }))]);
    let roll_out = |model: &str| {
        let rollout = json!({ "rollout": model, "flow": "checkout", "aliases": { "risk": model } });
        change(&cluster, &[put("rollout", model, &rollout)]);
        let path = format!("/v1/objects/rollout_state/{model}");
        let state = || cluster.get(1, &path, 0).unwrap().body["body"].take();
        eventually(state, |state| state["phase"] == "failed" || state["phase"] == "shadow")
    };
    let state = roll_out("shuffled");
    assert!(state["phase"] == "failed" && state.to_string().contains("quality.auc"), "{state}");
    assert_eq!(roll_out("good")["phase"], "shadow");
    let (_, listed) = run(cluster.folder.path(), Some(&cluster), "model suite results good");
    assert!(listed["results"][0]["by"].as_str().unwrap().contains("rollout/good"), "{listed}");
}
