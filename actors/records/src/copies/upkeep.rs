//! The duty that compares the journals of all members: it deletes surplus copies, and inherits the
//! journals that no member writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use verdict_actors::journals::{CopyInfo, CopyOwner, JOURNALS_SINCE, JournalInfo};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::journals::{Listing, Sources, listings};
use verdict_consensus::Log;
use verdict_journal::{JournalId, JournalRole};

use super::{Action, CopyRequest, CopyResponse, blocking, is_gone, permitted_holders};
use crate::handle::Agent;

/// Time without contact to the cluster after which this node's list of members may be wrong.
const CONTACT_MAX: Duration = Duration::from_secs(5);

type Listings = BTreeMap<u64, Option<Listing>>;

/// The duty that leaves each journal with one owner and one copy.
pub(crate) struct KeepCopies;

impl Duty for KeepCopies {
    type Feature = crate::Records;
    const NAME: &'static str = "copy_upkeep";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        if cluster.log().command_version() < JOURNALS_SINCE {
            return Ok(Next::Period);
        }
        // Each recorded owner is older than the listings, so its own one has the journal.
        let copies = runtime.journals().copies();
        let held = copies.list();
        let aside = blocking(move || Ok(copies.aside())).await?;
        let text = aside.first().map(|folder| {
            format!(
                "{folder} has records that their owner has lost, as after a start from an old \
                 snapshot of its disk: keep the folder elsewhere, or delete it"
            )
        });
        runtime.journals().set_trouble("copy_diverged", text);
        let listings = listings(Some(cluster), runtime).await;
        runtime.journals().copying().failed.lock().retain(|member, until| {
            listings.get(member).is_some_and(|it| it.is_none() || *until > Instant::now())
        });
        if cluster.log().time_since_contact() > CONTACT_MAX {
            return Ok(Next::Period);
        }
        let mut result = delete_surplus(agent, &listings).await;
        for copy in held {
            result = result.and(follow_owner(agent, &listings, copy).await);
        }
        result.map(|()| Next::Period)
    }
}

/// Returns the members that have a journal, each with what it has.
fn keepers(listings: &Listings, id: JournalId) -> Vec<(u64, JournalInfo)> {
    let find = |(member, listing): (&u64, &Option<Listing>)| {
        Some((*member, listing.as_ref()?.journals.iter().find(|it| it.id == id)?.clone()))
    };
    listings.iter().filter_map(find).collect()
}

/// Deletes the other copies of each journal whose holder has a complete one. Without a permitted holder it
/// deletes all, because no retention would reach them.
async fn delete_surplus(agent: &Agent, listings: &Listings) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let (copying, mut result) = (runtime.journals().copying(), Ok(()));
    for journal in runtime.journals().owned() {
        let keepers = keepers(listings, journal.id());
        for (member, info) in keepers.clone() {
            let state = copying.states.borrow().journals.get(&info.id).copied();
            let holder = state.filter(|it| it.is_complete).and_then(|it| it.holder);
            let is_surplus = match holder {
                Some(holder) => holder != member && keepers.iter().any(|it| it.0 == holder),
                None => !copying.is_on || permitted_holders(cluster, runtime).is_empty(),
            };
            if is_surplus && info.role == JournalRole::Copy {
                let action = Action::Delete { end: journal.places().end };
                let request = CopyRequest { journal: info.id, action };
                result = result.and(cluster.request(member, &request).await.map(drop));
            }
        }
    }
    result
}

/// If a copy's owner no longer writes the journal, passes the copy to the heir, or inherits it.
async fn follow_owner(
    agent: &Agent,
    listings: &Listings,
    copy: CopyInfo,
) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let (keepers, sources) = (keepers(listings, copy.id), Sources::of(listings));
    let has_answered = listings.get(&copy.owner.node).is_some_and(Option::is_some);
    let writes =
        keepers.iter().any(|(node, it)| *node == copy.owner.node && it.role != JournalRole::Copy);
    let is_left = is_gone(cluster, &copy.owner) || (has_answered && !writes);
    let source = sources.found.iter().find(|source| source.journal == copy.id).copied();
    let Some(source) = source.filter(|_| is_left) else { return Ok(()) };
    let has_heir = source.role != JournalRole::Copy;
    let heir = has_heir.then(|| CopyOwner { node: source.member, cluster: cluster.cluster_id() });
    let (copies, passed) = (runtime.journals().copies(), copy.clone());
    blocking(move || copies.pass_on(&passed, heir)).await?;
    // A silent member may have a more advanced copy, or be the heir already.
    if has_heir || source.member != cluster.node_id() || !sources.silent.is_empty() {
        return Ok(());
    }
    let others = keepers.iter().filter(|(member, _)| *member != source.member && !copy.is_complete);
    for member in others.map(|(member, _)| *member).collect::<Vec<_>>() {
        fetch_missing(agent, &copy, member).await?;
    }
    cluster.report_lost_end(&copy).await?;
    let (id, is_complete) = (copy.id, copy.is_complete);
    runtime.journals().inherit(copy).await.inspect_err(|error| {
        tracing::warn!(%id, %error, "the records of a member that is gone cannot be taken over");
    })?;
    tracing::info!(%id, is_complete, "this node keeps the records of a member that is gone");
    Ok(())
}

/// Fetches the older segments that only another member's copy has.
async fn fetch_missing(agent: &Agent, copy: &CopyInfo, member: u64) -> Result<(), ClusterError> {
    let (journal, copies) = (copy.id, || agent.runtime.journals().copies());
    let request = CopyRequest { journal, action: Action::List };
    let CopyResponse::Holdings(holdings) = agent.cluster.request(member, &request).await? else {
        return Err(ClusterError::unexpected_response());
    };
    let own = copies();
    let missing = blocking(move || own.read_orphan(journal, |it| it.missing(holdings))).await?;
    for (name, mut range) in missing {
        while !range.is_empty() {
            let action = Action::Read { name: name.clone(), offset: range.start };
            let request = CopyRequest { journal, action };
            let piece = match agent.cluster.request(member, &request).await? {
                CopyResponse::Piece(piece) if piece.end() > range.start => piece,
                _ => return Err(ClusterError::unexpected_response()),
            };
            range.start = piece.end();
            let (own, copy) = (copies(), copy.clone());
            blocking(move || own.add(&copy, piece)).await?;
        }
    }
    Ok(())
}
