//! Results beside the best label: coarser levels, rows that are out of scope, and nearest rows.

use serde::Serialize;
use verdict_config::model::{ModelRow, ModelScores};
use verdict_stats::metrics::auc;

use super::ensemble::Ensemble;
use super::{Model, highest};
use crate::engine::head::{Head, Neighbour};
use crate::levels::{self, LevelGroups};
use crate::{Dataset, NeuralError};

/// Accuracy at one level of a hierarchy.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LevelReport {
    /// Name of the level.
    pub name: String,
    /// Number of its groups.
    pub groups: usize,
    /// Share of rows whose true group has the highest sum of probabilities.
    pub accuracy_of_best_sum: f64,
    /// Share of rows whose predicted label is in the true group.
    pub accuracy: f64,
    /// Number of rows whose true label has no group. They count as wrong.
    pub without_group: usize,
}

/// Effect of the out-of-distribution threshold on labelled rows. A share is `None` without rows.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ScopeReport {
    /// Number of rows in scope.
    pub n_in_scope: usize,
    /// Number of rows out of scope.
    pub n_out_of_scope: usize,
    /// Accuracy on all rows in scope, within the threshold or not.
    pub in_scope_accuracy: Option<f64>,
    /// Share of the rows in scope that are within the model's threshold.
    pub in_scope_kept: Option<f64>,
    /// Share of the rows out of scope that exceed the model's threshold.
    pub out_of_scope_recall: Option<f64>,
    /// The recall at the threshold that keeps 95 percent of these rows in scope.
    pub recall_at_95_kept: Option<f64>,
    /// Area under the ROC curve of the distance.
    pub auc: Option<f64>,
}

fn share(flags: impl ExactSizeIterator<Item = bool>) -> Option<f64> {
    let count = flags.len();
    (count > 0).then(|| flags.filter(|flag| *flag).count() as f64 / count as f64)
}

fn label_of_each_row(dataset: &Dataset) -> impl ExactSizeIterator<Item = &str> + Clone {
    let name = |label: &u32| dataset.label_names.get(*label as usize).map_or("", String::as_str);
    dataset.labels.iter().map(name)
}

impl Model {
    /// Returns the model's head over an encoder, or that of its first member with one.
    pub fn head(&self) -> Option<&Head> {
        let of_member = || self.ensemble()?.members.iter().find_map(|member| member.model.head());
        self.engine.as_any().downcast_ref().or_else(of_member)
    }

    fn ensemble(&self) -> Option<&Ensemble> {
        self.engine.as_any().downcast_ref()
    }

    pub(super) fn has_extended_head(&self) -> bool {
        match self.ensemble() {
            Some(ensemble) => {
                ensemble.members.iter().any(|member| member.model.has_extended_head())
            }
            None => self.head().is_some_and(Head::is_extended),
        }
    }

    /// Returns whether the model is a head from titles, which labels correct and do not replace.
    #[must_use]
    pub fn has_titles(&self) -> bool {
        self.engine_as::<Head>().is_some_and(|head| head.titles.is_some())
    }

    /// Returns whether the model, or one of its members, is a head over an encoder.
    #[must_use]
    pub fn has_head(&self) -> bool {
        self.head().is_some()
    }

    /// Returns the label that marked out-of-scope examples in the training data.
    #[must_use]
    pub fn outlier_label(&self) -> Option<&str> {
        self.head()?.outlier_label.as_deref()
    }

    /// Returns the levels above the labels, from the finest to the coarsest. An ensemble has those
    /// of its first head, if they cover all its labels.
    #[must_use]
    pub fn levels(&self) -> Vec<LevelGroups> {
        let levels = self.head().into_iter().flat_map(|head| &head.members.outputs.levels);
        let levels: Vec<_> = levels.map(|level| level.level.clone()).collect();
        levels::resolve(&levels, &self.manifest.labels).unwrap_or_default()
    }

    /// Returns whether the model contains training rows for [`Self::neighbours`].
    #[must_use]
    pub fn has_neighbours(&self) -> bool {
        match self.ensemble() {
            Some(ensemble) => ensemble.members.iter().any(|member| member.model.has_neighbours()),
            None => self.head().is_some_and(|head| head.members.neighbours.is_some()),
        }
    }

    /// Returns up to `count` of the stored training rows, the nearest first.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the row does not fit.
    pub fn neighbours(&self, row: &ModelRow, count: usize) -> Result<Vec<Neighbour>, NeuralError> {
        let mut members = self.ensemble().into_iter().flat_map(|ensemble| &ensemble.members);
        if let Some(member) = members.find(|member| member.model.has_neighbours()) {
            return member.model.neighbours(&member.project(row), count);
        }
        match self.engine.as_any().downcast_ref::<Head>() {
            Some(head) => head.find_neighbours(&self.manifest, row, count),
            None => Ok(Vec::new()),
        }
    }

    /// Measures each level, from the scores of each row. A code that the model does not know can
    /// still be right at a coarser level.
    #[must_use]
    pub fn measure_levels(&self, dataset: &Dataset, outputs: &[ModelScores]) -> Vec<LevelReport> {
        let measure = |level: &LevelGroups| {
            let groups = label_of_each_row(dataset).map(|label| level.level.find_group(label));
            let rows = groups.clone().zip(outputs.iter().map(|output| &output.scores));
            let by_sum = rows.clone().map(|(truth, row)| truth == Some(level.best_group(row).0));
            let by_label = rows.map(|(truth, row)| {
                level.group_of(highest(row), row).is_some_and(|(group, _)| truth == Some(group))
            });
            LevelReport {
                name: level.level.name.clone(),
                groups: level.names.len(),
                accuracy_of_best_sum: share(by_sum).unwrap_or(0.0),
                accuracy: share(by_label).unwrap_or(0.0),
                without_group: groups.filter(Option::is_none).count(),
            }
        };
        self.levels().iter().map(measure).collect()
    }

    /// Measures the out-of-distribution threshold, from the scores of each row. The rows with
    /// `outlier_label` are out of scope; without one, all rows with labels that the model does not
    /// know. Returns `None` if the model has no threshold.
    #[must_use]
    pub fn measure_scope(
        &self,
        dataset: &Dataset,
        outputs: &[ModelScores],
        outlier_label: Option<&str>,
    ) -> Option<ScopeReport> {
        let threshold = self.manifest.ood_threshold?;
        let labels = &self.manifest.labels;
        let (mut inside, mut outside, mut right) = (Vec::new(), Vec::new(), Vec::new());
        for (label, output) in label_of_each_row(dataset).zip(outputs) {
            let distance = f64::from(output.ood_distance.unwrap_or(0.0));
            let is_unknown = || !labels.iter().any(|known| known == label);
            if outlier_label.map_or_else(is_unknown, |outlier| outlier == label) {
                outside.push(distance);
            } else {
                inside.push(distance);
                right.push(labels.get(highest(&output.scores)).is_some_and(|best| best == label));
            }
        }
        inside.sort_by(f64::total_cmp);
        let recall = |threshold: f64| share(outside.iter().map(|distance| *distance > threshold));
        let at_95 = inside.iter().take((inside.len() * 95).div_ceil(100)).next_back();
        let is_outside = [vec![false; inside.len()], vec![true; outside.len()]].concat();
        Some(ScopeReport {
            n_in_scope: inside.len(),
            n_out_of_scope: outside.len(),
            in_scope_accuracy: share(right.into_iter()),
            in_scope_kept: share(inside.iter().map(|distance| *distance <= threshold)),
            out_of_scope_recall: recall(threshold),
            recall_at_95_kept: at_95.copied().and_then(recall),
            auc: auc(&[&inside[..], &outside[..]].concat(), &is_outside),
        })
    }
}
