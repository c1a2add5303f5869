//! Prequential comparison of the retraining with baselines and with river.
//!
//! `scripts/verify-learning` writes the streams and runs this program. `docs/internals/figures.md` explains
//! the figures. Usage: `streams FOLDER [--strict] [NAME=NETWORK=KEYS-AS-JSON ...]`. The first
//! contestant is the judged one.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a measurement for developers")]

#[path = "../tests/it/stream.rs"]
mod stream;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use stream::{Pace, adapt, failures, first_champion, risks, task};
use verdict_engines::{Dataset, DatasetOptions};
use verdict_stats::metrics::{auc, brier_binary};

/// Warm-up and batch are those of `scripts/fixtures/learning_streams.py`.
const PACE: Pace = Pace { warm_up: 2_000, batch: 500, rows_max: 10_000 };
/// The rows of a block. The last block may be shorter.
const BLOCK: usize = 2_000;
const STREAMS: [&str; 4] = ["bank", "abrupt", "gradual", "recurring"];
const CONTESTANTS: [&str; 1] = [r#"adaptive=linear={"data":{"recent_rows":2000}}"#];
const MEASURES: [&str; 2] = ["Brier", "AUC"];

/// The Brier score and the AUC of each block.
struct Line {
    name: String,
    blocks: [Vec<f64>; 2],
}

impl Line {
    fn new(name: &str, risks: &[f64], truth: &[bool]) -> Self {
        assert_eq!(risks.len(), truth.len(), "{name} is of another stream: delete its file");
        let blocks = [brier_binary, auc].map(|measure| {
            let blocks = risks.chunks(BLOCK).zip(truth.chunks(BLOCK));
            blocks.map(|(risks, truth)| measure(risks, truth).unwrap()).collect()
        });
        let line = Self { name: name.to_owned(), blocks };
        println!("| {name} | {:.4} | {:.4} |", mean(&line.blocks[0]), mean(&line.blocks[1]));
        line
    }

    /// Returns by how much this line is better than another one, and the standard error of that.
    fn lead(&self, other: &Self, measure: usize) -> (f64, f64) {
        let sign = if measure == 0 { -1.0 } else { 1.0 };
        let pairs = self.blocks[measure].iter().zip(&other.blocks[measure]);
        let leads: Vec<f64> = pairs.map(|(own, other)| sign * (own - other)).collect();
        let (lead, count) = (mean(&leads), leads.len() as f64);
        let squares: f64 = leads.iter().map(|own| (own - lead).powi(2)).sum();
        (lead, (squares / (count - 1.0) / count).sqrt())
    }

    /// Prints the lead over the best rival. Returns whether it is above minus so many errors.
    fn judge(&self, rivals: &[Self], errors: f64) -> bool {
        let mut holds = true;
        for (measure, title) in MEASURES.into_iter().enumerate() {
            let leads = rivals.iter().map(|rival| (self.lead(rival, measure), &rival.name));
            if let Some(((lead, error), rival)) = leads.min_by(|a, b| a.0.0.total_cmp(&b.0.0)) {
                let is_met = lead > -errors * error;
                let word = if is_met { "met" } else { "MISSED" };
                println!(
                    "- {}, {title} against {rival}: {lead:+.4} ± {error:.4}, {word}",
                    self.name
                );
                holds &= is_met;
            }
        }
        holds
    }
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns the lines of river with labels in batches, and with immediate labels.
fn read_river(folder: &Path, stream: &str, truth: &[bool]) -> [Vec<Line>; 2] {
    [(0, ""), (1, ", immediate labels")].map(|(column, suffix)| {
        let read = |learner: &str| {
            let name = format!("river {learner}{suffix}");
            let Ok(text) = std::fs::read_to_string(folder.join(format!("{stream}.{learner}.csv")))
            else {
                println!("| {name} | left out | left out |");
                return None;
            };
            let parse = |line: &str| line.split(',').nth(column).unwrap().parse().unwrap();
            Some(Line::new(&name, &text.lines().skip(1).map(parse).collect::<Vec<f64>>(), truth))
        };
        ["forest", "bagging", "logistic"].into_iter().filter_map(read).collect()
    })
}

/// Returns the lines of the newest known label, and of the label rate of the newest known batch.
fn no_change(labels: &[u32], truth: &[bool]) -> [Line; 2] {
    [("no change", 1), ("rate of the last batch", PACE.batch)].map(|(name, rows)| {
        let forecast = |row: usize| {
            let known = &labels[..row - row % PACE.batch];
            f64::from(known[known.len() - rows..].iter().sum::<u32>()) / rows as f64
        };
        Line::new(name, &(PACE.warm_up..labels.len()).map(forecast).collect::<Vec<_>>(), truth)
    })
}

/// Returns whether the first contestant beats the baselines, and whether it keeps up with river.
fn compare(folder: &Path, name: &str, stream: &Dataset, contestants: &[String]) -> (bool, bool) {
    println!("\n### {name}\n\n| model | Brier | AUC |\n|---|---|---|");
    let truth: Vec<bool> = stream.labels[PACE.warm_up..].iter().map(|label| *label == 1).collect();
    let (mut adaptive, mut baselines, mut summaries) = (Vec::new(), Vec::new(), Vec::new());
    let mut champions = BTreeMap::new();
    for contestant in contestants {
        let [title, network, keys] = contestant.splitn(3, '=').collect::<Vec<_>>()[..] else {
            panic!("write NAME=NETWORK=KEYS-AS-JSON instead of {contestant}");
        };
        let champion = champions.entry(network).or_insert_with(|| {
            first_champion(&stream.filter(|row, _| row < PACE.warm_up), network)
        });
        let task = task(serde_json::from_str(keys).unwrap());
        let mut counts = BTreeMap::<String, usize>::new();
        let scores = adapt((stream, &PACE), champion.clone(), &task, |learned| {
            let held = (!learned.suspicions.is_empty()).then_some("(held)");
            let passed = learned.model.is_some().then_some("(promoted)");
            for event in failures(learned).into_iter().chain(held).chain(passed).chain(["(jobs)"]) {
                *counts.entry(event.to_owned()).or_default() += 1;
            }
        });
        adaptive.push(Line::new(title, &scores, &truth));
        summaries.push(format!("- {title}, jobs and failed gates: {counts:?}"));
    }
    for (network, champion) in &champions {
        let scores = risks(champion, &stream.rows[PACE.warm_up..]);
        baselines.push(Line::new(&format!("static {network}"), &scores, &truth));
    }
    baselines.extend(no_change(&stream.labels, &truth));
    let [delayed, immediate] = read_river(folder, name, &truth);
    println!("\n{}", summaries.join("\n"));
    let beats_baselines = adaptive[0].judge(&baselines[..=champions.len()], 0.0);
    let keeps_up: Vec<bool> = adaptive.iter().map(|line| line.judge(&delayed, 1.0)).collect();
    adaptive[0].judge(&immediate, 1.0);
    (beats_baselines, keeps_up[0])
}

fn main() -> ExitCode {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let is_strict = arguments.extract_if(.., |argument| argument == "--strict").count() > 0;
    let Some((folder, contestants)) = arguments.split_first() else {
        println!("usage: streams FOLDER [--strict] [NAME=NETWORK=KEYS-AS-JSON ...]");
        return ExitCode::FAILURE;
    };
    let defaults = CONTESTANTS.map(String::from);
    let contestants = if contestants.is_empty() { &defaults } else { contestants };
    let (folder, mut results) = (Path::new(folder), Vec::new());
    for name in STREAMS {
        let Ok(bytes) = std::fs::read(folder.join(format!("{name}.csv"))) else {
            println!("left out: the stream `{name}`");
            continue;
        };
        let options = DatasetOptions { label: Some("y".to_owned()), ..DatasetOptions::default() };
        let stream = Dataset::from_csv(&bytes, &options).unwrap();
        let (beats_baselines, keeps_up) = compare(folder, name, &stream, contestants);
        results.push(beats_baselines && (keeps_up || !is_strict));
    }
    ExitCode::from(u8::from(results.is_empty() || results.contains(&false)))
}
