//! The result of an experiment as the evidence of its ramp.

use verdict_actors::Handle;
use verdict_experiments::result::{ExperimentResult, HealthCheckStatus, MetricRole, TestFinding};
use verdict_rollouts::evidence::{ExperimentEvidence, ExperimentHarm};

use crate::Automation;

impl Automation {
    /// Gathers an experiment. A failure makes the evidence incomplete, which holds the ramp.
    pub(crate) async fn gather_ramp(&self, runtime: &Handle, key: &str) -> ExperimentEvidence {
        let incomplete = |why| ExperimentEvidence { incomplete: Some(why), ..Default::default() };
        let Some(design) = runtime.serving().experiments.designs.get(key).cloned() else {
            return incomplete(format!("this node does not serve the experiment {key}"));
        };
        let listed = design.experiment.guardrails.len();
        let evaluated = self
            .experiments
            .evaluate_run(runtime, design, move |run| summarise(listed, &run.result()))
            .await;
        evaluated.unwrap_or_else(|error| incomplete(error.detail))
    }
}

fn summarise(listed_count: usize, result: &ExperimentResult) -> ExperimentEvidence {
    let guardrails = || result.metrics.iter().filter(|metric| metric.role == MetricRole::Guardrail);
    // The defaults read decisions, so they neither mature nor depend on a feed.
    let listed = || guardrails().take(listed_count);
    let mature = listed().flat_map(|metric| &metric.arms).map(|arm| arm.sums.n);
    let units = mature.chain(result.arms.iter().map(|arm| arm.units)).min().unwrap_or(0);
    let failed = result.health.iter().find(|check| check.status == HealthCheckStatus::Failed);
    let incomplete = failed.map(|check| check.detail.clone()).or_else(|| {
        (!result.coverage.is_complete()).then(|| "rows of the experiment are missing".to_owned())
    });
    let harm = guardrails().find_map(|metric| {
        metric.comparisons.iter().find_map(|comparison| {
            let test =
                comparison.test.as_ref().filter(|test| test.finding == TestFinding::Worse)?;
            Some(ExperimentHarm {
                metric: metric.metric.clone(),
                arm: comparison.arm.clone(),
                estimate: test.estimate?,
                interval: test.ci.or(test.estimate.map(|exact| [exact; 2]))?,
            })
        })
    });
    // A missing outcome counts as 0, so a broken feed would look like equal arms.
    let empty = listed().find(|metric| metric.arms.iter().all(|arm| arm.sums.sum_squares == 0.0));
    let blind =
        empty.map(|metric| format!("the guardrail {} is still 0 in all arms", metric.metric));
    ExperimentEvidence { units, incomplete, blind, harm }
}
