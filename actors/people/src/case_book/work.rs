//! The life of a case: opening, leases, reviews and erasure. Pure.
//!
//! A step changes nothing if it was taken before, so every request can be repeated.

mod rights;

use std::collections::BTreeSet;

use verdict_actors::reviews::{RequestMark, Reviewable};
use verdict_api::{Case, CaseState, Lease, OpenedCases, ResolveRequest, Review};
use verdict_cluster::ClusterError;
use verdict_config::definition::{QueueDefinition, QueueOrder, ReviewLabel};
use verdict_config::{Code, TimestampMs};
use verdict_journal::DecisionId;

pub(crate) use self::rights::{Claim, Reviewer};
use super::aside::Aside;
use super::{Book, Index, assigned_group};
use crate::errors::invalid;

/// The most decisions of a case. Further ones of the unit open another.
const DECISIONS_MAX: usize = 100;
/// The newest open cases of a unit that a decision may join.
const JOINABLE_MAX: usize = 8;
/// The most escalations of a case.
const ESCALATIONS_MAX: usize = 32;

pub(super) fn refusal(case: &Case, what: &str) -> ClusterError {
    ClusterError::new(Code::CaseState, format!("Case {} {what}.", case.id), false)
}

fn after(now: TimestampMs, milliseconds: i64) -> TimestampMs {
    TimestampMs(now.0.saturating_add(milliseconds))
}

/// Returns the pattern of a case with one more decision. A case with other reasons is no longer like
/// those of a flood, so it does not close with them.
pub(crate) fn join_patterns(of_case: &str, of_decision: &str) -> String {
    let hashes = of_case.split('+').chain([of_decision]).filter(|hash| !hash.is_empty());
    let distinct: BTreeSet<&str> = hashes.collect();
    Vec::from_iter(distinct).join("+")
}

/// Removes the caller's lease from a case. One that has ended counts until another reviewer comes.
fn end_lease(case: &mut Case, name: &str, id: Option<&String>) -> Option<Lease> {
    case.lease.take_if(|lease| lease.reviewer == name && id.is_none_or(|id| *id == lease.id))
}

impl Book {
    /// Adds each decision to the open case of its unit, or to a new one.
    pub fn open(
        &mut self,
        queue: &QueueDefinition,
        decisions: Vec<Reviewable>,
        opener: (Option<&str>, TimestampMs),
    ) -> OpenedCases {
        self.open_with(queue, decisions, opener, false)
    }

    /// Returns an unresolved case with a decision, which may have had a resolved one.
    pub fn open_again(
        &mut self,
        queue: &QueueDefinition,
        decision: Reviewable,
        opener: (Option<&str>, TimestampMs),
    ) -> Option<u64> {
        let id = DecisionId(decision.id);
        self.open_with(queue, vec![decision], opener, true);
        self.case_of(id).map(|case| case.id)
    }

    /// Opens cases like [`Self::open`]. With `again`, resolved cases do not count.
    pub fn open_with(
        &mut self,
        queue: &QueueDefinition,
        decisions: Vec<Reviewable>,
        (by, now): (Option<&str>, TimestampMs),
        again: bool,
    ) -> OpenedCases {
        let mut result = OpenedCases::default();
        for Reviewable {
            id,
            flow,
            unit_hash,
            expected_loss,
            pattern,
            request,
            is_new_hit,
            is_sampled,
            is_audit,
            has_sanctions_hit,
            is_rescreened,
            ..
        } in decisions
        {
            let id = DecisionId(id);
            self.clear_aside(Aside::Decisions, &id.to_string());
            let is_known = match again {
                // A reviewer who holds the present case may never see the new hit.
                true if is_new_hit => false,
                true => self.case_of(id).is_some_and(|case| case.state != CaseState::Resolved),
                false => self.has_case(id) || self.has_request(id, request.as_ref()),
            };
            if is_known {
                result.known.push(id.to_string());
                continue;
            }
            let may_join = !is_new_hit && !is_audit;
            let group =
                unit_hash.as_ref().filter(|_| may_join).map(|unit| format!("{flow}/{unit}"));
            // A case of another queue may ask for fewer reviews.
            let open = group.and_then(|group| {
                let newest = self.descending((Index::Joinable, &group), 1).take(JOINABLE_MAX);
                let cases = newest.filter_map(|(_, id)| self.case(id));
                // A case shows only its newest decision, so another one would hide its hits.
                let mut cases = cases.filter(|case| !case.sanctions_hit || is_rescreened);
                cases.find(|case| [&case.opened_in, &case.queue].contains(&&queue.queue))
            });
            let mut case =
                open.filter(|it| it.decisions.len() < DECISIONS_MAX).unwrap_or_else(|| {
                    self.head.last_id += 1;
                    Case {
                        id: self.head.last_id,
                        queue: queue.queue.clone(),
                        opened_in: queue.queue.clone(),
                        flow,
                        unit_hash,
                        opened_at: now,
                        due_at: after(now, queue.due.0),
                        opened_by: by.map(str::to_owned),
                        ..Case::default()
                    }
                });
            case.decisions.push(id.to_string());
            case.pattern = join_patterns(&case.pattern, &pattern);
            case.sampled |= is_sampled || is_audit;
            case.audit |= is_audit;
            case.sanctions_hit |= has_sanctions_hit;
            case.request_hashes.extend(request.map(|request| (id.to_string(), request.hash)));
            case.expected_loss = case.expected_loss.saturating_add(expected_loss);
            self.put(&case);
            result.cases.push(case.id);
        }
        result.cases.sort_unstable();
        result.cases.dedup();
        result
    }

    /// Returns whether a case has the decision that another node made for the same request.
    pub fn has_request(&self, id: DecisionId, request: Option<&RequestMark>) -> bool {
        let Some(RequestMark { hash, known_ms }) = request else { return false };
        self.ascending((Index::Request, hash.as_str()), i64::MIN).any(|(rank, _, _)| {
            let other = DecisionId(u128::from(rank.cast_unsigned()) << 64);
            other.node() != id.node() && (other.at().0 - id.at().0).abs() <= *known_ms
        })
    }

    /// Leases the first case of some lanes that is free and new to the reviewer. Assigned ones come first.
    pub fn take_next(
        &mut self,
        (queue, lanes): (&QueueDefinition, &[String]),
        reviewer: Reviewer<'_>,
        lease_id: &str,
    ) -> Result<Option<Case>, ClusterError> {
        let first_free = |group: (Index, &str)| {
            let mut waiting = self.ascending(group, i64::MIN);
            let free =
                waiting.find(|(_, _, claim)| claim.is_none_or(|it| it.is_free_for(reviewer)));
            free.map(|(rank, id, _)| (rank, id))
        };
        let own = lanes
            .iter()
            .filter_map(|lane| first_free((Index::Assigned, &assigned_group(lane, reviewer.name))));
        let others = lanes.iter().filter_map(|lane| first_free((order_of(queue), lane)));
        let repeated = self.descending((Index::Lease, lease_id), 1).next();
        let found = repeated.or_else(|| own.min()).or_else(|| others.min());
        let case = found.and_then(|(_, id)| self.case(id));
        case.map(|case| self.take(queue, case, reviewer, lease_id)).transpose()
    }

    /// Returns a case of some lanes that the reviewer holds, and may still judge.
    pub fn find_held(&self, lanes: &[String], reviewer: Reviewer<'_>) -> Option<Case> {
        let held = self.all(Index::Lease).filter(|key| {
            let claim = self.index.get(key).and_then(Option::as_deref);
            claim.is_some_and(|it| it.holder(reviewer.now).is_some() && it.check(reviewer).is_ok())
        });
        let mut cases = held.filter_map(|key| self.case(key.3));
        cases.find(|case| lanes.contains(&format!("{}/{}", case.queue, case.flow)))
    }

    /// Returns the number of cases in some lanes that a reviewer holds.
    pub fn count_held(&self, lanes: &[String], now: TimestampMs) -> usize {
        let held = self.all(Index::Lease).filter(|key| {
            let claim = self.index.get(key).and_then(Option::as_deref);
            claim.is_some_and(|claim| claim.holder(now).is_some())
        });
        let cases = held.filter_map(|key| self.case(key.3));
        cases.filter(|case| lanes.contains(&format!("{}/{}", case.queue, case.flow))).count()
    }

    /// Leases a case, or extends the reviewer's lease.
    pub fn take(
        &mut self,
        queue: &QueueDefinition,
        mut case: Case,
        reviewer: Reviewer<'_>,
        lease_id: &str,
    ) -> Result<Case, ClusterError> {
        Claim::of(&case).check(reviewer).map_err(|what| refusal(&case, &what))?;
        let Reviewer { name, now } = reviewer;
        let (id, since) = match case.lease.take().filter(|lease| now < lease.until) {
            Some(lease) => (lease.id, lease.since),
            None => (lease_id.to_owned(), now),
        };
        let until = after(now, queue.lease.0);
        let decisions = case.decisions.len() as u32;
        case.lease = Some(Lease { id, reviewer: name.to_owned(), since, until, decisions });
        self.put(&case);
        Ok(case)
    }

    /// Lets a case wait for one reviewer, or for any. A holder who assigns it to another gives it up.
    pub fn assign(
        &mut self,
        mut case: Case,
        to: Option<String>,
        by: Reviewer<'_>,
    ) -> Result<Case, ClusterError> {
        if let Some(name) = &to {
            if name != by.name {
                end_lease(&mut case, by.name, None);
            }
            let refuse =
                |what| refusal(&case, &format!("cannot go to {name}, who would read: it {what}"));
            Claim::of(&case).check(Reviewer { name, ..by }).map_err(refuse)?;
        }
        case.assignee = to;
        self.put(&case);
        Ok(case)
    }

    /// Returns a case to its queue.
    pub fn release(&mut self, mut case: Case, name: &str, lease: Option<&String>) -> Case {
        end_lease(&mut case, name, lease);
        self.put(&case);
        case
    }

    /// Passes a case to the next queue, or else to another reviewer.
    pub fn escalate(
        &mut self,
        queue: &QueueDefinition,
        mut case: Case,
        (name, lease): (&str, Option<&String>),
    ) -> Result<Case, ClusterError> {
        if end_lease(&mut case, name, lease).is_some() {
            if case.escalated_before.len() + 1 >= ESCALATIONS_MAX {
                return Err(refusal(&case, "has been escalated too often: resolve it"));
            }
            let earlier = case.escalated_by.replace(name.to_owned());
            case.escalated_before.extend(earlier);
            case.assignee = None;
            case.queue = queue.escalate_to.clone().unwrap_or(case.queue);
            self.put(&case);
        }
        match case.escalated_by.as_deref() == Some(name) {
            true => Ok(case),
            false => Err(refusal(&case, "is not yours: take it first")),
        }
    }

    /// Adds a review. `draw` is a random number below 100, for the sample of second reviews.
    pub fn review(
        &mut self,
        (queue, mut case): (&QueueDefinition, Case),
        Reviewer { name, now }: Reviewer<'_>,
        request: ResolveRequest,
        draw: u8,
    ) -> Result<Case, ClusterError> {
        let Some(lease) = end_lease(&mut case, name, request.lease.as_ref()) else {
            let is_repeat = case.reviews.iter().any(|it| {
                (it.lease.reviewer == name
                    && it.reason == request.reason
                    && it.list == request.list
                    && it.code == request.code)
                    && request.lease.as_ref().is_none_or(|id| *id == it.lease.id)
            });
            return match case.state {
                _ if is_repeat => Ok(case),
                CaseState::Resolved => Err(refusal(&case, "is resolved")),
                _ => Err(refusal(&case, "is not yours: take it first")),
            };
        };
        // An older program may have given the lease.
        Claim::of(&case).check(Reviewer { name, now }).map_err(|what| refusal(&case, &what))?;
        check_request(queue, &case, &request)?;
        if (request.decisions_seen.unwrap_or(lease.decisions) as usize) < case.decisions.len() {
            return Err(refusal(&case, "has got another decision: take it again, and read it"));
        }
        let ResolveRequest { reason, list, code, .. } = request;
        let label = queue.reasons[&reason];
        case.assignee = None;
        case.state = match case.state {
            CaseState::Open if draw < queue.second_review_percent => CaseState::SecondReview,
            CaseState::SecondReview if case.reviews.iter().any(|it| it.label != label) => {
                case.queue = queue.escalate_to.clone().unwrap_or(case.queue);
                CaseState::Disputed
            }
            _ => CaseState::Resolved,
        };
        case.reviews.push(Review { lease, reason, label, list, code, dismissed: None, at: now });
        if case.state == CaseState::Resolved {
            case.sequence = Some(self.advance_sequence(now));
        }
        self.put(&case);
        Ok(case)
    }

    /// Returns a new position in the stream. It follows the clock, so that cursors stay valid after a
    /// restore from an older backup.
    pub(super) fn advance_sequence(&mut self, now: TimestampMs) -> u64 {
        self.head.sequence = (self.head.sequence + 1).max(now.0.cast_unsigned());
        self.head.sequence
    }

    /// Removes the erased decisions of a case, and the case with its last one.
    pub fn erase(&mut self, id: u64, is_erased: impl Fn(TimestampMs) -> bool) {
        let Some(mut case) = self.case(id) else { return };
        case.decisions.retain(|id| id.parse().is_ok_and(|id: DecisionId| !is_erased(id.at())));
        case.request_hashes.retain(|id, _| case.decisions.contains(id));
        if case.decisions.is_empty() { self.remove(id) } else { self.put(&case) }
    }
}

/// Returns the index that has the order of a queue.
pub(crate) const fn order_of(queue: &QueueDefinition) -> Index {
    match queue.order {
        QueueOrder::ExpectedLoss => Index::Loss,
        QueueOrder::Age => Index::Due,
    }
}

fn check_request(
    queue: &QueueDefinition,
    case: &Case,
    request: &ResolveRequest,
) -> Result<(), ClusterError> {
    if !queue.reasons.contains_key(&request.reason) {
        let known: Vec<&str> = queue.reasons.keys().map(String::as_str).collect();
        return Err(invalid(format!("The reasons of {} are {}.", queue.queue, known.join(", "))));
    }
    // If reviewers gave a code only to correct one, the sample would have only errors.
    if case.sampled
        && request.code.is_none()
        && queue.reasons[&request.reason] != ReviewLabel::Unknown
    {
        let advice = "give the right class as `code`, also if the model is right";
        return Err(invalid(format!("Case {} is in the random sample: {advice}.", case.id)));
    }
    match &request.list {
        Some(list) if !queue.lists.contains(&list.name) => {
            Err(invalid(format!("The queue {} does not name this list in `lists`.", queue.queue)))
        }
        Some(list) if list.duration.0 <= 0 => Err(invalid("`for` must be above 0.")),
        Some(_) if case.unit_hash.is_none() => Err(refusal(case, "has no unit for a list")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
