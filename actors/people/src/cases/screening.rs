//! Screening: dismissals, and the monitoring of units after their onboarding.
//!
//! ```text
//! a list changes ──> the leader scans all journals ──> each unit's newest record ──> new hits
//!                                                                                       │
//!                       a case <── intake <── a new decision at the record's node <─────┘
//! ```
//!
//! A hit is new if the unit's newest record lacks it. So the records are the job's only progress,
//! and a new leader simply scans again.

pub(crate) mod alerts;
pub(crate) mod failing_tests;
pub(crate) mod monitoring;
mod requests;
pub(crate) mod search;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::screening::{KeyedHit, Scan, Sightings};
use verdict_api::UnitHit;
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{OlderForm, Senders, Topic};
use verdict_consensus::APPLICATIONS_SINCE;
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
    /// The keys of the dismissals that were taken back since.
    NewHits(u128, Vec<String>),
    /// The fields, and the key of the list.
    ListEntries(u128, Vec<String>, String),
    /// The cause.
    DecideAgain(u128, String),
    LetGo(Vec<u128>),
}

impl OlderForm for Question {}

impl Topic for Question {
    type Feature = People;
    const NAME: &'static str = "screening";
    const VERSION: u16 = 1;
    const SINCE: u16 = APPLICATIONS_SINCE;
    const FOR_ANY_JOURNAL: bool = true;
    /// The page of a scan, or the JSON for another question.
    type Response = (Sightings, String);

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        let records = incoming.runtime.records();
        let json = match self {
            Self::Scan(scan) => return Ok((records.scan_units(scan).await?, String::new())),
            Self::RecordedHits(id) => reply(&records.recorded_hits(DecisionId(id)).await?),
            Self::NewHits(id, keys) => reply(&records.new_hits(DecisionId(id), keys).await?),
            Self::ListEntries(id, fields, key) => {
                reply(&records.list_entries(DecisionId(id), fields, key).await?)
            }
            Self::DecideAgain(id, cause) => {
                reply(&records.decide_again(DecisionId(id), &cause).await?)
            }
            Self::LetGo(ids) => reply(&records.let_go(ids).await?),
        };
        Ok((Sightings::default(), json?))
    }
}

async fn ask<T: DeserializeOwned>(
    cluster: &People,
    runtime: &Handle,
    source: Source,
    question: Question,
) -> Result<T, ClusterError> {
    parse(&cluster.ask_part(runtime, Part::Other(source), question).await?.1)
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
    let KeyedHit { key, field, party, list, entry_id } = hit;
    UnitHit { id: key, decision_id: decision.to_string(), field, party, list, entry_id }
}
