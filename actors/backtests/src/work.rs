//! The thread of a running backtest: its pace, its progress, and its rights.

use std::collections::BTreeSet;
use std::time::Instant;

use verdict_actors::placement::regions_of_flow;
use verdict_actors::{Handle, RuntimeError};
use verdict_history::{BacktestProgress, BacktestState};
use verdict_supervision::pace::Pace;

use crate::board::Job;
use crate::peers::Peers;

/// Checks that the records of a flow may go to a node.
pub(super) fn check_receiver(handle: &Handle, flow: &str, node: u64) -> Result<(), RuntimeError> {
    let regions = regions_of_flow(&handle.log().catalogue(), flow).unwrap_or_default();
    handle.regions().check_receiver(&format!("the flow {flow}"), &regions, node)
}

pub(super) struct Work<'a> {
    pub handle: &'a Handle,
    pub job: &'a Job,
    pub peers: &'a dyn Peers,
    pub flow: String,
    pub progress: BacktestProgress,
    /// What the result cannot know.
    pub notes: Vec<String>,
    runtime: tokio::runtime::Handle,
    pace: Pace,
}

impl<'a> Work<'a> {
    pub fn begin(
        handle: &'a Handle,
        job: &'a Job,
        peers: &'a dyn Peers,
        runtime: tokio::runtime::Handle,
    ) -> Result<Self, RuntimeError> {
        job.update(|shared| shared.status.state = BacktestState::Running);
        let pace = Pace::new(Instant::now(), handle.job_access().journal().records_written());
        let (flow, progress) = (job.status().flow, BacktestProgress::default());
        let mut work =
            Self { handle, job, peers, flow, progress, notes: Vec::new(), runtime, pace };
        work.step().map(|()| work)
    }

    /// Publishes the progress, and rests beside live decisions. Fails once the job must stop.
    pub fn step(&mut self) -> Result<(), RuntimeError> {
        self.job.update(|shared| shared.status.progress = self.progress);
        self.pace.rest(self.handle.job_access().journal().records_written());
        if self.job.stop.is_cancelled() { Err(RuntimeError::Draining) } else { Ok(()) }
    }

    /// Begins the progress of a pass with a number of steps.
    pub const fn begin_pass(&mut self, total: u64) {
        self.progress.done = 0;
        self.progress.total = total;
    }

    /// Counts a step of the pass as done.
    pub fn advance(&mut self) -> Result<(), RuntimeError> {
        self.progress.done += 1;
        self.step()
    }

    /// Blocks until a future ends or the job must stop.
    pub fn wait<T>(
        &mut self,
        future: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        let result = self.runtime.block_on(self.job.stop.run_until_cancelled(future));
        self.pace.resume(Instant::now());
        result.ok_or(RuntimeError::Draining)?
    }

    pub fn note(&mut self, text: String) {
        if !self.notes.contains(&text) {
            self.notes.push(text);
        }
    }

    /// Checks that the job may read a flow, and makes that a need of its readers.
    pub fn admit_flow(&self, flow: &str) -> Result<(), RuntimeError> {
        self.job.grant.require_flow(flow)?;
        check_receiver(self.handle, flow, self.handle.job_access().node_id().into())?;
        self.job.update(|shared| shared.needs.flows.extend([flow.to_owned()]));
        Ok(())
    }

    /// Does the same for the fields that the job reads and that records hold as sensitive.
    pub fn admit_fields(
        &self,
        read: &BTreeSet<String>,
        hidden: &BTreeSet<String>,
    ) -> Result<(), RuntimeError> {
        if let Some(name) = read.intersection(hidden).next() {
            self.job
                .grant
                .require_sensitive(&format!("the backtest reads the sensitive field {name}"))?;
            self.job.update(|shared| shared.needs.is_sensitive = true);
        }
        Ok(())
    }
}
