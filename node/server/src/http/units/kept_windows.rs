//! The warnings of an erasure about windows that it cannot reach.
//!
//! An erasure finds a count by the field that was the flow's `unit` when the count was written.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_actors::Handle;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, HistoryEntry, HistoryQuery, Version};
use verdict_supervision::clock;

/// The changes of one flow that an erasure reads.
const CHANGES_MAX: usize = 1_000;

pub(super) fn warnings(runtime: &Handle) -> Vec<String> {
    let serving = runtime.serving();
    let catalogue = runtime.log().catalogue();
    let lacks_unit = |name: &&str| {
        serving.flows.get(*name).is_some_and(|served| served.flow.definition().unit.is_none())
    };

    let mut warnings = BTreeSet::new();
    for (name, served) in serving.flows.iter() {
        let windows = served.flow.windows();

        let kept = windows.iter().filter(|window| window.needs_erasure() && !window.is_erasable());
        for flow in kept.map(|window| window.counted_flow(name)).filter(lacks_unit) {
            warnings.insert(format!(
                "The flow {flow} has no `unit` field, so its windows keep their counts until they expire, \
                 and miss later labels of the erased decisions. Set `unit` if they count customers."
            ));
        }

        // A short embedded window may have been in Valkey before the change.
        let longest_ms = windows.iter().map(|window| window.past_needed_ms()).max().unwrap_or(0);
        let since = TimestampMs(clock::now().0.saturating_sub_unsigned(longest_ms));
        let counted: BTreeSet<&str> =
            windows.iter().map(|window| window.counted_flow(name)).collect();
        for flow in counted {
            if let Some(at) = unit_changed_at(&catalogue, flow, since) {
                warnings.insert(format!(
                    "The `unit` of the flow {flow} changed at {at}. Its windows from before then may stay \
                     stored until they expire, and would count again if that change were undone."
                ));
            }
        }
    }
    warnings.into_iter().collect()
}

/// Returns the time of the last change of a flow's `unit`, as far as the history has its values.
fn unit_changed_at(catalogue: &Catalogue, flow: &str, since: TimestampMs) -> Option<TimestampMs> {
    let query = HistoryQuery {
        kind: Some(ObjectKind::Flow),
        name: Some(flow.to_owned()),
        limit: CHANGES_MAX,
        cursor: None,
    };
    let entries = catalogue.history(&query).ok()?.entries;

    let mut recent = entries.iter().take_while(|entry| entry.head.at >= since);
    recent.find(|entry| changes_unit(entry)).map(|entry| entry.head.at)
}

fn changes_unit(entry: &HistoryEntry) -> bool {
    let before = entry.before.as_ref().and_then(unit_field);
    let after = entry.after.as_ref().and_then(unit_field);
    before.zip(after).is_some_and(|(before, after)| before != after)
}

fn unit_field(version: &Version) -> Option<Json> {
    let flow: Json = serde_json::from_slice(version.body.as_ref()?).ok()?;
    Some(flow["unit"].clone())
}
