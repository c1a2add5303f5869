//! The warnings of an erasure about windows that it cannot reach.
//!
//! An erasure finds a count by the field that was the flow's `unit` when the count was written.

use std::collections::BTreeMap;

use verdict_actors::Handle;
use verdict_config::definition::FlowDefinition;
use verdict_config::time::{DAY_MS, parse_duration_ms};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::Catalogue;
use verdict_supervision::clock;

/// The changes of flows that one search reads.
const CHANGES_MAX: usize = 1_000;
/// The longest embedded window that an erasure leaves to expire.
const SHORT_MS: i64 = 90 * DAY_MS;
/// The time after which no window has a count left.
const LONG_MS: i64 = 501 * DAY_MS;
const LEFT_BEHIND: &str = "Earlier decisions with another unit are not erased. \
    The earlier counts stay until they expire, and a rollback or a restore of the earlier flow brings them back.";

/// A version of a flow that a change has replaced or deleted.
struct EarlierFlow<'a> {
    name: &'a str,
    definition: FlowDefinition,
    replaced_at: TimestampMs,
}

pub(super) fn warnings(runtime: &Handle) -> Vec<String> {
    let serving = runtime.serving();
    let catalogue = runtime.log().catalogue();
    let lacks_unit = |name: &&str| {
        serving.flows.get(*name).is_some_and(|served| served.flow.definition().unit.is_none())
    };

    // A flow gets one warning: about the served version, or else the newest earlier one.
    let mut warnings = BTreeMap::new();
    for EarlierFlow { name, definition, replaced_at } in earlier_flows(&catalogue) {
        let served = serving.flows.get(name);
        let warning = if served
            .is_some_and(|served| served.flow.definition().unit != definition.unit)
        {
            format!("The `unit` of the flow {name} changed at {replaced_at}. {LEFT_BEHIND}")
        } else if definition.unit.is_none() && needs_erasure(&definition) {
            format!(
                "An earlier version of the flow {name} had no `unit`. Its counts stay until they expire."
            )
        } else {
            continue;
        };
        warnings.entry(name).or_insert(warning);
    }

    for (name, served) in serving.flows.iter() {
        let windows = served.flow.windows();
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

/// Returns the versions that may still have counts, the newest first.
fn earlier_flows(catalogue: &Catalogue) -> impl Iterator<Item = EarlierFlow<'_>> {
    let since = TimestampMs(clock::now().0 - LONG_MS);
    let changes = catalogue.history_entries().filter(|entry| entry.object.kind == ObjectKind::Flow);

    changes.take(CHANGES_MAX).filter(move |entry| entry.head.at > since).filter_map(|entry| {
        let definition = serde_json::from_slice(entry.before.as_ref()?.body.as_ref()?).ok()?;
        Some(EarlierFlow {
            name: entry.object.name.as_str(),
            definition,
            replaced_at: entry.head.at,
        })
    })
}

fn needs_erasure(flow: &FlowDefinition) -> bool {
    // `ever` is no duration.
    let is_long = |over: &str| parse_duration_ms(over).is_none_or(|ms| ms > SHORT_MS);
    flow.uses_valkey() || flow.windows.values().any(|window| is_long(&window.over))
}
