//! The judgement of removed members: whether this node has all their events.
//!
//! A member that was silent at its removal may have counted events that no other member got. A node
//! that joins later hears of removed members from the others.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::Handle;
use verdict_config::definition::allows_region;
use verdict_supervision::clock;
use verdict_window_counts::peers::WindowPeer;
use verdict_windows::Scope;
use verdict_windows::lag::{Departure, Holding};

/// Returns the flows that this node's region serves.
pub(super) fn served_flows(runtime: &Handle) -> BTreeSet<String> {
    let state = runtime.serving();
    let region = runtime.regions().region_in(&state).unwrap_or_default();
    flows_of_region(runtime, region)
}

/// Returns the flows that a region serves.
#[must_use]
pub fn flows_of_region(runtime: &Handle, region: &str) -> BTreeSet<String> {
    let state = runtime.serving();
    let flows = state.flows.iter();
    let served =
        flows.filter(|(_, served)| allows_region(&served.flow.definition().regions, region));
    served.map(|(name, _)| name.clone()).collect()
}

/// Returns whether this node waits for the heir of a removed member to bring the counts of a served flow.
pub(super) fn lacks_counts(runtime: &Handle, gone: &Departure) -> bool {
    served_flows(runtime).iter().any(|flow| gone.flows.get(flow) == Some(&Holding::Absent))
}

/// Returns a number that changes with a list of removed members, whose entries only grow.
pub(super) fn digest(departures: &[Departure]) -> u64 {
    departures.iter().map(|gone| (1 << 32) + gone.flows.len() as u64).sum()
}

/// Returns the flows that a member's batches have covered, with or without events.
pub(super) fn shared_flows(runtime: &Handle, peer: &WindowPeer) -> BTreeSet<String> {
    if !runtime.windows().window_journal().windows().origins().contains(&peer.node_id) {
        return BTreeSet::new();
    }
    &served_flows(runtime) & &flows_of_region(runtime, &peer.region)
}

/// Records the removal of a member that this node knew. While it was cut off, it may have counted its
/// first events of the flows in `unseen`. Blocking.
pub(super) fn record_removal(
    runtime: &Handle,
    node_id: u64,
    is_current: bool,
    unseen: &BTreeSet<String>,
) {
    let (journal, state) = (runtime.windows().window_journal(), runtime.serving());
    // Its buckets cannot be fetched from it again, so they are complete only once they are stored.
    let is_complete = journal.checkpoint_windows().is_ok() && is_current;
    let holding = if is_complete { Holding::Complete } else { Holding::Partial };
    let newest_event = |flow: &str| journal.windows().newest_event(node_id, Scope::of_flow(flow));
    // No batch shows what a member has sent to Valkey. A complete flow is listed too: a node that never
    // heard the member reports that flow, and has no counts to pass on.
    let readers = || state.flows.values().filter(|it| it.flow.definition().uses_valkey());
    let is_in_valkey = |flow: &str| {
        readers().any(|it| it.flow.counted_flows().iter().any(|counted| **counted == *flow))
    };
    let flows = state.flows.keys().filter(|flow| {
        newest_event(flow).is_some() || is_in_valkey(flow) || unseen.contains(*flow)
    });
    let flows: BTreeMap<String, Holding> = flows.map(|flow| (flow.clone(), holding)).collect();
    if !is_complete && !flows.is_empty() {
        tracing::warn!(
            node_id,
            flows = ?flows.keys(),
            "a member was removed while it was silent: these flows say windows_partial until its \
             records have an heir, and any loss is accepted"
        );
    }
    update(runtime, Departure { node_id, removed_at: clock::now(), flows });
    runtime.windows().follow_removals();
}

/// Adds the removed members and their flows that only another member knows. Blocking.
pub(super) fn merge(runtime: &Handle, reported: Vec<Departure>) {
    for mut departure in reported {
        departure.flows.values_mut().for_each(|holding| *holding = Holding::Absent);
        update(runtime, departure);
    }
}

/// Merges an entry into the stored list. Blocking.
fn update(runtime: &Handle, departure: Departure) {
    if let Err(error) = runtime.windows().window_peers().merge_departure(departure) {
        tracing::warn!(%error, "the list of removed members cannot be written: check the disk");
    }
}
