//! The way of outcomes whose decisions are not in the journal of the member that their ids name.
//!
//! | the decision is | its outcome |
//! |---|---|
//! | in an inherited journal | is written there |
//! | in a copy | is checked there, and waits in two outboxes, one of them beside the copy |
//! | perhaps at a silent member | waits in two outboxes |
//! | nowhere | is refused, or stays on this node if the decision's node was removed |

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::outbox::OutboxEntry;
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_cluster::reading::{AskPart, Part, candidates};
use verdict_config::Code;
use verdict_journal::{DecisionId, JournalRole, OutcomeState};

use super::own_ids::{IdRequest, IdResponse};
use super::{Arrival, OutcomeReceipt, OutcomeRequest, ReceiptState, is_refusal, record_in_groups};
use crate::Records;

/// The place of a decision outside this node's own journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// A copy or an inherited journal has it.
    Found(Source),
    /// It is of this node, and a journal that may have it cannot be read.
    Away(u64),
}

impl Records {
    /// Searches copies and inherited journals for decisions. `away` is the member that they name, if
    /// it cannot be asked. The result lacks those that no member has.
    pub(super) async fn locate(
        &self,
        runtime: &Handle,
        ids: Vec<DecisionId>,
        away: Option<u64>,
    ) -> BTreeMap<DecisionId, Target> {
        if ids.is_empty() {
            return BTreeMap::new();
        }
        let sources = self.sources_without(runtime, away).await;
        let mut targets = BTreeMap::new();
        for node in ids.iter().map(|id| id.node()).collect::<BTreeSet<u16>>() {
            let mut open: Vec<u128> =
                ids.iter().filter(|id| id.node() == node).map(|id| id.0).collect();
            let mut is_unsure = self.silent_keeper(&sources, node).is_some();
            for source in candidates(&sources, node).collect::<Vec<_>>() {
                let request = IdRequest::Absent(open.clone());
                let response = self.ask_part(runtime, Part::Other(source), request).await;
                let Ok(IdResponse::Absent(absent)) = response else {
                    is_unsure = true;
                    continue;
                };
                let found = open.extract_if(.., |id| absent.binary_search(id).is_err());
                targets.extend(found.map(|id| (DecisionId(id), Target::Found(source))));
            }
            if is_unsure {
                targets.extend(open.iter().map(|id| (DecisionId(*id), Target::Away(node.into()))));
            }
        }
        targets
    }

    /// Records outcomes where their decisions are. `away` is the member that all of them name, if it
    /// cannot be asked.
    pub(crate) async fn record_routed(
        &self,
        runtime: &Handle,
        arrival: Arrival<'_>,
        outcomes: Vec<NewOutcomeInput>,
        away: Option<u64>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        if runtime.journals().current().role() == JournalRole::Inherited {
            return self.record_on_two_disks(runtime, arrival, outcomes).await;
        }
        let absent = runtime.outcomes().absent_decisions(&outcomes).await?;
        let targets =
            self.locate(runtime, absent.into_iter().map(DecisionId).collect(), away).await;
        let target_of = |outcome: &NewOutcomeInput| targets.get(&outcome.decision()?).copied();
        record_in_groups(outcomes, target_of, |target, outcomes| {
            Box::pin(async move {
                match (target, arrival) {
                    (None, _) => self.record_on_two_disks(runtime, arrival, outcomes).await,
                    (Some(Target::Found(source)), _) if source.role == JournalRole::Inherited => {
                        let request = OutcomeRequest::of(arrival, outcomes);
                        self.ask_part(runtime, Part::Other(source), request).await
                    }
                    (Some(target), Arrival::Request(flows)) => {
                        self.keep_for_owner(runtime, target, flows, outcomes).await
                    }
                    (Some(target), Arrival::Outbox) => Err(away_error(target)),
                }
            })
        })
        .await
    }

    /// Records outcomes in the journal of a handle, and waits for its copy.
    async fn record_on_two_disks(
        &self,
        runtime: &Handle,
        arrival: Arrival<'_>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        let decisions = outcomes.iter().filter_map(NewOutcomeInput::decision).collect();
        let receipts = self.record_with_rows(runtime, arrival, outcomes).await?;
        self.forward_outcomes(runtime, decisions).await?;
        self.wait_for_copy(runtime, &runtime.journals().current()).await;
        Ok(receipts)
    }

    /// Stores outcomes for a journal whose owner is away. Only a record shows its flow, so without a
    /// copy the outcomes of a key that is limited to flows are rejected.
    async fn keep_for_owner(
        &self,
        runtime: &Handle,
        target: Target,
        flows: Option<&[String]>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        let (node_id, holder, checked) = match target {
            Target::Away(node_id) => (node_id, None, None),
            Target::Found(source) => {
                // The heir of a removed node may still change, so its outcomes wait under its own id.
                let writer = u64::from(source.journal.node());
                let owner = if self.log().is_removed(writer) { writer } else { source.owner };
                let flows = flows.map(<[String]>::to_vec);
                let request = OutcomeRequest::Check { flows, outcomes: outcomes.clone() };
                match self.ask_part(runtime, Part::Other(source), request).await {
                    Err(error) if is_refusal(&error) => return Err(error),
                    checked => (owner, Some(source.member), checked.ok()),
                }
            }
        };
        let checked = checked.filter(|receipts| receipts.len() == outcomes.len());
        if node_id == self.node_id() || (flows.is_some() && checked.is_none()) {
            return Err(away_error(target));
        }
        let (mut receipts, waiting) =
            self.store_pending(runtime, node_id, outcomes, checked).await?;
        self.keep_on_second_node(runtime, node_id, holder, waiting).await;
        // A removed node never returns, so its clients have nothing to wait for.
        if !self.member_ids().contains(&node_id) {
            let pending = receipts.iter_mut().filter(|it| it.state == ReceiptState::Pending);
            pending.for_each(|receipt| receipt.state = ReceiptState::Recorded);
        }
        Ok(receipts)
    }

    /// Stores waiting outcomes in the outbox of a second member: the holder of the copy, or else one
    /// whose region may have them.
    async fn keep_on_second_node(
        &self,
        runtime: &Handle,
        node_id: u64,
        holder: Option<u64>,
        outcomes: Vec<NewOutcomeInput>,
    ) {
        if outcomes.is_empty() {
            return;
        }
        let placement = self.placement();
        let near = [self.node_id(), node_id].map(|id| placement.region_of(id));
        let mut members: Vec<u64> = (placement.members().iter())
            .filter(|it| {
                Some(it.node_id) == holder
                    || near.contains(&Some(it.region.as_str()))
                    || runtime.journals().may_go_to(&it.region)
            })
            .map(|it| it.node_id)
            .filter(|member| ![self.node_id(), node_id].contains(member))
            .collect();
        members.sort_by_key(|member| Some(*member) != holder);
        let request = OutcomeRequest::Keep { node_id, outcomes };
        for member in members {
            if !self.is_known_away(member).await && self.request(member, &request).await.is_ok() {
                return;
            }
        }
        tracing::debug!(node_id, "outcomes wait in one outbox: no other member takes them");
    }

    /// Returns what a copy knows of outcomes. One that only waits in an outbox is still pending.
    pub(super) async fn check_at_copy(
        &self,
        runtime: &Handle,
        flows: Option<&[String]>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        if let Some(flows) = flows {
            runtime.outcomes().check_outcome_flows(&outcomes, flows).await?;
        }
        let prepared =
            runtime.outcomes().prepare_outcomes(outcomes.clone(), BTreeMap::new()).await?;
        let receipt = |(outcome, state): (NewOutcomeInput, OutcomeState)| {
            let id = outcome.id.clone();
            let is_pending = state == OutcomeState::Recorded
                || (state == OutcomeState::Repeated
                    && self.outbox().contains(&OutboxEntry::Outcome(outcome)));
            OutcomeReceipt {
                id,
                state: if is_pending { ReceiptState::Pending } else { state.into() },
            }
        };
        Ok(outcomes.into_iter().zip(prepared.iter().map(|one| one.state)).map(receipt).collect())
    }
}

fn away_error(target: Target) -> ClusterError {
    let node = match target {
        Target::Found(source) => source.journal.node().into(),
        Target::Away(node_id) => node_id,
    };
    let detail = format!(
        "Node {node} made the decision, and the member with its record is away. Send the outcome again."
    );
    ClusterError::new(Code::PeerUnreachable, detail, true)
}
