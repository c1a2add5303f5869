//! The lines of a report, its notes on biased rows, and its size limit.

use verdict_config::definition::{GateResult, LearningReport};

use crate::set::TrainingSet;

/// The largest report, as compact JSON. It is part of an entry of the log.
pub const REPORT_BYTES_MAX: usize = 16 * 1024;
/// The most notes of a report.
const NOTES_MAX: usize = 24;
/// The most characters of a sentence.
const SENTENCE_MAX: usize = 512;
/// The most names in a sentence.
const NAMES_MAX: usize = 5;

/// Returns a result without a measure.
pub fn result(name: &str, passed: bool, detail: impl Into<String>) -> GateResult {
    GateResult { name: name.to_owned(), passed, detail: detail.into(), value: None, limit: None }
}

/// Rounds a finite number. Six decimals read back from JSON as the same number.
pub fn round(number: f64) -> Option<f64> {
    Some((number * 1e6).round() / 1e6 + 0.0).filter(|rounded| rounded.is_finite())
}

/// Adds a measure and its limit.
pub fn measured(result: GateResult, value: f64, limit: Option<f64>) -> GateResult {
    GateResult { value: round(value), limit: limit.and_then(round), ..result }
}

/// Returns the first names, and the number of the others.
pub fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<_> = names.by_ref().take(NAMES_MAX).map(|name| format!("`{name}`")).collect();
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Returns the notes on rows that differ from what the model meets when it serves.
pub fn bias_notes(set: &TrainingSet) -> Vec<String> {
    let mut notes = set.manifest.warnings.clone();
    let unlabelled = set.manifest.left_out.get("declined_without_label").copied().unwrap_or(0);
    let control = || set.rows.iter().filter(|row| row.is_control());
    if unlabelled > 0 {
        let remedy = match control().next() {
            Some(_) => "The weights of the control group correct this, with more variance",
            None if set.manifest.query.stage.is_some() => {
                "The challenger learns the champion's scores for them, and so repeats its false \
                 declines. The flow's training.control_group would correct this"
            }
            None => {
                "The challenger and its gates describe only the units that the flow let through. \
                 The flow's training.control_group would correct this"
            }
        };
        notes.push(format!(
            "{unlabelled} declined decisions have no label, and these labels are missing not at \
             random. {remedy}."
        ));
    }
    if control().next().is_some() {
        notes.push(format!(
            "{} rows are a control group, and stand for {:.0} decisions.",
            control().count(),
            control().map(|row| row.weight).sum::<f64>()
        ));
    }
    if !set.manifest.gaps.is_empty() {
        let nodes: Vec<String> = set.manifest.gaps.iter().map(u16::to_string).collect();
        let nodes = nodes.join(", ");
        notes.push(format!("The set lacks the decisions of nodes that were away: {nodes}."));
    }
    if !set.manifest.query.quarantines.is_empty() {
        notes.push(match set.manifest.left_out.get("quarantined") {
            Some(decisions) => format!("Quarantines left {decisions} decisions without a label."),
            None => "No quarantine left a decision without a label. If one should have, check its \
                     key, its source and its times."
                .to_owned(),
        });
    }
    let backfilled = set.rows.iter().filter(|row| row.backfilled).count();
    if backfilled > 0 {
        notes.push(format!(
            "{backfilled} rows have windows that were computed afterwards, as of each row. Their \
             decisions did not see these values."
        ));
    }
    notes
}

/// Shortens texts until the report has at most [`REPORT_BYTES_MAX`]. No check or gate is dropped.
pub fn bound(mut report: LearningReport) -> LearningReport {
    if report.notes.len() > NOTES_MAX {
        let more = report.notes.drain(NOTES_MAX - 1..).count();
        report.notes.push(format!("{more} more notes are left out."));
    }
    let mut length = SENTENCE_MAX;
    while length > 0 {
        let results = report.checks.iter_mut().chain(&mut report.gates);
        let texts = results.flat_map(|result| [&mut result.name, &mut result.detail]);
        texts.chain(&mut report.notes).for_each(|text| shorten(text, length));
        if serde_json::to_vec(&report).is_ok_and(|json| json.len() <= REPORT_BYTES_MAX) {
            break;
        }
        length = length * 3 / 4;
    }
    report
}

/// Cuts a text after so many characters, and marks the cut.
pub fn shorten(text: &mut String, characters: usize) {
    if let Some((end, _)) = text.char_indices().nth(characters) {
        text.replace_range(end.., "...");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_long_texts_fits_and_keeps_every_gate() {
        let text = "\u{1}\u{1f600}".repeat(1_000);
        let gates = vec![measured(result(&text, false, &text), 1.0 / 3.0, Some(f64::NAN)); 24];
        let checks = gates[..10].to_vec();
        let report =
            bound(LearningReport { checks, gates, notes: vec![text; 100], comparison: None });
        let json = serde_json::to_vec(&report).unwrap();
        assert!(json.len() <= REPORT_BYTES_MAX);
        assert_eq!((report.checks.len(), report.gates.len()), (10, 24));
        assert_eq!(serde_json::from_slice::<LearningReport>(&json).unwrap(), report);
    }
}
