//! Queues: the rules by which people review decisions.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::Outcome;
use super::requirements::Requirements;
use crate::kinds::{FileFormat, FileSpelling, Kind, PartsOf, Properties, Reference};
use crate::time::{DAY_MS, DurationMs, MINUTE_MS, SECOND_MS};
use crate::{Date, Faults, ObjectKind};

/// The `metric` of the outcome that holds a note on a case. No plain name has a colon.
pub const NOTE_OUTCOME: &str = "verdict:note";
const REASONS_MAX: usize = 32;
const LISTS_MAX: usize = 16;

/// The key `review` of a flow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowReview {
    /// The queue of the flow's cases, or `none`. If absent, the flow has an implicit queue under its
    /// own name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Whether the cluster screens each unit again when a list of names changes. If absent, it does so
    /// in a flow with a unit and a queue that has parties, or that screens names and has no amount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescreen: Option<bool>,
    /// The time after a unit's newest decision at which the cluster decides it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<DurationMs>,
    /// The time without a request after which the monitoring of a unit ends; never if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle: Option<DurationMs>,
    /// The most audits a day: cases for a random sample of the classifier's confident answers. If
    /// absent, it is 50 for a flow with `classify.model`. 0 turns audits off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audits_per_day: Option<u16>,
}

/// A queue of cases; the file is `queues/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct QueueDefinition {
    /// Name of the queue.
    pub queue: String,
    /// A description for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The outcomes that open a case.
    pub outcomes: Vec<Outcome>,
    /// The order in which reviewers get cases.
    pub order: QueueOrder,
    /// The time from the opening of a case until it is overdue.
    pub due: DurationMs,
    /// The time for which a case belongs to the reviewer who took it.
    pub lease: DurationMs,
    /// The reasons of a resolution, each with the label that it gives.
    pub reasons: IndexMap<String, ReviewLabel>,
    /// The percentage of cases that a second person reviews, 0 to 100.
    pub second_review_percent: u8,
    /// The queue that gets escalated cases. Without one they stay here, for another reviewer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub escalate_to: Option<String>,
    /// The lists to which a resolution may add the unit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lists: Vec<String>,
}

impl Default for QueueDefinition {
    fn default() -> Self {
        let reasons = [
            ("fraud", ReviewLabel::Positive),
            ("legitimate", ReviewLabel::Negative),
            ("unclear", ReviewLabel::Unknown),
        ];
        Self {
            queue: String::new(),
            description: None,
            owner: None,
            purpose: None,
            review_by: None,
            outcomes: vec![Outcome::Review],
            order: QueueOrder::ExpectedLoss,
            due: DurationMs(DAY_MS),
            lease: DurationMs(10 * MINUTE_MS),
            reasons: reasons.map(|(reason, label)| (reason.to_owned(), label)).into(),
            second_review_percent: 0,
            escalate_to: None,
            lists: Vec::new(),
        }
    }
}

/// The order of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueueOrder {
    /// The highest expected loss first.
    ExpectedLoss,
    /// The earliest due time first.
    Age,
}

/// The label that a reviewer gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReviewLabel {
    /// The event happened, such as fraud.
    Positive,
    /// The event did not happen.
    Negative,
    /// The reviewer cannot say. The decisions get no outcome.
    Unknown,
}

impl Kind for QueueDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Queues",
        tab: Some(7),
        first_text: Some(concat!(
            "queue: $NAME\n",
            "outcomes: [review]\n",
            "due: 1d\n",
            "reasons: { fraud: positive, legitimate: negative, unclear: unknown }\n"
        )),
        refers_to: &[ObjectKind::List, ObjectKind::Queue],
        creation_order: 2,
        file: Some(FileSpelling { folder: "queues", format: FileFormat::Yaml }),
        example: ("desk", r#"{"queue":"desk"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.queue, "queue");
        check.limit("reasons", self.reasons.len(), REASONS_MAX);
        check.limit("lists", self.lists.len(), LISTS_MAX);
        check.limit("outcomes", self.outcomes.len(), Outcome::ALL.len());
        check.require(!self.reasons.is_empty(), "reasons", "name at least one reason");
        for reason in self.reasons.keys().take(REASONS_MAX) {
            check.require_name(&format!("reasons.{reason}"), Some(reason));
        }
        check.require(self.due.0 >= SECOND_MS, "due", "write at least 1s");
        check.require((SECOND_MS..=DAY_MS).contains(&self.lease.0), "lease", "write 1s to 1d");
        check.require(self.second_review_percent <= 100, "second_review_percent", "write 0 to 100");
        let is_other = self.escalate_to.as_deref() != Some(name);
        check.require(is_other, "escalate_to", "name another queue, or leave it out");
        check.finish_plain()
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        let list = |(position, name): (usize, &String)| {
            Reference::new(&[ObjectKind::List], name, format!("lists[{position}]"))
        };
        let queue = |name: &String| Reference::new(&[ObjectKind::Queue], name, "escalate_to");
        self.lists.iter().enumerate().map(list).chain(self.escalate_to.iter().map(queue)).collect()
    }
}
