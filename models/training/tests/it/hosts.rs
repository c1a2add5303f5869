//! Tests of training with a host: interruption, resumption and the search within a time limit.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_engines::{Dataset, NeuralError};
use verdict_training::{Network, Progress, Store, TrainHost, TrainOptions, Trained, train_with};

use crate::samples::{JOINED, TABLE, TEXT, quick};

/// Host whose clock advances by one second a step.
#[derive(Default)]
struct SteppedHost {
    steps: u64,
    stop_at: Option<u64>,
    saved: BTreeMap<String, Vec<u8>>,
    notes: Vec<String>,
}

impl TrainHost for SteppedHost {
    fn progress(&mut self, _: Progress) {
        self.steps += 1;
    }
    fn note(&mut self, note: String) {
        self.notes.push(note);
    }
    fn elapsed(&self) -> Duration {
        Duration::from_secs(self.steps)
    }
    fn should_stop(&self) -> bool {
        self.stop_at.is_some_and(|step| self.steps >= step)
    }
    fn is_checkpoint_due(&self) -> bool {
        false
    }
    fn load(&mut self, _: Store, key: &str) -> Option<Vec<u8>> {
        self.saved.get(key).cloned()
    }
    fn save(&mut self, _: Store, key: &str, bytes: &[u8]) {
        self.saved.insert(key.to_owned(), bytes.to_vec());
    }
}

/// Interrupts and resumes a training at an interval of steps. Returns the steps of all runs.
pub fn train_in_pieces(dataset: &Dataset, options: &TrainOptions, interval: u64) -> (Trained, u64) {
    let mut host = SteppedHost::default();
    for _ in 0..100 {
        host.stop_at = Some(host.steps + interval);
        match train_with(dataset, options, &mut host) {
            Ok(trained) => return (trained, host.steps),
            Err(error) => assert_eq!(error, NeuralError::Interrupted),
        }
    }
    panic!("the training does not advance");
}

#[test]
fn a_resumed_bag_network_has_the_same_bits_and_repeats_no_step() {
    let options = quick(Network::JoinedMlp);
    let (whole, steps) = train_in_pieces(&JOINED.dataset, &options, 1 << 40);
    let per_epoch = whole.report.train_rows.div_ceil(16) as u64;
    for interval in [per_epoch, 17] {
        let (resumed, resumed_steps) = train_in_pieces(&JOINED.dataset, &options, interval);
        assert!(resumed.model.to_files() == whole.model.to_files());
        assert_eq!((&resumed.report, resumed_steps), (&whole.report, steps));
    }
}

#[test]
fn fine_tuning_changes_the_encoder_and_resumes_with_the_same_bits() {
    let files = crate::encoders::folder("bert_embedding");
    let encoder = verdict_engines::TextEncoder::from_files(&files).unwrap();
    let mut options = TrainOptions { learning_rate: Some(1e-3), ..TrainOptions::default() };
    (options.head.encoder, options.head.fine_tune) = (Some(encoder.clone().into()), true);
    let (whole, _) = train_in_pieces(&JOINED.dataset, &options, 1 << 40);
    let tokens = encoder.tokenize("win cash", None).unwrap();
    assert_ne!(whole.model.encoder().unwrap().embed(&[&tokens]), encoder.embed(&[&tokens]));
    let mut host = SteppedHost { stop_at: Some(5), ..SteppedHost::default() };
    assert_eq!(
        train_with(&JOINED.dataset, &options, &mut host).unwrap_err(),
        NeuralError::Interrupted
    );
    host.stop_at = None;
    let resumed = train_with(&JOINED.dataset, &options, &mut host).unwrap();
    assert!(host.notes.concat().contains("continued after step 5"), "{:?}", host.notes);
    assert!(resumed.model.to_files() == whole.model.to_files());
}

#[test]
fn a_truncated_checkpoint_is_reported_and_changes_nothing() {
    let options = quick(Network::JoinedMlp);
    let mut host = SteppedHost { stop_at: Some(30), ..SteppedHost::default() };
    train_with(&JOINED.dataset, &options, &mut host).unwrap_err();
    host.saved.values_mut().for_each(|bytes| bytes.truncate(bytes.len() - 9));
    host.stop_at = None;
    let trained = train_with(&JOINED.dataset, &options, &mut host).unwrap();
    assert!(trained.model.to_files() == JOINED.trained.model.to_files());
    assert!(host.notes[0].contains("checkpoint"));
}

fn search(recipe: Network, seconds: u64) -> TrainOptions {
    TrainOptions {
        network: Some(Network::Auto),
        time_limit: Some(Duration::from_secs(seconds)),
        ..quick(recipe)
    }
}

#[test]
fn a_search_keeps_the_best_network_also_across_interruptions() {
    let mut options = search(Network::TabularMlp, 100_000);
    options.epochs_max = Some(6);
    let (found, _) = train_in_pieces(&TABLE.dataset, &options, 1 << 40);
    let rows = &found.report.tables.last().unwrap().rows;
    assert_eq!(
        rows.iter().map(|row| row[0].as_str()).collect::<Vec<_>>(),
        ["scorecard", "trees", "bag"]
    );
    let best = rows.iter().min_by_key(|row| &row[1]).unwrap();
    assert_eq!(best[5], "kept", "{rows:?}");
    let alone = TrainOptions {
        network: Network::from_name(&best[0]),
        epochs_max: options.epochs_max.filter(|_| best[0] != "scorecard"),
        ..quick(Network::TabularMlp)
    };
    for options in [alone, options] {
        assert!(
            train_in_pieces(&TABLE.dataset, &options, 40).0.model.to_files()
                == found.model.to_files()
        );
    }
}

#[test]
fn a_short_search_shortens_its_first_network_and_skips_the_slow_ones() {
    let (found, steps) = train_in_pieces(&TEXT.dataset, &search(Network::NgramMlp, 100), 1 << 40);
    let rows = &found.report.tables.last().unwrap().rows;
    assert_eq!([&rows[0][0], &rows[0][5]], ["bag --epochs 1", "kept"], "{rows:?}");
    assert!(rows[1..].iter().all(|row| row[5].ends_with("for lack of time")), "{rows:?}");
    assert!(rows.len() == 6 && steps <= 101, "{steps}");
}
