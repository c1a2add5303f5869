//! The duty that chooses the thresholds for target accuracies.
//!
//! The book has the reviewers' codes, and the journals have the inputs. Each version of a flow
//! classifies these inputs anew, so a retrained model needs no new reviews.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::samples::{SampleQuery, SetupHash};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::Source;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_decisions::accuracy::{CheckedRow, FlowAccuracy};
use verdict_journal::DecisionId;

use super::compute;
use super::intake::{check_started, look_up_by};
use crate::People;
use crate::case_book::Book;
use crate::handle::{Agent, Incoming, Leader};
use crate::leader_calls::Asked;

/// The most decisions of one request, so that an encoder responds within the timeout.
const PAGE_ROWS_MAX: usize = 8;

/// The results of one version of a flow, by decision; `None` where it has no record or asks no model.
type CheckedRows = BTreeMap<u128, Option<CheckedRow>>;

/// The leader's question to a journal. Its response has only probabilities.
#[derive(Serialize, Deserialize)]
pub(crate) struct SampleRequest(SampleQuery);

impl Topic for SampleRequest {
    type Feature = People;
    const NAME: &'static str = "accuracy";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Vec<(u128, Option<CheckedRow>)>;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        Ok(incoming.runtime.records().check_sample(self.0).await?)
    }
}

/// The duty.
pub(crate) struct ChooseThresholds {
    runtime: Handle,
    flows: BTreeMap<String, Measurement>,
}

/// What the duty remembers of one flow.
#[derive(Default)]
struct Measurement {
    rows: BTreeMap<SetupHash, CheckedRows>,
    /// The reviewers' codes with which the rows were compared.
    codes: BTreeMap<u128, String>,
    /// The number of the book's writes and the versions for which the thresholds are current.
    done: Option<(u64, Vec<SetupHash>)>,
}

/// One flow in one run.
struct Round<'a> {
    cluster: &'a People,
    runtime: &'a Handle,
    flow: &'a str,
    target: f64,
}

impl LeaderDuty for ChooseThresholds {
    type Feature = People;
    const NAME: &'static str = "accuracy";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), flows: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let targets = find_targets(&self.runtime);
        self.flows.retain(|flow, _| targets.contains_key(flow));

        // The overlay of a rollout appears without a change of the log.
        let mut result = Ok(if targets.is_empty() { Next::Change } else { Next::Period });
        for (flow, &target) in &targets {
            let round = Round { cluster: &leader.cluster, runtime: &self.runtime, flow, target };
            let measured = round.measure(self.flows.entry(flow.clone()).or_default()).await;
            result = measured.and(result);
        }
        result
    }
}

/// Returns the target of each flow that has one, or gets one by a rollout.
fn find_targets(runtime: &Handle) -> BTreeMap<String, f64> {
    let state = runtime.serving();
    let targets = state.flows.iter().filter_map(|(name, served)| {
        let of_rollout =
            || state.rollouts.of_flow(name)?.other_flow()?.flow.definition().accuracy();
        Some((name.clone(), served.flow.definition().accuracy().or_else(of_rollout)?.target))
    });
    targets.collect()
}

impl Round<'_> {
    async fn measure(&self, known: &mut Measurement) -> Result<(), ClusterError> {
        let book = self.cluster.book().await?;
        let setups = self.runtime.records().classifier_setups(self.flow);
        let state = Some((book.head.writes, setups.clone()));
        if known.done == state {
            return Ok(());
        }

        let flow = self.flow.to_owned();
        let sample = compute(move || book.sample(&flow)).await?;
        known.rows.retain(|setup, _| setups.contains(setup));

        // A decision can leave the sample, or get another code in a second case.
        for checked in known.rows.values_mut() {
            checked.retain(|id, _| known.codes.get(id) == sample.codes.get(id));
        }
        known.codes.clone_from(&sample.codes);

        // Two versions with one classifier must not count a decision twice.
        let mut seen = BTreeSet::new();
        let mut rows = Vec::new();
        for setup in setups {
            let checked = known.rows.entry(setup).or_default();
            self.check(setup, &sample.codes, checked).await?;
            for (id, row) in checked {
                let is_new = |row: &CheckedRow| seen.insert((*id, row.classifier().to_owned()));
                rows.extend(row.clone().filter(is_new));
            }
        }
        let labels = seen.iter().map(|(id, _)| id).collect::<BTreeSet<_>>().len();

        let flow = self.flow.to_owned();
        let target = self.target;
        let measured = compute(move || FlowAccuracy::measure(&flow, target, labels, &rows)).await?;
        let accuracy = FlowAccuracy { waiting: sample.waiting, ..measured };

        let saving = self.cluster.change_book(|book| {
            book.set_accuracy(&accuracy);
            Ok(())
        });
        saving.await?;
        known.done = state;
        Ok(())
    }

    /// Brings the results of one version up to the sample.
    async fn check(
        &self,
        setup: SetupHash,
        codes: &BTreeMap<u128, String>,
        checked: &mut CheckedRows,
    ) -> Result<(), ClusterError> {
        let new: Vec<u128> = codes.keys().copied().filter(|id| !checked.contains_key(id)).collect();

        let ask = |source: Source, ids: Vec<u128>| {
            let codes = ids.into_iter().filter_map(|id| Some((id, codes.get(&id)?.clone())));
            let query = SampleQuery { flow: self.flow.to_owned(), setup, codes: codes.collect() };
            self.cluster.ask_part(self.runtime, Part::Other(source), SampleRequest(query))
        };
        for page in new.chunks(PAGE_ROWS_MAX) {
            let ids = page.iter().copied().map(DecisionId).collect();
            let found = look_up_by(self.cluster, self.runtime, ids, ask, |row| row.0).await;
            let found = found.complete()?;

            checked.extend(page.iter().map(|id| (*id, None)));
            checked.extend(found);
        }
        Ok(())
    }
}

impl Asked<'_> {
    /// Returns the samples of those flows of a queue that have a target accuracy.
    pub(super) fn list_accuracies(&self, book: &Book, queue: &str) -> Vec<FlowAccuracy> {
        let state = self.runtime.serving();
        let flows = state.flows.values().map(|served| served.flow.definition());
        flows
            .filter(|flow| flow.queue() == Some(queue))
            .filter(|flow| flow.accuracy().is_some() && self.may_read(&flow.flow))
            .filter_map(|flow| book.accuracy(&flow.flow))
            .collect()
    }
}
