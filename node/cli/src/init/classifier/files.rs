//! The texts of a classifier's catalogue.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_config::catalogue::schema_line;
use verdict_config::schema::CHARS_MAX;

use super::Classifier;
use super::columns::Column;
use super::examples::Example;
use crate::Failure;
use crate::yaml::{inline, scalar};

/// The word of the example rule, if the table has no word that decides a class.
const PLACEHOLDER: &str = "yourword";

/// Returns the files by their paths.
pub(super) fn write(
    classifier: &Classifier,
    accuracy_min: f64,
) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    let Classifier { name, columns, examples, .. } = classifier;
    let keyword = examples.find_keyword();
    let (word, class) = keyword.unwrap_or_else(|| (PLACEHOLDER.to_owned(), examples.any_class()));

    let texts = [
        (format!("flows/{name}.yaml"), schema_line("flow") + &flow(classifier)),
        (format!("rules/{name}.yaml"), schema_line("rule_set") + &rules(classifier, &word, class)),
        (format!("lists/{name}_words.csv"), format!("value\n{word}\n")),
        (format!("flags/{name}.flagd.json"), format!("{:#}\n", flags(name))),
        (format!("queues/{name}.yaml"), schema_line("queue") + &queue(name)),
        (format!("labels/{name}.yaml"), schema_line("label") + &label(name)),
        (
            format!("suites/{name}-model.yaml"),
            schema_line("suite") + &suite(classifier, accuracy_min),
        ),
        (format!("learning/{name}.yaml"), schema_line("learning") + &learning(classifier)),
    ];
    let mut files: BTreeMap<String, Vec<u8>> =
        texts.into_iter().map(|(path, text)| (path, text.into_bytes())).collect();

    let header = columns.header();
    files.insert(format!("tables/{name}_test.csv"), to_csv(&header, &examples.test)?);
    files.insert(
        format!("tables/{name}_training.csv"),
        to_csv(&header, &examples.sample_training())?,
    );
    Ok(files)
}

pub(super) fn to_csv(header: &[String], rows: &[Example]) -> Result<Vec<u8>, Failure> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for row in std::iter::once(header).chain(rows.iter().map(Vec::as_slice)) {
        writer.write_record(row).map_err(anyhow::Error::from)?;
    }
    writer.into_inner().map_err(|error| Failure::new(error.to_string()))
}

fn field(column: &Column, mut keys: Json) -> String {
    if column.name != column.field {
        keys["column"] = json!(column.name);
    }
    format!("  {}: {}\n", scalar(&column.field), inline(&keys))
}

fn fields(Classifier { columns, examples, .. }: &Classifier) -> String {
    let mut lines = String::new();
    for (cell, column) in columns.texts.iter().enumerate() {
        let mut keys = json!({ "type": "string" });
        if cell == 0 {
            keys["need"] = json!("expected");
        }

        let rows = examples.training.iter().chain(&examples.test);
        let longest = rows.map(|row| row[cell].chars().count()).max().unwrap_or(0);
        if longest > CHARS_MAX as usize {
            keys["max_chars"] = json!(longest.next_power_of_two());
        }
        lines += &field(column, keys);
    }

    if let Some(unit) = &columns.unit {
        lines += &field(unit, json!({ "type": "symbol" }));
    } else if columns.texts.iter().all(|text| text.field != columns.unit_field) {
        lines += &format!("  {}: {{ type: symbol }}\n", scalar(&columns.unit_field));
    }
    lines
}

fn flow(classifier: &Classifier) -> String {
    format!(
        "\
flow: {name}
unit: {unit} # whom a decision is about
label: {name}
review: {{ queue: {name} }}

# Without an expected field, a request goes to review.
fields:
{fields}
classify:
  scheme: {name}
  rules: [{name}]
  accept_from: 0.9 # a rule with this confidence decides without the model
  model: {{ flag: {flag} }}
  min_confidence: 0.7 # an answer with less goes to review

switches:
  classify_model: {switch} # off leaves only the rules
",
        name = scalar(&classifier.name),
        unit = scalar(&classifier.columns.unit_field),
        fields = fields(classifier),
        flag = scalar(&format!("{}-model", classifier.name)),
        switch = scalar(&format!("{}-model-on", classifier.name)),
    )
}

fn rules(classifier: &Classifier, word: &str, class: &str) -> String {
    let text = classifier.columns.texts.first().map_or("", |text| text.field.as_str());
    format!(
        "\
rule_set: {name}
flow: {name}
rules:
  # An example. The model never sees what a rule decides, so list only words that leave no doubt.
  - id: example
    when: keywords(\"{list}_words\", {text})
    then: {{ label: {class}, confidence: 0.95 }}
    tests:
      - {{ given: {{ {key}: {word} }}, expect: {{ hit: true, label: {class} }} }}
      - {{ given: {{ {key}: \"-\" }}, expect: {{ hit: false }} }}
",
        name = scalar(&classifier.name),
        list = classifier.name,
        class = scalar(class),
        key = scalar(text),
        word = scalar(word),
    )
}

fn flags(name: &str) -> Json {
    json!({ "flags": {
        format!("{name}-model"): {
            "state": "ENABLED", "variants": { "model": name, "none": "none" }, "defaultVariant": "model",
            "metadata": { "description": "The model that classifies. With `none`, only the rules do." },
        },
        format!("{name}-model-on"): {
            "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "on",
            "metadata": { "description": "The emergency switch of the model." },
        },
    }})
}

fn queue(name: &str) -> String {
    format!(
        "\
queue: {name}
order: age
due: 3d
# A reviewer gives the right class: verdict cases resolve CASE classified --code CLASS
reasons: {{ classified: negative, unclear: unknown }}
",
        name = scalar(name)
    )
}

fn label(name: &str) -> String {
    format!(
        "\
label: {name}
# The class comes from a reviewer, or is the value of this outcome from your application.
outcomes: [{{ outcome: true_class, means: positive }}]
mature_after: 0s
silence: unknown # a decision that nobody corrects need not be right
",
        name = scalar(name)
    )
}

fn suite(Classifier { name, columns, examples, .. }: &Classifier, accuracy_min: f64) -> String {
    format!(
        "\
# Each new default model of the flag of this name must pass this test. No job learns its rows.
data: {table}
label: {label}
quality: {{ rows_min: {rows}, accuracy_min: {accuracy_min} }}
",
        table = scalar(&format!("{name}_test")),
        label = scalar(&columns.label.field),
        // The suite still runs after erasures have removed rows.
        rows = examples.test.len().div_ceil(2),
    )
}

fn learning(Classifier { name, columns, .. }: &Classifier) -> String {
    let first_set = json!({ "table": format!("{name}_training"), "label": columns.label.field });
    format!(
        "\
# Nodes retrain the model when enough labels have arrived, and roll out each version that passes its gates.
learning: {name}
flow: {name}
data: {data} # the first training set
",
        name = scalar(name),
        data = inline(&json!({ "files": [first_set] })),
    )
}
