//! Tests of the demo catalogue: its rules compile, their own tests pass, and a test hits every
//! rule.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use verdict_config::catalogue::{CatalogueText, read_files};
use verdict_config::definition::{
    FlowDefinition, ListDefinition, RuleSetDefinition, TableDefinition,
};
use verdict_config::kinds::ObjectValue;
use verdict_config::{ObjectKind, Schema};
use verdict_rules::{DerivedFacts, Environment, FindingKind, RuleLimits, compile};

#[derive(Default)]
struct Demo {
    text: CatalogueText,
    flows: BTreeMap<String, FlowDefinition>,
    rule_sets: BTreeMap<String, RuleSetDefinition>,
    lists: BTreeMap<String, Arc<ListDefinition>>,
    tables: BTreeMap<String, Arc<TableDefinition>>,
    flags: BTreeSet<String>,
}

fn files(folder: &Path, root: &Path, files: &mut BTreeMap<String, Vec<u8>>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path: PathBuf = entry.unwrap().path();
        if path.ends_with("models") {
            continue;
        }
        if path.is_dir() {
            self::files(&path, root, files);
        } else {
            let name = path.strip_prefix(root).unwrap().to_string_lossy().replace('\\', "/");
            files.insert(name, std::fs::read(&path).unwrap());
        }
    }
}

fn demo() -> Demo {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo"));
    let mut texts = BTreeMap::new();
    files(root, root, &mut texts);
    let text = read_files(&texts).unwrap_or_else(|faults| {
        panic!("{}", faults.iter().map(|fault| format!("{fault}\n")).collect::<String>())
    });
    let mut demo = Demo::default();
    for (id, object) in &text.objects {
        let name = id.name.as_str().to_owned();
        match id.parse(&object.body) {
            Ok(ObjectValue::List(list)) => {
                demo.lists.insert(name, Arc::from(list));
            }
            Ok(ObjectValue::Table(table)) => {
                demo.tables.insert(name, Arc::from(table));
            }
            Ok(ObjectValue::RuleSet(set)) => {
                demo.rule_sets.insert(name, *set);
            }
            Ok(ObjectValue::Flow(flow)) => {
                demo.flows.insert(name, *flow);
            }
            Ok(_) if id.kind == ObjectKind::Flag => {
                demo.flags.insert(name);
            }
            Ok(_) => {}
            Err(faults) => panic!("{id}: {faults:?}"),
        }
    }
    demo.text = text;
    demo
}

#[test]
fn every_rule_compiles_and_passes_its_tests() {
    let demo = demo();
    let mut problems = String::new();
    let (mut rules, mut categories, mut severities) = (0, BTreeSet::new(), BTreeSet::new());
    for (name, definition) in &demo.rule_sets {
        let flow = &demo.flows[&definition.flow];
        let environment = Environment {
            money: None,
            windows: &[],
            schema: &Schema::new(&flow.fields),
            derived: &DerivedFacts::of_flow(
                flow.models.keys().map(String::as_str),
                flow.classify.is_some(),
            ),
            lists: &demo.lists,
            tables: &demo.tables,
            limits: RuleLimits::default(),
        };
        let set = match compile(definition, &environment) {
            Ok(set) => set,
            Err(faults) => {
                problems.extend(faults.iter().map(|fault| format!("{name}: {fault}\n")));
                continue;
            }
        };
        let report = set.run_tests(definition);
        problems.extend(report.faults().iter().map(|fault| format!("{name}: {fault}\n")));
        if !report.never_hit.is_empty() {
            problems.push_str(&format!("{name}: no test hits {:?}\n", report.never_hit));
        }
        for finding in set.findings() {
            // A table of risks needs no row for inputs without a risk.
            if finding.kind != FindingKind::TableGap {
                problems.push_str(&format!("{name}: {finding:?}\n"));
            }
        }
        rules += definition.rules.len();
        for rule in &definition.rules {
            categories.extend(rule.category);
            severities.extend(rule.severity);
            if let Some(flag) = &rule.flag
                && !demo.flags.contains(flag)
            {
                problems.push_str(&format!("{name}: there is no flag {flag}\n"));
            }
        }
    }
    assert!(problems.is_empty(), "\n{problems}");
    assert!(rules >= 80, "{rules} rules");
    assert_eq!((categories.len(), severities.len()), (6, 4));
}

#[test]
fn every_list_table_and_rule_set_is_used() {
    let demo = demo();
    let rules: String =
        demo.rule_sets.values().map(|set| serde_json::to_string(set).unwrap()).collect();
    let flows: String =
        demo.flows.values().map(|flow| serde_json::to_string(flow).unwrap()).collect();
    for name in demo.lists.keys() {
        assert!(rules.contains(&format!("\\\"{name}\\\"")), "no rule reads the list {name}");
    }
    for name in demo.tables.keys() {
        let used = rules.contains(&format!("{name}\\\"")) || rules.contains(&format!("\"{name}\""));
        assert!(used || flows.contains(&format!("\"{name}\"")), "nobody reads the table {name}");
    }
    for name in demo.rule_sets.keys() {
        assert!(flows.contains(&format!("\"{name}\"")), "no flow runs the rule set {name}");
    }
}

/// Returns whether a text can stand alone in a letter: it has a capital, several words and no code.
fn is_readable(text: &str) -> bool {
    text.starts_with(char::is_uppercase)
        && text.split(' ').count() >= 3
        && !text.contains(['_', ';', '`', '(', ':'])
}

#[test]
fn every_rule_has_a_sentence_for_the_customer() {
    for (name, set) in &demo().rule_sets {
        for rule in &set.rules {
            let text = rule.description.as_deref().unwrap_or_default();
            let is_one_sentence = text.ends_with('.') && text.matches('.').count() == 1;
            assert!(is_readable(text) && is_one_sentence, "{name}/{}: {text:?}", rule.id);
        }
    }
}

#[test]
fn every_column_of_a_model_that_adds_points_has_a_text_for_the_customer() {
    let demo = demo();
    let models = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo/models"));
    for (flow, model) in [("payment", "payment-risk"), ("message", "message-fraud")] {
        let manifest = std::fs::read(models.join(model).join("model.json")).unwrap();
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        for column in manifest["columns"].as_array().unwrap() {
            let name = column["name"].as_str().unwrap();
            let text = demo.flows[flow].fields[name].description.as_deref().unwrap_or_default();
            assert!(is_readable(text) && text.starts_with("The "), "{flow}.{name}: {text:?}");
        }
    }
}

#[test]
fn every_model_has_a_reference_for_drift() {
    let models = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo/models"));
    let paths = std::fs::read_dir(models).unwrap().map(|entry| entry.unwrap().path());
    for folder in paths.filter(|path| path.is_dir()) {
        let manifest = std::fs::read(folder.join("model.json")).unwrap();
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        assert!(manifest["reference_profile"]["columns"].is_object(), "{}", folder.display());
    }
}
