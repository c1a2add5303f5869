//! A model from titles that learns from the codes of resolved cases.

use serde_json::{Value as Json, json};

use super::support::{job_when, start, trained, up};
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put};
use crate::process::{eventually, run_alone};
use crate::rollouts::support::run;

const ENCODER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../models/training/tests/fixtures/encoders/bert_embedding"
);
const TITLES: &str =
    "code,text\nfood,bread bakery\nplay,casino games\nbank,card payment\npets,lazy dog\n";
const TEXTS: [(&str, &str); 3] = [
    ("food", "casino coffee cakes"),
    ("play", "sports betting games"),
    ("bank", "cash refund payment"),
];

/// Puts the model `industry` into the flow `apply`, whose absent `website` asks for a review.
fn install(cluster: &Cluster) -> u64 {
    let path = |name: &str| cluster.folder.path().join(name).display().to_string();
    let titles = path("titles.csv");
    let model = path("industry");
    std::fs::write(&titles, TITLES).expect("a file");
    run(
        cluster,
        &[
            "train",
            "--from-titles",
            &titles,
            "--encoder",
            ENCODER,
            "--cache-mb",
            "0",
            "--out",
            &model,
        ],
    );
    run(cluster, &["model", "push", &model, "--name", "industry"]);

    let flow = json!({ "flow": "apply", "unit": "text", "label": "fraud", "review": { "queue": "desk" },
        "fields": { "text": { "type": "string" }, "website": { "type": "string", "need": "expected" } },
        "classify": { "scheme": "trade", "model": "industry" } });
    let label = json!({ "label": "fraud", "mature_after": "30d", "silence": "negative",
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    let learning = json!({ "learning": "industry", "flow": "apply",
        "rollout": { "watch_for": "1s", "guardrails": [{ "measure": "error_rate", "margin": 0.5 }],
            "without_guardrails": ["brier", "missed_rate", "lost_declines", "decline_rate", "review_rate"],
            "steps": [{ "share": 100, "shadow": true, "samples_min": 20, "duration_min": "1s" }] } });
    change(
        cluster,
        &[
            put("flow", "apply", &flow),
            put("label", "fraud", &label),
            put("queue", "desk", &json!({ "queue": "desk", "order": "age" })),
            put("learning", "industry", &learning),
        ],
    )
}

#[test]
#[ignore = "long: runs alone"]
fn a_hundred_resolved_codes_correct_titles_under_the_default_gates() {
    run_alone();
    let cluster = up(1, &[]);
    let revision = install(&cluster);
    let get = |path: &str| cluster.get(0, path, revision).unwrap().body;
    let post = |path: &str, body: Json| {
        let response = cluster.post(0, path, &body, revision).unwrap();
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    };
    let decide = |text: &str| post("/v1/decisions/apply", json!({ "input": { "text": text } }));
    let classify = |text: &str| decide(text)["classification"]["label"].take();

    let mut codes = Vec::new();
    for (number, (code, text)) in TEXTS.iter().cycle().take(100).enumerate() {
        codes.push((decide(&format!("{text} {number}"))["decision_id"].take(), code));
    }
    for (decision, code) in &codes {
        let path = format!("/v1/cases?decisions={}", decision.as_str().unwrap());
        let case = eventually(|| get(&path)["cases"][0]["id"].clone(), Json::is_number);
        post(&format!("/v1/cases/{case}:take"), json!({}));
        post(&format!("/v1/cases/{case}:resolve"), json!({ "reason": "unclear", "code": code }));
    }
    let outcomes = || get("/v1/streams/outcomes?limit=1000").to_string();
    eventually(outcomes, |text| text.matches("verdict:code").count() >= 100);
    assert_ne!(classify("casino coffee cakes"), "food");

    let id = start(&cluster, json!({ "model": "industry" }));
    let job = trained(&cluster, &id, "rolling_out");
    assert_eq!(job["job"]["result"]["manifest"]["rows"], 100, "{job}");

    let mut number = 0;
    let job = job_when(&cluster, 0, &id, |job| {
        number += 1;
        decide(&format!("bread bakery {number}"));
        job["phase"] != "rolling_out"
    });
    assert_eq!(job["phase"], "promoted", "{job}");
    eventually(|| classify("casino coffee cakes"), |code| code == "food");
    assert_eq!(classify("lazy dog"), "pets");
}
