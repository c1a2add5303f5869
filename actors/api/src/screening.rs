//! Screening: searches of lists of names, dismissals, and the monitoring of units.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::party::Party;
use verdict_config::{Date, TimestampMs};
use verdict_decisions::decision::NameHit;

use crate::{Area, Role, Route, Typed};

/// A search of a list of names.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScreenRequest {
    /// The list.
    pub list: String,
    /// The party.
    pub party: Party,
    /// The least score of a candidate; 0.5 if absent.
    pub min_score: Option<f64>,
}

/// The entries that resemble a party.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Candidates {
    /// The entries, the best first.
    pub hits: Vec<NameHit>,
    /// Why the search may have missed some, each in a sentence.
    pub warnings: Vec<String>,
}

/// A hit of a decision, as its evidence names it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HitChoice {
    /// The position of the party.
    pub party: u32,
    /// The entry.
    pub entry_id: String,
    /// The list, if two have this hit.
    pub list: Option<String>,
    /// The field, if two have this hit.
    pub field: Option<String>,
}

/// A hit of a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnitHit {
    /// A hash of list, party and entry.
    pub id: String,
    /// The decision whose input has the party.
    pub decision_id: String,
    /// The field.
    pub field: String,
    /// The position of the party.
    pub party: u32,
    /// The list.
    pub list: String,
    /// The entry; `name_script`, `name_cut` or `name_empty` for a name that cannot be compared.
    pub entry_id: String,
    /// In a report, the unit; absent if this node has not read its record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// In a report, the alias of a sensitive unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_alias: Option<String>,
}

impl UnitHit {
    /// Returns the text by which `--dismiss` names the hit.
    #[must_use]
    pub fn to_choice(&self) -> String {
        format!("{}/{}/{}:{}", self.field, self.list, self.party, self.entry_id)
    }
}

/// A step of a person.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Signature {
    /// The person.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
}

/// A hit that a reviewer found false.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Dismissal {
    /// The hit.
    pub hit: UnitHit,
    /// The case.
    pub case: u64,
    /// The resolution.
    pub dismissed: Signature,
    /// Its end; `null` while it holds.
    pub taken_back: Option<Signature>,
}

/// A new hit that monitoring has found.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FoundHit {
    /// The number of the screening.
    pub screening: u64,
    /// The hit.
    pub hit: UnitHit,
}

/// A hit that a case or a refusal has carried, so that it is no longer new.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CarriedHit {
    /// The hit.
    pub hit: UnitHit,
    /// The decision of the case, or the refusal.
    pub carrier: String,
    /// The time at which the case or the refusal got the hit.
    pub at: TimestampMs,
    /// The case, if it had opened when the cluster noted the hit.
    pub case: Option<u64>,
    /// Whether the carrier is a refusal.
    pub refused: bool,
    /// Whether the case has a positive label, and did not dismiss the hit.
    pub confirmed: bool,
}

/// What the cluster has noted about a unit in a flow. An erasure removes it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnitNotes {
    /// The dismissals, oldest first.
    pub dismissals: Vec<Dismissal>,
    /// The new hits, oldest first.
    pub found: Vec<FoundHit>,
    /// The hits that a case or a refusal has carried, oldest first; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub carried: Vec<CarriedHit>,
    /// The end of its monitoring. A later request of the unit begins it again.
    pub ended: Option<Signature>,
}

/// A unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnitChoice {
    /// The unit as requests have it, or its alias.
    pub unit: String,
}

/// A dismissal of a unit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DismissalChoice {
    /// The unit as requests have it, or its alias.
    pub unit: String,
    /// The id of the hit.
    pub id: String,
}

/// A list as a screening used it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScreenedList {
    /// The name.
    pub name: String,
    /// The revision of its last change.
    pub revision: u64,
    /// The hash of its stored form.
    pub sha256: String,
    /// The day on which its publisher issued it.
    pub published: Option<Date>,
    /// The number of entries.
    pub entries: u64,
}

/// One pass of monitoring over all units of a flow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Screening {
    /// Its number in the flow.
    pub number: u64,
    /// The revision of the catalogue.
    pub revision: u64,
    /// The lists.
    pub lists: Vec<ScreenedList>,
    /// Its start.
    pub started_at: TimestampMs,
    /// Its end; `null` until it has reached every unit.
    pub finished_at: Option<TimestampMs>,
    /// The monitored units.
    pub units: u64,
    /// The units without a name, or with one that could not be compared.
    pub unclear: u64,
    /// The units that were decided again for `review.every`.
    pub reviewed: u64,
    /// The number of new hits.
    pub new_hits: u64,
    /// The new hits, except those of erased units; at most 10,000 a page.
    pub hits: Vec<UnitHit>,
    /// What it could not do, each in a sentence; at most 20.
    pub problems: Vec<String>,
}

/// Screenings, newest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScreeningList {
    /// At most 20.
    pub screenings: Vec<Screening>,
}

/// A flow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScreenedFlow {
    /// The flow.
    pub key: String,
}

/// The parameters of [`LIST_SCREENINGS`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScreeningParameters {
    /// The flow.
    pub key: String,
    /// Only screenings with a lower number.
    pub before: Option<u64>,
}

pub(crate) const fn of_screening(route: Typed, role: Role) -> Typed {
    route.area(Area::Reviewing).role(role).counted_as("/v1/cases").refuses(&[404, 409, 422])
}

const fn of_unit(route: Typed, role: Role) -> Typed<ScreenedFlow, (), UnitNotes> {
    of_screening(route, role).parameters().returns("The notes on the unit.")
}

/// A search of a list.
pub const SCREEN: Typed<(), ScreenRequest, Candidates> = of_screening(
    Route::post("/v1/screen", "screen", "Lists the entries that resemble a party."),
    Role::Viewer,
)
.body()
.returns("The candidates.");

/// The reports of monitoring.
pub const LIST_SCREENINGS: Typed<ScreeningParameters, (), ScreeningList> = of_screening(
    Route::get(
        "/v1/screenings/{key}",
        "list_screenings",
        "Lists the screenings of a flow's units.",
    ),
    Role::Reviewer,
)
.parameters()
.returns("The screenings.");

/// The notes on a unit.
pub const UNIT_NOTES: Typed<ScreenedFlow, UnitChoice, UnitNotes> = of_unit(
    Route::post(
        "/v1/screenings/{key}/unit",
        "unit_notes",
        "Returns a unit's dismissals and new hits.",
    ),
    Role::Reviewer,
)
.body();

/// The end of a dismissal.
pub const TAKE_BACK: Typed<ScreenedFlow, DismissalChoice, UnitNotes> = of_unit(
    Route::post("/v1/screenings/{key}/take-back", "take_back", "Takes a dismissal back."),
    Role::Reviewer,
)
.body();

/// The end of a unit's monitoring.
pub const END_MONITORING: Typed<ScreenedFlow, UnitChoice, UnitNotes> = of_unit(
    Route::post("/v1/screenings/{key}/end", "end_monitoring", "Ends the monitoring of a unit."),
    Role::Reviewer,
)
.body();
