//! The duty that pushes the journals of this node to one holder.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use verdict_actors::RuntimeError;
use verdict_actors::journals::{CopyState, Reach};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next, report_failed_step};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_journal::{CopyLink, Journal, JournalId, JournalRole, LinkProgress, Place};

use super::comparison::{continues, read_master, request_holdings};
use super::repair::take_erasures;
use super::{Action, CopyRequest, blocking, permitted_holders, tell_rest, within};
use crate::handle::Agent;

/// The pause between pushes while the holder lacks more. It leaves the disk to decisions.
const BACKLOG_PAUSE: Duration = Duration::from_millis(10);
/// The interval of empty pushes, which detect the loss of a holder.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The timeout of a push, to which each MiB adds a second.
const PUSH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The time for which a holder may fail before the next member is tried.
const FAILOVER_AFTER: Duration = Duration::from_millis(600);
/// The least time until a holder that has failed is tried again, and one whose disk has.
const RETRY_AFTER: Duration = Duration::from_secs(3);
const DISK_RETRY_AFTER: Duration = Duration::from_secs(60);
/// The timeout of a link's beginning if another member could hold the copy, and if none could.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(3);
const LAST_BEGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Pushes in a row that take over half of their timeout, after which a holder is passed over, and the
/// least time for which it is.
const SLOW_PUSHES_MAX: u32 = 3;
const SLOW_RETRY_AFTER: Duration = Duration::from_secs(15);

/// The duty that keeps the copies of this node's journals current.
#[derive(Default)]
pub(crate) struct PushCopies {
    holder: Option<u64>,
    /// The link of each journal to the holder.
    links: BTreeMap<JournalId, Link>,
    failing_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Holder {
    node: u64,
    /// Whether another member may hold the copy, and has not failed.
    has_successor: bool,
}

struct Link {
    link: CopyLink,
    pushed_at: Instant,
    /// The last pushes in a row that were slow.
    slow_pushes: u32,
    /// Whether the holder has been told that this node rests.
    is_resting: bool,
}

/// The reason why a link has ended.
enum Failure {
    /// Another holder would not help.
    Here(ClusterError),
    Holder(ClusterError),
}

impl Duty for PushCopies {
    type Feature = crate::Records;
    const NAME: &'static str = "copies";
    const PERIOD: Duration = Duration::from_millis(200);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (log, copying) = (agent.cluster.log(), agent.runtime.journals().copying());
        copying.wake_holder(self.end_rest(agent)).await;
        let is_wanted = copying.is_on && log.members().members.len() > 1;
        let permitted =
            if is_wanted { permitted_holders(&agent.cluster, &agent.runtime) } else { Vec::new() };
        // The best one that has not failed, or else the one that failed first.
        let holder =
            permitted.iter().copied().min_by_key(|it| copying.failed.lock().get(it).copied());
        if self.holder != holder {
            *self = Self { holder, ..Self::default() };
        }
        let reach = match holder {
            _ if !is_wanted => Reach::Unwanted,
            None => Reach::Forbidden,
            Some(holder) if copying.failed.lock().contains_key(&holder) => Reach::Unreachable,
            Some(_) => Reach::Reachable,
        };
        let journals = if is_wanted { agent.runtime.journals().owned() } else { Vec::new() };
        copying.states.send_modify(|states| {
            states.reach = reach;
            states.journals.retain(|_, _| is_wanted);
            for id in journals.iter().map(Journal::id) {
                let (end, current_at) = (Place::default(), Instant::now());
                let new = CopyState { holder: None, end, is_complete: false, current_at };
                let state = states.journals.entry(id).or_insert(new);
                state.holder.take_if(|_| !self.links.contains_key(&id));
            }
        });
        let Some(node) = holder else { return Ok(Next::Period) };
        let is_successor =
            |other: &u64| *other != node && !copying.failed.lock().contains_key(other);
        let holder = Holder { node, has_successor: permitted.iter().any(is_successor) };
        Ok(self.push_all(agent, holder, &journals).await)
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.runtime.journals().copying().wanted.notified().await;
    }
}

impl PushCopies {
    async fn end_rest(&mut self, agent: &Agent) {
        self.links.values_mut().for_each(|link| link.is_resting = false);
        if let Some(holder) = self.holder
            && tell_rest(&agent.cluster, &agent.runtime, holder, false).await.is_err()
        {
            // The start of a link ends the rest too.
            self.links.clear();
        }
    }

    async fn push_all(&mut self, agent: &Agent, to: Holder, journals: &[Journal]) -> Next {
        let started = Instant::now();

        // A link that fails is not put back, so the next run opens another.
        let mut pushes = Vec::new();
        for journal in journals {
            pushes.push(push(agent, to, journal, self.links.remove(&journal.id())));
        }
        let results = join_all(pushes).await;

        let holder = to.node;
        let mut next = Next::Period;
        let mut refusal = None;
        for (id, result) in journals.iter().map(Journal::id).zip(results) {
            match result {
                Ok(link) => {
                    let progress = link.link.progress();
                    record_progress(agent, id, holder, progress, started);
                    if progress.has_more {
                        next = Next::After(BACKLOG_PAUSE);
                    }
                    self.links.insert(id, link);
                }
                Err(Failure::Here(error)) => report_failed_step(&format!("copying {id}"), &error),
                Err(Failure::Holder(error)) => refusal = Some(error),
            }
        }

        let copying = agent.runtime.journals().copying();
        if to.has_successor && self.links.values().any(|it| it.slow_pushes >= SLOW_PUSHES_MAX) {
            tracing::info!(holder, "a member takes the copy of this node's records too slowly");
            copying.failed.lock().insert(holder, Instant::now() + SLOW_RETRY_AFTER);
            return Next::After(Duration::ZERO);
        }

        let Some(error) = refusal else {
            self.failing_since = None;
            if copying.failed.lock().remove(&holder).is_some() {
                copying.states.send_modify(|states| states.reach = Reach::Reachable);
            }
            return next;
        };
        if self.failing_since.get_or_insert(started).elapsed() < FAILOVER_AFTER {
            return Next::Period;
        }

        let pause = if error.code == Code::StorageFailed { DISK_RETRY_AFTER } else { RETRY_AFTER };
        if copying.failed.lock().insert(holder, Instant::now() + pause).is_some() {
            return Next::Period;
        }
        tracing::info!(holder, code = %error.code, %error, "a member takes no copy of this node's records");
        Next::After(Duration::ZERO)
    }
}

fn record_progress(agent: &Agent, id: JournalId, holder: u64, progress: LinkProgress, at: Instant) {
    agent.runtime.journals().copying().states.send_modify(|states| {
        let Some(state) = states.journals.get_mut(&id) else { return };
        (state.holder, state.is_complete) = (Some(holder), progress.is_complete);
        if let Some(end) = progress.reached {
            (state.end, state.current_at) = (end, at);
        }
    });
}

/// Sends the next push of a journal, unless the holder has everything. Begins a link if there is none.
async fn push(
    agent: &Agent,
    holder: Holder,
    journal: &Journal,
    link: Option<Link>,
) -> Result<Link, Failure> {
    let is_idle = link.as_ref().is_some_and(|known| known.link.is_idle(journal));
    let (mut link, slow_pushes, mut is_resting) = match link {
        Some(known) if is_idle && known.pushed_at.elapsed() < HEARTBEAT => return Ok(known),
        Some(known) => (known.link, known.slow_pushes, known.is_resting),
        None => (begin(agent, holder, journal).await?, 0, false),
    };
    if is_idle && !is_resting && may_rest(agent, holder.node, journal) {
        agent.runtime.journals().copying().begin_rest();
        // A decision from before the rest began has not waited.
        is_resting = link.is_idle(journal);
        if is_resting {
            let telling = tell_rest(&agent.cluster, &agent.runtime, holder.node, true);
            telling.await.map_err(Failure::Holder)?;
        }
    }
    let end = journal
        .sync_to_end()
        .await
        .map_err(|error| Failure::Here(RuntimeError::from(error).into()))?;
    let read = journal.clone();
    let reading = blocking(move || Ok((link.next_push(&read, end)?, link)));
    let (push, link) = reading.await.map_err(Failure::Here)?;
    // The push may have records of a flow that is newer than the choice of the holder.
    if !permitted_holders(&agent.cluster, &agent.runtime).contains(&holder.node) {
        return Err(Failure::Here(ClusterError::refused("the holder is no longer permitted")));
    }
    let bytes = push.bytes();
    let request = CopyRequest { journal: journal.id(), action: Action::Push(push) };
    let timeout = PUSH_TIMEOUT + Duration::from_secs(bytes >> 20);
    let sent_at = Instant::now();
    within(timeout, agent.cluster.request(holder.node, &request)).await.map_err(Failure::Holder)?;
    metrics::counter!("verdict_journal_copy_bytes_total").increment(bytes);
    let slow_pushes = match sent_at.elapsed() > timeout / 2 {
        true => slow_pushes.saturating_add(1),
        // An empty push does not use the holder's disk.
        false if bytes == 0 => slow_pushes,
        false => 0,
    };
    Ok(Link { link, pushed_at: Instant::now(), slow_pushes, is_resting })
}

/// Returns whether a decision can wait for a notice to the holder. Another region is too far.
fn may_rest(agent: &Agent, holder: u64, journal: &Journal) -> bool {
    let (cluster, placement) = (&agent.cluster, agent.cluster.placement());
    let is_near = placement.region_of(holder) == placement.region_of(cluster.node_id());
    is_near && journal.role() == JournalRole::Own
}

/// Begins a link. If the holder has frames that this node has lost, it sets that copy aside.
async fn begin(agent: &Agent, holder: Holder, journal: &Journal) -> Result<CopyLink, Failure> {
    let master = read_master(journal).await.map_err(Failure::Here)?;
    let open = async {
        let holdings = request_holdings(agent, holder.node, journal, master.clone(), false).await?;
        let is_continued = continues(agent, holder.node, journal, &holdings).await?;
        Ok(is_continued.then_some(holdings))
    };
    // The last member gets the time that it needs.
    let timeout = if holder.has_successor { BEGIN_TIMEOUT } else { LAST_BEGIN_TIMEOUT };
    let holdings = match within(timeout, open).await.map_err(Failure::Holder)? {
        Some(holdings) => holdings,
        None => {
            take_erasures(agent, holder.node, journal).await.map_err(Failure::Holder)?;
            let anew = request_holdings(agent, holder.node, journal, master, true);
            within(timeout, anew).await.map_err(Failure::Holder)?
        }
    };
    let journal = journal.clone();
    let link = blocking(move || Ok(CopyLink::new(&journal, holdings)?));
    link.await.map_err(Failure::Here)
}
