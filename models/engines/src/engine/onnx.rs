//! Engine of imported ONNX graphs.
//!
//! Each row runs through the graph alone. A graph may mix the rows of a batch, as dynamic
//! quantization does, so no other way keeps the bits of a row independent of its batch.

mod categories;
mod table;
mod text;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::model::{
    ColumnKind, Contribution, Embedding, ModelManifest, ModelOutput, ModelRow, ModelScores,
    ModelTask, ModelValue,
};
use verdict_trees::Link;

pub use table::{COLUMNS_MAX, TableLayout, row_width};
pub use text::{TOKEN_IDS, TOKENIZER};

use super::{Engine, EngineEntry, Lane, RowCost};
use crate::encoder::Pooling;
use crate::folder::{read_file, read_json};
use crate::onnx::{self, Budget, Graph, GraphFile, Tensor, ensure};
use crate::{ModelFiles, NeuralError, occlusion};
use categories::LearntCategories;
use table::TableFeed;
use text::TextFeed;

/// Name of the network and of the engine.
pub const NETWORK: &str = "onnx";
/// The unchanged graph.
pub const GRAPH: &str = "model.onnx";
/// The [`Binding`].
pub const BINDING: &str = "onnx.json";

/// Largest rounding error of a probability that a graph computes.
const ROUNDING_MAX: f64 = 1e-3;
/// Maximum number of values in the output of a row.
const OUTPUTS_MAX: usize = 8_192;
/// Work of a row, in multiply-adds, above which a model would delay the lane of small models.
const SMALL_WORK_MAX: u64 = 1 << 22;
/// Work of all rows of an explanation, in multiply-adds.
const EXPLANATION_WORK: u64 = 1 << 32;

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &[NETWORK],
    read: |manifest, files| Ok(Arc::new(OnnxModel::read(manifest, files)?)),
};

/// Connection of a graph with the columns and labels of its manifest.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    pub input: InputForm,
    /// Name of the graph's output.
    pub output: String,
    pub meaning: OutputForm,
}

/// Conversion of a row to the inputs of a graph.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum InputForm {
    Table(TableLayout),
    /// The tokens of one text or a pair.
    Tokens {
        length_max: usize,
        /// Text that precedes the first text of each row.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        prompt: String,
    },
}

/// Meaning of a graph's output. A single probability or logit belongs to the second of two labels.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum OutputForm {
    Probabilities,
    Logits,
    /// Labels that do not exclude each other. A logit gets a sigmoid of its own.
    SeveralLabels {
        are_logits: bool,
    },
    /// The value of a regression.
    Value,
    Embedding {
        pooling: Option<Pooling>,
        normalised: bool,
    },
}

/// A row as tensors.
pub struct GraphRow {
    tensors: Vec<Tensor>,
    /// Number of tokens without padding; 1 for a table.
    pub(super) tokens: usize,
    pub(super) is_cut: bool,
    /// First column without a value. It is the likely cause if the row fails.
    missing: Option<usize>,
}

#[derive(Debug)]
enum Feed {
    Table(TableFeed),
    Text(Box<TextFeed>),
}

/// A graph with the conversion of rows to its inputs.
#[derive(Debug)]
pub struct BoundGraph {
    graph: Graph,
    feed: Feed,
    categories: LearntCategories,
}

impl BoundGraph {
    /// Compiles a graph. `files` has the tokenizer, if the binding needs one.
    pub fn new(
        file: &GraphFile<'_>,
        binding: &Binding,
        manifest: &ModelManifest,
        files: &ModelFiles,
    ) -> Result<Self, NeuralError> {
        let feed = match &binding.input {
            InputForm::Table(layout) => {
                TableFeed::new(&file.inputs, layout, &manifest.columns).map(Feed::Table)
            }
            InputForm::Tokens { length_max, prompt } => {
                let tokenizer = crate::encoder::read_tokenizer(read_file(files, TOKENIZER)?)?;
                let feed = TextFeed::new(&file.inputs, tokenizer, *length_max, prompt.clone());
                feed.map(Box::new).map(Feed::Text)
            }
        };
        let finds_missing = matches!(&binding.input, InputForm::Table(it) if it.learnt_missing);
        let graph = Graph::new(file, &binding.output, finds_missing).map_err(invalid)?;
        let feed = feed.map_err(invalid)?;
        let mut bound = Self { graph, feed, categories: LearntCategories::default() };
        if let Feed::Table(feed) = &bound.feed
            && manifest.columns.iter().any(|column| column.kind == ColumnKind::Category)
        {
            let nodes = onnx::needed_nodes(file, &binding.output);
            let (inputs, columns) = (feed.mark().map_err(invalid)?, manifest.columns.len());
            let trace = || LearntCategories::trace(&bound.graph, &nodes, &inputs, columns);
            bound.categories = bound.on_best_thread(trace);
        }
        Ok(bound)
    }

    /// Returns the output and the work of an invented row: every number is `level`, and a text has
    /// so many words.
    pub fn try_row(&self, level: i16) -> Result<(Tensor, u64), NeuralError> {
        let tensors = match &self.feed {
            Feed::Table(feed) => feed.invent(level.into()),
            Feed::Text(feed) => feed.invent(level.unsigned_abs().into()),
        };
        let tensors = tensors.map_err(invalid)?;
        let mut budget = self.budget();
        budget.is_trial = true;
        let output = self.on_best_thread(|| self.run(&tensors, &mut budget));
        Ok((output.map_err(invalid)?, budget.work))
    }

    fn run(&self, tensors: &[Tensor], budget: &mut Budget) -> onnx::Result<Tensor> {
        let output = self.graph.run(tensors, budget)?;
        let tokens = tensors.first().filter(|_| matches!(self.feed, Feed::Text(_)));
        let most = OUTPUTS_MAX * tokens.map_or(1, Tensor::size);
        let count = output.data().len();
        ensure!((1..=most).contains(&count), "the output has {count} values, not 1 to {most}");
        Ok(output)
    }

    const fn budget(&self) -> Budget {
        match self.feed {
            Feed::Table(_) => Budget::TABLE,
            Feed::Text(_) => Budget::ENCODER,
        }
    }

    fn on_best_thread<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        if self.graph.uses_rten() { onnx::on_helper_thread(work) } else { work() }
    }
}

/// Creates the error of a graph.
pub fn invalid(detail: String) -> NeuralError {
    NeuralError::folder(GRAPH, detail)
}

/// Returns whether values are one probability, or several that add up to 1.
pub fn are_probabilities(values: &[f64]) -> bool {
    values.iter().all(|value| (-ROUNDING_MAX..=1.0 + ROUNDING_MAX).contains(value))
        && (values.len() == 1 || (values.iter().sum::<f64>() - 1.0).abs() <= ROUNDING_MAX)
}

/// A loaded ONNX model.
pub struct OnnxModel {
    bound: BoundGraph,
    meaning: OutputForm,
    /// Number of values in the output of every row.
    pub(super) width: usize,
    /// Work of a short row, in multiply-adds.
    work: u64,
    pub(super) files: ModelFiles,
}

impl std::fmt::Debug for OnnxModel {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("OnnxModel").field("meaning", &self.meaning).finish_non_exhaustive()
    }
}

impl OnnxModel {
    pub(super) fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<Self, NeuralError> {
        let binding: Binding = read_json(files, BINDING)?;
        let file = GraphFile::read(read_file(files, GRAPH)?).map_err(invalid)?;
        let bound = BoundGraph::new(&file, &binding, manifest, files)?;
        drop(file);
        let own = [GRAPH, BINDING, TOKENIZER].into_iter();
        let own = own.filter_map(|name| Some((name.to_owned(), files.get(name)?.clone())));
        Self::new(bound, binding.meaning, manifest, own.collect())
    }

    /// Runs a trial row, and checks its output against the manifest.
    pub fn new(
        bound: BoundGraph,
        meaning: OutputForm,
        manifest: &ModelManifest,
        files: ModelFiles,
    ) -> Result<Self, NeuralError> {
        let (output, work) = bound.try_row(1)?;
        let width = reduce(&output, meaning, 1).map_err(invalid)?.len();
        let fits = match meaning {
            OutputForm::Embedding { .. } => manifest.task == ModelTask::Embedding,
            OutputForm::Value => manifest.task == ModelTask::Regression && width == 1,
            OutputForm::Probabilities | OutputForm::Logits => manifest.labels.len() == width.max(2),
            OutputForm::SeveralLabels { .. } => manifest.labels.len() == width,
        };
        if !fits {
            return Err(invalid(format!("its {width} outputs do not fit the task and the labels")));
        }
        Ok(Self { bound, meaning, width, work, files })
    }

    fn compute(&self, row: &GraphRow) -> onnx::Result<ModelOutput> {
        let output = self.bound.run(&row.tensors, &mut self.bound.budget())?;
        let values = reduce(&output, self.meaning, row.tokens)?;
        ensure!(values.len() == self.width, "the output has not {} values", self.width);
        ensure!(values.iter().all(|it| (*it as f32).is_finite()), "{}", NeuralError::NOT_FINITE);
        let narrow = |values: Vec<f64>| values.into_iter().map(|value| value as f32).collect();
        let kernel = NETWORK.to_owned();
        let link = match self.meaning {
            OutputForm::Embedding { .. } => {
                return Ok(ModelOutput::Embedding(Embedding { values: narrow(values), kernel }));
            }
            OutputForm::Probabilities => {
                ensure!(are_probabilities(&values), "the outputs are not probabilities");
                Link::Identity
            }
            OutputForm::SeveralLabels { are_logits: true } => Link::Logistic,
            OutputForm::SeveralLabels { are_logits: false } => Link::Identity,
            OutputForm::Value => Link::Value,
            OutputForm::Logits if self.width == 1 => Link::Logistic,
            OutputForm::Logits => Link::Softmax,
        };
        let scores = narrow(link.probabilities(&values));
        Ok(ModelOutput::Scores(ModelScores { scores, ood_distance: None, kernel }))
    }
}

/// Returns the values of an output, pooled over the first `tokens` and normalised if its form says so.
fn reduce(output: &Tensor, form: OutputForm, tokens: usize) -> onnx::Result<Vec<f64>> {
    let mut values = output.data().to_numbers()?;
    let OutputForm::Embedding { pooling, normalised } = form else { return Ok(values) };
    if let Some(pooling) = pooling {
        let pool = |index: usize| {
            let column = values.iter().copied().skip(index).step_by(output.width()).take(tokens);
            match pooling {
                Pooling::Mean => column.sum::<f64>() / tokens as f64,
                Pooling::Cls => column.take(1).sum(),
                Pooling::Max => column.fold(f64::MIN, f64::max),
            }
        };
        values = (0..output.width()).map(pool).collect();
    }
    if normalised {
        let length = values.iter().map(|value| value * value).sum::<f64>().sqrt().max(1e-12);
        values.iter_mut().for_each(|value| *value /= length);
    }
    Ok(values)
}

impl Engine for OnnxModel {
    type Input = GraphRow;

    fn name(&self) -> &'static str {
        NETWORK
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<GraphRow, NeuralError> {
        table::check_row(&manifest.columns, row).map_err(NeuralError::input)?;
        let converted = match &self.bound.feed {
            Feed::Table(feed) => feed.convert(&manifest.columns, row).map(|tensors| {
                let missing = row.iter().position(|cell| *cell == ModelValue::Missing);
                GraphRow { tensors, tokens: 1, is_cut: false, missing }
            }),
            Feed::Text(feed) => feed.convert(row),
        };
        converted.map_err(NeuralError::input)
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        let Feed::Table(feed) = &self.bound.feed else { return None };
        feed.has_code(column, category).or_else(|| self.bound.categories.knows(column, category))
    }

    fn is_cut(&self, row: &GraphRow) -> bool {
        row.is_cut
    }

    fn cost(&self, row: &GraphRow) -> RowCost {
        let units = match self.bound.feed {
            Feed::Table(_) => self.work.div_ceil(SMALL_WORK_MAX) as u32,
            Feed::Text(_) => row.tensors.first().map_or(1, Tensor::size) as u32,
        };
        RowCost { units, bucket: 0 }
    }

    fn run(
        &self,
        manifest: &ModelManifest,
        rows: &[&GraphRow],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let compute = |(index, row): (usize, &&GraphRow)| {
            self.compute(row).map_err(|mut detail| {
                if let Some(column) = row.missing.and_then(|column| manifest.columns.get(column)) {
                    let advice = "give one, or add an imputer to the model";
                    detail += &format!("; column `{}` has no value: {advice}", column.name);
                }
                NeuralError::Input { row: index, detail }
            })
        };
        self.bound.on_best_thread(|| rows.iter().enumerate().map(compute).collect())
    }

    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        let log_odds = |row: &GraphRow| match self.run(manifest, &[row])?.pop() {
            Some(ModelOutput::Scores(output)) if label < output.scores.len() => {
                Ok(match self.meaning {
                    OutputForm::Value => output.scores[label],
                    OutputForm::SeveralLabels { .. } => {
                        let score = output.scores[label];
                        occlusion::log_odds(&[1.0 - score, score], 1)
                    }
                    _ => occlusion::log_odds(&output.scores, label),
                })
            }
            _ => Err(NeuralError::input(format!("the model has no label {label}"))),
        };
        let prepared = self.prepare(manifest, row)?;
        let whole = log_odds(&prepared)?;
        // The trial text has about three tokens.
        let work = self.work.max(1) * prepared.tokens.div_ceil(3).max(1) as u64;
        let evaluations_max = (EXPLANATION_WORK / work).clamp(8, 512) as usize;
        occlusion::leave_one_out(manifest, row, evaluations_max, |variants| {
            let score = |variant| {
                let filled = table::fill_omitted(manifest, row, variant);
                // A column that the graph cannot do without gets no contribution.
                self.prepare(manifest, &filled).and_then(|row| log_odds(&row)).unwrap_or(whole)
            };
            Ok(variants.iter().map(score).collect())
        })
    }

    fn bytes(&self) -> usize {
        let files: usize = self.files.values().map(Vec::len).sum();
        self.bound.graph.bytes() + self.bound.categories.bytes + files
    }

    fn lane(&self) -> Lane {
        match self.bound.feed {
            Feed::Table(_) if self.work <= SMALL_WORK_MAX => Lane::Small,
            Feed::Table(_) | Feed::Text(_) => Lane::Encoder,
        }
    }

    fn files(&self) -> ModelFiles {
        self.files.clone()
    }
}
