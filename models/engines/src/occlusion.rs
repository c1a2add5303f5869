//! Explanations for any engine: the change of an output when a part of the row is left out (Li,
//! Monroe and Jurafsky 2016).
//!
//! Each part costs one evaluation. A text with more words than the budget allows is left out in runs of
//! neighbouring words.

use std::ops::Range;

use verdict_config::model::{ColumnKind, Contribution, ModelManifest, ModelRow, ModelValue};

use crate::NeuralError;

/// Returns `ln(p / (1 - p))` of a label. It adds up the other labels, because `1 - p` loses all digits
/// near 1.
pub fn log_odds(probabilities: &[f32], label: usize) -> f32 {
    let others = probabilities.iter().enumerate().filter(|(at, _)| *at != label);
    let against: f32 = others.map(|(_, probability)| probability).sum();
    let own = probabilities.get(label).copied().unwrap_or(0.0);
    own.max(f32::MIN_POSITIVE).ln() - against.max(f32::MIN_POSITIVE).ln()
}

/// Returns the decrease of the log-odds without each word and each other value of a row.
///
/// `log_odds` returns one number per row. It gets the row itself and at most `evaluations_max` others,
/// but at least one for each column that has a value.
pub fn leave_one_out(
    manifest: &ModelManifest,
    row: &ModelRow,
    evaluations_max: usize,
    mut log_odds: impl FnMut(&[ModelRow]) -> Result<Vec<f32>, NeuralError>,
) -> Result<Vec<Contribution>, NeuralError> {
    let cells = || manifest.columns.iter().zip(row);
    let words: Vec<Vec<Range<usize>>> = cells()
        .map(|(column, cell)| match cell {
            ModelValue::Text(text) if column.kind == ColumnKind::Text => find_words(text),
            _ => Vec::new(),
        })
        .collect();
    // Each further column takes one evaluation: for its value, or for its last, shorter run.
    let budget = evaluations_max.saturating_sub(row.len().saturating_sub(1)).max(1);
    let run_length = words.iter().map(Vec::len).sum::<usize>().div_ceil(budget).max(1);
    let mut rows = vec![row.clone()];
    let mut parts = Vec::new();
    for (at, (column, cell)) in cells().enumerate() {
        let mut leave_out = |feature: String, span: Option<[u32; 2]>, rest: ModelValue| {
            let mut changed = row.clone();
            changed[at] = rest;
            rows.push(changed);
            parts.push(Contribution { column: column.name.clone(), feature, value: 0.0, span });
        };
        match cell {
            ModelValue::Text(text) if column.kind == ColumnKind::Text => {
                for run in words[at].chunks(run_length) {
                    let (start, end) = (run[0].start, run[run.len() - 1].end);
                    let span = [start, end].map(|byte| text[..byte].chars().count() as u32);
                    // A doubled space would be a token of its own for some tokenizers.
                    let before = text[..start].strip_suffix(' ').unwrap_or(&text[..start]);
                    let rest = ModelValue::Text(format!("{before}{}", &text[end..]));
                    leave_out(text[start..end].to_owned(), Some(span), rest);
                }
            }
            ModelValue::Text(category) => leave_out(category.clone(), None, ModelValue::Missing),
            ModelValue::Number(number) => leave_out(number.to_string(), None, ModelValue::Missing),
            ModelValue::Missing => {}
        }
    }
    let values = log_odds(&rows)?;
    for (part, without) in parts.iter_mut().zip(values.iter().skip(1)) {
        part.value = values[0] - without;
    }
    Ok(parts)
}

/// Returns the byte ranges of the runs of letters and digits.
fn find_words(text: &str) -> Vec<Range<usize>> {
    let mut words: Vec<Range<usize>> = Vec::new();
    for (at, character) in text.char_indices().filter(|(_, found)| found.is_alphanumeric()) {
        let end = at + character.len_utf8();
        match words.last_mut() {
            Some(word) if word.end == at => word.end = end,
            _ => words.push(at..end),
        }
    }
    words
}
