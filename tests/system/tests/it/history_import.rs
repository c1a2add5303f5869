//! Tests of `import history` on a node that is in use, and of `quickstart`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_harness::launcher::Process;

use crate::commands::run;
use crate::process::{KEY, Node, VERDICT, eventually, reserve_addresses, write_files};

const FLOW: &str = r#"
flow: pay
unit: card
label: fraud
review: { queue: desk }
rules: [pay]
fields:
  card: { type: symbol, sensitive: true }
  amount: { type: decimal }
windows:
  seen: { of: count, over: ever, key: card }
  frauds: { of: count, over: ever, key: card, where: 'label == "positive"' }
"#;
const RULES: &str = "rule_set: pay\nflow: pay\nrules: [{ id: big, when: amount > 100, then: { outcome: review } }]\n";
const LABEL: &str =
    "label: fraud\nmature_after: 30d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

const PAYMENTS: &str = "id,time,card,amount,result
p1,MONTH-01T10:00:00Z,a,10,approve
p3,MONTH-05T10:00:00Z,a,500,approve
p2,MONTH-02T10:00:00Z,a,10,review
gone,MONTH-06T10:00:00Z,erased,10,approve
live,MONTH-07T10:00:00Z,a,10,approve
";
const IMPORT: &str = "history --data payments.csv --outcomes chargebacks.csv --outcome result";

#[test]
fn a_history_counts_once_beside_events_and_live_decisions() {
    let node = Node::start(&[
        ("flows/pay.yaml", FLOW),
        ("rules/pay.yaml", RULES),
        ("labels/fraud.yaml", LABEL),
        ("queues/desk.yaml", "queue: desk\n"),
    ]);
    let folder = tempfile::tempdir().unwrap();
    let files = [
        ("payments.csv", PAYMENTS),
        ("events.csv", "id,time,card,amount\np1,MONTH-01T10:00:00Z,a,10\n"),
        ("chargebacks.csv", "id,time\np1,MONTH-03T10:00:00Z\n"),
        ("later.csv", "id,time\np1,MONTH-03T10:00:00Z\np3,MONTH-20T10:00:00Z\n"),
        ("other.csv", "id,time,card,amount,fraud\np2,2023-01-01T10:00:00Z,b,10,1\n"),
    ];

    // The rows are older than the retention, and younger than the memory of `ever`.
    let past = TimestampMs(verdict_supervision::clock::now().0 - 200 * DAY_MS).to_string();
    for (name, text) in files {
        write_files(folder.path(), &[(name, &text.replace("MONTH", &past[.."2026-01".len()]))]);
    }

    let import = |words: &str, status: i32| -> Json {
        let line = format!("--json import {words} --flow pay --url {}", node.http);
        let output = run(folder.path(), KEY, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let record = |id: &str| {
        let found = node.get(&format!("/v1/records?flow=pay&test=true&request_id={id}"));
        found.json()["records"][0].take()
    };
    let decide = |id: &str, card: &str, amount: u32, test: bool| {
        let input = json!({ "card": card, "amount": amount });
        node.post("/v1/decisions/pay", &json!({ "request_id": id, "input": input, "test": test }));
        record(id)
    };

    decide("live", "a", 10, false);
    decide("before", "erased", 10, false);
    assert!(node.delete("/v1/units/erased").status < 300);
    import("events events.csv", 0);
    import("outcomes chargebacks.csv", 0);

    let first = import(IMPORT, 0);
    let counts = ["imported", "replaced_events", "repeated", "erased"].map(|name| &first[name]);
    assert_eq!(counts, [3, 1, 1, 1], "{first}");

    // No row sees a later payment or a later chargeback.
    assert_eq!(record("p2")["windows"], json!({ "seen": 1, "frauds": 0 }));
    assert_eq!(record("p3")["windows"], json!({ "seen": 2, "frauds": 1 }));
    let decision = record("p3")["decision"].take();
    assert_eq!([&decision["outcome"], &decision["shadow_outcome"]], ["approve", "review"]);
    assert_eq!(decision["imported"], true);

    let second = import(&IMPORT.replace("chargebacks", "later"), 0);
    assert_eq!([&second["imported"], &second["outcomes"]["imported"]], [0, 1], "{second}");
    assert_eq!(import("events events.csv", 0)["imported"], 0);
    assert_eq!(import("history --data other.csv --label fraud", 3)["rejected"], 1);

    let positives = || node.get("/v1/decision-counts?flow=pay&label=positive").json();
    eventually(positives, |counts| counts["total"]["count"] == 2);
    assert_eq!(decide("probe", "a", 10, true)["windows"], json!({ "seen": 4, "frauds": 2 }));

    // Cases open in the order of the journal, so the imported review would come first.
    let reviewed = decide("reviewed", "c", 500, false);
    let case = || node.get("/v1/cases/1");
    let case = eventually(case, |response| response.status == 200);
    assert!(case.text.contains(reviewed["decision"]["decision_id"].as_str().unwrap()), "{case:?}");
}

/// A node whose label reads failures, and a folder for exports.
struct Shop {
    node: Node,
    folder: tempfile::TempDir,
}

impl Shop {
    fn start() -> Self {
        let node = Node::start(&[
            ("flows/pay.yaml", FLOW),
            ("rules/pay.yaml", RULES),
            ("labels/fraud.yaml", &format!("{LABEL}stops: [{{ outcome: payment_failed }}]\n")),
            ("queues/desk.yaml", "queue: desk\n"),
        ]);
        Self { node, folder: tempfile::tempdir().unwrap() }
    }

    fn import(&self, payments: &str, options: &str) -> Json {
        write_files(self.folder.path(), &[("payments.csv", payments)]);
        let line = format!(
            "--json import history --data payments.csv {options} --flow pay --url {}",
            self.node.http
        );

        let output = run(self.folder.path(), KEY, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn counts(&self) -> Json {
        self.node.get("/v1/decision-counts?flow=pay&estimate=true").json()
    }
}

#[test]
fn a_newer_export_stops_failed_payments_and_names_corrections_without_effect() {
    let shop = Shop::start();
    let input = json!({ "card": "a", "amount": 10 });
    shop.node.post("/v1/decisions/pay", &json!({ "request_id": "live", "input": input }));

    let first = "id,time,card,amount,status,fraud
p1,2025-01-01T10:00:30Z,a,10,Paid,1
p2,2025-01-02T10:00:30Z,a,10,Failed,0
";
    shop.import(first, "--label fraud");

    let corrected = first.replace(":30Z", ":00Z").replace("Paid,1", "Paid,0");
    let report =
        shop.import(&(corrected + "live,2025-01-03T10:00:00Z,a,10,Failed,0\n"), "--label fraud");
    assert_eq!(report["repeated"], 3, "{report}");
    assert_eq!(report["still_frauds"], json!(["p1"]));

    let stopped_by = &shop.counts()["fates"]["stopped_by"];
    assert_eq!([&stopped_by["flow"]["count"], &stopped_by["application"]["count"]], [1, 1]);
}

#[test]
fn an_estimate_needs_labels_with_times_and_adds_what_an_old_export_lacks() {
    let shop = Shop::start();
    let now_ms = verdict_supervision::clock::now().0;
    let days_ago = |days: i64| TimestampMs(now_ms - days * DAY_MS);

    // Each of 60 days has one fraud. Its chargeback takes ten days, and the export is 20 days old.
    let mut payments = "id,time,card,amount,fraud\n".to_owned();
    let mut chargebacks = "id,time\n".to_owned();
    for row in 200..800 {
        let age = row / 10;
        let is_known = row % 10 == 0 && age >= 30;

        payments += &format!("p{row},{},c{row},10,{}\n", days_ago(age), u8::from(is_known));
        if is_known {
            chargebacks += &format!("p{row},{}\n", days_ago(age - 10));
        }
    }

    shop.import(&payments, "--label fraud");
    assert!(shop.counts()["estimate"]["why_unknown"].is_string(), "{}", shop.counts());

    let outcomes = json!([{ "outcome": "chargeback", "means": "positive" }]);
    let longer = json!({ "label": "fraud", "mature_after": "31d", "outcomes": outcomes });
    let changes = json!([{ "kind": "label", "name": "fraud", "op": "put", "body": longer }]);
    let edit = json!({ "request_id": "longer", "why": "late chargebacks", "changes": changes });
    assert_eq!(shop.node.post("/v1/changes", &edit).status, 200);
    assert!(shop.counts()["estimate"]["why_unknown"].is_string(), "{}", shop.counts());

    write_files(shop.folder.path(), &[("chargebacks.csv", &chargebacks)]);
    shop.import(&payments, "--outcomes chargebacks.csv");

    let counts = shop.counts();
    assert_eq!(counts["fates"]["lost"]["count"], 50);
    assert_eq!(counts["estimate"]["count"]["expected"], 60.0, "{counts}");
    assert!(counts["notes"].to_string().contains("No chargeback has arrived"), "{counts}");
}

/// Runs `quickstart` until a line has a text, and returns the process with its output so far.
fn quickstart_until(
    folder: &Path,
    files: &str,
    addresses: &[String; 3],
    text: &str,
) -> (Process, String) {
    let mut command = Command::new(VERDICT);
    command.args(["quickstart", "shop"]).args(files.split(' '));
    let settings = ["http.address", "cluster.peer_address", "admin.address"];
    for (setting, address) in settings.iter().zip(addresses) {
        command.args(["--set", &format!("{setting}={address}")]);
    }

    let mut child = command.current_dir(folder).stdout(Stdio::piped()).spawn().unwrap();
    let mut reader = BufReader::new(child.stdout.as_mut().unwrap());
    let mut printed = String::new();
    while !printed.contains(text) && reader.read_line(&mut printed).unwrap() > 0 {}

    let process = Process::Child(child);
    assert!(printed.contains(text), "{printed}");
    (process, printed)
}

#[test]
fn an_interrupted_quickstart_continues_and_prints_a_request_that_works() {
    let mut payments = "id,time,card,amount\n".to_owned();
    let mut chargebacks = "id,time\n".to_owned();
    for row in 0..600 {
        let at_ms = 1_700_000_000_000 + row * 4 * HOUR_MS;
        let is_fraud = row % 7 == 0;
        let amount = row * 37 % 90 + if is_fraud { 60 } else { 1 };

        payments += &format!("p{row},{},c{},{amount}.50\n", TimestampMs(at_ms), row % 40);
        if is_fraud {
            chargebacks += &format!("p{row},{}\n", TimestampMs(at_ms + DAY_MS));
        }
    }
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path(), &[("payments.csv", &payments), ("chargebacks.csv", &chargebacks)]);

    let addresses = reserve_addresses();
    let files = "--data payments.csv --outcomes chargebacks.csv";
    for step in ["== verdict train", "== verdict import history"] {
        drop(quickstart_until(folder.path(), files, &addresses, step));
    }
    let (_node, printed) =
        quickstart_until(folder.path(), files, &addresses, "verdict readiness payment");
    assert!(printed.contains("/ui#token=") && !printed.contains("== verdict train"), "{printed}");

    assert!(folder.path().join("shop/learning/risk.yaml").is_file());

    let curl = printed.lines().find(|line| line.contains("curl ")).unwrap();
    let response = Command::new("sh").args(["-c", curl]).output().unwrap();
    let decision: Json = serde_json::from_slice(&response.stdout).unwrap();
    assert_eq!(decision["enforced"], false, "{decision}");
    assert!(decision["models"][0]["score"].is_number(), "{decision}");

    let key = std::fs::read_to_string(folder.path().join("verdict-dev/api-key")).unwrap();
    let url = format!("http://{}/v1/decision-counts?flow=payment&imported=true", addresses[0]);
    let mut counts = ureq::get(url).header("X-API-Key", key.trim()).call().unwrap();
    let counts: Json = serde_json::from_str(&counts.body_mut().read_to_string().unwrap()).unwrap();
    assert_eq!(counts["total"]["count"], 600, "{counts}");
}

#[test]
fn quickstart_serves_a_table_of_texts_also_after_a_failed_training() {
    let trades = [["farm", "grows wheat"], ["shop", "sells shoes"], ["cafe", "serves coffee"]];
    let mut businesses = "What it does,sector\n".to_owned();
    for row in 0..150 {
        let [sector, activity] = trades[row % 3];
        businesses += &format!("{activity} since {},{sector}\n", 1850 + row);
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_files(folder, &[("businesses.csv", &businesses)]);
    let verdict = |line: &str| run(folder, KEY, &line.split(' ').collect::<Vec<_>>());

    let files = "--data businesses.csv --label sector";
    let failed = verdict(&format!("quickstart shop {files} --encoder ./absent"));
    assert!(!failed.status.success() && !folder.join("shop/flows").exists(), "{failed:?}");

    let addresses = reserve_addresses();
    drop(quickstart_until(folder, files, &addresses, "verdict cases next sector"));
    let (_node, printed) = quickstart_until(folder, files, &addresses, "verdict cases next sector");
    assert!(!printed.contains("== verdict"), "{printed}");

    let curl = printed.lines().find(|line| line.contains("curl ")).unwrap();
    let response = Command::new("sh").args(["-c", curl]).output().unwrap();
    let decision: Json = serde_json::from_slice(&response.stdout).unwrap();
    assert!(decision["classification"]["label"].is_string(), "{decision}");
    assert_eq!(decision["flags"]["sector-model"], "model", "{decision}");

    for line in
        ["check shop", "model test shop/models/sector --suite shop/suites/sector-model.yaml"]
    {
        let output = verdict(line);
        assert!(output.status.success(), "{output:?}");
    }
    for file in ["learning/sector.yaml", "labels/sector.yaml", "queues/sector.yaml"] {
        assert!(folder.join("shop").join(file).is_file(), "{file}");
    }
}

#[test]
#[ignore = "long: trains a model, and waits for a duty"]
fn an_erasure_reaches_the_tables_of_quickstart() {
    let trades = [["farm", "grows wheat"], ["shop", "sells shoes"], ["cafe", "serves coffee"]];
    let mut businesses = "id,description,sector\n".to_owned();
    for row in 0..150 {
        let [sector, activity] = trades[row % 3];
        businesses += &format!("b{row},{activity} since {},{sector}\n", 1850 + row);
    }
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path(), &[("businesses.csv", &businesses)]);

    let addresses = reserve_addresses();
    let files = "--data businesses.csv --label sector";
    let _node = quickstart_until(folder.path(), files, &addresses, "verdict cases next sector");
    for table in ["sector_training", "sector_test"] {
        assert_erasure_removes_row(folder.path(), &addresses[0], table);
    }
}

fn assert_erasure_removes_row(folder: &Path, address: &str, table: &str) {
    let file = std::fs::read_to_string(folder.join(format!("shop/tables/{table}.csv"))).unwrap();
    let units: Vec<&str> = file.lines().filter_map(|line| line.rsplit(',').next()).collect();
    let key = std::fs::read_to_string(folder.join("verdict-dev/api-key")).unwrap();
    let has = |unit: &str| {
        let request = ureq::get(format!("http://{address}/v1/objects/table/{table}"));
        let mut response = request.header("X-API-Key", key.trim()).call().unwrap();
        response.body_mut().read_to_string().unwrap().contains(&format!("\"{unit}\""))
    };
    assert!(has(units[1]));

    let erasure = ureq::delete(format!("http://{address}/v1/units/{}", units[1]));
    erasure.header("X-API-Key", key.trim()).call().unwrap();
    eventually(|| has(units[1]), |has_row| !*has_row);
    assert!(has(units[2]));
}
