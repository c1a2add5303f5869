//! Findings: suspicious parts of a rule set that compiles. The static analysis creates them.

use serde::Serialize;
use verdict_config::ChangeRejection;

/// Kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The rule can never hit.
    Dead,
    /// The rule hits for every input.
    Always,
    /// Another rule hits whenever this one does and already has its whole effect.
    Shadowed,
    /// Two rules hit together and have opposite effects.
    Contradictory,
    /// A decision table has inputs that no row matches.
    TableGap,
    /// Rows of a decision table overlap although its hit policy forbids it.
    TableOverlap,
    /// The set may exceed its cost limit under the present version of evaluation.
    Costly,
    /// Some names cannot be compared with an entry of a name list.
    Name,
    /// The analysis stopped at its limit, so findings may be missing.
    Truncated,
    /// People and programs read a cell or row of a decision table differently. The table's next
    /// change is rejected.
    TableAmbiguous,
    /// A cell or row of a decision table probably means something else than it says.
    TableSuspect,
    /// A computed value is compared with a literal that it can never equal: a text in lower case
    /// with capitals, the month with 12.
    NeverEqual,
    /// A rule for one currency has a limit in the reporting currency.
    LimitCurrency,
}

/// A finding about a rule set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Kind of the finding.
    pub kind: FindingKind,
    /// Path of the affected part: `rules[3].when`, or `tables.NAME.rows[3]` for a row of a table
    /// that a rule reads.
    pub path: String,
    /// The affected rule.
    pub rule: String,
    /// The other rule of a pair.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other: Option<String>,
    /// What is wrong and what to write instead, in a sentence.
    pub message: String,
    /// Present if the finding rejects the next change of the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<ChangeRejection>,
}
