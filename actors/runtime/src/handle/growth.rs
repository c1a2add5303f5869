//! The measurement of the runtime's own limits, and the warnings about limits and stores of windows.

use std::time::Duration;

use verdict_config::definition::allows_region;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::ListSize;
use verdict_supervision::clock;
use verdict_time::CalendarInstant;

use crate::core::RuntimeCore;
use crate::limits::{Limit, LimitUse};

/// The time after an eviction for which its alert fires.
const EVICTION_ALERT_TIME: Duration = Duration::from_hours(1);
/// The age up to which a retry should find its first decision at any node.
const RETRY_MS: i64 = 600_000;
/// The time that a new member has for its first write to Valkey.
const FIRST_WRITE_TIME: Duration = Duration::from_secs(5);
const MEASURING_INTERVAL: Duration = Duration::from_secs(5);

const DEGRADED_ALERT: &str = "decisions_degraded";
const LIMIT_ALERT: &str = "limit_near";
const EVICTION_ALERT: &str = "windows_evicted";
const SOURCE_ALERT: &str = "source_failing";
/// The alert of a node whose Valkey cannot be used, or lacks events.
pub const VALKEY_ALERT: &str = "valkey_failing";
/// The alert of a node to which no Sentinel names Valkey's primary.
pub const SENTINELS_ALERT: &str = "sentinels_failing";
/// The critical alert of a flow whose model lacks the history of its windows.
pub const YOUNG_WINDOWS_ALERT: &str = "windows_young";

/// Measures the limits, if that is due. Blocking.
pub(super) fn measure(core: &RuntimeCore) {
    if core.limits.measured.lock().is_some_and(|at| at.elapsed() < MEASURING_INTERVAL) {
        return;
    }
    *core.limits.measured.lock() = Some(CalendarInstant::now());
    let record =
        |limit, used: usize, max: usize| core.limits.record(limit, used as u64, max as u64);
    let now = clock::now();
    let store = core.journals.own.windows();
    let usage = store.usage(now);
    record(Limit::WINDOW_SERIES, usage.series, usage.options.series_max);
    record(Limit::WINDOW_BYTES, usage.bytes, usage.options.bytes_max);
    record(
        Limit::REQUEST_IDS,
        store.requests_since(TimestampMs(now.0 - RETRY_MS)),
        usage.options.requests_max,
    );
    if let Some((used, max)) = core.windows.valkey.as_ref().and_then(|valkey| valkey.memory()) {
        core.limits.record(Limit::VALKEY_BYTES, used, max);
    }
    record(Limit::ERASURES, core.journals.own.erased_units(), verdict_journal::TOMBSTONES_MAX);
    let catalogue = core.log.catalogue();
    let longest = catalogue.list_sizes().map(|(_, size)| size.entries).max();
    core.limits.record(Limit::LIST_ENTRIES, longest.unwrap_or(0), ListSize::MAX.entries);
    let objects = catalogue.of_kind(ObjectKind::List).chain(catalogue.of_kind(ObjectKind::Table));
    let largest = objects.map(|object| object.body.len() as u64).max();
    core.limits.record(Limit::OBJECT_BYTES, largest.unwrap_or(0), ListSize::MAX.bytes);
    record(Limit::HOLDS, catalogue.of_kind(ObjectKind::Hold).count(), verdict_consensus::HOLDS_MAX);
}

fn evictions(core: &RuntimeCore) -> Option<String> {
    let evicted = core.journals.own.windows().evicted();
    let (known, risen) = &mut *core.limits.evictions.lock();
    let was_recent = risen.is_some_and(|at| at.elapsed() < EVICTION_ALERT_TIME);
    let has_risen = std::mem::replace(known, evicted) < evicted;
    let text = "windows were evicted before their end, so limits count too little: raise journal.window_keys_max \
            and journal.window_bytes_max, or move a flow to Valkey";
    if has_risen {
        *risen = Some(CalendarInstant::now());
    }
    if has_risen && !was_recent {
        tracing::warn!(evicted, "{text}");
    }
    (has_risen || was_recent).then(|| text.to_owned())
}

fn valkey_trouble(core: &RuntimeCore) -> Option<String> {
    if core.is_drill {
        return None;
    }

    let state = core.serving.state();
    let served = state.flows.values().filter(|it| core.check_serves(&state, it).is_ok());
    let mut flows = served.map(|it| it.flow.definition()).filter(|flow| flow.uses_valkey());
    let Some(valkey) = &core.windows.valkey else {
        return Some(format!(
            "flow {} has its windows in Valkey, but this node lacks the setting windows.valkey",
            flows.next()?.flow
        ));
    };
    let peers = &core.windows.peers;
    let roster = peers.roster();
    // A member that is down has its own alert.
    let is_absent = |node| {
        valkey.lacks(node)
            && peers.lag_of(node).is_some_and(|lag| lag < peers.last_counts_wait() / 2)
    };
    let absent = flows.find_map(|flow| {
        let mut settled =
            roster.iter().filter(|it| it.known_since + FIRST_WRITE_TIME < peers.now());
        settled.find(|it| allows_region(&flow.regions, &it.region) && is_absent(it.node_id))
    });
    let describe = |node| {
        format!(
            "this node's Valkey lacks the events of node {node}: check that both use the same one"
        )
    };
    valkey.trouble().or_else(|| absent.map(|peer| describe(peer.node_id)))
}

/// Returns a warning for each absent member that makes windows in Valkey partial. Its absence has its own alert.
pub(super) fn awaited_members(core: &RuntimeCore) -> Vec<String> {
    let Some(valkey) = &core.windows.valkey else { return Vec::new() };
    let state = core.serving.state();
    let roster = core.windows.peers.roster();

    let mut warnings = Vec::new();
    for peer in roster.iter().filter(|peer| valkey.waits_for(peer)) {
        let shares_flow = state.flows.values().any(|served| {
            let flow = served.flow.definition();
            flow.uses_valkey()
                && allows_region(&flow.regions, &peer.region)
                && core.check_serves(&state, served).is_ok()
        });
        if shares_flow {
            warnings.push(format!(
                "node {} is away, and Valkey may lack its last events, so decisions say \
                 windows_partial. Start that node, or remove it",
                peer.node_id
            ));
        }
    }
    warnings
}

fn young_windows(core: &RuntimeCore) -> Vec<(String, String)> {
    let state = core.serving.state();
    let served = state.flows.values().filter(|served| core.check_serves(&state, served).is_ok());
    let young = served.filter_map(|served| {
        let text = core.windows.backfill.first_events.describe_young(&state, &served.flow)?;
        Some((format!("{YOUNG_WINDOWS_ALERT}/{}", served.flow.name()), text))
    });
    young.collect()
}

/// Returns each warning with the name of its alert. A limit, flow or source follows that name after a slash.
pub(super) fn troubles(core: &RuntimeCore) -> Vec<(String, String)> {
    let describe = |LimitUse { limit: Limit { name, remedy }, used, max, .. }| {
        (
            format!("{LIMIT_ALERT}/{name}"),
            format!("the limit {name} is at {used} of {max}. {remedy}"),
        )
    };
    let near = core.limits.list().into_iter().filter(LimitUse::is_near).map(describe);
    let sentinels = core.windows.valkey.as_ref().and_then(|valkey| valkey.describe_sentinels());
    let others = [
        (EVICTION_ALERT, evictions(core)),
        (VALKEY_ALERT, valkey_trouble(core)),
        (SENTINELS_ALERT, sentinels),
    ];

    // A drill decides without its Valkey and its sources on purpose.
    let degraded =
        core.monitoring.degraded_flows(clock::now()).into_iter().filter(|_| !core.is_drill);
    let degraded = degraded.map(|(flow, text)| (format!("{DEGRADED_ALERT}/{flow}"), text));
    let sources =
        core.sources.failing().map(|(name, text)| (format!("{SOURCE_ALERT}/{name}"), text));
    near.chain(degraded)
        .chain(sources)
        .chain(young_windows(core))
        .chain(others.into_iter().filter_map(|(alert, text)| Some((alert.to_owned(), text?))))
        .collect()
}
