//! The alerts of rollouts.

use std::sync::Arc;

use parking_lot::Mutex;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_config::TimestampMs;
use verdict_config::definition::{RolloutAction, RolloutDefinition, RolloutPhase};
use verdict_consensus::rollouts::Rollout;

use crate::Automation;

/// The scope of these alerts.
pub(crate) const SCOPE: &str = "rollouts";
/// The time for which a finished run keeps its alert.
const ENDED_RETENTION_MS: i64 = 86_400_000;

/// A condition that the controller observes, and that the catalogue does not show.
#[derive(Clone, Copy)]
pub(crate) struct Condition(&'static str, AlertSeverity);

impl Condition {
    pub const APPROVAL: Self = Self("rollout_needs_approval", AlertSeverity::Info);
    pub const BLOCKED: Self = Self("rollout_blocked", AlertSeverity::Warning);
    pub const BREAKER: Self = Self("rollout_breaker_open", AlertSeverity::Warning);
    pub const HARM: Self = Self("rollout_harm_continues", AlertSeverity::Critical);
    pub const LATE_HARM: Self = Self("rollout_late_harm", AlertSeverity::Warning);
    pub const REVIEWS: Self = Self("rollout_reviews_doubled", AlertSeverity::Warning);

    pub(super) fn is_observed(alert: &Alert) -> bool {
        [Self::APPROVAL, Self::BLOCKED, Self::BREAKER, Self::HARM, Self::LATE_HARM, Self::REVIEWS]
            .iter()
            .any(|known| known.0 == alert.name)
    }

    fn to_alert(self, definition: &RolloutDefinition, summary: &str) -> Alert {
        Alert::new(self.0, subject(definition), self.1, summary).in_flow(definition.flow.clone())
    }
}

pub(super) fn subject(definition: &RolloutDefinition) -> String {
    format!("rollout/{}", definition.rollout)
}

/// Returns the proven harm of a rollout whose version a later one has replaced.
pub(crate) fn late_harm(cluster: &Automation, key: &str) -> Option<String> {
    let subject = format!("rollout/{key}");
    let mut firing = cluster.firing_alerts(SCOPE).into_iter();
    let alert =
        firing.find(|alert| alert.name == Condition::LATE_HARM.0 && alert.subject == subject)?;
    Some(alert.summary)
}

/// The observed conditions of all rollouts.
pub(crate) struct Conditions(Mutex<Vec<Alert>>);

impl Conditions {
    /// Starts with those of the last leader, so that an election resolves none.
    pub fn inherit(cluster: &Automation) -> Self {
        let firing = cluster.firing_alerts(SCOPE).into_iter();
        Self(Mutex::new(firing.filter(Condition::is_observed).collect()))
    }

    /// Raises a condition with a summary, or ends it with `None`.
    pub fn set(&self, definition: &RolloutDefinition, condition: Condition, summary: Option<&str>) {
        let alert = condition.to_alert(definition, summary.unwrap_or_default());
        let mut all = self.0.lock();
        all.retain(|known| !known.is_same(&alert));
        all.extend(summary.map(|_| alert));
    }

    /// Returns all alerts that fire, and drops the conditions of runs that have ended.
    pub fn alerts<'a>(
        &self,
        rollouts: impl Iterator<Item = &'a Arc<Rollout>> + Clone,
        now: TimestampMs,
    ) -> Vec<Alert> {
        let active = rollouts.clone().filter(|it| it.is_waiting() || it.live_state().is_some());
        let active: Vec<String> = active.map(|rollout| subject(&rollout.definition)).collect();

        // The reviews stay doubled after a short watch.
        let completed = rollouts.clone().filter(|rollout| is_newly_completed(rollout, now));
        let completed: Vec<String> =
            completed.map(|rollout| subject(&rollout.definition)).collect();

        let mut observed = self.0.lock();
        observed.retain(|alert| {
            active.contains(&alert.subject)
                || (alert.name == Condition::REVIEWS.0 && completed.contains(&alert.subject))
        });
        rollouts.filter_map(|it| alert_of_state(it, now)).chain(observed.clone()).collect()
    }
}

fn is_newly_completed(rollout: &Rollout, now: TimestampMs) -> bool {
    rollout.state.as_ref().is_some_and(|state| {
        state.phase == RolloutPhase::Completed
            && now.0.saturating_sub(state.since.0) <= ENDED_RETENTION_MS
    })
}

/// Returns the alert about the controller's own last action. A person's verb ends it.
fn alert_of_state(rollout: &Rollout, now: TimestampMs) -> Option<Alert> {
    let state = rollout.state.as_ref().filter(|state| state.last.is_automatic())?;
    let has_exclusion = (state.traffic.iter())
        .any(|it| !it.excluded_regions.is_empty() || !it.excluded_segments.is_empty());
    let is_old = now.0.saturating_sub(state.last.at.0) > ENDED_RETENTION_MS;
    let name = match state.last.action {
        _ if state.phase.is_terminal() && is_old => return None,
        _ if state.phase == RolloutPhase::Failed => "rollout_failed",
        RolloutAction::Freeze => "rollout_frozen",
        action if action.is_withdrawal() || has_exclusion => "rollout_rolled_back",
        _ => return None,
    };
    Some(Condition(name, AlertSeverity::Warning).to_alert(&rollout.definition, &state.last.reason))
}
