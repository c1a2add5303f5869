//! Findings about the plans of experiments: missing arms, missing metrics, and power.

use verdict_config::ObjectKind;
use verdict_config::definition::ExperimentState;
use verdict_experiments::design::Design;
use verdict_experiments::plan::check_power;

use super::Compiler;
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Reports on the changed experiments that are drafts or run.
    pub(super) fn report_experiments(&mut self) {
        let changed = self.changed.iter().map(|object| object.key);
        for id in changed.filter(|id| id.kind == ObjectKind::Experiment) {
            let Some(design) = self.experiments.designs.get(id.name.as_str()) else { continue };
            if matches!(design.experiment.state, ExperimentState::Draft | ExperimentState::Running)
            {
                let (kind, path, message) = examine(design);
                self.report.findings.push(ObjectFinding::new(
                    id.clone(),
                    kind,
                    path.into(),
                    message,
                ));
            }
        }
    }
}

/// Returns the kind, the path and the message of the finding about a plan.
fn examine(design: &Design) -> (&'static str, &'static str, String) {
    if design.experiment.arms.is_empty() {
        let message = "this is a draft without arms, as is every value that an older program stored: \
                       write its arms, or delete it";
        return ("incomplete", "arms", message.to_owned());
    }
    if design.experiment.metrics.is_empty() {
        let message = "the experiment measures nothing: name its metrics";
        return ("unmeasured", "metrics", message.to_owned());
    }
    match check_power(design) {
        Ok(power) => ("power", "analysis", power.sentence),
        Err(fault) => ("underpowered", "analysis.units", fault.message),
    }
}
