//! Smaller and faster encoders: int8, half precision, and a vocabulary for one corpus.
//!
//! Some calibration rows fit the int8 layers, and the others judge the result. While the agreement is
//! too low, the layers whose quantization moves the output most return to f32.

mod comparison;
mod layers;
mod vocabulary;

use safetensors::Dtype;
use serde::Serialize;
use verdict_config::model::{ModelRow, ModelTask};
use verdict_engines::encoder::settings::SETTINGS;
use verdict_engines::encoder::weights::{Array, WEIGHTS, Weights};
use verdict_engines::encoder::{TextEncoder, Tokens};
use verdict_engines::{Dataset, Model, ModelFiles, NeuralError, content_hash};

use crate::row_hash;
use comparison::Outputs;
use layers::QuantizedLayers;

/// Minimum number of distinct calibration rows.
const ROWS_MIN: usize = 8;
/// Maximum number of rows that fit the layers. They are at most a quarter of all.
const FITTING_ROWS_MAX: usize = 256;
/// Maximum number of rows that judge the result.
const JUDGING_ROWS_MAX: usize = 2_000;
/// Shares of the layers that stay in f32, in the order in which they are tried.
const KEPT_SHARES: [f64; 5] = [0.0, 0.05, 0.125, 0.25, 0.5];

/// Choices of a compression.
#[derive(Debug, Clone)]
pub struct CompressionOptions<'a> {
    /// Whether the layers compute in int8.
    pub int8: bool,
    /// Whether the matrices that are not int8 are stored in half precision.
    pub half: bool,
    /// Rows whose tokens the vocabulary keeps; `None` keeps all tokens.
    pub corpus: Option<&'a [ModelRow]>,
    /// The agreement to reach, 0 to 1.
    pub agreement_min: f64,
}

/// Comparison of a compressed model with the original, on rows that did not fit its layers.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct CompressionReport {
    /// Share of rows with the same label. For embeddings, the share with a cosine of at least 0.99.
    pub agreement: f64,
    /// Mean cosine of the two outputs of a row.
    pub cosine_mean: f64,
    /// Accuracy of the original, if the rows have labels.
    pub accuracy_before: Option<f64>,
    /// Accuracy of the compressed model.
    pub accuracy_after: Option<f64>,
    /// Expected calibration error of the original, if the rows have labels.
    pub ece_before: Option<f64>,
    /// Expected calibration error of the compressed model.
    pub ece_after: Option<f64>,
    /// Size of the original folder.
    pub bytes_before: usize,
    /// Size of the new folder.
    pub bytes_after: usize,
    /// Number of tokens in the original vocabulary.
    pub vocabulary_before: usize,
    /// Number of tokens in the new vocabulary.
    pub vocabulary_after: usize,
    /// Number of rows that fitted the int8 layers.
    pub rows_fitted: usize,
    /// Number of rows that were compared.
    pub rows_compared: usize,
    /// Layers that stay in f32, the most sensitive first.
    pub layers_in_f32: Vec<String>,
}

/// Receiver of the name of a stage, its finished steps and all its steps.
pub type StageProgress<'a> = dyn FnMut(&str, usize, usize) + 'a;

/// Compresses the encoder inside a model, and returns the first result that reaches the agreement, or
/// else the best one. The caller decides whether that is good enough. `files` is the model's folder.
///
/// # Errors
/// [`NeuralError::Folder`] if the model has no encoder in f32 or half precision, and
/// [`NeuralError::Training`] for fewer than 8 distinct rows.
pub fn compress(
    model: &Model,
    files: &ModelFiles,
    dataset: &Dataset,
    options: &CompressionOptions<'_>,
    progress: &mut StageProgress<'_>,
) -> Result<(Model, CompressionReport), NeuralError> {
    let encoder = compressible_encoder(model)?;
    let (fitting, judging) = divide(dataset)?;
    let before = Outputs::compute(model, &judging, "original", progress)?;
    let (mut sources, mut weights) =
        (ModelFiles::clone(&encoder.sources), encoder.packed.weights());
    if let Some(corpus) = options.corpus {
        vocabulary::prune(encoder, corpus, &mut sources, &mut weights)?;
    }
    if options.half {
        for array in weights.0.values_mut().filter(|a| a.dtype == Dtype::F32 && a.shape.len() == 2)
        {
            *array = Array::new(Dtype::F16, &array.shape, &array.floats());
        }
    }
    let prepared = fitting.rows.iter().map(|row| model.prepare(row));
    let prepared = prepared.collect::<Result<Vec<_>, _>>()?;
    let texts: Vec<&Tokens> = prepared.iter().flat_map(|row| model.tokens(row)).collect();
    let layers = options.int8.then(|| QuantizedLayers::fit(encoder, &texts, progress));
    let mut layers = layers.transpose()?;
    let mut attempt = |share: f64| -> Result<_, NeuralError> {
        let mut weights = weights.clone();
        let kept = layers.as_mut().map(|layers| layers.apply(share, &mut weights, progress));
        let layers_in_f32 = kept.transpose()?.unwrap_or_default();
        let candidate = with_encoder(model, &sources, &weights)?;
        let after = Outputs::compute(&candidate, &judging, "compressed", progress)?;
        Ok((candidate, CompressionReport { layers_in_f32, ..before.compare(&after) }))
    };
    let (mut best, mut report) = attempt(KEPT_SHARES[0])?;
    for share in &KEPT_SHARES[1..] {
        if !options.int8 || report.agreement >= options.agreement_min {
            break;
        }
        let next = attempt(*share)?;
        if next.1.agreement > report.agreement {
            (best, report) = next;
        }
    }
    let manifest = best.manifest_mut();
    manifest.parent = Some(content_hash(files));
    manifest.version.push_str(if options.int8 { "-int8" } else { "-small" });
    manifest.metrics.insert("agreement".to_owned(), report.agreement);
    let size = |files: &ModelFiles| files.values().map(Vec::len).sum();
    let vocabulary = |model: &Model| model.encoder().map_or(0, |own| own.packed.config.vocabulary);
    (report.bytes_before, report.bytes_after) = (size(files), size(&best.to_files()));
    (report.vocabulary_before, report.vocabulary_after) = (vocabulary(model), vocabulary(&best));
    report.rows_fitted = if options.int8 { fitting.rows.len() } else { 0 };
    Ok((best, report))
}

/// Returns the encoder of a model that [`compress`] takes.
///
/// # Errors
/// [`NeuralError::Folder`] if the model has no encoder, or one in int8.
pub fn compressible_encoder(model: &Model) -> Result<&TextEncoder, NeuralError> {
    let manifest = model.manifest();
    let detail = match model.encoder() {
        Some(encoder) if !encoder.packed.is_quantized() => return Ok(encoder),
        Some(_) => "the encoder is int8 already: start from the original model".to_owned(),
        None if manifest.task == ModelTask::Classification => format!(
            "the network `{}` has no pretrained encoder to quantize: `verdict train --teacher` makes \
             a smaller model of it",
            manifest.network
        ),
        None => format!("the network `{}` has no pretrained encoder to quantize", manifest.network),
    };
    Err(NeuralError::folder("", detail))
}

/// Returns distinct rows that fit and rows that judge, in the order of their hashes. A file that is
/// sorted by label thus gives rows of all labels.
fn divide(dataset: &Dataset) -> Result<(Dataset, Dataset), NeuralError> {
    let hash = |row: usize| row_hash(&dataset.rows[row], 0);
    let mut rows: Vec<usize> = (0..dataset.rows.len()).collect();
    rows.sort_by_cached_key(|row| hash(*row));
    rows.dedup_by_key(|row| hash(*row));
    if rows.len() < ROWS_MIN {
        return Err(NeuralError::training(format!(
            "the calibration file has {} distinct rows: give at least {ROWS_MIN}, better 1,000",
            rows.len()
        )));
    }
    let (fitting, rest) = rows.split_at(FITTING_ROWS_MAX.min(rows.len() / 4));
    Ok((dataset.subset(fitting), dataset.subset(&rest[..JUDGING_ROWS_MAX.min(rest.len())])))
}

/// Returns the model with other files of its encoder, read back as a node would read them.
fn with_encoder(
    model: &Model,
    sources: &ModelFiles,
    weights: &Weights,
) -> Result<Model, NeuralError> {
    let mut files = model.to_files();
    let folder = files.keys().find_map(|path| path.strip_suffix(SETTINGS));
    let folder = folder.unwrap_or_default().to_owned();
    let replaced = sources.clone().into_iter().chain([(WEIGHTS.to_owned(), weights.write())]);
    files.extend(replaced.map(|(name, bytes)| (format!("{folder}{name}"), bytes)));
    Model::from_files(&files)
}
