//! The trial of changed flows with recent requests.
//!
//! Each member tries its own records and responds with counts, so no record leaves its node.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use verdict_compiler::{FlowChange, ObjectFinding, TrafficTrial, TrialCounts, TrialPeriod};
use verdict_config::TimestampMs;
use verdict_consensus::Proof;
use verdict_journal::SearchQuery;
use verdict_supervision::clock;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;
use crate::search::{Reader, Search, View};

/// The period is read in parts, so that the sample of a busy flow is not only of its last seconds.
const PARTS: i64 = 6;
const PART_RECORDS_MAX: usize = 1_000;
/// The time for one member.
const TIMEOUT: Duration = Duration::from_secs(8);

impl Changes<'_> {
    /// Tries a changed flow with this node's records.
    ///
    /// # Errors
    /// The records cannot be read.
    pub async fn try_own_requests(self, change: FlowChange) -> Result<TrialCounts, RuntimeError> {
        let now = clock::now();
        let part_ms = change.period.millis() / PARTS;
        let start_of = |part: i64| TimestampMs(now.0 - part * part_ms);

        let mut sample = Vec::new();
        for part in 1..=PARTS {
            let query = SearchQuery {
                flow: Some(change.flow.clone()),
                since: Some(start_of(part)),
                until: (part > 1).then(|| start_of(part - 1)),
                limit: PART_RECORDS_MAX,
                ..SearchQuery::default()
            };
            let search = Search { query, ..Search::default() };
            let reader = Reader { flows: None, sees_sensitive: false, region: None };
            let page = self.handle.records().page(search, reader, View::Record).await?;
            sample.extend(page.lines.into_iter().map(|line| line.json));
        }

        let judge = move |core: &RuntimeCore| {
            let catalogue = core.log.catalogue();
            let Some(mut trial) = TrafficTrial::begin(&change, catalogue.former_fields()) else {
                return Ok(TrialCounts::default());
            };
            sample.iter().for_each(|record| trial.add_record(record));
            Ok(trial.into_counts())
        };
        self.handle.blocking("recent requests", judge).await
    }

    /// Returns the findings about changed flows, from the records of all members.
    pub(super) async fn try_recent_requests(
        self,
        flows: &[FlowChange],
        proof: Option<&Proof>,
    ) -> Vec<ObjectFinding> {
        let trials = flows.iter().map(|change| self.try_in_cluster(change, proof));
        join_all(trials).await.concat()
    }

    async fn try_in_cluster(
        self,
        change: &FlowChange,
        proof: Option<&Proof>,
    ) -> Vec<ObjectFinding> {
        let catalogue = self.core.log.catalogue();
        for period in [TrialPeriod::Hour, TrialPeriod::Day] {
            let change = FlowChange { period, ..change.clone() };
            let Some(mut trial) = TrafficTrial::begin(&change, catalogue.former_fields()) else {
                break;
            };

            let gaps = self.ask_members(&mut trial, &change, proof).await;
            let mut findings = trial.findings();
            if !gaps.is_empty() && trial.can_harm() {
                findings.push(trial.incomplete(&gaps.join("; ")));
            }
            if trial.has_requests() || !gaps.is_empty() {
                return findings;
            }
        }
        Vec::new()
    }

    /// Adds the counts of all members to a trial. Returns the cause for each member that sent none.
    async fn ask_members(
        self,
        trial: &mut TrafficTrial,
        change: &FlowChange,
        proof: Option<&Proof>,
    ) -> Vec<String> {
        let own = u64::from(self.core.options.node_id);
        let mut nodes = vec![own];
        if self.core.peers.is_some() {
            let placement = self.core.placement();
            let members = placement.members().iter().map(|member| member.node_id);
            nodes.extend(members.filter(|node_id| *node_id != own));
        }

        let asking = nodes.iter().map(|node_id| self.try_at(*node_id, change, proof));
        let responses = join_all(asking).await;

        let mut gaps = Vec::new();
        for (node_id, response) in nodes.iter().zip(responses) {
            match response {
                Ok(counts) => trial.add_counts(counts),
                Err(cause) => gaps.push(format!("node {node_id}: {cause}")),
            }
        }
        gaps
    }

    async fn try_at(
        self,
        node_id: u64,
        change: &FlowChange,
        proof: Option<&Proof>,
    ) -> Result<TrialCounts, String> {
        let is_own = node_id == u64::from(self.core.options.node_id);
        let trying = async {
            match &self.core.peers {
                Some(peers) if !is_own => peers.try_requests(node_id, change, proof).await,
                _ => self.try_own_requests(change.clone()).await.map_err(|error| error.to_string()),
            }
        };
        let late = |_| Err(format!("no response within {TIMEOUT:?}"));
        timeout(TIMEOUT, trying).await.unwrap_or_else(late)
    }
}
