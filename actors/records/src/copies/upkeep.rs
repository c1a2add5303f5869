//! The duty that compares the journals of all members: it deletes surplus copies, and inherits the
//! journals that no member writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use verdict_actors::journals::{CopyInfo, CopyOwner, JournalInfo};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::journals::{Listing, Sources, listings};
use verdict_consensus::Log;
use verdict_journal::{Journal, JournalId, JournalRole, Place};

use super::comparison::{continues, read_master, request_holdings};
use super::old_snapshot::follow_old_snapshot;
use super::repair::take_erasures;
use super::{Action, CopyRequest, CopyResponse, blocking, is_gone};
use super::{permitted_holders, within};
use crate::handle::Agent;
use crate::losses::Loss;

/// Time without contact to the cluster after which this node's list of members may be wrong.
pub(super) const CONTACT_MAX: Duration = Duration::from_secs(5);
/// The time in which a member that has failed must begin a link, and the pause if it does not.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_PAUSE: Duration = Duration::from_secs(15);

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
        // Each recorded owner is older than the listings, so its own one has the journal.
        let held = runtime.journals().copies().list();
        let mut result = report_aside(agent).await.and(report_own_losses(agent).await);
        result = result.and(follow_old_snapshot(agent).await);
        let listings = listings(Some(cluster), runtime).await;
        result = result.and(readmit_holders(agent, &listings).await);
        if cluster.log().time_since_contact() > CONTACT_MAX {
            return Ok(Next::Period);
        }
        for journal in runtime.journals().owned() {
            for (member, info) in keepers(&listings, journal.id()) {
                if info.role == JournalRole::Copy {
                    result =
                        result.and(delete_if_surplus(agent, &listings, &journal, member).await);
                }
            }
        }
        for copy in held {
            result = result.and(follow_owner(agent, &listings, copy).await);
        }
        result.map(|()| Next::Period)
    }
}

/// Returns the members that have a journal, each with what it has.
pub(super) fn keepers(listings: &Listings, id: JournalId) -> Vec<(u64, JournalInfo)> {
    let find = |(member, listing): (&u64, &Option<Listing>)| {
        Some((*member, listing.as_ref()?.journals.iter().find(|it| it.id == id)?.clone()))
    };
    listings.iter().filter_map(find).collect()
}

/// Names the records of copies that are set aside as lost, with an alert until that loss is accepted.
async fn report_aside(agent: &Agent) -> Result<(), ClusterError> {
    let (Agent { cluster, runtime, .. }, copies) = (agent, agent.runtime.journals().copies());
    let aside = blocking(move || Ok(copies.aside())).await?;
    let loss_of = |(id, folder): &(JournalId, String)| {
        let part = format!("the records that only {folder} on node {} has", cluster.node_id());
        Loss::new(*id, part, "their node went on from an earlier state of its disk")
    };

    let unaccepted = aside.iter().find(|copy| !cluster.ledger().has_accepted(&loss_of(copy)));
    let text = unaccepted.map(|(_, folder)| {
        format!(
            "{folder} has records that their owner has lost, as after a start from an old \
             snapshot of its disk: keep the folder elsewhere, or delete it"
        )
    });
    runtime.journals().set_trouble("copy_diverged", text);

    for copy in aside {
        cluster.report_loss(loss_of(&copy)).await?;
    }
    Ok(())
}

/// Names what a clone of this node has decided, and what its outbox has lost.
async fn report_own_losses(agent: &Agent) -> Result<(), ClusterError> {
    let (cluster, id) = (&agent.cluster, agent.runtime.journals().current().id());
    let of_clone = cluster.served_clone().map(|(address, started)| {
        let part = format!("the records of the clone at {address} since {started}");
        Loss { since: Some(started), ..Loss::new(id, part, "it served until it met the original") }
    });
    let of_outbox = cluster.outbox().corrupted_at.map(|at| {
        let part = format!("outcomes and erasures that waited for other nodes at {at}");
        Loss::new(id, part, "the outbox is corrupted: send those of the last hours again")
    });
    for loss in of_clone.into_iter().chain(of_outbox) {
        cluster.report_loss(Loss { is_certain: false, ..loss }).await?;
    }
    Ok(())
}

/// Returns whether the node prefers a member to the one that holds a journal's copy now.
fn is_preferred(agent: &Agent, journal: &Journal, member: u64) -> bool {
    let states = &agent.runtime.journals().copying().states;
    let holder = states.borrow().journals.get(&journal.id()).and_then(|state| state.holder);
    let permitted = permitted_holders(&agent.cluster, &agent.runtime);
    let mut before = permitted.into_iter().take_while(|other| Some(*other) != holder);
    holder.is_some() && before.any(|other| other == member)
}

/// Lets members that have failed as holders be tried again. One to which the pushes would return must
/// first show that its disk works, because a stalled one would hold them up.
async fn readmit_holders(agent: &Agent, listings: &Listings) -> Result<(), ClusterError> {
    let failed = &agent.runtime.journals().copying().failed;
    failed.lock().retain(|member, _| listings.contains_key(member));
    let (paused, own) = (failed.lock().clone(), agent.runtime.journals().current());
    for (member, until) in paused {
        if until > Instant::now() || listings.get(&member).is_none_or(Option::is_none) {
            continue;
        }
        let is_needed = is_preferred(agent, &own, member);
        let probe = request_holdings(agent, member, &own, read_master(&own).await?, false);
        if is_needed && within(PROBE_TIMEOUT, probe).await.is_err() {
            failed.lock().insert(member, Instant::now() + PROBE_PAUSE);
        } else {
            failed.lock().remove(&member);
        }
    }
    Ok(())
}

/// Returns whether a member's copy is not needed, provided that the journal has its frames.
fn is_surplus(agent: &Agent, listings: &Listings, journal: &Journal, member: u64) -> bool {
    let copying = agent.runtime.journals().copying();
    let state = copying.states.borrow().journals.get(&journal.id()).copied();
    let holder = state.filter(|it| it.is_complete).and_then(|it| it.holder);
    let is_whole = |(node, info): &(u64, JournalInfo)| Some(*node) == holder && info.is_complete;
    let is_replaced =
        holder != Some(member) && keepers(listings, journal.id()).iter().any(is_whole);
    // The pushes return to it soon, and then send only what it lacks.
    let pause = copying.failed.lock().get(&member).copied();
    let returns = is_preferred(agent, journal, member)
        && pause.is_none_or(|until| until < Instant::now() + PROBE_PAUSE / 2);
    journal.corrupted_parts().is_empty() && (!copying.is_on || (is_replaced && !returns))
}

/// Deletes a member's copy if checksums show that it is surplus, or if no retention would reach it
/// because no member is permitted. Sets it aside if it has frames that the journal lacks.
async fn delete_if_surplus(
    agent: &Agent,
    listings: &Listings,
    journal: &Journal,
    member: u64,
) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let delete = |end: Place| CopyRequest { journal: journal.id(), action: Action::Delete { end } };
    if permitted_holders(cluster, runtime).is_empty() {
        return cluster.request(member, &delete(journal.places().end)).await.map(drop);
    }
    if !is_surplus(agent, listings, journal, member) {
        return Ok(());
    }
    let master = read_master(journal).await?;
    let holdings = request_holdings(agent, member, journal, master, false).await?;
    if !continues(agent, member, journal, &holdings).await? {
        take_erasures(agent, member, journal).await?;
        return cluster.request(member, &delete(Place::default())).await.map(drop);
    }
    let (checked, is_last) = (journal.clone(), !runtime.journals().copying().is_on);
    blocking(move || {
        checked.check_against(&holdings)?;
        for part in checked.parts().iter().filter(|_| is_last) {
            checked.check(part)?;
        }
        Ok(())
    })
    .await?;
    if is_surplus(agent, listings, journal, member) {
        cluster.request(member, &delete(Place(u64::MAX))).await?;
    }
    Ok(())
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
