//! The commands `eval` and `predict`: run a model folder on the rows of a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::csv::CsvText;
use verdict_config::model::{ModelManifest, ModelRow, ModelScores};
use verdict_engines::{Dataset, Lane, Model, ModelFiles};
use verdict_tables::{Row, TableReader};

use super::abstention::{self, AbstentionReport};
use super::detection::DetectionArgs;
use super::scope::{DetailArgs, DetailColumns, ScopeMeasures, check_outlier_label};
use super::tally::RowTally;
use super::{print_measures, refused};
use crate::device::DeviceArgs;
use crate::meter::Meter;
use crate::output::Output;
use crate::tables::{self, OutArgs, Purpose, TableArgs};
use crate::{CommandResult, EXIT_OK, Failure, data};

/// Number of rows scored in one call. It limits the memory use and the steps of the progress bar.
const PREDICT_ROWS: usize = 256;
/// The same for models that take milliseconds a row.
const PREDICT_ROWS_SLOW: usize = 32;

/// Maximum size of a model folder in bytes.
const MODEL_BYTES_MAX: u64 = 4 << 30;

/// Arguments of `eval`.
#[derive(Debug, Args)]
pub struct EvalArgs {
    /// Folder of the model.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// Table of rows.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// Column with the label.
    #[arg(long, value_name = "COLUMN")]
    label: String,
    /// Print the abstention curve, and the confidence threshold that reaches this accuracy.
    #[arg(long, value_name = "SHARE", value_parser = abstention::parse_accuracy)]
    target_accuracy: Option<f64>,
    /// Label of the rows that are out of scope; default: as in the training, else every label that
    /// the model does not know.
    #[arg(long, value_name = "LABEL")]
    outlier_label: Option<String>,
    #[command(flatten)]
    detection: DetectionArgs,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    table: TableArgs,
}

/// Arguments of `predict`.
#[derive(Debug, Args)]
pub struct PredictArgs {
    /// Folder of the model.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// Table of rows.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// File for the rows with the columns `predicted` and `score`. If the data has columns of these
    /// names, they are called `verdict_predicted` and `verdict_score`.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    format: OutArgs,
    #[command(flatten)]
    details: DetailArgs,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    table: TableArgs,
}

/// Lists the files of a model folder and its sub-folders, with their paths on disk.
///
/// # Errors
/// A description with the path that cannot be read, or with the folder that is too large.
pub fn list_folder(folder: &Path) -> Result<Vec<(String, PathBuf)>, Failure> {
    let mut files = Vec::new();
    let mut bytes_left = MODEL_BYTES_MAX;
    let mut waiting = vec![folder.to_owned()];
    while let Some(current) = waiting.pop() {
        let failed = |error: std::io::Error| Failure::new(data::unreadable(&current, &error));
        for entry in std::fs::read_dir(&current).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.is_dir() {
                waiting.push(path);
                continue;
            }
            let size = path.metadata().map_err(failed)?.len();
            bytes_left = bytes_left.checked_sub(size).ok_or_else(|| {
                Failure::new(format!(
                    "{} holds more than {MODEL_BYTES_MAX} bytes: name the folder of one model",
                    folder.display()
                ))
            })?;
            let relative = path.strip_prefix(folder).unwrap_or(&path);
            files.push((relative.to_string_lossy().replace('\\', "/"), path));
        }
    }
    files.sort();
    Ok(files)
}

/// Reads the files of a model folder and its sub-folders.
///
/// # Errors
/// Those of [`list_folder`].
pub fn read_folder(folder: &Path) -> Result<ModelFiles, Failure> {
    let read = |(name, path): (String, PathBuf)| Ok((name, data::read_bytes(&path)?));
    list_folder(folder)?.into_iter().map(read).collect()
}

/// Reads and loads a model's folder.
pub fn open(folder: &Path) -> Result<Model, Failure> {
    load(&read_folder(folder)?)
}

/// Loads a model from the files of its folder.
pub fn load(files: &ModelFiles) -> Result<Model, Failure> {
    let is_foreign = !files.contains_key("model.json")
        && ["config.json", "MLmodel"].iter().any(|name| files.contains_key(*name));
    Model::from_files(files).map_err(|error| match is_foreign {
        true => Failure::new(format!(
            "{} {error}: convert the folder with `verdict model import` first",
            error.code()
        )),
        false => refused(error),
    })
}

/// Reads a table as the input of a model. Also returns the names of all its columns.
pub fn read_rows(
    path: &Path,
    manifest: &ModelManifest,
    label: Option<&str>,
    options: &TableArgs,
    output: &Output,
) -> Result<(Dataset, Vec<String>), Failure> {
    let table = options.read(path, Purpose::Summary, output)?;
    convert_rows(path, &table, manifest, label, options)
}

/// Does the work of [`read_rows`] for a table in memory.
pub(super) fn convert_rows(
    path: &Path,
    table: &CsvText,
    manifest: &ModelManifest,
    label: Option<&str>,
    options: &TableArgs,
) -> Result<(Dataset, Vec<String>), Failure> {
    let dataset = Dataset::table_for_model(table, manifest, label);
    let mut dataset = dataset.map_err(|faults| data::in_file(faults, path))?;
    dataset.sha256 = Some(super::inputs::content_hash(Some(path), table, options)?);
    Ok((dataset, tables::columns(&table.header)))
}

/// Passes a table to `take` in small parts, as the model's input and unchanged, with the number of
/// earlier rows. Returns what the rows showed.
pub fn stream_rows<'m>(
    reader: &mut TableReader,
    path: &Path,
    (model, manifest): (&'m Model, &ModelManifest),
    output: &Output,
    mut take: impl FnMut(&[ModelRow], Vec<Row>, usize) -> Result<(), Failure>,
) -> Result<RowTally<'m>, Failure> {
    let (mut tally, mut meter) = (RowTally::new(model), Meter::new(output, "scoring"));
    loop {
        let (rows, mut table) = (reader.read_rows(rows_at_once(model))?, reader.empty_table());
        if rows.is_empty() && tally.rows > 0 {
            return Ok(tally);
        }
        meter.update(tally.rows as u64, reader.rows(), "");
        rows.iter().for_each(|row| table.rows.push(&row.cells));
        let dataset = Dataset::table_for_model(&table, manifest, None);
        let inputs = dataset.map_err(|faults| data::in_file(faults, path))?.rows;
        take(&inputs, rows, tally.rows)?;
        tally.add(&inputs);
    }
}

/// Returns the data's columns that the model does not read.
pub fn unread(manifest: &ModelManifest, columns: &[String], label: Option<&str>) -> Vec<String> {
    let is_read = |name: &str| {
        Some(name) == label || manifest.columns.iter().any(|column| column.name == name)
    };
    columns.iter().filter(|name| !is_read(name)).cloned().collect()
}

/// Reports the columns that the model does not read.
pub fn note_unread(columns: &[String], output: &Output) {
    if !columns.is_empty() {
        let names = columns.join(", ");
        output.note(format!("The model does not read the columns: {names}."));
    }
}

fn rows_at_once(model: &Model) -> usize {
    if model.lane() == Lane::Small { PREDICT_ROWS } else { PREDICT_ROWS_SLOW }
}

/// Passes the scores of each row to `take`, and shows the progress. Returns the counts of numbers far
/// outside the learnt ranges.
pub(super) fn score_rows(
    model: &Model,
    dataset: &Dataset,
    output: &Output,
    mut take: impl FnMut(ModelScores),
) -> Result<BTreeMap<String, usize>, Failure> {
    let size = rows_at_once(model);
    let mut meter = Meter::new(output, "scoring");
    for (first, rows) in (0..).step_by(size).zip(dataset.rows.chunks(size)) {
        meter.update(first as u64, dataset.rows.len() as u64, "");
        let outputs = model.predict(rows).map_err(|error| refused(error.moved_by(first)))?;
        outputs.into_iter().for_each(&mut take);
    }
    drop(meter);
    let mut tally = RowTally::new(model);
    tally.add(&dataset.rows);
    tally.warn(output);
    Ok(tally.outside_by_column())
}

/// Measures a model on labelled rows.
pub fn eval(arguments: &EvalArgs, output: &Output) -> CommandResult {
    arguments.device.select()?;
    let model = open(&arguments.model)?;
    let manifest = model.manifest();
    let label = arguments.label.as_str();
    let detection = &arguments.detection;
    let rows =
        detection.read_rows(&arguments.data, manifest, Some(label), &arguments.table, output)?;
    let dataset = &rows.dataset;
    let unread = unread(manifest, &rows.columns, Some(label));
    abstention::check_target(manifest.task, arguments.target_accuracy)?;
    if let Some(label) = &arguments.outlier_label {
        check_outlier_label(&model, dataset, label)?;
    }
    let mut outputs = Vec::with_capacity(dataset.rows.len());
    let outside = score_rows(&model, dataset, output, |scores| outputs.push(scores))?;
    let report = model.measure(dataset, &outputs).map_err(refused)?;
    let further = ScopeMeasures::new(&model, dataset, &outputs, arguments.outlier_label.as_deref());
    let abstention = AbstentionReport::new(&model, dataset, &outputs, arguments.target_accuracy);
    note_unread(&unread, output);
    let is_learnt = dataset.sha256.is_some() && dataset.sha256 == manifest.training_data_sha256;
    if is_learnt && arguments.target_accuracy.is_some() {
        output.warn(
            "the model was trained on these rows, so they prove no threshold: give new rows.",
        );
    }
    let unknown: usize = report.unknown_labels.values().sum();
    let has_scope = manifest.ood_threshold.is_some() && dataset.label_names.len() == 1;
    if unknown == dataset.rows.len() && !has_scope {
        return Err(Failure::new(format!(
            "{} no label of the column `{label}` is one of the model: the file has {}, and the model knows {}",
            verdict_config::Code::TrainingData,
            shortened(&dataset.label_names),
            shortened(&manifest.labels),
        )));
    }
    if unknown > 0 {
        let named: Vec<String> =
            report.unknown_labels.iter().map(|(name, rows)| format!("{name} ({rows})")).collect();
        output.warn(format!(
            "{unknown} of {} rows have a label that the model does not know, and count as wrong: {}. \
             The model knows {}.",
            report.n,
            shortened(&named),
            shortened(&manifest.labels),
        ));
    }
    let mut json = serde_json::to_value(&report).map_err(anyhow::Error::from)?;
    let ranking = detection.rank(manifest, &rows, &outputs)?;
    let found = ranking.map(|ranking| detection.measures(&ranking, &rows));
    if output.is_json() {
        found.into_iter().flatten().for_each(|(name, value)| json[name] = value);
        json["numbers_outside"] = json!(outside);
        json["model"] = json!(manifest.name);
        json["unread_columns"] = json!(unread);
        json["abstention"] = json!(abstention);
        json["levels"] = json!(further.levels);
        json["scope"] = json!(further.scope);
        output.json(&json);
    } else {
        let title = format!("{} on {}", manifest.name, arguments.data.display());
        // The table of the positive label has these, at the user's threshold.
        if let Some(measures) = json.as_object_mut() {
            measures
                .retain(|name, _| !["average_precision", "precision", "recall"].contains(&&**name));
        }
        print_measures(&title, &json, output);
        output.print(
            "macro_f1 is over the labels that occur in the data or the predictions, macro_f1_known \
             over those that the model knows.",
        );
        if let Some(found) = found {
            print_measures("The positive label", &Json::Object(found), output);
        }
        further.print(output);
        if let Some(abstention) = abstention {
            abstention.print(output);
        }
    }
    Ok(EXIT_OK)
}

/// Joins the first names of a long list.
fn shortened(names: &[String]) -> String {
    const SHOWN_MAX: usize = 20;
    let listed = names.iter().take(SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Adds predictions to the rows of a file.
pub fn predict(arguments: &PredictArgs, output: &Output) -> CommandResult {
    arguments.device.select()?;
    data::check_out_file(&arguments.out, output.is_json())?;
    let model = open(&arguments.model)?;
    let manifest = model.manifest();
    let mut reader = arguments.table.open(&arguments.data, Purpose::EachRow, output)?;
    let header = reader.header().clone();
    let columns = tables::columns(&header);
    let unread = unread(manifest, &columns, None);
    let details = DetailColumns::new(&arguments.details, &model, &columns)?;
    let added =
        [&tables::added_columns(&columns, ["predicted", "score"])?[..], &details.names].concat();
    let mut file = arguments.format.create(&arguments.out, [&columns[..], &added].concat())?;
    let tally = stream_rows(
        &mut reader,
        &arguments.data,
        (&model, manifest),
        output,
        |inputs, rows, first| {
            let scored = model.predict(inputs).map_err(|error| refused(error.moved_by(first)))?;
            for ((input, row), scores) in inputs.iter().zip(rows).zip(scored) {
                let (label, score) = best(manifest, &scores.scores);
                let cells = [label.map_or(Json::Null, Json::from), json!(score)].into_iter();
                let cells = cells.chain(details.cells(input, &scores).map_err(refused)?);
                file.write(row.to_object(&header), added.iter().cloned().zip(cells))?;
            }
            Ok(())
        },
    )?;
    file.finish()?;
    tally.warn(output);
    let count = tally.rows;
    note_unread(&unread, output);
    if output.is_json() {
        output.json(&json!({
            "n": count, "out": arguments.out, "columns": added,
            "unread_columns": unread, "unknown_categories": tally.unknown_by_column(),
            "numbers_outside": tally.outside_by_column(),
        }));
    } else if !data::is_stdout(&arguments.out) {
        output.print(format!(
            "Scored {count} rows into {}, with the columns {} and {}.",
            arguments.out.display(),
            added[..added.len() - 1].join(", "),
            added[added.len() - 1]
        ));
    }
    Ok(EXIT_OK)
}

/// Returns the best label and its probability. With two labels and a risk label, the probability is
/// that of the risk label, so that one column can be used for thresholds and ranking.
pub(super) fn best(manifest: &ModelManifest, scores: &[f32]) -> (Option<String>, f32) {
    let Some((index, top)) =
        scores.iter().copied().enumerate().max_by(|(_, a), (_, b)| a.total_cmp(b))
    else {
        return (None, 0.0);
    };
    let label = manifest.labels.get(index).cloned();
    let positive = manifest
        .positive_label
        .as_ref()
        .filter(|_| manifest.labels.len() == 2)
        .and_then(|positive| manifest.labels.iter().position(|label| label == positive))
        .and_then(|position| scores.get(position).copied());
    (label, positive.unwrap_or(top))
}
