//! `verdict drift` and profiles, as a user runs them. `scripts/verify-drift` checks the numbers.

use std::process::Command;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_harness::story::payments::push_arguments;
use verdict_test_support::eventually;

use crate::cluster::harness::Cluster;
use crate::process::VERDICT;
use crate::rollouts::support::{install, pay, run};

fn folder_with(reference: &str, current: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.csv"), reference).unwrap();
    std::fs::write(folder.path().join("b.csv"), current).unwrap();
    folder
}

#[track_caller]
fn verdict(folder: &TempDir, line: &str, status: i32) -> Json {
    let output = Command::new(VERDICT)
        .arg("--json")
        .args(line.split(' '))
        .current_dir(folder)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(status), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn named<'a>(list: &'a Json, name: &str) -> &'a Json {
    list.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap_or(&Json::Null)
}

/// Returns payments of which the highest amounts are fraud.
fn payments(rows: u32, shift: u32) -> String {
    let row = |at| {
        let (amount, distance) = (at * 37 % 100, at % 53 + shift);
        format!(
            "{},{distance},{},{}",
            amount + shift,
            at % 2,
            if amount > 70 { "fraud" } else { "good" }
        )
    };
    format!("amount,distance,abroad,y\n{}\n", Vec::from_iter((0..rows).map(row)).join("\n"))
}

#[test]
fn a_report_accounts_for_every_cell_and_column() {
    let folder = folder_with(
        "x,kind,empty,old\n1,a,,1\n3,b,,1\n,,,\nNA,a,,1\n",
        "new,empty,kind,x\n1,,c,4\n1,,c,four\n",
    );
    let line = "drift report --reference a.csv --current b.csv";
    let report = verdict(&folder, &format!("{line} --out page.html"), 0);
    let x = named(&report["features"], "x");
    let members =
        ["kind", "n_reference", "n_current", "missing_reference", "wasserstein", "chi_square"];
    assert_eq!(json!(members.map(|it| &x[it])), json!(["number", 2, 1, 0.5, 2.0, null]));
    let kind = named(&report["features"], "kind");
    assert!((kind["chi_square"]["statistic"].as_f64().unwrap() - 5.0).abs() < 1e-12);
    let findings =
        report["quality"].as_array().unwrap().iter().map(|it| json!([it["column"], it["problem"]]));
    let expected = [
        ["old", "column_absent"],
        ["x", "type_change"],
        ["kind", "new_categories"],
        ["new", "column_new"],
    ];
    assert_eq!(Json::from_iter(findings), json!(expected));
    assert!(report["notes"][0].as_str().unwrap().contains("\"empty\" is not tested"));
    assert!(std::fs::read_to_string(folder.path().join("page.html")).unwrap().contains("<svg"));
    assert_eq!(verdict(&folder, &format!("{line} --fail-on-drift"), 3)["drifted_share"], 0.0);
    assert!(
        verdict(&folder, &format!("{line} --label y"), 3).to_string().contains("no column `y`")
    );
}

#[test]
fn a_trained_model_adds_importance_scores_and_performance() {
    let folder = folder_with(&payments(500, 0), &payments(500, 40));
    verdict(
        &folder,
        "train --data a.csv --label y --features amount,distance,abroad --network trees --out model",
        0,
    );
    for reference in ["", " --reference a.csv"] {
        let report = verdict(
            &folder,
            &format!("drift report --current b.csv --model model --label y{reference}"),
            0,
        );
        let [first, second] = [0, 1].map(|at| &report["features"][at]);
        assert_eq!([&first["name"], &second["name"]], ["amount", "distance"]);
        assert!(first["distance"].as_f64() < second["distance"].as_f64());
        assert_eq!(named(&report["signals"], "score")["drifted"], true);
        let [before, now] =
            [0, 1].map(|at| report["performance"][at]["accuracy"].as_f64().unwrap());
        assert!(before > 0.9 && now < 0.7, "{before} {now}");
    }
}

#[test]
fn a_detector_names_the_row_of_a_change_and_refuses_what_it_cannot_read() {
    let folder =
        folder_with(&format!("e\nNA\n{}{}", "0\n".repeat(99), "1\n".repeat(50)), "e\n0\n2\n");
    let found = verdict(&folder, "drift detect --data a.csv --column e --method ddm", 0);
    assert_eq!(
        json!([found["detections"], found["lines"], found["missing"]]),
        json!([[100], [102], 1])
    );
    let refused = |options| {
        verdict(&folder, &format!("drift detect --data b.csv --column e {options}"), 3).to_string()
    };
    assert!(
        refused("--method ddm").contains("b.csv:3") && refused("--seed 1").contains("no effect")
    );
}

#[test]
fn the_reference_of_an_import_serves_until_a_profile_object_replaces_it() {
    let (cluster, folder) =
        (Cluster::up(1, &["--empty"]), folder_with(&payments(300, 0), &payments(400, 0)));
    let [a, b] = ["a.csv", "b.csv"].map(|name| folder.path().join(name).display().to_string());
    install(&cluster, &[]);
    let push = |options: &[&str]| {
        run(
            &cluster,
            &Vec::from_iter(
                push_arguments("champion").iter().map(AsRef::as_ref).chain(options.iter().copied()),
            ),
        )
    };
    let mut sent = 0;
    let mut report_with = |change: Json, rows: u64| {
        let look = || {
            sent += 20;
            pay(&cluster, 0, sent..sent + 20, change["revision"].as_u64().unwrap());
            cluster.get(0, "/v1/models/risk/monitoring", 0).unwrap().body
        };
        eventually(look, |report| report["drift"]["rows_reference"] == rows)
    };
    let report = report_with(push(&["--reference", &a, "--reference-label", "y"]), 300);
    assert_eq!(report["baseline"]["rows"], 300);
    assert_eq!(named(&report["drift"]["signals"], "score")["n_reference"], 300);
    let report =
        report_with(run(&cluster, &["drift", "profile", "champion", "--reference", &b]), 400);
    assert!(named(&report["drift"]["features"], "amount")["importance"].as_f64() > Some(0.0));
    let exported = folder.path().join("exported").display().to_string();
    run(&cluster, &["export", &exported]);
    let model = format!("{exported}/models/champion");
    let change =
        run(&cluster, &["drift", "profile", "champion", "--reference", &a, "--model", &model]);
    assert_eq!(named(&report_with(change, 300)["drift"]["signals"], "score")["n_reference"], 300);
    // Another version of the same name does not inherit the object.
    report_with(push(&["--reference", &b]), 400);
}
