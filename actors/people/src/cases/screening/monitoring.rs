//! The duty that screens all units again, and decides those that are due.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use verdict_actors::Handle;
use verdict_actors::limits::Limit;
use verdict_actors::screening::{Baseline, Scan};
use verdict_api::{FoundHit, ScreenedList, Screening, UnitHit, UnitNotes};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::{Source, sources};
use verdict_config::definition::FlowReview;
use verdict_config::time::{HOUR_MS, MINUTE_MS, SECOND_MS};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, ContentHash, Log};
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, JournalRole, Place};
use verdict_supervision::clock;

use super::assessment::Assessor;
use super::filing::Subject;
use super::known::{Known, Seen};
use super::{Question, ask, ask_page, has_ended};
use crate::People;
use crate::case_book::Book;
use crate::case_book::notes::Watch;
use crate::cases::intake::check_room;
use crate::cases::upkeep::is_erased;
use crate::handle::{Agent, Leader};

/// The most units of a flow. Each takes about 200 bytes on the leader during a pass.
const UNITS_MAX: usize = 10_000_000;
const PROBLEMS_MAX: usize = 20;
/// The most hits that the notes on a unit keep.
const FOUND_MAX: usize = 1_000;
/// The most old records that a pass lets go in one journal.
const UNNEEDED_MAX: usize = 100_000;
/// The time in which a decision that began with the earlier list is recorded.
const IN_FLIGHT_MS: i64 = MINUTE_MS;
/// The least pause between two passes without a change, in multiples of the first one's time.
const PAUSE_FACTOR: i64 = 5;
/// The pause of a quiet flow in multiples of a pass's time. Such a pass finds the hits of approved
/// units, which must be on file by the next day.
const QUIET_PAUSE_FACTOR: i64 = 100;
/// The time for which a screening tries a new decision again, before the hit gets its case without one.
const DECISION_RETRY_MS: i64 = MINUTE_MS;
/// The tries of a page, because a member may still compile the new list.
const TRIES_MAX: u32 = 10;
/// The time for which restarts and changes may interrupt every pass of a flow without an alert.
const INTERRUPTED_MAX: Duration = Duration::from_secs(600);
const CHANGED: &str = "The flow or a list has changed meanwhile, so the screening starts again.";

pub(crate) struct MonitorUnits {
    runtime: Handle,
    passed: BTreeMap<String, Passed>,
}

/// The last pass over a flow.
#[derive(Clone)]
struct Passed {
    /// The term, the flow's hash, the state of the records, the dismissals taken back, and the last
    /// revision in which people changed a screened list.
    key: (u64, [u8; 32], String, u64, u64),
    /// The time of the next pass by both clocks, because the wall clock may jump.
    next: (i64, Instant),
    /// The time since which each pass has been interrupted.
    interrupted_since: Option<Instant>,
}

/// The interruptions of a flow's passes by members that are away, and by changes.
struct Interruptions {
    /// The start of the series that reaches to the last pass.
    earlier: Option<Instant>,
    /// The same for this pass; `None` unless it was interrupted.
    since: Option<Instant>,
}

impl Interruptions {
    /// Notes an interruption. Returns whether planned work may explain it, so that it needs no alert.
    fn excuse(&mut self, now: Instant) -> bool {
        let first = self.since.or(self.earlier).unwrap_or(now);
        self.since = Some(first);
        now.saturating_duration_since(first) < INTERRUPTED_MAX
    }
}

/// Returns a text that changes when records may have gone or returned, so that no baseline holds.
fn state_of_records(cluster: &People) -> String {
    let losses = cluster.records.list_losses().losses;
    let newest = losses.iter().map(|loss| loss.found_at).max();
    format!("{} {} {newest:?}", cluster.log().cluster_id(), losses.len())
}

impl LeaderDuty for MonitorUnits {
    type Feature = People;
    const NAME: &'static str = "screening";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), passed: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, state) = (&leader.cluster, self.runtime.serving());
        if state.revision != leader.catalogue.revision() || !cluster.log().trusts_clock() {
            return Ok(Next::Period);
        }
        let mut passed = BTreeMap::new();
        for (name, served) in state.flows.iter() {
            let flow = &*served.flow;
            let Some(review) = flow.definition().monitoring() else { continue };
            if flow.definition().is_shadow() {
                // A hit would open no case. The first pass of the live flow finds it.
                continue;
            }
            let changes = cluster.book().await?.watch(name).changes;
            let edits = flow.screens().map(|screen| state.lists.revision_of(screen.list));
            let edited_at = edits.max().unwrap_or(0);
            let key =
                (leader.term, *flow.content_hash(), state_of_records(cluster), changes, edited_at);
            let of_term = self.passed.get(name).filter(|last| last.key.0 == leader.term);
            let mut interrupted_since = of_term.and_then(|last| last.interrupted_since);
            let next = match self.passed.get(name).filter(|last| last.key == key) {
                Some(&Passed { next, .. })
                    if clock::now().0 < next.0 && Instant::now() < next.1 =>
                {
                    next
                }
                _ => {
                    let report = new_report(flow, &leader.catalogue);
                    let mut pass = Pass {
                        cluster,
                        runtime: &self.runtime,
                        flow,
                        review,
                        report,
                        is_open: false,
                        is_stuck: false,
                        interruptions: Interruptions { earlier: interrupted_since, since: None },
                    };
                    let mut next_ms = pass.run(&key.2, edited_at).await?;
                    interrupted_since = pass.interruptions.since;

                    // Just after a start, a journal may not drop records yet.
                    if !self.passed.contains_key(name) {
                        next_ms = next_ms.min(clock::now().0 + 10 * SECOND_MS);
                    }
                    (
                        next_ms,
                        Instant::now() + Duration::from_millis(next_ms.abs_diff(clock::now().0)),
                    )
                }
            };
            passed.insert(name.clone(), Passed { key, next, interrupted_since });
        }
        self.passed = passed;
        Ok(if self.passed.is_empty() { Next::Change } else { Next::Period })
    }
}

fn new_report(flow: &CompiledFlow, catalogue: &Catalogue) -> Screening {
    let lists: BTreeMap<_, _> = flow.screens().map(|it| (it.list, it.definition)).collect();
    let lists = lists.into_iter().filter_map(|(name, list)| {
        let object = catalogue.find(ObjectKind::List, name)?;
        let rows = catalogue.rows_of(name);
        let hidden = rows.iter().filter(|row| row.hides && row.removed.is_none());
        let hidden = list.entries.with_values(&hidden.map(|row| row.value.as_str()).collect());
        let added = rows.iter().filter(|row| !row.hides && row.removed.is_none()).count();
        Some(ScreenedList {
            name: name.to_string(),
            revision: object.revision.max(rows.revision()),
            sha256: ContentHash::of(&object.body).to_string(),
            published: list.published,
            entries: (list.entries.len() - hidden.len() + added) as u64,
        })
    });
    let (revision, started_at) = (catalogue.revision(), clock::now());
    Screening { revision, lists: lists.collect(), started_at, ..Screening::default() }
}

/// The records of a flow in all journals.
#[derive(Default)]
struct Census {
    /// The records with each unit's last known values.
    newest: HashMap<UnitId, Known>,
    /// The old records that no monitoring needs, by the position of their journal.
    unneeded: BTreeMap<usize, Vec<u128>>,
    /// The records that unresolved cases and reports need.
    needed: BTreeSet<DecisionId>,
}

/// A unit whose hits or review a pass looks at.
struct Visit {
    unit: String,
    known: Known,
    may_hit: bool,
    is_due: bool,
}

impl Census {
    fn add(&mut self, seen: Seen) {
        let unneeded = match seen.0.unit {
            Some(unit) => self.newest.entry(unit).or_insert_with(|| Known::new(seen)).add(seen),
            None => vec![seen],
        };
        unneeded.into_iter().for_each(|seen| self.let_go(seen));
    }

    /// Keeps the records of a unit's unresolved hits. Their case would expire with them.
    fn keep_in_review(&mut self, book: &Book, notes: &UnitNotes) {
        for carried in &notes.carried {
            if book.case_of_hit(carried).is_some_and(|case| case.sequence.is_none()) {
                let ids = [&carried.carrier, &carried.hit.decision_id];
                self.needed.extend(ids.into_iter().flat_map(|id| id.parse::<DecisionId>()));
            }
        }
    }

    /// Keeps the records by which reports name a unit, until later requests replace their input.
    fn keep_reported(&mut self, known: &Known, notes: &UnitNotes) {
        let ids = notes.found.iter().flat_map(|found| found.hit.decision_id.parse::<DecisionId>());
        self.needed.extend(ids.filter(|id| known.records().any(|(seen, _)| seen.origin <= id.0)));
    }

    fn let_go(&mut self, (record, journal): Seen) {
        if record.is_old {
            let ids = self.unneeded.entry(journal).or_default();
            ids.extend((ids.len() < UNNEEDED_MAX).then_some(record.id));
        }
    }
}

/// One pass over the units of a flow.
struct Pass<'a> {
    cluster: &'a People,
    runtime: &'a Handle,
    flow: &'a CompiledFlow,
    review: &'a FlowReview,
    report: Screening,
    /// Whether the pass must be repeated to reach every unit.
    is_open: bool,
    /// Whether its problems need an alert.
    is_stuck: bool,
    interruptions: Interruptions,
}

impl Pass<'_> {
    /// Notes a problem that stays until somebody acts.
    fn add_problem(&mut self, text: String) {
        self.is_stuck = true;
        self.leave_open(text);
    }

    /// Notes a problem that usually ends by itself.
    fn add_interruption(&mut self, text: String) {
        self.is_stuck |= !self.interruptions.excuse(Instant::now());
        self.leave_open(text);
    }

    fn add_error(&mut self, what: &str, error: &ClusterError) {
        let text = format!("{what}: {error}");
        if error.retryable { self.add_interruption(text) } else { self.add_problem(text) }
    }

    fn leave_open(&mut self, text: String) {
        self.is_open = true;
        self.report.problems.extend((self.report.problems.len() < PROBLEMS_MAX).then_some(text));
    }

    /// Returns the time of the next pass.
    async fn run(&mut self, records: &str, edited_at: u64) -> Result<i64, ClusterError> {
        let (name, flow_hash) = (&**self.flow.name(), *self.flow.content_hash());
        let (book, began, began_at) = (self.cluster.book().await?, Instant::now(), clock::now());
        let rescreens = self.flow.definition().rescreens();
        let mut method = format!("{records} {rescreens} {}", self.flow.screening_method());
        // With another `idle`, units return that have missed screenings.
        method.extend(self.review.idle.map(|idle| format!(" {}", idle.0)));
        let Watch { baseline, number, .. } = book.watch(name);
        let baseline = baseline.filter(|(_, known)| *known == method).map(|(baseline, _)| baseline);
        let last = book.screening(name, number).unwrap_or_default();
        // A new leader must not end the alert while problems remain.
        self.is_stuck = book.is_screening_stuck(name);
        let has_same_lists = number > 0 && last.lists == self.report.lists;
        let goes_on = has_same_lists && last.finished_at.is_none();
        self.report.number = number + u64::from(!goes_on);
        if goes_on {
            (self.report.started_at, self.report.new_hits) = (last.started_at, last.new_hits);
            self.report.reviewed = last.reviewed;
        }
        let is_change = baseline.is_none() || !has_same_lists;
        if is_change && !goes_on {
            self.save(true, None).await?;
        }
        let screening_hash = self.flow.screening_hash();
        let scan = Scan {
            flow: name.to_owned(),
            screening_hash,
            edited_at,
            baseline,
            from: Place::default(),
        };
        let due_ms = self.visit_all(scan).await?;
        self.report.finished_at = (!self.is_open).then(clock::now);
        let seen_before = TimestampMs(began_at.0 - IN_FLIGHT_MS);
        let baseline = Baseline { revision: self.report.revision, flow_hash, seen_before };
        let has_news = self.report.new_hits + self.report.reviewed > 0 || self.is_open;
        self.save(is_change || goes_on || has_news, (!self.is_open).then_some((baseline, method)))
            .await?;
        let is_recent = is_change || began_at.0 - last.started_at.0 < IN_FLIGHT_MS;
        let spent_ms = began.elapsed().as_millis() as i64;
        let wait_ms = match self.is_open {
            true => {
                ((began_at.0 - self.report.started_at.0) / 20).clamp(5 * SECOND_MS, 10 * MINUTE_MS)
            }
            false if is_recent => IN_FLIGHT_MS,
            false => (QUIET_PAUSE_FACTOR * spent_ms).clamp(HOUR_MS, 12 * HOUR_MS),
        };
        let now_ms = clock::now().0;
        // The wait for a silent member was no work: a unit takes a millisecond at most.
        Ok(due_ms
            .min(now_ms + wait_ms)
            .max(now_ms + PAUSE_FACTOR * spent_ms.min(self.report.units as i64)))
    }

    async fn save(
        &self,
        has_report: bool,
        baseline: Option<(Baseline, String)>,
    ) -> Result<(), ClusterError> {
        let name = self.flow.name();
        let saving = self.cluster.change_book(|book| {
            if has_report {
                book.put_screening(name, &self.report, self.is_stuck);
            }
            if baseline.is_some() {
                book.set_watch(name, &Watch { baseline, ..book.watch(name) });
            }
            Ok(())
        });
        saving.await
    }

    /// Returns the time at which reviews are due next.
    async fn visit_all(&mut self, scan: Scan) -> Result<i64, ClusterError> {
        let (sources, mut census) =
            (sources(Some(self.cluster), self.runtime).await, Census::default());
        for node in sources.silent.iter().chain(&sources.uncovered).collect::<BTreeSet<_>>() {
            self.add_interruption(format!(
                "Node {node} may have further units, and cannot be read."
            ));
        }
        for (position, source) in sources.found.iter().enumerate() {
            if let Err(error) = self.scan((*source, position), scan.clone(), &mut census).await {
                if !self.is_served() {
                    // The flow has a new hash, so the duty's next run starts another pass.
                    self.add_interruption(CHANGED.to_owned());
                    return Ok(i64::MAX);
                }

                let node = source.member;
                self.add_interruption(format!("Node {node} has not read a journal: {error}"));
            }
        }

        let (visits, next_ms) = self.choose_visits(&scan, &mut census).await?;
        let assessor = Assessor {
            cluster: self.cluster,
            runtime: self.runtime,
            sources: &sources,
            flow: self.flow,
        };
        for visit in visits {
            if let Err(error) = self.visit(&assessor, &visit).await {
                let id = DecisionId(visit.known.newest().id);
                self.add_error(&format!("The unit of {id} is not decided again"), &error);
            }

            if self.has_newer_list() {
                self.add_interruption(CHANGED.to_owned());
                return Ok(i64::MAX);
            }

            let book = self.cluster.book().await?;
            census.keep_in_review(&book, &book.notes(&visit.unit, &scan.flow));
        }

        for (journal, mut ids) in census.unneeded {
            ids.retain(|id| !census.needed.contains(&DecisionId(*id)));
            let source = sources.found[journal];
            if source.role != JournalRole::Copy
                && let Err(error) =
                    ask::<()>(self.cluster, self.runtime, source, Question::LetGo(ids)).await
            {
                tracing::warn!(%error, "old records of a monitored flow stay until the next screening");
            }
        }
        Ok(next_ms)
    }

    /// Counts the monitored units. Returns those to visit, and the time at which reviews are due next.
    async fn choose_visits(
        &mut self,
        scan: &Scan,
        census: &mut Census,
    ) -> Result<(Vec<Visit>, i64), ClusterError> {
        let book = self.cluster.book().await?;
        let now = clock::now();
        let every_ms = self.review.every.map_or(i64::MAX, |every| every.0);
        let mut next_ms = now.0.saturating_add(every_ms);

        let mut visits = Vec::new();
        for (unit, known) in std::mem::take(&mut census.newest) {
            tokio::task::coop::consume_budget().await;
            let unit = hex::encode(unit.0);
            let record = known.newest();
            let notes = book.notes(&unit, &scan.flow);
            census.needed.extend(book.linked_decisions(&unit));
            if has_ended(&notes, Some(self.review), record, now) {
                // An unread journal may have a later request, which needs the last known parties.
                if self.interruptions.since.is_none() {
                    known.records().for_each(|seen| census.let_go(seen));
                }
                continue;
            }
            census.keep_in_review(&book, &notes);
            census.keep_reported(&known, &notes);
            if book.is_terminated_after(&unit, &scan.flow, DecisionId(record.origin).at()) {
                continue;
            }

            self.report.units += 1;
            self.report.unclear += u64::from(known.records().all(|(seen, _)| seen.is_unclear));
            let id = DecisionId(record.id);
            if record.is_outgrown {
                self.add_problem(format!(
                    "The flow has lost a field with names of {id}: declare it again."
                ));
            }

            let due_ms = id.at().0.saturating_add(every_ms);
            let is_due = due_ms <= now.0;
            if !is_due {
                next_ms = next_ms.min(due_ms);
            }

            // The scan compares older records only with changed entries. That misses hits after a
            // new request has ended a refusal or a pause of monitoring, and after a reinstatement.
            let is_recent = scan.baseline.is_some_and(|baseline| id.at() >= baseline.seen_before);
            let has_returned = (is_recent && !known.older.is_empty())
                || book.termination(&unit, &scan.flow).is_some();
            let may_hit = known.records().any(|(seen, _)| seen.may_hit)
                || (self.flow.definition().rescreens() && has_returned)
                || notes.dismissals.iter().any(|dismissal| dismissal.taken_back.is_some());
            if may_hit || is_due {
                visits.push(Visit { unit, known, may_hit, is_due });
            }
        }

        // Hits come first, and neighbours share their compiled flow.
        visits.sort_unstable_by_key(|visit| (!visit.may_hit, visit.known.newest().id));
        // Reviews are gathered, so that a yearly one gives one report a day.
        Ok((visits, next_ms.max(now.0 + every_ms / 365)))
    }

    async fn scan(
        &mut self,
        (source, position): (Source, usize),
        mut scan: Scan,
        census: &mut Census,
    ) -> Result<(), ClusterError> {
        let mut tries = 0;
        while census.newest.len() < UNITS_MAX {
            let question = Question::Scan(scan.clone());
            let asking = ask_page(self.cluster, self.runtime, source, question);
            let page = match asking.await {
                Err(_) if tries < TRIES_MAX && self.is_served() => {
                    tries += 1;
                    tokio::time::sleep(MonitorUnits::PERIOD).await;
                    continue;
                }
                response => response?,
            };
            page.records.into_iter().for_each(|record| census.add((record, position)));
            for id in page.unreadable {
                self.add_problem(format!("The record {} cannot be read.", DecisionId(id)));
            }
            self.runtime.health().growth().raise(
                Limit::MONITORED_UNITS,
                census.newest.len() as u64,
                UNITS_MAX as u64,
            );
            let Some(next) = page.next else { return Ok(()) };
            scan.from = next;
        }
        let detail = format!("a flow monitors at most {UNITS_MAX} units");
        Err(ClusterError::new(Code::LimitExceeded, detail, false))
    }

    fn is_served(&self) -> bool {
        let state = self.runtime.serving();
        let served = state.flows.get(&**self.flow.name());
        served.is_some_and(|served| served.flow.screening_hash() == self.flow.screening_hash())
    }

    /// Returns whether nodes may already find hits in a list that the report does not name. People's
    /// entries interrupt no pass, so that it keeps its hits. The next pass screens them.
    fn has_newer_list(&self) -> bool {
        let catalogue = self.cluster.log().catalogue();
        self.report.lists.iter().any(|list| {
            let present = catalogue.find(ObjectKind::List, &list.name);
            present.is_none_or(|object| object.revision > list.revision)
        })
    }

    async fn visit(&mut self, assessor: &Assessor<'_>, visit: &Visit) -> Result<(), ClusterError> {
        let Visit { unit, known, is_due, .. } = visit;
        let (record, journal) = known.newest;
        let source = assessor.sources.found[journal];

        let book = self.cluster.book().await?;
        // A terminated unit that has applied again is a customer, unless the flow has refused it.
        if book.is_terminated(unit, self.flow.name()) && assessor.is_refused(&book, record).await? {
            return Ok(());
        }

        let notes = book.notes(unit, self.flow.name());
        let found = assessor.assess(&book, unit, known, &notes).await?;
        if self.has_newer_list() {
            return Ok(());
        }

        if found.new.is_empty() {
            assessor.file(unit, found, None).await?;
            if *is_due {
                let question = Question::DecideAgain(record.id, "review".to_owned());
                ask::<()>(self.cluster, self.runtime, source, question).await?;
            }
        } else {
            // The report has a hit before its decision, which a later pass takes for its carrier.
            let newest = DecisionId(record.id);
            self.note(unit, newest, found.new.clone()).await?;
            let subject = self.decide_for_hit(assessor, source, newest).await?;
            self.is_open |= subject.is_none();
            assessor.file(unit, found, subject).await?;
        }
        self.report.reviewed += u64::from(*is_due);
        Ok(())
    }

    /// Returns the decision for the case of a new hit: a new one, or else the unit's newest.
    async fn decide_for_hit(
        &mut self,
        assessor: &Assessor<'_>,
        source: Source,
        newest: DecisionId,
    ) -> Result<Option<Subject>, ClusterError> {
        let may_retry = clock::now().0 - self.report.started_at.0 < DECISION_RETRY_MS;
        let question = Question::DecideForHit(newest.0);
        let decided = match ask::<Option<u128>>(self.cluster, self.runtime, source, question).await
        {
            Ok(decided) => decided.map(DecisionId),
            Err(error) if error.retryable && may_retry => return Err(error),
            Err(error) => {
                tracing::warn!(%newest, code = %error.code, "a new hit gets its case without a new decision");
                let what = format!("The unit of {newest} gets its case without a new decision");
                self.add_error(&what, &error);
                None
            }
        };

        for id in decided.into_iter().chain([newest]) {
            if let Some(carrier) = assessor.carrier(id, false).await? {
                return Ok(Some(Subject { decision: carrier.decision, is_fresh: id != newest }));
            }
        }
        Ok(None)
    }

    async fn note(
        &mut self,
        unit: &str,
        id: DecisionId,
        hits: Vec<UnitHit>,
    ) -> Result<(), ClusterError> {
        let (name, mut report) = (self.flow.name(), self.report.clone());
        let noting = self.cluster.change_book(|book| {
            check_room(book)?;
            let mut notes = book.notes(unit, name);
            for hit in hits {
                let found = FoundHit { screening: report.number, hit };
                let is_same = |known: &FoundHit| {
                    known.screening == found.screening && known.hit.id == found.hit.id
                };
                if !notes.found.iter().any(is_same) {
                    notes.found.push(found);
                    report.new_hits += 1;
                }
            }
            notes.found.drain(..notes.found.len().saturating_sub(FOUND_MAX));
            if !is_erased(&self.runtime.journals().owned(), unit, id.at()) {
                book.set_notes(unit, name, &notes);
                book.put_screening(name, &report, self.is_stuck);
            }
            Ok(report)
        });
        self.report = noting.await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use verdict_actors::screening::Sighting;

    use super::*;

    #[test]
    fn an_interruption_needs_no_alert_unless_no_pass_ends() {
        let now = Instant::now();
        let mut first = Interruptions { earlier: None, since: None };
        assert!(first.excuse(now));

        let mut later = Interruptions { earlier: first.since, since: None };
        assert!(!later.excuse(now + INTERRUPTED_MAX));
        assert_eq!(later.since, Some(now));

        let report = Screening { problems: vec!["away".to_owned()], ..Screening::default() };
        let mut book = Book::default();
        for is_stuck in [false, true] {
            book.put_screening("f", &Screening { number: 1, ..report.clone() }, is_stuck);
            assert_eq!(book.is_screening_stuck("f"), is_stuck);
        }
    }

    #[test]
    fn a_reported_record_stays_until_a_request_replaces_its_input() {
        let hit = UnitHit { decision_id: DecisionId(1).to_string(), ..UnitHit::default() };
        let notes =
            UnitNotes { found: vec![FoundHit { screening: 1, hit }], ..UnitNotes::default() };

        for (origin, stays) in [(1, true), (2, false)] {
            let known = Known::new((Sighting { id: 2, origin, ..Sighting::default() }, 0));
            let mut census = Census::default();
            census.keep_reported(&known, &notes);
            assert_eq!(census.needed.contains(&DecisionId(1)), stays);
        }
    }
}
