//! The backtests of one node: starting, reading and cancelling jobs, and serving pages.

use std::sync::Arc;

use verdict_actors::backtests::{BacktestOrder, Grant, Question};
use verdict_actors::job_access::JobAccess;
use verdict_actors::{Handle, RuntimeError};
use verdict_config::FieldType;
use verdict_decisions::CompiledFlow;
use verdict_history::{BacktestJob, BacktestRows};
use verdict_journal::DecisionId;

use crate::board::{self, Board, Job, Needs};
use crate::compare::{Comparison, fields};
use crate::pages::{self, Page, PageQuery};
use crate::peers::Peers;
use crate::work::{Work, check_receiver};
use crate::{gathering, revisions};

type Task = Box<dyn FnOnce(&mut Work<'_>) -> Result<(), RuntimeError> + Send>;

fn outlives_erasure(flow: &CompiledFlow, name: &str) -> bool {
    let mark = flow.definition().fields.get(name).and_then(|field| field.sensitive);
    mark == Some(false)
        || flow.column(name).is_some_and(|column| {
            !matches!(column.field_type, FieldType::String | FieldType::Symbol | FieldType::Set)
        })
}

/// The backtests of a node.
#[derive(Clone, Copy)]
pub struct Backtests<'a> {
    handle: &'a Handle,
    access: JobAccess<'a>,
}

impl<'a> Backtests<'a> {
    /// Returns the backtests of a handle's node. Pages come from the handle's journal.
    #[must_use]
    pub const fn new(handle: &'a Handle) -> Self {
        Self { handle, access: handle.job_access() }
    }

    /// Checks an order, and starts its job.
    ///
    /// # Errors
    /// `Check` with the faults of the draft or the base, `Overloaded` while too many jobs wait, or
    /// the grant or this node's region does not cover what the job reads.
    pub async fn start(
        self,
        order: BacktestOrder,
        peers: Arc<dyn Peers>,
    ) -> Result<BacktestJob, RuntimeError> {
        let _admitted = self.access.admit()?;
        let board = self.access.state::<Board>();
        board.check_room()?;
        let (grant, revision) = (order.grant.clone(), self.access.log().catalogue().revision());
        let draft = order.draft.clone();
        let (flow, needs, task) = self.prepare(order, &*peers).await?;
        for flow in &needs.flows {
            grant.require_flow(flow)?;
            check_receiver(self.handle, flow, self.access.node_id().into())?;
        }
        let id = DecisionId::new(
            verdict_supervision::clock::now(),
            self.access.node_id(),
            rand::random(),
        );
        let stop = self.access.stop_token();
        let status = BacktestJob { draft, ..board::queued(id, flow, revision) };
        let job = Arc::new(Job::new(status, grant, needs, stop));
        board.add(Arc::clone(&job))?;
        let (handle, status) = (self.handle.clone(), job.status());
        self.handle.spawn_background("backtest", async move {
            let turn = job.stop.run_until_cancelled(board.turn.lock()).await;
            let (running, own) = (Arc::clone(&job), handle.clone());
            let runtime = tokio::runtime::Handle::current();
            let run =
                move |_: JobAccess<'_>| task(&mut Work::begin(&own, &running, &*peers, runtime)?);
            let result = handle.job_access().blocking("backtest", run).await;
            job.end(result);
            board.trim();
            drop(turn);
        });
        Ok(status)
    }

    /// Returns the flow of an order, what a reader of its result needs, and its work.
    async fn prepare(
        self,
        order: BacktestOrder,
        peers: &dyn Peers,
    ) -> Result<(String, Needs, Task), RuntimeError> {
        let BacktestOrder { question, period, options, grant, .. } = order;
        if period.since.zip(period.until).is_some_and(|(since, until)| since >= until) {
            return Err(RuntimeError::Invalid("`since` must be before `until`".to_owned()));
        }
        let catalogue = self.access.log().catalogue();
        Ok(match question {
            Question::Compare { flow, draft, base, keeps_rows } => {
                grant.require_flow(&flow)?;
                let name = flow.clone();
                let compile = move |access: JobAccess<'_>| {
                    Comparison::new(access, &name, [draft, base], options)
                };
                let comparison = self.access.blocking("backtest", compile).await?;
                let needs = comparison.needs(&self.handle.serving(), &grant)?;
                (flow, needs, Box::new(move |work| comparison.run(work, period, keeps_rows)))
            }
            Question::Blame(id) => {
                let (flow, single) = gathering::find_decision(self.handle, peers, &id).await?;
                let task: Task = Box::new(move |work| revisions::blame(work, &catalogue, &single));
                (flow.clone(), Needs::of_flow(flow), task)
            }
            Question::Recall { flow, revision } => {
                grant.require_flow(&flow)?;
                let search = revisions::RecallSearch::new(catalogue, revision, options)?;
                (flow.clone(), Needs::of_flow(flow), Box::new(move |work| search.run(work, period)))
            }
        })
    }

    /// Returns a job of this node for a person who asks through the node `reader`.
    fn find(self, id: &str, grant: &Grant, reader: Option<u64>) -> Result<Arc<Job>, RuntimeError> {
        let job = self.access.state::<Board>().find(id)?;
        let needs = job.needs();
        for flow in &needs.flows {
            grant.require_flow(flow)?;
            reader.map_or(Ok(()), |node| check_receiver(self.handle, flow, node))?;
        }

        let served = self.handle.serving();
        let is_marked_since = needs
            .flows
            .iter()
            .filter_map(|flow| served.flows.get(flow))
            .any(|served| fields(&served.flow, true).any(|name| needs.fields.contains(&name)));
        if needs.is_sensitive || is_marked_since {
            grant.require_sensitive("the backtest has read a sensitive value")?;
        }
        Ok(job)
    }

    /// Returns a job of this node. `reader` is the member that forwards the request, if any.
    ///
    /// # Errors
    /// This node has no such job, or the grant or the reader's region does not cover it.
    pub fn status(
        self,
        id: &str,
        grant: &Grant,
        reader: Option<u64>,
    ) -> Result<BacktestJob, RuntimeError> {
        Ok(self.without_erased_texts(self.find(id, grant, reader)?.status()))
    }

    /// Removes the segments that may name a unit which was erased after the job's start.
    fn without_erased_texts(self, mut job: BacktestJob) -> BacktestJob {
        let started = job.id.parse::<DecisionId>().map(DecisionId::at).unwrap_or_default();
        let erasures = self.access.journal().erased_since(started);
        let has_erasure = erasures.iter().any(|(_, ordered_ms)| *ordered_ms >= started.0);
        let Some(report) = job.report.as_mut().filter(|_| has_erasure) else { return job };

        let state = self.handle.serving();
        let flow = state.flows.get(&job.flow).map(|served| &served.flow);
        let count = report.segments.len();
        report
            .segments
            .retain(|segment| flow.is_some_and(|flow| outlives_erasure(flow, &segment.column)));
        if report.segments.len() < count {
            let note = "A unit was erased since, so segments by texts are left out: run it again.";
            report.notes.push(note.to_owned());
        }
        job
    }

    /// Cancels a job of this node, unless it has ended.
    ///
    /// # Errors
    /// Those of [`Self::status`], or the job is that of another key and the person is no operator.
    pub fn cancel(
        self,
        id: &str,
        grant: &Grant,
        reader: Option<u64>,
    ) -> Result<BacktestJob, RuntimeError> {
        let job = self.find(id, grant, reader)?;
        if job.grant.key != grant.key {
            grant.require_sensitive("this cancels the backtest of another key")?;
        }
        job.cancel();
        Ok(self.without_erased_texts(job.status()))
    }

    /// Returns a page of a job's rows.
    ///
    /// # Errors
    /// Those of [`Self::status`], or the job is not done or has kept no rows.
    pub fn rows(
        self,
        id: &str,
        offset: u64,
        grant: &Grant,
        reader: Option<u64>,
    ) -> Result<BacktestRows, RuntimeError> {
        self.find(id, grant, reader)?.page(offset, self.access.journal())
    }

    /// Reads a page of this node's journal for the job of another member. Sensitive values go only
    /// to a voter, or for a person who may see them.
    ///
    /// # Errors
    /// The grant or the reader's region does not cover the records, or the journal fails.
    pub async fn serve_page(
        self,
        query: PageQuery,
        grant: &Grant,
        reader: u64,
    ) -> Result<Page, RuntimeError> {
        if let PageQuery::Decision(id) = &query {
            self.handle.regions().check_record_receiver(id, reader).await?;
        }
        let page = self.read_page(query).await?;
        grant.require_flow(&page.flow)?;
        check_receiver(self.handle, &page.flow, reader)?;
        let is_voter = self.access.log().members().get(reader).is_some_and(|member| member.voter);
        if !is_voter && !page.hidden.is_empty() {
            grant.require_sensitive(
                "the records have sensitive fields, and the backtest's node is no voter",
            )?;
        }
        Ok(page)
    }

    /// Reads a page for a job of this node.
    ///
    /// # Errors
    /// The journal lacks the decision, or fails.
    pub async fn read_page(self, query: PageQuery) -> Result<Page, RuntimeError> {
        pages::read_page(self.access, query).await
    }
}
