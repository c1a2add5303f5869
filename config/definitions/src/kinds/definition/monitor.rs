//! Additions to the monitoring of one flow. Nodes also monitor a flow without this object.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{Outcome, validate_own_name};
use crate::flags::Logic;
use crate::kinds::{FileFormat, FileSpelling, FlowScope, Kind, PartsOf, Properties, Reference};
use crate::name::is_plain_name;
use crate::{Code, Date, Fault, Faults, ObjectKind};

/// The most segments of a monitor.
pub const MONITOR_SEGMENTS_MAX: usize = 8;
/// The largest magnitude of a number in a cost matrix.
const COST_MAX: f64 = 1e12;

/// Additions to the monitoring of the flow of the same name; the file is `monitors/FLOW.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MonitorDefinition {
    /// Name of the flow.
    pub monitor: String,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// JsonLogic conditions by name, at most 8. They see the fields that are not sensitive.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub segments: BTreeMap<String, Json>,
    /// The cost of each outcome under each label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub costs: Option<CostMatrix>,
}

/// The cost of each outcome under each label, in one currency. An absent cell costs nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CostMatrix {
    /// The numeric field with the amount at stake, also for the amounts of caught and missed
    /// positives. It must not be sensitive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<String>,
    /// Costs by outcome if the label is positive.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub positive: BTreeMap<Outcome, Cost>,
    /// Costs by outcome if the label is negative.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub negative: BTreeMap<Outcome, Cost>,
}

/// The cost of one decision: `fixed + per_amount * amount`. A gain is negative.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Cost {
    /// The part that does not depend on the amount.
    pub fixed: f64,
    /// The factor of the amount.
    pub per_amount: f64,
}

impl CostMatrix {
    /// Returns the cost of one decision.
    #[must_use]
    pub fn cost(&self, outcome: Outcome, is_positive: bool, amount: f64) -> f64 {
        let row = if is_positive { &self.positive } else { &self.negative };
        row.get(&outcome).map_or(0.0, |cost| cost.fixed + cost.per_amount * amount)
    }

    fn validate(&self, faults: &mut Faults) {
        for (label, row) in [("positive", &self.positive), ("negative", &self.negative)] {
            for (outcome, cost) in row {
                let message = if cost.fixed.abs().max(cost.per_amount.abs()) > COST_MAX {
                    "write numbers between -1e12 and 1e12"
                } else if cost.per_amount != 0.0 && self.amount.is_none() {
                    "`per_amount` needs a field: name it in `costs.amount`"
                } else {
                    continue;
                };
                let path = format!("costs.{label}.{outcome}");
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        }
    }
}

impl MonitorDefinition {
    /// Returns each valid segment with a condition whose result is `true` or `false`.
    pub fn conditions(&self) -> impl Iterator<Item = (&str, Logic)> {
        self.segments.iter().take(MONITOR_SEGMENTS_MAX).filter_map(|(name, rule)| {
            Some((name.as_str(), Logic::compile(&json!({ "!!": [rule] })).ok()?))
        })
    }

    /// Returns the fields that the object reads, each with the path that names it.
    #[must_use]
    pub fn fields(&self) -> Vec<(String, &str)> {
        let amount = self.costs.iter().filter_map(|costs| costs.amount.as_deref());
        let mut fields: Vec<_> = amount.map(|field| ("costs.amount".to_owned(), field)).collect();
        for (name, rule) in self.segments.iter().take(MONITOR_SEGMENTS_MAX) {
            let read = nested_values(rule).filter_map(|value| {
                let path = value["var"].as_str().or(value["var"][0].as_str())?;
                // The empty path is the item of a list operator.
                (!path.is_empty()).then_some(path)
            });
            fields.extend(read.map(|field| (format!("segments.{name}"), field)));
        }
        fields
    }
}

fn nested_values(root: &Json) -> impl Iterator<Item = &Json> {
    let mut waiting = vec![root];
    std::iter::from_fn(move || {
        let value = waiting.pop()?;
        waiting.extend(value.as_array().into_iter().flatten());
        waiting.extend(value.as_object().into_iter().flat_map(serde_json::Map::values));
        Some(value)
    })
}

impl Kind for MonitorDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Monitors",
        first_text: Some("monitor: $NAME\n"),
        flow: FlowScope::Name,
        refers_to: &[ObjectKind::Flow],
        creation_order: 5,
        file: Some(FileSpelling { folder: "monitors", format: FileFormat::Yaml }),
        example: (
            "payment",
            r#"{"monitor":"payment","costs":{"negative":{"review":{"fixed":2.5,"per_amount":0.0}}}}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut faults = Faults::from_iter(validate_own_name(name, &self.monitor, "monitor"));
        if self.segments.len() > MONITOR_SEGMENTS_MAX {
            let count = self.segments.len();
            let message = format!("there are {count}; remove all but {MONITOR_SEGMENTS_MAX}");
            faults.push(Fault::new(Code::LimitExceeded, "segments", message));
        }
        for (name, rule) in self.segments.iter().take(MONITOR_SEGMENTS_MAX) {
            let path = format!("segments.{name}");
            if !is_plain_name(name) {
                let message = "write a name of 1 to 64 small letters, digits, `.`, `_` or `-`";
                faults.push(Fault::new(Code::InvalidValue, &path, message));
            }
            if !rule.is_object() || nested_values(rule).any(|value| !value["$ref"].is_null()) {
                let message = "write a JsonLogic condition without `$ref`";
                faults.push(Fault::new(Code::InvalidValue, &path, message));
            } else if let Err(found) = Logic::compile(rule) {
                faults.extend(found.into_iter().map(|fault| fault.under(&path)));
            }
        }
        self.costs.iter().for_each(|costs| costs.validate(&mut faults));
        faults
    }

    fn references(&self, _parts_of: &PartsOf<'_>) -> Vec<Reference> {
        let flow = |path| Reference::new(&[ObjectKind::Flow], &self.monitor, path);
        let fields = self.fields().into_iter();
        let fields =
            fields.map(|(path, field)| Reference { parts: vec![field.into()], ..flow(path) });
        std::iter::once(flow("monitor".to_owned())).chain(fields).collect()
    }
}
