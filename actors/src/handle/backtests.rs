//! Backtests on the records of all nodes.
//!
//! ```text
//! order ── compile, check the grant ──> board ──> pages of each journal ──> sort by as_of
//!                                         ^                                      │
//!                                         └──── report, rows <── compare, blame or recall
//! ```
//!
//! A job has one blocking thread, its own windows, and the pace of a reader. It uses neither the
//! rules pool nor the queues of models, and it writes nothing. It lives in the memory of its node.

mod board;
mod compare;
mod gathering;
mod pages;
mod revisions;
mod version;
mod work;

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Change;
use verdict_history::backtest::BacktestOptions;
use verdict_history::{BacktestJob, BacktestRows};
use verdict_journal::DecisionId;

pub(crate) use board::Board;
pub use pages::{Page, PageQuery};

use crate::error::RuntimeError;
use crate::handle::parts::Backtests;
use crate::placement::regions_of_flow;
use board::{Job, Needs};
use compare::Comparison;
use work::Work;

/// The lowest version of the cluster in which every member serves records for backtests.
pub const BACKTESTS_SINCE: u16 = 11;

/// What a person may read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The name of the person's key.
    pub key: String,
    /// The flows of the key; `None` for all.
    pub flows: Option<Vec<String>>,
    /// Whether the key may see sensitive values.
    pub sees_sensitive: bool,
}

impl Grant {
    fn require_flow(&self, flow: &str) -> Result<(), RuntimeError> {
        if self.flows.as_ref().is_none_or(|flows| flows.iter().any(|own| own == flow)) {
            return Ok(());
        }
        Err(refusal(Code::Forbidden, format!("the key {} is not for the flow {flow}", self.key)))
    }

    /// Checks the right to see sensitive values. `cause` says why it is needed.
    fn require_sensitive(&self, cause: &str) -> Result<(), RuntimeError> {
        let detail =
            || format!("{cause}, so it needs the role operator, which the key {} lacks", self.key);
        self.sees_sensitive.then_some(()).ok_or_else(|| refusal(Code::Forbidden, detail()))
    }
}

/// The question of a backtest.
#[derive(Debug, Clone)]
pub enum Question {
    /// What a draft would have changed.
    Compare {
        /// The flow.
        flow: String,
        /// The draft, as changes of the current catalogue.
        draft: Vec<Change>,
        /// The base, in the same form.
        base: Vec<Change>,
        /// Whether the job keeps a row for each decision.
        keeps_rows: bool,
    },
    /// The revision from which a decision came out as it did.
    Blame(String),
    /// The decisions of a flow that a revision altered.
    Recall {
        /// The flow.
        flow: String,
        /// The revision.
        revision: u64,
    },
}

/// A range of `as_of`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// The start.
    pub since: Option<TimestampMs>,
    /// The end, exclusive.
    pub until: Option<TimestampMs>,
}

impl Period {
    fn contains(self, at: TimestampMs) -> bool {
        self.since.is_none_or(|since| since <= at) && self.until.is_none_or(|until| at < until)
    }
}

/// The order for a backtest.
#[derive(Debug, Clone)]
pub struct BacktestOrder {
    /// The question.
    pub question: Question,
    /// The period.
    pub period: Period,
    /// What the report measures.
    pub options: BacktestOptions,
    /// The rights of the person who asks.
    pub grant: Grant,
    /// The `content` of the saved draft that the question is about.
    pub draft: Option<String>,
}

/// The journals besides this node's own. Each has a key whose low 16 bits are the node that decided.
pub trait Peers: Send + Sync + 'static {
    /// Returns the keys of the journals in some regions. No region stands for all.
    fn nodes(&self, regions: &[String]) -> Vec<u64>;

    /// Returns the member that is away, if a journal is its copy.
    fn absent_owner(&self, _key: u64) -> Option<u64> {
        None
    }

    /// Returns the nodes that were removed with their journals from a time on.
    fn removed_since(&self, since: TimestampMs) -> Vec<u64>;

    /// Reads a page of a journal.
    fn read_page(&self, key: u64, query: PageQuery) -> BoxFuture<'_, Result<Page, RuntimeError>>;
}

/// Creates the error of a backtest.
pub fn refusal(code: Code, detail: impl Into<String>) -> RuntimeError {
    RuntimeError::Backtest { code, detail: detail.into() }
}

type Task = Box<dyn FnOnce(&mut Work<'_>) -> Result<(), RuntimeError> + Send>;

impl Backtests<'_> {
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
        let _admitted = self.handle.admit()?;
        self.handle.board.check_room()?;
        let (grant, revision) = (order.grant.clone(), self.core.log.catalogue().revision());
        let draft = order.draft.clone();
        let (flow, needs, task) = self.prepare(order, &*peers).await?;
        for flow in &needs.flows {
            grant.require_flow(flow)?;
            self.check_receiver(flow, self.core.options.node_id.into())?;
        }
        let id = DecisionId::new(
            verdict_supervision::clock::now(),
            self.core.options.node_id,
            rand::random(),
        );
        let stop = self.core.spawner.stop().child_token();
        let status = BacktestJob { draft, ..board::queued(id, flow, revision) };
        let job = Arc::new(Job::new(status, grant, needs, stop));
        self.handle.board.add(Arc::clone(&job))?;
        let (handle, status) = (self.handle.clone(), job.status());
        self.handle.spawn_background("backtest", async move {
            let turn = job.stop.run_until_cancelled(handle.board.turn.lock()).await;
            let (running, own) = (Arc::clone(&job), handle.clone());
            let runtime = tokio::runtime::Handle::current();
            let run = move |_: &_| task(&mut Work::begin(&own, &running, &*peers, runtime)?);
            let result = handle.blocking("backtest", run).await;
            job.end(result);
            handle.board.trim();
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
        let catalogue = self.core.log.catalogue();
        Ok(match question {
            Question::Compare { flow, draft, base, keeps_rows } => {
                grant.require_flow(&flow)?;
                let name = flow.clone();
                let compile = move |core: &_| Comparison::new(core, &name, [draft, base], options);
                let comparison = self.handle.blocking("backtest", compile).await?;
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

    /// Checks that the records of a flow may go to a node.
    fn check_receiver(self, flow: &str, node: u64) -> Result<(), RuntimeError> {
        let regions = regions_of_flow(&self.core.log.catalogue(), flow).unwrap_or_default();
        self.handle.regions().check_receiver(&format!("the flow {flow}"), &regions, node)
    }

    /// Returns a job of this node for a person who asks through the node `reader`.
    fn find(self, id: &str, grant: &Grant, reader: Option<u64>) -> Result<Arc<Job>, RuntimeError> {
        let job = self.handle.board.find(id)?;
        let needs = job.needs();
        for flow in &needs.flows {
            grant.require_flow(flow)?;
            reader.map_or(Ok(()), |node| self.check_receiver(flow, node))?;
        }
        if needs.is_sensitive {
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
        Ok(self.find(id, grant, reader)?.status())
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
        Ok(job.status())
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
        self.find(id, grant, reader)?.page(offset)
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
        self.check_receiver(&page.flow, reader)?;
        let is_voter = self.core.log.members().get(reader).is_some_and(|member| member.voter);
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
        let _admitted = self.handle.admit()?;
        self.handle.blocking("backtest page", move |core| pages::read(core, &query)).await
    }
}
