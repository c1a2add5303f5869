//! Outcomes that a metric reads. Holders admit them first, then a journal or an outbox stores them,
//! and then two nodes store their events.

use std::collections::BTreeSet;

use verdict_actors::outbox::OutboxEntry;
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_cluster::ClusterError;
use verdict_config::{Code, Fault, Faults};
use verdict_consensus::Log;
use verdict_experiment_runs::homes::DecisionUnits;
use verdict_experiments::event::Event;
use verdict_experiments::table::Admission;
use verdict_journal::DecisionId;

use super::{OutcomeReceipt, ReceiptState, record_in_journal};
use crate::Records;

/// The way by which outcomes came to this node's journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival<'a> {
    /// A request, with the flows that the reporter's key is limited to.
    Request(Option<&'a [String]>),
    /// An outbox. They are acknowledged, so no limit refuses them.
    Outbox,
}

fn decision_of(outcome: &NewOutcomeInput) -> Option<DecisionId> {
    outcome.decision_id.as_deref()?.parse().ok()
}

/// Returns the outcomes that a metric or a label reads.
fn select_read(runtime: &Handle, outcomes: &[NewOutcomeInput]) -> Vec<NewOutcomeInput> {
    outcomes
        .iter()
        .filter(|it| !it.is_forwarded && runtime.outcomes().reads_outcome(&it.metric))
        .cloned()
        .collect()
}

/// Returns a fault for each outcome whose decision meets a condition.
fn decision_faults(
    outcomes: &[NewOutcomeInput],
    code: Code,
    reason: &str,
    is_faulty: impl Fn(DecisionId) -> bool,
) -> Faults {
    let fault = |(position, outcome)| {
        let id = decision_of(outcome).filter(|id| is_faulty(*id))?;
        let message = format!("decision {id} is of node {}, which {reason}", id.node());
        Some(Fault::new(code, format!("outcomes[{position}].decision_id"), message))
    };
    outcomes.iter().enumerate().filter_map(fault).collect()
}

fn refuse(code: Code, faults: Faults) -> Result<(), ClusterError> {
    let Some(first) = faults.first() else { return Ok(()) };
    let detail = format!("{}. {}", first.message, code.advice());
    Err(ClusterError { code, detail, retryable: code == Code::PeerUnreachable, faults })
}

/// Refuses outcomes whose exposures no reachable node has: their receipt could promise nothing.
fn refuse_uncertain(
    outcomes: &[NewOutcomeInput],
    found: &DecisionUnits,
) -> Result<(), ClusterError> {
    let reason = "may have exposures that no reachable node has yet; send the outcome again";
    let code = Code::PeerUnreachable;
    refuse(code, decision_faults(outcomes, code, reason, |id| found.uncertain.contains(&id.0)))
}

/// Refuses outcomes of decisions whose records are gone, and whose units only other regions may know.
fn refuse_elsewhere(
    outcomes: &[NewOutcomeInput],
    found: &DecisionUnits,
    may_refuse: bool,
) -> Result<(), ClusterError> {
    let reason = "no longer has it, and its rows are in other regions: send the outcome there";
    let is_elsewhere = |id: DecisionId| found.elsewhere.contains(&id.0);
    let faults = decision_faults(outcomes, Code::WrongRegion, reason, is_elsewhere);
    if may_refuse || faults.is_empty() {
        return refuse(Code::OutcomeInvalid, faults);
    }
    let count = faults.len() as u64;
    metrics::counter!("verdict_outcomes_uncounted_total", "reason" => "region").increment(count);
    tracing::warn!(count, "outcomes of a removed node miss experiments of other regions");
    Ok(())
}

/// Returns for each outcome whether a label reads it.
fn mark_labels(runtime: &Handle, outcomes: &[NewOutcomeInput]) -> Vec<bool> {
    let state = runtime.serving();
    let labels = state.experiments.labels.values();
    let names: BTreeSet<&str> = labels.flat_map(|label| label.outcome_names()).collect();
    outcomes.iter().map(|outcome| names.contains(outcome.metric.as_str())).collect()
}

fn refuse_over_limit(admissions: &[Admission], is_label: &[bool]) -> Result<(), ClusterError> {
    let fault = |(position, admission): (usize, &Admission)| {
        let (code, message) = match admission {
            // Labels read the journal, so a busy shop's chargeback needs no room in its row.
            Admission::UnitFull if is_label.get(position) == Some(&true) => return None,
            Admission::UnitFull => (Code::UnitFull, "the unit's row takes no more outcomes"),
            Admission::RowsFull => (Code::RowsFull, "a holder of the unit takes no more rows"),
            Admission::New | Admission::Repeated | Admission::Conflict => return None,
        };
        Some(Fault::new(code, format!("outcomes[{position}]"), message))
    };
    let faults: Faults = admissions.iter().enumerate().filter_map(fault).collect();
    refuse(faults.first().map_or(Code::UnitFull, |fault| fault.code), faults)
}

/// Returns the receipts by the holders' admissions. A new outcome gets the state `new`.
fn receipts_of(
    ids: Vec<String>,
    admissions: &[Admission],
    new: ReceiptState,
) -> Vec<OutcomeReceipt> {
    let state = |admission: &Admission| match admission {
        Admission::Repeated => ReceiptState::Repeated,
        Admission::Conflict => ReceiptState::Conflict,
        Admission::New | Admission::UnitFull | Admission::RowsFull => new,
    };
    let states = admissions.iter().map(state);
    ids.into_iter().zip(states).map(|(id, state)| OutcomeReceipt { id, state }).collect()
}

impl Records {
    /// Refuses outcomes whose decisions name a node that never was a member, unless they are from
    /// before a restore.
    pub(super) async fn check_deciding_nodes(
        &self,
        runtime: &Handle,
        outcomes: &[NewOutcomeInput],
    ) -> Result<(), ClusterError> {
        let (log, members) = (self.log(), self.log().members());
        let is_unknown = |id: DecisionId| {
            members.get(id.node().into()).is_none() && !log.is_removed(id.node().into())
        };
        let unknown =
            outcomes.iter().filter_map(decision_of).filter(|id| is_unknown(*id)).collect();
        let located = self.locate(runtime, unknown, None).await;
        let is_unknown = |id: DecisionId| is_unknown(id) && !located.contains_key(&id);
        let (code, reason) = match runtime.health().is_stale() {
            true => (Code::PeerUnreachable, "may have joined while this node had no leader"),
            false => (Code::OutcomeInvalid, "never was a member"),
        };
        refuse(code, decision_faults(outcomes, Code::DecisionNotFound, reason, is_unknown))
    }

    /// Records outcomes in the journal of a handle, and their events on two nodes.
    pub(super) async fn record_with_rows(
        &self,
        runtime: &Handle,
        arrival: Arrival<'_>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        if let Arrival::Request(Some(flows)) = arrival {
            runtime.outcomes().check_outcome_flows(&outcomes, flows).await?;
        }
        let read = select_read(runtime, &outcomes);
        if read.is_empty() {
            return record_in_journal(runtime, None, outcomes).await;
        }
        let may_refuse = arrival != Arrival::Outbox;
        let absent = runtime.outcomes().absent_decisions(&read).await?;
        let mut found = self.experiments.find_units(runtime, absent.clone()).await;
        refuse_elsewhere(&outcomes, &found, may_refuse)?;
        if !found.is_final {
            refuse_uncertain(&outcomes, &found)?;
        } else if may_refuse {
            // The journal refuses unknown decisions of this node.
            found.uncertain.retain(|id| u64::from(DecisionId(*id).node()) != self.node_id());
            let reason = "was removed before it forwarded such a decision";
            let is_lost = |id: DecisionId| found.uncertain.contains(&id.0);
            let faults = decision_faults(&outcomes, Code::DecisionNotFound, reason, is_lost);
            refuse(Code::OutcomeInvalid, faults)?;
        }
        // A repeat is in another node's journal, unless it has only waited in an outbox so far.
        let absent: BTreeSet<u128> = absent.into_iter().collect();
        let belongs_here = |outcome: &NewOutcomeInput| {
            !may_refuse || decision_of(outcome).is_some_and(|id| !absent.contains(&id.0))
        };
        let belongs_here: Vec<bool> = outcomes.iter().map(belongs_here).collect();
        let ids = outcomes.iter().map(|outcome| outcome.id.clone()).collect();
        let is_label = mark_labels(runtime, &outcomes);
        let prepared = runtime.outcomes().prepare_outcomes(outcomes, found.units).await?;
        let mut groups: Vec<Vec<Event>> = prepared.iter().map(|one| one.events.clone()).collect();
        // The exposures may not be delivered yet, and they give their units priority.
        groups.insert(0, prepared.iter().flat_map(|one| &one.decision_events).cloned().collect());
        let admissions =
            self.experiments.check_events(runtime, &found.homes, &groups).await?.split_off(1);
        if may_refuse {
            refuse_over_limit(&admissions, &is_label)?;
        }
        let mut receipts = receipts_of(ids, &admissions, ReceiptState::Recorded);
        let is_recorded = |(position, _): &(usize, _)| match admissions[*position] {
            Admission::Conflict => false,
            Admission::Repeated => belongs_here[*position],
            Admission::New | Admission::UnitFull | Admission::RowsFull => true,
        };
        let (positions, prepared): (Vec<usize>, Vec<_>) =
            prepared.into_iter().enumerate().filter(is_recorded).unzip();
        for (position, state) in
            positions.into_iter().zip(runtime.outcomes().record_prepared(prepared).await?)
        {
            if ReceiptState::from(state) != ReceiptState::Recorded {
                receipts[position].state = state.into();
            }
        }
        clear_conflicts(&mut groups[1..], &receipts);
        let stored = self.experiments.replicate_events(runtime, &found.homes, &groups).await?;
        if may_refuse {
            refuse_over_limit(&stored[1..], &is_label)?;
        }
        Ok(receipts)
    }

    /// Stores outcomes in the outbox for a node that is away. Their events go to the holders at
    /// once, so they count even if neither that node nor this one comes back. `checked` are the
    /// receipts by a copy with their decisions. Returns the receipts, and the outcomes that wait.
    pub(super) async fn store_pending(
        &self,
        runtime: &Handle,
        node_id: u64,
        outcomes: Vec<NewOutcomeInput>,
        checked: Option<Vec<OutcomeReceipt>>,
    ) -> Result<(Vec<OutcomeReceipt>, Vec<NewOutcomeInput>), ClusterError> {
        let read = select_read(runtime, &outcomes);
        let decisions = read.iter().filter_map(decision_of).map(|id| id.0).collect();
        let found = self.experiments.find_units(runtime, decisions).await;
        // A copy has the exposures that no holder has yet. They count with the outcome's delivery.
        if checked.is_none() {
            refuse_uncertain(&outcomes, &found)?;
        }
        let checked = checked.unwrap_or_default();
        let events = |outcome: &NewOutcomeInput| {
            let units = decision_of(outcome).and_then(|id| found.units.get(&id.0));
            units.map_or_else(Vec::new, |units| runtime.outcomes().outcome_events(outcome, units))
        };
        let mut groups: Vec<Vec<Event>> = outcomes.iter().map(events).collect();
        clear_conflicts(&mut groups, &checked);
        let admissions = self.experiments.check_events(runtime, &found.homes, &groups).await?;
        let is_label = mark_labels(runtime, &outcomes);
        refuse_over_limit(&admissions, &is_label)?;
        let ids = outcomes.iter().map(|outcome| outcome.id.clone()).collect();
        let mut receipts = receipts_of(ids, &admissions, ReceiptState::Pending);
        let mut waiting = Vec::new();
        for (position, (outcome, receipt)) in outcomes.into_iter().zip(&mut receipts).enumerate() {
            match checked.get(position).map(|known| known.state) {
                Some(state @ (ReceiptState::Repeated | ReceiptState::Conflict)) => {
                    receipt.state = state;
                }
                _ if receipt.state == ReceiptState::Conflict => {}
                _ => waiting.push(outcome),
            }
        }
        if !waiting.is_empty() {
            let entries = waiting.iter().cloned().map(OutboxEntry::Outcome).collect();
            self.store_for(vec![node_id], entries).await?;
        }
        clear_conflicts(&mut groups, &receipts);
        let stored = self.experiments.replicate_events(runtime, &found.homes, &groups).await?;
        refuse_over_limit(&stored, &is_label)?;
        Ok((receipts, waiting))
    }
}

fn clear_conflicts(groups: &mut [Vec<Event>], receipts: &[OutcomeReceipt]) {
    for (events, receipt) in groups.iter_mut().zip(receipts) {
        if receipt.state == ReceiptState::Conflict {
            events.clear();
        }
    }
}
