//! The windows of one flow while past decisions pass in the order of time.

mod by_key;
mod import;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use siphasher::sip128::SipHasher13;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::flags::FlagSet;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{
    BeginOptions, BriefDecision, CompiledFlow, CountedDecision, DecideRequest, ListHistory,
    ModelInterface, RequestRejected, Session, TestScorer, WindowEvent,
};
use verdict_rules::window::{EVER_MS, WindowMeasure};
use verdict_rules::{Scratch, WindowRead};
use verdict_windows::{
    Change, Event, EventValue, Query, Scope, StoreOptions, WindowStore, canonical_bytes,
};

pub use by_key::KeyWork;

/// Maximum series. Beyond them the store evicts, and the decisions that lack events are partial.
const SERIES_MAX: usize = 16_000_000;
/// Minimum number of events between two searches for series whose window has ended.
const SWEEP_EVENTS_MIN: u64 = 1 << 20;

/// A request of the past.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PastDecision {
    /// Its id, for people.
    pub id: Arc<str>,
    /// The time for which it was decided.
    pub as_of: TimestampMs,
    /// The unit, if the request named one beside its fields.
    pub unit: Option<String>,
    /// The region of the node that decided, which flags may read.
    pub region: Option<Arc<str>>,
    /// The input. A flow reads the members that are its fields.
    pub input: Map<String, Json>,
    /// The outcome that it had, if that is known.
    pub outcome: Option<Outcome>,
    /// Each value that its label took, with the time of its arrival.
    pub labels: Vec<(LabelValue, TimestampMs)>,
    /// The catalogue's revision, if a node made the decision.
    pub revision: Option<u64>,
    /// The results that people's entries of lists have changed, as its record has them.
    pub list_results: Vec<u8>,
}

/// What a history has beside the flow's own requests. A window over anything else is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Knowledge {
    /// Whether it has labels.
    pub labels: bool,
    /// Whether it has the decisions of the other flows that windows count.
    pub other_flows: bool,
}

impl Knowledge {
    /// Returns whether the history has the events of a window.
    #[must_use]
    pub fn covers(self, flow: &CompiledFlow, read: &WindowRead) -> bool {
        (self.labels || !read.counts_labels())
            && (self.other_flows || read.counted_flow(flow.name()) == &**flow.name())
    }
}

/// The windows of one flow. The caller passes decisions in ascending order of `as_of`.
#[derive(Debug)]
pub struct Timeline {
    /// The decisions that lacked the answer of a source.
    pub(crate) unanswered: u64,
    flow: Arc<CompiledFlow>,
    flags: Arc<FlagSet>,
    lists: ListHistory,
    store: WindowStore,
    /// For each window, the part of its series' names that no key changes; `None` if it is unknown.
    series: Vec<Option<u128>>,
    /// The positions of the windows whose values the caller gives, so that nothing counts their events.
    given: Vec<usize>,
    /// The events of labels that have not arrived, by their arrival.
    waiting: BTreeMap<TimestampMs, Vec<Event>>,
    first: Option<TimestampMs>,
    events_until_sweep: u64,
    scratch: Scratch,
    /// Whether other processes compute the windows, from the recorded outcomes.
    pub(crate) is_split: bool,
}

fn empty_store() -> WindowStore {
    let options = StoreOptions { series_max: SERIES_MAX, ..StoreOptions::default() };
    WindowStore::new(options, 1)
}

fn hash(bytes: &[u8]) -> u128 {
    SipHasher13::new().hash(bytes).as_u128()
}

/// The hashes of one decision's keys. Most of its windows share a few.
#[derive(Default)]
struct KeyHashes<'a>(Vec<(&'a Value, u128)>);

impl<'a> KeyHashes<'a> {
    fn of(&mut self, key: &'a Value) -> u128 {
        self.0.iter().find(|(known, _)| *known == key).map(|(_, hash)| *hash).unwrap_or_else(|| {
            let hash = hash(&canonical_bytes(key));
            self.0.push((key, hash));
            hash
        })
    }
}

impl Timeline {
    /// Creates a timeline with empty windows.
    #[must_use]
    pub fn new(flow: Arc<CompiledFlow>, flags: Arc<FlagSet>, knowledge: Knowledge) -> Self {
        let name = |read: &Arc<WindowRead>| {
            let (counted, measure) =
                (read.counted_flow(flow.name()), WindowMeasure::of(read.function));
            let text = format!("{counted} {measure:?} {}", read.series_text());
            knowledge.covers(&flow, read).then(|| hash(text.as_bytes()))
        };
        Self {
            unanswered: 0,
            series: flow.windows().iter().map(name).collect(),
            lists: ListHistory::default(),
            given: Vec::new(),
            store: empty_store(),
            waiting: BTreeMap::new(),
            first: None,
            events_until_sweep: SWEEP_EVENTS_MIN,
            scratch: Scratch::new(),
            is_split: false,
            flow,
            flags,
        }
    }

    /// Lets each decision see the entries that people had added to lists by its time.
    #[must_use]
    pub fn with_lists(self, lists: ListHistory) -> Self {
        Self { lists, ..self }
    }

    fn move_lists_to(&mut self, past: &PastDecision) {
        match past.revision {
            Some(revision) => self.lists.move_to_record(revision, &past.list_results),
            None => self.lists.move_to_time(past.as_of, &past.list_results),
        }
    }

    fn events_of(&self, decision: &CountedDecision<'_>) -> Vec<WindowEvent> {
        self.flow.window_events_with(decision, self.lists.edits())
    }

    /// Returns the flow.
    #[must_use]
    pub const fn flow(&self) -> &Arc<CompiledFlow> {
        &self.flow
    }

    /// Returns the models that the flow can call.
    #[must_use]
    pub fn models(&self) -> Vec<Arc<ModelInterface>> {
        let called = self.flow.called_models(&self.flags);
        let all = self.flow.models().map(|(_, model)| &model.interface);
        all.filter(|model| called.contains(&model.content_hash)).cloned().collect()
    }

    /// Sets the start of the history, in place of the time of the first decision, which may be wild.
    #[must_use]
    pub fn starting_at(self, first: Option<TimestampMs>) -> Self {
        Self { first, ..self }
    }

    /// Returns the time from which no window reaches back before the start. `ever` begins with the history.
    #[must_use]
    pub fn warm_from(&self) -> Option<TimestampMs> {
        let known = self.flow.windows().iter().zip(&self.series).filter(|(_, it)| it.is_some());
        let reach = known.map(|(read, _)| read.window_ms).filter(|ms| *ms != EVER_MS).max();
        Some(TimestampMs(self.first?.0.saturating_add_unsigned(reach.unwrap_or(0))))
    }

    /// Returns a warning if series were evicted before their window ended.
    #[must_use]
    pub fn eviction_warning(&self) -> Option<String> {
        let evicted = Some(self.store.evicted()).filter(|count| *count > 0)?;
        Some(format!(
            "One run holds at most {SERIES_MAX} series of windows, and lost the events of {evicted}. \
             Some values are too small: use verdict.spark, or fewer or shorter windows."
        ))
    }

    /// Begins a decision with the windows as they were. [`Self::count`] must follow.
    ///
    /// # Errors
    /// The flow rejects the input. As on a node, such a request counts in no window.
    pub fn begin(&mut self, past: &PastDecision) -> Result<Session, RequestRejected> {
        self.begin_with(past, |_| None)
    }

    /// Does what [`Self::begin`] does. `recorded` may give a window's value by its position in the
    /// flow, where a record knows it better.
    ///
    /// # Errors
    /// Those of [`Self::begin`].
    pub fn begin_with(
        &mut self,
        past: &PastDecision,
        recorded: impl Fn(usize) -> Option<Option<Value>>,
    ) -> Result<Session, RequestRejected> {
        self.advance(past.as_of);
        let mut session = self.open_session(past)?;
        self.unanswered += u64::from(session.unanswered_sources().next().is_some());
        let (queries, mut keys) = (session.window_queries(), KeyHashes::default());
        let names = queries
            .iter()
            .map(|query| Some(self.series[self.position(&query.read)?]? ^ keys.of(&query.key)));
        let names: Vec<u128> = names.map(Option::unwrap_or_default).collect();
        self.store.prefetch(&names);
        let values = queries.iter().zip(names).map(|(query, name)| {
            let position = self.position(&query.read)?;
            recorded(position).unwrap_or_else(|| {
                self.series[position]?;
                self.store.read(Query::of(name, &query.read, past.as_of)?).value.ok()
            })
        });
        let values = values.collect();
        session.set_windows(values, 0);
        Ok(session)
    }

    fn open_session(&mut self, past: &PastDecision) -> Result<Session, RequestRejected> {
        self.move_lists_to(past);
        let fields = past.input.iter().filter(|(name, _)| self.flow.schema().slot(name).is_some());
        self.flow.begin(BeginOptions {
            request: DecideRequest {
                input: fields.map(|(name, value)| (name.clone(), value.clone())).collect(),
                unit: past.unit.clone(),
                as_of: Some(past.as_of),
                ..DecideRequest::default()
            },
            flags: &self.flags,
            lists: self.lists.edits(),
            region: past.region.as_deref(),
            id: Arc::clone(&past.id),
            received_at: past.as_of,
            revision: 0,
            snoozes: &[],
        })
    }

    /// Runs the rules and the models of a session.
    pub fn decide(&mut self, session: &mut Session, models: &dyn TestScorer) -> BriefDecision {
        session.decide_briefly(models, &mut self.scratch)
    }

    /// Counts a decision with the outcome that it has in this timeline, and its labels as they arrive.
    pub fn count(&mut self, session: &Session, past: &PastDecision, outcome: Option<Outcome>) {
        if self.is_split {
            return;
        }
        let events = session.window_events(outcome, &mut self.scratch);
        self.add(&self.stored(&events), past.as_of);
        self.await_labels(&Arc::clone(self.flow.name()), past, outcome);
    }

    /// Counts a request of any flow with its own outcome, and does not decide it.
    pub fn count_only(&mut self, flow: &str, past: &PastDecision) {
        self.advance(past.as_of);
        if self.given.len() == self.series.len() {
            return;
        }
        self.move_lists_to(past);
        let events = self.events_of(&counted(flow, past, past.outcome));
        self.add(&self.stored(&events), past.as_of);
        self.await_labels(flow, past, past.outcome);
    }

    fn await_labels(&mut self, flow: &str, past: &PastDecision, outcome: Option<Outcome>) {
        for &(value, arrival) in &past.labels {
            let label =
                CountedDecision { label: Some((value, arrival)), ..counted(flow, past, outcome) };
            let events = self.stored(&self.events_of(&label));
            if !events.is_empty() {
                self.waiting.entry(arrival).or_default().extend(events);
            }
        }
    }

    fn advance(&mut self, now: TimestampMs) {
        self.first.get_or_insert(now);
        while let Some(arrived) = self.waiting.first_entry().filter(|it| *it.key() <= now) {
            let events = arrived.remove();
            self.add(&events, now);
        }
    }

    fn add(&mut self, events: &[Event], now: TimestampMs) {
        self.store.record(&Change { scope: Scope::LOCAL, events, request: None }, now);
        self.events_until_sweep = self.events_until_sweep.saturating_sub(events.len() as u64);
        if self.events_until_sweep == 0 {
            self.store.drop_ended(now);
            self.events_until_sweep = self.store.series_count().max(SWEEP_EVENTS_MIN);
        }
    }

    fn position(&self, read: &Arc<WindowRead>) -> Option<usize> {
        self.flow.windows().iter().position(|known| Arc::ptr_eq(known, read))
    }

    /// Returns the events of one decision for the store. Windows may share a series, which counts once.
    fn stored(&self, events: &[WindowEvent]) -> Vec<Event> {
        let mut stored: Vec<Event> = Vec::with_capacity(events.len());
        let mut keys = KeyHashes::default();
        for WindowEvent { read, key, value, at } in events {
            let position = self.position(read).filter(|position| !self.given.contains(position));
            let name = position.and_then(|position| self.series[position]);
            let Some((name, span)) = name.zip(read.span()) else { continue };
            let (series, measure) = (name ^ keys.of(key), WindowMeasure::of(read.function));
            let value = value.as_ref().and_then(|value| match measure {
                WindowMeasure::Values => {
                    Some(EventValue::Token(hash(&canonical_bytes(value)) as i64))
                }
                _ => EventValue::of(measure, value),
            });
            if stored.iter().all(|known| known.series != series) {
                stored.push(Event {
                    series,
                    span,
                    measure,
                    at: *at,
                    value,
                    settled: None,
                    in_valkey: false,
                });
            }
        }
        stored
    }
}

fn counted<'a>(
    flow: &'a str,
    past: &'a PastDecision,
    outcome: Option<Outcome>,
) -> CountedDecision<'a> {
    CountedDecision { flow, input: &past.input, as_of: past.as_of, outcome, label: None }
}
