//! The way from journals into cases.
//!
//! The leader reads each journal from a cursor, and commits the cursor together with the cases. So a
//! decision costs nothing for its case, and no failure loses or repeats one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_actors::reviews::{RequestMark, Reviewable, Wanted, WantedPage};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::{Source, sources};
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::definition::{FlowDefinition, QueueDefinition};
use verdict_config::time::HOUR_MS;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{CHECKPOINTS_BYTES_MAX, Catalogue, Log, Object};
use verdict_journal::{Cursor, DecisionId, Place, Progress};
use verdict_records::followers::{CASES, Cursors, Readable};
use verdict_supervision::clock;

use super::queue_of;
use super::upkeep::drop_erased;
use crate::People;
use crate::case_book::shares::QueuePart;
use crate::case_book::{Book, Intake};
use crate::handle::{Agent, Incoming, Leader};

/// The stored bytes from which no case opens in any queue. The rest is for reviews.
pub(super) const STORED_BYTES_MAX: usize = CHECKPOINTS_BYTES_MAX / 8 * 7;
/// The time after which a cursor is committed without a new case.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// The time without a new record after which the duty sleeps, if no flow names a queue. It then
/// reads the journals only as often as an idle duty runs.
const AWAKE_TIME: Duration = Duration::from_secs(15);
/// The pause between two readings until then.
const IMPLICIT_PAUSE: Duration = Duration::from_secs(1);
/// The most pages of a journal that an erasure reads ahead of the intake.
const AHEAD_PAGES_MAX: usize = 100;

/// The leader's question for decisions by their ids. The response has no input, so it needs no
/// person's proof.
#[derive(Serialize, Deserialize)]
pub(crate) struct LookUpRequest {
    ids: Vec<u128>,
    list_key: Option<String>,
}

impl Topic for LookUpRequest {
    type Feature = People;
    const NAME: &'static str = "case_decisions";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Vec<Reviewable>;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        Ok(incoming.runtime.records().read_reviewable(self.ids, self.list_key).await?)
    }
}

/// The question for the wanted decisions after a cursor.
#[derive(Serialize, Deserialize)]
pub(crate) struct FollowRequest(Wanted, Option<Cursor>);

impl Topic for FollowRequest {
    type Feature = People;
    const NAME: &'static str = "cases";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = (WantedPage, Progress);

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        Ok(incoming.runtime.records().follow_wanted(self.0, self.1).await?)
    }
}

/// The question for those wanted decisions after a cursor that have a sanctions hit of one unit, by its
/// hash. Any member may ask, because any member takes erasures.
#[derive(Serialize, Deserialize)]
pub(crate) struct HitRequest(FollowRequest, String);

impl Topic for HitRequest {
    type Feature = People;
    const NAME: &'static str = "case_hits";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = (Vec<Reviewable>, Progress);

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Self(request, unit_hash) = self;
        let (mut page, progress) = request.handle(incoming).await?;
        page.found.retain(|decision| {
            decision.unit_hash.as_ref() == Some(&unit_hash)
                && (decision.has_sanctions_hit || decision.is_new_hit)
        });
        Ok((page.found, progress))
    }
}

pub(super) fn check_started(cluster: &People) -> Result<(), ClusterError> {
    let starting = || ClusterError::new(Code::PeerUnreachable, "The node is starting.", true);
    cluster.may_read().then_some(()).ok_or_else(starting)
}

/// Decisions that were looked up, with the members that may have further ones.
pub(super) struct Found<T = Reviewable> {
    pub decisions: Vec<T>,
    pub silent: Vec<u64>,
}

impl<T> Found<T> {
    pub fn complete(self) -> Result<Vec<T>, ClusterError> {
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
    let ask = |source: Source, ids: Vec<u128>| {
        let request = LookUpRequest { ids, list_key: list_key.clone() };
        cluster.ask_part(runtime, Part::Other(source), request)
    };
    look_up_by(cluster, runtime, ids, ask, |decision: &Reviewable| decision.id).await
}

/// Asks each journal with `ask` for those of some decisions that it may have.
pub(super) async fn look_up_by<T, F>(
    cluster: &People,
    runtime: &Handle,
    ids: BTreeSet<DecisionId>,
    ask: impl Fn(Source, Vec<u128>) -> F,
    id_of: fn(&T) -> u128,
) -> Found<T>
where
    F: Future<Output = Result<Vec<T>, ClusterError>>,
{
    let sources = sources(Some(cluster), runtime).await;
    let (mut members, mut asking) = (Vec::new(), Vec::new());
    for source in &sources.found {
        let own = ids.iter().filter(|id| id.node() == source.journal.node());
        let own: Vec<u128> = own.map(|id| id.0).collect();
        if !own.is_empty() {
            members.push(source.member);
            asking.push(ask(*source, own));
        }
    }
    let responses = join_all(asking).await;
    let mut found = Found { decisions: Vec::new(), silent: Vec::new() };
    for (member, response) in members.into_iter().zip(responses) {
        match response {
            Ok(decisions) => found.decisions.extend(decisions),
            Err(_) => found.silent.push(member),
        }
    }
    let known: BTreeSet<u128> = found.decisions.iter().map(id_of).collect();
    let lacking = ids.iter().filter(|id| !known.contains(&id.0));
    let nodes: BTreeSet<u16> = lacking.map(|id| id.node()).collect();
    found.silent.extend(nodes.into_iter().filter_map(|it| cluster.silent_keeper(&sources, it)));
    found
}

/// Checks that the log has room for further cases, and for notes on units.
pub(super) fn check_room(book: &Book) -> Result<(), ClusterError> {
    let detail = "There is no room for more cases in any queue (limit case_bytes): check that webhooks \
                  arrive, and close cases with `verdict cases close`.";
    let full = || ClusterError::new(Code::LimitExceeded, detail, false);
    (book.bytes < STORED_BYTES_MAX).then_some(()).ok_or_else(full)
}

/// Checks that a further case may open in a part of a queue.
pub(super) fn check_share(book: &Book, part: QueuePart, queue: &str) -> Result<(), ClusterError> {
    if !book.share(part, queue).is_full() {
        return check_room(book);
    }

    let detail = match part {
        QueuePart::Hits => format!(
            "The queue {queue} has used its share for sanctions hits (limit case_bytes), so none of \
             its cases opens: resolve some, or give the nodes more memory."
        ),
        _ => format!(
            "The queue {queue} has used its share (limit case_bytes), so only its sanctions hits get \
             a case: run `verdict cases close {queue}`, and check that webhooks arrive."
        ),
    };
    Err(ClusterError::new(Code::LimitExceeded, detail, false))
}

/// A flow whose decisions open cases.
struct QueuedFlow {
    queue: QueueDefinition,
    is_implicit: bool,
    audits_per_day: u16,
    /// The flow's revision. Without an intake yet, its decisions count from there.
    revision: u64,
}

impl QueuedFlow {
    fn begin_intake(&self) -> Intake {
        // The hour allows for clocks. The revision says exactly which decisions count.
        let since_ms = clock::now().0 - HOUR_MS;
        Intake { revision: self.revision, since_ms, ..Intake::default() }
    }
}

fn wanted_of(flow: &str, queue: &QueueDefinition, intake: &Intake) -> Wanted {
    Wanted {
        flow: flow.to_owned(),
        outcomes: queue.outcomes.clone(),
        revision: intake.revision,
        since_ms: intake.since_ms,
        audits: 0,
    }
}

fn queued_flows(catalogue: &Catalogue) -> BTreeMap<String, QueuedFlow> {
    let read = |object: &Object| {
        let flow: FlowDefinition = object.parse().ok()?;
        let queue = queue_of(catalogue, flow.queue()?);
        let is_implicit = flow.has_implicit_queue();
        let audits_per_day = flow.audits_per_day();
        let revision = object.revision;
        Some((flow.flow, QueuedFlow { queue, is_implicit, audits_per_day, revision }))
    };
    catalogue.of_kind(ObjectKind::Flow).filter_map(|object| read(object)).collect()
}

/// Returns a decision with a sanctions hit of a unit whose case is still to open. The book has the cases
/// up to its cursors, so the search begins there. Like an erasure, it does not wait for a silent member.
pub(super) async fn find_waiting_hit(
    cluster: &People,
    runtime: &Handle,
    book: &Book,
    unit_hash: &str,
) -> Result<Option<DecisionId>, ClusterError> {
    let state = runtime.serving();
    let mut flows = queued_flows(&cluster.log().catalogue());
    flows.retain(|flow, _| {
        state.flows.get(flow).is_some_and(|served| served.flow.checks_sanctions())
    });
    if flows.is_empty() {
        return Ok(None);
    }

    let journals = cluster.records.readable_journals(runtime).await;
    let mut intakes = book.intake();
    'flows: for (flow, queued) in &flows {
        let mut intake = intakes.remove(flow).unwrap_or_else(|| queued.begin_intake());
        let wanted = wanted_of(flow, &queued.queue, &intake);
        let ask = |source: Source, from: Option<Cursor>| {
            let request = HitRequest(FollowRequest(wanted.clone(), from), unit_hash.to_owned());
            cluster.ask_part(runtime, Part::Other(source), request)
        };

        for _ in 0..AHEAD_PAGES_MAX {
            let round = journals.read(&mut intake.cursors, ask).await;
            for hit in round.pages.into_iter().flat_map(|(_, hits)| hits) {
                let id = DecisionId(hit.id);
                if !book.has_case(id) && !book.has_request(id, hit.request.as_ref()) {
                    return Ok(Some(id));
                }
            }
            if !round.more {
                continue 'flows;
            }
        }
        let detail = format!(
            "Many decisions of the flow {flow} wait for their cases, and one may have a sanctions hit \
             of the unit. Nothing is erased. Send the erasure again."
        );
        return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
    }
    Ok(None)
}

/// The duty that opens cases.
pub(crate) struct KeepCases {
    runtime: Handle,
    term: Option<Term>,
    flows: BTreeMap<String, QueuedFlow>,
    /// The catalogue's revision from which `flows` was read.
    revision: Option<u64>,
    /// The last time at which a flow changed or a journal grew.
    active_at: Instant,
}

impl KeepCases {
    fn follow_flows(&mut self, catalogue: &Catalogue) {
        if self.revision != Some(catalogue.revision()) {
            self.flows = queued_flows(catalogue);
            self.revision = Some(catalogue.revision());
            self.active_at = Instant::now();
        }
    }

    fn next_run(&self, left: Left) -> Next {
        match left {
            Left::More => Next::After(Duration::ZERO),
            _ if self.flows.values().any(|flow| !flow.is_implicit) => Next::Period,
            Left::Nothing if self.flows.is_empty() || self.active_at.elapsed() > AWAKE_TIME => {
                Next::Change
            }
            _ => Next::After(IMPLICIT_PAUSE),
        }
    }
}

/// Returns how far each journal has been read.
fn places_of(intake: &Intake) -> BTreeMap<u64, Place> {
    intake.cursors.iter().map(|(journal, cursor)| (*journal, cursor.to_place())).collect()
}

/// What the duty knows in one term.
struct Term {
    number: u64,
    /// The cursors, which may be ahead of the committed ones where no case lies between.
    intake: BTreeMap<String, Intake>,
    /// For each flow whose queue has been full, the cursors of the search for sanctions hits.
    ahead: BTreeMap<String, Cursors>,
    /// The time of the last commit; `None` if the next one is due.
    saved: Option<Instant>,
}

impl LeaderDuty for KeepCases {
    type Feature = People;
    const NAME: &'static str = "cases";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self {
            runtime: agent.runtime.clone(),
            term: None,
            flows: BTreeMap::new(),
            revision: None,
            active_at: Instant::now(),
        }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let cluster = &leader.cluster;
        self.follow_flows(&leader.catalogue);
        if self.flows.is_empty() && cluster.log().checkpoints().cases().0.is_empty() {
            return Ok(Next::Change);
        }
        cluster.records.note_behind(CASES);
        let book = cluster.book().await?;
        if check_room(&book).is_err() {
            return Ok(Next::Period);
        }
        // After an error the cursors must return to the committed ones.
        let known = self.term.take().filter(|it| it.number == leader.term);
        let mut term = known.unwrap_or_else(|| {
            let mut intake = book.intake();
            intake.values_mut().for_each(|intake| intake.take_over(clock::now()));
            Term { number: leader.term, intake, ahead: BTreeMap::new(), saved: None }
        });
        let before = term.places();
        let left = term.open_cases(cluster, &self.runtime, &self.flows, book).await?;
        if term.places() != before {
            self.active_at = Instant::now();
        }
        if left == Left::Nothing {
            cluster.records.note_current(CASES);
        }
        self.term = Some(term);
        Ok(self.next_run(left))
    }
}

/// What a reading has left in the journals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Left {
    #[default]
    Nothing,
    /// The decisions of journals that did not respond.
    Silent,
    /// Decisions that can be read at once.
    More,
}

/// The decisions of one reading of a flow.
#[derive(Default)]
struct Taken {
    found: Vec<Reviewable>,
    /// The decisions to set aside, unless they have a case.
    skipped: Vec<(DecisionId, Option<RequestMark>)>,
    left: Left,
}

impl Taken {
    /// Adds a page. Its decisions before `skipped_before_ms` should have their cases already.
    fn add(&mut self, page: WantedPage, skipped_before_ms: Option<i64>) {
        self.skipped.extend(page.unreadable.into_iter().map(|id| (DecisionId(id), None)));
        for decision in page.found {
            match skipped_before_ms.is_some_and(|it| DecisionId(decision.id).at().0 < it) {
                true if decision.is_audit => {}
                true => self.skipped.push((DecisionId(decision.id), decision.request)),
                false => self.found.push(decision),
            }
        }
    }

    /// Sorts the decisions by time, and keeps the first audits of all journals together.
    fn sort_and_limit(&mut self, audits_max: usize) {
        self.found.sort_by_key(|decision| decision.id);

        let mut audits = 0;
        self.found.retain(|decision| {
            audits += usize::from(decision.is_audit);
            !decision.is_audit || audits <= audits_max
        });
    }

    fn note_left(&mut self, more: bool, silent: &[u64]) {
        let waiting = if silent.is_empty() { Left::Nothing } else { Left::Silent };
        self.left = self.left.max(if more { Left::More } else { waiting });
    }
}

/// The journals of one run, with the way to them.
struct Reading<'a> {
    cluster: &'a People,
    runtime: &'a Handle,
    journals: Readable,
}

impl Reading<'_> {
    /// Reads a page of a flow in each journal, and moves the cursors.
    async fn take(&self, wanted: &Wanted, intake: &mut Intake) -> Taken {
        let ask = |source: Source, from: Option<Cursor>| {
            let request = FollowRequest(wanted.clone(), from);
            self.cluster.ask_part(self.runtime, Part::Other(source), request)
        };
        let mut taken = Taken::default();
        intake.follow_repairs(self.journals.is_repairing, clock::now());
        if let Some(recount) = &mut intake.recount {
            let round = self.journals.read(&mut recount.cursors, ask).await;
            taken.note_left(round.more, &round.silent);
            for (_, page) in round.pages {
                taken.add(page, Some(recount.until_ms));
            }
        }
        let round = self.journals.read(&mut intake.cursors, ask).await;
        taken.note_left(round.more, &round.silent);
        if round.has_gap {
            let flow = &wanted.flow;
            tracing::warn!(flow, "a journal has dropped or lost records that may lack their cases");
        }
        if let Some(newest) = round.pages.iter().map(|(_, page)| page.expired_before_ms).max() {
            self.cluster.cases.expired_before.lock().insert(wanted.flow.clone(), newest);
        }
        for (journal, page) in round.pages {
            // A cursor goes back if the older program had left it beyond the journal's end.
            let place = intake.cursors.get(&journal).map(|cursor| cursor.to_place());
            let recount =
                intake.recount.as_ref().filter(|it| place.as_ref() <= it.ends.get(&journal));
            taken.add(page, recount.map(|recount| recount.until_ms));
        }
        if let Some(recount) = &mut intake.recount {
            recount.is_current |= taken.left != Left::More;
        }
        intake.recount.take_if(|_| taken.left == Left::Nothing);
        taken
    }

    /// Opens the cases of the sanctions hits in a page after `ahead`. The other decisions wait.
    async fn open_hits(
        &self,
        queue: &QueueDefinition,
        wanted: &Wanted,
        ahead: &mut Cursors,
    ) -> Result<Left, ClusterError> {
        let ask = |source: Source, from: Option<Cursor>| {
            let request = FollowRequest(wanted.clone(), from);
            self.cluster.ask_part(self.runtime, Part::Other(source), request)
        };
        let round = self.journals.read(ahead, ask).await;
        let mut taken = Taken::default();
        taken.note_left(round.more, &round.silent);

        let found = round.pages.into_iter().flat_map(|(_, page)| page.found);
        let mut hits: Vec<_> = found.filter(|decision| decision.has_sanctions_hit).collect();
        hits.sort_by_key(|hit| hit.id);
        if !hits.is_empty() {
            let opening = self.cluster.change_book(|book| {
                drop_erased(self.runtime, &mut hits);
                hits.retain(|hit| book.mark_early(DecisionId(hit.id)));
                Ok(book.open(queue, hits, (None, clock::now())))
            });
            opening.await?;
        }
        Ok(taken.left)
    }

    fn checks_sanctions(&self, flow: &str) -> bool {
        self.runtime.serving().flows.get(flow).is_some_and(|served| served.flow.checks_sanctions())
    }
}

/// Moves each cursor of `ahead` that the intake has passed up to the intake.
fn catch_up(ahead: &mut Cursors, intake: &Intake) {
    for (journal, cursor) in &intake.cursors {
        if ahead.get(journal).is_none_or(|own| own.to_place() < cursor.to_place()) {
            ahead.insert(*journal, *cursor);
        }
    }
}

impl Term {
    fn places(&self) -> Vec<BTreeMap<u64, Place>> {
        self.intake.values().map(places_of).collect()
    }

    /// Reads a page of each flow in each journal, and opens the cases.
    async fn open_cases(
        &mut self,
        cluster: &People,
        runtime: &Handle,
        flows: &BTreeMap<String, QueuedFlow>,
        mut book: Book,
    ) -> Result<Left, ClusterError> {
        if !self.intake.keys().eq(flows.keys()) {
            self.saved = None;
        }
        self.intake.retain(|flow, _| flows.contains_key(flow));
        self.ahead.retain(|flow, _| flows.contains_key(flow));
        for (flow, queued) in flows {
            self.intake.entry(flow.clone()).or_insert_with(|| queued.begin_intake());
        }
        let journals = match flows.is_empty() {
            true => Readable::default(),
            false => cluster.records.readable_journals(runtime).await,
        };
        let (reading, mut left) = (Reading { cluster, runtime, journals }, Left::Nothing);
        let mut ends = None;
        for (flow, QueuedFlow { queue, is_implicit, audits_per_day, .. }) in flows {
            let Some(intake) = self.intake.get_mut(flow) else { continue };
            // So an idle cluster costs the requests of one flow, however many it has.
            let is_at_end = ends == Some(places_of(intake)) && intake.stage() == (false, None);
            if *is_implicit && is_at_end && !reading.journals.is_repairing {
                continue;
            }

            // The decisions of a full queue wait in their journals.
            if book.share(QueuePart::Hits, &queue.queue).is_full() {
                continue;
            }
            if book.share(QueuePart::Ordinary, &queue.queue).is_full() {
                if reading.checks_sanctions(flow) {
                    let ahead = self.ahead.entry(flow.clone()).or_default();
                    catch_up(ahead, intake);
                    let wanted = wanted_of(flow, queue, intake);
                    left = left.max(reading.open_hits(queue, &wanted, ahead).await?);
                }
                continue;
            }

            let audits = book.audit_room(flow, *audits_per_day, clock::now());
            let wanted = Wanted { audits, ..wanted_of(flow, queue, intake) };
            let before = intake.stage();
            let mut taken = reading.take(&wanted, intake).await;
            left = left.max(taken.left);
            if taken.left == Left::Nothing {
                ends = Some(places_of(intake));
            }
            let has_counted = before != intake.stage();
            if taken.found.is_empty() && taken.skipped.is_empty() && !has_counted {
                continue;
            }
            taken.sort_and_limit(audits);
            let opening = cluster.change_book(|book| {
                book.set_intake(&self.intake);
                for (id, request) in &taken.skipped {
                    if !book.has_request(*id, request.as_ref()) {
                        book.skip(*id, &queue.queue, flow);
                    }
                }
                taken.found.retain(|decision| !book.take_early(DecisionId(decision.id)));
                drop_erased(runtime, &mut taken.found);
                Ok(book.open(queue, taken.found, (None, clock::now())))
            });
            opening.await?;
            self.saved = Some(Instant::now());
            book = cluster.book().await?;
        }
        if self.saved.is_none_or(|at| at.elapsed() > SAVE_INTERVAL) {
            let saving = cluster.change_book(|book| {
                book.set_intake(&self.intake);
                Ok(())
            });
            saving.await?;
            self.saved = Some(Instant::now());
        }
        Ok(left)
    }
}
