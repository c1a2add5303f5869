//! Files of a head's folder. The encoder is a copy below `encoder/`.

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelManifest, ModelTask};

use super::titles::{Titles, TitlesFile};
use super::{
    DenseLayer, Embedder, Head, Members, Neighbours, Novelty, OUTPUTS_MAX, Outputs, Pool,
    SampleSpace, SparseLayer, TEXTS_MAX,
};
use crate::encoder::Pooling;
use crate::features::stored::{ColumnFile, read_space, write_space};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{FEATURES, FORMAT, check_features, native_files, nest, read_json, read_nested};
use crate::levels::{self, Level};
use crate::{ModelFiles, NeuralError};

const ENCODER: &str = "encoder/";
/// File with the texts of the stored training rows.
const NEIGHBOURS: &str = "neighbours.json";

/// `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FeaturesFile {
    format: u32,
    hidden: usize,
    references: usize,
    neighbours: bool,
    outlier_label: Option<String>,
    pool: Pool,
    novelty: Novelty,
    levels: Vec<Level>,
    columns: Vec<ColumnFile>,
    /// Without it the head pools by the mean, whatever its encoder says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pooling: Option<Pooling>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    titles: Option<TitlesFile>,
}

/// Writes the files beside the manifest.
pub fn write(head: &Head) -> ModelFiles {
    let members = &head.members;
    let mut files = ModelFiles::new();
    let mut tensors = TensorWriter::default();
    members.ngram_svm.write("ngram_svm", &mut tensors);
    members.joined_ngrams.write("joined_ngrams", &mut tensors);
    members.joined_embedding.write("joined_embedding", &mut tensors);
    members.hidden.write("hidden", &mut tensors);
    members.output.write("output", &mut tensors);
    members.centroids.write("centroids", &mut tensors);
    tensors.floats("centre", vec![members.centre.len()], &members.centre);
    members.references.write("references", &mut tensors);
    if let Some(Neighbours { ngrams, labels, texts }) = &members.neighbours {
        ngrams.write("neighbours", &mut tensors);
        tensors.integers("neighbours.labels", labels);
        files.insert(NEIGHBOURS.to_owned(), serde_json::to_vec(texts).unwrap_or_default());
    }
    let features = FeaturesFile {
        format: FORMAT,
        hidden: members.hidden.outputs(),
        references: members.references.outputs(),
        neighbours: members.neighbours.is_some(),
        outlier_label: head.outlier_label.clone(),
        pool: head.pool.clone(),
        novelty: head.novelty,
        levels: members.outputs.levels.iter().map(|level| level.level.clone()).collect(),
        columns: write_space(&members.space.features, &mut tensors),
        pooling: head.encoder.other_pooling(),
        titles: head.titles.as_ref().map(|titles| titles.write(&mut tensors)),
    };
    files.extend(native_files(&features, &tensors));
    nest(&mut files, ENCODER, head.encoder.files());
    files
}

/// Reads the model of a folder.
pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<Head, NeuralError> {
    let refuse = |detail: &str| NeuralError::folder(FEATURES, detail);
    let file: FeaturesFile = read_json(files, FEATURES)?;
    check_features(file.format, file.columns.len(), manifest)?;
    let tensors = &TensorReader::open(files)?;
    let features = read_space(file.columns, manifest, tensors)?;
    let texts = features.text_ranges().len();
    if manifest.task != ModelTask::Classification || !(1..=TEXTS_MAX).contains(&texts) {
        return Err(refuse(&format!("a head is a classifier with 1 to {TEXTS_MAX} text columns")));
    }
    let outputs = Outputs {
        labels: manifest.labels.len(),
        levels: levels::resolve(&file.levels, &manifest.labels).map_err(|text| refuse(&text))?,
        has_outliers: file.outlier_label.is_some(),
    };
    let (count, sparse) = (outputs.count(), features.len());
    if ![count, file.hidden, file.references].iter().all(|size| (1..=OUTPUTS_MAX).contains(size)) {
        return Err(refuse("the number of labels, `hidden` or `references` is out of range"));
    }
    let mut encoder = read_nested(files, ENCODER, Embedder::from_files)?;
    if let Embedder::Native { pooling, .. } = &mut encoder {
        *pooling = file.pooling.unwrap_or(Pooling::Mean);
    }
    let space = SampleSpace::new(features, &encoder);
    let embedding = space.embedding_width();
    let read_stored_rows = || read_neighbours([file.references, sparse], manifest, files, tensors);
    let members = Members {
        ngram_svm: SparseLayer::read("ngram_svm", [count, sparse], tensors)?,
        joined_ngrams: SparseLayer::read("joined_ngrams", [count, sparse], tensors)?,
        joined_embedding: DenseLayer::read("joined_embedding", [count, embedding], tensors)?,
        hidden: DenseLayer::read("hidden", [file.hidden, space.dense_width()], tensors)?,
        output: DenseLayer::read("output", [count, file.hidden], tensors)?,
        centre: tensors.floats("centre", &[space.pools_width()])?,
        centroids: DenseLayer::read("centroids", [count, space.pools_width()], tensors)?,
        references: DenseLayer::read("references", [file.references, embedding], tensors)?,
        neighbours: file.neighbours.then(read_stored_rows).transpose()?,
        space,
        outputs,
    };
    let FeaturesFile { pool, novelty, outlier_label, titles, .. } = file;
    if !pool.is_sound(members.count(), &members.outputs) {
        return Err(refuse("`pool` does not have one finite weight per member and level"));
    }
    if !novelty.centres.iter().chain(&novelty.weights).all(|value| value.is_finite()) {
        return Err(refuse("`novelty` is not finite"));
    }
    let titles = titles.map(|titles| Titles::read(&titles, &members, tensors)).transpose()?;
    Ok(Head { encoder, members: members.into(), pool, novelty, outlier_label, titles })
}

/// Reads the stored training rows. `shape` is `[rows, features]`.
fn read_neighbours(
    shape: [usize; 2],
    manifest: &ModelManifest,
    files: &ModelFiles,
    tensors: &TensorReader<'_>,
) -> Result<Neighbours, NeuralError> {
    let labels = tensors.integers("neighbours.labels")?;
    let texts: Vec<String> = read_json(files, NEIGHBOURS)?;
    let is_known = |label: &u32| (*label as usize) < manifest.labels.len();
    if labels.len() != shape[0] || texts.len() != shape[0] || !labels.iter().all(is_known) {
        let detail = "every stored row needs one text and one known label";
        return Err(NeuralError::folder(NEIGHBOURS, detail));
    }
    Ok(Neighbours { ngrams: SparseLayer::read("neighbours", shape, tensors)?, labels, texts })
}
