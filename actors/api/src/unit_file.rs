//! The file of a unit, such as a merchant: its status, last known values, links and hits.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;
use verdict_decisions::decision::NameHit;

use crate::screening::{ScreenedFlow, UnitChoice, UnitHit, UnitNotes, of_screening};
use crate::{Role, Route, SharedValue, Termination, Typed};

/// The status of a unit in a flow. The first one that applies counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnitStatus {
    /// A reviewer has terminated the unit.
    Terminated,
    /// The unit has an unresolved case.
    InReview,
    /// Its monitoring has ended, or it has no record left.
    Ended,
    /// The flow declined or blocked its newest request, that request's case has a positive label, or a current hit is confirmed.
    Refused,
    /// None of the others applies.
    #[default]
    Active,
}

/// What reviewers have made of a hit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HitState {
    /// Nobody has dismissed or confirmed the hit.
    #[default]
    Open,
    /// A reviewer found the hit false.
    Dismissed,
    /// A case with the hit has a positive label, such as `fraud`, and did not dismiss the hit.
    Confirmed,
}

/// A hit in the file of a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FileHit {
    /// The hit.
    pub hit: UnitHit,
    /// Its state.
    pub state: HitState,
    /// Its case; `null` if a refusal has carried it, or its case has yet to open.
    pub case: Option<u64>,
    /// Whether a refusal has carried it.
    pub refused: bool,
    /// Whether the last known parties have it in the present lists.
    pub current: bool,
    /// The party's name; `null` if its record cannot be read.
    pub name: Option<String>,
    /// The party beside the entry; `null` also if the entry has changed or left its list.
    pub comparison: Option<NameHit>,
}

/// The last known value of a field.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KnownValue {
    /// The field.
    pub field: String,
    /// The value; `null` if its record cannot be read.
    pub value: Json,
    /// The newest decision that has a value in the field.
    pub decision_id: String,
    /// The time of that decision.
    pub at: TimestampMs,
}

/// All that a flow has on a unit, with the sensitive fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnitFile {
    /// The flow.
    pub flow: String,
    /// The unit, as the request named it.
    pub unit: String,
    /// Its keyed hash.
    pub unit_hash: String,
    /// Its status.
    pub status: UnitStatus,
    /// Whether the cluster monitors it.
    pub monitored: bool,
    /// Its newest decision; `null` if it has no record left.
    pub decision_id: Option<String>,
    /// The fields with parties or other screened names.
    pub parties: Vec<KnownValue>,
    /// The fields that are indexed or normalised.
    pub links: Vec<KnownValue>,
    /// The indexed values of its newest 100 records that other units have too.
    pub linked: Vec<SharedValue>,
    /// Its hits, the current ones first.
    pub hits: Vec<FileHit>,
    /// The numbers of its newest 100 cases, newest first.
    pub cases: Vec<u64>,
    /// The stored notes, with who did what and when.
    pub notes: UnitNotes,
    /// Its newest termination, also after a reinstatement.
    pub termination: Option<Termination>,
    /// What could not be read, each in a sentence.
    pub missing: Vec<String>,
}

/// The file of a unit.
pub const UNIT_FILE: Typed<ScreenedFlow, UnitChoice, UnitFile> = of_screening(
    Route::post(
        "/v1/screenings/{key}/file",
        "unit_file",
        "Returns a unit's status, last known parties and links, and hits.",
    ),
    Role::Reviewer,
)
.parameters()
.body()
.refuses(&[404, 409, 421, 422])
.returns("The file.");
