//! Screening: dismissals, and the monitoring of units after their onboarding.
//!
//! ```text
//! a list changes ──> the leader scans all journals ──> each unit's last known names ──> hits
//!                                                                                        │
//!         a case, and the hits on file <── a new decision <── those that nothing carried ┘
//! ```
//!
//! A unit's file is its notes in the log, which have only hashes, and its records. A hit is new until
//! a case or a refusal has carried it. A new leader simply scans again.

pub(crate) mod alerts;
mod assessment;
pub(crate) mod failing_tests;
mod file;
mod filing;
mod known;
pub(crate) mod monitoring;
mod naming;
mod requests;
pub(crate) mod search;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::screening::{KeyedHit, Scan, Sighting, Sightings};
use verdict_api::{UnitHit, UnitNotes};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::TimestampMs;
use verdict_config::definition::FlowReview;
use verdict_config::schema::NEW_HIT;
use verdict_experiments::event::UnitId;
use verdict_journal::DecisionId;

use crate::People;
use crate::cases::intake::{check_started, look_up_by};
use crate::handle::Incoming;
use crate::leader_calls::{parse, reply};

/// The leader's question to a journal. The numbers are ids of decisions.
#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    Scan(Scan),
    RecordedHits(u128),
    /// The fields, and the key of the list.
    ListEntries(u128, Vec<String>, String),
    /// The cause.
    DecideAgain(u128, String),
    LetGo(Vec<u128>),
    /// The flow and the unit.
    UnitRecords(String, UnitId),
    CurrentHits(u128),
    /// Whether to compute the hits that the decision showed.
    Carrier(u128, bool),
    /// A new decision for a new hit. The response is its id.
    DecideForHit(u128),
}

/// The response to a [`Question`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Response {
    Page(Sightings),
    Json(String),
}

impl Topic for Question {
    type Feature = People;
    const NAME: &'static str = "screening";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Response;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        let records = incoming.runtime.records();
        let json = match self {
            Self::Scan(scan) => return Ok(Response::Page(records.scan_units(scan).await?)),
            Self::UnitRecords(flow, unit) => {
                return Ok(Response::Page(records.unit_sightings(flow, unit).await?));
            }
            Self::CurrentHits(id) => reply(&records.current_hits(DecisionId(id)).await?),
            Self::Carrier(id, with_hits) => {
                reply(&records.carrier(DecisionId(id), with_hits).await?)
            }
            Self::DecideForHit(id) => {
                let decided = records.decide_again(DecisionId(id), NEW_HIT).await?;
                reply(&decided.map(|id| id.0))
            }
            Self::RecordedHits(id) => reply(&records.recorded_hits(DecisionId(id)).await?),
            Self::ListEntries(id, fields, key) => {
                reply(&records.list_entries(DecisionId(id), fields, key).await?)
            }
            Self::DecideAgain(id, cause) => {
                records.decide_again(DecisionId(id), &cause).await?;
                reply(&())
            }
            Self::LetGo(ids) => reply(&records.let_go(ids).await?),
        };
        json.map(Response::Json)
    }
}

async fn ask<T: DeserializeOwned>(
    cluster: &People,
    runtime: &Handle,
    source: Source,
    question: Question,
) -> Result<T, ClusterError> {
    match cluster.ask_part(runtime, Part::Other(source), question).await? {
        Response::Json(json) => parse(&json),
        Response::Page(_) => Err(ClusterError::unexpected_response()),
    }
}

async fn ask_page(
    cluster: &People,
    runtime: &Handle,
    source: Source,
    question: Question,
) -> Result<Sightings, ClusterError> {
    match cluster.ask_part(runtime, Part::Other(source), question).await? {
        Response::Page(page) => Ok(page),
        Response::Json(_) => Err(ClusterError::unexpected_response()),
    }
}

/// Returns whether a reviewer or `review.idle` has ended the monitoring of a unit.
fn has_ended(
    notes: &UnitNotes,
    review: Option<&FlowReview>,
    newest: Sighting,
    now: TimestampMs,
) -> bool {
    let asked_at = DecisionId(newest.origin).at();
    let idle = review.and_then(|review| review.idle);
    notes.ended.as_ref().is_some_and(|end| asked_at <= end.at)
        || idle.is_some_and(|idle| now.0 - asked_at.0 > idle.0)
}

/// Asks about each of some decisions, wherever it is. Those that are gone give nothing.
pub(crate) async fn ask_about<T: DeserializeOwned>(
    cluster: &People,
    runtime: &Handle,
    ids: Vec<DecisionId>,
    question: impl Fn(u128) -> Question + Copy,
) -> Result<Vec<T>, ClusterError> {
    let of_journal = |source: Source, ids: Vec<u128>| async move {
        let mut found = Vec::new();
        for id in ids {
            let response: Option<T> = ask(cluster, runtime, source, question(id)).await?;
            found.extend(response.map(|response| (id, response)));
        }
        Ok(found)
    };
    let found =
        look_up_by(cluster, runtime, ids.into_iter().collect(), of_journal, |it| it.0).await;
    Ok(found.complete()?.into_iter().map(|(_, response)| response).collect())
}

fn unit_hit(decision: DecisionId, hit: KeyedHit) -> UnitHit {
    let KeyedHit { key, field, party, list, entry_id, .. } = hit;
    UnitHit {
        id: key,
        decision_id: decision.to_string(),
        field,
        party,
        list,
        entry_id,
        ..UnitHit::default()
    }
}
