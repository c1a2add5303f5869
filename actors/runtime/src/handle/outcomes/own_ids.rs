//! The search for the decisions and imported events that outcomes name by a `request_id`.
//!
//! The node that receives an outcome replaces that id by the id of the record. So journals and
//! outboxes store only one form, and a repeat has the same bytes in either form.

use serde::{Deserialize, Serialize};
use verdict_config::time::HOUR_MS;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_journal::{DecisionId, OutcomeTarget, StoredRecord, content_hash, request_hash};
use verdict_window_counts::backfill::imported::counted_flow;
use verdict_window_counts::backfill::is_decided_again;

use super::{ID_CHARS_MAX, NewOutcomeInput, OUTCOMES_MAX, too_many_outcomes};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;

const DAY_MS: i64 = 24 * HOUR_MS;

/// The client's own name for the decision of an outcome, as it was sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnId {
    /// The `request_id` of a decision, or the id of an imported event.
    pub request_id: Option<String>,
    /// Its flow.
    pub flow: Option<String>,
}

/// The search for the record of one outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdQuery {
    /// The position of the outcome in its request.
    pub position: usize,
    /// The flow, if the client has named it.
    pub flow: Option<String>,
    request_id: String,
    /// Hash of the outcome's id.
    outcome: u128,
}

/// A record that has the id of a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdMatch {
    /// The position of the outcome in its request.
    pub position: usize,
    id: u128,
    flow: String,
    is_import: bool,
    is_test: bool,
    /// Whether windows leave it out, because another node decided the request first.
    is_double: bool,
    /// Whether the outcome is stored for this record already.
    has_outcome: bool,
    /// A checksum of the open input. It is too short to reveal the input to another region.
    input: u16,
}

impl OwnId {
    /// Returns the query for an outcome; `None` if it has no `request_id`. `flows` are those that
    /// the reporter's key is limited to.
    ///
    /// # Errors
    /// The fields do not fit together, or the key is not for the flow.
    pub fn into_query(
        self,
        position: usize,
        outcome: &NewOutcomeInput,
        flows: Option<&[String]>,
    ) -> Result<Option<IdQuery>, Fault> {
        let invalid = |path, message: &str| Err(Fault::new(Code::OutcomeInvalid, path, message));
        let Self { request_id, flow } = self;
        let Some(request_id) = request_id else {
            return flow.map_or(Ok(None), |_| invalid("flow", "a flow needs a request_id"));
        };
        if outcome.decision_id.is_some() || outcome.unit.is_some() {
            return invalid("request_id", "name only one of decision_id, request_id and unit");
        }
        for (path, text) in [("request_id", Some(&request_id)), ("flow", flow.as_ref())] {
            if text.is_some_and(|text| !(1..=ID_CHARS_MAX).contains(&text.chars().count())) {
                return invalid(path, &format!("{path} has 1 to {ID_CHARS_MAX} characters"));
            }
        }
        if let Some(flow) = flow.as_ref().filter(|it| flows.is_some_and(|all| !all.contains(it))) {
            let message = format!("the key is not for the flow {flow:?}");
            return Err(Fault::new(Code::Forbidden, "flow", message));
        }
        let outcome = content_hash(outcome.id.as_bytes());
        Ok(Some(IdQuery { position, flow, request_id, outcome }))
    }
}

impl IdQuery {
    /// Returns the one record that the id names. `at` is the time of the outcome. `gap` says why
    /// some matches may be missing, and `flows` is the number of flows that were searched.
    ///
    /// # Errors
    /// The id names no record or several, or the result depends on the gap.
    pub fn choose(
        &self,
        mut matches: Vec<IdMatch>,
        at: Option<TimestampMs>,
        gap: Option<&str>,
        flows: usize,
    ) -> Result<DecisionId, Fault> {
        let fault = |code, message: String| Err(Fault::new(code, "request_id", message));
        let id = &self.request_id;
        // A repeat stays with its record, also if the client has used the id again since.
        if let [known] = matches.iter().filter(|it| it.has_outcome).collect::<Vec<_>>()[..] {
            return Ok(DecisionId(known.id));
        }
        if matches.iter().any(|it| !it.is_test) {
            matches.retain(|it| !it.is_test);
        }
        // A correction has taken the place of such an event.
        matches.retain(|it| !(it.is_import && it.is_double));
        matches.sort_by_key(|it| (it.is_double, it.id));
        let is_certain = |first: &IdMatch| first.counts() && (self.flow.is_some() || flows == 1);
        if let Some(gap) = gap.filter(|_| !matches.first().is_some_and(is_certain)) {
            let advice =
                if matches.is_empty() || self.flow.is_some() { "" } else { ", or name its flow" };
            let message =
                format!("{gap}, and may have the id {id:?}: send the outcome again{advice}");
            return fault(Code::PeerUnreachable, message);
        }
        let Some((first, others)) = matches.split_first() else {
            let place =
                self.flow.as_ref().map_or_else(String::new, |it| format!(" of the flow {it:?}"));
            let message = format!(
                "no decision or imported event{place} has the id {id:?}: check it, or import its event first"
            );
            return fault(Code::DecisionNotFound, message);
        };
        if let Some(other) = others.iter().find(|it| it.flow != first.flow) {
            let (one, other) = (&first.flow, &other.flow);
            let message =
                format!("the flows {one} and {other} both have the id {id:?}: name the flow");
            return fault(Code::OutcomeInvalid, message);
        }
        if !others.iter().all(|other| first.is_same_request(other)) {
            let (flow, count) = (&first.flow, matches.len());
            let message = format!(
                "the id {id:?} names {count} decisions or imported events of the flow {flow}: \
                 use each id once, or send the decision_id"
            );
            return fault(Code::OutcomeInvalid, message);
        }
        let record = DecisionId(first.id);
        // A date without a time stands for its whole day.
        let is_early = |at: &TimestampMs| {
            let span_ms = if at.0 % DAY_MS == 0 { DAY_MS } else { 1 };
            first.is_import && at.0.saturating_add(span_ms) <= record.at().0
        };
        if let Some(at) = at.filter(is_early) {
            let event = record.at();
            let message =
                format!("{at} is before the event {id:?} at {event}: check the time and its zone");
            return Err(Fault::new(Code::OutcomeInvalid, "at", message));
        }
        Ok(record)
    }
}

impl IdMatch {
    /// Returns whether the record is neither a test nor the double of another decision.
    #[must_use]
    pub const fn counts(&self) -> bool {
        !self.is_double && !self.is_test
    }

    /// Returns whether two nodes decided one request, because its retry went to the second one.
    fn is_same_request(&self, other: &Self) -> bool {
        let (own_id, other_id) = (DecisionId(self.id), DecisionId(other.id));
        !self.is_import
            && !other.is_import
            && self.input == other.input
            && own_id.node() != other_id.node()
            && (own_id.at().0 - other_id.at().0).abs() <= DAY_MS
    }
}

impl Outcomes<'_> {
    /// Returns this node's records with the ids of queries. A query without a flow searches `flows`.
    ///
    /// # Errors
    /// There are too many queries, or an error of the journal.
    pub async fn find_ids(
        self,
        queries: Vec<IdQuery>,
        flows: Vec<String>,
    ) -> Result<Vec<IdMatch>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        if queries.len() > OUTCOMES_MAX {
            return Err(too_many_outcomes());
        }
        let search = move |core: &RuntimeCore| {
            let mut matches = Vec::new();
            for query in &queries {
                for flow in query.flow.as_ref().map_or(&flows[..], std::slice::from_ref) {
                    let request = request_hash(flow, &query.request_id);
                    for id in core.recording.journal.records_of_request(request)? {
                        matches.extend(read_match(core, query, flow, id)?);
                    }
                }
            }
            Ok(matches)
        };
        self.handle.blocking("outcomes", search).await
    }
}

/// Describes a record; `None` if it is gone, or only the alias of an imported event.
fn read_match(
    core: &RuntimeCore,
    query: &IdQuery,
    flow: &str,
    id: DecisionId,
) -> Result<Option<IdMatch>, RuntimeError> {
    let journal = &core.recording.journal;
    let mut found = IdMatch {
        position: query.position,
        id: id.0,
        flow: flow.to_owned(),
        is_import: false,
        is_test: false,
        is_double: journal.is_taken_out(id)?,
        has_outcome: false,
        input: 0,
    };
    let mut describe = || -> Result<bool, RuntimeError> {
        let is_of_flow = |stored: &StoredRecord| counted_flow(stored) == flow;
        let Some(stored) = journal.get(id)?.filter(is_of_flow) else { return Ok(false) };
        (found.is_import, found.is_test) = (stored.is_import(), stored.test);
        if !stored.is_import() {
            let record = core.recording.decode(&stored)?;
            found.is_double |= is_decided_again(&record.open);
            found.input = content_hash(&record.open.input) as u16;
        }
        let outcomes = journal.outcomes_of(OutcomeTarget::Decision(id))?;
        found.has_outcome =
            outcomes.iter().any(|it| content_hash(it.id.as_bytes()) == query.outcome);
        Ok(true)
    };
    match describe() {
        Ok(exists) => Ok(exists.then_some(found)),
        // The index proves the id, and one corrupted record must not refuse the other outcomes.
        Err(error) if error.code() == Code::StateDamaged => Ok(Some(found)),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decision(at_ms: i64, node: u16) -> IdMatch {
        IdMatch {
            position: 0,
            id: DecisionId::new(TimestampMs(at_ms), node, 1).0,
            flow: "pay".to_owned(),
            is_import: false,
            is_test: false,
            is_double: false,
            has_outcome: false,
            input: 7,
        }
    }

    /// Returns the node of the chosen record.
    fn choose(matches: &[IdMatch], at_ms: Option<i64>, gap: Option<&str>) -> Result<u16, Code> {
        let query = IdQuery { position: 0, flow: None, request_id: "a".to_owned(), outcome: 0 };
        let chosen = query.choose(matches.to_vec(), at_ms.map(TimestampMs), gap, 1);
        chosen.map(DecisionId::node).map_err(|fault| fault.code)
    }

    #[test]
    fn an_id_names_one_request() {
        let with_first = |other: IdMatch| choose(&[other, decision(5, 1)], None, None);
        assert_eq!(choose(&[], None, None), Err(Code::DecisionNotFound));
        assert_eq!(with_first(decision(6, 2)), Ok(1));
        assert_eq!(with_first(IdMatch { is_double: true, ..decision(4, 2) }), Ok(1));
        assert_eq!(with_first(IdMatch { is_test: true, input: 8, ..decision(4, 2) }), Ok(1));
        assert_eq!(with_first(IdMatch { has_outcome: true, ..decision(2 * DAY_MS, 2) }), Ok(2));
        for other in [
            decision(2 * DAY_MS, 2),
            IdMatch { input: 8, ..decision(6, 2) },
            IdMatch { is_import: true, ..decision(6, 2) },
            IdMatch { flow: "other".to_owned(), ..decision(6, 2) },
        ] {
            assert_eq!(with_first(other), Err(Code::OutcomeInvalid));
        }
    }

    #[test]
    fn a_member_that_is_away_may_have_the_decision_that_counts() {
        let (gap, double) = (Some("node 3 is away"), IdMatch { is_double: true, ..decision(5, 1) });
        assert_eq!(choose(&[], None, gap), Err(Code::PeerUnreachable));
        assert_eq!(choose(&[double], None, gap), Err(Code::PeerUnreachable));
        assert_eq!(choose(&[decision(5, 1)], None, gap), Ok(1));
    }

    #[test]
    fn an_outcome_is_not_older_than_its_imported_event() {
        let event = [IdMatch { is_import: true, ..decision(DAY_MS + 5, 1) }];
        assert_eq!(choose(&event, Some(DAY_MS + 4), None), Err(Code::OutcomeInvalid));
        assert_eq!(choose(&event, Some(DAY_MS + 5), None), Ok(1));
        assert_eq!(choose(&event, Some(DAY_MS), None), Ok(1));
    }
}
