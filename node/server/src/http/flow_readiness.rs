//! The route that says whether a flow can go live. It joins counts and monitoring.

use std::collections::BTreeSet;

use axum::extract::State;
use verdict_actors::search::{FateFilter, Search};
use verdict_api::{self as api, Fates, FlowReadiness, SearchScope, ShadowOutcome};
use verdict_config::cell::name_words;
use verdict_config::definition::{FlowMode, Outcome};
use verdict_config::kinds::ExpressionNames;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, FieldType, TimestampMs};
use verdict_decisions::{ColumnSource, CompiledFlow, FlowColumn, WindowFunction};
use verdict_journal::SearchQuery;
use verdict_monitoring::readiness::{FlowFacts, InputRole, ReadinessResult, compare_inputs};
use verdict_records::search::Searcher;
use verdict_supervision::clock;

use super::admin::{features, records};
use super::keys::Caller;
use super::monitoring::{admit, read_scope};
use super::problem::{HandlerResult, Problem};
use super::records::fates::Report;
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, Services, SharedServices, caller, json};

/// The counted period if the request names none.
const PERIOD_DEFAULT_MS: i64 = 30 * DAY_MS;
/// The length from which a count depends on the past, and not on the time of day or the weekday.
const LONG_WINDOW_MS: u64 = 7 * DAY_MS.unsigned_abs();
/// Words in the name of a field that is a part of the calendar, although its type is no time.
const CALENDAR_WORDS: &str =
    "hour night day weekday weekend dow week month quarter year date time timestamp step";

/// Returns the report of a flow.
pub(super) async fn report(
    State(services): SharedServices,
    request: Incoming<api::FlowMonitoringParameters>,
) -> Handled<FlowReadiness> {
    let api::FlowMonitoringParameters { name, last } = request.parameters()?;
    let scope = read_scope(&services, &request, Some(name.clone()), last)?;
    let caller = caller(&request)?;
    let _permits = admit(&services).await?;

    let runtime = &services.runtime;
    let state = runtime.serving();
    let flow = &state.flows.get(&name).ok_or_else(|| Problem::of(Code::FlowNotFound))?.flow;
    let definition = flow.definition();

    let period_ms = last.map_or(PERIOD_DEFAULT_MS, |last| last.0);
    let since = TimestampMs(clock::now().0.saturating_sub(period_ms).max(0));
    let (fates, mut missing_nodes) = count(&services, &caller, &name, since).await?;
    let would_be = |outcome: Outcome| {
        fates.shadow.get(outcome.as_str()).map_or(0, |payments| payments.all.count)
    };

    let automation = &features(&services)?.automation;
    let monitored = automation.monitor_flow(runtime, &name, &scope).await?;
    missing_nodes.extend(monitored.coverage.missing_nodes);

    let mut facts = FlowFacts {
        flow: name,
        has_label: definition.label.is_some(),
        has_queue: definition.queue().is_some(),
        decisions: fates.decided.all.count,
        frauds: fates.decided.fraud.count,
        shadow_decisions: fates.shadow.values().map(|payments| payments.all.count).sum(),
        declines: would_be(Outcome::Decline) + would_be(Outcome::Block),
        reviews: would_be(Outcome::Review),
        requests: monitored.total,
        missing_nodes: missing_nodes.into_iter().collect(),
        young_models: runtime.health().young_models(flow),
        ..FlowFacts::default()
    };
    for model in flow.deciding_models(&state.flags) {
        let report = automation.monitor_model(runtime, &model.interface.name, &scope).await?;
        let mut columns = Vec::new();
        for column in &model.interface.columns {
            let role = flow.column(&column.name).map(|source| role_of(flow, source));
            columns.extend(role.map(|role| (column.name.as_str(), role)));
        }
        facts.inputs.extend(compare_inputs(&report, &columns));
        facts.models.push(report);
    }

    let checks = facts.checks();
    json(&FlowReadiness {
        mode: definition.mode.unwrap_or(FlowMode::Live),
        ready: checks.iter().all(|check| check.result != ReadinessResult::Failed),
        checks,
        since,
        outcomes: shadow_outcomes(&fates, facts.shadow_decisions),
        inputs_since: monitored.coverage.from,
        flow: facts.flow,
        inputs: facts.inputs,
    })
}

/// Counts the flow's own decisions in the cluster. Also returns the members whose records are missing.
async fn count(
    services: &Services,
    caller: &Caller,
    flow: &str,
    since: TimestampMs,
) -> HandlerResult<(Fates, BTreeSet<u64>)> {
    let runtime = &services.runtime;
    let mut query = SearchQuery {
        flow: Some(flow.to_owned()),
        flows: caller.grant().flows,
        since: Some(since),
        ..SearchQuery::default()
    };
    runtime.records().prepare_search(&mut query).map_err(|error| problem_of(&error))?;
    let fate = FateFilter { is_imported: Some(false), ..FateFilter::default() };
    let search = Search { query, label: None, by_rule: false, fate };

    let mut searcher =
        Searcher::new(records(services), runtime, caller, SearchScope::Cluster).await;
    let counts = searcher.count(&search, PERIOD_DEFAULT_MS).await?;
    let fates = Report::new(runtime, &counts).total().ok_or_else(|| {
        let detail = "Not every node can count what became of its decisions: finish the upgrade.";
        Problem::new(Code::RequestInvalid, detail)
    })?;
    Ok((fates, searcher.gaps.missing))
}

fn shadow_outcomes(fates: &Fates, decisions: u64) -> Vec<ShadowOutcome> {
    let describe = |outcome: &Outcome| {
        let payments = fates.shadow.get(outcome.as_str())?.clone();
        let share = payments.all.count as f64 / decisions.max(1) as f64;
        Some(ShadowOutcome { outcome: *outcome, share, payments })
    };
    Outcome::ALL.iter().filter_map(describe).collect()
}

fn role_of(flow: &CompiledFlow, column: &FlowColumn) -> InputRole {
    let positions = flow.column_windows(column);
    let windows = positions.iter().map(|position| &flow.windows()[*position]);
    let Some(longest) = windows.max_by_key(|read| read.window_ms) else {
        return if reads_time(flow, column) { InputRole::Time } else { InputRole::Request };
    };

    let is_count = matches!(column.source, ColumnSource::Window(_))
        && matches!(longest.function, WindowFunction::Count | WindowFunction::Distinct);
    if longest.counts_labels() {
        InputRole::Growing
    } else if longest.window_ms < LONG_WINDOW_MS {
        InputRole::Window
    } else if is_count && !longest.key_fields().is_empty() {
        InputRole::LongCount
    } else {
        InputRole::Growing
    }
}

fn reads_time(flow: &CompiledFlow, column: &FlowColumn) -> bool {
    let definition = flow.column_definition(column).unwrap_or_default();
    if ExpressionNames::parse(&definition).names.contains("as_of") {
        return true;
    }

    let slots = flow.column_fields(column).into_iter();
    slots.filter_map(|slot| flow.schema().field(slot)).any(|(name, field)| {
        let words = name_words(name);
        field.field_type == FieldType::Time
            || CALENDAR_WORDS.split(' ').any(|known| words.iter().any(|word| word == known))
    })
}
