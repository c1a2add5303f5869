//! Assignment of a table's columns to the inputs of a graph.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_engines::engine::onnx::{COLUMNS_MAX, InputForm, TableLayout, row_width};
use verdict_engines::onnx::{
    ASCII_WORDS, ElementType, GraphFile, GraphInput, Result, UNICODE_WORDS, ensure,
    missing_category,
};

use crate::import::{ColumnMapping, ImportOptions, ImportTask};

/// Columns of each input.
type Assignment = BTreeMap<String, Vec<String>>;

/// Returns the model's columns and their conversion.
pub fn bind(
    file: &GraphFile<'_>,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<(Vec<ModelColumn>, InputForm)> {
    let is_pair = options.task == Some(ImportTask::Pair);
    ensure!(!is_pair, "--task pair needs an encoder, and this graph has no input `input_ids`");
    let widths = file.inputs.iter().map(|input| row_width(input).unwrap_or(1));
    let total = widths.fold(0, usize::saturating_add);
    ensure!(
        (1..=COLUMNS_MAX).contains(&total),
        "the inputs take {total} values of a row; 1 to {COLUMNS_MAX} are possible"
    );
    let ColumnMapping { columns, inputs, categories } = &options.columns;
    let inputs = match columns.is_empty() {
        true => assign_named(&file.inputs, inputs, notes)?,
        false => match match_names(&file.inputs, columns, notes) {
            Some(assignment) => assignment,
            None => assign_in_order(&file.inputs, columns, total)?,
        },
    };
    let mut columns: Vec<ModelColumn> = Vec::new();
    let texts = tokenized_values(file);
    for input in &file.inputs {
        for name in inputs.get(&input.name).into_iter().flatten() {
            let kind = match (input.kind == ElementType::Text, categories.contains_key(name)) {
                (true, true) => {
                    return Err(format!("it reads `{name}` as a string: remove its `categories`"));
                }
                (true, false) if texts.contains(&input.name.as_str()) => ColumnKind::Text,
                (true, false) | (false, true) => ColumnKind::Category,
                (false, false) => ColumnKind::Number,
            };
            if !columns.iter().any(|column| column.name == *name) {
                columns.push(ModelColumn { name: name.clone(), kind });
            }
        }
    }
    let missing = find_missing_categories(file);
    notes.extend(missing.iter().map(|name| {
        format!("a missing category counts as `{name}` in the columns that learnt this category")
    }));
    notes.extend(note_unreachable_word(file));
    let learnt_missing = !missing.is_empty();
    let layout = TableLayout { inputs, categories: categories.clone(), learnt_missing };
    Ok((columns, InputForm::Table(layout)))
}

/// Returns the names under which the encoders of a graph learnt missing strings.
pub fn find_missing_categories<'a>(file: &GraphFile<'a>) -> BTreeSet<&'a str> {
    file.nodes.iter().filter_map(missing_category).map(|(_, name)| name).collect()
}

/// Returns a note if the vocabulary has a word that the tokenizer cannot find.
fn note_unreachable_word(file: &GraphFile<'_>) -> Option<String> {
    file.nodes.iter().find(|node| node.text("tokenexp") == Some(ASCII_WORDS))?;
    let mut words = file.nodes.iter().flat_map(|node| node.texts("pool_strings"));
    let word = words.find(|word| !word.is_ascii())?;
    Some(format!(
        "the graph reads only ASCII, so unlike scikit-learn it never finds words such as \
         `{word:.40}`: export it with the option `tokenexp` set to `{UNICODE_WORDS}`"
    ))
}

/// Returns the values that reach a tokenizer.
fn tokenized_values<'a>(file: &GraphFile<'a>) -> std::collections::HashSet<&'a str> {
    let mut values = std::collections::HashSet::new();
    for node in file.nodes.iter().rev() {
        if node.operator == "Tokenizer" || node.outputs.iter().any(|name| values.contains(name)) {
            values.extend(node.inputs.iter().copied());
        }
    }
    values
}

/// Completes the user's assignment with columns that have the names of their inputs.
fn assign_named(
    inputs: &[GraphInput],
    given: &Assignment,
    notes: &mut Vec<String>,
) -> Result<Assignment> {
    let names: Vec<&str> = inputs.iter().map(|input| input.name.as_str()).collect();
    for name in given.keys() {
        let is_known = names.contains(&name.as_str());
        ensure!(is_known, "--columns names the input `{name}`; the graph has {}", names.join(", "));
    }
    let mut assignment = given.clone();
    for input in inputs.iter().filter(|input| !given.contains_key(&input.name)) {
        let name = &input.name;
        let columns = match row_width(input) {
            Some(1) => vec![name.clone()],
            Some(width) if name.len() <= 256 => {
                notes.push(format!(
                    "the input `{name}` has no column names, so they are {name}_0 to {name}_{}: name \
                     them with --columns",
                    width - 1
                ));
                (0..width).map(|index| format!("{name}_{index}")).collect()
            }
            _ => return Err(format!("name the columns of the input `{name}` with --columns")),
        };
        assignment.insert(name.clone(), columns);
    }
    Ok(assignment)
}

/// Assigns by name, if every input is one column and has a column's name. skl2onnx replaces
/// punctuation in names.
fn match_names(
    inputs: &[GraphInput],
    columns: &[String],
    notes: &mut Vec<String>,
) -> Option<Assignment> {
    let simplify = |name: &String| name.replace(|letter: char| !letter.is_alphanumeric(), "_");
    let mut unused: BTreeMap<String, &str> =
        columns.iter().map(|it| (simplify(it), &**it)).collect();
    if unused.len() < columns.len() {
        return None;
    }
    let assign = |input: &GraphInput| {
        let column =
            unused.remove(&simplify(&input.name)).filter(|_| row_width(input) == Some(1))?;
        Some((input.name.clone(), vec![column.to_owned()]))
    };
    let assignment = inputs.iter().map(assign).collect::<Option<_>>()?;
    if !unused.is_empty() {
        let unused: Vec<&str> = unused.into_values().collect();
        notes.push(format!("the graph has no input for the columns {}", unused.join(", ")));
    }
    Some(assignment)
}

/// `total` is the width of all inputs, where a free one counts as 1.
fn assign_in_order(inputs: &[GraphInput], columns: &[String], total: usize) -> Result<Assignment> {
    let free = inputs.iter().filter(|input| row_width(input).is_none()).count();
    ensure!(free < 2, "several inputs have a free width: name their columns under `inputs`");
    let count = columns.len();
    ensure!(
        count == total || (free == 1 && count > total),
        "the graph takes {total} columns, but {count} are named: list them in --columns in the \
         order of the training data, without the label"
    );
    let mut rest = columns.iter().cloned();
    let assign = |input: &GraphInput| {
        let width = row_width(input).unwrap_or(count - total + 1);
        (input.name.clone(), rest.by_ref().take(width).collect())
    };
    Ok(inputs.iter().map(assign).collect())
}
