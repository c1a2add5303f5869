//! Checks of training data that need all rows or the split. The reader checks single cells.
//!
//! Data that cannot give a model is an error. Data that gives a misleading one is a warning, because
//! only its owner can tell a leak from a strong column. Warnings quote no input cells.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::model::{ColumnKind, ModelRow, ModelValue};
use verdict_engines::{Dataset, NeuralError};
use verdict_stats::random::SeededRandom;

use super::{Network, Split, TrainOptions};
use crate::split::row_hash;

/// Maximum number of names in a warning.
const NAMED_MAX: usize = 10;
/// A column leaks if it alone divides the errors of the most frequent label by this number.
const LEAK_FACTOR: usize = 20;
/// Minimum number of those errors for a warning.
const LEAK_ERRORS_MIN: usize = 10;
/// Maximum number of rows in the search for leaks.
const LEAK_ROWS_MAX: usize = 40_000;

/// Returns warnings about training data, as sentences without a full stop: rare labels, constant
/// and leaking columns, and copies of rows.
///
/// # Errors
/// [`NeuralError::Training`] if the options do not fit the data, the rows cannot be split, or
/// fewer than two labels can be learnt.
pub fn check_data(dataset: &Dataset, options: &TrainOptions) -> Result<Vec<String>, NeuralError> {
    check_rows(dataset, options, true)
}

/// Does what [`check_data`] does, for past decisions. Two with equal inputs are no copies.
///
/// # Errors
/// Those of [`check_data`].
pub fn check_decisions(
    dataset: &Dataset,
    options: &TrainOptions,
) -> Result<Vec<String>, NeuralError> {
    check_rows(dataset, options, false)
}

fn check_rows(
    dataset: &Dataset,
    options: &TrainOptions,
    may_have_copies: bool,
) -> Result<Vec<String>, NeuralError> {
    let network = super::chosen_network(dataset, options);
    super::check(dataset, network, options)?;
    if options.head.titles.is_some() {
        return Ok(Vec::new());
    }
    let mut notes = Vec::from_iter(find_constant_columns(dataset));
    if options.head.from_titles {
        notes.push(
            "titles cannot show the accuracy: measure it on real texts with `verdict eval`".into(),
        );
    } else if network != Network::IsolationForest {
        notes.extend(check_rare_labels(dataset)?);
        let split = Split::new(dataset, options)?;
        notes.extend(check_split_labels(dataset, &split)?);
        notes.extend(find_leaks(dataset).iter().map(describe_leak));
        if may_have_copies {
            notes.extend(find_copies(dataset, &split));
        }
    }
    Ok(notes)
}

fn list(names: &[&String]) -> String {
    let shown: Vec<String> = names.iter().take(NAMED_MAX).map(|name| format!("`{name}`")).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

fn find_constant_columns(dataset: &Dataset) -> Option<String> {
    let first = dataset.rows.first()?;
    let columns = dataset.columns.iter().enumerate();
    let constant = columns.filter(|(at, _)| dataset.rows.iter().all(|row| row[*at] == first[*at]));
    let names: Vec<&String> = constant.map(|(_, column)| &column.name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "constant columns have one value in all rows and add nothing: {}. Leave them out with \
             --features",
            list(&names)
        )
    })
}

fn count_labels(dataset: &Dataset, rows: impl IntoIterator<Item = usize>) -> BTreeMap<u32, usize> {
    let mut counts = BTreeMap::new();
    for row in rows {
        *counts.entry(dataset.labels[row]).or_default() += 1;
    }
    counts
}

fn check_rare_labels(dataset: &Dataset) -> Result<Option<String>, NeuralError> {
    let counts = count_labels(dataset, 0..dataset.rows.len());
    let single = counts.iter().filter(|(_, rows)| **rows == 1);
    let names: Vec<&String> = single.map(|(at, _)| &dataset.label_names[*at as usize]).collect();
    let note = format!(
        "a label with only one row cannot be both learnt and validated: {}. Add rows, merge \
         labels, or check --label",
        list(&names)
    );
    if counts.len() - names.len() < 2 {
        return Err(NeuralError::training(note));
    }
    Ok((!names.is_empty()).then_some(note))
}

fn check_split_labels(dataset: &Dataset, split: &Split) -> Result<Vec<String>, NeuralError> {
    let learnt = count_labels(dataset, split.train.iter().copied());
    let validated = count_labels(dataset, split.validation.iter().copied());
    if learnt.len() < 2 {
        return Err(NeuralError::training(
            "all rows outside the validation part have one label: add rows of the other labels, \
             or change --time or --seed",
        ));
    }
    let mut notes = Vec::new();
    if validated.len() < 2 {
        notes.push(
            "all validation rows have one label, so metrics and calibration mean little: add \
             rows, or raise --validation-share"
                .to_owned(),
        );
    }
    let unseen = validated.iter().filter(|(label, rows)| **rows > 1 && !learnt.contains_key(label));
    let names: Vec<&String> = unseen.map(|(at, _)| &dataset.label_names[*at as usize]).collect();
    if !names.is_empty() {
        notes.push(format!(
            "labels that occur only in the validation part count as wrong there: {}",
            list(&names)
        ));
    }
    Ok(notes)
}

/// A cell as a key. Numbers keep their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CellKey<'a> {
    Number(i64),
    Text(&'a str),
    Missing,
}

impl<'a> CellKey<'a> {
    fn new(cell: &'a ModelValue) -> Self {
        match cell {
            ModelValue::Number(number) => {
                let size = number.abs().to_bits() as i64;
                Self::Number(if *number < 0.0 { -size } else { size })
            }
            ModelValue::Text(text) => Self::Text(text),
            ModelValue::Missing => Self::Missing,
        }
    }
}

/// A column that predicts the label alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leak {
    /// The name of the column.
    pub column: String,
    /// The number of tested rows that it predicts.
    pub right: usize,
    /// The number of tested rows.
    pub tested: usize,
}

fn describe_leak(Leak { column, right, tested }: &Leak) -> String {
    format!(
        "column `{column}` may leak the label: it alone predicts {right} of {tested} tested rows. \
         If its value is not known at the time of a decision, leave it out with --features"
    )
}

/// Returns the numbers and categories that alone make 20 times fewer errors than the most frequent
/// label. Each row needs a label, and a cell for each column.
///
/// It learns a table from value to label on half of the rows, and tests it on the other half. On
/// the same rows any id would look like a leak.
#[must_use]
pub fn find_leaks(dataset: &Dataset) -> Vec<Leak> {
    let rows = SeededRandom::new(0, 0).sample(dataset.rows.len(), LEAK_ROWS_MAX);
    let (learnt, tested) = rows.split_at(rows.len() / 2);
    let majority = |rows: &[usize]| {
        let counts = count_labels(dataset, rows.iter().copied()).into_iter();
        counts.max_by_key(|(_, rows)| *rows).map_or(0, |(label, _)| label)
    };
    let usual = majority(learnt);
    let baseline = tested.iter().filter(|row| dataset.labels[**row] != usual).count();
    let mut leaks = Vec::new();
    for (index, column) in dataset.columns.iter().enumerate() {
        if column.kind == ColumnKind::Text || baseline < LEAK_ERRORS_MIN {
            continue;
        }
        let mut groups = BTreeMap::<CellKey<'_>, Vec<usize>>::new();
        for row in learnt {
            groups.entry(CellKey::new(&dataset.rows[*row][index])).or_default().push(*row);
        }
        let table: BTreeMap<_, _> =
            groups.into_iter().map(|(key, rows)| (key, majority(&rows))).collect();
        let predict = |row: usize| match CellKey::new(&dataset.rows[row][index]) {
            key @ CellKey::Number(_) => find_nearest(&table, &key),
            key => table.get(&key).copied(),
        };
        let is_wrong = |row: &&usize| predict(**row).unwrap_or(usual) != dataset.labels[**row];
        let errors = tested.iter().filter(is_wrong).count();
        if errors * LEAK_FACTOR <= baseline {
            let (column, tested) = (column.name.clone(), tested.len());
            leaks.push(Leak { column, right: tested - errors, tested });
        }
    }
    leaks
}

/// Returns the label of the nearer one of a number's two neighbours in a table.
fn find_nearest<'a>(table: &BTreeMap<CellKey<'a>, u32>, key: &CellKey<'a>) -> Option<u32> {
    let neighbours = table.range(..key).next_back().into_iter().chain(table.range(key..).next());
    let distances = neighbours.filter_map(|(other, label)| match (key, other) {
        (CellKey::Number(own), CellKey::Number(other)) => Some((own.abs_diff(*other), *label)),
        _ => None,
    });
    distances.min().map(|(_, label)| label)
}

/// Pairs of a row and the first row that it repeats.
type Copies = Vec<(usize, usize)>;

fn describe_copies(dataset: &Dataset, copies: &Copies) -> Option<String> {
    let (copy, first) = copies.first()?;
    let (copy, first) = (dataset.line(*copy), dataset.line(*first));
    Some(format!("{} (line {copy} repeats line {first})", copies.len()))
}

fn find_copies(dataset: &Dataset, split: &Split) -> Vec<String> {
    let find = |hash: &dyn Fn(&ModelRow) -> Option<u64>| -> Copies {
        let mut firsts = BTreeMap::new();
        let rows = split.train.iter().chain(&split.validation);
        let pairs = rows.filter_map(|&row| {
            Some((row, *firsts.entry(hash(&dataset.rows[row])?).or_insert(row)))
        });
        pairs.filter(|(row, first)| row != first).collect()
    };
    let validation: BTreeSet<&usize> = split.validation.iter().collect();
    let crosses =
        |(row, first): &(usize, usize)| validation.contains(row) != validation.contains(first);
    let copies = find(&|row| Some(row_hash(row, 0)));
    let across: Copies = copies.iter().copied().filter(crosses).collect();
    let mut notes = Vec::new();
    if let Some(found) = describe_copies(dataset, &across) {
        notes.push(format!(
            "validation rows that are duplicates of training rows: {found}. They make the metrics \
             too good, unless new records repeat as often: remove them"
        ));
    } else if let Some(found) = describe_copies(dataset, &copies) {
        notes.push(format!(
            "duplicate rows: {found}. Each stays on the side of the split where its first copy is"
        ));
    }
    let differs = |(row, first): &(usize, usize)| dataset.labels[*row] != dataset.labels[*first];
    if let Some(found) = describe_copies(dataset, &copies.into_iter().filter(differs).collect()) {
        notes.push(format!("duplicate rows with different labels: {found}. Check their labels"));
    }
    // Another column, such as an id, separates the copies of a text.
    let texts =
        dataset.columns.iter().enumerate().filter(|(_, column)| column.kind == ColumnKind::Text);
    for (index, column) in texts.filter(|_| across.is_empty() && dataset.columns.len() > 1) {
        let mut copies = find(&|row| {
            let is_given = matches!(&row[index], ModelValue::Text(text) if !text.trim().is_empty());
            is_given.then(|| row_hash(&vec![row[index].clone()], 0))
        });
        copies.retain(crosses);
        notes.extend(describe_copies(dataset, &copies).map(|found| {
            format!(
                "validation rows whose `{}` is a duplicate from a training row: {found}. The \
                 metrics may be too good for new texts",
                column.name
            )
        }));
    }
    notes
}
