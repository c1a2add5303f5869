//! The texts of a new catalogue's files.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::Outline;
use super::windows::{Definition, Definitions};
use crate::yaml::{inline, scalar};

/// Metrics and values that say that a decision was good.
const GOOD_WORDS: &str =
    "false good legit legitimate genuine ok negative not_fraud cleared repaid paid";

type Metrics = BTreeMap<String, BTreeSet<String>>;

/// Returns the files by their paths.
pub(super) fn write(
    outline: &Outline,
    definitions: &Definitions,
    metrics: &Metrics,
) -> BTreeMap<String, Vec<u8>> {
    let name = &outline.flow;
    let files = [
        (format!("flows/{name}.yaml"), "flow", flow(outline, definitions)),
        ("labels/fraud.yaml".to_owned(), "label", label(outline, metrics)),
        (format!("rules/{name}.yaml"), "rule_set", rules(outline, definitions)),
    ];
    let with_schema = |(path, schema, lines): (String, &str, Vec<String>)| {
        let text = verdict_config::catalogue::schema_line(schema) + &lines.join("\n") + "\n";
        (path, text.into_bytes())
    };
    files.into_iter().map(with_schema).collect()
}

fn flow(outline: &Outline, definitions: &Definitions) -> Vec<String> {
    let name = scalar(&outline.flow);
    let mut lines = vec![format!("flow: {name}")];
    lines.extend(
        outline
            .keys
            .first()
            .map(|unit| format!("unit: {} # whom a decision is about", scalar(unit))),
    );
    lines.push(format!("label: fraud\nrules: [{name}]\n"));
    lines.push(
        "# What a request has. `sensitive: true` encrypts a field in the records.\nfields:"
            .to_owned(),
    );
    let field = |(name, of): &(String, verdict_config::FieldType)| {
        format!("  {}: {{ type: {} }}", scalar(name), of.as_str())
    };
    lines.extend(outline.fields.iter().map(field));
    if !definitions.windows.is_empty() {
        lines.push(
            "\n# What each key did before. Rules read windows.NAME, and a model reads NAME.\n\
             # A window with a delay ends earlier, so it counts only decisions whose label is known.\n\
             windows:"
                .to_owned(),
        );
    }
    for group in definitions.windows.chunk_by(|a, b| a.key == b.key) {
        lines.extend(group.first().map(|first| format!("  # By {}", first.key)));
        let mut group: Vec<&Definition> = group.iter().collect();
        group.sort_by_key(|it| {
            (it.text.contains("delay:"), it.name.rsplit_once('_').map(|it| it.0), length_of(it))
        });
        lines.extend(group.iter().map(|it| {
            format!("  {}: {{ {}, description: {} }}", scalar(&it.name), it.text, it.description)
        }));
    }
    lines.push(
        "\n# Rules read features.NAME. A description is the text of a principal reason.\nfeatures:"
            .to_owned(),
    );
    lines.extend(definitions.features.iter().map(|it| {
        format!(
            "  {}:\n    value: {}\n    description: {}",
            scalar(&it.name),
            it.text,
            it.description
        )
    }));
    lines.push(
        "\n# `verdict train` adds the model as the stage `risk`, with levels as its probabilities."
            .to_owned(),
    );
    lines
}

/// Returns the milliseconds with which the name of a window ends.
fn length_of(window: &Definition) -> Option<i64> {
    verdict_config::time::parse_duration_ms(window.name.rsplit('_').next()?)
}

fn label(outline: &Outline, metrics: &Metrics) -> Vec<String> {
    let is_good = |text: &str| GOOD_WORDS.split(' ').any(|word| word.eq_ignore_ascii_case(text));
    let (mut positive, mut negative) = (Vec::new(), Vec::new());
    for (metric, values) in metrics {
        let metric = if metric.is_empty() { "chargeback" } else { metric };
        if is_good(metric) {
            negative.push(json!({ "outcome": metric, "means": "negative" }));
            continue;
        }
        let value = |text: &String| {
            if text == "false" { Json::Bool(false) } else { Json::from(text.as_str()) }
        };
        let good: Vec<Json> = values.iter().filter(|it| is_good(it)).map(value).collect();
        let bad: Vec<Json> = values.iter().filter(|it| !is_good(it)).map(value).collect();
        // An entry without values matches every word, so it cannot stand beside a good one.
        let rule = match (good.iter().any(Json::is_string), bad.is_empty()) {
            (false, _) => Some(json!({ "outcome": metric, "means": "positive" })),
            (true, false) => Some(json!({ "outcome": metric, "values": bad, "means": "positive" })),
            (true, true) => None,
        };
        positive.extend(rule.filter(|rule| !positive.contains(rule)));
        negative.extend(
            (!good.is_empty())
                .then(|| json!({ "outcome": metric, "values": good, "means": "negative" })),
        );
    }
    if positive.is_empty() {
        positive.push(json!({ "outcome": "chargeback", "means": "positive" }));
    }
    let head = format!(
        "label: fraud\n\
         # After this time a decision without an outcome counts as good. Keep the flow's delays equal to it.\n\
         mature_after: {}\n\
         # The metrics of outcomes, and what they mean. An earlier entry outranks a later one.\n\
         outcomes:",
        outline.mature_after
    );
    let rules = positive.iter().chain(&negative).map(|rule| format!("  - {}", inline(rule)));
    std::iter::once(head).chain(rules).collect()
}

fn rules(outline: &Outline, definitions: &Definitions) -> Vec<String> {
    let (id, when, tests) = match (&definitions.ratio, &outline.amount, &definitions.pace) {
        (Some((ratio, mean)), Some(amount), _) => {
            let test = |given: u32| {
                format!("given: {{ {}: {given} }}, windows: {{ {mean}: 20 }}", scalar(amount))
            };
            ("unusual_amount", format!("features.{ratio} > 10.0"), vec![test(250), test(30)])
        }
        (_, _, Some(pace)) => {
            let test = |count: u32| format!("windows: {{ {pace}: {count} }}");
            ("many_tries", format!("windows.{pace} >= 20"), vec![test(20), test(2)])
        }
        _ => {
            let field = outline.fields.first().map_or("", |(name, _)| name);
            ("incomplete", format!("'!has({field})'"), vec!["given: {}".to_owned()])
        }
    };
    let (name, reason) = (scalar(&outline.flow), id.to_uppercase());
    let head = format!(
        "rule_set: {name}\nflow: {name}\nrules:\n  \
         # An example. `verdict backtest` shows what it catches, and what it costs.\n  \
         - id: {id}\n    when: {when}\n    then: {{ outcome: review, reason: {reason} }}\n    tests:"
    );
    let tests = tests
        .iter()
        .zip([true, false])
        .map(|(test, hit)| format!("      - {{ {test}, expect: {{ hit: {hit} }} }}"));
    std::iter::once(head).chain(tests).collect()
}
