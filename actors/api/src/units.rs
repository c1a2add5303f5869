//! All that is kept of a unit, and the holds that stop its erasure and its expiry.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::Outcome;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::decision::ExposureKind;

use crate::{Applied, Area, ReportedOutcome, Role, Route, Typed, UnreadableRecord};

/// The most decisions and exposure records of a page of [`GET_UNIT`].
pub const UNIT_RECORDS_MAX: u64 = 500;
/// The finding that refuses a hold of a unit without records.
pub const UNIT_UNKNOWN: &str = "unit_unknown";
/// A shorter unit may be part of a reason by chance.
const RECOGNISED_CHARS_MIN: usize = 6;

/// The parameters of [`GET_UNIT`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitViewParameters {
    /// The unit, percent-encoded.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
    /// `next` of the previous page.
    #[serde(default)]
    pub cursor: Option<String>,
    /// Maximum number of decisions and exposure records of the page; 100 if absent.
    #[serde(default)]
    #[schemars(range(min = 1, max = UNIT_RECORDS_MAX))]
    pub limit: Option<u64>,
    /// Whether the response names other units that share an indexed value. Leave it out for an access request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub linked: Option<bool>,
}

/// A page of all that the cluster keeps of a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnitView {
    /// The unit, as the request named it.
    pub unit: String,
    /// Its keyed hash, by which holds and the audit name it.
    pub unit_hash: String,
    /// Its hold. A key that is limited to flows sees it only beside a decision.
    pub hold: Option<Hold>,
    /// Its decisions, newest first.
    pub decisions: Vec<UnitDecision>,
    /// The outcomes of this page's records. The first page also has those that name the unit.
    pub outcomes: Vec<ReportedOutcome>,
    /// Its exposures in decisions and in evaluations of flags, newest first.
    pub exposures: Vec<UnitExposure>,
    /// The present values of the windows for the keys that these decisions have.
    pub windows: Vec<UnitWindow>,
    /// The indexed values of these decisions that other units have too; empty without `linked=true`.
    pub linked: Vec<SharedValue>,
    /// The records of this page that cannot be read.
    pub unreadable: Vec<UnreadableRecord>,
    /// The members that did not answer. Their copies stand in for them.
    pub silent: Vec<u64>,
    /// The members whose records are missing, because no copy stood in for them.
    pub missing: Vec<u64>,
    /// What else the page lacks, each with the way to get it.
    pub notes: Vec<String>,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
}

/// A decision of a unit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnitDecision {
    /// Id of the decision.
    pub decision_id: String,
    /// Time when the request arrived.
    pub at: TimestampMs,
    /// Name of the flow.
    pub flow: String,
    /// The outcome.
    pub outcome: Outcome,
    /// Reason codes.
    pub reasons: Vec<String>,
    /// Whether it was a test request.
    pub test: bool,
    /// The input. Sensitive fields are redacted without the scope `sensitive`.
    pub input: Map<String, Json>,
}

/// The assignment of a unit to an arm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitExposure {
    /// Id of the decision, or of the record of a flag's evaluation.
    pub id: String,
    /// Time when the request arrived.
    pub at: TimestampMs,
    /// What assigned the arm.
    pub kind: ExposureKind,
    /// Key of the experiment or rollout.
    pub key: String,
    /// The flag that was evaluated, if any.
    pub flag: Option<String>,
    /// The arm.
    pub arm: String,
    /// Whether the arm was forced.
    pub forced: bool,
    /// The field of the decision whose value was assigned; `null` for the evaluation of a flag.
    pub field: Option<String>,
}

/// The value of a field in a unit's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldValue {
    /// The field.
    pub field: String,
    /// The value. A sensitive one is redacted without the scope `sensitive`.
    pub value: Json,
    /// A keyed hash of the value, which is equal for equal values.
    pub hash: String,
    /// The alias of a sensitive value that is indexed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The newest decision of the page that has the value.
    pub decision_id: String,
}

/// The present value of a window for one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitWindow {
    /// The flow that reads the window.
    pub flow: String,
    /// The window as rules write it.
    pub window: String,
    /// Its key.
    pub key: FieldValue,
    /// The value; `null` if it is unknown. That of a sensitive field is redacted like the field.
    pub value: Json,
    /// Whether a decision would say `windows_partial`.
    pub partial: bool,
}

/// An indexed value that a unit shares with others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedValue {
    /// The value.
    #[serde(flatten)]
    pub shared: FieldValue,
    /// The other units, the most recent first.
    pub units: Vec<LinkedUnit>,
    /// Whether there may be more units. A search for the value finds them.
    pub more: bool,
}

/// Another unit with the same value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkedUnit {
    /// The unit. A sensitive one is redacted without the scope `sensitive`.
    pub unit: String,
    /// Its keyed hash.
    pub unit_hash: String,
    /// The alias of a sensitive unit. Searches and the routes of units take it in place of the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_alias: Option<String>,
    /// Its newest decision with the value.
    pub decision_id: String,
    /// Time of that decision.
    pub at: TimestampMs,
}

/// An order to keep all records of a unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Hold {
    /// The keyed hash of the unit.
    pub unit_hash: String,
    /// The reason.
    pub reason: String,
    /// The name of the key that placed it.
    pub author: String,
    /// The end.
    pub until: TimestampMs,
    /// Whether it applies. A node that doubts its clock ends no hold.
    pub active: bool,
}

/// The filter of [`LIST_HOLDS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HoldFilter {
    /// Only the hold of this unit.
    pub unit: Option<String>,
}

/// Holds, also those that have ended and are not released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HoldList {
    /// The holds, by their hashes.
    pub holds: Vec<Hold>,
    /// The keyed hash of the filter's unit.
    pub unit_hash: Option<String>,
    /// The name of the caller's key, which is the author of a hold that it places.
    pub caller: String,
}

/// A request for a hold. It replaces the unit's present one, and is refused if that ends later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldRequest {
    /// The unit. The cluster stores only its keyed hash.
    #[schemars(length(min = 1, max = 256))]
    pub unit: String,
    /// The reason. Viewers read it and the audit keeps it, so it must not name a person.
    #[schemars(length(min = 1, max = 512))]
    pub reason: String,
    /// The end.
    pub until: TimestampMs,
    /// The findings in spite of which the hold is placed: `unit_unknown` for a unit without records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
}

/// Checks that a hold of this unit may protect something. A mistyped id would leave the real records open.
///
/// # Errors
/// The finding [`UNIT_UNKNOWN`].
pub fn check_held_unit(view: &UnitView) -> Result<(), Fault> {
    let is_known = view.hold.is_some()
        || !view.decisions.is_empty()
        || !view.outcomes.is_empty()
        || !view.exposures.is_empty()
        || !view.unreadable.is_empty();
    // A hold must not wait for a missing node. The notes name records in other regions.
    let may_have_more = !view.missing.is_empty() || !view.notes.is_empty() || view.next.is_some();
    if is_known || may_have_more {
        return Ok(());
    }

    let message = format!(
        "{UNIT_UNKNOWN}: no record has this unit, so the hold would protect nothing: check the id, \
         which is the value of a flow's `unit` field"
    );
    Err(Fault::new(Code::HarmNotAccepted, "unit", message))
}

/// Checks that the reason for a hold or its release does not reveal the unit.
///
/// # Errors
/// A message for the sender.
pub fn check_hold_reason(unit: &str, reason: &str) -> Result<(), &'static str> {
    if unit.chars().count() >= RECOGNISED_CHARS_MIN && reason.contains(unit) {
        return Err("leave the unit out of the reason: the audit keeps it, and viewers read it");
    }
    Ok(())
}

/// The parameters of [`RELEASE_HOLD`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseParameters {
    /// The hold's `unit_hash`.
    pub key: String,
    /// The reason, for the audit.
    #[serde(default)]
    pub why: Option<String>,
}

/// The view of a unit.
pub const GET_UNIT: Typed<UnitViewParameters, (), UnitView> = Route::get(
    "/v1/units/{key}",
    "get_unit",
    "Returns a unit's decisions, outcomes, exposures and windows from all nodes.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.parameters()
.returns("A page. Its lists are empty if nothing is kept of the unit.");

/// The list of holds.
pub const LIST_HOLDS: Typed<HoldFilter, (), HoldList> =
    Route::get("/v1/holds", "list_holds", "Lists the holds of units.")
        .area(Area::Deciding)
        .whole_scope(Role::Viewer)
        .parameters()
        .returns("The holds.");

/// A new hold.
pub const PLACE_HOLD: Typed<(), HoldRequest, Applied> = Route::post(
    "/v1/holds",
    "place_hold",
    "Stops the erasure and the expiry of a unit for a time.",
)
.area(Area::Deciding)
.whole_scope(Role::Operator)
.body()
.returns("The hold is placed. The name of its object is the unit's hash.")
.refuses(&[422]);

/// The release of a hold.
pub const RELEASE_HOLD: Typed<ReleaseParameters, (), Applied> =
    Route::delete("/v1/holds/{key}", "release_hold", "Releases the hold of a unit.")
        .area(Area::Deciding)
        .whole_scope(Role::Operator)
        .parameters()
        .returns("The hold is released.")
        .refuses(&[404, 422]);
