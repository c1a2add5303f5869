//! Tests of the alarm about the newest rows, on one node and on three.

use serde::Deserialize;
use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::model::ModelValue::{Missing, Text};
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelScores, ModelValue};
use verdict_drift::*;
use verdict_stats::random::SeededRandom;

use crate::behaviour::{mapped, rows};
use crate::simulation::{LIVE, columns, manifest, reference, window};

struct Cluster {
    reference: Reference,
    nodes: Vec<RecentRows>,
    random: SeededRandom,
    sent: i64,
}

/// Draws 4 to 11 words. A new kind of text has words of its own.
fn text(random: &mut SeededRandom, kind: char) -> String {
    let length = 4 + random.below(8);
    let words = (0..length).map(|_| format!("{kind}{}", 3_000_f64.powf(random.unit()) as u32));
    words.collect::<Vec<_>>().join(" ")
}

/// Draws an answer, which is unsure with this probability.
fn answer(random: &mut SeededRandom, unsure_share: f64) -> ModelScores {
    let least = if random.unit() < unsure_share { 0.5 } else { 0.9 };
    let score = (least + 0.1 * random.unit()) as f32;
    ModelScores { scores: vec![score, 1.0 - score], ood_distance: None, kernel: String::new() }
}

impl Cluster {
    fn new(reference: Reference, nodes: usize) -> Self {
        let nodes = vec![RecentRows::default(); nodes];
        Self { reference, nodes, random: SeededRandom::new(7, 0), sent: 0 }
    }

    /// Returns a classifier of texts after 1,500 healthy decisions.
    fn of_texts(nodes: usize) -> Self {
        let columns = [ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
        let mut random = SeededRandom::new(1, 0);
        let rows = Vec::from_iter((0..1_300).map(|_| vec![Text(text(&mut random, 'w'))]));
        let answers = Vec::from_iter((0..300).map(|_| answer(&mut random, 0.1)));
        let mut profile = Profile::of_rows(&columns, &rows);
        profile.set_outputs(&manifest(&columns, &profile), &answers);

        let mut cluster =
            Self::new(Reference::of_model(&manifest(&columns, &profile), None), nodes);
        cluster.send_texts(1_500, Text);
        cluster
    }

    /// Sends a row to a random node. The decision's ID is its number.
    fn send(&mut self, values: &[ModelValue], output: Option<&ModelScores>) {
        self.sent += 1;
        let id = self.sent.to_string();
        let at = TimestampMs(self.sent);
        let row = LiveRow { at, decision: Some(&id), values, output, embedding: None };
        let node = self.random.below(self.nodes.len());
        self.nodes[node].observe(&self.reference, &row);
    }

    fn send_rows(&mut self, rows: &[ModelRow]) {
        rows.iter().for_each(|row| self.send(row, None));
    }

    fn send_texts(&mut self, count: usize, upstream: impl Fn(String) -> ModelValue) {
        for _ in 0..count {
            let cell = upstream(text(&mut self.random, 'w'));
            let output = answer(&mut self.random, 0.1);
            self.send(&[cell], Some(&output));
        }
    }

    fn judge(&self, windows: &[&Accumulator]) -> Option<Alarm> {
        let mut all = RecentRows::default();
        self.nodes.iter().for_each(|node| all.merge(node));
        all.judge(&self.reference, windows, None, &LIVE)
    }

    fn proven(&self) -> InputProblems {
        self.judge(&[]).unwrap().proven
    }
}

fn kinds(problems: &InputProblems) -> Vec<Problem> {
    problems.findings.iter().map(|finding| finding.problem).collect()
}

fn first_words(text: &str, count: usize) -> ModelValue {
    Text(text.split(' ').take(count).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_word_that_a_rule_takes_away_is_no_drift_for_a_model_of_many_classes() {
    let drifted = |labels: &[&str]| {
        let columns = [ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
        let mut random = SeededRandom::new(1, 0);
        let texts = Vec::from_iter((0..4_000).map(|_| text(&mut random, 'w')));
        let (training, traffic) = texts.split_at(2_000);

        let rows = Vec::from_iter(training.iter().map(|text| vec![Text(text.clone())]));
        let mut manifest = manifest(&columns, &Profile::of_rows(&columns, &rows));
        manifest.labels = labels.iter().map(|label| (*label).to_owned()).collect();

        let mut cluster = Cluster::new(Reference::of_model(&manifest, None), 1);
        for text in traffic.iter().filter(|text| text.split(' ').all(|word| word != "w5")) {
            cluster.send(&[Text(text.clone())], None);
        }
        cluster.proven().drifted
    };

    assert_eq!(drifted(&["legitimate", "fraud"]), ["note.words"]);
    assert_eq!(drifted(&["retail", "food", "travel"]), [""; 0]);
}

#[test]
fn broken_texts_get_one_name_within_200_rows_and_end_after_their_fix() {
    type Upstream = fn(String) -> ModelValue;
    let upstreams: [(Upstream, Problem, &str); 5] = [
        (|_| Missing, Problem::MissingRate, "are absent"),
        (|_| Text(String::new()), Problem::Empty, "are empty"),
        (|text| Text(text.chars().take(8).collect()), Problem::Shorter, "truncated to 8 "),
        (|text| Text(text.chars().take(30).collect()), Problem::Shorter, "truncated to 30 "),
        (|text| first_words(&text, 3), Problem::Shorter, "are shorter"),
    ];
    for nodes in [1, 3] {
        for (upstream, problem, words) in upstreams {
            let mut cluster = Cluster::of_texts(nodes);
            cluster.send_texts(200, upstream);
            let proven = cluster.proven();
            assert_eq!((kinds(&proven), proven.drifted.len()), (vec![problem], 0), "{proven:?}");

            let Finding { message, examples, .. } = &proven.findings[0];
            assert!(message.contains(words), "{message}");
            assert_eq!(examples.len(), 5);
            assert!(examples.iter().all(|id| id.parse::<u32>().unwrap() > 1_500));

            cluster.send_texts(800, upstream);
            for rows in [250, 200, 800] {
                cluster.send_texts(rows, Text);
                assert_eq!(cluster.proven(), InputProblems::default(), "{rows} after {words}");
            }
        }
    }
}

#[test]
fn three_tenths_of_new_kinds_are_named_within_1000_rows_by_words_or_by_answers() {
    for nodes in [1, 3] {
        for (kind, unsure_share, examples_min) in [('n', 0.1, 1), ('w', 0.9, 2), ('n', 0.9, 4)] {
            let mut cluster = Cluster::of_texts(nodes);
            for _ in 0..100 {
                cluster.send_texts(7, Text);
                for _ in 0..3 {
                    let cell = Text(text(&mut cluster.random, kind));
                    let output = answer(&mut cluster.random, unsure_share);
                    cluster.send(&[cell], Some(&output));
                }
            }

            let proven = cluster.proven();
            assert_eq!(kinds(&proven), [Problem::NewTexts], "{proven:?}");
            assert_eq!(proven.drifted, ["note"]);
            let is_new = |id: &&String| (id.parse::<u32>().unwrap() - 1) % 10 >= 7;
            let examples = proven.findings[0].examples.iter().filter(is_new).count();
            assert!(examples >= examples_min, "{proven:?}");
        }
    }
}

#[test]
fn a_block_of_rows_is_broken_if_many_of_its_texts_are() {
    let Cluster { reference, mut random, .. } = Cluster::of_texts(1);
    let mut is_broken = |upstream: fn(String) -> ModelValue| {
        let rows = Vec::from_iter((0..100).map(|_| vec![upstream(text(&mut random, 'w'))]));
        reference.finds_broken_texts(&rows)
    };

    assert!(!is_broken(Text));
    assert!(is_broken(|_| Missing));
    assert!(is_broken(|text| Text(text.chars().take(8).collect())));
}

#[test]
fn healthy_texts_raise_nothing_also_if_they_repeat() {
    let mut cluster = Cluster::of_texts(3);
    let popular = Vec::from_iter((0..600).map(|_| text(&mut cluster.random, 'w')));
    for _ in 0..50 {
        cluster.send_texts(100, Text);
        assert_eq!(cluster.proven(), InputProblems::default());
    }

    for _ in 0..1_000 {
        let cell = Text(popular[cluster.random.below(popular.len())].clone());
        cluster.send(&[cell], None);
    }
    assert_eq!(cluster.proven(), InputProblems::default());

    cluster.send_texts(200, |_| Text("w1 ".repeat(16)));
    assert!(kinds(&cluster.proven()).contains(&Problem::Duplicates));
}

#[test]
fn drift_needs_the_newest_rows_and_the_windows_and_lingers_at_half_of_the_floor() {
    let mut cluster = Cluster::new(reference(&columns(), &rows(1, 8_000)), 1);
    let shifted = |shift: f64| mapped(rows(2, 4_000), 0, |x| x + shift);
    let [calm, slight, strong] =
        [0.0, 0.19, 1.0].map(|shift| window(&cluster.reference, &shifted(shift)));
    let has_x = |problems: InputProblems| problems.drifted.iter().any(|name| name == "x");
    let mut judge = |newest: f64, window: &Accumulator| {
        cluster.send_rows(&shifted(newest)[..900]);
        let alarm = cluster.judge(&[window]).unwrap();
        [has_x(alarm.proven), has_x(alarm.lingering)]
    };

    assert_eq!(judge(1.0, &calm), [false, false], "a burst");
    assert_eq!(judge(1.0, &strong), [true, true]);
    assert_eq!(judge(0.19, &slight), [false, true]);
    assert!(!judge(0.0, &strong)[0], "after a fix");
}

#[test]
fn a_rare_problem_needs_the_windows_and_a_frequent_one_only_the_newest_rows() {
    let mut cluster = Cluster::new(reference(&columns(), &rows(1, 5_000)), 1);
    let lacking = |every: usize| {
        let mut rows = rows(2, 3_000);
        rows.iter_mut().step_by(every).for_each(|row| row[0] = Missing);
        rows
    };
    cluster.send_rows(&rows(3, 99));
    assert_eq!(cluster.judge(&[]), None);

    cluster.send_rows(&lacking(50));
    let windows = window(&cluster.reference, &lacking(50));
    assert!(kinds(&cluster.proven()).is_empty());
    assert_eq!(kinds(&cluster.judge(&[&windows]).unwrap().proven), [Problem::MissingRate]);

    cluster.send_rows(&lacking(1)[..200]);
    assert_eq!(kinds(&cluster.proven()), [Problem::MissingRate]);
}

#[test]
fn the_rows_are_bounded_and_those_of_another_reference_are_left_out() {
    let mut cluster = Cluster::of_texts(1);
    for _ in 0..40 {
        cluster.send_texts(13, Text);
        let stored = json!(cluster.nodes[0]);
        assert!(stored["blocks"].as_array().unwrap().len() <= 14);
        assert_eq!(stored["notes"].as_array().unwrap().len(), 100);
        assert!(!stored.to_string().contains("w1 "), "no text is stored");
    }

    let stored = RecentRows::deserialize(json!(cluster.nodes[0])).unwrap();
    assert_eq!(stored.judge(&reference(&columns(), &rows(1, 100)), &[], None, &LIVE), None);
}

#[test]
fn a_profile_with_only_bins_names_shorter_texts_too() {
    let columns = [ModelColumn { name: "note".into(), kind: ColumnKind::Text }];
    let bins = json!({ "edges": [20.0, 30.0], "counts": [100, 400, 500], "missing": 0 });
    let mut manifest = manifest(&columns, &Profile::default());
    manifest.reference_profile =
        Some(json!({ "rows": 1000, "columns": { "note": { "text_characters": bins } } }));

    let mut cluster = Cluster::new(Reference::of_model(&manifest, None), 1);
    cluster.send_texts(100, |text| Text(text.chars().take(8).collect()));
    let proven = cluster.proven();
    assert_eq!(kinds(&proven), [Problem::Shorter]);
    assert!(proven.findings[0].message.contains("at most 19 characters"), "{proven:?}");
}
