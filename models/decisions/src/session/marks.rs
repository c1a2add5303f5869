//! The marks of a decision whose inputs differ from those that its models learnt from.

use std::sync::Arc;

use verdict_config::definition::YoungWindowsPolicy;
use verdict_config::{EvaluationVersion, TimestampMs};

use super::{Features, ModelUse, Session};
use crate::ModelRole;
use crate::decision::{
    ABSENT_INPUT_PREFIX, Decision, ModelReport, OUT_OF_RANGE_PREFIX, RATE_MISSING,
    WINDOWS_YOUNG_PREFIX,
};
use crate::flow::{ColumnSource, FlowModel};
use crate::stage::Stage;

/// The kernel of an output that a test of a flow supplies in place of the model.
pub(crate) const SUPPLIED_KERNEL: &str = "test";

impl Session {
    /// Finds the models whose windows are far younger than in training. `first_event` returns the
    /// time from which the windows have the events of a flow. Without this call no model is young.
    pub fn find_young_models(&mut self, first_event: &dyn Fn(&str) -> Option<TimestampMs>) {
        let flow = &self.inputs.flow;
        let is_young = |model: &&Arc<FlowModel>| {
            model.young_until(&flow.name, first_event) > Some(self.inputs.counted_at())
        };
        self.young_models = flow.models.values().filter(is_young).cloned().collect();
    }

    /// Takes the young models from the marks of a recorded response.
    pub(crate) fn restore_young_models(&mut self, has_mark: impl Fn(&str) -> bool) {
        let is_young = |model: &&Arc<FlowModel>| {
            !model.windows.is_empty()
                && has_mark(&format!("{WINDOWS_YOUNG_PREFIX}{}", model.interface.name))
        };
        self.young_models = self.inputs.flow.models.values().filter(is_young).cloned().collect();
    }

    /// Returns whether the session marks absent inputs and young windows. In earlier evaluation
    /// versions the node added these marks, and they changed no outcome.
    pub(crate) fn marks_inputs(&self) -> bool {
        self.inputs.flow.evaluation >= EvaluationVersion::V6
    }

    /// Returns whether the decision ignores the output of a use, because its windows are young or
    /// unavailable.
    pub(crate) fn is_withheld(&self, used: &ModelUse) -> bool {
        let policy = self.inputs.flow.definition.on_failure.young_windows;
        let is_young = self.young_model(used).is_some();
        self.lacks_windows(used) || (is_young && policy != Some(YoungWindowsPolicy::Continue))
    }

    fn young_model(&self, used: &ModelUse) -> Option<&Arc<FlowModel>> {
        let called = &self.calls.get(used.call.ok()?)?.model;
        let young = self.young_models.iter().find(|model| model.label == called.label);
        young.filter(|_| self.marks_inputs())
    }

    /// Returns whether an absent input leads to review. The models of the stage `replaced` do not count.
    pub(crate) fn reviews_absent_inputs(&self, replaced: Option<Stage>) -> bool {
        let mut uses = self.uses.iter().filter(|used| Some(used.stage) != replaced);
        self.reviews_failed_models() && uses.any(|used| !self.absent_inputs(used).is_empty())
    }

    /// Returns each absent field without which a model lacks a value that it always had in training.
    fn absent_inputs(&self, used: &ModelUse) -> Vec<&Arc<str>> {
        let mut names = Vec::new();
        let Ok((model, output)) = self.output(used) else { return names };
        if !self.marks_inputs() || !used.affects_decision() || output.kernel == SUPPLIED_KERNEL {
            return names;
        }

        let flow = &self.inputs.flow;
        for position in &model.interface.complete_columns {
            let column = &model.columns[*position].column;
            if self.value(column).is_some() {
                continue;
            }

            let fields = flow.column_fields(column).into_iter();
            let absent = fields.filter(|slot| self.inputs.facts.get(*slot).is_none());
            names.extend(absent.filter_map(|slot| flow.field_names.get(slot as usize)));
        }
        names
    }

    /// Returns the entries of `degraded` for absent inputs, young windows and a missing rate.
    pub(super) fn input_marks(&self) -> Vec<Arc<str>> {
        let mut marks = Vec::new();
        for name in self.uses.iter().flat_map(|used| self.absent_inputs(used)) {
            add_mark(&mut marks, ABSENT_INPUT_PREFIX, name);
        }

        let deciding = self.uses.iter().filter(|used| used.affects_decision());
        for model in deciding.filter_map(|used| self.young_model(used)) {
            add_mark(&mut marks, WINDOWS_YOUNG_PREFIX, &model.interface.name);
        }

        if self.inputs.flow.conversions.iter().any(|money| money.lacks_rate(&self.inputs.facts)) {
            marks.push(RATE_MISSING.into());
        }
        marks
    }
}

impl Features {
    /// Marks each field whose number is further from the range of a model than that range is wide.
    /// A node adds these marks after the session has ended, so they change no outcome.
    pub fn mark_out_of_range(&self, decision: &mut Decision) {
        for model in self.models_of(&decision.models) {
            for (position, [low, high]) in &model.interface.ranges {
                let column = &model.columns[*position].column;
                let ColumnSource::Field(slot) = column.source else { continue };
                let near = 2.0 * low - high..=2.0 * high - low;
                if self.number(slot).is_some_and(|number| !near.contains(&number)) {
                    add_mark(&mut decision.degraded, OUT_OF_RANGE_PREFIX, &column.name);
                }
            }
        }
    }

    fn models_of<'a>(
        &'a self,
        reports: &'a [ModelReport],
    ) -> impl Iterator<Item = &'a Arc<FlowModel>> {
        let deciding = reports.iter().filter(|report| report.role != ModelRole::Shadow);
        deciding.filter_map(|report| {
            self.flow().models.values().find(|model| model.label == report.model)
        })
    }
}

fn add_mark(marks: &mut Vec<Arc<str>>, prefix: &str, name: &str) {
    let mark = format!("{prefix}{name}").into();
    if !marks.contains(&mark) {
        marks.push(mark);
    }
}
