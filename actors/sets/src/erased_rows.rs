//! The removal of erased units from a classifier's tables: its first training set and its test rows.
//!
//! A node forgets an erasure once the records of that time have expired, but a table stays for years.
//! So it is not enough that a set skips these rows.

use std::collections::BTreeSet;

use verdict_actors::learning::retrains_classifier;
use verdict_actors::suites::wanted_runs;
use verdict_config::ObjectKind;
use verdict_config::definition::{FlowDefinition, SuiteDefinition, TableDefinition};
use verdict_consensus::learning::{champion, read_definitions};
use verdict_consensus::{Catalogue, Change};

/// A table of a classifier, and the column in which it may name units.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnitColumn {
    table: String,
    column: String,
}

/// Returns the change of the first table that has rows of erased units. Blocking.
#[must_use]
pub fn remove_erased_rows(
    catalogue: &Catalogue,
    is_erased: impl Fn(&str) -> bool,
) -> Option<Change> {
    list_unit_columns(catalogue).into_iter().find_map(|UnitColumn { table: name, column }| {
        let object = catalogue.find(ObjectKind::Table, &name)?;
        let mut table: TableDefinition = object.parse().ok()?;
        let position = table.columns.iter().position(|own| *own == column)?;

        let before = table.rows.len();
        table.rows.retain(|row| !row.get(position).is_some_and(|unit| is_erased(unit)));
        if table.rows.len() == before {
            return None;
        }

        let body = serde_json::to_vec(&table).ok()?;
        Some(Change::put(ObjectKind::Table, name, body).expecting(object.revision))
    })
}

fn list_unit_columns(catalogue: &Catalogue) -> BTreeSet<UnitColumn> {
    let mut found = BTreeSet::new();
    for definition in read_definitions(catalogue) {
        let Some((name, model)) = champion(catalogue, &definition.learning) else { continue };
        if !retrains_classifier(catalogue, &definition, &model.manifest) {
            continue;
        }
        let flow = catalogue.find(ObjectKind::Flow, &definition.flow);
        let unit = flow.and_then(|flow| flow.parse::<FlowDefinition>().ok()?.unit);
        let Some(column) = unit else { continue };

        let files = definition.data.files.into_iter().filter(|file| file.label.is_some());
        let tables = files.map(|file| file.table).chain(list_test_tables(catalogue, &name));
        found.extend(tables.map(|table| UnitColumn { table, column: column.clone() }));
    }

    // A changed table would fail the suite that pins it, and so stop every rollout.
    let suites = catalogue.of_kind(ObjectKind::Suite);
    for suite in suites.filter_map(|suite| suite.parse::<SuiteDefinition>().ok()) {
        found.retain(|own| !suite.pins.contains_key(&own.table));
    }
    found
}

fn list_test_tables(catalogue: &Catalogue, model: &str) -> Vec<String> {
    let runs = wanted_runs(catalogue).into_iter().filter(|(run, _)| run.model.name == model);
    runs.filter_map(|(run, _)| run.suite.parse::<SuiteDefinition>().ok()?.data).collect()
}
