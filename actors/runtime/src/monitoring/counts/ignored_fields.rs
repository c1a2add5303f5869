//! The counts of ignored and repaired fields, and the names that requests have had lately.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use verdict_config::TimestampMs;
use verdict_decisions::Decision;

/// The time for which a name is remembered after its last request.
const RECENT_MS: i64 = 600_000;
/// The most names of one flow. With `unknown_fields: ignore`, clients choose them.
const NAMES_MAX: usize = 512;

/// The time of the last request with each name.
type LastRequests = BTreeMap<Arc<str>, TimestampMs>;

/// The fields that flows have ignored lately, by flow.
#[derive(Debug, Default)]
pub(super) struct IgnoredFields(Mutex<BTreeMap<Arc<str>, LastRequests>>);

impl IgnoredFields {
    pub(super) fn observe(&self, decision: &Decision, at: TimestampMs) {
        let flow = || Arc::clone(&decision.flow);
        if !decision.repaired_fields.is_empty() {
            metrics::counter!("verdict_repaired_fields_total", "flow" => flow())
                .increment(decision.repaired_fields.len() as u64);
        }
        if !decision.ignored_fields.is_empty() {
            metrics::counter!("verdict_ignored_fields_total", "flow" => flow())
                .increment(decision.ignored_fields.len() as u64);
            self.add(flow(), &decision.ignored_fields, at);
        }
    }

    fn add(&self, flow: Arc<str>, names: &[Arc<str>], at: TimestampMs) {
        let mut flows = self.0.lock();
        let known = flows.entry(flow).or_default();
        for name in names {
            if known.len() < NAMES_MAX || known.contains_key(name) {
                known.insert(Arc::clone(name), at);
            }
        }
    }

    /// Returns each flow and name of the last ten minutes, and forgets the others.
    pub(super) fn recent(&self, now: TimestampMs) -> Vec<(String, String)> {
        let mut recent = Vec::new();
        self.0.lock().retain(|flow, names| {
            names.retain(|_, at| now.0.saturating_sub(at.0) <= RECENT_MS);
            recent.extend(names.keys().map(|name| (flow.to_string(), name.to_string())));
            !names.is_empty()
        });
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_forgotten_ten_minutes_after_its_last_request() {
        let ignored = IgnoredFields::default();
        ignored.add("pay".into(), &["card".into(), "device".into()], TimestampMs(0));
        ignored.add("pay".into(), &["device".into()], TimestampMs(5));
        let recent = ignored.recent(TimestampMs(RECENT_MS + 1));
        assert_eq!(recent, [("pay".to_owned(), "device".to_owned())]);
        assert!(ignored.recent(TimestampMs(RECENT_MS + 6)).is_empty());
    }
}
