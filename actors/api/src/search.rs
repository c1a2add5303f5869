//! Searches of stored decisions: filters, what a search covered, and counts.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_labels::fate::{Passage, Truth};

use crate::fates::{Fates, LossEstimate, Payments, PaymentsByTruth};
use crate::route::{Area, Role, Route};
use crate::typed::Typed;

/// The start of a parameter that names an indexed field.
pub const FIELD_PREFIX: &str = "field.";
/// The description of those parameters, which have no fixed names.
pub(crate) const FIELD_FILTERS: &str =
    "`field.NAME=VALUE` finds the decisions by a field that their flow marks `indexed`.";

/// The journals that a search reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SearchScope {
    /// Those of this node: its own, and those that it inherited.
    Node,
    /// Those of all members. A copy stands in for a member that is away.
    #[default]
    Cluster,
}

impl SearchScope {
    /// Every scope.
    pub const ALL: [Self; 2] = [Self::Node, Self::Cluster];

    /// Returns the word of the scope.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Cluster => "cluster",
        }
    }
}

/// The label of a decision at the time of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FoundLabel {
    /// The event happened, such as fraud.
    Positive,
    /// The event did not happen.
    Negative,
    /// No outcome decides it, and silence does not either.
    Unknown,
}

impl FoundLabel {
    /// Every label.
    pub const ALL: [Self; 3] = [Self::Positive, Self::Negative, Self::Unknown];

    /// Returns the word of the label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Positive => "positive",
            Self::Negative => "negative",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the value, unless it is unknown.
    #[must_use]
    pub const fn value(self) -> Option<LabelValue> {
        match self {
            Self::Positive => Some(LabelValue::Positive),
            Self::Negative => Some(LabelValue::Negative),
            Self::Unknown => None,
        }
    }
}

impl From<Option<LabelValue>> for FoundLabel {
    fn from(value: Option<LabelValue>) -> Self {
        Self::ALL.into_iter().find(|label| label.value() == value).unwrap_or(Self::Unknown)
    }
}

/// The filters of a search. A decision must match all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DecisionFilter {
    /// The journals to read; `cluster` if absent.
    pub scope: Option<SearchScope>,
    /// Only this flow.
    pub flow: Option<String>,
    /// Only this outcome.
    pub outcome: Option<Outcome>,
    /// Only decisions with this reason code.
    pub reason: Option<String>,
    /// Only requests that arrived then or later.
    pub since: Option<TimestampMs>,
    /// Only requests that arrived before then.
    pub until: Option<TimestampMs>,
    /// Whether to include test decisions.
    pub test: Option<bool>,
    /// Only this unit.
    pub unit: Option<String>,
    /// Only this id of a request.
    pub request_id: Option<String>,
    /// Only decisions in which the rule with this id matched.
    pub rule: Option<String>,
    /// Only decisions that called this model: `NAME` or `NAME@VERSION`.
    pub model: Option<String>,
    /// Only risk scores of at least this.
    pub score_min: Option<i32>,
    /// Only risk scores of at most this.
    pub score_max: Option<i32>,
    /// Only amounts of at least this, such as `99.50`. A decision without an amount has 0.
    #[schemars(regex(pattern = r"^-?[0-9]{1,14}(\.[0-9]+)?$"))]
    pub amount_min: Option<String>,
    /// Only amounts of at most this.
    #[schemars(regex(pattern = r"^-?[0-9]{1,14}(\.[0-9]+)?$"))]
    pub amount_max: Option<String>,
    /// Only this label.
    pub label: Option<FoundLabel>,
    /// Only this revision of the catalogue.
    pub revision: Option<u64>,
    /// Only payments that went through, were stopped, or are in review.
    pub passage: Option<Passage>,
    /// Only payments that are fraud, good, undisputed so far, or unknowable.
    pub truth: Option<Truth>,
    /// Only decisions for which a flow in shadow mode would have given this outcome.
    pub shadow_outcome: Option<Outcome>,
    /// Only decisions from an imported history, or only the others.
    pub imported: Option<bool>,
    /// Values of indexed fields, by [`FIELD_PREFIX`] and their names.
    #[serde(flatten)]
    #[schemars(skip)]
    pub fields: BTreeMap<String, String>,
}

/// A search with its page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchParameters {
    /// The filters.
    #[serde(flatten)]
    pub filter: DecisionFilter,
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// Maximum number of decisions of the page; 50 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
    /// Whether each decision has its unit, score, revision, label and input. A record always has its input.
    pub input: Option<bool>,
    /// Whether `field.NAME` may name a field without an index. A request then reads up to 1,000
    /// decisions that pass the other filters, and returns those that match, with their input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<bool>,
}

/// How far one request has looked for the values of fields without an index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Scanned {
    /// The number of decisions that it compared.
    pub decisions: u64,
    /// The time of the oldest of them; `null` if there was none.
    pub back_to: Option<TimestampMs>,
}

/// What a search did not cover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchCoverage {
    /// The members that did not respond. It is absent with `scope=node`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent: Option<Vec<u64>>,
    /// The nodes whose records are missing: no whole copy stands in, or they are lost and no operator
    /// has accepted that. With `scope=node` it is absent unless records are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<u64>>,
    /// The flows that lack the index of a field or stay in other regions, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub flows_left_out: BTreeMap<String, String>,
    /// The time before which records have expired, if the period begins earlier. Counts have it, and
    /// the last page of a search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_since: Option<TimestampMs>,
}

/// The end of a page of decisions or records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageEnd {
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
    /// How far the request has looked; absent unless it scanned a field without an index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scanned: Option<Scanned>,
    /// What the search did not cover.
    #[serde(flatten)]
    pub coverage: SearchCoverage,
}

/// The parameters of [`COUNT_DECISIONS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CountParameters {
    /// The filters.
    #[serde(flatten)]
    pub filter: DecisionFilter,
    /// The length of an interval, like `15m` or `1h`; `1d` if absent.
    pub interval: Option<String>,
    /// Whether the response also has the counts of each rule.
    pub by_rule: Option<bool>,
    /// Whether the response estimates the period's final losses. It needs `flow`.
    pub estimate: Option<bool>,
}

/// A number of decisions with their money.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionTally {
    /// The decisions.
    pub count: u64,
    /// The sum of the field that each flow names in `record.amount`. It is `null` if the count has
    /// several currencies: `fates` has their money.
    pub amount: Option<f64>,
}

/// The decisions with one outcome and one label.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CountedGroup {
    /// The outcome.
    pub outcome: Outcome,
    /// The label.
    pub label: FoundLabel,
    /// The decisions.
    #[serde(flatten)]
    pub tally: DecisionTally,
}

/// The decisions of a period. Parts without a decision are absent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Counted {
    /// All of them.
    #[serde(flatten)]
    pub tally: DecisionTally,
    /// By outcome.
    pub outcomes: BTreeMap<String, DecisionTally>,
    /// By label.
    pub labels: BTreeMap<String, DecisionTally>,
    /// By outcome and label.
    pub groups: Vec<CountedGroup>,
}

/// The decisions of one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CountedInterval {
    /// Its start: a multiple of its length since 1970, in UTC.
    pub at: TimestampMs,
    /// The decisions.
    #[serde(flatten)]
    pub counted: Counted,
    /// The known fraud that went through, if there is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<Payments>,
    /// The known fraud that was stopped, if there is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fraud_stopped: Option<Payments>,
}

/// The counts of a search.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionCounts {
    /// The length of an interval.
    pub interval_ms: i64,
    /// The whole period.
    pub total: Counted,
    /// The intervals that have decisions, oldest first; at most 10,000.
    pub intervals: Vec<CountedInterval>,
    /// The decisions in which each rule matched, by label; only with `by_rule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<BTreeMap<String, BTreeMap<String, DecisionTally>>>,
    /// What became of the period's decisions. If it is absent, a note says why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fates: Option<Fates>,
    /// The decisions in which each rule matched, by whether they were fraud; only with `by_rule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_fates: Option<BTreeMap<String, PaymentsByTruth>>,
    /// The currencies of the money in `fates`, the most frequent first.
    #[serde(default)]
    pub currencies: Vec<String>,
    /// The period's final losses; only with `estimate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimate: Option<LossEstimate>,
    /// What a reader of the figures must know.
    #[serde(default)]
    pub notes: Vec<String>,
    /// What the search did not cover.
    #[serde(flatten)]
    pub coverage: SearchCoverage,
}

/// Counts of decisions.
pub const COUNT_DECISIONS: Typed<CountParameters, (), DecisionCounts> = Route::get(
    "/v1/decision-counts",
    "count_decisions",
    "Counts the decisions of a search over time, by outcome and label, with their money.",
)
.describe(FIELD_FILTERS)
.area(Area::Deciding)
.role(Role::Viewer)
.parameters()
.open_prefix(FIELD_PREFIX)
.returns("The counts.")
.refuses(&[421, 422]);
