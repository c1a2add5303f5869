//! Tests that need only the model: valid outputs, unusual inputs, size and time.

use std::slice::from_ref;

use serde_json::Value as Json;
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelValue};
use verdict_stats::random::SeededRandom;

use crate::check::{Check, Checks};
use crate::data::spread;
use crate::scorer::{Subject, distance};

/// The most rows that these tests score one by one.
const SAMPLE_ROWS: usize = 200;
/// The largest effect of a batch on a row. A CPU gives equal bits, and a GPU does not.
const BATCH_TOLERANCE: f64 = 1e-4;
/// The runs of each timed row. The fastest counts, so that other work on the machine does not.
const TIMED_RUNS: usize = 3;

/// Draws rows from the quantiles and the categories of the training data, if the manifest has them.
pub fn typical_rows(manifest: &ModelManifest) -> Vec<ModelRow> {
    let profile = manifest.reference_profile.as_ref().unwrap_or(&Json::Null);
    let mut random = SeededRandom::new(0, 2);
    let mut draw = |column: &ModelColumn| {
        let (profile, number) = (&profile["columns"][&column.name], random.below(1 << 20));
        let choose =
            |list: &Json| list[number % list.as_array().map_or(0, Vec::len).max(1)].clone();
        match column.kind {
            ColumnKind::Number => {
                let edge = choose(&profile["number"]["edges"]).as_f64();
                ModelValue::Number(edge.unwrap_or((number % 2) as f64))
            }
            ColumnKind::Category => choose(&profile["category"]["categories"])[0]
                .as_str()
                .map_or(ModelValue::Missing, |text| ModelValue::Text(text.to_owned())),
            ColumnKind::Text => ModelValue::Text(format!("Payment for the order {number}")),
        }
    };
    (0..SAMPLE_ROWS).map(|_| manifest.columns.iter().map(&mut draw).collect()).collect()
}

/// Checks that outputs are valid and independent of their batch.
pub fn outputs(model: Subject<'_>, rows: &[ModelRow]) -> Checks {
    let rows: Vec<ModelRow> = spread(rows, SAMPLE_ROWS).cloned().collect();
    let valid = Check::measured("valid", rows.len(), None);
    let together = match model.outputs(&rows) {
        Ok(outputs) => outputs,
        Err(error) => return Ok(vec![valid.require(Some(false), &error)]),
    };
    let mut effect: f64 = 0.0;
    for (row, in_batch) in rows.iter().zip(&together) {
        effect = effect.max(distance(in_batch, &model.outputs(from_ref(row))?.concat()));
    }
    Ok(vec![
        valid.require(Some(true), "finite and in range"),
        Check::measured("batch_effect", rows.len(), effect).at_most(Some(BATCH_TOLERANCE)),
        unusual_inputs(model),
    ])
}

/// Scores missing, huge and unseen values. The model may refuse them, as some graphs must.
fn unusual_inputs(model: Subject<'_>) -> Check {
    let columns = &model.manifest().columns;
    let long = "long ".repeat(400);
    let values = [(0.0, ""), (1e15, long.as_str()), (-1e15, "\u{202e}\u{4e2d}\u{1f600}\0")];
    let rows = values.map(|(number, text)| {
        let cell = |column: &ModelColumn| match column.kind {
            ColumnKind::Number => ModelValue::Number(number),
            _ => ModelValue::Text(text.to_owned()),
        };
        columns.iter().map(cell).collect()
    });
    let rows = [&rows[..], &[vec![ModelValue::Missing; columns.len()]]].concat();
    let outputs: Vec<_> = rows.iter().map(|row| model.scorer.score(from_ref(row))).collect();
    let are_valid = outputs.iter().flatten().flatten().all(|output| model.is_valid(output));
    let check = Check::measured("unusual_inputs", rows.len(), None);
    match outputs.iter().find_map(|output| output.as_ref().err()) {
        Some(error) if are_valid => check.note(&format!("the model refuses some: {error}")),
        _ => check.require(Some(are_valid), "missing, huge and unseen values"),
    }
}

pub fn files(model: Subject<'_>, bytes_max: Option<u64>) -> Vec<Check> {
    let size = Check::measured("bytes", 0, model.scorer.bytes() as f64);
    let mut checks = vec![size.at_most(bytes_max.map(|most| most as f64))];
    if model.manifest().verified == Some(false) {
        let advice = "the import was not compared with its original: repeat it with --golden";
        checks.push(Check::measured("unverified", 0, None).note(advice));
    }
    checks
}

/// Times models by turns. Returns the number of rows and each 99th percentile in milliseconds.
pub fn p99_ms<const N: usize>(
    models: [(Subject<'_>, &[ModelRow]); N],
) -> Result<(usize, [f64; N]), String> {
    let rows = models.iter().map(|(_, rows)| rows.len()).min().unwrap_or(0);
    let rows: Vec<usize> = spread(&Vec::from_iter(0..rows), SAMPLE_ROWS).copied().collect();
    let mut times = [(); N].map(|()| vec![f64::INFINITY; rows.len()]);
    for (slot, row) in (0..TIMED_RUNS).flat_map(|_| rows.iter().enumerate()) {
        for ((model, rows), times) in models.iter().zip(&mut times) {
            times[slot] = times[slot].min(model.scorer.time(&rows[*row])?);
        }
    }
    let percentiles = times.map(|mut times| {
        times.sort_by(|left, right| right.total_cmp(left));
        times.get(rows.len() / 100).copied().unwrap_or(f64::NAN)
    });
    Ok((rows.len(), percentiles))
}
