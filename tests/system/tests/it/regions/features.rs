//! `verdict features` against three nodes that get the same history, and on faulty files.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;

use super::support::{Layout, Place, Regions};
use crate::process::{eventually, write_files};

const HOUR_MS: i64 = 3_600_000;

const CATALOGUE: [(&str, &str); 3] = [
    (
        "flows/pay.yaml",
        r#"flow: pay
unit: card
label: fraud
fields:
  card: { type: symbol }
  shop: { type: symbol }
  amount: { type: decimal }
windows:
  tries: { of: count, over: 2d, key: card }
  mean: { of: mean, over: 10d, key: card, value: amount }
  spread: { of: stddev, over: 10d, key: card, value: amount }
  pause: { of: since_last, over: 10d, key: card }
  shops: { of: distinct, over: 10d, key: card, value: shop }
  declined: { of: sum, over: 10d, key: card, value: amount, where: 'outcome == "decline"' }
  reported: { of: count, over: 2d, key: shop, where: 'label == "positive"' }
  settled: { of: count, over: 7d, delay: 2d, key: shop }
  frauds: { of: count, over: 7d, delay: 2d, key: shop, where: 'label == "positive"' }
  seen: { of: first_seen, over: ever, key: card }
  paid: { of: sum, over: ever, key: card, value: amount }
  robbed: { of: count, over: ever, key: card, where: 'label == "positive"' }
  visits: { of: count, over: 400d, key: [shop, card] }
  traffic: { of: count, over: 2d, key: [] }
features:
  surprise: log(1 + abs(double(amount) - double(windows.mean)) / windows.spread)
  rate: double(windows.frauds) / double(windows.settled)
rules: [pay]
"#,
    ),
    (
        "rules/pay.yaml",
        "rule_set: pay\nflow: pay\nrules:\n  - { id: odd, when: features.surprise > 0.8, then: { outcome: decline } }\n",
    ),
    (
        "labels/fraud.yaml",
        "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n",
    ),
];

const FEATURES: [&str; 13] = [
    "features",
    "--catalogue",
    "catalogue",
    "--flow",
    "pay",
    "--data",
    "payments.csv",
    "--id",
    "tx",
    "--outcomes",
    "chargebacks.csv",
    "--out",
    "rows.csv",
];

/// Returns the cells of each row of a CSV file without quotes.
fn read_rows(text: &str) -> Vec<BTreeMap<&str, &str>> {
    let mut lines = text.lines().map(|line| line.split(','));
    let header = lines.next().unwrap();
    lines.map(|cells| header.clone().zip(cells).collect()).collect()
}

#[test]
fn a_file_and_three_nodes_give_the_same_bits() {
    let places = ["a", "b", "c"].map(|zone| Place::voter("eu", zone));
    let cluster = Regions::start(Layout::near(&places));
    cluster.apply(&CATALOGUE);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let time = |hours: i64| TimestampMs(now + (hours - 400) * HOUR_MS).to_string();
    // A payment every ten hours, written in another order. Every fourth is reported 55 hours later.
    let payment =
        |n: i64| format!("t{n},{},c{},s{},{}.{:02}\n", time(10 * n), n % 2, n % 3, n * 37 % 101, n);
    let payments: String = (0..30).map(|n| payment(n * 7 % 30)).collect();
    let chargebacks: String =
        (0..30).step_by(4).map(|n| format!("t{n},{}\n", time(10 * n + 55))).collect();
    let files =
        [format!("tx,time,card,shop,amount\n{payments}"), format!("tx,time\n{chargebacks}")];
    write_files(
        cluster.folder.path(),
        &[("payments.csv", &files[0]), ("chargebacks.csv", &files[1])],
    );
    let ran = crate::commands::run(cluster.folder.path(), "", &FEATURES);
    assert!(ran.status.success(), "{ran:?}");
    let text = std::fs::read_to_string(cluster.folder.path().join("rows.csv")).unwrap();
    let mut rows = read_rows(&text);
    assert_eq!(rows[1]["tx"], "t7");
    rows.sort_by_key(|row| row["tx"][1..].parse::<u32>().unwrap());

    for (n, row) in (0_i64..).zip(&rows) {
        let node = n as u64 % 3 + 1;
        if n >= 6 && (n - 6) % 4 == 0 {
            let outcome = json!({"id": format!("o{n}"), "request_id": format!("t{}", n - 6),
                "metric": "chargeback", "value": true, "at": time(10 * n - 5)});
            let response =
                cluster.post(node % 3 + 1, "/v1/outcomes", &json!({"outcomes": [outcome]}));
            assert_eq!(response.status, 200, "{}", response.body);
        }
        let differences = |mut request: Json| {
            request["input"] =
                json!({"card": row["card"], "shop": row["shop"], "amount": row["amount"]});
            request["as_of"] = row["time"].into();
            let record = cluster.record(node, &cluster.decide(node, "pay", &request));
            let values =
                ["windows", "derived"].iter().flat_map(|it| record[it].as_array().unwrap());
            assert_eq!(values.clone().count(), 16);
            let differs = |it: &&Json| {
                let (_, name) = it["name"].as_str().unwrap().split_once('.').unwrap();
                match &it["value"] {
                    Json::Null => !row[name].is_empty(),
                    Json::String(decimal) => decimal != row[name],
                    number => number.as_f64() != row[name].parse().ok(),
                }
            };
            values.filter(differs).map(|it| format!("{it} in {row:?}")).collect::<Vec<_>>()
        };
        // The other nodes' events are on their way.
        eventually(|| differences(json!({"test": true})), Vec::is_empty);
        assert_eq!(differences(json!({"request_id": row["tx"]})), [""; 0]);
    }
    for column in [
        "declined", "reported", "frauds", "rate", "surprise", "seen", "paid", "robbed", "visits",
        "traffic",
    ] {
        assert!(
            rows.iter().any(|row| row[column].parse().is_ok_and(|it: f64| it > 0.0)),
            "{column}"
        );
    }
}

#[test]
fn each_faulty_row_is_counted_with_its_line_and_labels_count_from_their_arrival() {
    let folder = tempfile::tempdir().unwrap();
    write_files(&folder.path().join("catalogue"), &CATALOGUE);
    let payments = "tx,time,card,shop,amount
a,2026-01-01 00:00,c,s,10
b,2026-01-02 12:00,c,s,20
c,2026-01-03 12:00,c,s,much
d,soon,c,s,1
e,2026-01-04 12:00,c,s,30
f,2026-01-05 12:00,c,s,30
f,2026-01-06 12:00,x,s,30
g,2026-01-07 12:00,x,s,30
h,2026-01-10 12:00,x,s,30
";
    let chargebacks = "tx,time\na,2026-01-04\nzz,2026-01-04\nb,2026-01-01\nf,2026-01-08\n";
    write_files(folder.path(), &[("payments.csv", payments), ("chargebacks.csv", chargebacks)]);
    let ran = crate::commands::run(folder.path(), "", &[&FEATURES[..], &["--json"]].concat());
    assert_eq!(ran.status.code(), Some(3), "{ran:?}");
    let problems = &serde_json::from_slice::<Json>(&ran.stdout).unwrap()["problems"];
    for (kind, count, file, line) in [
        ("invalid_row", 2, "payments.csv", 4),
        ("unknown_id", 1, "chargebacks.csv", 3),
        ("outcome_before_decision", 1, "chargebacks.csv", 4),
        ("repeated_id", 1, "payments.csv", 7),
    ] {
        let first = &problems[kind]["examples"][0];
        assert_eq!(
            json!([problems[kind]["count"], first["file"], first["line"]]),
            json!([count, file, line])
        );
    }
    let text = std::fs::read_to_string(folder.path().join("rows.csv")).unwrap();
    let column =
        |name: &str| read_rows(&text).iter().map(|row| row[name]).collect::<Vec<_>>().join(",");
    assert_eq!(column("label"), "1,,,,0,,1,0,");
    assert_eq!(column("reported"), "0,0,,,1,,0,0,0");
    assert_eq!(column("frauds"), "0,0,,,1,,1,1,1");
    assert_eq!(column("settled"), "0,0,,,1,,2,3,4");
    assert_eq!(column("pause"), ",129600.0,,,172800.0,,,86400.0,259200.0");
}
