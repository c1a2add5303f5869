//! The way from journals into cases, and the leader's upkeep of the book.
//!
//! The leader reads each journal from a cursor, and commits the cursor together with the cases. So a
//! decision costs nothing for its case, and no failure loses or repeats one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_actors::reviews::{Reviewable, Selected, Selection};
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::{Source, sources};
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{OlderForm, Senders, Topic};
use verdict_config::definition::{FlowDefinition, QueueDefinition};
use verdict_config::time::HOUR_MS;
use verdict_config::{Code, ObjectId, ObjectKind, TimestampMs};
use verdict_consensus::guards::PEOPLE_SINCE;
use verdict_consensus::{CHECKPOINTS_BYTES_MAX, Catalogue};
use verdict_experiments::event::UnitId;
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::{compute, queue_of};
use crate::People;
use crate::case_book::{Book, Index, Intake};
use crate::handle::{Agent, Incoming, Leader};

/// The bytes from which no case opens. The rest is for the reviews of the open ones.
const OPEN_BYTES_MAX: usize = CHECKPOINTS_BYTES_MAX / 2;
/// The bytes from which the oldest resolved cases are dropped.
const KEPT_BYTES_MAX: usize = OPEN_BYTES_MAX / 4 * 3;
/// The most cases that one write drops or erases.
const REMOVED_MAX: usize = 2_000;
/// The time after which a cursor is committed without a new case.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const ALERT_INTERVAL: Duration = Duration::from_secs(5);

/// The leader's question to a journal. Its response has no input, so it needs no person's proof.
#[derive(Serialize, Deserialize)]
pub(crate) struct SelectRequest(Selection);

impl OlderForm for SelectRequest {}

impl Topic for SelectRequest {
    type Feature = People;
    const NAME: &'static str = "cases";
    const VERSION: u16 = 1;
    const SINCE: u16 = PEOPLE_SINCE;
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Selected;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Selected, ClusterError> {
        if !incoming.cluster.may_read() {
            return Err(ClusterError::new(Code::PeerUnreachable, "The node is starting.", true));
        }
        Ok(incoming.runtime.records().select(self.0).await?)
    }
}

/// Decisions that were looked up, with the members that may have further ones.
pub(super) struct Found {
    pub decisions: Vec<Reviewable>,
    pub silent: Vec<u64>,
}

impl Found {
    pub fn complete(self) -> Result<Vec<Reviewable>, ClusterError> {
        let Some(node) = self.silent.first() else { return Ok(self.decisions) };
        let detail = format!("Node {node} may have some of the decisions, and does not respond.");
        Err(ClusterError::new(Code::PeerUnreachable, detail, true))
    }
}

/// Looks up decisions in the journals of their nodes.
pub(super) async fn look_up(
    cluster: &People,
    runtime: &Handle,
    ids: BTreeSet<DecisionId>,
    list_key: Option<String>,
) -> Found {
    let sources = sources(Some(cluster), runtime).await;
    let ask = |source: &Source| {
        let own = ids.iter().filter(|id| id.node() == source.journal.node());
        let (ids, list_key): (Vec<u128>, _) = (own.map(|id| id.0).collect(), list_key.clone());
        let (member, part) = (source.member, Part::Other(*source));
        (!ids.is_empty()).then_some(async move {
            let request = SelectRequest(Selection::Named { ids, list_key });
            cluster.ask_part(runtime, part, request).await.map_err(|_| member)
        })
    };
    let asking: Vec<_> = sources.found.iter().filter_map(ask).collect();
    let mut found = Found { decisions: Vec::new(), silent: Vec::new() };
    for response in join_all(asking).await {
        match response {
            Ok(page) => found.decisions.extend(page.found),
            Err(member) => found.silent.push(member),
        }
    }
    let known: BTreeSet<u128> = found.decisions.iter().map(|decision| decision.id).collect();
    let lacking = ids.iter().filter(|id| !known.contains(&id.0));
    let nodes: BTreeSet<u16> = lacking.map(|id| id.node()).collect();
    found.silent.extend(nodes.into_iter().filter_map(|it| cluster.silent_keeper(&sources, it)));
    found
}

pub(super) fn check_room(book: &Book) -> Result<(), ClusterError> {
    let detail = "There is no room for more cases: resolve some, and check that webhooks arrive.";
    let full = || ClusterError::new(Code::LimitExceeded, detail, false);
    (book.bytes < OPEN_BYTES_MAX).then_some(()).ok_or_else(full)
}

/// Returns the flows that name a queue, each with its revision and its queue.
fn queued_flows(catalogue: &Catalogue) -> BTreeMap<String, (u64, QueueDefinition)> {
    let read = |id: &ObjectId| {
        let object = catalogue.get(id).filter(|_| id.kind == ObjectKind::Flow)?;
        let queue = queue_of(catalogue, &object.parse::<FlowDefinition>().ok()?.review?.queue);
        Some((id.name.to_string(), (object.revision, queue)))
    };
    let queues = catalogue.of_kind(ObjectKind::Queue);
    queues.flat_map(|queue| catalogue.referrers_of(&queue.id)).filter_map(read).collect()
}

/// The duty that opens cases, drops erased and old ones, and raises the alerts of queues.
pub(crate) struct KeepCases {
    runtime: Handle,
    term: Option<Term>,
}

/// What the duty knows in one term.
struct Term {
    number: u64,
    /// The cursors, which may be ahead of the committed ones where no case lies between.
    intake: BTreeMap<String, Intake>,
    saved: Instant,
    alerted: Option<Instant>,
    /// The number of erasures that the book has followed.
    erasures: Option<u64>,
}

impl LeaderDuty for KeepCases {
    type Feature = People;
    const NAME: &'static str = "cases";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), term: None }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, flows) = (&leader.cluster, queued_flows(&leader.catalogue));
        if flows.is_empty() && cluster.log().checkpoints().cases().0.is_empty() {
            return Ok(Next::Change);
        }
        let book = cluster.book().await?;
        // After an error the cursors must return to the committed ones.
        let mut term =
            self.term.take().filter(|it| it.number == leader.term).unwrap_or_else(|| {
                let (intake, saved) = (book.intake(), Instant::now());
                Term { number: leader.term, intake, saved, alerted: None, erasures: None }
            });
        let has_more =
            check_room(&book).is_ok() && term.open_cases(cluster, &self.runtime, &flows).await?;
        term.erase(cluster, &self.runtime).await?;
        if book.bytes > KEPT_BYTES_MAX {
            cluster.change_book(drop_oldest).await?;
        }
        if term.alerted.is_none_or(|at| at.elapsed() >= ALERT_INTERVAL) {
            cluster.set_alerts("cases", find_alerts(&book)).await?;
            term.alerted = Some(Instant::now());
        }
        self.term = Some(term);
        Ok(if has_more { Next::After(Duration::ZERO) } else { Next::Period })
    }
}

impl Term {
    /// Reads a page of each flow in each journal. Returns whether one has more.
    async fn open_cases(
        &mut self,
        cluster: &People,
        runtime: &Handle,
        flows: &BTreeMap<String, (u64, QueueDefinition)>,
    ) -> Result<bool, ClusterError> {
        let mut is_due =
            !self.intake.keys().eq(flows.keys()) || self.saved.elapsed() > SAVE_INTERVAL;
        self.intake.retain(|flow, _| flows.contains_key(flow));
        // The hour allows for clocks. The revision says exactly which decisions count.
        let since_ms = clock::now().0 - HOUR_MS;
        for (flow, &(revision, _)) in flows {
            let new = || Intake { revision, since_ms, places: BTreeMap::new() };
            self.intake.entry(flow.clone()).or_insert_with(new);
        }
        let mut has_more = false;
        let journals =
            if flows.is_empty() { Vec::new() } else { sources(Some(cluster), runtime).await.found };
        for (flow, (_, queue)) in flows {
            let Some(intake) = self.intake.get_mut(flow) else { continue };
            let ask = |source: &Source| {
                let request = SelectRequest(Selection::Following {
                    flow: flow.clone(),
                    outcomes: queue.outcomes.clone(),
                    revision: intake.revision,
                    since_ms: intake.since_ms,
                    from: intake.places.get(&source.journal.0).copied(),
                });
                cluster.ask_part(runtime, Part::Other(*source), request)
            };
            let (asking, mut found): (Vec<_>, _) = (journals.iter().map(ask).collect(), Vec::new());
            for (source, page) in journals.iter().zip(join_all(asking).await) {
                // A copy that still gets its older records would move the cursor past them.
                let Some(page) = page.ok().filter(|_| source.is_complete) else { continue };
                intake.places.insert(source.journal.0, page.next);
                has_more |= page.more;
                found.extend(page.found);
            }
            found.sort_by_key(|decision| decision.id);
            if std::mem::take(&mut is_due) || !found.is_empty() {
                let opening = cluster.change_book(|book| {
                    book.set_intake(&self.intake);
                    Ok(book.open(queue, found, (None, clock::now())))
                });
                opening.await?;
                self.saved = Instant::now();
            }
        }
        if is_due {
            let saving = cluster.change_book(|book| {
                book.set_intake(&self.intake);
                Ok(())
            });
            saving.await?;
        }
        Ok(has_more)
    }

    /// Removes the cases of erased units, after each erasure and at the start of a term.
    async fn erase(&mut self, cluster: &People, runtime: &Handle) -> Result<(), ClusterError> {
        let erasures = Some(cluster.records.erasures_performed());
        if self.erasures == erasures {
            return Ok(());
        }
        let (book, journal) = (cluster.book().await?, runtime.journals().current());
        let finding = compute(move || {
            let erased = book.all(Index::Unit).filter_map(|(_, hash, first_ms, id)| {
                let unit = UnitId(hex::decode(&**hash).ok()?.try_into().ok()?);
                journal.is_erased(unit, TimestampMs(*first_ms)).then_some((*id, unit))
            });
            erased.take(REMOVED_MAX).collect::<Vec<_>>()
        });
        let (erased, journal) = (finding.await?, runtime.journals().current());
        self.erasures = erasures.filter(|_| erased.len() < REMOVED_MAX);
        let erasing = cluster.change_book(|book| {
            erased
                .into_iter()
                .for_each(|(id, unit)| book.erase(id, |at| journal.is_erased(unit, at)));
            Ok(())
        });
        erasing.await
    }
}

/// Drops the oldest resolved cases that have reached their outcomes, lists and webhooks.
fn drop_oldest(book: &mut Book) -> Result<(), ClusterError> {
    let cursors = book.head.delivered.values().chain([&book.head.recorded, &book.head.listed]);
    let done = cursors.min().copied().unwrap_or_default().cast_signed();
    let oldest = book.ascending((Index::Stream, ""), 0).take(REMOVED_MAX);
    let oldest: Vec<_> = oldest.filter(|it| it.0 <= done).map(|it| (it.0, it.1)).collect();
    for (sequence, id) in oldest {
        book.remove(id);
        book.head.dropped = sequence.cast_unsigned();
    }
    Ok(())
}

fn find_alerts(book: &Book) -> Vec<Alert> {
    let (now, mut alerts) = (clock::now(), Vec::new());
    if let Err(full) = check_room(book) {
        alerts.push(Alert::new("cases_full", "cases", AlertSeverity::Critical, full.detail));
    }
    let is_overdue =
        |lane| book.ascending((Index::Due, lane), i64::MIN).next().is_some_and(|it| it.0 <= now.0);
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
                "resolutions_waiting",
                subject,
                AlertSeverity::Warning,
                "resolutions have waited for over five minutes",
            ));
        }
    }
    alerts
}
