//! Comparison of a decision with the expectation of a test.

use std::fmt::Display;

use verdict_config::definition::FlowExpectation;

use crate::decision::{ABSENT_INPUT_PREFIX, Decision};

/// Returns each difference as a sentence.
pub(super) fn differences(expected: &FlowExpectation, decision: &Decision) -> Vec<String> {
    let mut found = Vec::new();
    let mut compare = |what: &str, expected: Option<String>, got: String| {
        if let Some(expected) = expected.filter(|expected| *expected != got) {
            found.push(format!("expected {what} {expected}, got {got}"));
        }
    };
    let outcome = decision.live_outcome().to_string();
    compare("outcome", expected.outcome.map(|outcome| outcome.to_string()), outcome);
    let risk = decision.risk.as_ref();
    compare(
        "level",
        expected.level.map(|level| level.to_string()),
        shown(risk.and_then(|r| r.level)),
    );
    compare(
        "score",
        expected.score.map(|score| score.to_string()),
        shown(risk.and_then(|r| r.score)),
    );
    let label = decision.classification.as_ref().map(|class| &class.label);
    compare("label", expected.label.clone(), shown(label));
    let reasons = decision.reasons.iter().map(|reason| reason.code.to_string());
    compare(
        "reasons",
        expected.reasons.as_ref().map(|wanted| set(wanted.iter().cloned())),
        set(reasons),
    );
    let abstained = decision.abstained.iter().map(|why| why.as_str().to_owned());
    let wanted = expected.abstained.as_ref().map(|wanted| set(wanted.iter().cloned()));
    compare("abstained", wanted, set(abstained));
    // If the test does not mention degradation, it expects none. A failed part must not pass
    // unnoticed.
    let wanted = expected.degraded.clone().unwrap_or_default();
    // An entry without a version or without a name stands for any, so that the test allows the next
    // model.
    let as_wanted = |entry: String| {
        let mut starts = ['@', ':'].into_iter().filter_map(|mark| Some(entry.split_once(mark)?.0));
        starts
            .find(|start| wanted.iter().any(|wanted| wanted == start))
            .unwrap_or(&entry)
            .to_owned()
    };
    // The input of a test is often short, so only a test that names an absent input compares them.
    let names_absent = wanted.iter().any(|entry| entry.starts_with("absent_input"));
    let marks = decision.degraded.iter().map(ToString::to_string).map(as_wanted);
    let (absent, degraded): (Vec<_>, Vec<_>) =
        marks.partition(|mark| !names_absent && mark.starts_with(ABSENT_INPUT_PREFIX));
    compare("degraded", Some(set(wanted.iter().cloned())), set(degraded.into_iter()));

    if !found.is_empty() && !absent.is_empty() {
        found.push(format!("the decision has the marks {}", set(absent.into_iter())));
    }
    found
}

fn shown(value: Option<impl Display>) -> String {
    value.map_or("none".to_owned(), |value| value.to_string())
}

fn set(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.collect();
    items.sort_unstable();
    items.dedup();
    format!("[{}]", items.join(", "))
}
