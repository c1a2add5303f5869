//! The command `model quantize`, which makes the encoder of a model smaller and faster.

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use serde_json::json;
use verdict_config::Code;
use verdict_config::model::{ModelManifest, ModelRow};
use verdict_engines::{Dataset, Model};
use verdict_training::compression::{
    CompressionOptions, CompressionReport, compress, compressible_encoder,
};

use super::embed::rename_texts;
use super::target;
use crate::output::{GOOD, Output};
use crate::tables::{self, Purpose, TableArgs};
use crate::train::{Meter, load, note_unread, read_folder, read_rows, refused, unread};
use crate::{CommandResult, EXIT_OK, Failure, data};

/// Number of rows that both models compute by turns, for the ratio of their times.
const TIMED_ROWS: usize = 48;
/// Number of equal rows from which an agreement of 0.99 is certain to 95 % (the rule of three).
const CONVINCING_ROWS: usize = 300;

const HELP: &str = "Examples:
  verdict model quantize --model ./model --calibration recent.csv --out ./model-int8
  verdict model quantize --model ./model --calibration recent.csv --out ./small \\
      --half --prune-vocabulary all-texts.csv";

/// Arguments of `model quantize`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct QuantizeArgs {
    /// Folder of a model with a pretrained encoder.
    #[arg(long, value_name = "DIR")]
    model: PathBuf,
    /// Table with typical rows that the model did not train on, about 1,000.
    #[arg(long, value_name = "FILE")]
    calibration: PathBuf,
    /// Folder for the new model.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Column with the label; default: the column that has only labels of the model, if one has.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    /// Column with a text, once for each text of the model; default: those that the model names.
    #[arg(long, value_name = "COLUMN")]
    text: Vec<String>,
    /// Minimum share of rows with the same label, or with vectors at a cosine of 0.99 or more.
    #[arg(long, value_name = "SHARE", default_value_t = 0.99, value_parser = parse_share)]
    accept_agreement: f64,
    /// Store the matrices that are not int8 in half precision.
    #[arg(long)]
    half: bool,
    /// Keep only the tokens of the texts in this table, and single characters.
    #[arg(long, value_name = "FILE")]
    prune_vocabulary: Option<PathBuf>,
    /// Compute in f32 as before, and only apply --half or --prune-vocabulary.
    #[arg(long)]
    no_int8: bool,
    #[command(flatten)]
    table: TableArgs,
}

fn parse_share(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|share| (0.0..=1.0).contains(share)).ok_or("give 0 to 1, like 0.98")
}

/// Compresses a model, and writes it only if it agrees with the original.
pub fn quantize(arguments: &QuantizeArgs, output: &Output) -> CommandResult {
    let QuantizeArgs { out, half, no_int8, accept_agreement, prune_vocabulary, .. } = arguments;
    if *no_int8 && !half && prune_vocabulary.is_none() {
        return Err(Failure::new(
            "--no-int8 leaves nothing to do: add --half or --prune-vocabulary",
        ));
    }
    let files = read_folder(&arguments.model)?;
    if out.canonicalize().ok() == arguments.model.canonicalize().ok() {
        return Err(Failure::new("--out would overwrite the original: name another folder"));
    }
    target::check(out)?;
    let model = load(&files)?;
    compressible_encoder(&model).map_err(refused)?;
    let manifest = rename_texts(model.manifest(), &arguments.text)?;
    let dataset = read_calibration(arguments, &manifest, output)?;
    let corpus = prune_vocabulary
        .as_ref()
        .map(|path| read_rows(path, &manifest, None, &arguments.table, output));
    let corpus = corpus.transpose()?.map(|(corpus, _)| corpus.rows);
    let options = CompressionOptions {
        int8: !no_int8,
        half: *half,
        corpus: corpus.as_deref(),
        agreement_min: *accept_agreement,
    };
    let mut meter = Meter::new(output, "reading");
    let compressed = compress(&model, &files, &dataset, &options, &mut |stage, done, all| {
        if done == 0 {
            meter.begin(stage);
        }
        meter.update(done as u64, all as u64, "");
    });
    drop(meter);
    let (compressed, report) = compressed.map_err(refused)?;
    let CompressionReport { agreement, rows_compared, .. } = report;
    if agreement < *accept_agreement {
        return Err(Failure::new(format!(
            "{} the best agreement on {rows_compared} rows is {agreement:.4}, below \
             {accept_agreement}, so nothing was written: keep the original, or lower \
             --accept-agreement",
            Code::ModelInvalid
        )));
    }
    if rows_compared < CONVINCING_ROWS {
        output.warn(format!("The agreement rests on {rows_compared} rows only: give about 1,000."));
    }
    let speedup = measure_speedup([&model, &compressed], &dataset.rows)?;
    target::replace(out, &compressed.to_files())
        .map_err(|error| Failure::new(data::unwritable(out, &error)))?;
    if output.is_json() {
        let mut json = json!(report);
        (json["speedup"], json["out"]) = (json!(speedup), json!(out));
        output.json(&json);
    } else {
        print_report(&report, speedup, output);
        output.print(format!("{} {}", output.styled(GOOD, "Model folder:"), out.display()));
    }
    Ok(EXIT_OK)
}

/// Reads the calibration rows, with labels if the file has them.
fn read_calibration(
    arguments: &QuantizeArgs,
    manifest: &ModelManifest,
    output: &Output,
) -> Result<Dataset, Failure> {
    let table = arguments.table.read(&arguments.calibration, Purpose::Summary, output)?;
    let columns = tables::columns(&table.header);
    let is_label = |cell: &str| manifest.labels.iter().any(|label| cell == label);
    let mut candidates = unread(manifest, &columns, None);
    candidates.retain(|name| {
        table.header.find_column(name).is_some_and(|at| table.cells(at).all(is_label))
    });
    let label = match (&arguments.label, &candidates[..]) {
        (None, [only]) => {
            output.note(format!("The column `{only}` is read as the label."));
            Some(only.as_str())
        }
        (given, _) => given.as_deref(),
    };
    let dataset = Dataset::table_for_model(&table, manifest, label)
        .map_err(|faults| data::in_file(faults, &arguments.calibration))?;
    note_unread(&unread(manifest, &columns, label), output);
    Ok(dataset)
}

/// Returns the median ratio of the first model's time to the second's, for single rows.
fn measure_speedup(models: [&Model; 2], rows: &[ModelRow]) -> Result<f64, Failure> {
    let mut ratios = Vec::new();
    for turn in rows[..TIMED_ROWS.min(rows.len())].chunks(4) {
        let [before, after] = models.map(|model| {
            let start = Instant::now();
            let computed = turn.chunks(1).try_for_each(|row| model.outputs(row).map(drop));
            computed.map(|()| start.elapsed().as_secs_f64()).map_err(refused)
        });
        ratios.push(before? / after?);
    }
    ratios.sort_by(f64::total_cmp);
    Ok(ratios.get(ratios.len() / 2).copied().unwrap_or(1.0))
}

fn print_report(report: &CompressionReport, speedup: f64, output: &Output) {
    let share = |value: Option<f64>| value.map_or("-".to_owned(), |value| format!("{value:.4}"));
    let megabytes = |bytes: usize| format!("{:.1} MB", bytes as f64 / 1e6);
    let rows = [
        ("accuracy", [report.accuracy_before, report.accuracy_after].map(share)),
        ("calibration error", [report.ece_before, report.ece_after].map(share)),
        ("size", [report.bytes_before, report.bytes_after].map(megabytes)),
        ("vocabulary", [report.vocabulary_before, report.vocabulary_after].map(|n| n.to_string())),
        ("speed", [1.0, speedup].map(|factor| format!("{factor:.2}"))),
    ];
    let rows = rows.map(|(name, [before, after])| vec![name.to_owned(), before, after]);
    output.table(&["", "before", "after"], rows.into());
    output.print(format!(
        "Agreement {:.4} and mean cosine {:.4} on {} rows; {} other rows fitted the layers.",
        report.agreement, report.cosine_mean, report.rows_compared, report.rows_fitted
    ));
    if !report.layers_in_f32.is_empty() {
        output.print(format!("These layers stay in f32: {}.", report.layers_in_f32.join(", ")));
    }
}
