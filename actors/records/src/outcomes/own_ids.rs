//! Outcomes that name their decision by a `request_id`. Such an id names no node, so the receiver
//! searches every journal that may have the flow.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::{Handle, IdMatch, IdQuery, NewOutcomeInput, OwnId};
use verdict_cluster::ClusterError;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::{Code, Fault, Faults};
use verdict_journal::{DecisionId, JournalRole};

use crate::Records;
use crate::handle::Incoming;

/// The requests about the ids of clients. They change nothing, so they need no proof of a person.
#[derive(Serialize, Deserialize)]
pub(crate) enum IdRequest {
    /// Returns this node's records with these ids. A query without a flow searches `flows`.
    Find { queries: Vec<IdQuery>, flows: Vec<String> },
    /// Returns those of these records that the journal lacks, ascending.
    Absent(Vec<u128>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum IdResponse {
    Found(Vec<IdMatch>),
    Absent(Vec<u128>),
}

impl Topic for IdRequest {
    type Feature = Records;
    const NAME: &'static str = "ids";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = IdResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<IdResponse, ClusterError> {
        let outcomes = incoming.runtime.outcomes();
        Ok(match self {
            Self::Find { queries, flows } => {
                IdResponse::Found(outcomes.find_ids(queries, flows).await?)
            }
            Self::Absent(ids) => {
                let ids = ids.into_iter().map(DecisionId).collect();
                IdResponse::Absent(outcomes.absent_records(ids).await?)
            }
        })
    }
}

/// What the members have found, by the position of the outcome.
#[derive(Default)]
struct Found {
    matches: Vec<IdMatch>,
    /// Why the matches of an outcome may be incomplete.
    gaps: BTreeMap<usize, String>,
    /// Why its record may be too new to be found.
    lags: BTreeMap<usize, String>,
}

/// Gives each outcome with a `request_id` the `decision_id` of its record. `flows` are those that
/// the reporter's key is limited to.
///
/// # Errors
/// `OutcomeInvalid` if an id names no record or several. `PeerUnreachable` if only a member that is
/// away could settle an id. Each fault has the position of its outcome.
pub async fn resolve_ids(
    cluster: Option<&Records>,
    runtime: &Handle,
    flows: Option<&[String]>,
    named: Vec<(NewOutcomeInput, OwnId)>,
) -> Result<Vec<NewOutcomeInput>, ClusterError> {
    let (outcomes, faults) = resolve_each(cluster, runtime, flows, named).await?;
    refuse(faults).map(|()| outcomes)
}

/// Does what [`resolve_ids`] does, but returns the faults of single outcomes beside all outcomes.
pub(super) async fn resolve_each(
    cluster: Option<&Records>,
    runtime: &Handle,
    flows: Option<&[String]>,
    named: Vec<(NewOutcomeInput, OwnId)>,
) -> Result<(Vec<NewOutcomeInput>, Faults), ClusterError> {
    let placed = |fault: Fault, position: usize| fault.under(&format!("outcomes[{position}]"));
    let (mut outcomes, mut queries, mut faults) = (Vec::new(), Vec::new(), Faults::new());
    for (position, (outcome, own_id)) in named.into_iter().enumerate() {
        match own_id.into_query(position, &outcome, flows) {
            Ok(query) => queries.extend(query),
            Err(fault) => faults.push(placed(fault, position)),
        }
        outcomes.push(outcome);
    }
    if queries.is_empty() {
        return Ok((outcomes, faults));
    }
    let all_flows = || runtime.serving().flows.keys().cloned().collect();
    let flows: Vec<String> = flows.map_or_else(all_flows, <[String]>::to_vec);
    let own = runtime.outcomes().find_ids(queries.clone(), flows.clone()).await?;
    let found = match cluster {
        Some(cluster) => cluster.find_ids(runtime, &queries, &flows).await?,
        None => {
            let mut found = Found::default();
            for journal in runtime.journals().owned().into_iter().skip(1) {
                let opened = runtime.journals().open(journal.id()).await?;
                let finding = opened.outcomes().find_ids(queries.clone(), flows.clone());
                found.matches.extend(finding.await?);
            }
            found
        }
    };
    let mut matches: BTreeMap<usize, Vec<IdMatch>> = BTreeMap::new();
    for one in own.into_iter().chain(found.matches) {
        matches.entry(one.position).or_default().push(one);
    }
    for query in &queries {
        let (position, outcome) = (query.position, &mut outcomes[query.position]);
        let matches = matches.remove(&position).unwrap_or_default();
        let lag = found.lags.get(&position).filter(|_| !matches.iter().any(IdMatch::counts));
        let gap = found.gaps.get(&position).or(lag).map(String::as_str);
        match query.choose(matches, outcome.at, gap, flows.len()) {
            Ok(id) => outcome.decision_id = Some(id.to_string()),
            Err(fault) => faults.push(placed(fault, position)),
        }
    }
    Ok((outcomes, faults))
}

/// Refuses a request with faults. A retry helps only if no outcome is invalid.
fn refuse(faults: Faults) -> Result<(), ClusterError> {
    let invalid = faults.iter().find(|fault| fault.code != Code::PeerUnreachable);
    let Some(first) = invalid.or(faults.first()) else { return Ok(()) };
    let retryable = invalid.is_none();
    let code = if retryable { Code::PeerUnreachable } else { Code::OutcomeInvalid };
    let detail = format!("{}: {}. Nothing was recorded.", first.path, first.message);
    Err(ClusterError { code, detail, retryable, faults })
}

impl Records {
    /// Searches all journals but this node's own. An id goes only to members that serve a flow which may have it.
    async fn find_ids(
        &self,
        runtime: &Handle,
        queries: &[IdQuery],
        flows: &[String],
    ) -> Result<Found, ClusterError> {
        let (state, placement) = (runtime.serving(), self.placement());
        let mut requests = Vec::new();
        let mut parts = self.record_parts(runtime, &[]).await;
        parts.retain(|part| *part != Part::Member(self.node_id()));
        for part in parts {
            let serves = |flow: &String| {
                let regions = state.regions_of_flow(flow).unwrap_or_default();
                placement.may_receive(regions, part.member())
            };
            let flows: Vec<String> = flows.iter().filter(|flow| serves(flow)).cloned().collect();
            let may_have = |it: &&IdQuery| it.flow.as_ref().map_or(!flows.is_empty(), serves);
            let queries: Vec<IdQuery> = queries.iter().filter(may_have).cloned().collect();
            if !queries.is_empty() {
                let positions: Vec<usize> = queries.iter().map(|query| query.position).collect();
                let asking = self.ask_part(runtime, part, IdRequest::Find { queries, flows });
                requests.push(async move { (part, positions, asking.await) });
            }
        }
        let mut found = Found::default();
        for (part, positions, response) in join_all(requests).await {
            let (owner, member) = (part.owner(), part.member());
            let with_text = |text: String| positions.iter().map(move |at| (*at, text.clone()));
            let Ok(IdResponse::Found(matches)) = response else {
                let code = response.err().map_or(Code::PeerMessageInvalid, |error| error.code);
                let gap = format!("node {member} is away or cannot search ({code})");
                found.gaps.extend(with_text(gap));
                continue;
            };
            found.matches.extend(matches);
            if matches!(part, Part::Other(source) if source.role == JournalRole::Copy) {
                found.lags.extend(with_text(format!("node {owner} is away")));
            }
        }
        Ok(found)
    }
}
