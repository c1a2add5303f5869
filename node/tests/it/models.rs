//! Tests of requests to a model without a flow.

use serde_json::{Value as Json, json};
use verdict_cluster::keys::digest;
use verdict_config::model::{ModelObject, ModelValue};
use verdict_engines::{Dataset, DatasetOptions, Model};
use verdict_training::{TrainOptions, train};

use crate::gateway::{Reply, World};

/// Trains a small model on an amount and a country.
fn model() -> Model {
    let mut file = String::from("amount,country,label\n");
    for row in 0..60 {
        let (country, label) = if row % 3 == 0 { ("XX", "bad") } else { ("DE", "good") };
        file.push_str(&format!("{},{country},{label}\n", row * 7 % 50));
    }
    let options = DatasetOptions { label: Some("label".to_owned()), ..DatasetOptions::default() };
    let dataset = Dataset::from_csv(file.as_bytes(), &options).unwrap();
    let options = TrainOptions { epochs_max: Some(2), ..TrainOptions::default() };
    train(&dataset, &options, &mut |_| ()).unwrap().model.named("trained", "7")
}

impl World {
    async fn apply(&self, name: &str, changes: Json) {
        let set = json!({ "request_id": name, "why": "a test", "changes": changes });
        let reply = self.post("/v1/changes", set).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }

    async fn infer(&self, key: &str, target: &str, rows: Json) -> Reply {
        let body = json!({ "rows": rows }).to_string();
        self.send(key, "POST", &format!("/v1/models/{target}"), body.as_bytes()).await
    }
}

fn put(kind: &str, name: &str, body: Json) -> Json {
    json!({ "kind": kind, "name": name, "op": "put", "body": body })
}

/// Starts a node with the model `risk`, the alias `current`, and a flow that calls the alias.
async fn world_with(model: &Model) -> World {
    let world = World::start(|_| {}).await;
    let files = model.to_files();
    world.handle.models().stage_model(files.clone()).await.unwrap();
    let object = serde_json::to_value(ModelObject::describe(&files).unwrap()).unwrap();
    let flow = json!({ "flow": "scored", "rules": [], "fields": {
        "amount": { "type": "float" }, "country": { "type": "symbol" } },
        "models": { "risk": { "model": "current", "points_per_logit": 100.0 } } });
    let changes = [
        put("model", "risk", object),
        put("alias", "current", json!({ "model": "risk" })),
        put("flow", "scored", flow),
    ];
    world.apply("models", json!(changes)).await;
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_is_asked_without_a_flow() {
    let model = model();
    let world = world_with(&model).await;
    let rows = json!([
        { "amount": 12.5, "country": "XX" },
        { "amount": 3, "contry": "DE" },
        { "country": "DE" },
        { "amount": "much" }
    ]);
    let reply = world.infer("decider", "current:infer", rows.clone()).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let answer = reply.json();
    assert_eq!(answer["model"], "risk", "an alias leads to the model's own name");
    assert_eq!((&answer["version"], &answer["engine"]), (&json!("7"), &json!("bag_f32")));
    let text = |text: &str| ModelValue::Text(text.to_owned());
    let expected = model.predict(&[
        vec![ModelValue::Number(12.5), text("XX")],
        vec![ModelValue::Missing, text("DE")],
    ]);
    for (position, expected) in [0, 2].into_iter().zip(expected.unwrap()) {
        let scores = &answer["outputs"][position]["scores"];
        #[expect(clippy::cast_possible_truncation)]
        let bits = ["bad", "good"].map(|label| (scores[label].as_f64().unwrap() as f32).to_bits());
        assert_eq!(bits.to_vec(), expected.scores.iter().map(|s| s.to_bits()).collect::<Vec<_>>());
    }
    for (position, code, path) in [(1, "VD0103", "rows[1].contry"), (3, "VD0104", "rows[3].amount")]
    {
        let error = &answer["outputs"][position]["error"];
        assert_eq!(error["code"], "VD0503", "{error}");
        assert_eq!(error["faults"][0]["path"], path, "{error}");
        assert_eq!(error["faults"][0]["code"], code, "{error}");
    }
    assert!(answer["compute_us"].is_u64() && answer["queue_us"].is_u64());
    let found = world.get("/v1/decisions").await.json();
    assert_eq!(found["decisions"], json!([]), "nothing is recorded");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_no_model_can_answer_are_rejected() {
    let world = world_with(&model()).await;
    let twice = br#"{"rows": [{"amount": 1, "amount": 2}]}"#;
    let reply = world.send("decider", "POST", "/v1/models/risk:infer", twice).await;
    assert!(reply.status == 400 && reply.text.contains("amount"), "{reply:?}");
    let most = json!(vec![json!({ "amount": 1 }); 1_000]);
    assert_eq!(world.infer("decider", "risk:infer", most).await.status, 200);
    let too_many = json!(vec![json!({}); 1_001]);
    for (target, rows, status) in [
        ("risk:infer", too_many, 400),
        ("risk:infer", json!({}), 400),
        ("nobody:infer", json!([]), 404),
        ("risk:train", json!([]), 404),
        ("risk", json!([]), 404),
    ] {
        let reply = world.infer("decider", target, rows).await;
        assert_eq!(reply.status, status, "{target}: {reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_limited_to_flows_asks_the_models_of_its_flows() {
    let world = world_with(&model()).await;
    for flow in ["scored", "payment"] {
        let key = json!({ "role": "decider", "hash": hex::encode(digest(flow)), "flows": [flow] });
        world.apply(flow, json!([put("key", flow, key)])).await;
    }
    let absent = world.infer("scored", "absent:infer", json!([{ "amount": 1 }])).await;
    assert_eq!(absent.status, 403, "the key does not learn which other models exist");
    for (key, status) in [("scored", 200), ("payment", 403)] {
        for target in ["risk:infer", "current:infer"] {
            let reply = world.infer(key, target, json!([{ "amount": 1 }])).await;
            assert_eq!(reply.status, status, "{key}: {reply:?}");
        }
    }
}
