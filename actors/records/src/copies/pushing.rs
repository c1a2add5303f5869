//! The duty that pushes the journals of this node to one holder.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use verdict_actors::RuntimeError;
use verdict_actors::journals::{CopyState, JOURNALS_SINCE, Reach};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_journal::{CopyLink, Journal, JournalId, LinkProgress, Place, files};

use super::{Action, CopyRequest, CopyResponse, blocking, permitted_holders};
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
/// The lag from which an alert fires. A restart of the only other member takes less.
const ALERT_AFTER: Duration = Duration::from_secs(10);

/// The duty that keeps the copies of this node's journals current.
#[derive(Default)]
pub(crate) struct PushCopies {
    holder: Option<u64>,
    /// The link of each journal to the holder, with the time of its last push.
    links: BTreeMap<JournalId, (CopyLink, Instant)>,
    failing_since: Option<Instant>,
    has_alert: bool,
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
        let is_wanted = copying.is_on
            && log.command_version() >= JOURNALS_SINCE
            && log.members().members.len() > 1;
        let permitted =
            if is_wanted { permitted_holders(&agent.cluster, &agent.runtime) } else { Vec::new() };
        // The best one that has not failed, or else the one that failed first.
        let holder =
            permitted.iter().copied().min_by_key(|it| copying.failed.lock().get(it).copied());
        if std::mem::replace(&mut self.holder, holder) != holder {
            self.links.clear();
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
        let next = match holder {
            Some(holder) => self.push_all(agent, holder, &journals).await,
            None => Next::Period,
        };
        self.report(agent);
        Ok(next)
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.runtime.journals().copying().wanted.notified().await;
    }
}

impl PushCopies {
    async fn push_all(&mut self, agent: &Agent, holder: u64, journals: &[Journal]) -> Next {
        let (copying, started) = (agent.runtime.journals().copying(), Instant::now());
        let mut pushing = Vec::new();
        for journal in journals {
            pushing.push(push(agent, holder, journal, self.links.remove(&journal.id())));
        }
        let (results, mut next, mut refusal) = (join_all(pushing).await, Next::Period, None);
        for (id, result) in journals.iter().map(Journal::id).zip(results) {
            match result {
                Ok(link) => {
                    let progress = link.0.progress();
                    record_progress(agent, id, holder, progress, started);
                    if progress.has_more {
                        next = Next::After(BACKLOG_PAUSE);
                    }
                    self.links.insert(id, link);
                }
                Err(Failure::Here(error)) => tracing::debug!(%id, %error, "a link to a copy ends"),
                Err(Failure::Holder(error)) => refusal = Some(error),
            }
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

    /// Sets the metric and the alert.
    fn report(&mut self, agent: &Agent) {
        let journals = agent.runtime.journals();
        let states = journals.copying().states.borrow().clone();
        let lag = states.lag().unwrap_or_default();
        metrics::gauge!("verdict_journal_copy_lag_seconds").set(lag);
        let cause = match states.reach {
            Reach::Forbidden => {
                "the regions of flows and experiments allow no other member: add one in this region"
            }
            Reach::Unreachable => {
                "no member takes it: start the members that are away, or free space on their disks"
            }
            Reach::Reachable | Reach::Unwanted => {
                "the copy is behind: check the network and the disks of both nodes"
            }
        };
        let text = (lag > ALERT_AFTER)
            .then(|| format!("new records have no second copy, because {cause}"));
        if !std::mem::replace(&mut self.has_alert, text.is_some()) && text.is_some() {
            tracing::warn!(cause, "new records have no second copy");
        }
        journals.set_trouble("copy_missing", text);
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
    holder: u64,
    journal: &Journal,
    link: Option<(CopyLink, Instant)>,
) -> Result<(CopyLink, Instant), Failure> {
    let mut link = match link {
        Some((link, sent)) if sent.elapsed() < HEARTBEAT && link.is_idle(journal) => {
            return Ok((link, sent));
        }
        Some((link, _)) => link,
        None => begin(agent, holder, journal).await?,
    };
    let end = journal
        .sync_to_end()
        .await
        .map_err(|error| Failure::Here(RuntimeError::from(error).into()))?;
    let read = journal.clone();
    let reading = blocking(move || Ok((link.next_push(&read, end)?, link)));
    let (push, link) = reading.await.map_err(Failure::Here)?;
    // The push may have records of a flow that is newer than the choice of the holder.
    if !permitted_holders(&agent.cluster, &agent.runtime).contains(&holder) {
        return Err(Failure::Here(ClusterError::refused("the holder is no longer permitted")));
    }
    let bytes = push.bytes();
    let request = CopyRequest { journal: journal.id(), action: Action::Push(push) };
    let timeout = PUSH_TIMEOUT + Duration::from_secs(bytes >> 20);
    let sent = tokio::time::timeout(timeout, agent.cluster.request(holder, &request)).await;
    let late = |_| {
        Err(ClusterError::new(
            Code::PeerUnreachable,
            format!("no response within {timeout:?}"),
            true,
        ))
    };
    sent.unwrap_or_else(late).map_err(Failure::Holder)?;
    metrics::counter!("verdict_journal_copy_bytes_total").increment(bytes);
    Ok((link, Instant::now()))
}

/// Begins a link. If the holder has frames that this node has lost, it sets that copy aside.
async fn begin(agent: &Agent, holder: u64, journal: &Journal) -> Result<CopyLink, Failure> {
    let folder = journal.folder().to_owned();
    let master = blocking(move || Ok(files::read_if_present(&folder, "keys/master")?));
    let master = master.await.map_err(Failure::Here)?.unwrap_or_default();
    for set_aside in [false, true] {
        let action = Action::Begin { master: master.clone(), set_aside };
        let request = CopyRequest { journal: journal.id(), action };
        let response = agent.cluster.request(holder, &request).await.map_err(Failure::Holder)?;
        let CopyResponse::Holdings(holdings) = response else { break };
        let journal = journal.clone();
        let link = blocking(move || Ok(CopyLink::new(&journal, holdings)?));
        if let Some(link) = link.await.map_err(Failure::Here)? {
            return Ok(link);
        }
    }
    Err(Failure::Holder(ClusterError::unexpected_response()))
}
