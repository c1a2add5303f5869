//! The events `case.opened` and `case.resolved`, which follow the book.
//!
//! The book has no `request_id`, because an erasure does not reach the log. So the leader reads these
//! from the records for each batch.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryFutureExt;
use verdict_actors::events::DecisionFacts;
use verdict_api::{Case, CaseEvent};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_config::settings::WebhookEvent;
use verdict_journal::DecisionId;

use super::facts::FactsRequest;
use super::{Batch, Event, Left, Target};
use crate::case_book::feeds::{Position, feed_name};
use crate::case_book::{Book, Index};
use crate::cases::intake::look_up_by;
use crate::cases::requests::shown;

/// The most cases between two commits of a position. A new leader may repeat as many.
pub(in crate::cases) const BATCH_MAX: usize = 64;

pub(super) async fn read_opened(
    target: Target<'_>,
    book: &Book,
    done: u64,
) -> Result<Batch, ClusterError> {
    let from = done.cast_signed().saturating_add(1);
    let numbers = book.ascending((Index::Opened, ""), from).take(BATCH_MAX);
    let cases: Vec<Case> = numbers.filter_map(|(_, id, _)| book.case(id)).collect();
    let next = Position::Opened(cases.last().map_or(done, |case| case.id));
    to_batch(target, WebhookEvent::CaseOpened, cases, next).await
}

pub(super) async fn read_resolved(
    target: Target<'_>,
    book: &Book,
    done: u64,
) -> Result<Batch, ClusterError> {
    // A target that gets both types gets the opening of a case before its resolution.
    let openings = book.feed(&feed_name(target.webhook.name(), WebhookEvent::CaseOpened));
    let opened = match openings.filter(|feed| feed.absent_since.is_none()).map(|it| it.position) {
        Some(Position::Opened(opened)) => opened,
        _ => u64::MAX,
    };
    let resolved = book.resolved_after(done).take(BATCH_MAX);
    let cases: Vec<Case> = resolved.take_while(|case| case.id <= opened).collect();
    let next = Position::Resolved(cases.last().and_then(|case| case.sequence).unwrap_or(done));
    to_batch(target, WebhookEvent::CaseResolved, cases, next).await
}

async fn to_batch(
    target: Target<'_>,
    kind: WebhookEvent,
    cases: Vec<Case>,
    next: Position,
) -> Result<Batch, ClusterError> {
    let left = if cases.len() == BATCH_MAX { Left::More } else { Left::Nothing };
    let events = to_events(target, kind, &cases).await?;
    let events = events.into_iter().map(|(_, event)| event).collect();
    Ok(Batch { events, next, left, has_gap: false })
}

/// Returns the events of the cases that a target has chosen, each with the sequence of its case.
///
/// A target without `events` has not asked for request ids. So it waits for no journal, and none of
/// them leaves the regions of its flow.
pub(in crate::cases) async fn to_events(
    target: Target<'_>,
    kind: WebhookEvent,
    cases: &[Case],
) -> Result<Vec<(u64, Event)>, ClusterError> {
    let Target { cluster, runtime, webhook } = target;
    let needs_ids = !webhook.events().is_empty();
    let (mut chosen, mut ids) = (Vec::new(), BTreeSet::<DecisionId>::new());
    for case in cases {
        // A target that got a resolution also gets its reopening.
        let follows_resolution = kind == WebhookEvent::CaseResolved || case.reopens.is_some();
        let has_ended_there = follows_resolution && webhook.has_queue(&case.queue);
        if !(webhook.has_flow(&case.flow)
            && (has_ended_there || webhook.has_queue(&case.opened_in)))
        {
            continue;
        }
        if needs_ids || runtime.regions().check_flow_receiver(&case.flow, cluster.node_id()).is_ok()
        {
            ids.extend(case.decisions.iter().flat_map(|id| id.parse::<DecisionId>()));
        }
        chosen.push(case);
    }
    let mut known = BTreeMap::new();
    if !ids.is_empty() {
        let count = ids.len();
        let ask = |source: Source, own: Vec<u128>| {
            target.ask(source, FactsRequest::Named(own)).map_ok(|(found, _)| found)
        };
        let found = look_up_by(cluster, runtime, ids, ask, |facts: &DecisionFacts| facts.id).await;
        for facts in &found.decisions {
            known.insert(DecisionId(facts.id).to_string(), facts.request_id.clone());
        }
        if needs_ids && known.len() < count {
            found.complete()?;
        }
    }
    Ok(chosen.into_iter().map(|case| to_event(kind, case, &known)).collect())
}

/// `known` has the `request_id` of each decision that was read.
fn to_event(
    kind: WebhookEvent,
    case: &Case,
    known: &BTreeMap<String, Option<String>>,
) -> (u64, Event) {
    let (mut request_ids, mut unread_decisions) = (Vec::new(), Vec::new());
    for decision in &case.decisions {
        match known.get(decision) {
            Some(Some(id)) if !request_ids.contains(id) => request_ids.push(id.clone()),
            Some(_) => {}
            None => unread_decisions.push(decision.clone()),
        }
    }
    let sequence = case.sequence.unwrap_or_default();
    let (id, at) = match case.reviews.last().filter(|_| kind == WebhookEvent::CaseResolved) {
        Some(resolution) => (format!("case-{}-{sequence}", case.id), resolution.at),
        None => (format!("case-{}-opened-{}", case.id, case.opened_at.0), case.opened_at),
    };
    let data = CaseEvent { case: shown(case.clone()), request_ids, unread_decisions };
    (sequence, Event::new(id, kind, at, data))
}
