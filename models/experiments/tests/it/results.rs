//! Tests of the analysis, on summaries that they fill directly.

mod caps;
mod decisions;
mod health;
mod history;
mod numbers;
mod reports;
mod simulation;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_experiments::analysis::analyse;
use verdict_experiments::coverage::Coverage;
use verdict_experiments::design::Design;
use verdict_experiments::history::History;
use verdict_experiments::result::{ExperimentResult, PlannedTest, RecommendedAction as Action};
use verdict_experiments::summary::{Cell, CellKey, Period, Summary, Sums};
use verdict_experiments::thompson::{Wait, next_slice};

const HOUR_MS: i64 = 3_600_000;

/// An experiment with its data and its clock.
#[derive(Clone)]
struct Run {
    design: Design,
    summary: Summary,
    coverage: Coverage,
    history: History,
    now: TimestampMs,
}

fn merged(mut base: Json, members: &Json) -> Json {
    base.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    base
}

fn cell(slice: u32, arm: u8) -> CellKey {
    CellKey { segment: None, arm, slice }
}

/// Returns the members of an experiment with equal arms.
fn arms(count: usize) -> Json {
    let name = |arm| if arm == 0 { "control".to_owned() } else { format!("arm{arm}") };
    let arms: Vec<_> = (0..count).map(|arm| json!({ "name": name(arm), "weight": 1 })).collect();
    json!({ "arms": arms, "slices": [{ "until": 10, "weights": vec![1; count] }] })
}

impl Run {
    /// Starts an experiment with these members. The name of a metric selects its definition.
    fn new(members: Json) -> Self {
        let base = json!({
            "experiment": "checkout", "state": "running", "started_at": "2026-01-01", "metrics": ["paid"],
        });
        let experiment = serde_json::from_value(merged(merged(base, &arms(2)), &members)).unwrap();
        let mut design = Design::resolve(experiment, &Default::default(), &Default::default());
        let defaults = std::mem::take(&mut design.metrics);
        let guardrails = design.experiment.guardrails.iter().map(|guardrail| &guardrail.metric);
        for name in design.experiment.metrics.iter().chain(guardrails) {
            let own = match name.as_str() {
                "fraud" => json!({ "direction": "decrease" }),
                "loss" => json!({ "type": "sum", "direction": "decrease" }),
                "sum" | "ratio" => json!({ "type": name }),
                "cuped" => json!({ "type": "sum", "covariate": { "field": "x" } }),
                "capped" => json!({ "type": "sum", "winsorize": 0.99 }),
                "capped_loss" => {
                    json!({ "type": "sum", "direction": "decrease", "winsorize": 0.99 })
                }
                "capped_ratio" => json!({ "type": "ratio", "winsorize": 0.9 }),
                "capped_median" => json!({ "type": "quantile", "quantile": 0.5, "cap": 1 }),
                "cut_loss" => json!({ "type": "sum", "direction": "decrease", "cap": 1 }),
                "cut_ratio" => json!({ "type": "ratio", "cap": 2 }),
                "median" => json!({ "type": "quantile", "quantile": 0.5 }),
                _ => json!({}),
            };
            let base = json!({ "metric": name, "type": "binary", "window": "2d", "source": { "outcome": name } });
            design.metrics.push(serde_json::from_value(merged(base, &own)).unwrap());
        }
        design.metrics.extend(defaults);
        let now = design.experiment.started_at.unwrap();
        let (summary, coverage, history) = Default::default();
        Self { design, summary, coverage, history, now }
    }

    /// Adds units that are not mature.
    fn expose(&mut self, key: CellKey, units: u64) -> &mut Cell {
        self.summary.health.exposures += units;
        extend(&mut self.summary.health.period, self.now);
        let cell = self.summary.cells.entry(key).or_default();
        cell.metrics.resize_with(self.design.metrics.len(), Default::default);
        cell.units += units;
        cell
    }

    /// Gives exposed units a value and a covariate.
    fn measure(&mut self, key: CellKey, metric: usize, [y, x]: [f64; 2], units: u64) {
        let (whole, cap) = (y, self.design.metrics[metric].cap);
        let y = cap.map_or(whole, |cap| whole.min(cap));
        let (count, sums) = (units as i64, Sums::repeated(y, x, units as i64));
        let cell = &mut self.summary.cells.get_mut(&key).unwrap().metrics[metric];
        cell.mature += units;
        cell.sums.merge(&sums);
        cell.covariate.merge(&Sums::repeated(x, 0.0, count));
        if cap.is_none_or(|cap| whole > cap) {
            cell.by_value.add(whole, &Sums::repeated(whole, x, count));
        }
        cell.histogram.add(y, count);
        self.summary.arrivals.resize_with(self.design.metrics.len(), Default::default);
        if y != 0.0 && units > 0 {
            self.summary.arrivals[metric].count += units;
            extend(&mut self.summary.arrivals[metric].period, self.now);
        }
    }

    /// Adds mature units, with the number of ones of each metric.
    fn add(&mut self, key: CellKey, units: u64, ones: &[u64]) {
        self.expose(key, units);
        for (metric, ones) in ones.iter().enumerate() {
            self.measure(key, metric, [1.0, 1.0], *ones);
            self.measure(key, metric, [0.0, 1.0], units - ones);
        }
    }

    /// Adds equally many units to the first two arms.
    fn both(&mut self, units: u64, control: &[u64], arm: &[u64]) -> &mut Self {
        self.add(cell(0, 0), units, control);
        self.add(cell(0, 1), units, arm);
        self
    }

    /// Lets an hour pass, and returns whether the checkpoint changed.
    fn checkpoint(&mut self) -> bool {
        self.now.0 += HOUR_MS;
        let next = self.history.advance(&self.design, &self.summary, &self.coverage, self.now);
        next.map(|next| self.history = next).is_some()
    }

    fn open_slice(&mut self) -> Result<Vec<u32>, Wait> {
        let slice =
            next_slice(&self.design, &self.summary, &self.coverage, &self.history, self.now)?;
        self.design.experiment.slices.push(slice.clone());
        Ok(slice.weights)
    }

    fn result(&self) -> ExperimentResult {
        analyse(&self.design, &self.summary, &self.coverage, &self.history, self.now)
    }

    fn primary_test(&self) -> PlannedTest {
        self.result().metrics[0].comparisons[0].test.clone().unwrap()
    }

    #[track_caller]
    fn advises(&self, action: Action, words: &str) {
        let advice = self.result().recommendation;
        assert!(advice.action == action && advice.sentence.contains(words), "{advice:?}");
    }
}

fn extend(period: &mut Period, now: TimestampMs) {
    *period = Period { first_ms: period.first_ms.or(Some(now.0)), last_ms: Some(now.0) };
}
