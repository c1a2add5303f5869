//! The termination of a unit, such as a merchant, and its reinstatement.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DurationMs;

use crate::screening::{ScreenedFlow, of_screening};
use crate::{Role, Route, Typed};

/// The request to terminate a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TerminateRequest {
    /// The unit as requests have it, or its alias.
    pub unit: String,
    /// The reason, at most 200 characters. It outlives an erasure, so name nobody in it.
    pub reason: Option<String>,
    /// How long its values stay listed; 1825d if absent.
    #[serde(rename = "for")]
    pub duration: Option<DurationMs>,
    /// One of the `lists` of the flow's queue; if absent, the only one or else `terminated`.
    pub list: Option<String>,
    /// The fields to list. If empty: the unit, parties, normalised fields, and those that rules look up in the list.
    #[serde(default)]
    pub fields: Vec<String>,
    /// The case that led to it.
    pub case: Option<u64>,
}

/// The request to reinstate a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReinstateRequest {
    /// The unit as requests have it, or its alias.
    pub unit: String,
    /// The reason, at most 200 characters.
    pub reason: Option<String>,
}

/// The last termination of a unit. An erasure removes it, and leaves the list's entries.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Termination {
    /// The reviewer.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The reason.
    pub reason: String,
    /// The case that led to it.
    pub case: Option<u64>,
    /// The list with the unit's values; `null` if the flow's queue names none.
    pub list: Option<String>,
    /// The fields that had values.
    pub fields: Vec<String>,
    /// The end of the list's entries.
    pub until: TimestampMs,
    /// The cases of linked units; `null` while the leader searches for these.
    pub linked: Option<LinkedCases>,
    /// Its end; `null` while it holds.
    pub reinstated: Option<Reinstatement>,
}

/// The cases of the units that share a value with a terminated one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LinkedCases {
    /// The cases.
    pub cases: Vec<u64>,
    /// False if more than 1,000 units are linked, a record was unreadable, or the search did not finish.
    pub is_complete: bool,
}

/// The end of a termination.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reinstatement {
    /// The reviewer.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The reason.
    pub reason: String,
}

/// The effect of a termination or a reinstatement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TerminationResult {
    /// The termination; `null` if the unit is erased, or only a resolved case had listed it.
    pub termination: Option<Termination>,
    /// The number of entries that were written or removed.
    pub entries: u64,
    /// What the reviewer may not expect, each in a sentence.
    pub warnings: Vec<String>,
}

/// The termination of a unit.
pub const TERMINATE_UNIT: Typed<ScreenedFlow, TerminateRequest, TerminationResult> = of_screening(
    Route::post(
        "/v1/screenings/{key}/terminate",
        "terminate_unit",
        "Lists a unit's parties and links, and opens cases for linked units.",
    ),
    Role::Reviewer,
)
.parameters()
.body()
.returns("The termination.");

/// The end of a termination.
pub const REINSTATE_UNIT: Typed<ScreenedFlow, ReinstateRequest, TerminationResult> = of_screening(
    Route::post(
        "/v1/screenings/{key}/reinstate",
        "reinstate_unit",
        "Ends a termination, and removes the unit's entries.",
    ),
    Role::Reviewer,
)
.parameters()
.body()
.returns("The ended termination.");
