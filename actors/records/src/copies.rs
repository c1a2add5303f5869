//! The second copy of each journal: the topic `copies`, and the choice of its holder.
//!
//! The owner pushes, so it alone decides where its records go. A holder takes the pushes for a journal
//! from one member, until that member is gone.

mod comparison;
mod holders;
mod lag;
mod old_snapshot;
mod pushing;
mod repair;
mod scrub;
mod upkeep;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::journals::CopyOwner;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_journal::{CopyFolder, Holdings, Journal, JournalId, Piece, Place, Push, Witness};
use verdict_supervision::spawn;

use crate::Records;
use crate::handle::Incoming;
use holders::{Site, rank_holders};
pub(crate) use lag::WatchLag;
pub(crate) use pushing::PushCopies;
pub(crate) use repair::RepairJournals;
pub(crate) use scrub::Scrub;
pub(crate) use upkeep::KeepCopies;

const NOTICE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A request about the copy of a journal.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopyRequest {
    journal: JournalId,
    action: Action,
}

#[derive(Serialize, Deserialize)]
enum Action {
    /// The owner begins a link, with the file of its master key.
    Begin {
        master: Vec<u8>,
        set_aside: bool,
    },
    Push(Push),
    /// The owner needs the copy no longer. The holder sets it aside if it has frames after `end`.
    Delete {
        end: Place,
    },
    /// The heir asks for the files of an orphan.
    List,
    /// The heir asks for a piece of one.
    Read {
        name: String,
        offset: u64,
    },
    /// The owner asks for the last frames.
    Witnesses,
    /// The owner asks for the files, and its link goes on.
    Files,
    /// The owner asks for a piece of one, for a repair.
    Fetch {
        name: String,
        offset: u64,
    },
    /// Whether the owner rests. It then ends the rest before it responds with a further decision.
    Rest(bool),
}

/// The responses of the topic `copies`.
#[derive(Serialize, Deserialize)]
pub(crate) enum CopyResponse {
    Done,
    Holdings(Holdings),
    Piece(Piece),
    Witnesses(Vec<Witness>),
}

impl Topic for CopyRequest {
    type Feature = Records;
    const NAME: &'static str = "copies";
    type Response = CopyResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<CopyResponse, ClusterError> {
        let (Self { journal, action }, Incoming { from, cluster, runtime }) = (self, incoming);
        let is_read = matches!(action, Action::List | Action::Read { .. });
        if is_read && !permitted_holders(cluster, runtime).contains(&from) {
            return Err(ClusterError::refused(format!("records may not go to node {from}")));
        }
        // Until then the copy may have the key of an erased unit.
        if matches!(action, Action::Fetch { .. }) && !cluster.may_read() {
            return Err(ClusterError::new(Code::PeerUnreachable, "the node is starting", true));
        }
        if runtime.journals().owned().iter().any(|owned| owned.id() == journal) {
            return Err(ClusterError::refused(format!("this node writes the journal {journal}")));
        }
        // A rest counts only with a listing, which shows where the owner's journals end.
        let rests =
            matches!(action, Action::Rest(true)) && cluster.listing_of(from).await.is_some();
        let (copies, cluster) = (runtime.journals().copies(), cluster.clone());
        let sender = CopyOwner { node: from, cluster: cluster.cluster_id() };
        blocking(move || match action {
            Action::Begin { master, set_aside } => {
                // A new run of the owner does not know the promise of the last one.
                cluster.note_rest(from, false);
                let known = copies.list().into_iter().find(|copy| copy.id == journal);
                if let Some(copy) = known.filter(|copy| is_gone(&cluster, &copy.owner)) {
                    copies.pass_on(&copy, Some(sender.clone()))?;
                }
                copies.begin(journal, &sender, &master, set_aside).map(CopyResponse::Holdings)
            }
            Action::Push(push) => {
                let is_idle = push.is_empty();
                copies.push(journal, &sender, push)?;
                if is_idle && let Some(copy) = copies.list().iter().find(|it| it.id == journal) {
                    cluster.note_idle_copy(journal, copy.end);
                }
                Ok(CopyResponse::Done)
            }
            Action::Delete { end } => {
                copies.delete(journal, &sender, end).map(|()| CopyResponse::Done)
            }
            Action::List => {
                copies.read_orphan(journal, CopyFolder::holdings).map(CopyResponse::Holdings)
            }
            Action::Read { name, offset } => copies
                .read_orphan(journal, |folder| folder.read(&name, offset))
                .map(CopyResponse::Piece),
            Action::Witnesses => {
                copies.read(journal, &sender, CopyFolder::witnesses).map(CopyResponse::Witnesses)
            }
            Action::Files => {
                copies.read(journal, &sender, CopyFolder::holdings).map(CopyResponse::Holdings)
            }
            Action::Fetch { name, offset } => copies
                .read(journal, &sender, |folder| folder.read_for_owner(&name, offset))
                .map(CopyResponse::Piece),
            Action::Rest(_) => {
                cluster.note_rest(from, rests);
                Ok(CopyResponse::Done)
            }
        })
        .await
    }
}

/// Tells the holder of this node's copy that a rest begins or ends.
pub(crate) async fn tell_rest(
    cluster: &Records,
    runtime: &Handle,
    holder: u64,
    rests: bool,
) -> Result<(), ClusterError> {
    let (journal, action) = (runtime.journals().current().id(), Action::Rest(rests));
    within(NOTICE_TIMEOUT, cluster.request(holder, &CopyRequest { journal, action }))
        .await
        .map(drop)
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, verdict_actors::RuntimeError> + Send + 'static,
) -> Result<T, ClusterError> {
    let ended = spawn::blocking("copies", work).await;
    Ok(ended.map_err(|error| ClusterError::new(Code::Internal, error.to_string(), true))??)
}

/// Returns whether an owner will never return. A member that this node's log lacks so far is not gone.
fn is_gone(cluster: &Records, owner: &CopyOwner) -> bool {
    owner.cluster != cluster.cluster_id() || cluster.log().is_removed(owner.node)
}

/// Ends a request to a member that does not respond in time.
async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    let late = |_| {
        let detail = format!("no response within {timeout:?}");
        Err(ClusterError::new(Code::PeerUnreachable, detail, true))
    };
    tokio::time::timeout(timeout, request).await.unwrap_or_else(late)
}

/// Returns the members to which this node's records may go now, the best holder first.
pub(crate) fn permitted_holders(cluster: &Records, runtime: &Handle) -> Vec<u64> {
    let (members, placement) = (cluster.log().members().members, cluster.placement());

    let mut open_regions = BTreeMap::new();
    let mut sites = Vec::new();
    for member in &members {
        let Some(region) = placement.region_of(member.node_id) else { continue };
        let is_open =
            *open_regions.entry(region).or_insert_with(|| runtime.journals().may_go_to(region));
        sites.push(Site { node: member.node_id, region, zone: &member.attributes.zone, is_open });
    }

    rank_holders(cluster.node_id(), sites)
}

impl Records {
    /// Waits until all that is written to a journal of this node is also synced at its copy. Returns at
    /// once if no other member can hold one, and after a bounded time if none can be reached.
    pub async fn wait_for_copy(&self, runtime: &Handle, journal: &Journal) {
        runtime.journals().copying().wait(journal).await;
    }

    /// Waits for the copies of all journals that this node writes, before it stops.
    pub async fn wait_for_copies(&self, runtime: &Handle) {
        let owned = runtime.journals().owned();
        futures::future::join_all(owned.iter().map(|it| self.wait_for_copy(runtime, it))).await;
    }
}
