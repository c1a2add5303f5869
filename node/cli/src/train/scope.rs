//! Results of `eval` and `predict` beside the best label: levels, distances and nearest rows.

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::model::{ModelRow, ModelScores};
use verdict_engines::{Dataset, LevelGroups, LevelReport, Model, NeuralError, ScopeReport};

use super::print_measures;
use crate::Failure;
use crate::output::Output;
use crate::tables::added_columns;

/// Measures of the levels and of the out-of-distribution threshold.
pub(super) struct ScopeMeasures {
    pub levels: Vec<LevelReport>,
    pub scope: Option<ScopeReport>,
}

fn require_threshold(model: &Model, option: &str) -> Result<(), Failure> {
    model.manifest().ood_threshold.map(drop).ok_or_else(|| {
        Failure::new(format!("the model has no out-of-distribution threshold: leave out {option}"))
    })
}

/// Checks `--outlier-label` before the rows are scored.
pub(super) fn check_outlier_label(
    model: &Model,
    dataset: &Dataset,
    label: &String,
) -> Result<(), Failure> {
    if !dataset.label_names.contains(label) {
        return Err(Failure::new(format!(
            "no row has the label `{label}`: correct --outlier-label"
        )));
    }
    require_threshold(model, "--outlier-label")
}

impl ScopeMeasures {
    pub(super) fn new(
        model: &Model,
        dataset: &Dataset,
        outputs: &[ModelScores],
        outlier_label: Option<&str>,
    ) -> Self {
        let scope = model.measure_scope(dataset, outputs, outlier_label.or(model.outlier_label()));
        Self {
            levels: model.measure_levels(dataset, outputs),
            scope: scope.filter(|_| model.has_head() || outlier_label.is_some()),
        }
    }

    pub(super) fn print(&self, output: &Output) {
        for level in &self.levels {
            let mut measures = json!(level);
            measures.as_object_mut().and_then(|members| members.shift_remove("name"));
            print_measures(&format!("Level {}", level.name), &measures, output);
        }
        if let Some(scope) = &self.scope {
            print_measures("Out of distribution", &json!(scope), output);
        }
    }
}

/// Arguments of `predict` for further columns.
#[derive(Debug, Args)]
pub(super) struct DetailArgs {
    /// Add the columns `ood_distance` and `out_of_distribution`. Models that were trained with
    /// --encoder always add them.
    #[arg(long)]
    distance: bool,
    /// Add the N nearest training rows of a model that was trained with --neighbours.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=20))]
    neighbours: Option<u8>,
}

/// Columns that `predict` adds after the label and its score.
pub(super) struct DetailColumns<'a> {
    pub names: Vec<String>,
    model: &'a Model,
    levels: Vec<LevelGroups>,
    threshold: Option<f64>,
    neighbours: usize,
}

impl<'a> DetailColumns<'a> {
    pub(super) fn new(
        arguments: &DetailArgs,
        model: &'a Model,
        columns: &[String],
    ) -> Result<Self, Failure> {
        if arguments.distance {
            require_threshold(model, "--distance")?;
        }
        let neighbours = usize::from(arguments.neighbours.unwrap_or(0));
        if neighbours > 0 && !model.has_neighbours() {
            return Err(Failure::new(
                "the model contains no training rows: train it with --encoder and --neighbours",
            ));
        }
        let levels = model.levels();
        let threshold =
            model.manifest().ood_threshold.filter(|_| arguments.distance || model.has_head());
        let mut names = Vec::new();
        for name in levels.iter().map(|level| &level.level().name) {
            names.extend(added_columns(
                columns,
                [&format!("predicted_{name}"), &format!("score_{name}")],
            )?);
        }
        if threshold.is_some() {
            names.extend(added_columns(columns, ["ood_distance", "out_of_distribution"])?);
        }
        for rank in 1..=neighbours {
            names.extend(added_columns(columns, [&format!("neighbour_{rank}")])?);
        }
        Ok(Self { names, model, levels, threshold, neighbours })
    }

    /// Returns the cells of a row in the order of the names. A level shows the group of the
    /// predicted label, so the cells never contradict each other.
    pub(super) fn cells(
        &self,
        row: &ModelRow,
        output: &ModelScores,
    ) -> Result<Vec<Json>, NeuralError> {
        let best = output.scores.iter().enumerate().max_by(|left, right| left.1.total_cmp(right.1));
        let mut cells = Vec::with_capacity(self.names.len());
        for level in &self.levels {
            let (group, sum) = best.and_then(|(at, _)| level.group_of(at, &output.scores)).unzip();
            cells.extend([json!(group), json!(sum)]);
        }
        if let Some(threshold) = self.threshold {
            let is_far =
                output.ood_distance.is_some_and(|distance| f64::from(distance) > threshold);
            cells.extend([json!(output.ood_distance), json!(is_far)]);
        }
        if self.neighbours > 0 {
            let nearest = self.model.neighbours(row, self.neighbours)?;
            cells.extend(nearest.iter().map(|neighbour| json!(neighbour.to_string())));
        }
        Ok(cells)
    }
}
