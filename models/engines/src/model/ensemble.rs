//! Fitted ensemble: whole models, and a rule that combines their probabilities.
//!
//! Its folder holds each member's folder below `members/`. One content hash thus covers the members
//! and their weights, and a rollback restores them together.

mod combination;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::model::{
    Contribution, FALLBACK_KERNEL_SUFFIX, ModelColumn, ModelManifest, ModelOutput, ModelRow,
    ModelScores, ModelTask,
};

pub use combination::Combination;

use super::Model;
use crate::engine::{Engine, Lane, PreparedRow, RowCost};
use crate::folder::{nest, read_json, read_nested};
use crate::{ModelFiles, NeuralError};

/// Name of the network and of the engine.
pub const NETWORK: &str = "ensemble";
/// Maximum number of members.
pub const MEMBERS_MAX: usize = 8;
const FILE: &str = "ensemble.json";

/// `ensemble.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EnsembleFile {
    members: usize,
    combination: Combination,
}

/// A model, with the positions of its columns and labels among those of the ensemble.
#[derive(Debug, Clone)]
pub struct Member {
    pub model: Model,
    pub columns: Vec<usize>,
    labels: Vec<usize>,
    ensemble_labels: usize,
}

impl Member {
    /// Matches a model to the manifest of the ensemble. The error is a sentence about the model.
    pub fn new(model: Model, ensemble: &ModelManifest) -> Result<Self, String> {
        let own = model.manifest();
        if own.task != ModelTask::Classification {
            return Err("it gives no probabilities of labels: name a classifier".to_owned());
        }
        if own.network == NETWORK {
            return Err("it is an ensemble: name the folders below its `members`".to_owned());
        }
        let names = ensemble.columns.iter().map(|column| &column.name);
        let positions: BTreeMap<&String, usize> = names.zip(0..).collect();
        let find_column = |column: &ModelColumn| {
            let position = positions.get(&column.name).copied();
            position.filter(|at| ensemble.columns[*at].kind == column.kind).ok_or_else(|| {
                let kind = format!("{:?}", column.kind).to_lowercase();
                format!("it reads `{}` as a {kind}: give the ensemble such a column", column.name)
            })
        };
        let columns = own.columns.iter().map(find_column).collect::<Result<_, _>>()?;
        let positions: BTreeMap<&String, usize> = ensemble.labels.iter().zip(0..).collect();
        let find_label = |label: &String| {
            positions.get(label).copied().ok_or_else(|| format!("its label `{label}` is unknown"))
        };
        let labels = own.labels.iter().map(find_label).collect::<Result<_, _>>()?;
        Ok(Self { model, columns, labels, ensemble_labels: ensemble.labels.len() })
    }

    /// Returns the member's cells of a row of the ensemble.
    pub fn project(&self, row: &ModelRow) -> ModelRow {
        self.columns.iter().filter_map(|column| row.get(*column).cloned()).collect()
    }

    /// Orders the member's probabilities by the labels of the ensemble. Other labels get 0.
    pub fn align(&self, scores: &[f32]) -> Vec<f64> {
        let mut aligned = vec![0.0; self.ensemble_labels];
        for (label, score) in self.labels.iter().zip(scores) {
            aligned[*label] = f64::from(*score);
        }
        aligned
    }
}

/// The engine of a fitted ensemble.
#[derive(Debug, Clone)]
pub struct Ensemble {
    pub members: Vec<Member>,
    pub combination: Combination,
}

/// A row as each member prepared it. If one member is selected, the others have no row.
pub struct EnsembleInput {
    rows: Vec<Option<PreparedRow>>,
    selected: Option<usize>,
}

fn member_folder(position: usize) -> String {
    format!("members/{}/", position + 1)
}

impl Ensemble {
    /// Reads a folder whose manifest has been checked.
    pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<Self, NeuralError> {
        let EnsembleFile { members: count, combination } = read_json(files, FILE)?;
        if manifest.task != ModelTask::Classification || !(2..=MEMBERS_MAX).contains(&count) {
            let detail = format!("an ensemble is a classifier with 2 to {MEMBERS_MAX} members");
            return Err(NeuralError::folder(FILE, detail));
        }
        if !combination.is_sound(count, manifest) {
            let detail = "`combination` does not fit the members, the labels or the columns";
            return Err(NeuralError::folder(FILE, detail));
        }
        let read_member = |files: &ModelFiles| {
            // This check comes first, because it bounds the recursion.
            if files.contains_key(FILE) {
                return Err(NeuralError::folder(FILE, "a member cannot be an ensemble"));
            }
            Member::new(Model::from_files(files)?, manifest)
                .map_err(|detail| NeuralError::folder("model.json", detail))
        };
        let members = (0..count).map(|at| read_nested(files, &member_folder(at), read_member));
        Ok(Self { members: members.collect::<Result<_, _>>()?, combination })
    }

    /// Runs one member on the rows that need it, bucket by bucket.
    fn run_member(
        &self,
        position: usize,
        inputs: &[&EnsembleInput],
    ) -> Result<Vec<Option<ModelScores>>, NeuralError> {
        let mut buckets: BTreeMap<u32, (Vec<usize>, Vec<&PreparedRow>)> = BTreeMap::new();
        for (index, input) in inputs.iter().enumerate() {
            if let Some(Some(row)) = input.rows.get(position) {
                buckets.entry(row.cost().bucket).or_default().extend([(index, row)]);
            }
        }
        let mut results = vec![None; inputs.len()];
        for (indexes, rows) in buckets.into_values() {
            let outputs = self.members[position]
                .model
                .run(&rows)
                .map_err(|error| error.renumbered(&indexes))?;
            for (index, output) in indexes.into_iter().zip(outputs) {
                if let ModelOutput::Scores(scores) = output {
                    results[index] = Some(scores);
                }
            }
        }
        Ok(results)
    }

    /// Combines the outputs for one row. Its distance is the largest of the members' distances,
    /// each divided by its threshold.
    fn combine(
        &self,
        outputs: &[Option<&ModelScores>],
        selected: Option<usize>,
    ) -> Option<ModelScores> {
        let mut aligned = vec![Vec::new(); self.members.len()];
        let mut distances = Vec::new();
        let mut kernels = vec![NETWORK];
        for ((member, output), aligned) in self.members.iter().zip(outputs).zip(&mut aligned) {
            let Some(output) = output else { continue };
            *aligned = member.align(&output.scores);
            let threshold = member.model.manifest().ood_threshold.filter(|limit| *limit > 1e-6);
            distances.extend(output.ood_distance.zip(threshold).map(|(x, limit)| x / limit as f32));
            if !kernels.contains(&output.kernel.as_str()) {
                kernels.push(&output.kernel);
            }
        }
        // A node recognises a fallback from a lost device by the end of the name.
        kernels.sort_by_key(|kernel| kernel.ends_with(FALLBACK_KERNEL_SUFFIX));
        Some(ModelScores {
            scores: self.combination.combine(&aligned, selected)?,
            ood_distance: distances.into_iter().reduce(f32::max),
            kernel: kernels.join("+"),
        })
    }
}

impl Engine for Ensemble {
    type Input = EnsembleInput;

    fn name(&self) -> &'static str {
        NETWORK
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        let knows = |member: &Member| {
            member.model.knows(member.columns.iter().position(|at| *at == column)?, category)
        };
        self.members.iter().filter_map(knows).max()
    }

    fn prepare(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
    ) -> Result<EnsembleInput, NeuralError> {
        let (cells, columns) = (row.len(), manifest.columns.len());
        if cells != columns {
            return Err(NeuralError::input(format!("{cells} cells, the model reads {columns}")));
        }
        let selected = self.combination.select(row);
        let rows = self.members.iter().enumerate().map(|(position, member)| {
            let takes_part = selected.is_none_or(|selected| selected == position);
            takes_part.then(|| member.model.prepare(&member.project(row))).transpose()
        });
        Ok(EnsembleInput { rows: rows.collect::<Result<_, _>>()?, selected })
    }

    fn is_cut(&self, input: &EnsembleInput) -> bool {
        input.rows.iter().flatten().any(PreparedRow::is_cut)
    }

    fn cost(&self, input: &EnsembleInput) -> RowCost {
        let costs = input.rows.iter().flatten().map(PreparedRow::cost);
        RowCost {
            units: costs.clone().fold(0, |sum, cost| sum.saturating_add(cost.units)),
            bucket: costs.map(|cost| cost.bucket).max().unwrap_or(0),
        }
    }

    fn run(
        &self,
        _: &ModelManifest,
        inputs: &[&EnsembleInput],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let members = (0..self.members.len()).map(|position| self.run_member(position, inputs));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let outputs = inputs.iter().enumerate().map(|(row, input)| {
            let outputs: Vec<_> = members.iter().map(|member| member[row].as_ref()).collect();
            self.combine(&outputs, input.selected).map(ModelOutput::Scores).ok_or_else(|| {
                NeuralError::input("a member of the ensemble gave no probabilities").moved_by(row)
            })
        });
        outputs.collect()
    }

    /// Returns the weighted sum of the members' own explanations. It keeps the SHAP values of
    /// trees, and it also explains a vote, which rarely changes when one word is left out.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        let selected = Engine::prepare(self, manifest, row)?.selected;
        if label >= manifest.labels.len() {
            return Err(NeuralError::input(format!("the model has no label {label}")));
        }
        let mut merged: Vec<Contribution> = Vec::new();
        for (position, member) in self.members.iter().enumerate() {
            let weight = self.combination.influence(position, label, selected) as f32;
            let own = member.labels.iter().position(|own| *own == label);
            let Some(own) = own.filter(|_| weight != 0.0) else { continue };
            for part in member.model.explain(&member.project(row), own, usize::MAX)? {
                let value = weight * part.value;
                match merged.iter_mut().find(|known| is_same_part(known, &part)) {
                    Some(known) => known.value += value,
                    None => merged.push(Contribution { value, ..part }),
                }
            }
        }
        Ok(merged)
    }

    fn bytes(&self) -> usize {
        self.members.iter().map(|member| member.model.bytes()).sum()
    }

    /// Returns the lane of the slowest member.
    fn lane(&self) -> Lane {
        let lanes = self.members.iter().map(|member| member.model.lane());
        lanes.max_by_key(|lane| *lane as u8).unwrap_or(Lane::Small)
    }

    fn files(&self) -> ModelFiles {
        let file =
            EnsembleFile { members: self.members.len(), combination: self.combination.clone() };
        let json = serde_json::to_vec_pretty(&file).unwrap_or_default();
        let mut files = ModelFiles::from([(FILE.to_owned(), json)]);
        for (position, member) in self.members.iter().enumerate() {
            nest(&mut files, &member_folder(position), member.model.to_files());
        }
        files
    }
}

fn is_same_part(left: &Contribution, right: &Contribution) -> bool {
    left.span == right.span
        && left.column == right.column
        && (left.span.is_some() || left.feature == right.feature)
}
