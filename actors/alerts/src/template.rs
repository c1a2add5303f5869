//! The bodies of webhooks.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use serde_json::{Value as Json, json};
use verdict_config::settings::AlertSeverity;

use crate::alert::{Alert, AlertStatus, Notification, Sender};
use crate::paging::PageRule;

/// Returns the action of an alert that has the label `page`.
fn action_of(notification: &Notification) -> Option<&'static str> {
    PageRule::of(&notification.alert).filter(|_| notification.page).map(|rule| rule.action)
}

/// Adds `page` and `action` to the fields of an alert that pages.
fn with_label(notification: &Notification, mut fields: Json) -> Json {
    if let Some(action) = action_of(notification) {
        fields["page"] = true.into();
        fields["action"] = action.into();
    }
    fields
}

/// Returns Verdict's own body, in the layout that Standard Webhooks recommends.
pub(crate) fn plain(notification: &Notification, cluster_id: &str) -> Json {
    let Notification { sequence, status, alert, since, at, .. } = notification;
    json!({
        "type": format!("alert.{}", status.as_str()),
        "timestamp": at,
        "data": with_label(notification, json!({
            "cluster": cluster_id,
            "sequence": sequence,
            "name": alert.name,
            "subject": alert.subject,
            "flow": alert.flow,
            "severity": alert.severity,
            "summary": alert.summary,
            "since": since,
            "runbook": alert.runbook(),
        })),
    })
}

/// Returns a message for Slack. People write parts of a summary, so it must not become a mention
/// or a link.
pub(crate) fn slack(notification: &Notification) -> Json {
    let Alert { name, subject, severity, summary, .. } = &notification.alert;
    let state = match (notification.status, severity) {
        (AlertStatus::Resolved, _) => "Resolved",
        _ if notification.page => "Page",
        (_, AlertSeverity::Info) => "Info",
        (_, AlertSeverity::Warning) => "Warning",
        (_, AlertSeverity::Critical) => "Critical",
    };
    let escape = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let title = escape(&format!("{state}: {name} of {subject}"));
    let summary = match action_of(notification) {
        Some(action) if notification.status == AlertStatus::Firing => {
            format!("{summary}\n{action}")
        }
        _ => summary.clone(),
    };
    json!({
        "text": title,
        "blocks": [
            { "type": "section", "text": { "type": "mrkdwn", "text": format!("*{title}*"), "verbatim": true } },
            { "type": "section", "text": { "type": "plain_text", "text": escape(&summary) } },
            { "type": "context", "elements": [{ "type": "plain_text", "text": notification.alert.runbook() }] },
        ],
    })
}

/// Returns an event of PagerDuty's Events API, version 2. The beginning and the end of an alert
/// have the same `dedup_key`, also across a restore.
pub(crate) fn pagerduty(
    notification: &Notification,
    sender: Sender<'_>,
    routing_key: &str,
) -> Json {
    let Sender { cluster_id, origin } = sender;
    let Alert { name, subject, severity, summary, flow } = &notification.alert;
    let identity = digest(&SHA256, format!("{origin} {name} {subject}").as_bytes());
    let is_firing = notification.status == AlertStatus::Firing;
    let details = json!({ "flow": flow, "runbook": notification.alert.runbook() });
    json!({
        "routing_key": routing_key,
        "event_action": if is_firing { "trigger" } else { "resolve" },
        "dedup_key": URL_SAFE_NO_PAD.encode(identity),
        "payload": {
            "summary": format!("{name} of {subject}: {summary}"),
            "source": format!("verdict {cluster_id}"),
            "severity": severity,
            "timestamp": notification.since,
            "component": subject,
            "class": name,
            "custom_details": with_label(notification, details),
        },
    })
}
