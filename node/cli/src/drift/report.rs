//! `verdict drift report`: a file against another file, or against the profile of a model.

use std::path::{Path, PathBuf};

use clap::Args;
use verdict_config::cell::guess_role;
use verdict_config::csv::CsvText;
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_drift::files::{CellReader, Comparison, column_findings, match_spellings};
use verdict_drift::{
    Accumulator, DriftReport, FeatureDrift, Reference, ReferenceSource, Severity, Thresholds,
};
use verdict_engines::Model;

use super::scoring::{READER, Scored, label_name, labels};
use super::{has_column, read_table, refused};
use crate::output::{BAD, FAINT, GOOD, Output, WARN, as_text};
use crate::tables::TableArgs;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, data, train};

/// The arguments of `verdict drift report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    /// Table with the expected rows; default: the profile in the folder of --model.
    #[arg(long, value_name = "FILE", required_unless_present = "model")]
    reference: Option<PathBuf>,
    /// Table with the rows to examine.
    #[arg(long, value_name = "FILE")]
    current: PathBuf,
    /// Also write a page with pictures, which opens without a network.
    #[arg(long, value_name = "FILE.html")]
    out: Option<PathBuf>,
    /// Model folder: compare its columns, rank them by importance, and add scores and embeddings.
    #[arg(long, value_name = "DIR")]
    model: Option<PathBuf>,
    /// Column of true labels. With --model the report has the performance.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    /// Columns to read as categories, such as codes of digits.
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "model")]
    category: Vec<String>,
    /// Columns to read as free text.
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "model")]
    text: Vec<String>,
    /// Columns to leave out. Ids and times are left out unless --category names them.
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "model")]
    ignore: Vec<String>,
    /// End with exit status 3 if inputs have drifted or a data quality problem is serious.
    #[arg(long)]
    fail_on_drift: bool,
    #[command(flatten)]
    table: TableArgs,
}

pub fn run(arguments: &ReportArgs, output: &Output) -> CommandResult {
    if let Some(path) = &arguments.out {
        data::check_out_file(path, output.is_json())?;
    }
    let model = arguments.model.as_deref().map(train::open).transpose()?;
    let inputs = model.iter().flat_map(|model| &model.manifest().columns).map(|it| &it.name);
    let named = inputs.chain(&arguments.category).chain(&arguments.text).chain(&arguments.label);
    let required: Vec<&str> = named.map(String::as_str).collect();
    let current = read_table(&arguments.current, &required, &arguments.table, output)?;
    let label = arguments.label.as_deref();
    let mut report = match (&arguments.reference, &model) {
        (Some(path), _) => compare_files(
            arguments,
            [&read_table(path, &required, &arguments.table, output)?, &current],
            model.as_ref(),
            output,
        )?,
        (None, Some(model)) => compare_with_profile(model, &current, label, output)?,
        (None, None) => return Err(refused("give --reference or --model")),
    };
    let unread: Vec<&str> = current.header.iter().filter(|name| !required.contains(name)).collect();
    if model.is_some() && !unread.is_empty() {
        report.notes.push(format!(
            "not compared, because the model does not read them: {}",
            unread.join(", ")
        ));
    }
    if let Some(path) = &arguments.out {
        let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
        let reference = arguments.reference.as_deref().map_or("the model's profile".into(), name);
        let title = format!("Drift of {} against {reference}", name(&arguments.current));
        data::write_bytes(path, verdict_drift::html(&report, &title).as_bytes())?;
    }
    if output.is_json() {
        output.json(&report);
    } else if !arguments.out.as_deref().is_some_and(data::is_stdout) {
        print(&report, output);
    }
    let is_bad = report.severity == Severity::Drift || report.quality.iter().any(|it| it.serious);
    Ok(if arguments.fail_on_drift && is_bad { EXIT_FAULTS } else { EXIT_OK })
}

/// Returns the columns of both files, with the kinds that they have in the reference.
fn shared_columns(
    arguments: &ReportArgs,
    tables: [&CsvText; 2],
    notes: &mut Vec<String>,
) -> Result<Vec<ModelColumn>, Failure> {
    let ReportArgs { category, text, ignore, label, .. } = arguments;
    if let Some(name) = ignore.iter().find(|name| !tables.iter().any(|it| has_column(it, name))) {
        return Err(refused(format!(
            "--ignore: neither file has a column `{name}`: correct the name"
        )));
    }
    let shared =
        tables[0].header.iter().filter(|name| has_column(tables[1], name)).map(str::to_owned);
    let is_compared = |name: &String| {
        let cells = tables[0].cells(tables[0].header.find_column(name).unwrap_or_default());
        let role =
            guess_role(name, cells).filter(|_| !category.contains(name) && !text.contains(name));
        notes.extend(role.map(|role| format!("not compared, because it is {role}: {name}")));
        role.is_none()
    };
    let columns = shared
        .filter(|name| !ignore.contains(name) && Some(name) != label.as_ref())
        .filter(is_compared)
        .map(|name| {
            let kind = if category.contains(&name) {
                ColumnKind::Category
            } else if text.contains(&name) {
                ColumnKind::Text
            } else {
                tables
                    .iter()
                    .find_map(|table| READER.infer(table, &name))
                    .unwrap_or(ColumnKind::Number)
            };
            ModelColumn { name, kind }
        });
    let columns: Vec<ModelColumn> = columns.collect();
    if columns.is_empty() {
        return Err(refused(
            "the files have no column in common to compare: check their first lines",
        ));
    }
    Ok(columns)
}

/// Refuses a number with two readings. It would count as a cell of the wrong type.
fn check_numbers(table: &CsvText, columns: &[ModelColumn]) -> Result<(), Failure> {
    for ModelColumn { name, .. } in columns.iter().filter(|it| it.kind == ColumnKind::Number) {
        let Some(column) = table.header.find_column(name) else { continue };
        let spelling = table.spelling(column);
        let checked =
            table.cells(column).try_for_each(|cell| spelling.plain_number(cell).map(drop));
        checked.map_err(|reason| refused(format!("column `{name}`: {reason}")))?;
    }
    Ok(())
}

fn compare_files(
    arguments: &ReportArgs,
    tables: [&CsvText; 2],
    model: Option<&Model>,
    output: &Output,
) -> Result<DriftReport, Failure> {
    let reader = CellReader { has_truth_values: model.is_some() };
    let mut notes = Vec::new();
    let columns = match model {
        Some(model) => model.manifest().columns.clone(),
        None => shared_columns(arguments, tables, &mut notes)?,
    };
    tables.iter().try_for_each(|table| check_numbers(table, &columns))?;
    let bar = output.progress(0, "comparing the files");
    let [before, mut now] = tables.map(|table| reader.rows(table, &columns));
    for at in (0..columns.len()).filter(|at| columns[*at].kind != ColumnKind::Text) {
        match_spellings(before.iter().map(|row| &row[at]), now.iter_mut().map(|row| &mut row[at]));
    }
    let rows = [before, now];
    let mut comparison = Comparison::new(&columns, [&rows[0], &rows[1]]);
    bar.finish_and_clear();
    let truth = arguments.label.as_ref().map(|name| {
        let [before, mut now] = tables.map(|table| labels(table, name, model));
        match_spellings(before.iter(), now.iter_mut());
        comparison.add_labels(name, [&before, &now]);
        [before, now]
    });
    let mut performance = [None; 2];
    if let Some(model) = model {
        let [before, now] = rows.each_ref().map(|rows| Scored::new(model, rows, output));
        comparison.add_outputs(model.manifest(), [&before.scores, &now.scores]);
        comparison.add_embeddings([&before.embeddings, &now.embeddings]);
        comparison.set_importances(&before.importances(model, &rows[0]));
        for (at, (file, mut scored)) in
            [("reference", before), ("current", now)].into_iter().enumerate()
        {
            performance[at] =
                truth.as_ref().and_then(|truth| scored.performance(model, &truth[at]));
            notes.extend(scored.notes.iter().map(|note| format!("{file} file: {note}")));
        }
    }
    if !arguments.ignore.is_empty() {
        notes.push(format!("not compared, because of --ignore: {}", arguments.ignore.join(", ")));
    }
    let mut report = DriftReport { performance, ..comparison.finish(&Thresholds::default()) };
    let findings = column_findings(&reader, tables).into_iter();
    report.quality.extend(findings.filter(|finding| !arguments.ignore.contains(&finding.column)));
    report.quality.sort_by_key(|finding| !finding.serious);
    report.notes.extend(notes);
    Ok(report)
}

/// Treats the file as a node treats a window of live traffic.
fn compare_with_profile(
    model: &Model,
    table: &CsvText,
    label: Option<&str>,
    output: &Output,
) -> Result<DriftReport, Failure> {
    let manifest = model.manifest();
    let reference = Reference::of_model(manifest, None);
    if reference.source() == ReferenceSource::None {
        return Err(refused("the model's folder has no valid profile: give --reference FILE"));
    }
    check_numbers(table, &manifest.columns)?;
    let rows = READER.rows(table, &manifest.columns);
    let (mut scored, mut window) =
        (Scored::new(model, &rows, output), Accumulator::new(&reference));
    for (at, row) in rows.iter().enumerate() {
        let scores = scored.positions.binary_search(&at).ok().map(|at| &scored.scores[at]);
        window.observe(&reference, row, scores);
    }
    scored.embeddings.iter().for_each(|vector| window.observe_embedding(vector));
    let truth = label.map(|name| labels(table, name, Some(model)));
    for name in truth.iter().flatten().filter_map(label_name) {
        window
            .observe_label(&reference, manifest.labels.iter().take_while(|it| *it != name).count());
    }
    let mut report = verdict_drift::compare(&reference, &window, &Thresholds::default())
        .map_err(|error| refused(error.to_string()))?;
    report.performance =
        [reference.baseline(), truth.and_then(|it| scored.performance(model, &it))];
    report.notes.extend(scored.notes);
    Ok(report)
}

fn print(report: &DriftReport, output: &Output) {
    let figure = |value: Option<f64>| match value {
        Some(value) if value >= 1e6 => format!("{value:.2e}"),
        Some(value) => format!("{value:.3}"),
        None => "-".to_owned(),
    };
    let styled =
        |severity: Severity| output.styled([GOOD, WARN, BAD][severity as usize], severity.as_str());
    let row = |it: &FeatureDrift| {
        let change = it.p_value.map_or("not tested".to_owned(), |_| styled(it.severity));
        let ks = it.ks.map(|ks| ks.statistic);
        let figures =
            [Some(it.distance), it.importance, it.psi, ks, it.adjusted_p_value].map(figure);
        [it.name.clone(), as_text(&it.kind), change].into_iter().chain(figures).collect()
    };
    let header = ["name", "kind", "change", "distance", "importance", "PSI", "KS", "adjusted p"];
    output.table(&header, report.tests().map(row).collect());
    for finding in &report.quality {
        let (style, weight) = if finding.serious { (BAD, "serious") } else { (FAINT, "minor") };
        let column = if finding.column.is_empty() { "rows" } else { &finding.column };
        output.print(format!("{} {column}: {}.", output.styled(style, weight), finding.message));
    }
    for (name, measured) in ["Reference", "Current"].into_iter().zip(report.performance) {
        if let Some(it) = measured {
            let [accuracy, auc, brier] = [it.accuracy, it.auc, it.brier].map(figure);
            output.print(format!(
                "{name}: accuracy {accuracy}, AUC {auc}, Brier {brier} on {} rows.",
                it.rows
            ));
        }
    }
    report.notes.iter().for_each(|note| output.note(format!("Note: {note}.")));
    let drifted = report.features.iter().filter(|feature| feature.drifted).count();
    output.print(format!(
        "Change of inputs: {}. {drifted} of {} columns have drifted ({} rows against {}).",
        styled(report.severity),
        report.features.len(),
        report.rows_current,
        report.rows_reference
    ));
}
