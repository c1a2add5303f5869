use indexmap::IndexMap;
use parking_lot::{Condvar, Mutex};
use std::sync::atomic::AtomicU64;
use verdict_config::Code;
use verdict_config::model::{ColumnKind, Contribution, ModelColumn, ModelManifest, ModelTask};
use verdict_engines::{Engine, NeuralError};
use verdict_supervision::supervisor::{Supervisor, TreeNode};
use verdict_test_support::until;

use verdict_supervision::spawn;

use super::*;

/// An engine that returns the row's only number. Special numbers make it panic, fail or wait.
#[derive(Debug)]
struct TestEngine {
    lane: Lane,
    gate: Arc<Gate>,
    batches: Arc<Mutex<Vec<usize>>>,
}

/// A gate that holds threads until it is opened.
#[derive(Debug, Default)]
struct Gate {
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn open(&self) {
        *self.is_open.lock() = true;
        self.opened.notify_all();
    }

    fn wait(&self) {
        let mut is_open = self.is_open.lock();
        while !*is_open {
            self.opened.wait(&mut is_open);
        }
    }
}

const PANIC: f64 = -1.0;
const BAD_ROW: f64 = -2.0;
const HOLD: f64 = -3.0;

fn manifest() -> ModelManifest {
    ModelManifest {
        format: 1,
        name: "test".into(),
        version: "1".into(),
        task: ModelTask::Classification,
        network: "test".into(),
        labels: vec!["a".into(), "b".into()],
        positive_label: None,
        columns: vec![ModelColumn { name: "x".into(), kind: ColumnKind::Number }],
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
    type Input = f64;

    fn name(&self) -> &'static str {
        "test"
    }

    fn prepare(&self, _: &ModelManifest, row: &ModelRow) -> Result<f64, NeuralError> {
        Ok(if let ModelValue::Number(number) = row[0] { number } else { 0.0 })
    }

    fn run(&self, _: &ModelManifest, inputs: &[&f64]) -> Result<Vec<ModelOutput>, NeuralError> {
        self.batches.lock().push(inputs.len());
        let output = |number: f64| {
            assert!(number != PANIC, "deliberate");
            if number == BAD_ROW {
                return Err(NeuralError::Input { row: 0, detail: "bad row".to_owned() });
            }
            if number == HOLD {
                self.gate.wait();
            }
            #[expect(clippy::cast_possible_truncation)]
            let (scores, kernel) = (vec![number as f32], "test".to_owned());
            Ok(ModelOutput::Scores(ModelScores { scores, ood_distance: None, kernel }))
        };
        inputs.iter().map(|number| output(**number)).collect()
    }

    fn explain(
        &self,
        _: &ModelManifest,
        _: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        assert!(label < 2, "deliberate");
        Ok(vec![Contribution { column: "x".into(), feature: "1".into(), value: 0.5, span: None }])
    }

    fn bytes(&self) -> usize {
        1_000
    }

    fn lane(&self) -> Lane {
        self.lane
    }
}

/// Loads a test model for every hash except `absent`. `encoder` runs in the lane of encoders, and
/// `held` is loaded once the gate is open.
#[derive(Default)]
struct TestLoader {
    gate: Arc<Gate>,
    batches: Arc<Mutex<Vec<usize>>>,
    loads: AtomicU64,
}

impl ModelLoader for TestLoader {
    fn load(&self, content_hash: &str) -> Result<Arc<Model>, ModelError> {
        self.loads.fetch_add(1, Ordering::SeqCst);
        if content_hash == "held" {
            self.gate.wait();
        }
        if matches!(content_hash, "absent" | "held") {
            let detail = "absent".to_owned();
            return Err(ModelError { code: Code::ModelNotFound, detail });
        }
        let lane = if content_hash == "encoder" { Lane::Encoder } else { Lane::Small };
        let (gate, batches) = (Arc::clone(&self.gate), Arc::clone(&self.batches));
        Ok(Arc::new(Model::new(manifest(), TestEngine { lane, gate, batches })))
    }
}

async fn start(options: InferenceOptions) -> (Inference, Arc<TestLoader>, Arc<TreeEntry>) {
    let loader = Arc::new(TestLoader::default());
    let inference = Inference::new(options, Arc::clone(&loader) as Arc<dyn ModelLoader>);
    let root = TreeEntry::new("root", "supervisor");
    Supervisor::start_root(Arc::clone(&root), vec![inference.branch()]).await.unwrap();
    (inference, loader, root)
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

fn row(number: f64) -> ModelRow {
    vec![ModelValue::Number(number)]
}

fn model(name: &str) -> Arc<str> {
    name.into()
}

async fn score_by(inference: &Inference, name: &str, number: f64) -> Result<f32, InferenceError> {
    let output = inference.predict(&model(name), row(number), soon()).await?;
    Ok(output.scores[0])
}

async fn score(inference: &Inference, number: f64) -> Result<f32, InferenceError> {
    score_by(inference, "m", number).await
}

#[tokio::test]
async fn rows_that_wait_become_one_batch_and_a_panic_costs_one_of_them() {
    let (inference, loader, root) = start(InferenceOptions::default()).await;
    let held = {
        let inference = inference.clone();
        spawn::task("test", async move { score(&inference, HOLD).await })
    };
    until("a batch runs", || *loader.batches.lock() == [1]).await;
    let waiting: Vec<_> = [1.0, PANIC, 2.0, BAD_ROW, 3.0]
        .into_iter()
        .map(|number| {
            let inference = inference.clone();
            spawn::task("test", async move { score(&inference, number).await })
        })
        .collect();
    until("rows wait", || root.snapshot().children[0].queue_depth == Some(5)).await;
    loader.gate.open();
    let mut answers = Vec::new();
    for task in waiting {
        answers.push(task.await.unwrap());
    }
    let bad_row = ModelError { code: Code::ModelInput, detail: "bad row".into() };
    assert_eq!(
        answers,
        [
            Ok(1.0),
            Err(InferenceError::Panicked("deliberate".into())),
            Ok(2.0),
            Err(InferenceError::Failed(bad_row)),
            Ok(3.0),
        ]
    );
    assert_eq!(held.await.unwrap(), Ok(-3.0));
    assert_eq!(*loader.batches.lock(), [1, 5, 1, 1, 1, 1, 1], "one batch, then each for itself");
    until("the thread restarts", || root.snapshot().restarts_total() == 1).await;
    assert_eq!(score(&inference, 4.0).await, Ok(4.0), "the thread was restarted");
}

#[tokio::test]
async fn results_are_cached_by_model_and_row() {
    let (inference, loader, _root) = start(InferenceOptions::default()).await;
    for _ in 0..3 {
        assert_eq!(score(&inference, 7.0).await, Ok(7.0));
    }
    assert_eq!(loader.batches.lock().len(), 1);
    inference.predict(&model("other"), row(7.0), soon()).await.unwrap();
    assert_eq!(loader.batches.lock().len(), 2);
}

#[tokio::test]
async fn repeated_failures_pause_a_model() {
    let breaker = BreakerOptions { failures_max: 3, open_for: Duration::from_secs(3_600) };
    let (inference, _loader, root) =
        start(InferenceOptions { breaker, ..InferenceOptions::default() }).await;
    for _ in 0..3 {
        let panicked = Err(InferenceError::Panicked("deliberate".into()));
        assert_eq!(score(&inference, PANIC).await, panicked);
    }
    assert_eq!(score(&inference, 1.0).await, Err(InferenceError::CircuitOpen));
    assert_eq!(inference.status().circuits_open, ["m"]);
    let other = inference.predict(&model("other"), row(1.0), soon()).await;
    assert!(other.is_ok(), "the circuit is the model's own");
    until("the thread restarts", || root.snapshot().restarts_total() == 3).await;
}

#[tokio::test]
async fn a_full_queue_sheds_and_a_late_request_gets_an_error() {
    let mut options = InferenceOptions::default();
    options.small.queue_cost_max = 1;
    let (inference, loader, root) = start(options).await;
    let hold = |number: f64| {
        let inference = inference.clone();
        spawn::task("test", async move { score(&inference, number).await })
    };
    let held = hold(HOLD);
    until("a batch runs", || loader.batches.lock().len() == 1).await;
    let waits = hold(1.0);
    until("rows wait", || root.snapshot().children[0].queue_depth == Some(1)).await;
    assert_eq!(score(&inference, 2.0).await, Err(InferenceError::Overloaded));
    let late = inference.predict(&model("other"), row(1.0), Instant::now()).await;
    assert_eq!(late, Err(InferenceError::DeadlineExceeded));
    loader.gate.open();
    assert_eq!(held.await.unwrap(), Ok(-3.0));
    assert_eq!(waits.await.unwrap(), Ok(1.0));
}

#[tokio::test]
async fn explanations_and_absent_models_are_answered() {
    let (inference, _loader, root) = start(InferenceOptions::default()).await;
    let explained = inference.explain(&model("m"), row(1.0), 1, 5, soon()).await.unwrap();
    assert_eq!(explained[0].column, "x");
    let panicked = inference.explain(&model("m"), row(1.0), 9, 5, soon()).await;
    assert_eq!(panicked, Err(InferenceError::Panicked("deliberate".into())));
    let absent = inference.predict(&model("absent"), row(1.0), soon()).await.unwrap_err();
    assert!(matches!(absent, InferenceError::Failed(error) if error.code == Code::ModelNotFound));
    assert_eq!(root.snapshot().restarts_total(), 0, "no compute thread ran an explanation");
}

#[tokio::test]
async fn two_hundred_swaps_leave_memory_flat() {
    let (inference, loader, _root) = start(InferenceOptions::default()).await;
    let mut before: Option<Arc<str>> = None;
    for number in 0..200 {
        let next = model(&format!("version-{number}"));
        inference.warm(&next).unwrap();
        inference.predict(&next, row(1.0), soon()).await.unwrap();
        inference.retain(&before.into_iter().chain([Arc::clone(&next)]).collect());
        let status = inference.status();
        assert!(status.resident_bytes <= 2_000 && status.models <= 2, "{status:?}");
        before = Some(next);
    }
    assert_eq!(loader.loads.load(Ordering::SeqCst), 200);
}

#[tokio::test]
async fn models_beyond_the_limit_are_unloaded_and_loaded_again_when_asked() {
    let options = InferenceOptions { resident_bytes_max: 2_000, ..InferenceOptions::default() };
    let (inference, loader, _root) = start(options).await;
    for name in ["a", "b", "c"] {
        inference.warm(&model(name)).unwrap();
    }
    assert_eq!(inference.status().models_loaded, 2);
    assert!(inference.predict(&model("a"), row(1.0), soon()).await.is_ok());
    assert_eq!(loader.loads.load(Ordering::SeqCst), 4, "the least recently used was unloaded");
    assert_eq!(inference.status().resident_bytes, 2_000);
}

fn encoder_lane(root: &TreeEntry) -> TreeNode {
    let lanes = root.snapshot().children.remove(0).children;
    lanes.into_iter().find(|lane| lane.name == "encoder").unwrap()
}

#[tokio::test]
async fn a_blocked_encoder_delays_no_small_model() {
    let (inference, loader, root) = start(InferenceOptions::default()).await;
    let ask = |number: f64| {
        let inference = inference.clone();
        spawn::task("test", async move { score_by(&inference, "encoder", number).await })
    };
    let blocked = ask(HOLD);
    until("a batch runs", || *loader.batches.lock() == [1]).await;
    let waits = ask(1.0);
    until("rows wait", || encoder_lane(&root).queue_depth == Some(1)).await;
    for number in 0..100 {
        assert!(score(&inference, f64::from(number)).await.is_ok());
    }
    assert_eq!(encoder_lane(&root).queue_depth, Some(1), "the encoder is still blocked");
    loader.gate.open();
    assert_eq!(blocked.await.unwrap(), Ok(-3.0));
    assert_eq!(waits.await.unwrap(), Ok(1.0));
}

/// Returns whether the process has a thread whose name begins like this.
#[cfg(target_os = "linux")]
fn has_thread(name: &str) -> bool {
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let names =
        threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.into_iter().any(|thread| thread.starts_with(name))
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_lane_without_a_model_has_no_threads() {
    let (inference, _loader, root) = start(InferenceOptions::default()).await;
    assert!(root.snapshot().all_running());
    assert!(score_by(&inference, "encoder", 1.0).await.is_ok());
    assert!(has_thread("verdict-encoder"));
    assert!(!has_thread("verdict-gpu"), "no test loads a model for a GPU");
}

#[tokio::test]
async fn requests_for_an_absent_model_share_one_load() {
    let (inference, loader, _root) = start(InferenceOptions::default()).await;
    let asking = (0..10).map(|number| score_by(&inference, "held", f64::from(number)));
    let asking = futures::future::join_all(asking);
    // All requests wait before the gate opens.
    let (answers, ()) = tokio::join!(asking, async { loader.gate.open() });
    assert!(answers.iter().all(|answer| matches!(answer, Err(InferenceError::Failed(_)))));
    assert_eq!(loader.loads.load(Ordering::SeqCst), 1);
    assert_eq!(inference.status().circuits_open, [""; 0], "one load is one failure");
}

#[tokio::test]
async fn a_model_that_was_slow_gets_another_chance() {
    let (inference, _loader, _root) = start(InferenceOptions::default()).await;
    assert_eq!(score(&inference, 1.0).await, Ok(1.0));
    let state = inference.shared.model_state(&model("m"));
    for _ in 0..10 {
        state.cost.lock().record(1, Duration::from_secs(1_000));
    }
    assert_eq!(score(&inference, 2.0).await, Ok(2.0));
}

#[tokio::test]
async fn times_are_reported_for_computed_rows_only() {
    let (inference, _loader, _root) = start(InferenceOptions::default()).await;
    let computed = inference.infer(&model("m"), row(1.0), soon()).await.unwrap();
    assert!(!computed.computed.is_zero());
    let cached = inference.infer(&model("m"), row(1.0), soon()).await.unwrap();
    assert_eq!((cached.queued, cached.computed), (Duration::ZERO, Duration::ZERO));
    assert_eq!(cached.output, computed.output);
}
