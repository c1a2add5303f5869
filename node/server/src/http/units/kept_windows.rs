//! The warnings of an erasure about windows that it cannot reach.
//!
//! An erasure finds a count by the field that was the flow's `unit` when the count was written.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_actors::Handle;
use verdict_config::definition::FlowDefinition;
use verdict_config::time::{DAY_MS, parse_duration_ms};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, HistoryEntry, HistoryQuery, Version};
use verdict_supervision::clock;

/// The changes of flows that one search reads.
const CHANGES_MAX: usize = 1_000;
/// The longest window that a rule can call, and the longest delay.
const SHORT_MS: i64 = 90 * DAY_MS;
/// The time after which no window has a count left.
const LONG_MS: i64 = 501 * DAY_MS;
const LEFT_BEHIND: &str = "Earlier decisions that had another unit, or none, are not erased. \
    Their counts may stay until they expire, and return with a rollback or a backfill.";

pub(super) fn warnings(runtime: &Handle) -> Vec<String> {
    let serving = runtime.serving();
    let catalogue = runtime.log().catalogue();
    let lacks_unit = |name: &&str| {
        serving.flows.get(*name).is_some_and(|served| served.flow.definition().unit.is_none())
    };

    // A flow gets one warning: a later, more specific one replaces an earlier one.
    let mut warnings = BTreeMap::new();
    for (flow, earlier_unit) in earlier_units(&catalogue) {
        let served = serving.flows.get(flow);
        let has_changed = served.is_some_and(|it| it.flow.definition().unit != earlier_unit);
        if earlier_unit.is_none() || has_changed {
            warnings.insert(flow, format!(
                "An earlier version of the flow {flow} had another `unit`, or none. {LEFT_BEHIND}"
            ));
        }
    }

    for (name, served) in serving.flows.iter() {
        let windows = served.flow.windows();

        // A short embedded window may have been in Valkey before the change.
        let longest_ms = windows.iter().map(|window| window.past_needed_ms()).max().unwrap_or(0);
        let since = TimestampMs(clock::now().0.saturating_sub_unsigned(longest_ms));
        let counted: BTreeSet<&str> =
            windows.iter().map(|window| window.counted_flow(name)).collect();
        for flow in counted {
            if let Some(at) = unit_changed_at(&catalogue, flow, since) {
                warnings.insert(
                    flow,
                    format!("The `unit` of the flow {flow} changed at {at}. {LEFT_BEHIND}"),
                );
            }
        }

        let kept = windows.iter().filter(|window| window.needs_erasure() && !window.is_erasable());
        for flow in kept.map(|window| window.counted_flow(name)).filter(lacks_unit) {
            warnings.insert(flow, format!(
                "The flow {flow} has no `unit` field, so its windows keep their counts until they expire, \
                 and miss later labels of the erased decisions. Set `unit` if they count customers."
            ));
        }
    }
    warnings.into_values().collect()
}

/// Returns the flow and the `unit` of each replaced version that may still have counts in Valkey or in long windows.
fn earlier_units(catalogue: &Catalogue) -> impl Iterator<Item = (&str, Option<String>)> {
    let now_ms = clock::now().0;
    let changes = catalogue.history_entries().filter(|entry| entry.object.kind == ObjectKind::Flow);

    changes.take(CHANGES_MAX).filter_map(move |entry| {
        let body = entry.before.as_ref()?.body.as_ref()?;
        let flow: FlowDefinition = serde_json::from_slice(body).ok()?;
        let is_stored = now_ms.saturating_sub(entry.head.at.0) < stored_ms(&flow)?;
        is_stored.then_some((entry.object.name.as_str(), flow.unit))
    })
}

/// Returns a bound of the time for which a flow's counts stay; `None` if none of them needs an erasure.
fn stored_ms(flow: &FlowDefinition) -> Option<i64> {
    // `ever` is no duration.
    let is_long = |over: &str| parse_duration_ms(over).is_none_or(|ms| ms > SHORT_MS);
    if flow.windows.values().any(|window| is_long(&window.over)) {
        return Some(LONG_MS);
    }

    // A window, its delay, and the day that its key outlives them.
    flow.uses_valkey().then_some(2 * SHORT_MS + DAY_MS)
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
