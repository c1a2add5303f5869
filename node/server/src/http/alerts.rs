//! The routes `/v1/alerts` and `/v1/admin/alerts/test`.

use axum::extract::State;
use verdict_actors::Cause;
use verdict_alerts::{Alert, AlertStatus, PageRule};
use verdict_api::{
    AlertList, AlertReport, AlertTargetReport, AlertTest, SilenceReport, TestedTarget,
};
use verdict_cluster::alerts::{is_held_back, silences};
use verdict_cluster::fitness::{alerts_of, protocol_alerts};
use verdict_config::TimestampMs;
use verdict_config::definition::SilenceDefinition;
use verdict_consensus::Log;

use super::{Handled, Incoming, SharedServices, caller, json};

/// The time after which a node labels the alert about its own disk, if the log has not taken it.
const OWN_PAGE_AFTER_MS: i64 = 30_000;

/// Lists the alerts that the caller may see.
pub(super) async fn list(State(services): SharedServices, request: Incoming) -> Handled<AlertList> {
    request.check_query()?;
    let (caller, cluster) = (caller(&request)?, super::admin::cluster(&services)?);
    let (state, now) = (cluster.alerts().state(cluster.log()), verdict_supervision::clock::now());
    let mut silences = silences(&cluster.log().catalogue());
    silences.retain(|(_, silence)| now < silence.until);
    let known = state.firing.iter().map(|known| (known.alert.clone(), known.since, known.page));
    let mut firing: Vec<(Alert, TimestampMs, bool)> = known.collect();
    // A node that is retired, or alone with a stalled disk, gets no alert into the log.
    for unfit in services.runtime.health().causes() {
        let is_disk =
            matches!(unfit.cause, Cause::LogStopped | Cause::JournalStopped | Cause::StalledDisk);
        let page = is_disk && now.0.saturating_sub(unfit.since_ms) >= OWN_PAGE_AFTER_MS;
        for alert in alerts_of(cluster.node_id(), std::slice::from_ref(&unfit)) {
            if !firing.iter().any(|(known, ..)| known.is_same(&alert)) {
                firing.push((alert, TimestampMs(unfit.since_ms), page));
            }
        }
    }
    // An upgraded node has no leader until most voters are upgraded.
    for (alert, since) in protocol_alerts(cluster) {
        if !firing.iter().any(|(known, ..)| known.is_same(&alert)) {
            firing.push((alert, since, false));
        }
    }
    let firing = firing.iter().map(|(alert, since, page)| {
        let Alert { name, subject, .. } = alert;
        let silence =
            silences.iter().find(|(_, silence)| is_held_back(silence, name, subject, now));
        let silenced_by = silence.map(|(name, _)| name.clone());
        AlertReport { silenced_by, ..report(alert, *since, *page) }
    });
    let resolved = (state.notifications.iter().rev())
        .filter(|sent| sent.status == AlertStatus::Resolved)
        .map(|sent| AlertReport {
            resolved_at: Some(sent.at),
            ..report(&sent.alert, sent.since, sent.page)
        });
    let is_visible = |alert: &AlertReport| caller.may_read_flow(alert.flow.as_deref());
    let mut list = AlertList {
        alerts: firing.filter(is_visible).collect(),
        resolved: resolved.filter(is_visible).collect(),
        silences: Vec::new(),
        targets: Vec::new(),
    };
    if !caller.is_limited() {
        for (name, SilenceDefinition { alert, subject, until, comment }) in silences {
            list.silences.push(SilenceReport { name, alert, subject, until, comment });
        }
        list.targets.extend(state.cursors.iter().map(|(name, cursor)| AlertTargetReport {
            name: name.clone(),
            pending: state.pending(name).count() as u64,
            dropped: cursor.dropped,
            error: cursor.error.clone(),
        }));
    }
    json(&list)
}

fn report(alert: &Alert, since: TimestampMs, page: bool) -> AlertReport {
    let Alert { name, subject, severity, summary, flow } = alert.clone();
    AlertReport {
        name,
        subject,
        flow,
        severity,
        summary,
        since,
        resolved_at: None,
        silenced_by: None,
        page,
        action: PageRule::of(alert).filter(|_| page).map(|rule| rule.action.to_owned()),
    }
}

/// Tests the targets of this node.
pub(super) async fn post_test(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<AlertTest> {
    request.check_query()?;
    let (author, cluster) = (caller(&request)?.author(), super::admin::cluster(&services)?);
    let results = cluster.alerts().test(cluster.log(), &author.name).await.into_iter();
    let targets = results
        .map(|(name, sent)| TestedTarget { name, error: sent.err().map(|error| error.detail) });
    json(&AlertTest { node_id: cluster.node_id(), targets: targets.collect() })
}
