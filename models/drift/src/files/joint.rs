//! The domain classifier: boosted trees that learn which table a row is from (Lopez-Paz and Oquab
//! 2017).
//!
//! The trees learn from one half of the rows and score the other half. Without drift these scores
//! have one distribution, whatever the trees have learnt. So a rank test on them is valid, which a
//! test on cross-validated scores is not. Equal rows go to the same half, so that repeats within a
//! file cannot be learnt, unless they are so frequent that they are the distribution.

use std::collections::BTreeMap;

use verdict_config::model::{ColumnKind, ModelColumn, ModelRow};
use verdict_stats::random::SeededRandom;
use verdict_stats::testing::{Sample, mann_whitney};
use verdict_trees::boosting::{BoostOptions, Booster};
use verdict_trees::{Column, Table};

use crate::cells::Cell;
use crate::features::EFFECT_FLOOR;
use crate::signals::row_hash;
use crate::{DriftReport, FeatureDrift, FeatureKind, JointTest};

/// The range of the number of rows from each table.
const ROWS_MIN: usize = 50;
const ROWS_MAX: usize = 5_000;
/// The most cells from each table, which bounds the time for wide ones.
const CELLS_MAX: usize = 500_000;
/// The most copies of a row that stay together.
const COPIES_MAX: usize = 10;
const CATEGORIES_MAX: usize = 64;
const ROUNDS: usize = 60;

/// Adds the test to a report, or a note about its absence.
pub fn add_test(report: &mut DriftReport, columns: &[ModelColumn], tables: [&[ModelRow]; 2]) {
    let most = (CELLS_MAX / columns.len().max(1)).clamp(ROWS_MIN, ROWS_MAX);
    let size = tables[0].len().min(tables[1].len()).min(most);
    report.joint =
        (size >= ROWS_MIN && columns.len() > 1).then(|| test(columns, tables, size)).flatten();
    let Some(joint) = report.joint else {
        report
            .notes
            .push(format!("no joint test: it needs two columns and {ROWS_MIN} rows in each file"));
        return;
    };
    report.signals.push(FeatureDrift {
        name: "joint".to_owned(),
        kind: FeatureKind::Joint,
        n_reference: size as u64,
        n_current: size as u64,
        p_value: Some(joint.p_value),
        effect: (2.0 * joint.auc - 1.0).max(0.0) / EFFECT_FLOOR,
        distance: (2.0 * joint.auc - 1.0).max(0.0),
        ..FeatureDrift::default()
    });
}

fn test(columns: &[ModelColumn], tables: [&[ModelRow]; 2], size: usize) -> Option<JointTest> {
    let mut random = SeededRandom::new(0, 0);
    let drawn = tables.map(|rows| {
        Vec::from_iter(random.sample(rows.len(), size).into_iter().map(|at| &rows[at]))
    });
    let rows = drawn.concat();
    let hashes: Vec<u64> = rows.iter().map(|row| row_hash(*row)).collect();
    let mut copies = BTreeMap::<u64, usize>::new();
    hashes.iter().for_each(|hash| *copies.entry(*hash).or_default() += 1);
    let (train, held_out): (Vec<usize>, Vec<usize>) = (0..rows.len()).partition(|at| {
        let coin = if copies[&hashes[*at]] <= COPIES_MAX { hashes[*at] } else { random.bits() };
        coin & 1 == 0
    });
    let table = Table {
        columns: columns.iter().enumerate().map(|(at, it)| encode(&rows, at, it.kind)).collect(),
        labels: (0..rows.len()).map(|at| u32::from(at >= size)).collect(),
        label_weights: vec![1.0; 2],
    };
    let options = BoostOptions {
        learning_rate: 0.15,
        leaf_rows_min: 10,
        column_share: 0.8,
        ..BoostOptions::default()
    };
    let mut booster = Booster::new(&table, &train, &[], options).ok()?;
    (0..ROUNDS).for_each(|_| booster.add_round());
    let forest = booster.forest(ROUNDS).ok()?;
    let mut scores = [Vec::new(), Vec::new()];
    for at in &held_out {
        let row: Vec<f64> = table.columns.iter().map(|column| column.values[*at]).collect();
        scores[usize::from(*at >= size)].push(*forest.probabilities(&row).ok()?.get(1)?);
    }
    let [before, now] = scores.map(Sample::new);
    let ranks = mann_whitney(&before.ok()?, &now.ok()?, 0.05).ok()?;
    let one_sided = |two: f64| if ranks.cliffs_delta > 0.0 { two / 2.0 } else { 1.0 - two / 2.0 };
    let p_value = ranks.test.map_or(1.0, |test| one_sided(test.p_value));
    Some(JointTest {
        auc: f64::midpoint(ranks.cliffs_delta, 1.0),
        p_value,
        rows: held_out.len() as u64,
    })
}

/// Encodes a column without regard to the table of a row. Rare categories share the last code.
fn encode(rows: &[&ModelRow], at: usize, kind: ColumnKind) -> Column {
    let cells = || rows.iter().map(|row| Cell::read(kind, row.get(at)));
    let mut frequent = Vec::from_iter(cells().collect::<crate::cells::Census<'_>>().categories);
    frequent.sort_by_key(|category| std::cmp::Reverse(category.1));
    frequent.truncate(CATEGORIES_MAX);
    let values = cells().map(|cell| match cell {
        Cell::Missing | Cell::WrongType => f64::NAN,
        Cell::Number(number) => number,
        Cell::Category(name) => frequent.iter().take_while(|it| it.0 != name).count() as f64,
    });
    let names = (0..=frequent.len()).map(|code| code.to_string());
    let categories = (kind == ColumnKind::Category).then(|| names.collect());
    Column { values: values.collect(), categories, trend: None }
}
