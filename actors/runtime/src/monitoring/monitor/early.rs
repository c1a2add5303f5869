//! Positive labels at their arrival, which show a loss long before their decisions are mature.

use verdict_config::TimestampMs;
use verdict_decisions::Decision;
use verdict_monitoring::Scored;

use super::intake::key_of_call;
use super::samples::risk_of;
use super::store::Store;
use crate::labels::PositiveLabel;

impl Store {
    pub(super) fn add_positive(&mut self, label: &PositiveLabel, now: TimestampMs) {
        let PositiveLabel { record, unit, is_withdrawn } = label;
        let Ok(decision) = serde_json::from_slice::<Decision>(&record.answer) else { return };

        let at = record.received_at;
        let ledger = &mut self.usage.ledger;
        if !is_withdrawn && unit.is_some_and(|unit| ledger.is_repeat(unit, at)) {
            return;
        }

        for call in &record.calls {
            let Some(score) = risk_of(&decision, &call.model) else { continue };
            let scored = Scored { model: &key_of_call(call), at, score };
            if *is_withdrawn {
                ledger.remove_positive(scored, self.windows.window_ms());
            } else {
                ledger.add_positive(scored, now, self.windows.window_ms());
            }
        }
    }
}
