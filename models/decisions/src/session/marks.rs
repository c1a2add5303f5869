//! The marks of a decision whose inputs differ from those that its models learnt from.
//!
//! A node adds them after the session has ended. So they change no outcome, and no test of a flow
//! sees them.

use std::sync::Arc;

use verdict_config::TimestampMs;

use super::Features;
use crate::ModelRole;
use crate::decision::{
    ABSENT_INPUT_PREFIX, Decision, ModelReport, OUT_OF_RANGE_PREFIX, WINDOWS_YOUNG_PREFIX,
};
use crate::flow::{ColumnSource, FlowModel};

impl Features {
    /// Marks each field whose number is further from the range of a model than that range is wide.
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

    /// Marks each absent field without which a model lacks a value that it always had in training.
    pub fn mark_absent_inputs(&self, decision: &mut Decision) {
        let Self(inputs, windows) = self;
        for model in self.models_of(&decision.models) {
            for position in &model.interface.complete_columns {
                let column = &model.columns[*position].column;
                if windows.value(inputs, column).is_some() {
                    continue;
                }

                let fields = inputs.flow.column_fields(column).into_iter();
                for slot in fields.filter(|slot| inputs.facts.get(*slot).is_none()) {
                    let name = &inputs.flow.field_names[slot as usize];
                    add_mark(&mut decision.degraded, ABSENT_INPUT_PREFIX, name);
                }
            }
        }
    }

    /// Marks each model whose windows are far younger than in training. `first_event` returns the
    /// time from which the windows have the events of a flow.
    pub fn mark_young_windows(
        &self,
        decision: &mut Decision,
        first_event: &dyn Fn(&str) -> Option<TimestampMs>,
    ) {
        for model in self.models_of(&decision.models) {
            if model.young_until(&decision.flow, first_event) > Some(decision.as_of) {
                add_mark(&mut decision.degraded, WINDOWS_YOUNG_PREFIX, &model.interface.name);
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
