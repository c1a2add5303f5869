//! The leader's work on a new backup: the state, the parts of all members, and the manifest.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use verdict_actors::Handle;
use verdict_cluster::journals::sources;
use verdict_consensus::Log;
use verdict_journal::{JournalId, JournalRole};
use verdict_supervision::clock::now;

use super::newest::{Found, Listed, Newest};
use super::ownership::Ownership;
use super::part::PartRequest;
use super::places::{Places, Step};
use super::region_messages::{StoreTask, TaskResult};
use super::regions::{Polling, run_on};
use super::shared::blocking;
use super::writing::{begin, finish, summarise};
use crate::Records;

/// Makes a backup, and deletes the oldest ones.
pub(crate) async fn make(cluster: &Records, runtime: &Handle, id: &str) -> Step<()> {
    let backups = &cluster.backups;
    let mut sources = sources(Some(cluster), runtime).await;
    // The part of an owner that responds waits for its repairs.
    let copies = || sources.found.iter().filter(|source| source.role == JournalRole::Copy);
    sources.uncovered.retain(|node| {
        sources.silent.contains(node) || copies().any(|it| it.owner == *node && !it.is_complete)
    });
    if !sources.uncovered.is_empty() {
        let text = format!("the nodes {:?} are away without a whole copy", sources.uncovered);
        return Err(format!("{text}: start them, or remove them from the cluster").into());
    }
    let known_losses = cluster.list_losses().losses;
    let mut journals: BTreeMap<u64, Vec<JournalId>> = BTreeMap::new();
    sources.found.iter().for_each(|it| journals.entry(it.member).or_default().push(it.journal));
    let members: Vec<u64> = journals.keys().copied().collect();

    backups.set_step("writing the state and the models");
    let log_index = begin(cluster, runtime, id, 0).await?;
    let delegates = begin_in_other_stores(cluster, id, log_index, &members).await?;

    let rows = journals.keys().map(|member| (*member, Vec::new())).collect();
    for (step, parts) in [("writing the journals", journals), ("writing the rows", rows)] {
        backups.set_step(step);
        let mut asking = Vec::new();
        for (member, journals) in parts {
            asking.push(wait_for_part(
                cluster,
                runtime,
                member,
                PartRequest { id: id.into(), journals },
            ));
        }
        try_join_all(asking).await?;
    }

    // Rotation would take this backup for one from before the loss.
    let mut losses = cluster.list_losses().losses.into_iter().filter(|loss| loss.certain);
    if let Some(loss) = losses.find(|loss| known_losses.iter().all(|known| known.id != loss.id)) {
        let text = format!("node {} has lost records ({})", loss.node_id, loss.part);
        return Err(format!("{text}: see `verdict admin losses`, and try again").into());
    }

    finish_in_all_stores(cluster, id, &members, &delegates).await?;
    // After a failure, the next look finds the backup.
    let _ = look(cluster).await;
    Ok(())
}

/// Begins the backup in the stores of other regions. Returns the member that has done so in each.
async fn begin_in_other_stores(
    cluster: &Records,
    id: &str,
    log_index: u64,
    members: &[u64],
) -> Step<Vec<u64>> {
    let mut delegates = Vec::new();
    let mut regions = BTreeSet::from([cluster.backups.settings.node.region.clone()]);
    for member in cluster.log().members().members {
        let takes_part = member.node_id != cluster.node_id() && members.contains(&member.node_id);
        if !takes_part || !regions.insert(member.attributes.region) {
            continue;
        }

        // One region at a time, because two of them may share a store.
        let task = StoreTask::Begin { id: id.to_owned(), log_index };
        if matches!(run_on(cluster, member.node_id, task).await?, TaskResult::Done) {
            delegates.push(member.node_id);
        }
    }
    Ok(delegates)
}

/// Writes a manifest to each store, if together they have the part of every member.
async fn finish_in_all_stores(
    cluster: &Records,
    id: &str,
    members: &[u64],
    delegates: &[u64],
) -> Step<()> {
    let mut stores = Vec::new();
    for delegate in delegates {
        match run_on(cluster, *delegate, StoreTask::Summarise { id: id.to_owned() }).await? {
            TaskResult::Summary(summary) => stores.push(summary),
            _ => return Err(format!("node {delegate} does not describe its store").into()),
        }
    }
    let own = summarise(cluster, id).await?;

    for member in members {
        if !stores.iter().chain([&own]).any(|store| store.members.contains(member)) {
            let advice = "give all nodes of a region one archive";
            return Err(format!("node {member} writes to another store: {advice}").into());
        }
    }

    // The leader's manifest comes last, because it ends the attempts of the schedule.
    for (position, delegate) in delegates.iter().enumerate() {
        let mut elsewhere = stores.clone();
        elsewhere[position] = own.clone();
        run_on(cluster, *delegate, StoreTask::Finish { id: id.to_owned(), elsewhere }).await?;
    }
    finish(cluster, id, stores).await
}

/// Looks at the store, and notes what it finds.
pub(crate) async fn look(cluster: &Records) -> Step<()> {
    let cluster = cluster.clone();
    let looking = blocking(move || {
        let backups = &cluster.backups;
        let own = cluster.ownership();
        let (places, mut listed) = (backups.places()?, backups.listed.lock());
        let complete = places.complete_ids()?;
        if complete != listed.complete || own.adopted != listed.adopted {
            *listed = list_own(places, own, complete)?;
        }
        let results = places.results()?;
        let verification = listed.own.iter().find_map(|id| results.last(id).transpose());
        let verification = verification.transpose()?;
        let mut found = backups.found.lock();
        let newest = listed.own.first().map(|id| {
            let known = found.newest.clone().filter(|known| known.id == *id);
            known.unwrap_or_else(|| Newest::new(id, now()))
        });
        *found = Found { newest, verification, other_regions: listed.other_regions.clone() };
        Ok(())
    });
    looking.await
}

fn list_own(places: &Places, own: Ownership, complete: Vec<String>) -> Step<Listed> {
    let mut listed = Listed { complete, ..Listed::default() };
    for manifest in places.manifests()? {
        if !own.owns(&manifest.cluster_id) {
            continue;
        }
        listed.other_regions.extend(manifest.elsewhere.into_iter().map(|store| store.region));

        // The backup of an adopted staging cluster would not bring this cluster back.
        let owner = &manifest.cluster_id;
        if *owner == own.cluster_id || own.origin.ancestors.contains(owner) {
            listed.own.push(manifest.id);
        }
    }
    Ok(Listed { adopted: own.adopted, ..listed })
}

/// Waits until a member has written a part.
async fn wait_for_part(
    cluster: &Records,
    runtime: &Handle,
    member: u64,
    request: PartRequest,
) -> Step<()> {
    let mut polling = Polling::new(member);
    loop {
        let polled = match member == cluster.node_id() {
            true => cluster.poll_part(runtime, &request),
            false => cluster.request(member, &request).await,
        };
        match polled {
            Ok(true) => return Ok(()),
            polled => polling.pause(polled.err()).await?,
        }
    }
}
