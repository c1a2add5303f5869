//! Training of the networks of layers, and distillation.

use std::collections::BTreeMap;

use verdict_config::model::ModelValue;
use verdict_engines::{
    Dataset, DatasetOptions, Lane, Model, ModelFiles, NetworkFile, NeuralError, VocabularyKind,
};
use verdict_stats::random::SeededRandom;
use verdict_training::{
    LayerOptions, Network, Progress, Schedule, Store, Teacher, TrainHost, TrainOptions, Trained,
    train, train_with,
};

use crate::samples;

const SMALL: &str = "embedding width=8\npooling";
const EVERY_LAYER: &str = "embedding width=8 positions=true dropout=0.1
convolution filters=4 windows=2,3
recurrent width=4
attention heads=2 feedforward=8 dropout=0.1
norm
pooling kind=attention
dense width=8
dropout rate=0.2";

fn layers(text: &str, epochs: u32) -> TrainOptions {
    let file = Some(NetworkFile::parse("net", text.as_bytes()).unwrap());
    TrainOptions {
        network: Some(Network::Layers),
        layers: LayerOptions { file, ..LayerOptions::default() },
        epochs_max: Some(epochs),
        batch_size: Some(32),
        learning_rate: Some(0.03),
        ..TrainOptions::default()
    }
}

fn fit(dataset: &Dataset, options: &TrainOptions) -> Trained {
    train(dataset, options, &mut |_| ()).unwrap()
}

fn accuracy(trained: &Trained) -> f64 {
    trained.report.validation.as_ref().unwrap().accuracy
}

/// Returns 400 rows of text and label.
fn generate(line: impl Fn(&mut SeededRandom) -> String) -> Dataset {
    let mut random = SeededRandom::new(3, 0);
    let lines: Vec<String> = (0..400).map(|_| line(&mut random)).collect();
    let (label, text) = (Some("label".to_owned()), vec!["text".to_owned()]);
    let options = DatasetOptions { label, text, ..DatasetOptions::default() };
    Dataset::from_csv(format!("text,label\n{}\n", lines.join("\n")).as_bytes(), &options).unwrap()
}

/// Returns random words with random labels. Many pairs of letters are equally frequent.
fn noise() -> Dataset {
    generate(|random| {
        let word: String = (0..6).map(|_| char::from(b'a' + random.below(26) as u8)).collect();
        format!("{word},{}", random.below(2))
    })
}

#[test]
fn every_named_network_learns_the_order_of_words() {
    let dataset = generate(|random| {
        let (text, label) =
            [("bank pays client", "out"), ("client pays bank", "in")][random.below(2)];
        format!("{text} {} {},{label}", random.below(20), random.below(20))
    });
    for network in [Network::Cnn, Network::Lstm, Network::Gru, Network::Transformer] {
        let options =
            TrainOptions { network: Some(network), epochs_max: Some(5), ..TrainOptions::default() };
        let trained = fit(&dataset, &options);
        assert!(accuracy(&trained) > 0.95, "{network:?}: {:?}", trained.report.curve);
        let read = Model::from_files(&trained.model.to_files()).unwrap();
        assert_eq!(read.predict(&dataset.rows[..9]), trained.model.predict(&dataset.rows[..9]));
    }
}

#[test]
fn equal_seeds_give_equal_folders_with_every_vocabulary() {
    let dataset = noise();
    for kind in [VocabularyKind::Words, VocabularyKind::WordPiece, VocabularyKind::Bpe] {
        // The smaller size cuts the alphabet.
        for size in [40, 200] {
            let mut options = layers(SMALL, 1);
            (options.layers.vocabulary, options.layers.vocabulary_size) = (Some(kind), Some(size));
            let first = fit(&dataset, &options);
            assert!(first.report.features <= size);
            assert!(first.model.to_files() == fit(&dataset, &options).model.to_files(), "{kind:?}");
        }
    }
}

#[test]
fn a_batch_that_takes_several_passes_gives_the_same_model() {
    // Repetitions of a word do not change a maximum, so only the number of passes differs.
    let curves = [2, 400].map(|tokens| {
        let dataset = generate(|random| {
            let label = random.below(2);
            format!("{}{},{label}", ["a ", "b "][label].repeat(400), random.bits())
        });
        let mut options = layers("embedding width=4\npooling kind=max", 2);
        options.layers.tokens_max = Some(tokens);
        fit(&dataset, &options).report.curve
    });
    assert!((curves[0][1].train_loss - curves[1][1].train_loss).abs() < 1e-4, "{curves:?}");
}

/// Host that stops a training after a number of steps.
#[derive(Default)]
struct StoppingHost {
    steps_left: u64,
    saved: BTreeMap<String, Vec<u8>>,
    notes: Vec<String>,
}

impl TrainHost for StoppingHost {
    fn progress(&mut self, _: Progress) {
        self.steps_left = self.steps_left.saturating_sub(1);
    }

    fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    fn should_stop(&self) -> bool {
        self.steps_left == 0
    }

    fn load(&mut self, _: Store, key: &str) -> Option<Vec<u8>> {
        self.saved.get(key).cloned()
    }

    fn save(&mut self, _: Store, key: &str, bytes: &[u8]) {
        self.saved.insert(key.to_owned(), bytes.to_vec());
    }
}

#[test]
fn an_interrupted_training_ends_with_the_same_folder() {
    let (dataset, options) = (samples::dataset(&["body"], &["amount"]), layers(EVERY_LAYER, 2));
    let whole = fit(&dataset, &options).model.to_files();
    let run = |host: &mut StoppingHost, steps| -> Result<ModelFiles, NeuralError> {
        host.steps_left = steps;
        Ok(train_with(&dataset, &options, host)?.model.to_files())
    };
    let mut host = StoppingHost::default();
    for steps in [5, 11] {
        assert_eq!(run(&mut host, steps).err(), Some(NeuralError::Interrupted));
    }
    assert!(run(&mut host, 10).unwrap() == whole);
    host.saved.values_mut().for_each(|bytes| bytes[9] ^= 1);
    assert!(run(&mut host, 100).unwrap() == whole);
    assert!(host.notes.iter().any(|note| note.contains("corrupted")), "{:?}", host.notes);
}

#[test]
fn training_stops_early_and_returns_the_best_epoch() {
    let constant = |epochs| TrainOptions { schedule: Schedule::Constant, ..layers(SMALL, epochs) };
    let stopped = fit(&noise(), &TrainOptions { patience: Some(2), ..constant(200) });
    let (best, curve) = (stopped.report.best_epoch as usize, &stopped.report.curve);
    assert_eq!(curve.len(), best + 2);
    assert!(curve.iter().all(|point| point.validation_loss >= curve[best - 1].validation_loss));
    let weights = |trained: &Trained| trained.model.to_files()["weights.safetensors"].clone();
    let later = fit(&noise(), &TrainOptions { patience: Some(3), ..constant(200) });
    assert!(later.report.curve.len() == best + 3 && weights(&stopped) == weights(&later));
    assert!(weights(&fit(&noise(), &constant(1))) != weights(&fit(&noise(), &layers(SMALL, 1))));
}

#[test]
fn a_class_weight_favours_its_label() {
    let dataset = noise();
    for label in [0, 1] {
        let class_weights = [(label.to_string(), 20.0)].into();
        let trained = fit(&dataset, &TrainOptions { class_weights, ..layers(SMALL, 1) });
        let outputs = trained.model.predict(&dataset.rows).unwrap();
        assert!(outputs.iter().all(|output| output.scores[label] > 0.5));
    }
}

#[test]
fn other_columns_count_with_and_without_text() {
    let joined = fit(&samples::dataset(&["id"], &["amount"]), &layers(SMALL, 4));
    let table = fit(&samples::dataset(&[], &["amount"]), &layers("dense width=8\nnorm", 4));
    assert!(accuracy(&joined) > 0.85 && accuracy(&table) > 0.85);
    assert_eq!(table.model.lane(), Lane::Small);
    let row = vec![ModelValue::Text("7".to_owned()), ModelValue::Number(170.0)];
    let reasons = Model::from_files(&joined.model.to_files()).unwrap().explain(&row, 1, 1).unwrap();
    assert!(reasons[0].column == "amount" && reasons[0].value > 0.0, "{reasons:?}");
}

#[test]
fn words_are_explained_by_spans_and_foreign_text_is_distant() {
    let model = fit(&samples::TEXT.dataset, &layers(SMALL, 4)).model;
    let row = |text: &str| vec![ModelValue::Text(text.to_owned())];
    let reasons = model.explain(&row("lunch at Prize noon"), 1, 1).unwrap();
    assert_eq!((reasons[0].feature.as_str(), reasons[0].span), ("Prize", Some([9, 14])));
    let outputs = model.predict(&[row("win cash now free prize claim"), row("где мой заказ")]);
    let threshold = model.manifest().ood_threshold.map(|threshold| threshold as f32);
    let is_distant = outputs.unwrap().into_iter().map(|output| output.ood_distance > threshold);
    assert!(is_distant.eq([false, true]));
}

fn teacher(sample: &samples::Sample) -> Teacher {
    Teacher::from_files(&sample.trained.model.to_files()).unwrap()
}

#[test]
fn a_student_learns_from_the_teacher_where_the_labels_are_wrong() {
    for mut options in [layers(SMALL, 3), samples::quick(Network::NgramMlp)] {
        let mut dataset = samples::TEXT.dataset.clone();
        for row in verdict_training::Split::new(&dataset, &options).unwrap().train {
            dataset.labels[row] ^= 1;
        }
        // Without copies, only the probabilities can correct the labels.
        for copies in [0, 1] {
            let teacher = options.teacher.insert(teacher(&samples::TEXT));
            (teacher.weight, teacher.copies) = (1.0, copies);
            let report = fit(&dataset, &options).report;
            assert_eq!(report.train_rows + report.validation_rows, dataset.rows.len());
            assert!(report.curve.last().unwrap().validation_accuracy > Some(0.95));
            assert!(report.distillation.unwrap().agreement > 0.95);
        }
    }
}

#[test]
fn options_that_do_not_fit_are_refused() {
    let (text, table) = (&samples::TEXT.dataset, &samples::TABLE.dataset);
    let named = |network| TrainOptions { network: Some(network), ..TrainOptions::default() };
    let taught =
        |sample, network| TrainOptions { teacher: Some(teacher(sample)), ..named(network) };
    let tokens = |network| TrainOptions {
        layers: LayerOptions { tokens_max: Some(1), ..LayerOptions::default() },
        ..named(network)
    };
    for (dataset, options, message) in [
        (text, named(Network::Layers), "--network-file"),
        (table, named(Network::Cnn), "--text"),
        (table, layers(SMALL, 1), "net:1:1"),
        (text, tokens(Network::Bag), "--tokens need"),
        (text, tokens(Network::Gru), "2 to 1024"),
        (text, taught(&samples::JOINED, Network::Cnn), "column `amount`"),
        (&noise(), taught(&samples::TEXT, Network::Cnn), "no label `0`"),
        (table, taught(&samples::TABLE, Network::IsolationForest), "--teacher needs"),
    ] {
        let error = train(dataset, &options, &mut |_| ()).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
    assert!(Teacher::from_files(&samples::FOREST.trained.model.to_files()).is_err());
}
