//! The command `backtest` on files, run as a process.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value as Json, json};

const HISTORY: &str = "--flow pay --data pay.csv --outcomes chargebacks.csv --outcome was";

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Writes a catalogue with more fields and one rule.
fn write_catalogue(folder: &Path, fields: &str, when: &str, outcome: &str) {
    let flow = format!(
        "flow: pay\nlabel: fraud\nrules: [risk]\nwindows:\n  tries: {{ of: count, over: 1d, key: card }}\n\
         fields:\n  card: {{ type: symbol }}\n  amount: {{ type: decimal }}\n{fields}"
    );
    write(folder, "flows/pay.yaml", &flow);
    let rules = format!(
        "rule_set: risk\nflow: pay\nrules:\n  - id: only\n    when: '{when}'\n    then: {{ outcome: {outcome} }}\n"
    );
    write(folder, "rules/risk.yaml", &rules);
    let label =
        "label: fraud\nmature_after: 1d\noutcomes:\n  - { outcome: chargeback, means: positive }\n";
    write(folder, "labels/fraud.yaml", label);
}

/// The base reads `shop` as a symbol and has `country`. The draft reads `shop` as a number.
fn prepare() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let fields = "  shop: { type: symbol }\n  country: { type: symbol }\n";
    write_catalogue(&root.join("base"), fields, r#"shop == "7" && country == "XX""#, "decline");
    write_catalogue(
        &root.join("draft"),
        "  shop: { type: int }\n",
        "shop == 7 && windows.tries >= 1",
        "review",
    );
    let rows = "id,time,card,amount,shop,country,was,risk_score\n\
        d,2026-01-02T04:00:00Z,c2,40,7,XX,decline,x\n\
        a,2026-01-01T23:00:00Z,c1,10,7,DE,approve,x\n\
        b,2026-01-02T01:00:00Z,c1,20,7,DE,approve,x\n\
        e,2026-01-02T05:00:00Z,c3,50,web,DE,approve,x\n\
        c,2026-01-02T03:00:00Z,c4,30,8,DE,approve,x\n";
    write(root, "pay.csv", rows);
    write(root, "chargebacks.csv", "id,time\nb,2026-01-09T00:00:00Z\n");
    folder
}

fn run(folder: &Path, options: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.arg("backtest").args(options.split_whitespace()).current_dir(folder).output().unwrap()
}

#[test]
fn each_side_reads_its_own_fields_and_rows_keep_the_order_of_the_file() {
    let folder = prepare();
    let options = "--catalogue draft --base base --since 2026-01-02T00:00:00Z --out rows.csv --html page.html --json";
    let output = run(folder.path(), &format!("{HISTORY} {options}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{errors}");
    assert!(errors.contains("the candidate rejects the row"), "{errors}");
    let report: Json = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["problems"]["invalid_row"]["examples"][0]["line"], 5);
    let proof = &report["proof"];
    let counts =
        json!([report["decisions"], report["changed"], proof["replayed"], proof["differing"]]);
    assert_eq!(counts, json!([4, 3, 4, 0]));
    let first = &report["changes"][0];
    assert_eq!(
        json!([first["to"], first["positives"], first["amount"]]),
        json!(["review", 1, 20.0])
    );
    assert_eq!(report["let_in"][0]["amount"], 40.0);

    let rows = fs::read_to_string(folder.path().join("rows.csv")).unwrap();
    let ends = rows.lines().map(|line| {
        let cells: Vec<&str> = line.split(',').collect();
        format!("{} {}", cells[0], cells[8..].join(","))
    });
    let expected = [
        "id outcome,base_outcome,verdict_risk_score",
        "d approve,decline,0",
        "b review,approve,0",
        "e rejected,approve,",
        "c approve,approve,0",
    ];
    assert_eq!(ends.collect::<Vec<_>>(), expected);
    let page = fs::read_to_string(folder.path().join("page.html")).unwrap();
    assert!(
        page.contains("replayed 4 decisions") && page.contains("<svg") && !page.contains("<script")
    );
}

#[test]
fn people_see_the_proof_first_and_a_faulty_draft_has_its_line() {
    let folder = prepare();
    let output = run(folder.path(), &format!("{HISTORY} --catalogue base --base base"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(text.starts_with("Proof: the base replayed 5 decisions, and 0 differ"), "{text}");
    assert!(text.contains("changes 0 of 5 decisions"), "{text}");

    write_catalogue(&folder.path().join("draft"), "", "amont > 1", "review");
    let output = run(folder.path(), &format!("{HISTORY} --catalogue draft --out rows.csv"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("risk.yaml:5"), "{output:?}");
    assert!(!output.status.success() && !folder.path().join("rows.csv").exists());
}
