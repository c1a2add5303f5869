//! Payments from worlds with known weights, as in the example of rollbacks, and champions for them.

use std::sync::LazyLock;

use serde_json::json;
use verdict_config::definition::GateResult;
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_engines::{Dataset, Model};
use verdict_learning::set::{SetRow, TrainingSet};
use verdict_learning::{Learned, Task};
use verdict_stats::random::SeededRandom;

use crate::stream::{first_champion, set_row, task, training_set};

/// The weights of amount, distance and abroad, and the intercept.
pub type World = [f64; 4];
pub const USUAL: World = [0.006, 0.05, 1.0, -6.5];
pub const DRIFTED: World = [-0.001, 0.07, 2.0, -3.9];

pub static TREES: LazyLock<Model> = LazyLock::new(|| champion("trees"));
pub static LINEAR: LazyLock<Model> = LazyLock::new(|| champion("linear"));
pub static MLP: LazyLock<Model> = LazyLock::new(|| champion("tabular"));

pub fn columns() -> Vec<ModelColumn> {
    let column = |name: &str| ModelColumn { name: name.to_owned(), kind: ColumnKind::Number };
    ["amount", "distance", "abroad"].map(column).into()
}

pub fn payment(number: usize, world: &World) -> SetRow {
    let mut random = SeededRandom::new(number as u64, 0);
    let cells = [1 + random.below(1_000), random.below(101), usize::from(random.unit() < 0.2)];
    let odds = world[3] + cells.iter().zip(world).map(|(x, w)| *x as f64 * w).sum::<f64>();
    let label = if random.unit() < 1.0 / (1.0 + (-odds).exp()) { "fraud" } else { "good" };
    set_row(number, cells.map(|cell| ModelValue::Number(cell as f64)).into(), label)
}

/// Returns a set with so many payments of each world in turn.
pub fn payments(phases: &[(usize, World)]) -> TrainingSet {
    let worlds = phases.iter().flat_map(|(rows, world)| std::iter::repeat_n(world, *rows));
    training_set(&columns(), worlds.enumerate().map(|(at, world)| payment(at, world)).collect())
}

/// Returns 2,000 usual payments and 2,000 drifted ones.
pub fn drift() -> TrainingSet {
    payments(&[(2_000, USUAL), (2_000, DRIFTED)])
}

/// Returns a task for which the drifted half of [`drift`] is recent.
pub fn recent_task(mut keys: serde_json::Value) -> Task {
    keys["data"] = json!({ "recent_rows": 2_000 });
    task(keys)
}

pub fn flip(rows: &mut [SetRow]) {
    for row in rows {
        row.label = if row.label == "good" { "fraud" } else { "good" }.to_owned();
    }
}

pub fn dataset(rows: &[SetRow]) -> Dataset {
    Dataset {
        columns: columns(),
        rows: rows.iter().map(|row| row.cells.clone()).collect(),
        label_names: vec!["fraud".to_owned(), "good".to_owned()],
        labels: rows.iter().map(|row| u32::from(row.label == "good")).collect(),
        ..Dataset::default()
    }
}

/// Trains a model on other payments of the usual world.
fn champion(network: &str) -> Model {
    let past: Vec<SetRow> = (1 << 30..).take(2_000).map(|at| payment(at, &USUAL)).collect();
    first_champion(&dataset(&past), network)
}

/// Returns a check or gate.
pub fn find<'a>(learned: &'a Learned, name: &str) -> &'a GateResult {
    let mut results = learned.report.checks.iter().chain(&learned.report.gates);
    results.find(|result| result.name == name).unwrap_or_else(|| panic!("{:#?}", learned.report))
}

pub fn has_note(learned: &Learned, part: &str) -> bool {
    learned.report.notes.iter().any(|note| note.contains(part))
}
