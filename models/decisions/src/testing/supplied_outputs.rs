//! Model outputs that a test supplies.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::FlowTest;
use verdict_config::model::{ModelScores, ModelTask};

use crate::dependencies::ModelInterface;
use crate::flow::CompiledFlow;
use crate::session::{ModelCall, SUPPLIED_KERNEL};
use crate::stage::{ModelFailure, ModelRole};

/// Failures that a test can supply instead of an output.
const FAILURES: [ModelFailure; 4] =
    [ModelFailure::Absent, ModelFailure::Overloaded, ModelFailure::TimedOut, ModelFailure::Failed];

/// Supplied outputs by the content hash of the model, and by the stage.
pub(super) struct SuppliedOutputs<'a> {
    by_hash: BTreeMap<Arc<str>, (Arc<ModelInterface>, &'a Json)>,
    by_stage: BTreeMap<&'a str, &'a Json>,
}

/// An output, or the reason why the supplied value is invalid.
type SuppliedOutput = Result<Result<ModelScores, ModelFailure>, String>;

impl<'a> SuppliedOutputs<'a> {
    /// Reads the outputs in a test. A model may have its own name or an alias. The name of a
    /// stage means any model that the stage selects, so that the test allows a challenger.
    pub(super) fn read(
        flow: &CompiledFlow,
        test: &'a FlowTest,
        failures: &mut Vec<String>,
    ) -> Self {
        let (mut by_hash, mut by_stage) = (BTreeMap::new(), BTreeMap::new());
        for (name, supplied) in &test.models {
            let fallback = flow.fallback.as_ref().and_then(|fallback| fallback.model.as_ref());
            let fallback = fallback.filter(|model| model.interface.name == *name);
            match flow.models.get(name).or(fallback) {
                Some(model) => {
                    let interface = Arc::clone(&model.interface);
                    by_hash.insert(Arc::clone(&interface.content_hash), (interface, supplied));
                }
                None if flow.incompatibilities.contains_key(name) => {
                    failures.push(format!("models.{name}: the model does not fit the flow"));
                }
                None if has_stage(flow, name) => {
                    by_stage.insert(name.as_str(), supplied);
                }
                None => failures.push(format!("models.{name}: there is no such model")),
            }
        }
        Self { by_hash, by_stage }
    }

    /// Returns the supplied output for a call, if there is one.
    pub(super) fn output_for(
        &self,
        flow: &CompiledFlow,
        call: &ModelCall,
    ) -> Option<SuppliedOutput> {
        if let Some((interface, supplied)) = self.by_hash.get(&call.content_hash) {
            return Some(parse_output(flow, interface, call, supplied));
        }
        let is_selected = !matches!(call.role, ModelRole::Shadow | ModelRole::Fallback);
        let supplied = self.by_stage.get(&*call.stage).filter(|_| is_selected)?;
        let mut interfaces = flow.models.values().map(|model| &model.interface);
        let interface = interfaces.find(|known| known.content_hash == call.content_hash)?;
        Some(parse_output(flow, interface, call, supplied))
    }
}

fn has_stage(flow: &CompiledFlow, name: &str) -> bool {
    (name == "classify" && flow.definition.classify.is_some())
        || flow.risks.iter().any(|risk| *risk.fact == *name)
}

fn parse_output(
    flow: &CompiledFlow,
    interface: &ModelInterface,
    call: &ModelCall,
    supplied: &Json,
) -> SuppliedOutput {
    let wrong = |what: String| Err(format!("models.{}: {what}", call.model));
    let scores: Vec<f64> = match supplied {
        Json::String(name) => {
            let found = FAILURES.into_iter().find(|failure| failure.as_str() == name);
            let names = FAILURES.map(ModelFailure::as_str).join(", ");
            return match found {
                Some(failure) => Ok(Err(failure)),
                None => wrong(format!("{name:?} is no failure; there are {names}")),
            };
        }
        Json::Number(number) => {
            scores_for_label(flow, interface, call, number.as_f64().unwrap_or(f64::NAN))?
        }
        Json::Object(shares) => {
            let mut scores = vec![0.0; interface.labels.len()];
            for (label, share) in shares {
                let index = interface.labels.iter().position(|known| known.as_ref() == label);
                match (index, share.as_f64()) {
                    (Some(index), Some(share)) => scores[index] = share,
                    (None, _) => return wrong(format!("the model has no label {label:?}")),
                    (_, None) => return wrong(format!("{label}: a probability is a number")),
                }
            }
            scores
        }
        Json::Null | Json::Bool(_) | Json::Array(_) => {
            let what = "say a probability, a probability for each label, or a failure";
            return wrong(what.to_owned());
        }
    };
    let is_regression = interface.task == ModelTask::Regression;
    if !is_regression && scores.iter().any(|share| !(0.0..=1.0).contains(share)) {
        return wrong("a probability is a number from 0 to 1".to_owned());
    }
    #[expect(clippy::cast_possible_truncation, reason = "a probability")]
    let scores = scores.into_iter().map(|share| share as f32).collect();
    Ok(Ok(ModelScores { scores, ood_distance: None, kernel: SUPPLIED_KERNEL.to_owned() }))
}

/// Returns scores that give a probability to the label that the stage reads. The other labels share
/// the rest equally.
fn scores_for_label(
    flow: &CompiledFlow,
    interface: &ModelInterface,
    call: &ModelCall,
    share: f64,
) -> Result<Vec<f64>, String> {
    if matches!(interface.task, ModelTask::Anomaly | ModelTask::Regression) {
        return Ok(vec![share]);
    }
    let risk = flow.risks.iter().find(|risk| risk.fact == call.stage);
    let label = risk.and_then(|risk| risk.label.as_deref().or(interface.positive_label.as_deref()));
    let index =
        label.and_then(|label| interface.labels.iter().position(|known| known.as_ref() == label));
    let Some(index) = index else {
        return Err(format!("models.{}: say a probability for each label", call.model));
    };
    #[expect(clippy::cast_precision_loss, reason = "labels are few")]
    let rest = (1.0 - share) / interface.labels.len().saturating_sub(1).max(1) as f64;
    let mut scores = vec![rest; interface.labels.len()];
    scores[index] = share;
    Ok(scores)
}
