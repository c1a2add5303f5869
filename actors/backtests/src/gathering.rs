//! The records of all nodes in the order of `as_of`. Clients set it freely, so they are sorted here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_actors::backtests::{Period, refusal};
use verdict_actors::placement::regions_of_flow;
use verdict_actors::{Handle, RuntimeError};
use verdict_config::definition::LabelDefinition;
use verdict_config::{Code, TimestampMs, Value};
use verdict_decisions::CompiledFlow;
use verdict_journal::{DecisionId, JournalId};

use crate::pages::{self, Entry, Page, PageQuery};
use crate::peers::Peers;
use crate::version::{Version, reach_ms};
use crate::work::Work;

/// The most memory for the records of a job.
const BYTES_MAX: usize = 512 << 20;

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
    let (flow, mut records) = (page.flow.clone(), Records::default());
    records.add(handle, node, page)?;
    Ok((flow, records))
}

/// Gathered records.
#[derive(Default)]
pub(super) struct Records {
    /// Each with its flow.
    pub entries: Vec<(Arc<str>, Entry)>,
    /// The fields that some record holds as sensitive.
    pub hidden: BTreeSet<String>,
    definitions: BTreeMap<[u8; 32], Vec<String>>,
    /// The latest time before which a node has dropped records.
    retained_since: Option<TimestampMs>,
    bytes: usize,
}

impl Records {
    fn add(&mut self, handle: &Handle, key: u64, page: Page) -> Result<(), RuntimeError> {
        self.bytes += page.entries.iter().map(Entry::bytes).sum::<usize>();
        if self.bytes > BYTES_MAX {
            let (count, limit) = (self.entries.len(), BYTES_MAX >> 20);
            let detail = format!(
                "the period and the windows before it have more than {count} records, which fill the \
                 {limit} MiB of a backtest: shorten the period"
            );
            return Err(refusal(Code::BacktestLimit, detail));
        }
        let flow: Arc<str> = page.flow.into();
        let node = u64::from(JournalId(key).node());
        let region = handle.serving().regions.get(&node).map(|region| Arc::from(&**region));
        let place = |mut entry: Entry| {
            entry.region.clone_from(&region);
            (Arc::clone(&flow), entry)
        };
        self.entries.extend(page.entries.into_iter().map(place));
        self.hidden.extend(page.hidden);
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
        let mut records = Self::default();
        for (flow, label) in labels {
            work.admit_flow(&flow)?;
            records.gather_flow(work, &flow, label, Period { since, ..period })?;
        }
        for node in work.peers.removed_since(since.unwrap_or_default()) {
            work.note(format!(
                "Node {node} was removed with its journal, so its decisions are missing."
            ));
        }
        if let Some(retained) = records.retained_since.filter(|it| Some(*it) > period.since) {
            work.note(format!("Retention has dropped records before {retained}."));
        }
        // The sort is stable, so one node's decisions of one millisecond keep their order.
        records.entries.sort_by_key(|(_, entry)| (entry.as_of, DecisionId(entry.id).at()));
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
                work.progress.records = self.entries.len() as u64;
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

    /// Returns the value that a decision read for a window of this definition, if it had one.
    #[expect(clippy::option_option, reason = "a recorded value may be unknown")]
    pub fn recorded(&self, entry: &Entry, definition: &str) -> Option<Option<Value>> {
        let decided = entry.decided.as_ref()?;
        let position =
            self.definitions.get(&decided.flow_hash)?.iter().position(|it| it == definition)?;
        Some(decided.windows.get(position)?.as_ref().map(Value::from))
    }
}
