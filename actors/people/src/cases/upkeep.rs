//! The leader's upkeep of the book: erased, expired and old cases, and the alerts.
//!
//! It is a duty of its own, so that a journal which does not respond delays none of these.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_actors::limits::Limit;
use verdict_actors::reviews::Reviewable;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, Journal};
use verdict_supervision::clock;
use verdict_time::CalendarInstant;

use super::intake::{STORED_BYTES_MAX, check_room, check_share, look_up};
use super::{compute, events};
use crate::People;
use crate::case_book::aside::Aside;
use crate::case_book::shares::{QueuePart, Share};
use crate::case_book::{Book, Index};
use crate::handle::{Agent, Leader};

/// The time that a target with `events` has for a resolved case, although its queue needs the room.
const SPARED_MS: i64 = HOUR_MS / 12;
/// The most cases that one write drops or erases.
const REMOVED_MAX: usize = 2_000;
/// The most cases whose records one run looks up.
const EXPIRING_MAX: usize = 500;
/// The least time between two searches for expired cases, and the timeout of their lookup.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a search in multiples of its time, because it reads every open case.
const EXPIRY_PAUSE_FACTOR: u32 = 100;
/// The time after its newest decision at which a case of an implicit queue closes.
const LAPSE_MS: i64 = 30 * DAY_MS;
const ALERT_INTERVAL: Duration = Duration::from_secs(5);
const WAITING_ALERT: &str = "resolutions_waiting";
/// The time that the leader gets for resolutions that are late, as all are after a sleep or a stop.
const CATCH_UP_TIME: Duration = Duration::from_secs(60);
const ALERT_SCOPE: &str = "cases";
/// The most cases that the text of an alert names.
const NAMED_MAX: usize = 10;

/// The duty that removes erased, expired and old cases, and raises the alerts of queues.
pub(crate) struct TidyCases {
    runtime: Handle,
    /// The term, the number of erasures and the number of journals that the book has followed.
    erased: Option<(u64, u64, usize)>,
    alert_at: CalendarInstant,
    expire_at: CalendarInstant,
    /// The old cases that still had a record in this pass, as under a hold.
    kept: usize,
    late: LateReceivers,
}

impl LeaderDuty for TidyCases {
    type Feature = People;
    const NAME: &'static str = "case_upkeep";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        let runtime = agent.runtime.clone();
        let now = CalendarInstant::now();
        Self {
            runtime,
            erased: None,
            alert_at: now,
            expire_at: now,
            kept: 0,
            late: LateReceivers::default(),
        }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let cluster = &leader.cluster;
        let book = cluster.book().await?;
        let stored = Share { used: book.bytes, max: STORED_BYTES_MAX };
        let fullest =
            book.shares().into_values().chain([stored]).max_by_key(|share| share.percent());
        let Share { used, max } = fullest.unwrap_or(stored);
        self.runtime.health().growth().record(Limit::CASE_BYTES, used as u64, max as u64);

        if !cluster.has_cases() && cluster.firing_alerts(ALERT_SCOPE).is_empty() {
            return Ok(Next::Change);
        }
        self.erase(leader).await?;
        if book.resolved_excess().is_some() {
            cluster.change_book(drop_oldest).await?;
        }
        if self.alert_at <= CalendarInstant::now() {
            set_alerts(cluster, &mut self.late).await?;
            self.alert_at = CalendarInstant::now() + ALERT_INTERVAL;
        }
        if self.expire_at <= CalendarInstant::now() {
            close_lapsed(leader).await?;
            self.expire(cluster).await?;
        }
        Ok(Next::Period)
    }
}

/// Returns whether an erasure covers a unit at a time. After a restore, only the inherited journals
/// have the erasures.
pub(crate) fn is_erased(journals: &[Journal], unit_hash: &str, at: TimestampMs) -> bool {
    let unit = hex::decode(unit_hash).ok().and_then(|bytes| bytes.try_into().ok()).map(UnitId);
    unit.is_some_and(|unit| journals.iter().any(|journal| journal.is_erased(unit, at)))
}

/// Removes the decisions of erased units, which a node that has yet to erase them may have sent.
pub(super) fn drop_erased(runtime: &Handle, decisions: &mut Vec<Reviewable>) {
    let journals = runtime.journals().owned();
    decisions.retain(|decision| {
        let at = DecisionId(decision.id).at();
        !decision.unit_hash.as_ref().is_some_and(|unit| is_erased(&journals, unit, at))
    });
}

/// Removes some terminations of erased units. Returns their number.
async fn erase_terminations(cluster: &People, journals: &[Journal]) -> Result<usize, ClusterError> {
    let erasing = cluster.change_book(|book| {
        let is_gone = |(unit, flow): &(&str, &str)| {
            is_erased(journals, unit, TimestampMs(0))
                && book
                    .termination(unit, flow)
                    .is_some_and(|last| is_erased(journals, unit, last.at))
        };
        let gone = book.terminated_units().filter(is_gone).take(REMOVED_MAX);
        let gone: Vec<_> = gone.map(|(unit, flow)| (unit.to_owned(), flow.to_owned())).collect();

        for (unit, flow) in &gone {
            book.erase_termination(unit, flow);
        }
        Ok(gone.len())
    });
    erasing.await
}

/// Closes old cases of implicit queues. In a queue that is nearly full, the oldest ones close early,
/// because nobody may be there to close them.
async fn close_lapsed(leader: &Leader) -> Result<(), ClusterError> {
    let book = leader.cluster.book().await?;
    let now = clock::now();

    let mut lanes = Vec::new();
    for (queue, flow, lane) in book.lanes(Index::Due) {
        if queue == flow && leader.catalogue.find(ObjectKind::Queue, queue).is_none() {
            let is_nearly_full = book.share(QueuePart::Ordinary, queue).is_nearly_full();
            let age_ms = if is_nearly_full { HOUR_MS } else { LAPSE_MS };
            lanes.push((lane.to_owned(), TimestampMs(now.0 - age_ms)));
        }
    }
    if lanes.is_empty() {
        return Ok(());
    }

    let finding = compute(move || {
        let lapsed = lanes
            .iter()
            .flat_map(|(lane, before)| book.lapsed(lane, *before).map(move |id| (id, *before)));
        lapsed.take(REMOVED_MAX).collect::<Vec<_>>()
    });
    let lapsed = finding.await?;
    if lapsed.is_empty() {
        return Ok(());
    }

    tracing::warn!(cases = lapsed.len(), "cases close without a review");
    let closing = leader.cluster.change_book(|book| {
        for (id, before) in lapsed {
            book.close_lapsed(id, before, now);
        }
        Ok(())
    });
    closing.await
}

/// An unresolved case or a skipped decision, whose records may have expired.
struct Expiring {
    case: Option<u64>,
    decisions: Vec<DecisionId>,
}

impl TidyCases {
    /// Removes the cases of erased units, after each erasure and at the start of a term.
    async fn erase(&mut self, leader: &Leader) -> Result<(), ClusterError> {
        let cluster = &leader.cluster;
        let erasures = cluster.records.erasures_performed();
        let journals = self.runtime.journals().owned();
        let state = Some((leader.term, erasures, journals.len()));
        if self.erased == state {
            return Ok(());
        }
        // A change that began before the erasure may still add a case of the unit.
        drop(cluster.cases.writing.lock().await);
        let (book, read) = (cluster.book().await?, journals.clone());
        let finding = compute(move || {
            let units = book.all(Index::Unit);
            let erased = units.filter(|key| is_erased(&read, &key.1, TimestampMs(key.2)));
            let noted = book.noted_units();
            let noted = noted
                .filter(|it| book.erased_notes(*it, |at| is_erased(&read, it.0, at)).is_some());
            let noted =
                noted.take(REMOVED_MAX).map(|(unit, flow)| (unit.to_owned(), flow.to_owned()));
            (erased.take(REMOVED_MAX).cloned().collect::<Vec<_>>(), noted.collect::<Vec<_>>())
        });
        let (erased, noted) = finding.await?;
        let erasing = cluster.change_book(|book| {
            for (unit, flow) in &noted {
                if let Some(notes) =
                    book.erased_notes((unit, flow), |at| is_erased(&journals, unit, at))
                {
                    book.set_notes(unit, flow, &notes);
                }
            }
            for (_, unit, _, id) in &erased {
                book.erase(*id, |at| is_erased(&journals, unit, at));
            }
            Ok(())
        });
        erasing.await?;
        let terminations = erase_terminations(cluster, &journals).await?;
        self.erased =
            state.filter(|_| erased.len().max(noted.len()).max(terminations) < REMOVED_MAX);
        Ok(())
    }

    /// Removes the unresolved cases and skipped decisions whose records retention has dropped.
    async fn expire(&mut self, cluster: &People) -> Result<(), ClusterError> {
        let (book, journal) = (cluster.book().await?, self.runtime.journals().current());
        let (reported, kept) = (cluster.cases.expired_before.lock().clone(), self.kept);
        let finding = compute(move || {
            let started = Instant::now();
            (find_expiring(&book, &journal, &reported, kept), started.elapsed())
        });
        let (mut expiring, spent) = finding.await?;
        let is_last = expiring.len() < EXPIRING_MAX;
        self.expire_at = CalendarInstant::now() + EXPIRY_INTERVAL.max(spent * EXPIRY_PAUSE_FACTOR);
        self.kept = 0;
        if expiring.is_empty() {
            return Ok(());
        }
        let ids = expiring.iter().flat_map(|it| &it.decisions).copied().collect();
        let looking = look_up(cluster, &self.runtime, ids, None);
        let Ok(found) = tokio::time::timeout(EXPIRY_INTERVAL, looking).await else { return Ok(()) };
        let present: BTreeSet<u128> = found.complete()?.iter().map(|it| it.id).collect();
        let count = expiring.len();
        expiring.retain(|it| it.decisions.iter().all(|id| !present.contains(&id.0)));
        let removed = cluster.change_book(|book| Ok(remove_expired(book, &expiring))).await?;
        if removed > 0 {
            metrics::counter!("verdict_cases_expired_total").increment(removed);
            tracing::warn!(
                removed,
                "cases end without a resolution, because their records expired"
            );
        }
        if !is_last {
            self.kept = kept + count - expiring.len();
            self.expire_at = CalendarInstant::now();
        }
        Ok(())
    }
}

/// Returns what is old enough to have lost its records. A newer case without records stays, because
/// a recovery may bring them back.
fn find_expiring(
    book: &Book,
    journal: &Journal,
    reported: &BTreeMap<String, i64>,
    kept: usize,
) -> Vec<Expiring> {
    let mut bounds: BTreeMap<String, i64> = BTreeMap::new();
    let cases = book.all(Index::Due).filter_map(|key| book.case(key.3)).map(|case| {
        let decisions = case.decisions.iter().flat_map(|id| id.parse()).collect();
        (case.flow, Expiring { case: Some(case.id), decisions })
    });
    let skipped =
        book.skipped().map(|it| (it.flow, Expiring { case: None, decisions: vec![it.id] }));
    let old = cases.chain(skipped).filter_map(|(flow, expiring)| {
        let bound = *bounds.entry(flow).or_insert_with_key(|flow| {
            journal.expired_before(flow).max(reported.get(flow).copied().unwrap_or(i64::MIN))
        });
        expiring.decisions.iter().all(|id| id.at().0 < bound).then_some(expiring)
    });
    old.skip(kept).take(EXPIRING_MAX).collect()
}

/// Returns the number of removed cases. One that is resolved or has grown meanwhile stays.
fn remove_expired(book: &mut Book, expired: &[Expiring]) -> u64 {
    let mut removed = 0;
    for Expiring { case, decisions } in expired {
        decisions.iter().for_each(|id| book.clear_aside(Aside::Decisions, &id.to_string()));
        let Some(case) = case.and_then(|id| book.case(id)) else { continue };
        if case.sequence.is_none() && case.decisions.len() == decisions.len() {
            book.remove(case.id);
            removed += 1;
        }
    }
    removed
}

/// The receivers whose resolutions are late, each with the time at which this leader first saw that.
#[derive(Default)]
struct LateReceivers(BTreeMap<String, Instant>);

impl LateReceivers {
    /// Removes the new alerts about receivers that may still catch up.
    fn hold_back(&mut self, alerts: &mut Vec<Alert>, firing: &[Alert], now: Instant) {
        let earlier = std::mem::take(&mut self.0);

        alerts.retain(|alert| {
            if alert.name != WAITING_ALERT || firing.contains(alert) {
                return true;
            }
            let seen_at = earlier.get(&alert.subject).copied().unwrap_or(now);
            self.0.insert(alert.subject.clone(), seen_at);
            now.duration_since(seen_at) >= CATCH_UP_TIME
        });
    }
}

async fn set_alerts(cluster: &People, late: &mut LateReceivers) -> Result<(), ClusterError> {
    let book = cluster.book().await?;
    let mut alerts = compute(move || find_alerts(&book)).await?;
    // An alert keeps its first text. So one whose numbers have changed ends, and then fires again.
    let firing = cluster.firing_alerts(ALERT_SCOPE);
    alerts
        .retain(|alert| firing.iter().all(|it| !it.is_same(alert) || it.summary == alert.summary));
    late.hold_back(&mut alerts, &firing, Instant::now());
    cluster.set_alerts(ALERT_SCOPE, alerts).await
}

fn aside_alerts(book: &Book) -> Vec<Alert> {
    let (mut alerts, mut counts) = (Vec::new(), BTreeMap::<String, u64>::new());
    let intake = book.intake();
    for skipped in book.skipped() {
        let recount = intake.get(&skipped.flow).and_then(|it| it.recount.as_ref());
        if recount.is_none_or(|recount| recount.is_current) {
            *counts.entry(skipped.queue).or_default() += 1;
        }
    }
    for (queue, count) in counts {
        let summary = format!(
            "{count} decision(s) have no case, because an older program skipped them or their \
             records were corrupted: run `verdict cases open {queue} --skipped`"
        );
        let subject = format!("queue/{queue}");
        alerts.push(Alert::new("cases_skipped", subject, AlertSeverity::Warning, summary));
    }
    for kind in [Aside::Outcomes, Aside::Lists] {
        let refused = book.aside(kind).take(NAMED_MAX);
        let named: Vec<String> = refused.map(|(id, code)| format!("case {id} ({code})")).collect();
        if named.is_empty() {
            continue;
        }
        let summary = format!(
            "resolutions are set aside, because their {} refuse them: {}. The leader's log has the \
             cause, such as a test that the entry would fail. Mend it, and the leader tries again",
            kind.name(),
            named.join(", ")
        );
        alerts.push(Alert::new(
            "resolutions_refused",
            kind.name(),
            AlertSeverity::Warning,
            summary,
        ));
    }
    alerts
}

/// Drops the oldest resolved cases that have reached their outcomes, lists and webhooks.
fn drop_oldest(book: &mut Book) -> Result<(), ClusterError> {
    let Some(excess) = book.resolved_excess() else { return Ok(()) };
    let needs_room = book.share(QueuePart::Ordinary, excess.queue).is_nearly_full();
    let mut oldest = book.oldest_of(&excess, REMOVED_MAX);

    let cursors = book.head.delivered.values().chain([&book.head.recorded, &book.head.listed]);
    let done = cursors.min().copied().unwrap_or_default().cast_signed();
    oldest.retain(|(sequence, _)| *sequence <= done);

    // A reopening needs its resolved case until the label and the list entries are taken back.
    let waiting = book.stream_after(book.head.recorded.min(book.head.listed));
    let needed: BTreeSet<u64> = waiting.filter_map(|item| Some(item.case.reopens?.case)).collect();
    let first_needed = oldest.iter().position(|(_, id)| needed.contains(id));
    oldest.truncate(first_needed.unwrap_or(REMOVED_MAX));

    let now = clock::now();
    let forced_before_ms = if needs_room { now.0 - SPARED_MS } else { 0 };
    book.drop_resolved(&oldest, forced_before_ms, now);
    Ok(())
}

fn find_full(book: &Book) -> Vec<Alert> {
    let alert = |subject: String, full: ClusterError| {
        Alert::new("cases_full", subject, AlertSeverity::Critical, full.detail)
    };
    if let Err(full) = check_room(book) {
        return vec![alert("cases".to_owned(), full)];
    }

    let mut alerts = Vec::new();
    for queue in book.shares().into_keys() {
        let mut parts = [QueuePart::Hits, QueuePart::Ordinary].into_iter();
        let full = parts.find_map(|part| check_share(book, part, queue).err());
        alerts.extend(full.map(|full| alert(format!("queue/{queue}"), full)));
    }
    alerts
}

fn find_alerts(book: &Book) -> Vec<Alert> {
    let (now, mut alerts) = (clock::now(), aside_alerts(book));
    alerts.extend(events::find_alerts(book, now));
    alerts.extend(find_full(book));
    // Nobody waits for an audit.
    let is_overdue = |lane| {
        let by_due_time = book.ascending((Index::Due, lane), i64::MIN);
        let mut overdue = by_due_time.take_while(|(due_ms, ..)| *due_ms <= now.0);
        overdue.any(|(_, id, _)| book.case(id).is_some_and(|case| !case.audit))
    };
    let overdue: BTreeSet<&str> =
        book.lanes(Index::Due).into_iter().filter(|it| is_overdue(it.2)).map(|it| it.0).collect();
    alerts.extend(overdue.iter().map(|it| {
        Alert::new(
            "cases_overdue",
            format!("queue/{it}"),
            AlertSeverity::Warning,
            "cases are overdue",
        )
    }));
    let webhooks =
        book.head.delivered.iter().map(|(name, done)| (format!("webhook/{name}"), *done));
    let own = [("outcomes".to_owned(), book.head.recorded), ("lists".to_owned(), book.head.listed)];
    for (subject, done) in webhooks.chain(own) {
        let next = book.ascending((Index::Stream, ""), done.cast_signed() + 1).next();
        if next.is_some_and(|(at_ms, ..)| now.0 - at_ms > HOUR_MS / 12) {
            alerts.push(Alert::new(
                WAITING_ALERT,
                subject,
                AlertSeverity::Warning,
                "resolutions have waited for over five minutes",
            ));
        }
    }
    alerts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_resolutions_raise_an_alert_only_if_the_leader_does_not_catch_up() {
        let waiting = [Alert::new(WAITING_ALERT, "lists", AlertSeverity::Warning, "")];
        let start = Instant::now();
        let mut late = LateReceivers::default();
        let mut fires = |found: &[Alert], firing: &[Alert], periods: u32| {
            let mut alerts = found.to_vec();
            late.hold_back(&mut alerts, firing, start + CATCH_UP_TIME * periods);
            !alerts.is_empty()
        };

        assert!(fires(&waiting, &waiting, 0), "a new leader keeps the alert");
        assert!(!fires(&waiting, &[], 1));
        assert!(!fires(&[], &[], 2));
        assert!(!fires(&waiting, &[], 3));
        assert!(fires(&waiting, &[], 4));
    }
}
