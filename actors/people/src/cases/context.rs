//! The context of a case, and its notes. The node of the request joins the book with the
//! records, so that no personal data goes to a leader in another region.
//!
//! A note is an outcome of the case's unit. So it is encrypted, copied, backed up and erased with it.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use futures::future::join_all;
use verdict_actors::{Handle, NOTE_CHARS_MAX, NewOutcomeInput};
use verdict_api::{
    CASE_CONTEXT, Case, CaseContext, CaseList, CaseNote, ExplainedDecision, FoundDecision, GET_CASE,
};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::DecisionRead;
use verdict_config::definition::{FlowDefinition, NOTE_OUTCOME, RuleSetDefinition};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Catalogue, Log};
use verdict_records::units;
use verdict_supervision::clock;

use super::queue_of;
use super::requests::SimilarCases;
use crate::People;
use crate::case_book::Book;
use crate::leader_calls::{LeaderCall, parse};

const HISTORY_MAX: usize = 20;
const PARALLEL_READS: usize = 4;
/// The most decisions of a case that are tried until one can be read.
const TRIED_MAX: usize = 3;
/// The most earlier cases whose notes a reopened case shows.
const REOPENED_MAX: usize = 32;
/// The most decisions that one list of cases reads.
const SUMMARIES_MAX: usize = 500;

/// Returns the unit under which the notes of a case are stored.
fn unit_of_notes(case: &Case, decision: &ExplainedDecision) -> String {
    decision.explanation.unit.as_deref().map_or_else(|| format!("case/{}", case.id), str::to_owned)
}

/// Returns how the ids of a case's notes begin. A case also shows the notes of those that it reopens.
fn note_prefixes(book: &Book, case: &Case) -> Vec<String> {
    let earlier = |later: &Case| Some(later.reopens.as_ref()?.case);
    let reopened = successors(earlier(case), |id| earlier(&book.case(*id)?)).take(REOPENED_MAX);
    reopened.chain([case.id]).map(|id| format!("{}/{id}/", case.flow)).collect()
}

/// Returns the allow rules of a flow that hit a decision.
fn allow_rules_hit(catalogue: &Catalogue, flow: &str, decision: &ExplainedDecision) -> Vec<String> {
    let flow = catalogue.find(ObjectKind::Flow, flow);
    let Some(flow) = flow.and_then(|object| object.parse::<FlowDefinition>().ok()) else {
        return Vec::new();
    };

    let mut found = Vec::new();
    for name in &flow.rules {
        let hits = decision.explanation.hits.iter().filter(|hit| !hit.snoozed);
        let own = hits.filter(|hit| hit.set.split('@').next() == Some(name));
        let ids: BTreeSet<&str> = own.map(|hit| &*hit.id).collect();

        let set = catalogue.find(ObjectKind::RuleSet, name).filter(|_| !ids.is_empty());
        let set = set.and_then(|object| object.parse::<RuleSetDefinition>().ok());
        let allows = set.into_iter().flat_map(|set| set.rules).filter(|rule| rule.then.allow);
        found.extend(allows.map(|rule| rule.id).filter(|id| ids.contains(id.as_str())));
    }
    found
}

/// Returns the fields that a flow looks up in each of some lists.
fn find_lookups(runtime: &Handle, flow: &str, lists: &[String]) -> BTreeMap<String, Vec<String>> {
    let state = runtime.serving();
    let Some(served) = state.flows.get(flow) else { return BTreeMap::new() };

    let mut found = BTreeMap::<String, Vec<String>>::new();
    for (list, field) in BTreeSet::from_iter(served.flow.list_lookups()) {
        if lists.iter().any(|name| name == list) {
            found.entry(list.to_owned()).or_default().push(field.to_owned());
        }
    }
    found
}

impl People {
    async fn read_case(
        &self,
        runtime: &Handle,
        caller: &Caller,
        key: &str,
    ) -> Result<Case, ClusterError> {
        caller.require_reviews()?;
        let call = LeaderCall::new(&GET_CASE, key, &());
        let case: Case = parse(&self.ask_leader(runtime, Some(caller), call).await?)?;
        runtime.regions().check_flow_receiver(&case.flow, self.node_id())?;
        Ok(case)
    }

    async fn explain_case(
        &self,
        runtime: &Handle,
        caller: &Caller,
        case: &Case,
    ) -> Result<ExplainedDecision, ClusterError> {
        let (read, mut result) = (
            DecisionRead::Explain { sees_sensitive: true },
            Err(ClusterError::unexpected_response()),
        );
        for id in case.decisions.iter().rev().take(TRIED_MAX) {
            result = self.records.read_decision(runtime, caller.proof(), id, read).await;
            if result.is_ok() {
                break;
            }
        }
        parse(&String::from_utf8_lossy(&result?))
    }

    /// Returns a case with its decision, history, notes and similar cases.
    ///
    /// # Errors
    /// The caller is no reviewer, the case is unknown, or this node is outside its regions.
    pub async fn case_context(
        &self,
        runtime: &Handle,
        caller: &Caller,
        key: &str,
    ) -> Result<CaseContext, ClusterError> {
        let case = self.read_case(runtime, caller, key).await?;
        let subject = format!("case/{}", case.id);
        record_access(Some(self), runtime, caller, Access::SensitiveRead { subject }).await?;
        let (mut missing, mut notes, mut history) = (Vec::new(), Vec::new(), None);
        let decision = self.explain_case(runtime, caller, &case).await;
        let decision = decision
            .map_err(|error| missing.push(format!("The decision and the notes: {error}")))
            .ok();
        if let Some(decision) = &decision {
            let (reader, unit) = (caller.for_case(&case.flow), unit_of_notes(&case, decision));
            let mut view =
                units::view(Some(&self.records), runtime, &reader, &unit, (None, HISTORY_MAX))
                    .await?;
            let prefixes = note_prefixes(&self.book().await?, &case);
            let is_own = |id: &str| prefixes.iter().any(|prefix| id.starts_with(prefix));
            let written = view.outcomes.extract_if(.., |outcome| outcome.metric == NOTE_OUTCOME);
            notes.extend(written.filter(|note| is_own(&note.id)).filter_map(|note| {
                Some(CaseNote {
                    by: note.source?,
                    at: note.at?,
                    text: note.value.as_str()?.to_owned(),
                })
            }));
            notes.sort_by_key(|note: &CaseNote| note.at);
            missing.extend(
                view.missing.iter().map(|node| format!("The records and notes of node {node}.")),
            );
            history = Some(view).filter(|_| case.unit_hash.is_some());
        }
        let linked = history.iter().flat_map(|view| &view.linked).flat_map(|value| &value.units);
        let linked: Vec<&String> = linked.map(|unit| &unit.unit_hash).collect();
        let call = LeaderCall::new(&CASE_CONTEXT, key, &linked);
        let SimilarCases { case, similar, hits, open_hits } =
            parse(&self.ask_leader(runtime, Some(caller), call).await?)?;
        let queue = queue_of(&self.log().catalogue(), &case.queue);
        let hits = self.name_hits(runtime, caller, &case.flow, hits).await?;

        let catalogue = self.log().catalogue();
        let allowed_by = decision.iter().flat_map(|it| allow_rules_hit(&catalogue, &case.flow, it));
        let allowed_by = allowed_by.collect();
        let lookups = find_lookups(runtime, &case.flow, &queue.lists);
        Ok(CaseContext {
            case,
            queue,
            decision,
            hits,
            open_hits,
            history,
            notes,
            similar,
            missing,
            allowed_by,
            lookups,
        })
    }

    /// Adds the newest decision of each case that this node can read, and with `every_decision` the
    /// earlier ones.
    ///
    /// # Errors
    /// The audit fails.
    pub async fn add_summaries(
        &self,
        runtime: &Handle,
        caller: &Caller,
        list: &mut CaseList,
        every_decision: bool,
    ) -> Result<(), ClusterError> {
        let sees_sensitive = caller.sees_sensitive() || caller.require_reviews().is_ok();
        let queues: BTreeSet<&String> = list.cases.iter().map(|case| &case.queue).collect();
        let subjects: Vec<String> = queues
            .iter()
            .filter(|_| sees_sensitive)
            .map(|queue| format!("cases/{queue}"))
            .collect();
        for subject in subjects {
            record_access(Some(self), runtime, caller, Access::SensitiveRead { subject }).await?;
        }
        let read = DecisionRead::Summary { sees_sensitive };

        let mut wanted: Vec<String> =
            list.cases.iter().filter_map(|case| case.decisions.last().cloned()).collect();
        if every_decision {
            let earlier = list.cases.iter().flat_map(|case| case.decisions.iter().rev().skip(1));
            wanted.extend(earlier.take(SUMMARIES_MAX.saturating_sub(wanted.len())).cloned());
        }

        for ids in wanted.chunks(PARALLEL_READS) {
            let reading: Vec<_> = ids
                .iter()
                .map(|id| self.records.read_decision(runtime, caller.proof(), id, read))
                .collect();
            let bodies = join_all(reading).await.into_iter().flatten();
            list.summaries
                .extend(bodies.flat_map(|body| serde_json::from_slice::<FoundDecision>(&body)));
        }
        Ok(())
    }

    /// Adds a note to a case.
    ///
    /// # Errors
    /// Those of [`Self::case_context`], or the text is empty or too long.
    pub async fn add_note(
        &self,
        runtime: &Handle,
        caller: &Caller,
        key: &str,
        text: String,
    ) -> Result<CaseNote, ClusterError> {
        if text.trim().is_empty() || text.chars().count() > NOTE_CHARS_MAX {
            let detail = format!("A note has 1 to {NOTE_CHARS_MAX} characters.");
            return Err(ClusterError::new(Code::RequestInvalid, detail, false));
        }
        let case = self.read_case(runtime, caller, key).await?;
        let unit = unit_of_notes(&case, &self.explain_case(runtime, caller, &case).await?);
        let note = CaseNote { by: caller.name.clone(), at: clock::now(), text };
        let outcome = NewOutcomeInput {
            id: format!("{}/{}/{}", case.flow, case.id, ulid::Ulid::generate()),
            decision_id: None,
            unit: Some(unit),
            metric: NOTE_OUTCOME.to_owned(),
            value: note.text.as_str().into(),
            at: Some(note.at),
            source: Some(note.by.clone()),
            key: Some(note.by.clone()),
            is_forwarded: false,
        };
        self.records.record_outcomes(runtime, None, vec![outcome]).await.map(|_| note)
    }
}
