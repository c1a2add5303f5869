//! The judgement of removed members: whether this node has all their events.
//!
//! A member that was silent at its removal may have counted events that nobody got. A node that
//! joins later hears of removed members from the others.

use std::collections::BTreeSet;

use verdict_actors::{Handle, clock};
use verdict_windows::Scope;
use verdict_windows::lag::Departure;

/// Returns a number that changes with a list of removed members, whose entries only grow.
pub(super) fn digest(departures: &[Departure]) -> u64 {
    departures.iter().map(|gone| (1 << 32) + gone.flows.len() as u64).sum()
}

/// Records the removal of a member that this node knew. Blocking.
pub(super) fn record_removal(runtime: &Handle, node_id: u64, is_current: bool) {
    let (journal, state) = (runtime.window_journal(), runtime.serving());
    let Ok(origin) = u16::try_from(node_id) else { return };
    let has_events = |flow: &str| journal.windows().newest_event(origin, Scope::of_flow(flow));
    let flows = state.flows.keys().filter(|flow| has_events(flow).is_some());
    let flows: BTreeSet<String> = flows.map(ToString::to_string).collect();
    // Its buckets cannot be fetched again, so they are complete only once they survive a crash.
    let is_complete = journal.checkpoint_windows().is_ok() && is_current;
    if !is_complete && !flows.is_empty() {
        tracing::warn!(
            node_id,
            ?flows,
            "a member was removed while it was silent: these flows say windows_partial until its \
             events have left their windows"
        );
    }
    store(runtime, Departure { node_id, removed_at: clock::now(), flows, is_complete });
}

/// Adds what another member knows about removed members. Blocking.
pub(super) fn merge(runtime: &Handle, reported: Vec<Departure>) {
    let known = runtime.window_peers().departures();
    for mut departure in reported {
        match known.iter().find(|known| known.node_id == departure.node_id) {
            Some(known) if known.is_complete || known.flows.is_superset(&departure.flows) => {
                continue;
            }
            Some(known) => departure.flows.extend(known.flows.iter().cloned()),
            None => {}
        }
        store(runtime, Departure { is_complete: false, ..departure });
    }
}

fn store(runtime: &Handle, departure: Departure) {
    if let Err(error) = runtime.window_peers().set_departure(departure) {
        tracing::warn!(%error, "the list of removed members cannot be written: check the disk");
    }
}
