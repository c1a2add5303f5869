//! Trace of the stages of a decision: which stages ran, and their results.

use super::Explainer;
use super::explanation::{StageStatus, StageTrace};
use crate::stage::{ModelRole, Stage};

fn trace(stage: &str, status: StageStatus, detail: &str) -> StageTrace {
    StageTrace { stage: stage.into(), status, detail: detail.to_owned() }
}

impl Explainer<'_> {
    pub(super) fn stages(&self) -> Vec<StageTrace> {
        let mut stages = vec![trace("validate", StageStatus::Ran, "the input fits the schema")];
        let inputs = &self.session.inputs;
        if !inputs.stages.flow {
            stages.push(trace("flow", StageStatus::Off, "a flag switched the flow off"));
            return stages;
        }
        let settled = self.session.is_settled();
        let failed = matches!(self.session.rules, Some(Err(_)) | None);
        let flow = self.flow();
        if !flow.definition.rules.is_empty() {
            stages.push(match (inputs.stages.rules, failed, settled) {
                (false, ..) => trace("rules", StageStatus::Off, "a flag switched the rules off"),
                (true, true, _) => trace("rules", StageStatus::Failed, "the rules did not run"),
                (true, false, true) => {
                    trace("rules", StageStatus::Settled, "a rule settled the decision at block")
                }
                (true, false, false) => trace("rules", StageStatus::Ran, "the rules ran"),
            });
        }
        if flow.classify.is_some() {
            stages.push(self.classify_rules_stage(failed));
            stages.push(self.model_stage(Stage::Classify, inputs.stages.classify_model, settled));
        }
        for stage in flow.risk_stages() {
            stages.push(self.model_stage(stage, inputs.stages.models, settled));
        }
        stages.push(match inputs.stages.score {
            true => trace("score", StageStatus::Ran, "points were summed to a score"),
            false => trace("score", StageStatus::Off, "a flag switched the score off"),
        });
        stages.push(match (inputs.stages.abstain, settled) {
            (false, _) => trace("abstain", StageStatus::Off, "a flag switched abstention off"),
            (true, true) => trace("abstain", StageStatus::NotNeeded, "the decision was settled"),
            (true, false) if self.assessment.abstained.is_empty() => {
                trace("abstain", StageStatus::Ran, "there was no reason to abstain")
            }
            (true, false) => trace("abstain", StageStatus::Ran, "the flow abstained"),
        });
        if let Some(percent) = self.assessment.control_percent {
            let detail = format!(
                "the score declined, and the flow approved: the request is in the control group \
                 of {percent} percent"
            );
            stages.push(trace("control_group", StageStatus::Settled, &detail));
        }
        stages
    }

    fn classify_rules_stage(&self, failed: bool) -> StageTrace {
        let name = "classify_rules";
        if !self.session.inputs.stages.classify_rules {
            return trace(name, StageStatus::Off, "a flag switched classification by rules off");
        }
        if failed {
            return trace(name, StageStatus::Failed, "the rules did not run");
        }
        let candidates = self.session.rule_candidates();
        match candidates.first() {
            None => trace(name, StageStatus::Ran, "no rule named a label"),
            Some(best) if self.session.is_accepted(&candidates) => trace(
                name,
                StageStatus::Settled,
                &format!(
                    "{} named {} with confidence {}: accepted",
                    best.source, best.label, best.confidence
                ),
            ),
            Some(best) => trace(
                name,
                StageStatus::Ran,
                &format!(
                    "{} named {} with confidence {}: not enough",
                    best.source, best.label, best.confidence
                ),
            ),
        }
    }

    fn model_stage(&self, stage: Stage, on: bool, settled: bool) -> StageTrace {
        let name = self.flow().stage_name(stage);
        if !on {
            return trace(&name, StageStatus::Off, "a flag switched it off");
        }
        let counting: Vec<String> = self
            .session
            .uses
            .iter()
            .filter(|used| used.stage == stage && used.role != ModelRole::Shadow)
            .map(|used| match self.session.output(used) {
                Ok((model, _)) if self.session.is_withheld(used) => {
                    let lacks_windows = self.session.lacks_windows(used);
                    let cause = if lacks_windows { "unavailable" } else { "young" };
                    format!(
                        "{} {} is ignored, because its windows are {cause}",
                        used.role.as_str(),
                        model.label
                    )
                }
                Ok((model, _)) => format!("{} {} answered", used.role.as_str(), model.label),
                Err(failure) => {
                    let detail = used.detail.as_ref().map_or(String::new(), |d| format!(" ({d})"));
                    format!("{} {}: {}{detail}", used.role.as_str(), used.name, failure.as_str())
                }
            })
            .collect();
        match (counting.is_empty(), self.session.stage_failed(stage)) {
            (true, _) if settled => trace(
                &name,
                StageStatus::NotNeeded,
                "the decision was settled; models ran in shadow",
            ),
            (true, _) => trace(&name, StageStatus::NotNeeded, "no model was needed"),
            (false, true) => trace(&name, StageStatus::Failed, &counting.join("; ")),
            (false, false) => trace(&name, StageStatus::Ran, &counting.join("; ")),
        }
    }
}
