//! The duty that passes resolutions on: as outcomes, as entries of lists, and to webhooks.
//!
//! Each receiver has its own cursor and loop, so it gets them in order, and delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, join_all};
use serde_json::json;
use verdict_actors::{Handle, NewOutcomeInput, Proposal};
use verdict_alerts::Webhook;
use verdict_api::Case;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::definition::{ListDefinition, ListEntry, RESOLUTION_OUTCOME, ReviewLabel};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Author, Change, ChangeSet, ContentHash, Log};
use verdict_journal::DecisionId;
use verdict_outbound::RetryPauses;
use verdict_records::outcomes::is_refusal;
use verdict_supervision::clock;

use super::{compute, intake};
use crate::People;
use crate::case_book::Head;
use crate::handle::{Agent, Leader};

/// The author of changes of lists. It is no duty, because a freeze does not stop people.
const AUTHOR: &str = "service:cases";
/// The most resolutions between two writes of a cursor. A new leader may repeat as many.
const BATCH_MAX: usize = 64;
const RETRY: Duration = Duration::from_millis(250);

/// Delivers resolutions for as long as the term lasts.
pub(crate) struct DeliverResolutions(Handle);

#[derive(Clone, Copy)]
enum Receiver<'a> {
    Outcomes,
    Lists,
    Webhook(&'a Arc<Webhook>),
}

impl Receiver<'_> {
    fn cursor(self, head: &mut Head) -> &mut u64 {
        match self {
            Self::Outcomes => &mut head.recorded,
            Self::Lists => &mut head.listed,
            Self::Webhook(webhook) => head.delivered.entry(webhook.name().to_owned()).or_default(),
        }
    }
}

impl LeaderDuty for DeliverResolutions {
    type Feature = People;
    const NAME: &'static str = "resolutions";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let cluster = &leader.cluster;
        if cluster.log().checkpoints().cases().0.is_empty() {
            return Ok(Next::Change);
        }
        let webhooks = &cluster.alerts().of_resolutions;
        let registering = cluster.change_book(|book| {
            let known = std::mem::take(&mut book.head.delivered);
            let cursor = |name: &str| (name.to_owned(), known.get(name).copied().unwrap_or(0));
            book.head.delivered = webhooks.iter().map(|webhook| cursor(webhook.name())).collect();
            Ok(())
        });
        registering.await?;
        let receivers = [Receiver::Outcomes, Receiver::Lists]
            .into_iter()
            .chain(webhooks.iter().map(Receiver::Webhook));
        let loops: Vec<BoxFuture<'_, ()>> =
            receivers.map(|it| deliver(cluster, &self.0, it).boxed()).collect();
        join_all(loops).await;
        Ok(Next::Period)
    }
}

/// The failure of an attempt, with the pause that the receiver asked for.
struct Failed(String, Option<Duration>);

impl From<ClusterError> for Failed {
    fn from(error: ClusterError) -> Self {
        Self(format!("{} {error}", error.code), None)
    }
}

async fn deliver(cluster: &People, runtime: &Handle, receiver: Receiver<'_>) {
    let first =
        if matches!(receiver, Receiver::Webhook(_)) { cluster.alerts().retry } else { RETRY };
    // `done` outlives a failed write, so a leader without a majority repeats nothing.
    let (mut pauses, mut done) = (RetryPauses::new(first), 0);
    loop {
        match deliver_batch(cluster, runtime, receiver, &mut done).await {
            Ok(is_full) => {
                pauses.reset();
                if !is_full {
                    tokio::time::sleep(DeliverResolutions::PERIOD).await;
                }
            }
            Err(Failed(error, asked)) => {
                tracing::warn!(error, "resolutions wait for another attempt");
                tokio::time::sleep(pauses.next_pause(asked)).await;
            }
        }
    }
}

/// Delivers the next resolutions. Returns whether more may wait.
async fn deliver_batch(
    cluster: &People,
    runtime: &Handle,
    receiver: Receiver<'_>,
    done: &mut u64,
) -> Result<bool, Failed> {
    let mut book = cluster.book().await?;
    let stored = *receiver.cursor(&mut book.head);
    *done = stored.max(*done);
    let cases: Vec<Case> = book.resolved_after(*done).take(BATCH_MAX).collect();
    let sent = match receiver {
        _ if cases.is_empty() => Ok(()),
        Receiver::Outcomes => record_outcomes(cluster, runtime, &cases).await.map_err(Failed::from),
        Receiver::Lists => extend_lists(cluster, runtime, &cases).await.map_err(Failed::from),
        Receiver::Webhook(webhook) => send(webhook, &cases, done).await,
    };
    if sent.is_ok() {
        *done = cases.last().and_then(|case| case.sequence).unwrap_or(*done);
    }
    if *done > stored {
        let advancing = cluster.change_book(|book| {
            *receiver.cursor(&mut book.head) = *done;
            Ok(())
        });
        advancing.await?;
    }
    sent.map(|()| cases.len() == BATCH_MAX)
}

async fn send(webhook: &Arc<Webhook>, cases: &[Case], done: &mut u64) -> Result<(), Failed> {
    let is_named = |queue| webhook.queues().contains(queue);
    for case in cases.iter().filter(|case| is_named(&case.queue) || is_named(&case.opened_in)) {
        let (sequence, at) =
            (case.sequence.unwrap_or_default(), case.reviews.last().map(|it| it.at));
        let body = json!({ "type": "case.resolved", "timestamp": at, "data": case });
        let (id, target) = (format!("case-{}-{sequence}", case.id), Arc::clone(webhook));
        let sent = compute(move || target.send_event(&id, body, clock::now())).await?;
        verdict_cluster::alerts::count_delivery(webhook.name().to_owned(), &sent);
        sent.map_err(|error| Failed(format!("{}: {error}", webhook.name()), error.retry_after))?;
        *done = sequence;
    }
    Ok(())
}

fn outcomes_of(case: &Case) -> Vec<NewOutcomeInput> {
    let review = case.reviews.last().filter(|review| review.label != ReviewLabel::Unknown);
    let Some(review) = review else { return Vec::new() };
    let outcome = |decision: &String| NewOutcomeInput {
        id: format!("case-{}-{decision}", case.id),
        decision_id: Some(decision.clone()),
        unit: None,
        metric: RESOLUTION_OUTCOME.to_owned(),
        value: (review.label == ReviewLabel::Positive).into(),
        at: Some(review.at),
        source: Some(review.lease.reviewer.clone()),
        key: Some(review.lease.reviewer.clone()),
    };
    case.decisions.iter().map(outcome).collect()
}

async fn record_outcomes(
    cluster: &People,
    runtime: &Handle,
    cases: &[Case],
) -> Result<(), ClusterError> {
    let outcomes: Vec<NewOutcomeInput> = cases.iter().flat_map(outcomes_of).collect();
    match cluster.records.record_outcomes(runtime, None, outcomes.clone()).await {
        Err(error) if is_refusal(&error) => {}
        recorded => return recorded.map(drop),
    }
    // A decision that has expired must not hold up the others.
    for outcome in outcomes {
        let id = outcome.id.clone();
        match cluster.records.record_outcomes(runtime, None, vec![outcome]).await {
            Err(error) if error.code == Code::OutcomeInvalid => {
                metrics::counter!("verdict_outcomes_uncounted_total", "reason" => "record_absent")
                    .increment(1);
                tracing::warn!(id, %error, "a resolution labels nothing, because its decision is gone");
            }
            recorded => drop(recorded?),
        }
    }
    Ok(())
}

async fn extend_lists(
    cluster: &People,
    runtime: &Handle,
    cases: &[Case],
) -> Result<(), ClusterError> {
    let mut by_list = BTreeMap::<&str, Vec<(&Case, TimestampMs)>>::new();
    for case in cases {
        let Some(last) = case.reviews.last() else { continue };
        // A second reviewer who agrees also confirms the first one's list.
        let agreeing = case.reviews.iter().filter(|review| review.label == last.label);
        for list in agreeing.filter_map(|review| review.list.as_ref()) {
            let until = TimestampMs(last.at.0.saturating_add(list.duration.0));
            by_list.entry(&list.name).or_default().push((case, until));
        }
    }
    for (name, listed) in by_list {
        extend_list(cluster, runtime, name, &listed).await?;
    }
    Ok(())
}

async fn extend_list(
    cluster: &People,
    runtime: &Handle,
    name: &str,
    listed: &[(&Case, TimestampMs)],
) -> Result<(), ClusterError> {
    let catalogue = cluster.log().catalogue();
    let object = catalogue.find(ObjectKind::List, name);
    let Some((revision, mut list)) =
        object.and_then(|it| Some((it.revision, it.parse::<ListDefinition>().ok()?)))
    else {
        tracing::warn!(list = name, "resolutions name a list that has been deleted");
        return Ok(());
    };
    let known = list.entries.iter().find_map(|entry| ListEntry::hash_key(&entry.value));
    let key = known.map_or_else(|| hex::encode(rand::random::<[u8; 16]>()), str::to_owned);
    let ids_of = |case: &Case| -> Vec<DecisionId> {
        case.decisions.iter().flat_map(|id| id.parse()).collect()
    };
    let ids = listed.iter().flat_map(|(case, _)| ids_of(case)).collect();
    let found = intake::look_up(cluster, runtime, ids, Some(key)).await.complete()?;
    let (before, now, mut causes) = (list.clone(), clock::now(), Vec::new());
    for (case, until) in listed {
        let ids = ids_of(case);
        let own = found.iter().find(|decision| ids.contains(&DecisionId(decision.id)));
        let Some(value) = own.and_then(|decision| decision.list_entry.clone()) else {
            tracing::warn!(
                case = case.id,
                list = name,
                "a unit is not listed, because its records are gone"
            );
            continue;
        };
        let lasts =
            |entry: &ListEntry| entry.value == value && entry.expires.is_none_or(|it| it >= *until);
        if !list.entries.iter().any(lasts) {
            let by = case.reviews.last().map_or("", |review| &review.lease.reviewer);
            let comment = Some(format!("case {} by {by}", case.id));
            list.entries.retain(|entry| entry.value != value);
            list.entries.push(ListEntry {
                value,
                expires: Some(*until),
                comment,
                qualifiers: Default::default(),
            });
            causes.push(case.id.to_string());
        }
    }
    if list == before {
        return Ok(());
    }
    let is_over = |it: &ListEntry| {
        ListEntry::hash_key(&it.value).is_some() && it.expires.is_some_and(|at| at < now)
    };
    list.entries.retain(|entry| !is_over(entry));
    let body = serde_json::to_vec(&list).unwrap_or_default();
    let request_id = format!("cases-{revision}-{}", ContentHash::of(&body));
    let change = Change::put(ObjectKind::List, name, body).expecting(revision);
    let change_set =
        ChangeSet::new(request_id, format!("resolved cases {}", causes.join(", ")), vec![change]);
    let proposal = Proposal { change_set, author: Author::named(AUTHOR) };
    let (Proposal { change_set, author }, _) = runtime.changes().prepare_proposal(proposal).await?;
    Ok(cluster.propose(change_set, author).await.map(drop)?)
}
