//! Retraining: adaptation to a drift, forgetting, weights, checkpoints and refusals.

#[path = "retraining/online.rs"]
mod online;
#[path = "retraining/support.rs"]
mod support;

use verdict_config::definition::LearningMethod::{
    Auto, Full, Head, IncrementalTrees, Online, Restack, Reweight, WarmStart,
};
use verdict_config::definition::MethodOptions;
use verdict_config::model::{ModelManifest, ModelTask, ModelValue, sha256_hex};
use verdict_engines::{Model, NeuralError};
use verdict_training::{LabelledRows, Network, Retraining, resolve_method, retrain};
use verdict_trees::{Forest, ForestParts, Link, Node, Tree};

use support::*;

fn fast() -> MethodOptions {
    MethodOptions { epochs: Some(6), learning_rate: Some(0.02), ..MethodOptions::default() }
}

#[test]
fn every_method_adapts_to_a_drift() {
    for (drift, asked, method, network) in [
        (&BAG, Auto, WarmStart, "tabular_mlp"),
        (&NGRAMS, Auto, WarmStart, "ngram_mlp"),
        (&LAYERS, Auto, WarmStart, "layers"),
        (&HEAD, Auto, Head, "encoder_head"),
        (&TREES, Auto, IncrementalTrees, "trees"),
        (&ENSEMBLE, Auto, Reweight, "ensemble"),
        (&ENSEMBLE, Restack, Restack, "ensemble"),
        (&SCORECARD, Auto, Full, "scorecard"),
        (&TREES, Online, Online, "linear"),
        (&HEAD, Online, Online, "linear"),
        (&BAG, Full, Full, "tabular_mlp"),
        (&LAYERS, Full, Full, "layers"),
        (&TREES, Full, Full, "trees"),
        (&ENSEMBLE, Full, Full, "ensemble"),
    ] {
        let is_stepped = matches!(method, WarmStart | Full);
        let options = if is_stepped { fast() } else { MethodOptions::default() };
        let retrained = run(drift.task(asked, &options));
        assert_eq!((retrained.method, &*retrained.model.manifest().network), (method, network));
        let [before, after] = [&drift.champion, &retrained.model].map(|it| error(it, &drift.test));
        assert!(before > 0.35 && after < 0.15, "{method:?} {network}: {before} to {after}");
    }
}

#[test]
fn a_warm_start_begins_at_the_champion() {
    let options = MethodOptions { epochs: Some(1), learning_rate: Some(1e-9), ..fast() };
    for champion in [&BAG.champion, &LAYERS.champion] {
        let unchanged = Drift::of_table(champion.clone(), BEFORE);
        let retrained = run(unchanged.task(WarmStart, &options));
        assert!(error(&retrained.model, &unchanged.test) < 0.15);
    }
}

#[test]
fn consolidation_forgets_less() {
    let [old, old_test] = [(200, 8), (300, 9)].map(|(n, seed)| table(n, seed, "north", BEFORE));
    // The old rows weigh too little to protect their rule by replay.
    let old = LabelledRows { weights: vec![1e-6; 200], ..old };
    let [new, calibration] = [(400, 10), (100, 11)].map(|(n, seed)| table(n, seed, "south", AFTER));
    let (train, calibration) = (&join(&[&old, &new]), &calibration);
    for drift in [&BAG, &LAYERS] {
        let [free, held] = [None, Some(1_000.0)].map(|ewc| {
            let options = MethodOptions { ewc, ..fast() };
            let task = drift.task(WarmStart, &options);
            let model = run(Retraining { train, calibration, old_rows: 200, ..task }).model;
            let outputs = model.predict(&old_test.rows).unwrap();
            model.measure(&dataset(&old_test), &outputs).unwrap().auc.unwrap()
        });
        assert!(held > free + 0.1, "AUC on old rows: {free} without, {held} with");
    }
    let options = MethodOptions { ewc: Some(1.0), epochs: Some(1), ..fast() };
    assert_note(&run(BAG.task(WarmStart, &options)), "no replayed old rows");
}

#[test]
fn weights_decide_between_rows_that_contradict_each_other() {
    let contradict = |part: &LabelledRows| {
        let mut mixed = part.clone();
        for at in (0..part.rows.len()).filter(|at| at % 3 > 0) {
            (mixed.labels[at], mixed.weights[at]) = (1 - part.labels[at], 0.02);
        }
        mixed
    };
    for (drift, method) in [
        (&BAG, WarmStart),
        (&LAYERS, WarmStart),
        (&BAG, Online),
        (&TREES, IncrementalTrees),
        (&ENSEMBLE, Reweight),
        (&SCORECARD, Full),
    ] {
        let options = if method == WarmStart { fast() } else { MethodOptions::default() };
        let (train, calibration) = (&contradict(&drift.train), &contradict(&drift.calibration));
        let model = run(Retraining { train, calibration, ..drift.task(method, &options) }).model;
        let (error, accuracy) = (error(&model, &drift.test), model.manifest().metrics["accuracy"]);
        assert!(error < 0.3 && accuracy > 0.75, "{method:?}: {error} {accuracy}");
    }
}

#[test]
fn an_interrupted_retraining_gives_the_same_files() {
    let options = MethodOptions { ewc: Some(10.0), epochs: Some(3), trees: Some(30), ..fast() };
    for (drift, method, has_checkpoints) in [
        (&BAG, WarmStart, true),
        (&LAYERS, WarmStart, true),
        (&TREES, IncrementalTrees, true),
        (&TREES, Full, true),
        (&ENSEMBLE, Full, true),
        (&ENSEMBLE, Restack, false),
        (&HEAD, Head, false),
    ] {
        let task = Retraining { old_rows: 10, ..drift.task(method, &options) };
        let mut whole = StoppingHost::default();
        let expected = retrain(&task, &mut whole).unwrap();
        let mut host = StoppingHost { stop_at: Some(whole.steps * 2 / 3), ..Default::default() };
        assert_eq!(retrain(&task, &mut host).unwrap_err(), NeuralError::Interrupted);
        (host.steps, host.stop_at) = (0, None);
        let resumed = retrain(&task, &mut host).unwrap();
        assert!(resumed.model.to_files() == expected.model.to_files(), "{method:?}");
        assert_eq!(resumed.notes, expected.notes);
        assert!(!has_checkpoints || host.steps < whole.steps * 2 / 3, "{method:?}");
    }
}

#[test]
fn a_label_without_rows_keeps_its_place() {
    let rows = table(400, 1, "north", |a, b| if b > 1.0 { 2 } else { BEFORE(a, b) });
    let trees =
        Drift::of_table(fit(&dataset(&rows), options_for(Network::Trees)), |a, b| 2 * AFTER(a, b));
    for (method, network) in [(Auto, None), (Online, None), (Full, None), (Full, Some("bag"))] {
        let epochs = Some(2);
        let options =
            MethodOptions { network: network.map(str::to_owned), epochs, ..DEFAULTS.clone() };
        let model = run(trees.task(method, &options)).model;
        assert!(error(&model, &trees.test) < 0.2, "{method:?} {network:?}");
    }
    let [train, calibration] = &[(100, 2), (30, 3)].map(|(n, seed)| texts(n, seed, |_, _| 1));
    run(Retraining { train, calibration, ..HEAD.task(Head, DEFAULTS) });
}

fn with_forest(model: &Model, change: impl FnOnce(&mut ForestParts)) -> Model {
    let mut files = model.to_files();
    let mut parts = Forest::from_bytes(&files["trees.bin"]).unwrap().parts().clone();
    change(&mut parts);
    let features = String::from_utf8_lossy(&files["features.json"])
        .replace(&sha256_hex(&files["trees.bin"]), &sha256_hex(&parts.to_bytes()));
    files.insert("features.json".to_owned(), features.into_bytes());
    files.insert("trees.bin".to_owned(), parts.to_bytes());
    Model::from_files(&files).unwrap()
}

#[test]
fn trees_are_added_up_to_a_limit() {
    let trees = |model: &Model| {
        Forest::from_bytes(&model.to_files()["trees.bin"]).unwrap().parts().trees.clone()
    };
    let options = MethodOptions { trees: Some(5), ..MethodOptions::default() };
    let task = TREES.task(IncrementalTrees, &options);
    let (old, new) = (trees(&TREES.champion), trees(&run(task).model));
    assert!(new.starts_with(&old) && new.len() == old.len() + 5);

    let leaf = Tree { output: 0, nodes: vec![Node::Leaf { values: vec![0.0], cover: 1.0 }] };
    let large = with_forest(&TREES.champion, |parts| parts.trees.resize(2_996, leaf));
    let averaging = with_forest(&TREES.champion, |parts| parts.link = Link::Identity);
    for (champion, note) in [(&large, "limit of 3000"), (&averaging, "kind of forest")] {
        let retrained = run(Retraining { champion, ..task });
        assert_note(&retrained, note);
        assert!(retrained.method == Full && error(&retrained.model, &TREES.test) < 0.15);
    }
}

#[test]
fn an_import_that_cannot_be_trained_is_replaced() {
    let mut drift = Drift::of_table(crate::imports::open("logistic_2.onnx").model, AFTER);
    let columns = drift.champion.manifest().columns.len();
    for row in drift.train.rows.iter_mut().chain(&mut drift.calibration.rows) {
        row.truncate(2);
        row.resize(columns, ModelValue::Number(0.0));
    }
    let retrained = run(drift.task(Auto, DEFAULTS));
    assert_note(&retrained, "`onnx`, so `trees` replaces it");
    assert_eq!((retrained.method, retrained.model.manifest().verified), (Full, None));
}

#[test]
fn a_quantized_challenger_is_calibrated_and_passes_its_encoder_on() {
    let quantize = |wish| MethodOptions { quantize: Some(wish), ..MethodOptions::default() };
    let small = run(HEAD.task(Head, &quantize(true))).model;
    let manifest = small.manifest();
    assert_eq!((small.engine(), &manifest.parent), ("packed_int8", &None));
    let measured = small.evaluate(&dataset(&HEAD.calibration)).unwrap();
    assert_eq!(measured.brier, Some(manifest.metrics["brier"]));
    let next = run(Retraining { champion: &small, ..HEAD.task(Auto, &quantize(false)) });
    assert_eq!(next.model.engine(), "packed_int8");
    assert_note(&next, "only in int8");
}

#[test]
fn unused_options_are_noted() {
    assert_eq!(run(ENSEMBLE.task(Auto, DEFAULTS)).notes, Vec::<String>::new());
    let (network, quantize) = (Some("bag".to_owned()), Some(true));
    let options = MethodOptions { network, quantize, trees: Some(3), ewc: Some(1.0), ..fast() };
    let retrained = run(TREES.task(Auto, &options));
    assert_eq!(retrained.notes.len(), 4, "{:?}", retrained.notes);
    for name in ["`network`", "`epochs`", "`ewc`", "`quantize`"] {
        assert_note(&retrained, name);
    }
}

#[test]
fn what_does_not_fit_is_refused() {
    let trees = TREES.champion.manifest();
    for method in [WarmStart, Head, Reweight, Restack] {
        let refusal = resolve_method(trees, method, DEFAULTS).unwrap_err();
        assert!(refusal.ends_with("auto, incremental_trees, online, full"), "{refusal}");
    }
    for (task, part) in [(ModelTask::Anomaly, "anomaly"), (ModelTask::Embedding, "embedding")] {
        let manifest = ModelManifest { task, ..trees.clone() };
        assert!(resolve_method(&manifest, Auto, DEFAULTS).unwrap_err().contains(part));
    }
    for name in ["cnn", "auto", "forest", "encoder", "ensemble", "oak"] {
        let options = MethodOptions { network: Some(name.to_owned()), ..fast() };
        assert!(resolve_method(trees, Full, &options).unwrap_err().contains("trees, scorecard"));
    }
    let options = MethodOptions { epochs: Some(0), ewc: Some(f64::NAN), ..fast() };
    assert_eq!(options.faults().len(), 2);
    assert!(try_run(TREES.task(Auto, &options)).is_err());

    let spoilers: [fn(&mut LabelledRows); 6] = [
        |part| *part = LabelledRows::default(),
        |part| part.labels[3] = 2,
        |part| part.weights[3] = f64::NAN,
        |part| part.weights.fill(0.0),
        |part| part.weights.truncate(3),
        |part| part.rows[3].clear(),
    ];
    let task = TREES.task(Online, DEFAULTS);
    for spoil in spoilers {
        let mut part = TREES.calibration.clone();
        spoil(&mut part);
        assert!(try_run(Retraining { train: &part, ..task }).is_err());
        assert!(try_run(Retraining { calibration: &part, ..task }).is_err());
    }
    assert!(try_run(Retraining { old_rows: 601, ..task }).is_err());
}
