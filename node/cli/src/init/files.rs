//! The texts of a new catalogue's files.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_config::FieldType;
use verdict_config::cell::NumberUnit;
use verdict_history_files::Metrics;
use verdict_history_files::design::{Design, Formula};

use super::report::{fields, is_input, is_key, windows_by_key};
use crate::yaml::{inline, scalar};

/// Metrics and values that say that a decision was good.
const GOOD_WORDS: &str =
    "false good legit legitimate genuine ok negative not_fraud cleared repaid paid";

/// Returns the files by their paths.
pub(super) fn write(name: &str, design: &Design, metrics: &Metrics) -> BTreeMap<String, Vec<u8>> {
    let files = [
        (format!("flows/{name}.yaml"), "flow", flow(name, design)),
        ("labels/fraud.yaml".to_owned(), "label", label(design, metrics)),
        (format!("rules/{name}.yaml"), "rule_set", rules(name, design)),
    ];
    let with_schema = |(path, schema, lines): (String, &str, Vec<String>)| {
        let text = verdict_config::catalogue::schema_line(schema) + &lines.join("\n") + "\n";
        (path, text.into_bytes())
    };
    files.into_iter().map(with_schema).collect()
}

fn field(design: &Design, at: usize) -> String {
    let field = &design.fields[at];
    let mut keys = json!({ "type": field.field_type });
    if let Some(unit) = field.unit {
        keys["unit"] = json!(unit);
    }
    let is_readable =
        !matches!(field.field_type, FieldType::Time | FieldType::Set | FieldType::Parties);
    if is_readable && is_input(design, at) == is_key(design, at) {
        keys["learn"] = is_input(design, at).into();
    }
    if let Some(column) = field.column() {
        keys["description"] = column.into();
    }
    let remark =
        if field.unit == Some(NumberUnit::Percent) { " # send 0.125 or \"12.5%\"" } else { "" };
    format!("  {}: {}{remark}", scalar(&field.name), inline(&keys))
}

fn flow(name: &str, design: &Design) -> Vec<String> {
    let name = scalar(name);
    let mut lines = vec![format!("flow: {name}")];
    let unit = design.unit.map(|unit| scalar(&design.fields[unit].name));
    lines.extend(unit.map(|unit| format!("unit: {unit} # whom a decision is about")));
    lines.push(format!("label: fraud\nrules: [{name}]\n"));
    lines.push(
        "# What a request has. `sensitive: true` encrypts a field in the records.\n\
         # A model reads all but keys and times, unless `learn` says otherwise.\nfields:"
            .to_owned(),
    );
    lines.extend(fields(design).into_iter().map(|at| field(design, at)));
    let groups = windows_by_key(design);
    if !groups.is_empty() {
        lines.push(
            "\n# What each key did before. Rules read windows.NAME, and a model reads NAME.\n\
             # A window with a delay ends earlier, so it counts only decisions whose label is known.\n\
             windows:"
                .to_owned(),
        );
    }
    for (key, group) in groups {
        lines.push(format!("  # By {key}"));
        for (candidate, window) in group {
            let mut keys = design.written(window);
            if !candidate.is_input {
                keys["learn"] = false.into();
            }
            keys["description"] = json!(candidate.description);
            let text = inline(&keys);
            // A length needs no quotes.
            let text = ["over", "delay"]
                .iter()
                .filter_map(|key| keys[key].as_str())
                .fold(text, |text, length| text.replace(&format!("\"{length}\""), length));
            lines.push(format!("  {}: {text}", scalar(&candidate.name)));
        }
    }
    let mut head = Some(
        "\n# Rules read features.NAME. A description is the text of a principal reason.\nfeatures:",
    );
    for feature in design.kept() {
        if let Formula::Feature(text) = &feature.formula {
            lines.extend(head.take().map(str::to_owned));
            lines.push(format!(
                "  {}:\n    value: {text}\n    description: {}",
                scalar(&feature.name),
                feature.description
            ));
        }
    }
    lines.push(
        "\n# `verdict train` adds the model as the stage `risk`, with levels as its probabilities."
            .to_owned(),
    );
    lines
}

/// Returns the entries of the label.
pub(super) fn meanings(metrics: &Metrics) -> Vec<Json> {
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
    [positive, negative].concat()
}

fn label(design: &Design, metrics: &Metrics) -> Vec<String> {
    let head = format!(
        "label: fraud\n\
         # After this time a decision without an outcome counts as good. Keep the flow's delays equal to it.\n\
         mature_after: {}\n\
         # The metrics of outcomes, and what they mean. An earlier entry outranks a later one.\n\
         outcomes:",
        design.mature_after
    );
    let rules = meanings(metrics).into_iter().map(|rule| format!("  - {}", inline(&rule)));
    std::iter::once(head).chain(rules).collect()
}

fn rules(name: &str, design: &Design) -> Vec<String> {
    let example = design.example.map(|at| &design.candidates[at]);
    let (id, when, tests) = match (example, design.money) {
        (Some(example), Some(money)) => {
            let (ratio, amount) = (&example.name, &design.fields[money].name);
            let mean = &design.candidates[example.windows[0]].name;
            let test = |given: u32| {
                format!("given: {{ {}: {given} }}, windows: {{ {mean}: 20 }}", scalar(amount))
            };
            ("unusual_amount", format!("features.{ratio} > 10.0"), vec![test(250), test(30)])
        }
        (Some(example), None) => {
            let pace = &example.name;
            let test = |count: u32| format!("windows: {{ {pace}: {count} }}");
            ("many_tries", format!("windows.{pace} >= 20"), vec![test(20), test(2)])
        }
        _ => {
            let field = &design.fields[design.unit.unwrap_or(0)].name;
            ("incomplete", format!("'!has({field})'"), vec!["given: {}".to_owned()])
        }
    };
    let (name, reason) = (scalar(name), id.to_uppercase());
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
