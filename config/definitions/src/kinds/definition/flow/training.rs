//! The checks of a flow's key `training` against the rest of the flow.

use super::{FIELDS_MAX, FlowDefinition};
use crate::{Code, Fault, Faults};

/// The largest control group, in percent of the score's declines.
pub const CONTROL_GROUP_PERCENT_MAX: f64 = 10.0;

impl FlowDefinition {
    /// Returns the share of the score's declines that the flow approves, in percent.
    #[must_use]
    pub fn control_percent(&self) -> Option<f64> {
        self.training.as_ref()?.control_group
    }

    pub(super) fn training_faults(&self) -> Faults {
        let mut faults = Faults::new();
        let Some(training) = &self.training else { return faults };
        let mut report = |path: &str, message: String| {
            faults.push(Fault::new(Code::LearningInvalid, format!("training.{path}"), message));
        };
        if let Some(percent) = training.control_group
            && !(percent > 0.0 && percent <= CONTROL_GROUP_PERCENT_MAX)
        {
            let message = format!(
                "got {percent}: write a percentage above 0 and at most \
                 {CONTROL_GROUP_PERCENT_MAX}, or remove the key"
            );
            report("control_group", message);
        }
        if training.one_row_per_unit && self.unit.is_none() {
            let message = "the flow has no unit: name its field in `unit`, or remove this key";
            report("one_row_per_unit", message.to_owned());
        }
        if training.sensitive.len() > FIELDS_MAX {
            report("sensitive", format!("list at most {FIELDS_MAX} fields"));
        }
        for (position, name) in training.sensitive.iter().enumerate().take(FIELDS_MAX) {
            let problem = match self.fields.get(name) {
                None => "is no field of the flow: correct the name",
                Some(field) if !field.is_sensitive() => {
                    "is not sensitive, so every set may have it: remove it from this list"
                }
                Some(_) if training.sensitive[..position].contains(name) => {
                    "is listed twice: keep one of the two"
                }
                Some(_) => continue,
            };
            report(&format!("sensitive[{position}]"), format!("{name:?} {problem}"));
        }
        faults
    }
}
