//! The scope `labels`: the permission to report outcomes that models learn from.
//!
//! The sender of labels steers the next model. The node that receives a request checks the scope,
//! before it records, forwards or queues any outcome of the request.

use verdict_compiler::ServingState;
use verdict_config::Code;
use verdict_config::definition::{
    CODE_OUTCOME, LabelDefinition, NOTE_OUTCOME, REOPENING_OUTCOME, RESOLUTION_OUTCOME,
    SAMPLE_OUTCOME,
};
use verdict_config::settings::Role;
use verdict_consensus::Denied;

use super::Caller;

impl Caller {
    /// Checks that the key may report outcomes with these names.
    ///
    /// # Errors
    /// [`Code::OutOfScope`] with the first name that a flow's label reads, if the key lacks the scope.
    pub fn require_outcomes<'a>(
        &self,
        state: &ServingState,
        mut names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(), Denied> {
        let reserved =
            [RESOLUTION_OUTCOME, NOTE_OUTCOME, CODE_OUTCOME, SAMPLE_OUTCOME, REOPENING_OUTCOME];
        if let Some(name) = names.clone().find(|name| reserved.contains(name)) {
            let detail = format!("Only cases add the outcome {name:?}. Nothing was recorded.");
            return Err(Denied::new(Code::OutcomeInvalid, detail));
        }
        if self.known.entry.labels.unwrap_or(self.role == Role::Operator) {
            return Ok(());
        }
        let readers: std::collections::BTreeMap<&str, &str> = labels_of_flows(state)
            .flat_map(|(flow, label)| label.outcomes.iter().map(move |rule| (&*rule.outcome, flow)))
            .collect();
        let Some((name, flow)) = names.find_map(|name| readers.get_key_value(name)) else {
            return Ok(());
        };
        let key = &self.name;
        let detail = format!(
            "The outcome {name:?} labels decisions of the flow {flow}, and the key {key} lacks the \
             scope `labels`. Nothing was recorded. Use another key, or ask an operator to run \
             `verdict admin keys labels {key} allow`. A key of the settings needs `labels = true`."
        );
        Err(Denied::new(Code::OutOfScope, detail))
    }
}

fn labels_of_flows(state: &ServingState) -> impl Iterator<Item = (&str, &LabelDefinition)> {
    state.flows.iter().filter_map(|(flow, served)| {
        let label = state.experiments.labels.get(served.flow.definition().label.as_ref()?)?;
        Some((flow.as_str(), &**label))
    })
}
