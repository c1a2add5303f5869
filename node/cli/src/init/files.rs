//! The texts of a new catalogue's files.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use verdict_config::FieldType;
use verdict_config::cell::NumberUnit;
use verdict_config::definition::keep_days_for_label;
use verdict_history_files::Metrics;
use verdict_history_files::design::{Design, Formula};

use super::reading::Found;
use super::report::{fields, is_input, is_key, windows_by_key};
use crate::import::history::FAILURE_OUTCOME;
use crate::yaml::{inline, scalar};

/// Metrics and values that say that a decision was good.
const GOOD_WORDS: &str =
    "false good legit legitimate genuine ok negative not_fraud cleared repaid paid";

/// Metrics that say whether a payment was completed, and their values for a failure.
const STOP_METRICS: [&str; 5] =
    ["three_ds", "3ds", "authentication", "authorization", "authorisation"];
const STOP_WORDS: [&str; 4] = ["failed", "abandoned", "declined", "refused"];
/// Maximum fields with an index and a blocklist.
const PARTIES_MAX: usize = 8;

/// Returns the files by their paths.
pub(super) fn write(found: &Found) -> BTreeMap<String, Vec<u8>> {
    let Found { description, design, metrics, .. } = found;
    let name = &description.flow;
    let files = [
        (format!("flows/{name}.yaml"), "flow", [flow_head(found), flow_values(design)].concat()),
        ("labels/fraud.yaml".to_owned(), "label", label(design, metrics)),
        (
            format!("rules/{name}.yaml"),
            "rule_set",
            [rules(name, design), block_rules(design)].concat(),
        ),
        (format!("queues/{name}.yaml"), "queue", queue(name, design)),
    ];
    let with_schema = |(path, schema, lines): (String, &str, Vec<String>)| {
        let text = verdict_config::catalogue::schema_line(schema) + &lines.join("\n") + "\n";
        (path, text.into_bytes())
    };
    let list = |at: usize| {
        (format!("lists/{}.csv", blocklist(design, at)), b"value,expires,comment\n".to_vec())
    };
    files.into_iter().map(with_schema).chain(parties(design).into_iter().map(list)).collect()
}

/// Returns the fields by which analysts search and block, the unit first.
fn parties(design: &Design) -> Vec<usize> {
    let mut others = fields(design);
    others.retain(|at| Some(*at) != design.unit && design.fields[*at].is_party());
    others.sort_by_key(|at| !design.fields[*at].is_contact());
    design.unit.into_iter().chain(others).take(PARTIES_MAX).collect()
}

/// Each field has its own list, because customer 17 is not terminal 17.
fn blocklist(design: &Design, field: usize) -> String {
    let name = |at: usize| format!("blocked_{:.48}", design.fields[at].name.to_lowercase());
    let is_taken = (0..field).any(|other| name(other) == name(field));
    if is_taken { format!("{}_{field}", name(field)) } else { name(field) }
}

fn queue(name: &str, design: &Design) -> Vec<String> {
    let head = format!("queue: {}\noutcomes: [review] # these open a case\ndue: 1d", scalar(name));
    let lists = design
        .unit
        .map(|unit| format!("lists: [{}] # a reviewer may add the unit", blocklist(design, unit)));
    std::iter::once(head).chain(lists).collect()
}

fn block_rules(design: &Design) -> Vec<String> {
    let rule = |at: usize| {
        let list = blocklist(design, at);
        let field = &design.fields[at].name;
        format!(
            "  - id: {list}\n    when: listed(\"{list}\", {field})\n    then: {{ outcome: block, reason: {} }}\n    \
             tests:\n      - {{ given: {{ {}: not-listed }}, expect: {{ hit: false }} }}",
            list.to_uppercase(),
            scalar(field)
        )
    };
    parties(design).into_iter().map(rule).collect()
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

    let is_party = parties(design).contains(&at);
    let is_text_key = field.field_type == FieldType::Symbol && (is_party || is_key(design, at));
    let optional = [
        (
            "sensitive",
            json!((field.is_personal || field.is_harmless()).then_some(field.is_personal)),
        ),
        ("indexed", json!(is_party.then_some(true))),
        ("empty", json!(is_text_key.then_some("absent"))),
        ("absent", json!(Some(field.absent_texts()).filter(|texts| !texts.is_empty()))),
        ("max_chars", json!(field.max_chars())),
        ("spelling", json!(field.spelling(is_key(design, at)))),
        ("column", json!(field.column())),
        ("description", json!(field.column())),
    ];
    for (key, value) in optional.into_iter().filter(|(_, value)| !value.is_null()) {
        keys[key] = value;
    }

    let remark =
        if field.unit == Some(NumberUnit::Percent) { " # send 0.125 or \"12.5%\"" } else { "" };
    format!("  {}: {}{remark}", scalar(&field.name), inline(&keys))
}

fn flow_head(found: &Found) -> Vec<String> {
    let Found { description, design, columns, .. } = found;
    let name = scalar(&description.flow);
    let mut lines = vec![format!("flow: {name}")];
    lines.extend(description.mode.map(|mode| {
        format!("mode: {} # shadow approves everything, and live enforces", inline(&json!(mode)))
    }));

    let unit = design.unit.map(|unit| scalar(&design.fields[unit].name));
    lines.extend(unit.map(|unit| format!("unit: {unit} # whom a decision is about")));
    lines.push(format!("label: fraud\nrules: [{name}]\nreview: {{ queue: {name} }}"));
    lines.push(format!("record: {}", inline(&record(found))));

    let kept = fields(design);
    let learnt =
        kept.iter().copied().filter(|at| design.fields[*at].is_personal && design.is_learnt(*at));
    let learnt = design.names(&learnt.collect::<Vec<_>>());
    if !learnt.is_empty() {
        lines.push(format!(
            "training: {} # inputs of the model read these",
            inline(&json!({ "sensitive": learnt }))
        ));
    }

    let read: Vec<&str> = kept
        .iter()
        .map(|at| &design.fields[*at])
        .map(|field| field.column().unwrap_or(&field.name))
        .collect();
    let ignored: Vec<&String> =
        columns.iter().filter(|name| !read.contains(&name.as_str())).collect();
    if !columns.is_empty() {
        lines.push(format!(
            "\n# A request may be a row of the file as it is. The flow drops these columns.\n\
             raw_rows: {}",
            inline(&json!({ "ignore": ignored }))
        ));
    }
    lines
}

fn record(Found { description, design, .. }: &Found) -> Json {
    let open_name = |field: usize| {
        Some(&design.fields[field]).filter(|field| !field.is_personal).map(|field| &field.name)
    };
    let mut record = json!({ "keep_days": keep_days_for_label(design.mature_after) });

    if let Some(amount) = design.money.and_then(open_name) {
        record["amount"] = json!(amount);
    }
    if let Some(currency) = design.currency.map_or(description.currency.as_ref(), open_name) {
        record["currency"] = json!(currency);
    }
    record
}

fn flow_values(design: &Design) -> Vec<String> {
    let mut lines = vec![
        "\n# What a request has. `sensitive: true` encrypts a field in the records.\n\
         # An erasure removes every text that does not say `sensitive: false`.\n\
         # A model reads all but keys and times, unless `learn` says otherwise.\nfields:"
            .to_owned(),
    ];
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
            lines.extend(feature.is_domain().then(|| "    sensitive: false".to_owned()));
        }
    }
    lines.push(
        "\n# `verdict train` adds the model as the stage `risk`, with levels as its probabilities."
            .to_owned(),
    );
    lines
}

/// Returns the outcomes that say that a payment failed. An application can always report `three_ds`.
pub(super) fn stops(metrics: &Metrics) -> Json {
    let stop = |metric: &str| {
        let seen = metrics.get(metric).into_iter().flatten().map(String::as_str);
        let failures =
            seen.filter(|value| STOP_WORDS.iter().any(|word| word.eq_ignore_ascii_case(value)));
        json!({ "outcome": metric, "values": failures.chain([STOP_WORDS[0]]).collect::<BTreeSet<_>>() })
    };
    STOP_METRICS
        .into_iter()
        .filter(|metric| *metric == STOP_METRICS[0] || metrics.contains_key(*metric))
        .map(stop)
        .chain([json!({ "outcome": FAILURE_OUTCOME })])
        .collect()
}

/// Returns the entries of the label.
pub(super) fn meanings(metrics: &Metrics) -> Vec<Json> {
    let is_good = |text: &str| GOOD_WORDS.split(' ').any(|word| word.eq_ignore_ascii_case(text));
    let (mut positive, mut negative) = (Vec::new(), Vec::new());
    for (metric, values) in metrics.iter().filter(|(metric, _)| {
        !STOP_METRICS.contains(&metric.as_str()) && *metric != FAILURE_OUTCOME
    }) {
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
    let stops = format!(
        "# These say that a payment failed after its decision.\nstops: {}",
        inline(&stops(metrics))
    );
    std::iter::once(head).chain(rules).chain([stops]).collect()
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
         - id: {id}\n    \
         # An example. `verdict backtest` shows what it catches, and what it costs.\n    \
         when: {when}\n    then: {{ outcome: review, reason: {reason} }}\n    tests:"
    );
    let tests = tests
        .iter()
        .zip([true, false])
        .map(|(test, hit)| format!("      - {{ {test}, expect: {{ hit: {hit} }} }}"));
    std::iter::once(head).chain(tests).collect()
}
