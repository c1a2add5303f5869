//! The leader's handlers of the routes for cases.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::to_raw_value;
use verdict_api::{self as api, Case, CaseList, CaseState, StreamPage};
use verdict_cluster::ClusterError;
use verdict_config::definition::{QueueDefinition, is_person_name};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::guards::check_listing;
use verdict_consensus::{ContentHash, Log};
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::{compute, intake, listing, queue_of, upkeep};
use crate::case_book::aside::Aside;
use crate::case_book::shares::QueuePart;
use crate::case_book::work::{Reviewer, order_of};
use crate::case_book::{Book, Index, StreamItem};
use crate::leader_calls::{Answer, Asked, reply};

pub(super) const IDS_MAX: usize = 1_000;
const SIMILAR_MAX: usize = 10;
/// The most resolutions that one page of the stream looks at.
const SCANNED_MAX: usize = 2_000;

/// A case with resolved ones like it.
#[derive(Serialize, Deserialize)]
pub(crate) struct SimilarCases {
    pub case: Case,
    pub similar: Vec<Case>,
    /// The hits on file that the case shows.
    #[serde(default)]
    pub hits: Vec<api::FileHit>,
    #[serde(default)]
    pub open_hits: Vec<api::UnitHit>,
}

/// Returns a case as people see it: the second reviewer must not know the first review.
pub(super) fn shown(mut case: Case) -> Case {
    case.reviews.retain(|_| case.state != CaseState::SecondReview);
    case
}

pub(super) fn no_such_queue() -> ClusterError {
    let detail = "There is no such queue: GET /v1/queues lists them.";
    ClusterError::new(Code::ObjectNotFound, detail, false)
}

impl Asked<'_> {
    pub(super) fn may_read(&self, flow: &str) -> bool {
        self.caller.require_flow(flow).is_ok()
    }

    pub(super) fn case(&self, book: &Book) -> Result<Case, ClusterError> {
        let case = self.call.key.parse().ok().and_then(|id| book.case(id));
        case.filter(|case| self.may_read(&case.flow)).ok_or_else(|| {
            ClusterError::new(Code::CaseNotFound, "There is no case with this number.", false)
        })
    }

    /// Returns the queue of the path.
    pub(super) fn queue(&self, book: &Book) -> Result<QueueDefinition, ClusterError> {
        self.named_queue(book, &self.call.key)
    }

    /// Returns the queue with a name, or else all queues.
    fn queues(
        &self,
        book: &Book,
        name: Option<String>,
    ) -> Result<Vec<QueueDefinition>, ClusterError> {
        let all = || {
            let catalogue = self.cluster.log().catalogue();
            let defined = catalogue.of_kind(ObjectKind::Queue).map(|it| it.id.name.to_string());
            let mut lanes = book.lanes(Index::Resolved);
            lanes.retain(|lane| self.is_implicit_queue(lane.0));
            lanes.extend(book.lanes(Index::Due));
            defined.chain(lanes.iter().map(|lane| lane.0.to_owned())).collect()
        };
        let names: BTreeSet<String> = name.map_or_else(all, |name| [name].into());
        names.iter().map(|name| self.named_queue(book, name)).collect()
    }

    fn is_implicit_queue(&self, name: &str) -> bool {
        let state = self.runtime.serving();
        state.flows.get(name).is_some_and(|served| served.flow.definition().has_implicit_queue())
    }

    /// Returns the queue of a request that names none: the only defined one, or else the only one.
    fn only_queue(&self) -> Option<String> {
        let catalogue = self.cluster.log().catalogue();
        let defined = catalogue.of_kind(ObjectKind::Queue).map(|queue| queue.id.name.to_string());
        let mut names: Vec<String> = defined.collect();
        if names.is_empty() {
            let state = self.runtime.serving();
            names.extend(state.flows.keys().filter(|flow| self.is_implicit_queue(flow)).cloned());
        }
        names.pop().filter(|_| names.is_empty())
    }

    /// Returns a queue. A deleted one exists while it has cases.
    fn named_queue(&self, book: &Book, name: &str) -> Result<QueueDefinition, ClusterError> {
        let catalogue = self.cluster.log().catalogue();
        let has_cases = || book.lanes(Index::Due).iter().any(|lane| lane.0 == name);
        if catalogue.find(ObjectKind::Queue, name).is_some()
            || self.is_implicit_queue(name)
            || has_cases()
        {
            return Ok(queue_of(&catalogue, name));
        }
        Err(no_such_queue())
    }

    /// Returns the groups of a queue in an index, for the flows of the key.
    pub(super) fn lanes(&self, book: &Book, index: Index, queue: &str) -> Vec<String> {
        let lanes = book.lanes(index).into_iter();
        lanes.filter(|it| it.0 == queue && self.may_read(it.1)).map(|it| it.2.to_owned()).collect()
    }

    /// Checks that the node of the request may show the records of a flow.
    pub(super) fn check_region(&self, flow: &str) -> Result<(), ClusterError> {
        Ok(self.runtime.regions().check_flow_receiver(flow, self.from)?)
    }

    fn lease_id(&self, request_id: Option<&String>) -> String {
        let id = request_id.unwrap_or(&self.call.nonce);
        hex::encode(&ContentHash::of(format!("{} {id}", self.caller.name).as_bytes()).0[..8])
    }

    pub(crate) async fn next_case(&self) -> Answer {
        self.caller.require_reviews()?;
        let api::NextRequest { queue, request_id, resume } = self.body()?;
        let lease_id = self.lease_id(request_id.as_ref());
        let queue = queue.or_else(|| self.only_queue());
        let taking = self.cluster.change_book(|book| {
            let Ok([queue]) = <[_; 1]>::try_from(self.queues(book, queue)?) else {
                let detail = "Name the queue in `queue`: GET /v1/queues lists them.";
                return Err(ClusterError::new(Code::RequestInvalid, detail, false));
            };
            let mut lanes = self.lanes(book, Index::Due, &queue.queue);
            let is_near = |flow: &str| self.check_region(flow).is_ok();
            lanes.retain(|lane| lane.split_once('/').is_some_and(|(_, flow)| is_near(flow)));
            let reviewer = Reviewer { name: &self.caller.name, now: clock::now() };
            if resume && let Some(held) = book.find_held(&lanes, reviewer) {
                return book.take(&queue, held, reviewer, &lease_id).map(Some);
            }
            book.take_next((&queue, &lanes), reviewer, &lease_id)
        });
        reply(&api::NextCase { case: taking.await?.map(shown) })
    }

    /// Takes a step with the case of the path.
    async fn step(
        &self,
        step: impl FnOnce(&mut Book, &QueueDefinition, Case, Reviewer<'_>) -> Result<Case, ClusterError>,
    ) -> Answer {
        self.caller.require_reviews()?;
        let changing = self.cluster.change_book(|book| {
            let case = self.case(book)?;
            self.check_region(&case.flow)?;
            let queue = queue_of(&self.cluster.log().catalogue(), &case.queue);
            step(book, &queue, case, Reviewer { name: &self.caller.name, now: clock::now() })
        });
        reply(&shown(changing.await?))
    }

    pub(crate) async fn take_case(&self) -> Answer {
        let api::TakeRequest { request_id } = self.body()?;
        let lease_id = self.lease_id(request_id.as_ref());
        self.step(|book, queue, case, reviewer| book.take(queue, case, reviewer, &lease_id)).await
    }

    pub(crate) async fn release_case(&self) -> Answer {
        let api::LeaveRequest { lease } = self.body()?;
        self.step(|book, _, case, it| Ok(book.release(case, it.name, lease.as_ref()))).await
    }

    pub(crate) async fn escalate_case(&self) -> Answer {
        let api::LeaveRequest { lease } = self.body()?;
        self.step(|book, queue, case, it| book.escalate(queue, case, (it.name, lease.as_ref())))
            .await
    }

    pub(crate) async fn assign_case(&self) -> Answer {
        let api::AssignRequest { to } = self.body()?;
        if to.as_ref().is_some_and(|name| !is_person_name(name)) {
            let detail = "`to` is no name of 1 to 64 characters without a colon.";
            return Err(ClusterError::new(Code::InvalidValue, detail, false));
        }
        let by = Reviewer { name: &self.caller.name, now: clock::now() };
        let changing = self.cluster.change_book(|book| book.assign(self.case(book)?, to, by));
        reply(&shown(changing.await?))
    }

    pub(crate) async fn resolve_case(&self) -> Answer {
        let mut request: api::ResolveRequest = self.body()?;
        request.code = request.code.map(|code| code.trim().to_owned());

        let catalogue = self.cluster.log().catalogue();
        self.caller.require_reviews()?;
        let seen = self.case(&self.cluster.book().await?)?;
        self.check_findings(&seen, &request).await?;
        let hits = self.chosen_hits(&seen, &request.dismiss).await?;
        self.check_hits_are_judged(&seen, &request.reason, &hits).await?;
        let mut confirmed = self.confirmed_keys(&seen, &request.reason).await?;
        confirmed.retain(|key| hits.iter().all(|dismissed| dismissed.id != *key));
        let mut is_contested = false;
        let (count, mut is_new) = (Some(hits.len() as u32).filter(|count| *count > 0), false);
        let resolving = self.step(|book, queue, case, reviewer| {
            let revision =
                catalogue.find(ObjectKind::Queue, &queue.queue).map_or(0, |it| it.revision);
            request
                .list
                .iter()
                .try_for_each(|list| check_listing(&catalogue, &list.name, revision))?;
            // An escalation does not take a case out of the sample of its first queue.
            let first = catalogue.find(ObjectKind::Queue, &case.opened_in);
            let first = first.and_then(|object| object.parse::<QueueDefinition>().ok());
            let percent = first.map_or(0, |first| first.second_review_percent);
            let second_review_percent = percent.max(queue.second_review_percent);
            let queue = QueueDefinition { second_review_percent, ..queue.clone() };
            let earlier = case.reviews.len();
            let mut case =
                book.review((&queue, case), reviewer, request, rand::random_range(0..100))?;
            if let Some(review) = case.reviews.get_mut(earlier) {
                review.dismissed = count;
                book.put(&case);
                is_new = case.state == CaseState::Resolved;
            } else if case.reviews.iter().all(|review| review.dismissed != count) {
                let detail = format!("Case {} has your review with other dismissals.", case.id);
                return Err(ClusterError::new(Code::CaseState, detail, false));
            }
            if is_new {
                if self.keeps_dismissals(&case.flow) {
                    book.dismiss(&case, hits)?;
                }
                book.note_resolution(&case, &confirmed);
                is_contested = book.contest_dismissals(&case, &confirmed);
            }
            Ok(case)
        });
        let resolved = resolving.await?;
        if let Some(count) = count.filter(|_| is_new) {
            self.audit(format!("case {} dismisses {count} hit(s)", seen.id)).await?;
        }
        if is_contested {
            self.audit(format!("case {} takes dismissals back", seen.id)).await?;
        }
        Ok(resolved)
    }

    pub(crate) async fn open_cases(&self) -> Answer {
        let api::OpenCases { decision_ids, again } = self.body()?;
        if !(1..=IDS_MAX).contains(&decision_ids.len()) {
            let detail = format!("Send 1 to {IDS_MAX} decisions at once.");
            return Err(ClusterError::new(Code::LimitExceeded, detail, false));
        }
        let queue = self.queue(&self.cluster.book().await?)?;
        let ids = decision_ids.iter().flat_map(|id| id.parse()).collect();
        let mut found = intake::look_up(self.cluster, self.runtime, ids, None).await.complete()?;
        found.retain(|decision| self.may_read(&decision.flow));
        let known: BTreeSet<String> =
            found.iter().map(|it| DecisionId(it.id).to_string()).collect();
        let opening = self.cluster.change_book(|book| {
            intake::check_share(book, QueuePart::Ordinary, &queue.queue)?;
            upkeep::drop_erased(self.runtime, &mut found);
            // A skipped decision whose record is gone can get no case.
            for id in &decision_ids {
                let lane = book.aside_note(Aside::Decisions, id).unwrap_or_default();
                if lane.split_once('/').is_some_and(|(_, flow)| self.may_read(flow)) {
                    book.clear_aside(Aside::Decisions, id);
                }
            }
            Ok(book.open_with(&queue, found, (Some(&self.caller.name), clock::now()), again))
        });
        let opened = opening.await?;
        if let [id] = opened.cases[..]
            && let Err(error) = self.adopt_open_hits(id).await
        {
            tracing::warn!(case = id, %error, "a case lacks the earlier hits of its unit");
        }

        let not_found = decision_ids.into_iter().filter(|id| !known.contains(id)).collect();
        reply(&api::OpenedCases { not_found, ..opened })
    }

    pub(crate) async fn get_case(&self) -> Answer {
        reply(&shown(self.case(&self.cluster.book().await?)?))
    }

    /// Returns a case with similar ones. The body has the units that share a value with its own.
    pub(crate) async fn similar_cases(&self) -> Answer {
        let (book, linked): (_, Vec<String>) = (self.cluster.book().await?, self.body()?);
        let case = self.case(&book)?;
        let pattern = format!("{}/{}", case.flow, case.pattern);
        let units = case.unit_hash.iter().chain(&linked).take(IDS_MAX);
        let groups = units.map(|unit| (Index::Unit, unit.as_str()));
        let (mut similar, mut seen) = (Vec::new(), BTreeSet::from([case.id]));
        for group in groups.chain([(Index::Pattern, pattern.as_str())]) {
            let newest = book.descending(group, i64::MAX).take(SIMILAR_MAX);
            let cases =
                newest.filter(|(_, id)| seen.insert(*id)).filter_map(|(_, id)| book.case(id));
            let cases = cases.filter(|it| it.sequence.is_some() && self.may_read(&it.flow));
            let cases = cases.filter(|other| other.reopened.is_none());
            let room = SIMILAR_MAX - similar.len();
            similar.extend(cases.take(room));
        }
        let hits = book.hits_of_case(&case);
        // The case can be read while a node is away. Its resolution checks the hits again.
        let open_hits = self.open_hits(&case).await.unwrap_or_default();
        reply(&SimilarCases { case: shown(case), similar, hits, open_hits })
    }

    pub(crate) async fn list_cases(&self) -> Answer {
        let api::CaseListParameters { queue, state, limit, cursor, only, decisions, .. } =
            self.body()?;
        let (book, limit) = (self.cluster.book().await?, limit.unwrap_or(50).min(1_000) as usize);
        if let Some(ids) = decisions {
            let cases =
                ids.split(',').take(IDS_MAX).filter_map(|id| book.case_of(id.parse().ok()?));
            let cases: BTreeMap<_, _> =
                cases.filter(|it| self.may_read(&it.flow)).map(|it| (it.id, shown(it))).collect();
            return reply(&CaseList {
                cases: cases.into_values().rev().collect(),
                ..CaseList::default()
            });
        }
        let reviewer = Reviewer { name: &self.caller.name, now: clock::now() };
        let is_resolved = state == Some(api::ListedState::Resolved);
        let queues = self.queues(&book, queue)?;
        let mut lanes = Vec::new();
        for queue in &queues {
            let index = match only {
                _ if is_resolved => Index::Resolved,
                Some(api::CaseFilter::Overdue) => Index::Due,
                _ => order_of(queue),
            };
            let only = only.map(|filter| (filter, reviewer));
            for group in self.lanes(&book, index, &queue.queue) {
                lanes.push(listing::Lane { index, queue: &queue.queue, group, only });
            }
        }
        let (ids, next) = listing::read_page(&book, &lanes, cursor.as_deref(), limit)?;
        let cases = ids.into_iter().filter_map(|id| book.case(id));
        reply(&CaseList { cases: cases.map(shown).collect(), next, summaries: Vec::new() })
    }

    pub(crate) async fn stream_resolutions(&self) -> Answer {
        let api::StreamParameters { cursor, flow, limit, reopenings } = self.body()?;
        let (book, caller) = (self.cluster.book().await?, self.caller.clone());
        let losses = self.cluster.records.list_losses().losses;
        let loss_ms = losses.iter().map(|it| it.found_at.0.unsigned_abs()).max().unwrap_or(0);
        let (mut after, known_ms) = match cursor.as_deref() {
            None => (0, loss_ms),
            Some("now") => (book.head.sequence, loss_ms),
            Some(text) => {
                parse_cursor(text).ok_or_else(verdict_records::streams::invalid_cursor)?
            }
        };
        let dropped = book.head.last_dropped(|name| {
            flow.as_deref().is_none_or(|wanted| wanted == name) && caller.may_read_flow(Some(name))
        });
        let has_gap = (1..dropped).contains(&after) || known_ms < loss_ms;
        let reading = compute(move || {
            let mut page = StreamPage { has_gap, ..StreamPage::default() };
            for (scanned, item) in book.stream_after(after).enumerate() {
                page.more =
                    scanned == SCANNED_MAX || page.items.len() as u64 >= limit.unwrap_or(100);
                if page.more {
                    break;
                }
                let StreamItem { sequence, case, is_reopening } = item;
                after = sequence;

                let is_wanted = flow.iter().all(|wanted| *wanted == case.flow);
                if !is_wanted || !caller.may_read_flow(Some(&case.flow)) {
                    continue;
                }
                if !is_reopening {
                    page.items.extend(to_raw_value(&case));
                } else if reopenings == Some(true) {
                    let item = json!({ "reopening": case.reopens, "decisions": case.decisions });
                    page.items.extend(to_raw_value(&item));
                }
            }
            let cursor =
                if after < loss_ms { format!("{after}.{loss_ms}") } else { after.to_string() };
            StreamPage { cursor, ..page }
        });
        reply(&reading.await?)
    }
}

/// Returns the sequence of a cursor, and the time until which its reader knows of losses. A sequence
/// follows the clock, so the time is left out if it is no later.
fn parse_cursor(text: &str) -> Option<(u64, u64)> {
    let (sequence, known_ms) = text.split_once('.').unwrap_or((text, text));
    let parse = |text: &str| u64::try_from(text.parse::<i64>().ok()?).ok();
    parse(sequence).zip(parse(known_ms))
}
