//! The commands `eval` and `predict`: run a model folder on the rows of a file.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::model::{ModelManifest, ModelScores};
use verdict_engines::{Dataset, Lane, Model, ModelFiles, PreparedRow};

use super::abstention::{self, AbstentionReport};
use super::meter::Meter;
use super::scope::{DetailArgs, DetailColumns, ScopeMeasures, check_outlier_label};
use super::{print_measures, refused};
use crate::data::Records;
use crate::device::DeviceArgs;
use crate::output::Output;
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
    /// CSV file with a header line.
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
    device: DeviceArgs,
}

/// Arguments of `predict`.
#[derive(Debug, Args)]
pub struct PredictArgs {
    /// Folder of the model.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// CSV file with a header line.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// File for the rows with the columns `predicted` and `score`. If the data has columns of these
    /// names, they are called `verdict_predicted` and `verdict_score`.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    details: DetailArgs,
    #[command(flatten)]
    device: DeviceArgs,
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

/// Reads the rows of a data file, both as input of the model and unchanged.
pub fn read_rows(
    path: &Path,
    manifest: &ModelManifest,
    label: Option<&str>,
) -> Result<(Dataset, Records), Failure> {
    parse_rows(path, data::read_bytes(path)?, manifest, label)
}

/// Does what [`read_rows`] does, with the bytes of the file.
pub fn parse_rows(
    path: &Path,
    bytes: Vec<u8>,
    manifest: &ModelManifest,
    label: Option<&str>,
) -> Result<(Dataset, Records), Failure> {
    let records = data::parse_records(path, &bytes)?;
    // Without quotes, a record without values would become a blank row, which is skipped.
    let csv = match data::is_json_lines(path) {
        true => data::to_csv(&records, csv::QuoteStyle::Always)?,
        false => bytes,
    };
    let dataset =
        Dataset::for_model(&csv, manifest, label).map_err(|faults| data::in_file(faults, path))?;
    Ok((dataset, records))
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

/// Warns of the rows with a text that is too long for the model's encoder, and returns their number.
pub fn note_cut(model: &Model, dataset: &Dataset, output: &Output) -> usize {
    if model.lane() == Lane::Small {
        return 0;
    }
    let prepared = dataset.rows.iter().filter_map(|row| model.prepare(row).ok());
    let cut = prepared.filter(PreparedRow::is_cut).count();
    if cut > 0 {
        output.warn(format!(
            "The encoder cut the text in {cut} of {} rows. It reads more if it is imported with \
             --max-tokens or --windows.",
            dataset.rows.len()
        ));
    }
    cut
}

/// Passes the scores of each row to `take`, and shows the progress.
pub(super) fn score_rows(
    model: &Model,
    dataset: &Dataset,
    output: &Output,
    mut take: impl FnMut(ModelScores),
) -> Result<(), Failure> {
    let size = if model.lane() == Lane::Small { PREDICT_ROWS } else { PREDICT_ROWS_SLOW };
    let mut meter = Meter::new(output, "scoring");
    for (first, rows) in (0..).step_by(size).zip(dataset.rows.chunks(size)) {
        meter.update(first as u64, dataset.rows.len() as u64, "");
        let outputs = model.predict(rows).map_err(|error| refused(error.moved_by(first)))?;
        outputs.into_iter().for_each(&mut take);
    }
    drop(meter);
    note_cut(model, dataset, output);
    Ok(())
}

/// Measures a model on labelled rows.
pub fn eval(arguments: &EvalArgs, output: &Output) -> CommandResult {
    arguments.device.select()?;
    let model = open(&arguments.model)?;
    let manifest = model.manifest();
    let label = arguments.label.as_str();
    let (dataset, records) = read_rows(&arguments.data, manifest, Some(label))?;
    let unread = unread(manifest, &records.columns, Some(label));
    drop(records);
    abstention::check_target(manifest.task, arguments.target_accuracy)?;
    if let Some(label) = &arguments.outlier_label {
        check_outlier_label(&model, &dataset, label)?;
    }
    let mut outputs = Vec::with_capacity(dataset.rows.len());
    score_rows(&model, &dataset, output, |scores| outputs.push(scores))?;
    let report = model.measure(&dataset, &outputs).map_err(refused)?;
    let further =
        ScopeMeasures::new(&model, &dataset, &outputs, arguments.outlier_label.as_deref());
    let abstention = AbstentionReport::new(&model, &dataset, &outputs, arguments.target_accuracy);
    note_unread(&unread, output);
    let unknown: usize = report.unknown_labels.values().sum();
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
    if output.is_json() {
        json["model"] = json!(manifest.name);
        json["unread_columns"] = json!(unread);
        json["abstention"] = json!(abstention);
        json["levels"] = json!(further.levels);
        json["scope"] = json!(further.scope);
        output.json(&json);
    } else {
        let title = format!("{} on {}", manifest.name, arguments.data.display());
        print_measures(&title, &json, output);
        output.print(
            "macro_f1 is over the labels that occur in the data or the predictions, macro_f1_known \
             over those that the model knows.",
        );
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
    let (dataset, mut records) = read_rows(&arguments.data, model.manifest(), None)?;
    let [predicted, score_column] = records.added_columns(["predicted", "score"])?;
    let unread = unread(model.manifest(), &records.columns, None);
    let mut scored = Vec::with_capacity(records.rows.len());
    let details = DetailColumns::new(&arguments.details, &model, &records)?;
    score_rows(&model, &dataset, output, |row| {
        let cells = details.cells(&dataset.rows[scored.len()], &row);
        scored.push((best(model.manifest(), &row.scores), cells));
    })?;
    for (row, ((label, score), cells)) in records.rows.iter_mut().zip(scored) {
        row.insert(predicted.clone(), label.map_or(Json::Null, Json::from));
        row.insert(score_column.clone(), json!(score));
        row.extend(details.names.iter().cloned().zip(cells.map_err(refused)?));
    }
    let added = [vec![predicted, score_column], details.names].concat();
    records.columns.extend_from_slice(&added);
    let count = records.rows.len();
    data::write_records(&arguments.out, &records)?;
    note_unread(&unread, output);
    if output.is_json() {
        output.json(&json!({
            "n": count, "out": arguments.out, "columns": added,
            "unread_columns": unread,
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
