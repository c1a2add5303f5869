//! The counts and labels of files as people save them.

use super::*;

const FLOW: &str = "flow: pay\nunit: card_no\nlabel: fraud\nfields: { card_no: { type: symbol } }
windows:
  tries: { of: count, over: 1d, key: card_no }
  pause: { of: since_last, over: 400d, key: card_no }
  age: { of: first_seen, over: ever, key: card_no }\n";
const LABEL: &str =
    "label: fraud\nmature_after: 7d\noutcomes: [{ outcome: back, means: positive }]\n";
const FEATURES: &str = "features --catalogue c --flow pay --data p.csv --out rows.csv";

/// Writes the files. A `|` ends a line.
fn files(payments: &str, outcomes: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let payments = format!("id,time,Card No|{payments}");
    for (name, text) in [
        ("c/flows/pay.yaml", FLOW),
        ("c/labels/fraud.yaml", LABEL),
        ("p.csv", &payments),
        ("o.csv", outcomes),
    ] {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.replace('|', "\n")).unwrap();
    }
    folder
}

/// Returns the cells of a written column, and the messages.
pub(super) fn read(folder: &Path, line: &str, column: &str) -> (String, String) {
    let output = run(folder, line);
    assert!(output.status.success(), "{output:?}");
    let text = fs::read_to_string(folder.join("rows.csv")).unwrap();
    let mut rows = text.lines().map(|line| line.split(','));
    let position = rows.next().unwrap().position(|name| name == column).unwrap();
    let cells: Vec<&str> = rows.map(|mut row| row.nth(position).unwrap()).collect();
    (cells.join(","), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn keys_ids_and_times_are_read_as_they_are_meant() {
    let hours = "a,2025-10-26 02:50,c|b,2025-10-26 02:10,c|c,2025-10-26 03:00,c";
    for (rows, options, column, expected) in [
        ("a,1,47.0|b,2,47|c,3,NULL|d,4,NULL", "--time-unit h", "tries", "0,1,,"),
        ("a,1,NA|b,2,DE|c,3,NA", "--time-unit h", "tries", "0,0,1"),
        ("a,1,8.0|b,2,8.1|c,3,8", "--time-unit h", "tries", "0,0,0"),
        ("a,1,wrong|b,2,c|a,1,c|d,3,wrong", "--time-unit h", "tries", ",1,0,0"),
        ("a,1,c|b,3,c", "--time-unit m --time-origin 2026-01-01", "pause", ",120.0"),
        ("a,202601011000,c|b,202601011130,c", "", "pause", ",5400.0"),
        ("a,2026010123,c|b,2026010201,c", "", "pause", ",7200.0"),
        ("a,31.12.99,c|b,01-Jan-00,c", "", "pause", ",86400.0"),
        ("a,2025-10-26 02:50 CEST,c|b,2025-10-26 02:10 CET,c", "", "pause", ",1200.0"),
        (hours, "--time-zone Europe/Berlin", "pause", ",1200.0,3000.0"),
        (
            "a,0,c|b,400,c|c,800,c|d,1300,c|e,1301,c",
            "--time-unit d",
            "age",
            ",34560000.0,69120000.0,,86400.0",
        ),
    ] {
        let (cells, _) = read(files(rows, "").path(), &format!("{FEATURES} {options}"), column);
        assert_eq!(cells, expected, "{rows}");
    }
    assert_refused(files("a,1,c", "").path(), FEATURES, "--time-origin");
}

#[test]
fn a_column_id_that_names_customers_replaces_no_row() {
    let rows: Vec<String> = (0..14).map(|hour| format!("a,{hour},c")).collect();
    let folder = files(&rows.join("|"), "");
    let (cells, messages) = read(folder.path(), &format!("{FEATURES} --time-unit h"), "tries");
    assert!(cells.ends_with(",13") && messages.contains("all count"), "{cells} {messages}");
}

#[test]
fn a_zero_is_no_fraud_and_a_wild_date_makes_nothing_mature() {
    let rows = "a,2026-01-01,a|b,2026-01-02,b|c,2026-01-03,c|d,2026-02-01,d";
    let line = format!("{FEATURES} --outcomes o.csv");
    let folder = files(rows, "id,time,bad|a,2026-01-05,0|b,2062-01-05,1");
    let (labels, messages) = read(folder.path(), &line, "label");
    assert_eq!(labels, "0,1,0,");
    assert!(messages.contains("o.csv:3") && messages.contains("`bad`"), "{messages}");
    let words =
        "id,time,fraud|a,2026-01-06,N|a,2026-01-05,Y|b,2026-01-05,pending|c,2026-01-05,Y|d,,N";
    assert_eq!(read(files(rows, words).path(), &line, "label").0, "0,,1,");
    assert_refused(files(rows, "id,time,fraud|a,2026-01-05,nie").path(), &line, "by fraud");
    assert_refused(files(rows, "id,time,won,paid|a,2026-01-05,0,1").path(), &line, "won, paid");
}

#[test]
fn decide_counts_a_repeated_id_once() {
    let folder = files("a,1,7.0|a,1,7.0|b,2,7|c,3,7", "");
    let rules = "rule_set: pay\nflow: pay\nrules: [{ id: busy, when: windows.tries > 1, then: { outcome: decline } }]";
    fs::create_dir(folder.path().join("c/rules")).unwrap();
    fs::write(folder.path().join("c/rules/pay.yaml"), rules).unwrap();
    fs::write(folder.path().join("c/flows/pay.yaml"), format!("{FLOW}rules: [pay]")).unwrap();
    let line = FEATURES.replace("features", "decide --time time --time-unit h");
    assert_eq!(read(folder.path(), &line, "outcome").0, "approve,approve,approve,decline");
}

#[test]
fn an_empty_key_is_no_problem_of_a_backtest() {
    let folder = files("a,2026-01-01,|b,2026-01-02,c", "");
    let line = "backtest --catalogue c --flow pay --data p.csv";
    assert_eq!(succeed(folder.path(), line)["problems"], json!({}));
}

#[test]
fn the_keys_of_an_export_stay_as_the_node_has_recorded_them() {
    let folder = files("", "");
    let folder = folder.path();

    let keys = ["a", " a", "", " ", "NA", "null", "4711.0", "4711", "\"a\""];
    let mut lines = String::new();
    for (minute, key) in keys.iter().chain(&keys).enumerate() {
        let as_of = format!("2026-01-01T00:{minute:02}:00Z");
        let record = json!({
            "decision": {"decision_id": minute, "as_of": as_of, "outcome": "approve"},
            "flow_hash": "00", "input": {"card_no": key}, "observed": [],
        });
        writeln!(lines, "{record}").unwrap();
    }
    fs::write(folder.join("e.jsonl"), lines).unwrap();

    let line = FEATURES.replace("p.csv", "e.jsonl");
    // The two blank keys are absent, as on a node.
    assert_eq!(read(folder, &line, "tries").0, "0,0,,,0,0,0,0,0,1,1,,,1,1,1,1,1");

    let report = succeed(folder, "backtest --catalogue c --flow pay --data e.jsonl");
    assert_eq!(report["problems"], json!({}));
}

#[test]
fn outcomes_name_the_exact_request_ids_of_an_export() {
    // No record has the id `8.0`, so that outcome is of `8`.
    let outcomes = "request_id,as_of,fraud| a,2026-02-01,1|a,2026-02-02,0|NA,2026-02-01,1|\
                    7.0,2026-02-01,1|8.0,2026-02-01,1| ,2026-02-01,1";
    let folder = files("", outcomes);
    let folder = folder.path();

    let mut lines = String::new();
    for (day, id) in (1..).zip(["a", " a", "NA", "null", "7", "7.0", "8", " "]) {
        let record = json!({
            "decision": {"decision_id": day, "request_id": id, "as_of": format!("2026-01-0{day}"),
                "outcome": "approve"},
            "flow_hash": "00", "input": {"card_no": "c"}, "observed": [],
        });
        writeln!(lines, "{record}").unwrap();
    }
    fs::write(folder.join("e.jsonl"), lines).unwrap();

    let line = FEATURES.replace("p.csv", "e.jsonl --outcomes o.csv");
    assert_eq!(read(folder, &line, "label").0, "0,1,1,0,0,1,1,1");
}

#[test]
fn headers_may_be_in_capitals() {
    let folder = files("", "ID,TIME,METRIC,VALUE|a,2026-01-03,back,0|b,2026-01-04,back,1");
    let payments = "ID,TIME,CARD NO\na,2026-01-01,c\nb,2026-01-02,c\nc,2026-02-01,c\n";
    fs::write(folder.path().join("p.csv"), payments).unwrap();
    assert_eq!(read(folder.path(), &format!("{FEATURES} --outcomes o.csv"), "label").0, "0,1,");
}

#[test]
fn an_export_of_a_batch_is_counted_in_the_order_of_its_decisions() {
    let folder = files("", "");
    let mut lines = String::new();
    // Newest first. The random end of an id says nothing about the order.
    for (millisecond, random) in [(2, 5), (1, 3), (1, 9), (1, 6)] {
        let id = format!("01MBY4YWS{millisecond}000ZFNMB4T3YHW7{random}");
        let record = json!({
            "decision": {"decision_id": id, "as_of": "2026-01-01", "outcome": "approve"},
            "flow_hash": "00", "input": {"card_no": "c"}, "observed": [],
        });
        writeln!(lines, "{record}").unwrap();
    }
    fs::write(folder.path().join("e.jsonl"), lines).unwrap();

    let line = FEATURES.replace("p.csv", "e.jsonl");
    assert_eq!(read(folder.path(), &line, "tries").0, "3,2,1,0");
}

#[test]
fn an_export_gives_its_labels_and_the_windows_that_have_not_changed() {
    let folder = files("", "");
    let folder = folder.path();
    let flow = verdict_cli::history::FolderFlow::open(&folder.join("c"), "pay").unwrap().flow;
    let ids = [flow.window_id(flow.column("tries").unwrap())];

    let chargeback = json!([{"metric": "back", "value": true, "at": "2026-01-20T00:00:00Z"}]);
    let mut lines = String::new();
    for (day, outcome, observed) in
        [(1, "approve", chargeback), (2, "approve", json!([])), (3, "decline", json!([]))]
    {
        let record = json!({
            "decision": {"decision_id": day, "as_of": format!("2026-01-0{day}"), "outcome": outcome,
                "control_group": (day == 1).then(|| json!({"percent": 10}))},
            "flow_hash": "00", "input": {"card_no": "c"}, "windows": {"tries": 10},
            "window_ids": ids, "observed": observed,
        });
        writeln!(lines, "{record}").unwrap();
    }
    fs::write(folder.join("e.jsonl"), lines).unwrap();

    let line = FEATURES.replace("p.csv", "e.jsonl");
    assert_eq!(read(folder, &line, "label").0, "1,0,");
    assert_eq!(read(folder, &line, "tries").0, "10,10,10");

    let report = succeed(folder, "backtest --catalogue c --flow pay --data e.jsonl");
    assert_eq!(report["let_in"][0]["estimate"]["stands_for"], 10.0, "{report}");

    fs::write(folder.join("c/flows/pay.yaml"), FLOW.replace("over: 1d", "over: 7d")).unwrap();
    let (cells, messages) = read(folder, &line, "tries");
    assert!(cells == "0,1,2" && messages.contains("windows.tries"), "{cells} {messages}");
}
