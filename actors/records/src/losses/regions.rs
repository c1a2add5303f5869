//! The marks of a restored cluster in the regions that join it later.
//!
//! The restored node's mark does not reach flows that are limited to other regions. So their nodes mark too.

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_consensus::Log;

use super::ledger::Entry;
use super::{Loss, LossKind};
use crate::Records;
use crate::backups::limited_flows::flows_outside;

/// Marks this node's windows while a loss of a restore is open. Returns the counts that wait in a store.
pub(super) async fn mark_restored(
    cluster: &Records,
    runtime: &Handle,
    losses: &[Entry],
) -> Result<Vec<Loss>, ClusterError> {
    let mut of_restore: Vec<&Entry> =
        losses.iter().filter(|entry| entry.loss.journal.is_none()).collect();
    if of_restore.is_empty() {
        // After a restore from a file, the leader names the journals, whose writers it has never removed.
        let whole = losses.iter().filter(|entry| entry.loss.kind == LossKind::Journal);
        of_restore.extend(whole.filter(|entry| !cluster.log().is_removed(entry.loss.node)));
    }
    let Some(restored_at) = of_restore.iter().filter_map(|entry| entry.loss.until).max() else {
        return Ok(Vec::new());
    };

    let region = &cluster.backups.settings.node.region;
    let members = cluster.log().members().members;
    let has_other_region = members.iter().any(|member| member.attributes.region != *region);
    let is_open = of_restore.iter().any(|entry| entry.is_open());

    let awaited = awaited_counts(cluster, region);
    if !awaited.is_empty() || (is_open && has_other_region) {
        runtime.windows().record_lost_events(restored_at).await?;
    }
    Ok(awaited)
}

/// Returns an open loss for each journal that the restore has left out, if a flow of a region may need it.
fn awaited_counts(cluster: &Records, region: &str) -> Vec<Loss> {
    let own = cluster.ownership();
    if own.origin.regions.is_empty() {
        return Vec::new();
    }

    let ledger = cluster.ledger();
    let mut awaited = Vec::new();
    for id in own.restored_journals.difference(&ledger.journals) {
        let cause = format!(
            "the restore left them in their region's store. To get them, stop a node of that region and \
             run `verdict recover --journal {id}`"
        );
        let loss = Loss::new(*id, "window counts in a regional backup", cause);
        awaited.push(Loss { kind: LossKind::RegionalCounts, is_certain: false, ..loss });
    }
    awaited.retain(|loss| !ledger.has_accepted(loss));
    if awaited.is_empty() {
        return awaited;
    }

    let flows = flows_outside(&cluster.log().catalogue(), &own.origin.regions);
    if flows.values().any(|regions| regions.contains(region)) { awaited } else { Vec::new() }
}
