//! The choice of the scheduled drafts that the leader publishes now, and the alerts of drafts. Pure.
//!
//! A draft that is slow or keeps failing must not hold the later ones.

use std::collections::BTreeMap;

use verdict_alerts::{Alert, AlertSeverity};
use verdict_config::definition::{ChangeDraft, Publication};
use verdict_config::time::DAY_MS;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::Catalogue;

/// The most publications at once.
const RUNNING_MAX: usize = 8;
const RETRY_PAUSE_MS: i64 = 5_000;

/// What the leader keeps of a draft.
#[derive(Default)]
struct Entry {
    revision: u64,
    /// The draft, without the values of its changes.
    draft: ChangeDraft,
    /// The failed attempts to publish this revision, the last cause, and the time of the next one.
    failures: u32,
    cause: String,
    retry_at: TimestampMs,
}

/// All drafts by name.
#[derive(Default)]
pub(super) struct Schedule(BTreeMap<String, Entry>);

impl Schedule {
    /// Reads the drafts that have changed.
    pub fn follow(&mut self, catalogue: &Catalogue) {
        let mut before = std::mem::take(&mut self.0);
        for object in catalogue.of_kind(ObjectKind::ChangeDraft) {
            let name = object.id.name.to_string();
            let known = before.remove(&name).filter(|it| it.revision == object.revision);
            let read = || {
                let mut draft: ChangeDraft = object.parse().unwrap_or_default();
                draft.changes.iter_mut().for_each(|change| change.body = serde_json::Value::Null);
                Entry { revision: object.revision, draft, ..Entry::default() }
            };
            self.0.insert(name, known.unwrap_or_else(read));
        }
    }

    /// Returns whether a draft waits for its time.
    pub fn has_orders(&self) -> bool {
        self.0.values().any(|entry| entry.draft.schedule.is_some())
    }

    /// Returns a draft to publish beside the running ones. Of two for one object, the earlier is first.
    pub fn next_due(&self, running: &[String], now: TimestampMs) -> Option<String> {
        let order = |entry: &Entry| entry.draft.schedule.as_ref().map(|order| order.at);
        let is_behind = |own: &String, entry: &Entry| {
            self.0.iter().any(|(name, other)| {
                let is_earlier =
                    order(other).is_some() && (order(other), name) < (order(entry), own);
                is_earlier && overlap(&entry.draft, &other.draft)
            })
        };
        let due = self.0.iter().filter_map(|(name, entry)| {
            let at = order(entry)?.max(entry.retry_at);
            (at <= now && !running.contains(name) && !is_behind(name, entry)).then_some((at, name))
        });
        let (_, name) = due.min().filter(|_| running.len() < RUNNING_MAX)?;
        Some(name.clone())
    }

    /// Records an attempt that may succeed later.
    pub fn postpone(&mut self, name: &str, cause: String, now: TimestampMs) {
        if let Some(entry) = self.0.get_mut(name) {
            entry.failures = entry.failures.saturating_add(1);
            entry.cause = cause;
            entry.retry_at = TimestampMs(now.0.saturating_add(RETRY_PAUSE_MS));
        }
    }

    pub fn alerts(&self, now: TimestampMs) -> Vec<Alert> {
        self.0.iter().filter_map(|(name, entry)| find_alert(name, entry, now)).collect()
    }
}

fn overlap(one: &ChangeDraft, other: &ChangeDraft) -> bool {
    let mut own = one.changes.iter();
    own.any(|own| other.changes.iter().any(|it| it.kind == own.kind && it.name == own.name))
}

fn find_alert(name: &str, entry: &Entry, now: TimestampMs) -> Option<Alert> {
    let subject = || format!("draft/{name}");
    if let Some(failure) = &entry.draft.failure {
        return Some(Alert::new("draft_failed", subject(), AlertSeverity::Warning, failure));
    }
    // One failure is usual when the leader changes.
    if entry.failures > 1 {
        let summary = format!("The draft is late, and the leader tries again: {}", entry.cause);
        return Some(Alert::new("draft_failed", subject(), AlertSeverity::Warning, summary));
    }
    let Publication { by, at, emergency, .. } = entry.draft.published.as_ref()?;
    let reason = emergency.as_ref().filter(|_| now.0 < at.0 + DAY_MS)?;
    let summary = format!("{by} published without an approval: {reason}");
    Some(Alert::new("approval_overridden", subject(), AlertSeverity::Critical, summary))
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::DraftedChange;
    use verdict_config::settings::Role;

    use super::*;

    /// Returns drafts, each with its name, the list that it changes, and its time.
    fn schedule(drafts: &[(&str, &str, i64)]) -> Schedule {
        let mut schedule = Schedule::default();
        for &(name, list, at) in drafts {
            let change = DraftedChange {
                kind: ObjectKind::List,
                name: list.to_owned(),
                expected_revision: 0,
                body: serde_json::Value::Null,
                patch: false,
            };
            let (by, at) = ("ann".to_owned(), TimestampMs(at));
            let order =
                Some(Publication { by, role: Role::Editor, at, emergency: None, rollout: None });
            let draft =
                ChangeDraft { changes: vec![change], schedule: order, ..Default::default() };
            schedule.0.insert(name.to_owned(), Entry { draft, ..Entry::default() });
        }
        schedule
    }

    #[test]
    fn a_slow_draft_holds_only_those_of_the_same_object() {
        let all =
            schedule(&[("slow", "a", 1), ("same", "a", 2), ("other", "b", 3), ("far", "c", 11)]);
        let mut running = Vec::new();
        while let Some(name) = all.next_due(&running, TimestampMs(10)) {
            running.push(name);
        }
        assert_eq!(running, ["slow", "other"]);
    }

    #[test]
    fn a_failing_draft_lets_later_ones_pass_and_raises_an_alert() {
        let mut all = schedule(&[("stuck", "a", 1), ("same", "a", 2), ("later", "b", 3)]);
        let now = TimestampMs(10);
        all.postpone("stuck", "node 2 lacks the model".to_owned(), now);
        assert_eq!(all.next_due(&[], now).as_deref(), Some("later"));
        assert!(all.alerts(now).is_empty());
        let retry = TimestampMs(now.0 + RETRY_PAUSE_MS);
        assert_eq!(all.next_due(&["later".to_owned()], retry).as_deref(), Some("stuck"));
        all.postpone("stuck", "node 2 lacks the model".to_owned(), retry);
        let alerts = all.alerts(retry);
        assert_eq!((alerts.len(), alerts[0].subject.as_str()), (1, "draft/stuck"));
        assert!(alerts[0].summary.contains("lacks the model"));
    }
}
