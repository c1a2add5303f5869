//! Tests of an encoder that has lost its GPU, is overloaded, or explains too slowly.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::json;
use verdict_actors::DecideOptions;
use verdict_config::model::{
    ColumnKind, Contribution, ModelColumn, ModelManifest, ModelObject, ModelOutput, ModelRow,
    ModelScores,
};
use verdict_config::{Code, ObjectKind};
use verdict_decisions::ExplainOptions;
use verdict_engines::{Engine, Lane, Model, NeuralError, RowCost};
use verdict_inference::{ModelError, ModelLoader};

use crate::models::model_object;
use crate::support::{Node, decide, json_of, node, propose, put, request, until};

/// An engine that counts its work. Its explanations wait until `released` is set.
#[derive(Debug, Clone, Default)]
struct SlowEngine {
    released: Arc<OnceLock<()>>,
    explanations: Arc<AtomicUsize>,
    batches: Arc<AtomicUsize>,
    /// Batches wait while this is set.
    stalled: Arc<AtomicBool>,
}

impl Engine for SlowEngine {
    type Input = ();

    fn name(&self) -> &'static str {
        "gpu"
    }

    fn prepare(&self, _: &ModelManifest, _: &ModelRow) -> Result<(), NeuralError> {
        Ok(())
    }

    fn cost(&self, (): &()) -> RowCost {
        RowCost { units: 512, bucket: 512 }
    }

    fn run(&self, _: &ModelManifest, inputs: &[&()]) -> Result<Vec<ModelOutput>, NeuralError> {
        self.batches.fetch_add(1, Ordering::SeqCst);
        while self.stalled.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let scores = ModelScores {
            scores: vec![0.01, 0.99],
            ood_distance: None,
            kernel: "cpu+fallback".into(),
        };
        Ok(vec![ModelOutput::Scores(scores); inputs.len()])
    }

    fn explain(
        &self,
        _: &ModelManifest,
        _: &ModelRow,
        _: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        self.explanations.fetch_add(1, Ordering::SeqCst);
        self.released.wait();
        Ok(vec![Contribution {
            column: "age".into(),
            feature: "71".into(),
            value: 1.0,
            span: Some([0, 2]),
        }])
    }

    fn bytes(&self) -> usize {
        1
    }

    fn lane(&self) -> Lane {
        Lane::Encoder
    }
}

impl ModelLoader for SlowEngine {
    fn load(&self, _: &str) -> Result<Arc<Model>, ModelError> {
        Ok(Arc::new(Model::new(object().manifest, self.clone())))
    }
}

fn object() -> ModelObject {
    let mut object = model_object("slow");
    object.manifest.columns.push(ModelColumn { name: "age".into(), kind: ColumnKind::Number });
    object
}

async fn start(engine: &SlowEngine) -> Node {
    let flow = json!({"flow": "slow", "score": {"base": 300},
        "fields": {"amount": {"type": "int"}, "age": {"type": "int", "sensitive": true}},
        "models": {"risk": {"model": "slow", "points_per_logit": 100}}});
    let changes = vec![
        put(ObjectKind::Model, "slow", &json!(object())),
        put(ObjectKind::Flow, "slow", &flow),
    ];
    node(Some(Arc::new(engine.clone())), changes).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_explanation_costs_only_the_columns_among_the_reasons() {
    let engine = SlowEngine::default();
    let node = start(&engine).await;
    let mut answers = Vec::new();
    for amount in 0..3 {
        answers.push(decide(&node.handle, "slow", request(json!({"amount": amount}))).await);
    }
    until("an explanation runs", || engine.explanations.load(Ordering::SeqCst) > 0).await;
    engine.released.set(()).unwrap();
    assert_eq!(engine.explanations.load(Ordering::SeqCst), 1, "the lane has one permit");
    for answer in answers.into_iter().map(Result::unwrap) {
        assert_eq!(json_of(&answer)["degraded"], json!(["device_lost:slow", "reasons_partial"]));
        assert!(
            node.handle.records().replay(&answer.decision_id, true).await.unwrap().replayed.equal
        );
        let explained = node
            .handle
            .records()
            .explain(&answer.decision_id, ExplainOptions::default())
            .await
            .unwrap();
        let part = &explained.models[0].contributions[0];
        assert!(part.feature != "71" && part.span.is_none(), "the field is sensitive: {part:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn infer_names_the_fallback_and_other_changes_do_not_run_the_model() {
    let engine = SlowEngine::default();
    let node = start(&engine).await;
    let options = DecideOptions::within(Duration::from_secs(20));
    let inferred = node
        .handle
        .models()
        .infer(&node.handle.serving().models["slow"], vec![json!({"amount": 1})], options)
        .await
        .unwrap();
    assert_eq!(inferred.engine, "cpu+fallback");
    let batches = engine.batches.load(Ordering::SeqCst);
    let list = put(ObjectKind::List, "other", &json!({"entries": []}));
    propose(&node.handle, "list", vec![list]).await.unwrap();
    assert_eq!(engine.batches.load(Ordering::SeqCst), batches);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_with_the_opposite_positive_label_is_rejected() {
    let node = start(&SlowEngine::default()).await;
    let mut flipped = object();
    flipped.manifest.positive_label = Some("good".into());
    let change = put(ObjectKind::Model, "slow", &json!(flipped));
    let error = propose(&node.handle, "flip", vec![change]).await.unwrap_err();
    assert!(error.faults()[0].message.contains("reverses the risk"), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overloaded_model_refuses_its_excess_while_earlier_decisions_still_wait() {
    let engine = SlowEngine::default();
    let node = start(&engine).await;
    engine.released.set(()).unwrap();
    engine.stalled.store(true, Ordering::SeqCst);
    let ask = |amount: u32| decide(&node.handle, "slow", request(json!({"amount": amount})));
    let mut asked: FuturesUnordered<_> = (0..120).map(ask).collect();
    let first = asked.next().await.unwrap();
    engine.stalled.store(false, Ordering::SeqCst);
    assert_eq!(first.unwrap_err().code(), Code::Overloaded);
    let taken = asked.filter(|result| std::future::ready(result.is_ok())).count().await;
    assert!((65..119).contains(&taken), "{taken}");
    let later = json_of(&ask(120).await.unwrap());
    assert!(later["models"][0]["failure"].is_null(), "{later}");
}
