//! The records of all nodes in the order of `as_of`. Clients set it freely, so they are sorted here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_actors::backtests::Period;
use verdict_actors::placement::regions_of_flow;
use verdict_actors::{Handle, RuntimeError};
use verdict_config::definition::LabelDefinition;
use verdict_config::{Code, TimestampMs, Value};
use verdict_decisions::CompiledFlow;
use verdict_history::PastDecision;
use verdict_journal::{DecisionId, JournalId};

use crate::pages::{self, Entry, NO_REVISION, Origin, Page, PageQuery};
use crate::peers::Peers;
use crate::sorting::Sorter;
use crate::version::{Version, reach_ms};
use crate::work::Work;

async fn read_page(
    handle: &Handle,
    peers: &dyn Peers,
    node: u64,
    query: PageQuery,
) -> Result<Page, RuntimeError> {
    if node == u64::from(handle.job_access().node_id()) {
        pages::read_page(handle.job_access(), query).await
    } else {
        peers.read_page(node, query).await
    }
}

/// Reads one decision from a journal of the node that made it, and returns its flow too.
pub(super) async fn find_decision(
    handle: &Handle,
    peers: &dyn Peers,
    id: &str,
) -> Result<(String, Records), RuntimeError> {
    let (own, named) =
        (handle.job_access().node_id().into(), id.parse().ok().map(DecisionId::node));
    let mut keys: Vec<u64> = std::iter::once(own).chain(peers.nodes(&[])).collect();
    keys.retain(|key| Some(JournalId(*key).node()) == named);
    let (node, page) = loop {
        let key = keys.pop().unwrap_or(own);
        match read_page(handle, peers, key, PageQuery::Decision(id.to_owned())).await {
            Err(error) if error.code() == Code::DecisionNotFound && !keys.is_empty() => {}
            page => break (key, page?),
        }
    };
    let (flow, mut records) = (page.flow.clone(), Records::new(handle));
    records.add(handle, node, page)?;
    Ok((flow, records))
}

/// The `as_of` of a record, the time in its id, and its number.
pub(super) type Rank = (TimestampMs, TimestampMs, u64);

/// A gathered record.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    /// Its number in the gathering, so that one node's decisions of one millisecond keep their order.
    pub number: u64,
    pub flow: Arc<str>,
    /// The region of its node.
    pub region: Option<Arc<str>>,
    pub entry: Entry,
}

impl Record {
    pub const fn rank(&self) -> Rank {
        (self.entry.as_of, DecisionId(self.entry.id).at(), self.number)
    }

    pub fn to_past(&self) -> PastDecision {
        let entry = &self.entry;
        let decided = entry.decided.as_ref().filter(|decided| decided.revision != NO_REVISION);
        PastDecision {
            revision: decided.map(|decided| decided.revision),
            list_results: decided.map(|decided| decided.list_results.clone()).unwrap_or_default(),
            id: DecisionId(entry.id).to_string().into(),
            as_of: entry.as_of,
            unit: entry.unit.as_deref().map(str::to_owned),
            region: self.region.clone(),
            input: serde_json::from_str(&entry.input).unwrap_or_default(),
            outcome: entry.outcome,
            labels: entry.labels.clone(),
        }
    }
}

/// The number of some decisions, and the least and the greatest `as_of`.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    pub count: u64,
    pub first: TimestampMs,
    pub last: TimestampMs,
}

impl Extent {
    pub const fn of(entry: &Entry) -> Self {
        Self { count: 1, first: entry.as_of, last: entry.as_of }
    }

    pub fn merged(self, other: Self) -> Self {
        let count = self.count + other.count;
        Self { count, first: self.first.min(other.first), last: self.last.max(other.last) }
    }
}

/// Gathered records.
pub(super) struct Records {
    sorted: Sorter<Rank, Record>,
    pub count: u64,
    /// The job's flow and period. Other records only count in windows.
    selection: Option<(String, Period)>,
    /// The selected decisions by their origin.
    pub origins: BTreeMap<Origin, Extent>,
    /// The fields that some record holds as sensitive.
    pub hidden: BTreeSet<String>,
    /// Those of them with a value that only its mark shows to be sensitive.
    pub marked: BTreeSet<String>,
    definitions: BTreeMap<[u8; 32], Vec<String>>,
    /// The latest time before which a node has dropped records.
    retained_since: Option<TimestampMs>,
}

impl Records {
    fn new(handle: &Handle) -> Self {
        Self {
            sorted: Sorter::new(handle.job_access().journal().folder()),
            count: 0,
            selection: None,
            origins: BTreeMap::new(),
            hidden: BTreeSet::new(),
            marked: BTreeSet::new(),
            definitions: BTreeMap::new(),
            retained_since: None,
        }
    }

    pub fn all(&self) -> impl Iterator<Item = Result<Record, RuntimeError>> {
        self.since(TimestampMs(i64::MIN))
    }

    pub fn since(&self, as_of: TimestampMs) -> impl Iterator<Item = Result<Record, RuntimeError>> {
        self.sorted.read(Some((as_of, TimestampMs(i64::MIN), 0))).map(|pair| Ok(pair?.1))
    }

    /// Returns the origin of a record that is a decision of the job's flow and period.
    pub fn selected(&self, record: &Record) -> Option<Origin> {
        let (flow, period) = self.selection.as_ref()?;
        let is_selected = **flow == *record.flow && period.contains(record.entry.as_of);
        record.entry.origin().filter(|_| is_selected)
    }

    fn add(&mut self, handle: &Handle, key: u64, page: Page) -> Result<(), RuntimeError> {
        let flow: Arc<str> = page.flow.into();
        let node = u64::from(JournalId(key).node());
        let region = handle.serving().regions.get(&node).map(|region| Arc::from(&**region));
        for entry in page.entries {
            let one = Extent::of(&entry);
            let flow = Arc::clone(&flow);
            let record = Record { number: self.count, flow, region: region.clone(), entry };
            if let Some(origin) = self.selected(&record) {
                self.origins.entry(origin).and_modify(|it| *it = it.merged(one)).or_insert(one);
            }
            self.sorted.push(record.rank(), &record)?;
            self.count += 1;
        }
        self.hidden.extend(page.hidden);
        self.marked.extend(page.marked);
        self.definitions.extend(page.definitions);
        self.retained_since = self.retained_since.max(page.retained_since);
        Ok(())
    }

    /// Gathers a period of the job's flow, and all that the windows of some versions count for it.
    pub fn gather(
        work: &mut Work<'_>,
        versions: &[&Version],
        period: Period,
    ) -> Result<Self, RuntimeError> {
        let mut labels: BTreeMap<String, Option<&LabelDefinition>> = BTreeMap::new();
        labels.insert(work.flow.clone(), versions.iter().find_map(|it| it.label.as_deref()));
        for version in versions {
            for flow in version.flow.counted_flows() {
                let known = labels.entry(flow.to_string()).or_default();
                *known = known.or(version.flow.counted_label(flow));
            }
        }
        let reach = versions.iter().map(|it| reach_ms(&it.flow)).max().unwrap_or(0);
        let since = period.since.map(|since| TimestampMs(since.0.saturating_sub_unsigned(reach)));
        let mut records = Self::new(work.handle);
        records.selection = Some((work.flow.clone(), period));
        for (flow, label) in labels {
            work.admit_flow(&flow)?;
            records.gather_flow(work, &flow, label, Period { since, ..period })?;
        }
        records.sorted.finish()?;

        for node in work.peers.removed_since(since.unwrap_or_default()) {
            work.note(format!(
                "Node {node} was removed with its journal, so its decisions are missing."
            ));
        }
        if let Some(retained) = records.retained_since.filter(|it| Some(*it) > period.since) {
            work.note(format!("Retention has dropped records before {retained}."));
        }
        Ok(records)
    }

    fn gather_flow(
        &mut self,
        work: &mut Work<'_>,
        flow: &str,
        label: Option<&LabelDefinition>,
        period: Period,
    ) -> Result<(), RuntimeError> {
        let (handle, peers) = (work.handle, work.peers);
        let regions = regions_of_flow(&handle.log().catalogue(), flow).unwrap_or_default();
        let (mut erased, mut unreadable) = (0, 0);
        for node in
            std::iter::once(handle.job_access().node_id().into()).chain(peers.nodes(&regions))
        {
            if let Some(owner) = peers.absent_owner(node) {
                work.note(format!(
                    "Node {owner} is away, so its copy was read, which may lack the newest decisions."
                ));
            }
            let mut from = None;
            loop {
                let label = label.cloned().map(Box::new);
                let query = PageQuery::Records { flow: flow.to_owned(), period, label, from };
                let page = work.wait(read_page(handle, peers, node, query))?;
                erased += page.erased;
                unreadable += page.unreadable;
                let next = page.next.filter(|next| Some(*next) > from);
                self.add(handle, node, page)?;
                work.progress.records = self.count;
                work.step()?;
                let Some(next) = next else { break };
                from = Some(next);
            }
        }
        for (count, cause) in
            [(erased, "their units were erased"), (unreadable, "they cannot be read")]
        {
            if count > 0 {
                work.note(format!("Records of {flow} that are left out because {cause}: {count}."));
            }
        }
        Ok(())
    }

    /// Returns the time from which the windows of a flow lack no dropped record.
    pub fn warm_from(&self, flow: &CompiledFlow) -> Option<TimestampMs> {
        Some(TimestampMs(self.retained_since?.0.saturating_add_unsigned(reach_ms(flow))))
    }

    /// Returns where decisions have their value of a window of this definition, if they have one.
    pub fn position(&self, origin: &Origin, definition: &str) -> Option<usize> {
        let definitions = self.definitions.get(&origin.flow_hash)?;
        definitions.iter().take(origin.windows).position(|it| it == definition)
    }

    /// Returns the value that a decision read for a window of this definition, if it had one.
    #[expect(clippy::option_option, reason = "a recorded value may be unknown")]
    pub fn recorded(&self, entry: &Entry, definition: &str) -> Option<Option<Value>> {
        let decided = entry.decided.as_ref()?;
        let position = self.position(&entry.origin()?, definition)?;
        Some(decided.windows.get(position)?.as_ref().map(Value::from))
    }
}
