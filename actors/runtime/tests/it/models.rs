//! Tests of decisions whose models respond, fail or panic.

use std::sync::Arc;

use indexmap::IndexMap;
use serde_json::{Value as Json, json};
use verdict_actors::{DecideOptions, Proposal};
use verdict_config::definition::{LEARNING_AUTHOR, Outcome};
use verdict_config::model::{
    ColumnKind, Contribution, ModelColumn, ModelFile, ModelManifest, ModelObject, ModelOutput,
    ModelRow, ModelScores, ModelTask, ModelValue, content_hash,
};
use verdict_config::{Code, ObjectKind, ObjectType};
use verdict_consensus::{Author, Change, ChangeSet};
use verdict_decisions::ExplainOptions;
use verdict_engines::{Engine, Model, NeuralError};
use verdict_inference::{ModelError, ModelLoader};

use crate::support::{Node, TIMEOUT, decide, json_of, node, propose, put, request, until};

/// An engine for which the probability of `bad` is the amount divided by 1,000. An amount of 13
/// panics.
#[derive(Debug)]
struct TestEngine;

fn manifest(name: &str) -> ModelManifest {
    let column = ModelColumn { name: "amount".into(), kind: ColumnKind::Number };
    ModelManifest {
        format: 1,
        name: name.into(),
        version: "1".into(),
        task: ModelTask::Classification,
        network: "tabular_mlp".into(),
        labels: vec!["good".into(), "bad".into()],
        positive_label: Some("bad".into()),
        columns: vec![column],
        temperature: 1.0,
        ood_threshold: None,
        metrics: IndexMap::new(),
        training_data_sha256: None,
        seed: 0,
        parent: None,
        licence: None,
        reference_profile: None,
        training_period: None,
        levels: None,
        verified: None,
        definitions: Default::default(),
    }
}

impl Engine for TestEngine {
    /// The probability of `bad`, or a negative number for a panic.
    type Input = f32;

    fn name(&self) -> &'static str {
        "test"
    }

    fn prepare(&self, _: &ModelManifest, row: &ModelRow) -> Result<f32, NeuralError> {
        let ModelValue::Number(amount) = row[0] else { return Ok(0.5) };
        #[expect(clippy::cast_possible_truncation)]
        Ok(if (amount - 13.0).abs() > 0.1 { (amount / 1_000.0) as f32 } else { -1.0 })
    }

    fn run(&self, _: &ModelManifest, inputs: &[&f32]) -> Result<Vec<ModelOutput>, NeuralError> {
        let output = |bad: &&f32| {
            assert!(**bad >= 0.0, "deliberate");
            let (scores, kernel) = (vec![1.0 - **bad, **bad], "test".to_owned());
            ModelOutput::Scores(ModelScores { scores, ood_distance: None, kernel })
        };
        Ok(inputs.iter().map(output).collect())
    }

    fn explain(
        &self,
        _: &ModelManifest,
        _: &ModelRow,
        _: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        Ok(vec![Contribution {
            column: "amount".into(),
            feature: "x".into(),
            value: 1.0,
            span: None,
        }])
    }

    fn bytes(&self) -> usize {
        1_000
    }
}

/// Loads a test model for every hash except one.
pub struct TestLoader;

impl ModelLoader for TestLoader {
    fn load(&self, hash: &str) -> Result<Arc<Model>, ModelError> {
        if hash == model_object("absent").content_hash {
            let detail = "no such folder".to_owned();
            return Err(ModelError { code: Code::ModelNotFound, detail });
        }
        Ok(Arc::new(Model::new(manifest("risk"), TestEngine)))
    }
}

pub fn model_object(name: &str) -> ModelObject {
    let sha256 = verdict_config::model::sha256_hex(name.as_bytes());
    let files = vec![ModelFile { path: "model.json".into(), sha256, size: 1 }];
    let content_hash = content_hash(&files);
    ModelObject::new(manifest(name), files, content_hash)
}

pub fn model(name: &str) -> Change {
    put(ObjectKind::Model, name, &serde_json::to_value(model_object(name)).unwrap())
}

fn flow(on_failure: &Json) -> Change {
    let body = json!({
        "flow": "scored",
        "fields": {"amount": {"type": "float"}},
        "models": {"risk": {"model": "risk", "points_per_logit": 100.0}},
        "rules": ["scored_rules"],
        "on_failure": on_failure
    });
    put(ObjectKind::Flow, "scored", &body)
}

fn rules() -> Change {
    let body = json!({
        "rule_set": "scored_rules",
        "flow": "scored",
        "rules": [{"id": "late", "when": "scores.risk > 0.9", "then": {"outcome": "decline"}}]
    });
    put(ObjectKind::RuleSet, "scored_rules", &body)
}

async fn scored(on_failure: Json) -> Node {
    let changes = vec![model("risk"), flow(&on_failure), rules()];
    node(Some(Arc::new(TestLoader)), changes).await
}

async fn outcome_of(node: &Node, amount: f64) -> (Outcome, Json) {
    let answer = decide(&node.handle, "scored", request(json!({"amount": amount}))).await.unwrap();
    (answer.outcome, json_of(&answer))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scores_become_facts_of_late_rules_and_replay_with_bits() {
    let node = scored(json!({})).await;
    assert_eq!(outcome_of(&node, 100.0).await.0, Outcome::Approve);
    let (outcome, json) = outcome_of(&node, 950.0).await;
    assert_eq!(outcome, Outcome::Decline);
    let id = json["decision_id"].as_str().unwrap();
    let replayed = node.handle.records().replay(id, true).await.unwrap().replayed;
    assert!(replayed.equal, "{replayed:?}");
    assert_eq!(replayed.scores.len(), 1);
    let explained = node.handle.records().explain(id, ExplainOptions::default()).await.unwrap();
    assert_eq!(explained.models[0].label.as_deref(), Some("bad"));
    assert_eq!(explained.models[0].contributions[0].column, "amount");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_a_model_costs_one_request_and_follows_the_policy() {
    let node = scored(json!({"model": "rules_only"})).await;
    let (outcome, json) = outcome_of(&node, 13.0).await;
    assert_eq!(outcome, Outcome::Approve);
    assert!(!json["degraded"].as_array().unwrap().is_empty(), "{json}");
    assert_eq!(outcome_of(&node, 950.0).await.0, Outcome::Decline);
    until("the counted restart", || node.handle.tree().restarts_total() == 1).await;
    let node = scored(json!({"model": "review"})).await;
    assert_eq!(outcome_of(&node, 13.0).await.0, Outcome::Review);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_this_node_cannot_load_is_refused_with_its_name() {
    let node = scored(json!({})).await;
    let error = propose(&node.handle, "absent", vec![model("absent")]).await.unwrap_err();
    let fault = &error.faults()[0];
    assert_eq!(
        (fault.code, fault.path.as_str()),
        (Code::ModelNotFound, "model/absent.content_hash")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn models_that_are_swapped_out_leave_no_memory_behind() {
    let node = scored(json!({})).await;
    for number in 0..20 {
        let mut object = model_object(&format!("v{number}"));
        object.manifest.name = "risk".into();
        let body = serde_json::to_value(&object).unwrap();
        let change = put(ObjectKind::Model, "risk", &body);
        propose(&node.handle, &format!("swap-{number}"), vec![change]).await.unwrap();
        outcome_of(&node, 100.0).await;
        // The previous version is unloaded a moment after the new one is served.
        let resident = || node.handle.health().status().inference.resident_bytes;
        until("the version before to go", || resident() <= 2_000).await;
    }
}

/// A loader that panics a given number of times and then works.
struct TrapLoader(std::sync::atomic::AtomicU32);

impl ModelLoader for TrapLoader {
    fn load(&self, hash: &str) -> Result<Arc<Model>, ModelError> {
        use std::sync::atomic::Ordering::SeqCst;
        let left = self.0.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1));
        assert!(left.is_err(), "deliberate");
        TestLoader.load(hash)
    }
}

/// Tests a panic between a commit and the swap. The last good state stays, the publisher retries
/// the committed revision, and then serves it.
#[tokio::test(flavor = "multi_thread")]
async fn a_panic_before_the_swap_is_tried_again() {
    let loader = Arc::new(TrapLoader(2.into()));
    let node = node(Some(loader), crate::support::payment()).await;
    let before = node.handle.serving().revision;
    // As if another node had proposed it: this node has not loaded the model for a check.
    let changes = vec![model("risk"), flow(&json!({})), rules()];
    let set = ChangeSet::new("scored", "a test", changes);
    let agreed = node.handle.log().propose(set, Author::named("test")).await.unwrap().revision;
    let pay = decide(&node.handle, "payment", request(json!({"card": "a", "amount": "1"})));
    let decided = json_of(&pay.await.unwrap());
    assert!(decided["revision"].as_u64().unwrap() >= before);
    until("the revision is served", || node.handle.serving().revision == agreed).await;
    assert!(node.handle.tree().restarts_total() > 0, "it did panic");
    let scored = decide(&node.handle, "scored", request(json!({"amount": 500.0}))).await.unwrap();
    assert_eq!(json_of(&scored)["degraded"], json!([]));
    until("the fault to end", || node.handle.health().publisher().faults.is_empty()).await;
}

/// A loader that waits for the test at the start of its first load, and again before its end.
struct HeldLoader(std::sync::Once, std::sync::Barrier);

impl ModelLoader for HeldLoader {
    fn load(&self, hash: &str) -> Result<Arc<Model>, ModelError> {
        self.0.call_once(|| {
            self.1.wait();
            self.1.wait();
        });
        TestLoader.load(hash)
    }
}

/// All nodes publish at the same time, so a load balancer would take them all out.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_stays_ready_while_it_publishes() {
    let loader = Arc::new(HeldLoader(std::sync::Once::new(), std::sync::Barrier::new(2)));
    let node = node(Some(loader.clone()), crate::support::payment()).await;
    let set = ChangeSet::new("scored", "a test", vec![model("risk"), flow(&json!({})), rules()]);
    let agreed = node.handle.log().propose(set, Author::named("test")).await.unwrap().revision;
    loader.1.wait();
    let (readiness, served) = (node.handle.health().readiness(), node.handle.serving().revision);
    loader.1.wait();
    assert!(served < agreed);
    assert!(readiness.ready, "{:?}", readiness.reasons);
}

/// Tests a panic while a model gets its final name. Only the caller's request fails. The node keeps
/// serving, and the next attempt with the same model succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn a_panic_at_the_renaming_of_a_model_costs_one_try() {
    use std::sync::atomic::{AtomicUsize, Ordering};
    let node = node(Some(Arc::new(TestLoader)), crate::support::payment()).await;
    let left = Arc::new(AtomicUsize::new(2));
    let trap = Arc::clone(&left);
    node.handle.models().blobs().set_probe(Arc::new(move |step| {
        let springs =
            trap.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        assert!(springs.is_err(), "deliberate, at {step:?}");
    }));
    let bytes = serde_json::to_vec(&manifest("risk")).unwrap();
    let files = std::collections::BTreeMap::from([("model.json".to_owned(), bytes)]);
    for _ in 0..2 {
        let refused = node.handle.models().stage_model(files.clone()).await.unwrap_err();
        assert_eq!(refused.code(), Code::Internal);
        assert!(node.handle.models().blobs().hashes().unwrap().is_empty());
        let pay = decide(&node.handle, "payment", request(json!({"card": "a", "amount": "1"})));
        assert_eq!(json_of(&pay.await.unwrap())["outcome"], "approve");
    }
    let staged = node.handle.models().stage_model(files).await.unwrap();
    assert_eq!(
        node.handle.models().describe_model(staged.content_hash).await.unwrap(),
        staged.files
    );
}

/// Tests two versions of a model with the same manifest name. The response must show which one
/// decided.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_has_the_name_of_the_catalogue() {
    let model = serde_json::to_value(model_object("risk")).unwrap();
    let flow = json!({
        "flow": "scored",
        "fields": {"amount": {"type": "float"}},
        "models": {"risk": {"model": "risk-2", "points_per_logit": 100.0}}
    });
    let changes =
        vec![put(ObjectKind::Model, "risk-2", &model), put(ObjectKind::Flow, "scored", &flow)];
    let node = node(Some(Arc::new(TestLoader)), changes).await;
    let (_, answer) = outcome_of(&node, 100.0).await;
    assert_eq!(answer["models"][0]["model"], "risk-2@1", "{answer}");
}

/// Puts a version with its lineage and moves the alias `risk` to it, as a job and its rollout do.
async fn promote(node: &Node, name: &str) {
    let lineage = ObjectType::Lineage.properties().example.1;
    let changes = vec![
        model(name),
        Change::put(ObjectKind::Lineage, model_object(name).content_hash, lineage),
        put(ObjectKind::Alias, "risk", &json!({ "model": name })),
    ];

    let change_set = ChangeSet::new(name, "a test", changes);
    let proposal = Proposal { change_set, author: Author::named(LEARNING_AUTHOR) };
    node.handle.changes().propose(proposal).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_versions_leave_the_memory_and_still_serve_by_name_and_after_a_rollback() {
    let alias = |name: &str| put(ObjectKind::Alias, "risk", &json!({ "model": name }));
    let changes = vec![model("pushed"), alias("pushed"), flow(&json!({})), rules()];
    let node = node(Some(Arc::new(TestLoader)), changes).await;
    let loaded = || node.handle.health().status().inference.models_loaded;

    for number in 2..12 {
        promote(&node, &format!("risk-v{number}")).await;
    }
    until("the pushed model and the last two versions", || loaded() == 3).await;

    let old = Arc::clone(&node.handle.serving().models["risk-v2"]);
    let rows = vec![json!({ "amount": 1 })];
    let inferred = node.handle.models().infer(&old, rows, DecideOptions::within(TIMEOUT)).await;
    assert!(inferred.unwrap().outputs[0].is_ok());
    assert_eq!(loaded(), 4);

    propose(&node.handle, "back", vec![alias("risk-v3")]).await.unwrap();
    assert_eq!(outcome_of(&node, 950.0).await.0, Outcome::Decline);
}
