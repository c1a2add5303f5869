//! The checks of a set before the training. Their sentences name columns, and never cells.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::definition::{GateResult, LearningGates};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_drift::measures::total_variation;
use verdict_drift::{Accumulator, Profile, Reference, Thresholds, compare};
use verdict_engines::Dataset;
use verdict_training::{Leak, find_leaks, row_hash};

use crate::report::{list, measured, result};
use crate::rows::{Row, Table, thin};
use crate::set::{LeftOut, NEW_CLASS_UNITS_MIN};
use crate::split::{Split, TITLES_TEST_MIN};

/// The largest share of rows whose label the champion does not have.
const UNKNOWN_SHARE_MAX: f64 = 0.05;
/// The fewest training rows that are not replayed.
const NEW_ROWS_MIN: usize = 50;
/// The most rows of a sample in the search for leaks and shifts.
const SAMPLE_MAX: usize = 10_000;
/// The fewest old rows that show a shift.
const OLD_ROWS_MIN: usize = 100;
/// The change of a column's share of missing values that is a shift at any number of rows.
const MISSING_CHANGE_MIN: f64 = 0.25;

/// The default of `gates.labels_min` for a classifier.
const CLASSIFIER_LABELS_MIN: u64 = 80;

/// Returns the limits of a job. A classifier keeps its classes by its titles or its own answers, so it
/// needs fewer labels by default.
#[must_use]
pub fn choose_limits(written: &LearningGates, needs_few: bool) -> LearningGates {
    let defaults = LearningGates::default();
    let mut limits = written.clone();
    if needs_few && limits.labels_min == defaults.labels_min {
        limits.labels_min = CLASSIFIER_LABELS_MIN;
    }
    if needs_few && limits.class_labels_min == defaults.class_labels_min {
        limits.class_labels_min = 0;
    }
    limits
}

/// Runs all checks. Without enough labels it leaves out those that need rows.
pub fn run(table: &Table<'_>, split: &Split<'_>, limits: &LearningGates) -> Vec<GateResult> {
    let known_labels = if table.set.is_for_classifier() {
        describe_new_classes(table)
    } else {
        check_known_labels(table)
    };
    let mut checks = vec![check_labels(table, limits), known_labels];
    if checks[0].passed {
        checks.extend([
            check_classes(table, limits),
            check_split(table, split, limits),
            check_leaks(table, limits),
            check_units(table, split),
            check_duplicates(table, limits),
            describe_label_rates(table),
            describe_shifts(table),
        ]);
    }
    checks
}

fn check_labels(table: &Table<'_>, limits: &LearningGates) -> GateResult {
    let (rows, least) = (table.recent().len() as u64, limits.labels_min);
    let detail = format!("The set has {rows} recent labels; gates.labels_min is {least}.");
    measured(result("labels", rows >= least, detail), rows as f64, Some(least as f64))
}

/// A label is any text of a client, so the sentence does not quote the unknown ones.
fn check_known_labels(table: &Table<'_>) -> GateResult {
    let since = table.old().last().map(|row| row.stored.at);
    let labels: BTreeSet<&String> = table.champion.labels.iter().collect();
    let recent_rows = table.set.rows.iter().filter(|row| Some(row.at) > since);
    let recent = recent_rows.clone().count();
    let unknown = table.set.rows.iter().filter(|row| !labels.contains(&row.label)).count();
    let known = recent_rows.filter(|row| labels.contains(&row.label)).count();
    let share = (recent - known) as f64 / recent.max(1) as f64;
    let detail = match unknown {
        0 => "The champion has every label of the set.".to_owned(),
        _ => format!(
            "{unknown} rows, {} of them recent, have a label other than {} and are left out. A job \
             adds no labels: correct the flow's label, or train a new model.",
            recent - known,
            list(&table.champion.labels)
        ),
    };
    let result = result("known_labels", share <= UNKNOWN_SHARE_MAX, detail);
    measured(result, share, Some(UNKNOWN_SHARE_MAX))
}

/// A class that a classifier cannot learn yet holds up no other one. The set has only those unknown
/// labels that may be quoted.
fn describe_new_classes(table: &Table<'_>) -> GateResult {
    let manifest = &table.set.manifest;
    let known = manifest.query.label.as_ref().map_or(&[][..], |label| &label.classes);
    let unknown = manifest.labels.keys().filter(|class| !known.contains(class));
    let (added, refused): (Vec<&String>, Vec<&String>) =
        unknown.partition(|class| table.champion.labels.contains(class));

    let mut sentences = Vec::new();
    if !added.is_empty() {
        sentences.push(format!("The challenger adds {}, which the champion lacks.", list(added)));
    }
    if !refused.is_empty() {
        sentences.push(format!(
            "The champion lacks {}, and these rows are left out. Write `method: auto`, or train a \
             model with these classes in its titles or levels.",
            list(refused)
        ));
    }
    if let Some(rows) = manifest.left_out.get(LeftOut::WithoutClass.as_str()) {
        sentences.push(format!(
            "{rows} labels name a class that the champion lacks, and are left out. A new class needs \
             {NEW_CLASS_UNITS_MIN} units with one spelling, from codes or from outcomes with a decision_id."
        ));
    }
    if sentences.is_empty() {
        sentences.push("The champion has every label of the set.".to_owned());
    }
    result("known_labels", true, sentences.join(" "))
}

fn check_classes(table: &Table<'_>, limits: &LearningGates) -> GateResult {
    // Among many labels some are always rare, and replay supplies these.
    let (rows, kind) =
        if table.classes() == 2 { (table.recent(), "recent rows") } else { (&*table.rows, "rows") };
    let counts = table.counts(rows).into_iter().zip(&table.champion.labels);
    let (count, label) = counts.min().map_or((0, ""), |(count, label)| (count, label.as_str()));
    let least = limits.class_labels_min;
    let detail = format!(
        "The rarest label, `{label}`, has {count} {kind}; gates.class_labels_min is {least}."
    );
    measured(result("class_labels", count >= least, detail), count as f64, Some(least as f64))
}

fn check_split(table: &Table<'_>, split: &Split<'_>, limits: &LearningGates) -> GateResult {
    if split.learns_answers && (split.calibration.is_empty() || split.train.is_empty()) {
        return result("split", false, "The labels have too few distinct inputs: wait for more.");
    }
    if split.corrects_titles || split.learns_answers {
        let accepts_loss = limits.gain_min.is_some_and(|margin| margin < 0.0);
        let detail =
            format!("The test needs {TITLES_TEST_MIN} labels that the champion has not learnt.");
        return result("split", !split.favours_champion || accepts_loss, detail);
    }

    let new = &split.train[split.replayed..];
    if new.len() < NEW_ROWS_MIN {
        let detail = format!(
            "The training part has {} new rows, and needs {NEW_ROWS_MIN}: wait for more labels.",
            new.len()
        );
        return result("split", false, detail);
    }
    // On rows of one label, the model with the more extreme scores would win every comparison.
    let least = (limits.class_labels_min / 10).max(2);
    let is_mixed =
        |rows: &[Row<'_>]| table.counts(rows).iter().filter(|rows| **rows >= least).count() >= 2;
    let parts =
        [("training", &split.train), ("calibration", &split.calibration), ("test", &split.test)];
    match parts.iter().find(|(_, rows)| !is_mixed(rows)) {
        None => result("split", true, "Each part of the split has at least two labels."),
        Some((part, _)) => {
            let detail = format!(
                "The {part} part needs {least} rows each of two labels: wait for more labels, or \
                 raise data.recent_rows."
            );
            result("split", false, detail)
        }
    }
}

fn find_strong_columns(table: &Table<'_>, rows: &[Row<'_>]) -> Vec<Leak> {
    if rows.is_empty() {
        return Vec::new();
    }

    let labelled = table.labelled(&thin(rows, SAMPLE_MAX));
    find_leaks(&Dataset {
        columns: table.champion.columns.clone(),
        rows: labelled.rows,
        label_names: table.champion.labels.clone(),
        labels: labelled.labels,
        ..Dataset::default()
    })
}

/// A cell that a node recorded with its decision is older than the label, and so cannot leak it. A
/// plain attack often shows in one such column.
fn check_leaks(table: &Table<'_>, limits: &LearningGates) -> GateResult {
    let is_added = |row: &Row<'_>| row.stored.backfilled || row.stored.context.is_imported;
    let recorded: Vec<_> = table.recent().iter().copied().filter(|row| !is_added(row)).collect();

    let mut leaks = find_strong_columns(table, table.recent());
    leaks.retain(|leak| !limits.strong_columns.contains(&leak.column));
    if !leaks.is_empty() {
        let proven = find_strong_columns(table, &recorded);
        leaks.retain(|leak| proven.iter().all(|strong| strong.column != leak.column));
    }

    // A set computes windows and features as of each row.
    leaks.retain(|leak| !table.set.manifest.definitions.contains_key(&leak.column));

    let Some(first) = leaks.first() else {
        return result(
            "leaks",
            true,
            "No column that was added after the decisions predicts the label alone.",
        );
    };
    let detail = format!(
        "Columns that predict the label alone: {} (the first in {} of {} rows). If a decision \
         really has them before the label exists, name them in gates.strong_columns.",
        list(leaks.iter().map(|leak| &leak.column)),
        first.right,
        first.tested
    );
    result("leaks", false, detail)
}

/// Units that return are normal, so they fail only a set that promises one row for each unit. The
/// gate `unseen` stops a challenger that gains only by remembering them.
fn check_units(table: &Table<'_>, split: &Split<'_>) -> GateResult {
    let earlier = split.train.iter().chain(&split.calibration);
    let units: BTreeSet<u128> = earlier.filter_map(|row| row.stored.unit).collect();
    let test_units = split.test.iter().filter_map(|row| row.stored.unit);
    let (shared, rows) = (test_units.filter(|unit| units.contains(unit)).count(), split.test.len());
    let passed = shared == 0 || !table.set.manifest.query.training.one_row_per_unit;
    let detail = format!(
        "{shared} of {rows} test rows have a unit that is also on the other side of the split{}.",
        if passed { "" } else { ", although the flow asks for one row for each unit" }
    );
    measured(result("units", passed, detail), shared as f64 / rows.max(1) as f64, None)
}

fn check_duplicates(table: &Table<'_>, limits: &LearningGates) -> GateResult {
    let decisions: BTreeSet<u128> = table.rows.iter().map(|row| row.stored.decision).collect();
    if decisions.len() < table.rows.len() {
        let repeated = table.rows.len() - decisions.len();
        return result("duplicates", false, format!("{repeated} rows repeat a decision's id."));
    }
    let (mut classes, mut requests) = (BTreeMap::new(), BTreeSet::new());
    let (mut copies, mut conflicts, mut repeats) = (0_usize, 0_usize, 0_usize);
    for row in table.recent() {
        let hash = row_hash(&table.input(row), 0);
        if let Some(class) = classes.insert(hash, row.class) {
            copies += 1;
            conflicts += usize::from(class != row.class);
        }
        repeats += usize::from(row.stored.unit.is_some_and(|unit| !requests.insert((unit, hash))));
    }
    // Equal inputs of different units are normal in a table with few values.
    let share = repeats as f64 / table.recent().len().max(1) as f64;
    let detail = format!(
        "{copies} recent rows repeat the inputs of an earlier one, {conflicts} with another label \
         and {repeats} with the same unit. gates.duplicates_max limits the share of the last."
    );
    let result = result("duplicates", share <= limits.duplicates_max, detail);
    measured(result, share, Some(limits.duplicates_max))
}

/// Rates and shifts never fail: a change is the reason to retrain. `labels.rate_min` and
/// `labels.rate_max` hold a job instead.
fn describe_label_rates(table: &Table<'_>) -> GateResult {
    let (old, recent) = (table.shares(table.old()), table.shares(table.recent()));
    let change = |class: &usize| (old[*class] - recent[*class]).abs();
    let most_changed = (0..table.classes()).max_by(|a, b| change(a).total_cmp(&change(b)));
    let class = table.positive_class().or(most_changed).unwrap_or(0);
    let label = &table.champion.labels[class];
    let mut detail = format!("`{label}` has a share of {:.4} in the recent rows", recent[class]);
    if !table.old().is_empty() {
        let moved = total_variation(&table.counts(table.old()), &table.counts(table.recent()));
        detail += &format!(" and {:.4} in the old ones (total variation {moved:.4})", old[class]);
    }
    measured(result("label_rates", true, detail + "."), recent[class], None)
}

fn describe_shifts(table: &Table<'_>) -> GateResult {
    if table.old().len() < OLD_ROWS_MIN {
        return result("shifts", true, format!("Not measured: it needs {OLD_ROWS_MIN} old rows."));
    }
    let old = table.inputs(&thin(table.old(), SAMPLE_MAX));
    let mut manifest = table.champion.clone();
    manifest.reference_profile = Some(Profile::of_rows(&manifest.columns, &old).to_json());
    let reference = Reference::of_model(&manifest, None);
    let mut window = Accumulator::new(&reference);
    let recent = table.inputs(&thin(table.recent(), SAMPLE_MAX));
    for row in &recent {
        window.observe(&reference, row, None);
    }
    let Ok(drift) = compare(&reference, &window, &Thresholds::default()) else {
        return result("shifts", true, "Not measured: the rows give no valid profile.");
    };
    // Distances compare only the values that are present.
    let missing_share = |rows: &[ModelRow], column: usize| {
        let missing = rows.iter().filter(|row| row[column] == ModelValue::Missing);
        missing.count() as f64 / rows.len().max(1) as f64
    };
    let differs = |(position, name): &(usize, &String)| {
        let change = missing_share(&old, *position) - missing_share(&recent, *position);
        change.abs() > MISSING_CHANGE_MIN
            || drift.features.iter().any(|feature| feature.drifted && feature.name == **name)
            || drift.quality.iter().any(|finding| finding.serious && finding.column == **name)
    };
    let names = manifest.columns.iter().map(|column| &column.name);
    let shifted: Vec<&String> = names.enumerate().filter(differs).map(|(_, name)| name).collect();
    let share = shifted.len() as f64 / manifest.columns.len().max(1) as f64;
    let detail = match list(shifted) {
        names if names.is_empty() => "No column differs between old and recent rows.".to_owned(),
        names => format!("Columns that differ between old and recent rows: {names}."),
    };
    measured(result("shifts", true, detail), share, None)
}
