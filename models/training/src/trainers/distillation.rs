//! Distillation: a network learns the probabilities of another model (Hinton, Vinyals and Dean 2015).
//!
//! On its own training rows a teacher only repeats the labels. So it also scores altered copies of
//! the rows, which show how it generalises (Tang and others 2019).

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelTask, ModelValue};
use verdict_engines::layers::inputs::count_texts;
use verdict_engines::model::highest;
use verdict_engines::{Dataset, Model, ModelFiles, NeuralError, content_hash, features};
use verdict_stats::calibration::softmax;
use verdict_stats::random::SeededRandom;

use super::{Network, Progress, ReportTable, TrainHost, TrainOptions, Trained};

/// Purpose number of the random sequence that alters rows.
const PURPOSE_COPIES: u64 = 421;
/// Share of the words that a copy loses, and of the other cells that it takes from another row.
const ALTERED_SHARE: f64 = 0.25;
/// Number of rows that the teacher scores between two reports of progress.
const ROWS_PER_STEP: usize = 64;
/// Maximum number of probabilities of the teacher; 1 GiB of memory.
const TARGETS_MAX: usize = 1 << 28;

/// A classification model that teaches a network, with the options of distillation.
#[derive(Clone)]
pub struct Teacher {
    model: Model,
    content_hash: String,
    bytes: usize,
    /// Share of the teacher in the target of a row, 0 to 1. The row's label has the rest.
    pub weight: f32,
    /// Temperature `T`, 0.1 to 20. Targets are proportional to the probabilities to the power `1/T`.
    pub temperature: f32,
    /// Number of altered copies of each training row, 0 to 20.
    pub copies: usize,
}

/// Prints the hash in place of the weights.
impl std::fmt::Debug for Teacher {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { content_hash, weight, temperature, copies, .. } = self;
        write!(formatter, "Teacher({content_hash}, {weight}, {temperature}, {copies})")
    }
}

/// Comparison of a student with its teacher. Shares are of the validation rows, 0 to 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DistillationReport {
    /// Content hash of the teacher.
    pub teacher: String,
    /// Share of rows for which both models give the same label.
    pub agreement: f64,
    /// Accuracy of the teacher, which may have trained on these rows.
    pub teacher_accuracy: f64,
    /// Accuracy of the student.
    pub student_accuracy: f64,
    /// Size of the teacher's files in bytes, without its card.
    pub teacher_bytes: usize,
    /// Size of the student's files in bytes, without its card.
    pub student_bytes: usize,
}

impl Teacher {
    /// Reads a model folder as a teacher with the weight 0.7, the temperature 2 and 2 copies.
    ///
    /// # Errors
    /// [`NeuralError::Folder`] if the folder is corrupted or its model does not classify.
    pub fn from_files(files: &ModelFiles) -> Result<Self, NeuralError> {
        if !files.contains_key("model.json") {
            let detail = "is missing; `verdict model import` converts the model of another library";
            return Err(NeuralError::folder("model.json", detail));
        }
        let model = Model::from_files(files)?;
        if model.manifest().task != ModelTask::Classification {
            let detail = "a teacher must classify, and this model has no labels; to use an \
                          embedding model, first train a teacher on it with --encoder";
            return Err(NeuralError::folder("model.json", detail));
        }
        let without_card = files.iter().filter(|(name, _)| !name.starts_with("card."));
        let bytes = without_card.map(|(_, content)| content.len()).sum();
        let content_hash = content_hash(files);
        Ok(Self { model, content_hash, bytes, weight: 0.7, temperature: 2.0, copies: 2 })
    }

    fn columns(&self) -> &[ModelColumn] {
        &self.model.manifest().columns
    }

    /// Returns the position of each of the teacher's columns in the data. If both have one text
    /// column, its name does not matter.
    fn find_columns(&self, columns: &[ModelColumn]) -> Result<Vec<usize>, NeuralError> {
        let has_one_text = count_texts(columns) == 1 && count_texts(self.columns()) == 1;
        let find = |wanted: &ModelColumn| {
            let ModelColumn { name, kind } = wanted;
            let is_only_text = |column: &ModelColumn| {
                has_one_text && *kind == ColumnKind::Text && column.kind == ColumnKind::Text
            };
            let fits = |column: &ModelColumn| {
                let is_number = column.kind == ColumnKind::Number;
                column.name == *name && is_number == (*kind == ColumnKind::Number)
            };
            let found = columns.iter().position(fits);
            found.or_else(|| columns.iter().position(is_only_text)).ok_or_else(|| {
                NeuralError::training(format!(
                    "the teacher reads the {} column `{name}`, and the inputs have no such column: \
                     add it with --text or --features",
                    format!("{kind:?}").to_lowercase()
                ))
            })
        };
        self.columns().iter().map(find).collect()
    }

    /// Returns the labels of the model.
    #[must_use]
    pub fn labels(&self) -> &[String] {
        &self.model.manifest().labels
    }

    /// Returns the position of each label of the data among the teacher's.
    fn find_labels(&self, labels: &[String]) -> Result<Vec<usize>, NeuralError> {
        let known = self.labels();
        let find = |label: &String| {
            known.iter().position(|name| name == label).ok_or_else(|| {
                NeuralError::training(format!(
                    "the teacher has no label `{label}`: use its labels in the data, such as {}",
                    known[..known.len().min(10)].join(", ")
                ))
            })
        };
        labels.iter().map(find).collect()
    }

    /// Returns the softened probabilities `[rows, labels of the data]`.
    fn score(&self, dataset: &Dataset, host: &mut dyn TrainHost) -> Result<Vec<f32>, NeuralError> {
        let columns = self.find_columns(&dataset.columns)?;
        let labels = self.find_labels(&dataset.label_names)?;
        let mut targets = Vec::with_capacity(dataset.rows.len() * labels.len());
        let steps_max = dataset.rows.len().div_ceil(ROWS_PER_STEP) as u64;
        for (step, rows) in dataset.rows.chunks(ROWS_PER_STEP).enumerate() {
            if host.should_stop() {
                return Err(NeuralError::Interrupted);
            }
            let select = |row: &ModelRow| columns.iter().map(|index| row[*index].clone()).collect();
            let outputs = self.model.predict(&rows.iter().map(select).collect::<Vec<_>>());
            for output in outputs.map_err(|error| error.moved_by(step * ROWS_PER_STEP))? {
                let start = targets.len();
                targets.extend(labels.iter().map(|label| output.scores[*label].max(1e-30).ln()));
                softmax(&mut targets[start..], f64::from(self.temperature));
            }
            host.progress(Progress { step: step as u64 + 1, steps_max, ..Progress::default() });
        }
        Ok(targets)
    }

    /// Reports the properties of the teacher that affect the result.
    fn warn(&self, dataset: &Dataset, host: &mut dyn TrainHost) {
        let manifest = self.model.manifest();
        let absent = manifest.labels.len().saturating_sub(dataset.label_names.len());
        if absent > 0 {
            host.note(format!(
                "the data lacks {absent} of the teacher's labels; so will the student"
            ));
        }
        if dataset.sha256.is_some() && dataset.sha256 == manifest.training_data_sha256 {
            let note = "the teacher was trained on this file and may know the validation rows, so \
                        the figures of both models may be too high: evaluate them on other rows";
            host.note(note.to_owned());
        }
    }
}

/// Refuses a teacher that does not fit the data or the network.
pub(super) fn check(
    dataset: &Dataset,
    network: Network,
    options: &TrainOptions,
) -> Result<(), NeuralError> {
    let Some(teacher) = &options.teacher else { return Ok(()) };
    let is_bag = matches!(network, Network::NgramMlp | Network::TabularMlp | Network::JoinedMlp);
    let detail = if !is_bag && !super::layers::trains(network) {
        "--teacher needs --network bag, tabular, cnn, lstm, gru, transformer or layers"
    } else if !(0.0..=1.0).contains(&teacher.weight) {
        "--teacher-weight is out of its range: give 0 to 1"
    } else if !(0.1..=20.0).contains(&teacher.temperature) {
        "--teacher-temperature is out of its range: give 0.1 to 20"
    } else if teacher.copies > 20 {
        "--teacher-copies is out of its range: give 0 to 20"
    } else if dataset.rows.len() * (1 + teacher.copies) * dataset.label_names.len() > TARGETS_MAX {
        "the teacher's probabilities need more than 1 GiB: lower --teacher-copies or use fewer rows"
    } else {
        teacher.find_columns(&dataset.columns)?;
        return teacher.find_labels(&dataset.label_names).map(drop);
    };
    Err(NeuralError::training(detail))
}

/// Rows and targets of a training, with or without a teacher.
pub(super) struct TrainingSet<'a> {
    /// The data, followed by the altered copies with the teacher's labels.
    pub dataset: Cow<'a, Dataset>,
    /// The training rows and their copies.
    pub train: Vec<usize>,
    /// With a teacher, the target probabilities `[rows, labels]`.
    pub targets: Option<Vec<f32>>,
}

impl<'a> TrainingSet<'a> {
    /// Prepares checked data. Copies contain only cells of the rows in `train`.
    pub fn new(
        original: &'a Dataset,
        train: &[usize],
        options: &TrainOptions,
        host: &mut dyn TrainHost,
    ) -> Result<Self, NeuralError> {
        let Some(teacher) = &options.teacher else {
            return Ok(Self {
                dataset: Cow::Borrowed(original),
                train: train.to_vec(),
                targets: None,
            });
        };
        teacher.warn(original, host);
        let mut dataset = Dataset { times: Vec::new(), ..original.clone() };
        let mut random = SeededRandom::new(options.seed, PURPOSE_COPIES);
        for row in train.repeat(teacher.copies) {
            let donor = &original.rows[train[random.below(train.len())]];
            let cells = original.columns.iter().zip(&original.rows[row]).zip(donor);
            let altered =
                cells.map(|((column, own), other)| alter(column, own, other, &mut random));
            dataset.rows.push(altered.collect());
        }
        host.stage("scoring with the teacher");
        let mut targets = teacher.score(&dataset, host)?;
        host.stage("training");
        for (row, target) in targets.chunks_exact_mut(original.label_names.len()).enumerate() {
            if let Some(label) = original.labels.get(row) {
                target.iter_mut().for_each(|share| *share *= teacher.weight);
                target[*label as usize] += 1.0 - teacher.weight;
            } else {
                dataset.labels.push(highest(target) as u32);
            }
        }
        let train = train.iter().copied().chain(original.rows.len()..dataset.rows.len()).collect();
        Ok(Self { dataset: Cow::Owned(dataset), train, targets: Some(targets) })
    }
}

/// Returns a cell of a copy. A text loses some words and gains a part of the other text.
fn alter(
    column: &ModelColumn,
    own: &ModelValue,
    other: &ModelValue,
    random: &mut SeededRandom,
) -> ModelValue {
    let (ColumnKind::Text, ModelValue::Text(text)) = (column.kind, own) else {
        return if random.unit() < ALTERED_SHARE { other } else { own }.clone();
    };
    let mut words: Vec<&str> = text.split_whitespace().collect();
    words.retain(|_| random.unit() >= ALTERED_SHARE);
    let donated: Vec<&str> = features::text(other).unwrap_or_default().split_whitespace().collect();
    let length = random.below(donated.len() / 2 + 1);
    let start = random.below(donated.len() - length + 1);
    let place = random.below(words.len() + 1);
    words.splice(place..place, donated[start..start + length].iter().copied());
    if words.is_empty() { own.clone() } else { ModelValue::Text(words.join(" ")) }
}

/// Adds the comparison with the teacher, if there is one, to the report of a student.
pub(super) fn compare(
    trained: &mut Trained,
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<(), NeuralError> {
    let Some(teacher) = &options.teacher else { return Ok(()) };
    host.stage("comparing with the teacher");
    let part = dataset.subset(&trained.held_out.rows);
    let label = |scores: &[f32]| highest(scores) as u32;
    let taught: Vec<u32> =
        teacher.score(&part, host)?.chunks_exact(part.label_names.len()).map(label).collect();
    let learned: Vec<u32> = trained.held_out.scores.iter().map(|scores| label(scores)).collect();
    let share_equal = |left: &[u32], right: &[u32]| {
        let equal = left.iter().zip(right).filter(|(left, right)| left == right).count();
        equal as f64 / left.len().max(1) as f64
    };
    let report = DistillationReport {
        teacher: teacher.content_hash.clone(),
        agreement: share_equal(&taught, &learned),
        teacher_accuracy: share_equal(&taught, &part.labels),
        student_accuracy: share_equal(&learned, &part.labels),
        teacher_bytes: teacher.bytes,
        student_bytes: trained.model.to_files().values().map(Vec::len).sum(),
    };
    let row = |name: &str, accuracy: f64, agreement: f64, bytes: usize| {
        vec![
            name.to_owned(),
            format!("{accuracy:.4}"),
            format!("{agreement:.4}"),
            bytes.to_string(),
        ]
    };
    let rows = vec![
        row("teacher", report.teacher_accuracy, 1.0, report.teacher_bytes),
        row("student", report.student_accuracy, report.agreement, report.student_bytes),
    ];
    let header = ["model", "accuracy", "agreement", "bytes"];
    trained.report.tables.push(ReportTable::new("Distillation", &header, rows));
    trained.report.distillation = Some(report);
    Ok(())
}
