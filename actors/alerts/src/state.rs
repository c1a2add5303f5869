//! The replicated state of alerts: those that fire, the notifications, and each target's progress.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::AlertSeverity;

use crate::alert::{Alert, AlertStatus, Notification};

/// The most alerts that fire in one scope, with the one that counts the others.
pub const FIRING_MAX: usize = 128;
/// The most notifications that wait for a target. Beyond it the oldest are dropped and counted.
pub const NOTIFICATIONS_MAX: usize = 512;
/// Delivered notifications that stay for people to read.
const RECENT_MAX: usize = 32;

/// An alert that fires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiringAlert {
    /// The part of the program that reports it.
    pub scope: String,
    /// The alert, as it was when it reached its highest severity.
    pub alert: Alert,
    /// The beginning.
    pub since: TimestampMs,
    /// The sequence and the severity of its last notification; `None` if it is silenced.
    pub notified: Option<(u64, AlertSeverity)>,
    /// Whether it has the label `page`. Older programs ignore the field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub page: bool,
}

/// The progress of one target.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The last notification that needs no further attempt.
    pub sequence: u64,
    /// Notifications that the target rejected, or that left the queue before their delivery.
    pub dropped: u64,
    /// The error of the last attempt, if it failed.
    pub error: Option<String>,
}

/// All that a new leader needs to continue. Its functions are pure.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertState {
    /// The alerts that fire, oldest first.
    pub firing: Vec<FiringAlert>,
    /// Waiting and recent notifications, oldest first.
    pub notifications: VecDeque<Notification>,
    /// The progress by the name of the target.
    pub cursors: BTreeMap<String, Cursor>,
    /// The sequence of the newest notification.
    pub sequence: u64,
    /// The id of the cluster that first had a target. A restore changes a cluster's id and keeps
    /// this one, so that the restored cluster can resolve earlier incidents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

impl AlertState {
    /// Replaces the alerts of a scope. Missing ones are resolved; new ones wait for
    /// [`Self::notify`]. A new summary alone changes nothing.
    pub fn set(&mut self, scope: &str, mut alerts: Vec<Alert>, now: TimestampMs) {
        if alerts.len() > FIRING_MAX {
            alerts.sort_by_key(|alert| Reverse(alert.severity));
            let summary = format!("{} more alerts fire", alerts.drain(FIRING_MAX - 1..).count());
            alerts.push(Alert::new("too_many_alerts", scope, AlertSeverity::Warning, summary));
        }
        let has_ended = |known: &mut FiringAlert| {
            known.scope == scope && !alerts.iter().any(|alert| alert.is_same(&known.alert))
        };
        let ended: Vec<_> = self.firing.extract_if(.., has_ended).collect();
        for mut known in ended {
            // A silence does not hold this back, or an incident at the receiver would stay open.
            if let Some((_, severity)) = known.notified {
                known.alert.severity = severity;
                self.push(AlertStatus::Resolved, &known, now);
            }
        }
        for alert in alerts {
            match self.firing.iter_mut().find(|known| known.alert.is_same(&alert)) {
                Some(known) if alert.severity > known.alert.severity => known.alert = alert,
                Some(_) => {}
                None => {
                    let scope = scope.to_owned();
                    self.firing.push(FiringAlert {
                        scope,
                        alert,
                        since: now,
                        notified: None,
                        page: false,
                    });
                }
            }
        }
    }

    /// Queues a notification for each alert that is new or more severe, unless it is silenced.
    pub fn notify(&mut self, is_silenced: impl Fn(&Alert) -> bool, now: TimestampMs) {
        let mut firing = std::mem::take(&mut self.firing);
        for known in &mut firing {
            let is_due = known.notified.is_none_or(|(_, sent)| sent < known.alert.severity);
            if is_due && !is_silenced(&known.alert) {
                self.push(AlertStatus::Firing, known, now);
                known.notified = Some((self.sequence, known.alert.severity));
            }
        }
        self.firing = firing;
    }

    /// Gives the label `page` to the alert at a position of `firing`, and queues a notification.
    pub(crate) fn page(&mut self, position: usize, now: TimestampMs) {
        let mut known = self.firing[position].clone();
        known.page = true;

        self.push(AlertStatus::Firing, &known, now);
        known.notified = Some((self.sequence, known.alert.severity));
        self.firing[position] = known;
    }

    /// Adds a cursor for each new target, at the oldest retained alert that still fires.
    ///
    /// The next leader may have a target that this one lacks. So the cursor of such a target stays
    /// until the queue is full.
    pub fn register(&mut self, targets: &[&str]) {
        let first = self.notifications.front().map_or(0, |oldest| oldest.sequence);
        let firing = self.firing.iter().filter_map(|known| Some(known.notified?.0));
        let oldest = firing.filter(|sequence| *sequence >= first).min();
        let sequence = oldest.map_or(self.sequence, |oldest| oldest.saturating_sub(1));
        for &name in targets {
            self.cursors.entry(name.to_owned()).or_insert(Cursor { sequence, ..Cursor::default() });
        }
        self.cursors.retain(|name, cursor| {
            let waiting = self.sequence.saturating_sub(cursor.sequence);
            targets.contains(&name.as_str()) || waiting < NOTIFICATIONS_MAX as u64
        });
    }

    /// Returns the notifications that wait for a target, in order.
    pub fn pending(&self, target: &str) -> impl Iterator<Item = &Notification> {
        let done = self.cursors.get(target).map_or(u64::MAX, |cursor| cursor.sequence);
        self.notifications.iter().filter(move |notification| notification.sequence > done)
    }

    /// Adds the result of some attempts to a target's cursor.
    pub fn advance(&mut self, target: &str, progress: &Cursor) {
        if let Some(cursor) = self.cursors.get_mut(target) {
            cursor.sequence = cursor.sequence.max(progress.sequence);
            cursor.dropped = cursor.dropped.saturating_add(progress.dropped);
            cursor.error.clone_from(&progress.error);
        }
        self.trim();
    }

    fn push(&mut self, status: AlertStatus, known: &FiringAlert, at: TimestampMs) {
        self.sequence = self.sequence.saturating_add(1);
        self.notifications.push_back(Notification {
            sequence: self.sequence,
            status,
            alert: known.alert.clone(),
            since: known.since,
            at,
            page: known.page,
        });
        self.trim();
    }

    fn trim(&mut self) {
        while let Some(oldest) = self.notifications.front().map(|oldest| oldest.sequence) {
            let is_needed = self.cursors.values().any(|cursor| cursor.sequence < oldest);
            if self.notifications.len() <= if is_needed { NOTIFICATIONS_MAX } else { RECENT_MAX } {
                return;
            }
            self.notifications.pop_front();
            for cursor in self.cursors.values_mut().filter(|cursor| cursor.sequence < oldest) {
                (cursor.sequence, cursor.dropped) = (oldest, cursor.dropped.saturating_add(1));
            }
        }
    }
}
