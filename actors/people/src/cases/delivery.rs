//! The duty that passes resolutions on: as outcomes, as entries of lists, and to webhooks.
//!
//! Each receiver has its own cursor and loop, so it gets them in order, and delays no other. A
//! resolution that outcomes or lists refuse is set aside. A webhook is retried for ever.
//! The duty also runs the loops of the targets that choose their [`events`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, FutureExt, join_all};
use verdict_actors::{Handle, NewOutcomeInput, Proposal};
use verdict_alerts::Webhook;
use verdict_api::{Case, Listing};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, watch_step};
use verdict_config::definition::{
    CODE_OUTCOME, ListEntry, ListPatch, REOPENING_OUTCOME, RESOLUTION_OUTCOME, ReviewLabel,
    SAMPLE_OUTCOME,
};
use verdict_config::settings::WebhookEvent;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Author, Change, ChangeSet, ContentHash, Log};
use verdict_journal::DecisionId;
use verdict_outbound::RetryPauses;
use verdict_records::outcomes::is_refusal;
use verdict_supervision::clock;

use super::events::cases::{BATCH_MAX, to_events};
use super::events::{self, Failed, Target};
use super::intake;
use super::reopening::remove_list_entries;
use super::screening::{Question, ask_about};
use crate::People;
use crate::case_book::aside::Aside;
use crate::case_book::closing::is_closed;
use crate::case_book::{Book, Head, StreamItem};
use crate::handle::{Agent, Leader};

/// The author of changes of lists. It is no duty, because a freeze does not stop people.
const AUTHOR: &str = "service:cases";
const RETRY: Duration = Duration::from_millis(250);
/// The time after which a resolution that is set aside is tried again without a new revision.
const ASIDE_RETRY: Duration = Duration::from_secs(60);
/// The age from which it is given up.
const ASIDE_MS_MAX: i64 = 7 * DAY_MS;
/// The most closed cases that one batch passes over.
const IDLE_MAX: usize = 2_000;
/// The time before a loss of records whose resolutions are recorded again.
const REPEATED_MS: u64 = DAY_MS.unsigned_abs();

/// Delivers resolutions for as long as the term lasts.
pub(crate) struct DeliverResolutions(Handle);

#[derive(Clone, Copy)]
enum Receiver<'a> {
    Outcomes,
    Lists,
    Webhook(&'a Arc<Webhook>),
}

impl Receiver<'_> {
    fn name(self) -> String {
        match self {
            Self::Outcomes => "outcomes".to_owned(),
            Self::Lists => "lists".to_owned(),
            Self::Webhook(webhook) => format!("webhook/{}", webhook.name()),
        }
    }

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
        let (mut webhooks, mut feeds, mut wanted) = (Vec::new(), Vec::new(), Vec::new());
        for webhook in &cluster.alerts().of_events {
            if webhook.events().is_empty() {
                webhooks.push(webhook);
            }
            for &kind in webhook.events() {
                wanted.push((webhook.name(), kind));
                feeds.push((Target { cluster, runtime: &self.0, webhook }, kind));
            }
        }
        if feeds.is_empty() && !cluster.has_cases() {
            return Ok(Next::Change);
        }
        let registering = cluster.change_book(|book| {
            book.register_feeds(&wanted, cluster.alerts().started_at, clock::now());
            let known = std::mem::take(&mut book.head.delivered);
            let cursor = |name: &str| (name.to_owned(), known.get(name).copied().unwrap_or(0));
            book.head.delivered = webhooks.iter().map(|webhook| cursor(webhook.name())).collect();
            Ok(())
        });
        watch_step(registering).await?;
        let mut loops: Vec<BoxFuture<'_, ()>> = Vec::new();
        for receiver in [Receiver::Outcomes, Receiver::Lists] {
            loops.push(deliver(cluster, &self.0, receiver).boxed());
        }
        for webhook in webhooks {
            loops.push(deliver(cluster, &self.0, Receiver::Webhook(webhook)).boxed());
        }
        for (target, kind) in feeds {
            loops.push(events::deliver(target, kind).boxed());
        }
        join_all(loops).await;
        Ok(Next::Period)
    }
}

async fn deliver(cluster: &People, runtime: &Handle, receiver: Receiver<'_>) {
    let first =
        if matches!(receiver, Receiver::Webhook(_)) { cluster.alerts().retry } else { RETRY };
    // `done` outlives a failed write, so a leader without a majority repeats nothing.
    let (mut pauses, mut done) = (RetryPauses::new(first), 0);
    let (name, mut tried) = (receiver.name(), Tried::new());
    let mut repeated = BTreeSet::new();
    loop {
        cluster.records.note_behind(&name);
        let delivering = async {
            if matches!(receiver, Receiver::Outcomes) {
                repeat_after_losses(cluster, runtime, &mut repeated).await?;
            }
            deliver_batch(cluster, runtime, receiver, (&mut done, &mut tried)).await
        };
        match watch_step(delivering).await {
            Ok(is_full) => {
                pauses.reset();
                if !is_full {
                    cluster.records.note_current(&name);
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

/// Records the outcomes of recent resolutions again after each loss of records, which may have taken
/// them. `repeated` has the losses for which that is done.
async fn repeat_after_losses(
    cluster: &People,
    runtime: &Handle,
    repeated: &mut BTreeSet<String>,
) -> Result<(), ClusterError> {
    let mut losses = cluster.records.list_losses().losses;
    losses.retain(|loss| !repeated.contains(&loss.id));
    // An operator may accept a loss before the leader gets to it.
    let recent_from = TimestampMs(clock::now().0 - DAY_MS);
    losses.retain(|loss| loss.accepted_by.is_none() || loss.found_at >= recent_from);
    for loss in losses {
        let (book, found_ms) = (cluster.book().await?, loss.found_at.0.unsigned_abs());
        let recent = book.stream_after(found_ms.saturating_sub(REPEATED_MS));
        let recent = recent.take_while(|item| item.sequence <= found_ms);
        let cases: Vec<Case> = recent.filter_map(|item| book.resolved_case_of(item)).collect();
        for batch in cases.chunks(BATCH_MAX) {
            match record_outcomes(cluster, runtime, batch).await {
                // The first delivery has set these aside.
                Err(error) if is_final(&error) => {}
                recorded => recorded?,
            }
        }
        repeated.insert(loss.id);
    }
    Ok(())
}

/// Delivers the next resolutions. Returns whether more may wait.
async fn deliver_batch(
    cluster: &People,
    runtime: &Handle,
    receiver: Receiver<'_>,
    (done, tried): (&mut u64, &mut Tried),
) -> Result<bool, Failed> {
    let mut book = cluster.book().await?;
    let stored = *receiver.cursor(&mut book.head);
    *done = stored.max(*done);

    // Cases that were closed in bulk have no label and no listing, and must not delay those that have.
    let is_idle = |item: &StreamItem| {
        !matches!(receiver, Receiver::Webhook(_)) && !item.is_reopening && is_closed(&item.case)
    };
    let idle = book.stream_after(*done).take(IDLE_MAX).take_while(is_idle).last();
    let start = idle.map_or(*done, |item| item.sequence);

    let mut items: Vec<StreamItem> = book.stream_after(start).take(BATCH_MAX).collect();
    let is_full = items.len() == BATCH_MAX;
    let end = items.last().map_or(start, |item| item.sequence);
    // A target without `events` reads every event as a resolution.
    if matches!(receiver, Receiver::Webhook(_)) {
        items.retain(|item| !item.is_reopening);
    }

    // A batch can have the resolution and the reopening of one case, which is applied as it is now.
    let mut seen = BTreeSet::new();
    let cases = items.into_iter().filter_map(|item| book.resolved_case_of(item));
    let cases: Vec<Case> = cases.filter(|case| seen.insert(case.id)).collect();

    let sent = match receiver {
        Receiver::Outcomes => {
            Applying { cluster, runtime, kind: Aside::Outcomes }.run(&book, &cases, tried).await
        }
        Receiver::Lists => {
            Applying { cluster, runtime, kind: Aside::Lists }.run(&book, &cases, tried).await
        }
        Receiver::Webhook(webhook) => {
            send(Target { cluster, runtime, webhook }, &cases, done).await
        }
    };
    if sent.is_ok() {
        *done = end;
    }
    if *done > stored {
        let advancing = cluster.change_book(|book| {
            *receiver.cursor(&mut book.head) = *done;
            Ok(())
        });
        advancing.await?;
    }
    sent.map(|()| is_full)
}

/// The revision and the time of the last attempt for each case that is set aside.
type Tried = BTreeMap<u64, (u64, Instant)>;

/// Returns whether the same attempt would fail again until somebody removes the cause.
const fn is_final(error: &ClusterError) -> bool {
    is_refusal(error) || !error.retryable
}

/// The way of resolutions into outcomes or into lists.
#[derive(Clone, Copy)]
struct Applying<'a> {
    cluster: &'a People,
    runtime: &'a Handle,
    kind: Aside,
}

impl Applying<'_> {
    /// Applies new resolutions, and then one of those that are set aside.
    async fn run(self, book: &Book, cases: &[Case], tried: &mut Tried) -> Result<(), Failed> {
        match self.apply(cases).await {
            Err(error) if is_final(&error) => {
                for case in cases {
                    self.apply_or_set_aside(case).await?;
                }
            }
            applied => applied?,
        }
        let revision = self.cluster.log().catalogue().revision();
        let Some(case) = self.next_due(book, tried, revision) else { return Ok(()) };
        tried.insert(case.id, (revision, Instant::now()));
        if let Err(error) = self.apply_or_set_aside(&case).await {
            tracing::debug!(case = case.id, %error, "a resolution stays set aside");
        }
        Ok(())
    }

    /// Returns the case that has waited longest for another attempt, if that is due.
    fn next_due(self, book: &Book, tried: &mut Tried, revision: u64) -> Option<Case> {
        tried.retain(|id, _| book.aside_note(self.kind, &id.to_string()).is_some());
        let ids = book.aside(self.kind).filter_map(|(id, _)| id.parse::<u64>().ok());
        let is_due = |id: &u64| {
            tried.get(id).is_none_or(|(seen, at)| *seen != revision || at.elapsed() > ASIDE_RETRY)
        };
        book.case(ids.filter(is_due).min_by_key(|id| tried.get(id).map(|it| it.1))?)
    }

    async fn apply(self, cases: &[Case]) -> Result<(), ClusterError> {
        match self.kind {
            _ if cases.is_empty() => Ok(()),
            Aside::Lists => extend_lists(self.cluster, self.runtime, cases).await,
            _ => record_outcomes(self.cluster, self.runtime, cases).await,
        }
    }

    async fn apply_or_set_aside(self, case: &Case) -> Result<(), ClusterError> {
        let refusal = match self.apply(std::slice::from_ref(case)).await {
            Err(error) if !is_final(&error) => return Err(error),
            applied => applied.err(),
        };
        if let Some(error) = &refusal {
            let receiver = self.kind.name();
            tracing::warn!(case = case.id, receiver, %error, "a resolution is refused");
        }
        let key = case.id.to_string();
        let reopened_at = case.reopened.as_ref().map(|reopening| reopening.at);
        let changed_at = reopened_at.or_else(|| case.reviews.last().map(|review| review.at));
        let is_old = changed_at.is_some_and(|at| clock::now().0 - at.0 > ASIDE_MS_MAX);
        let noting = self.cluster.change_book(|book| {
            let is_given_up = is_old && book.aside_note(self.kind, &key).is_some();
            match refusal.filter(|_| !is_given_up && book.case(case.id).is_some()) {
                Some(error) => book.set_aside(self.kind, &key, error.code.as_str()),
                None => book.clear_aside(self.kind, &key),
            }
            Ok(())
        });
        noting.await
    }
}

async fn send(target: Target<'_>, cases: &[Case], done: &mut u64) -> Result<(), Failed> {
    let events = to_events(target, WebhookEvent::CaseResolved, cases).await?;
    for (sequence, event) in events {
        event.send(target.webhook).await?;
        *done = sequence;
    }
    Ok(())
}

fn outcomes_of(case: &Case) -> Vec<NewOutcomeInput> {
    let Some(review) = case.reviews.last() else { return Vec::new() };
    let outcome = |decision: &String| NewOutcomeInput {
        id: format!("case-{}-{decision}", case.id),
        decision_id: Some(decision.clone()),
        unit: None,
        metric: RESOLUTION_OUTCOME.to_owned(),
        value: (review.label == ReviewLabel::Positive).into(),
        at: Some(review.at),
        source: Some(review.lease.reviewer.clone()),
        key: Some(review.lease.reviewer.clone()),
        is_forwarded: false,
    };
    if let Some(reopening) = &case.reopened {
        let withdrawal = |decision: &String| NewOutcomeInput {
            id: format!("reopening-{}-{decision}", case.id),
            metric: REOPENING_OUTCOME.to_owned(),
            value: review.at.0.into(),
            at: Some(reopening.at),
            source: Some(reopening.by.clone()),
            key: Some(reopening.by.clone()),
            ..outcome(decision)
        };
        return case.decisions.iter().map(withdrawal).collect();
    }

    let with_code = |decision: &String| {
        let (id, value) = (format!("code-{}-{decision}", case.id), review.code.clone()?.into());
        Some(NewOutcomeInput { id, value, metric: CODE_OUTCOME.to_owned(), ..outcome(decision) })
    };
    let labelled = case.decisions.iter().filter(|_| review.label != ReviewLabel::Unknown);
    // A rollout's differences are no random sample of all answers.
    let is_random = case.sampled && case.rollout_run.is_none();
    let sampled = case.decisions.iter().filter(|_| is_random && review.code.is_some());
    let mark = |decision: &String| NewOutcomeInput {
        id: format!("sampled-{}-{decision}", case.id),
        metric: SAMPLE_OUTCOME.to_owned(),
        value: true.into(),
        ..outcome(decision)
    };

    // The mark goes first, so that no reader takes the code for a correction.
    let codes = sampled.map(mark).chain(case.decisions.iter().filter_map(with_code));
    labelled.map(outcome).chain(codes).collect()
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
    // A decision that has expired, or whose row of an experiment is full, must not hold up the others.
    let mut result = Ok(());
    for outcome in outcomes {
        let id = outcome.id.clone();
        match cluster.records.record_outcomes(runtime, None, vec![outcome]).await {
            Err(error) if error.code == Code::OutcomeInvalid => {
                metrics::counter!("verdict_outcomes_uncounted_total", "reason" => "record_absent")
                    .increment(1);
                tracing::warn!(id, %error, "a resolution labels nothing, because its decision is gone");
            }
            Err(error) if is_refusal(&error) => result = Err(error),
            recorded => drop(recorded?),
        }
    }
    result
}

/// Returns the listings of a resolution that have not expired, each with its end.
pub(super) fn current_listings(case: &Case) -> Vec<(&Listing, TimestampMs)> {
    let Some(last) = case.reviews.last() else { return Vec::new() };

    // A second reviewer who agrees also confirms the first one's list.
    let agreeing = case.reviews.iter().filter(|review| review.label == last.label);
    agreeing
        .filter_map(|review| review.list.as_ref())
        .map(|list| (list, TimestampMs(last.at.0.saturating_add(list.duration.0))))
        .filter(|(_, until)| *until > clock::now())
        .collect()
}

async fn extend_lists(
    cluster: &People,
    runtime: &Handle,
    cases: &[Case],
) -> Result<(), ClusterError> {
    let mut by_list = BTreeMap::<&str, Vec<(&Case, TimestampMs, &[String])>>::new();
    let mut result = Ok(());
    for case in cases {
        if case.reopened.is_some() {
            result = result.and(remove_list_entries(cluster, runtime, case).await);
            continue;
        }
        for (list, until) in current_listings(case) {
            by_list.entry(&list.name).or_default().push((case, until, &list.fields));
        }
    }
    for (name, listed) in by_list {
        result = result.and(extend_list(cluster, runtime, name, &listed).await);
    }
    result
}

async fn extend_list(
    cluster: &People,
    runtime: &Handle,
    name: &str,
    listed: &[(&Case, TimestampMs, &[String])],
) -> Result<(), ClusterError> {
    let catalogue = cluster.log().catalogue();
    let object = catalogue.find(ObjectKind::List, name);
    let revision = object.map(|object| catalogue.last_change_of(object));
    let Some((revision, list)) = revision.zip(object.and_then(|object| object.list().ok())) else {
        let detail = format!("the list {name} has been deleted");
        return Err(ClusterError::new(Code::ObjectNotFound, detail, false));
    };
    let key = super::entries::list_key_id(cluster)?;
    let ids_of = |case: &Case| -> Vec<DecisionId> {
        case.decisions.iter().flat_map(|id| id.parse()).collect()
    };
    let ids = listed.iter().flat_map(|(case, ..)| ids_of(case)).collect();
    let found = intake::look_up(cluster, runtime, ids, Some(key.clone())).await.complete()?;
    let mut values = Vec::new();
    for (case, until, fields) in listed {
        let ids = ids_of(case);
        let own = found.iter().find(|decision| ids.contains(&DecisionId(decision.id)));
        let Some(value) = own.and_then(|decision| decision.list_entry.clone()) else {
            let detail = format!("the unit is not listed in {name}, because its records are gone");
            return Err(ClusterError::new(Code::DecisionNotFound, detail, false));
        };
        if fields.is_empty() {
            values.push((value, case, until, None));
            continue;
        }
        let question = |id| Question::ListEntries(id, fields.to_vec(), key.clone());
        let entries: Vec<Vec<String>> = ask_about(cluster, runtime, ids, question).await?;
        // Units can share these values, so each entry names its own.
        let unit = case.unit_hash.as_deref().map(|unit| (case.flow.as_str(), unit));
        values.extend(entries.into_iter().flatten().map(|value| (value, case, until, unit)));
    }
    let rows = catalogue.rows_of(name);
    let own = list.entries.with_values(&values.iter().map(|it| it.0.as_str()).collect());
    let own = own.into_iter().map(|(_, entry)| entry).filter(|entry| !rows.hides(&entry.value));
    let added = values.iter().flat_map(|(value, ..)| rows.with_value(value));
    let present: Vec<ListEntry> =
        own.chain(added.filter(|row| !row.hides).map(|row| row.to_entry())).collect();
    let mut patch = ListPatch::default();
    let mut causes = Vec::new();
    for (value, case, until, unit) in values {
        let lasts = |entry: &ListEntry| {
            entry.value == value
                && (unit.is_none() || entry.listed_unit() == unit)
                && entry.expires.is_none_or(|it| it >= *until)
        };
        if !present.iter().chain(&patch.add).any(lasts) {
            let comment = case.reviews.last().map(|review| {
                ListEntry::comment_of_case(case.id, &review.lease.reviewer, &review.reason)
            });
            let expires = Some(*until);
            let mut entry = ListEntry { value, expires, comment, qualifiers: Default::default() };
            if let Some((flow, unit_hash)) = unit {
                entry.set_listed_unit(flow, unit_hash);
            }
            patch.add.push(entry);
            causes.push(case.id.to_string());
        }
    }
    causes.dedup();
    if causes.is_empty() {
        return Ok(());
    }
    let change = Change::patch(name, serde_json::to_vec(&patch).unwrap_or_default());
    let why = format!("resolved cases {}", causes.join(", "));
    change_list(cluster, runtime, change, revision, why).await.map(drop)
}

/// Proposes the change of a list at a revision for its reviewers. Returns the catalogue's new revision.
pub(super) async fn change_list(
    cluster: &People,
    runtime: &Handle,
    change: Change,
    revision: u64,
    why: String,
) -> Result<u64, ClusterError> {
    let hash = ContentHash::of(change.body.as_deref().unwrap_or_default());
    let request_id = format!("cases-{revision}-{hash}");
    let change_set = ChangeSet::new(request_id, why, vec![change]);
    let proposal = Proposal { change_set, author: Author::named(AUTHOR) };
    let (Proposal { change_set, author }, _) = runtime.changes().prepare_proposal(proposal).await?;
    Ok(cluster.propose(change_set, author).await?.revision)
}
