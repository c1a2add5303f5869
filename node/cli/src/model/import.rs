//! The command `model import`, which converts another program's model to a model folder.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::json;
use verdict_config::definition::DEFAULT_MODEL_VERSION;
use verdict_config::model::{ColumnKind, ModelObject};
use verdict_engines::{EncoderOptions, ModelFiles, NeuralError, Pooling};
use verdict_training::import::{ColumnMapping, GoldenReport, ImportOptions, ImportTask, Imported};

use super::{hub, source, target};
use crate::drift::with_file_profile;
use crate::output::{GOOD, Output};
use crate::tables::{Purpose, TableArgs};
use crate::train::{kind_name, plain_name, version_mark};
use crate::{CommandResult, EXIT_OK, Failure, data};

pub const HELP: &str = r#"Examples:
  verdict model import sentence-transformers/all-MiniLM-L6-v2 --out ./encoder
  verdict model import booster.json --labels good,bad --golden golden.csv --out ./credit
  verdict model import pipeline.onnx --columns columns.json --out ./credit

The file of --columns:
  {"columns": ["age", "job"]}                 columns in the order of the model's inputs
  {"inputs": {"x": ["age", "job"]}}           columns of each named input of an ONNX graph
  {"categories": {"job": ["cook", "pilot"]}}  values of the codes 0, 1, ...; also beside the others"#;

/// Maximum size of the file of `--columns`, in bytes.
const MAPPING_BYTES_MAX: u64 = 1 << 30;

/// Arguments of `model import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Hugging Face or MLflow folder, a file of XGBoost, LightGBM, CatBoost or ONNX, or the name of a
    /// model at the Hugging Face hub.
    #[arg(value_name = "DIR|FILE|OWNER/NAME")]
    source: PathBuf,
    /// Branch, tag or commit of a model at the hub; default: main.
    #[arg(long, value_name = "REVISION")]
    revision: Option<String>,
    /// Folder for the model. An earlier model in it is replaced.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Name of the model; default: the name of the folder.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Options of an import, which `model push` has too.
#[derive(Debug, Default, PartialEq, Args)]
pub struct ConversionArgs {
    /// Purpose of the imported model; default: as its files indicate.
    #[arg(long, value_enum)]
    task: Option<Task>,
    /// Labels in the order of the model's outputs; default: its own, or 0, 1 and so on.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    labels: Vec<String>,
    /// With two labels, the one whose probability is the risk score; default: the last one.
    #[arg(long, value_name = "LABEL")]
    positive_label: Option<String>,
    /// JSON file that maps the columns of a table to the model's inputs.
    #[arg(long, value_name = "FILE.json")]
    columns: Option<PathBuf>,
    /// Number that meant a missing value when an XGBoost model was trained, such as -999, or 0 for
    /// sparse matrices. Its file does not store that.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    missing: Option<f64>,
    /// Rows with the original's outputs: `score` (of the last label) or `e0`, `e1` and so on. The
    /// import fails unless it reproduces them to 1e-5.
    #[arg(long, value_name = "FILE")]
    golden: Option<PathBuf>,
    /// Typical rows, such as the training data, as the reference for drift and explanations.
    #[arg(long, value_name = "FILE")]
    reference: Option<PathBuf>,
    /// Column of --reference with true labels, for the baseline of performance. The model should not
    /// have learnt from these rows.
    #[arg(long, value_name = "COLUMN", requires = "reference")]
    reference_label: Option<String>,
    /// Pooling of an encoder's embedding; default: as its folder says, or mean.
    #[arg(long, value_name = "mean|cls|max")]
    pooling: Option<Pooling>,
    /// Whether an embedding is scaled to the length 1; default: as its folder says, or false.
    #[arg(long, value_name = "true|false")]
    normalise: Option<bool>,
    /// Number of tokens after which an encoder cuts a text; default: as its folder says.
    #[arg(long, value_name = "N")]
    max_tokens: Option<usize>,
    /// Read a long text in up to N overlapping windows; default: 1.
    #[arg(long, value_name = "N")]
    windows: Option<usize>,
    /// Version of the imported model, for people to read; default: the cluster gives the next number.
    #[arg(long, value_name = "TEXT")]
    model_version: Option<String>,
    #[command(flatten)]
    table: TableArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
enum Task {
    Classification,
    Embedding,
    Pair,
}

impl ConversionArgs {
    fn options(&self) -> Result<ImportOptions, Failure> {
        if self.table != TableArgs::default() && self.golden.is_none() && self.reference.is_none() {
            return Err(Failure::new("the options of tables need --golden or --reference"));
        }
        Ok(ImportOptions {
            task: self.task.map(|task| match task {
                Task::Classification => ImportTask::Classification,
                Task::Embedding => ImportTask::Embedding,
                Task::Pair => ImportTask::Pair,
            }),
            labels: self.labels.iter().map(|label| label.trim().to_owned()).collect(),
            encoder: EncoderOptions {
                has_golden_rows: self.golden.is_some(),
                pooling: self.pooling,
                normalise: self.normalise,
                max_tokens: self.max_tokens,
                windows: self.windows,
            },
            positive_label: self.positive_label.clone(),
            missing: self.missing,
            columns: self.columns.as_deref().map(read_mapping).transpose()?.unwrap_or_default(),
        })
    }
}

fn read_mapping(path: &Path) -> Result<ColumnMapping, Failure> {
    let bytes = source::read_bounded(path, MAPPING_BYTES_MAX)?;
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes);
    // serde would take a list as the fields in their order.
    let mapping = match bytes.trim_ascii_start().first() {
        Some(b'[') => Err("the file is a list".to_owned()),
        _ => verdict_config::error_messages::parse_typed(bytes).map_err(|fault| fault.to_string()),
    };
    mapping.map_err(|fault| {
        let example = r#"{"columns": ["age", "job"]}"#;
        Failure::new(format!("{}: {fault}; write it like {example}", path.display()))
    })
}

/// Converts an error about the model or the rows at a path.
pub fn refused(error: NeuralError, path: &Path) -> Failure {
    let code = error.code();
    match error {
        NeuralError::Data(faults) => data::in_file(faults, path),
        NeuralError::Folder { file, detail } if file.is_empty() || path.ends_with(&file) => {
            Failure::new(format!("{code} {}: {detail}", path.display()))
        }
        NeuralError::Folder { file, detail } => {
            Failure::new(format!("{code} {}: {file}: {detail}", path.display()))
        }
        other => Failure::new(format!("{code} {}: {other}", path.display())),
    }
}

/// Imports and checks a model in memory, and prints the notes.
fn convert(
    path: &Path,
    name: &str,
    arguments: &ConversionArgs,
    output: &Output,
) -> Result<(Imported, Option<GoldenReport>), Failure> {
    let options = arguments.options()?;
    let bar = output.progress(0, "reading the model");
    let imported = source::read(path).and_then(|source| {
        let imported = match arguments.golden {
            Some(_) => verdict_training::import::import_to_verify(&source.files, &options),
            None => verdict_training::import::import(&source.files, &options),
        };
        let Imported { model, mut notes } = imported.map_err(|error| refused(error, path))?;
        notes.extend(source.note);
        let version = arguments.model_version.as_deref().unwrap_or(DEFAULT_MODEL_VERSION);
        Ok(Imported { model: model.named(plain_name(name), version), notes })
    });
    bar.finish_and_clear();
    let mut imported = imported?;
    let golden = apply_rows(&mut imported, arguments, output);
    // The notes often explain why golden rows failed.
    imported.notes.iter().for_each(|note| output.note(format!("Note: {note}.")));
    Ok((imported, golden?))
}

fn apply_rows(
    imported: &mut Imported,
    arguments: &ConversionArgs,
    output: &Output,
) -> Result<Option<GoldenReport>, Failure> {
    let manifest = imported.model.manifest();
    let has_numbers = manifest.columns.iter().any(|column| column.kind == ColumnKind::Number);
    if let Some(path) = &arguments.reference {
        let label = arguments.reference_label.as_deref();
        // A row without any value has no label to compare.
        let purpose = if label.is_some() { Purpose::Summary } else { Purpose::EachRow };
        let table = arguments.table.read(path, purpose, output)?;
        // Importances come from explanations, which need the typical values first.
        imported.set_reference(&table).map_err(|error| refused(error, path))?;
        let (model, notes) = with_file_profile(&imported.model, (path, &table), label, output)?;
        imported.model = model;
        imported.notes.extend(notes);
    } else if manifest.network == "onnx" && has_numbers && !manifest.labels.is_empty() {
        let note = "explanations compare each number with 0; with --reference they use its median";
        imported.notes.push(note.to_owned());
    }
    let Some(path) = &arguments.golden else { return Ok(None) };
    // A golden row of missing inputs still has its expected value, so it is never skipped.
    let table = arguments.table.read(path, Purpose::Summary, output)?;
    let bar = output.progress(0, "comparing golden rows");
    let report = imported.verify(&table, &mut |done, rows| {
        bar.set_length(rows as u64);
        bar.set_position(done as u64);
    });
    bar.finish_and_clear();
    report.map(Some).map_err(|error| refused(error, path))
}

/// Imports a model for `model push` into a temporary folder. Returns `None` if the path already is a
/// model folder.
pub fn import_for_push(
    path: &Path,
    name: &str,
    arguments: &ConversionArgs,
    output: &Output,
) -> Result<Option<tempfile::TempDir>, Failure> {
    if source::is_model_folder(path) {
        if *arguments == ConversionArgs::default() {
            return Ok(None);
        }
        let advice = "leave out the options of an import, or push the original model";
        return Err(Failure::new(format!(
            "{} is already a model folder: {advice}",
            path.display()
        )));
    }
    let (imported, _) = convert(path, name, arguments, output)?;
    let failed = |error| Failure::new(data::unwritable(&std::env::temp_dir(), &error));
    let folder = tempfile::tempdir().map_err(failed)?;
    let mut files = imported.model.to_files();
    files.extend(version_mark(arguments.model_version.as_deref()));
    target::write_files(folder.path(), &files).map_err(failed)?;
    Ok(Some(folder))
}

/// Imports a model and writes its folder. All checks run before anything is written.
pub fn import(arguments: &ImportArgs, output: &Output) -> CommandResult {
    let ImportArgs { source, revision, out, name, conversion } = arguments;
    if source::is_model_folder(source) {
        let advice = "use it as it is, or import the original model again";
        return Err(Failure::new(format!(
            "{} is already a model folder: {advice}",
            source.display()
        )));
    }
    target::check(out)?;
    let name = name.as_deref().or_else(|| out.file_name()?.to_str()).unwrap_or("model");
    let source = hub::locate(source, revision.as_deref(), output)?;
    let (imported, golden) = convert(&source, name, conversion, output)?;
    let mut files = imported.model.to_files();
    files.extend(version_mark(conversion.model_version.as_deref()));
    target::replace(out, &files).map_err(|error| Failure::new(data::unwritable(out, &error)))?;
    print_imported(&imported, golden, &files, out, output);
    Ok(EXIT_OK)
}

fn print_imported(
    Imported { model, notes }: &Imported,
    golden: Option<GoldenReport>,
    files: &ModelFiles,
    out: &Path,
    output: &Output,
) {
    let manifest = model.manifest();
    if output.is_json() {
        let content_hash = ModelObject::describe(files).ok().map(|object| object.content_hash);
        output.json(&json!({
            "model": manifest.name, "version": manifest.version, "content_hash": content_hash,
            "out": out, "task": manifest.task, "network": manifest.network,
            "engine": model.engine(), "labels": manifest.labels,
            "positive_label": manifest.positive_label, "columns": manifest.columns,
            "verified": manifest.verified, "golden": golden, "memory_bytes": model.bytes(),
            "notes": notes,
        }));
        return;
    }
    let rows = manifest.columns.iter().map(|it| vec![it.name.clone(), kind_name(it.kind).into()]);
    output.table(&["column", "read as"], rows.collect());
    let result = match manifest.labels.len() {
        0 if manifest.task == verdict_config::model::ModelTask::Regression => {
            "one number".to_owned()
        }
        0 => "embeddings".to_owned(),
        1..=10 => format!("the labels {}", manifest.labels.join(", ")),
        count => format!("{count} labels"),
    };
    let verb = output.styled(GOOD, "Imported");
    output.print(format!("{verb} {} ({}) with {result}.", manifest.name, manifest.network));
    if let Some(label) = &manifest.positive_label {
        output.print(format!(
            "The risk is the probability of `{label}`; --positive-label names another label."
        ));
    }
    match golden {
        Some(GoldenReport { rows, difference_max }) => output.print(format!(
            "Verified on {rows} golden rows; largest difference {difference_max:.1e}."
        )),
        None => output.warn(
            "The model is not verified. Import it with --golden FILE.csv to compare it with the \
             outputs of the original.",
        ),
    }
    output.print(format!("Model folder: {}", out.display()));
}
