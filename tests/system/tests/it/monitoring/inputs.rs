//! Alerts about the texts of a classifier, with default settings.

use serde_json::{Value as Json, json};
use verdict_test_support::eventually;

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put};
use crate::rollouts::support::run;

const SECTORS: [&str; 3] = ["farm", "shop", "cafe"];

/// Returns the text with this number: 4 to 7 of a trade's 23 words.
fn text(trade: &str, number: u64) -> String {
    let bits = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let words = (1..=4 + (bits >> 62)).map(|at| format!("{trade}{}", (bits >> (7 * at)) % 23));
    words.collect::<Vec<_>>().join(" ")
}

fn sector(number: u64) -> &'static str {
    SECTORS[number as usize % SECTORS.len()]
}

/// Serves a classifier in the flow `verify`, and returns the revision.
fn serve_classifier(cluster: &Cluster) -> u64 {
    let [data, model] =
        ["texts.csv", "model"].map(|name| cluster.folder.path().join(name).display().to_string());
    let rows =
        (0..900).map(|number| format!("{},{}\n", text(sector(number), number), sector(number)));
    std::fs::write(&data, format!("description,sector\n{}", rows.collect::<String>())).unwrap();

    let columns = ["--label", "sector", "--text", "description"];
    run(cluster, &[&["train", "--data", &data, "--out", &model][..], &columns].concat());
    run(cluster, &["model", "push", &model, "--name", "sector"]);

    let flow = json!({
        "flow": "verify",
        "fields": { "description": { "type": "string" } },
        "classify": { "scheme": "sector", "model": "sector" },
    });
    change(cluster, &[put("flow", "verify", &flow)])
}

/// Sends the texts in small batches, to one node after the other.
fn send(cluster: &Cluster, revision: u64, texts: impl Iterator<Item = String>) {
    let items = Vec::from_iter(texts.map(|text| json!({ "input": { "description": text } })));
    for (number, batch) in items.chunks(10).enumerate() {
        let body = json!({ "items": batch });
        let response = cluster.post(number % 3, "/v1/decisions/verify:batch", &body, revision);
        assert_eq!(response.unwrap().status, 200);
    }
}

#[test]
#[ignore = "long: trains a model, and waits for three looks of the leader"]
fn new_truncated_and_empty_texts_are_named_by_their_count_on_three_nodes() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let revision = serve_classifier(&cluster);
    let read = |cluster: &Cluster, path: &str| {
        cluster.get(1, path, 0).map_or(Json::Null, |response| response.body)
    };
    let report = |cluster: &Cluster| read(cluster, "/v1/models/sector/monitoring");
    let wait_for = |cluster: &Cluster, words: &str| {
        let alerts = || read(cluster, "/v1/alerts")["alerts"].to_string();
        eventually(alerts, |alerts| alerts.contains(words));
    };
    let usual = |number| text(sector(number), number);
    assert_eq!(report(&cluster)["drift_alarm"], Json::Null);

    send(&cluster, revision, (1_000..2_000).map(usual));
    let healthy = report(&cluster);
    assert_eq!(json!([healthy["drift_alarm"], healthy["health"]["quality"]]), json!(["none", []]));

    let mixed = |number| if number % 10 < 3 { text("mine", number) } else { usual(number) };
    send(&cluster, revision, (2_000..3_000).map(mixed));
    wait_for(&cluster, "description: there are new kinds of text");

    send(&cluster, revision, (3_000..3_200).map(|number| usual(number)[..12].to_owned()));
    wait_for(&cluster, "description: texts are shorter");
    let finding = report(&cluster)["health"]["quality"][0].clone();
    assert!(finding["message"].as_str().unwrap().contains("truncated to 12 characters"));
    let example = format!("/v1/decisions/{}", finding["examples"][0].as_str().unwrap());
    assert_eq!(cluster.get(1, &example, 0).unwrap().status, 200);

    send(&cluster, revision, (0..200).map(|_| String::new()));
    wait_for(&cluster, "description: texts are empty");

    for node in 0..3 {
        cluster.signal(node, "-TERM");
        cluster.restart(node);
    }
    eventually(|| report(&cluster), |found| found["health"]["quality"][0]["problem"] == "empty");
}
