//! The commands `init` and `train` on a small history, run as processes.

#[path = "init/described.rs"]
mod described;
#[path = "init/reading.rs"]
mod reading;
#[path = "init/retraining.rs"]
mod retraining;
#[path = "init/shapes.rs"]
mod shapes;

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value as Json, json};

const HISTORY: &str = "--data p.csv --outcomes o.csv";
const TRAIN: &str = "train --catalogue c --flow payment --rounds 20";

fn run(folder: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(line.split_whitespace()).arg("--json").current_dir(folder).output().unwrap()
}

fn succeed(folder: &Path, line: &str) -> Json {
    let output = run(folder, line);
    assert!(output.status.success(), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn assert_refused(folder: &Path, line: &str, cause: &str) {
    let output = run(folder, line);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains(cause), "{line}: {errors}");
}

fn assert_clean(folder: &Path, catalogue: &str) {
    let checked = succeed(folder, &format!("check {catalogue}"));
    assert_eq!(checked["findings"], json!([]), "{checked}");
    assert!(checked["tests"]["run"].as_u64() > Some(0), "{checked}");
}

/// Writes a payment for each hour of 28 days. Every seventh has a chargeback two days later.
fn history() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut payments = "id,time,card_id,amount,no,Bad Name,fraud\n".to_owned();
    let mut outcomes = "id,time\n".to_owned();
    for hour in 0..28 * 24 {
        let time = |days: u32| format!("2026-01-{:02}T{:02}:00:00Z", hour / 24 + days, hour % 24);
        let fraud = u32::from(hour % 7 == 0);
        let (card, amount) = (hour % 12, 10 + hour % 5 + fraud * 50);
        writeln!(payments, "p{hour},{},{card},{amount}.50,a{},x,{fraud}", time(1), hour % 2)
            .unwrap();
        if fraud == 1 {
            writeln!(outcomes, "p{hour},{}", time(3)).unwrap();
        }
    }
    fs::write(folder.path().join("p.csv"), payments).unwrap();
    fs::write(folder.path().join("o.csv"), outcomes).unwrap();
    folder
}

#[test]
fn init_writes_a_catalogue_without_findings() {
    let folder = history();
    let folder = folder.path();
    let written = succeed(folder, &format!("init c {HISTORY}"));
    assert_eq!(
        written["fields"],
        json!({"card_id": "symbol", "amount": "decimal", "no": "symbol", "bad_name": "symbol"})
    );
    assert_eq!((&written["unit"], &written["mature_after"]), (&json!("card_id"), &json!("2d")));
    assert_clean(folder, "c");
    assert_refused(folder, "init c", "has files");
    assert_refused(folder, "init d --data p.csv --unit cart", "card_id");

    fs::write(folder.join("bare.csv"), "time,colour\n2026-01-01,red\n").unwrap();
    let reviews = "id,time,metric,value\np1,2026-01-02,review,fraud\np2,2026-01-02,review,good\np3,2026-01-02,dispute,0\n";
    fs::write(folder.join("m.csv"), reviews).unwrap();
    for (catalogue, options) in [
        ("example", "--flow null"),
        ("bare", "--data bare.csv"),
        ("paced", "--data bare.csv --unit colour"),
        ("slow", "--data p.csv --label fraud --mature-after 120d"),
        ("metrics", "--data p.csv --outcomes m.csv"),
    ] {
        succeed(folder, &format!("init {catalogue} {options}"));
        assert_clean(folder, catalogue);
    }
}

#[test]
fn a_history_trains_the_stage_risk_and_trains_it_again_after_a_change() {
    let folder = history();
    let folder = folder.path();
    succeed(folder, &format!("init c {HISTORY}"));
    let path = folder.join("c/flows/payment.yaml");
    let before = fs::read_to_string(&path).unwrap();
    let train = format!("{TRAIN} {HISTORY} --out c/models/first");
    let trained = succeed(folder, &train);
    // The last six labels are not mature.
    let counts = ["rows", "not_warm", "immature", "used"]
        .map(|key| trained["history"][key].as_u64().unwrap());
    assert_eq!(counts, [672, 0, 6, 666]);
    let columns = trained["columns"].as_array().unwrap();
    let has = |name: &str| columns.iter().any(|column| column["name"] == name);
    assert!(
        has("amount") && has("card_id_count_1d") && has("card_id_amount_ratio") && !has("card_id")
    );
    let flow = fs::read_to_string(&path).unwrap();
    assert!(
        flow.starts_with(&before)
            && flow.contains("risk: { model: first }")
            && flow.contains(&format!("high: {}", trained["latest"]["levels"][1])),
        "{flow}"
    );
    assert_clean(folder, "c");

    fs::write(&path, flow.replace("of: count, over: 1d, key", "of: count, over: 2d, key")).unwrap();
    assert_eq!(run(folder, "check c").status.code(), Some(3));
    let accepted = succeed(folder, "check c --accept definition_changed --why known");
    assert!(accepted["findings"].to_string().contains("learnt card_id_count_1d"));
    fs::write(&path, flow.replace("card_id_count_1d", "pace")).unwrap();
    assert!(!run(folder, "check c").status.success());
    succeed(folder, &format!("{TRAIN} --data p.csv --label fraud --history --out c/models/first"));
    assert_clean(folder, "c");

    assert_refused(
        folder,
        &format!("{train} --since 2026-01-28T20:00:00Z"),
        "4 rows have a label that is not mature",
    );
    assert_refused(folder, &format!("{train} --features pase"), "no such field, window or feature");
    assert_refused(
        folder,
        "train --data p.csv --label fraud --since 2026-01-10 --out m",
        "--history",
    );
}

#[test]
fn a_table_with_the_columns_of_features_trains_a_model_that_remembers_them() {
    let folder = history();
    let folder = folder.path();
    succeed(folder, &format!("init c {HISTORY}"));
    succeed(
        folder,
        &format!(
            "features --catalogue c --flow payment {HISTORY} --until 2026-01-20 --out rows.csv"
        ),
    );
    succeed(folder, &format!("{TRAIN} --network trees --data rows.csv --label label --out m"));
    let manifest: Json =
        serde_json::from_slice(&fs::read(folder.join("m/model.json")).unwrap()).unwrap();
    assert!(manifest["definitions"]["card_id_amount_ratio"].is_string(), "{}", manifest["columns"]);
}
