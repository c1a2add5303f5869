//! Erasure of a unit that no key protects, because it is not in a sensitive field.
//!
//! Every read takes the unit out of a record that a tombstone covers, and compaction stores the result.

use serde_json::{Map, Value as Json};
use verdict_config::TimestampMs;
use verdict_decisions::decision::REDACTED;
use verdict_decisions::record::StoredValue;
use verdict_decisions::{DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;

use crate::core::JournalCore;
use crate::pack::blocks::Frame;
use crate::{Sensitive, StoredRecord};

impl JournalCore {
    pub fn is_name_erased(&self, unit: &str, received: TimestampMs) -> bool {
        let key = self.retention().policy.unit_key;
        key.is_some_and(|key| self.tombstones.covers(UnitId::new(&key, unit), received.0))
    }

    /// Returns the open part of an imported event without its unit, if that is erased. The unit's field
    /// then counts as a sensitive one.
    fn import_without_unit(&self, stored: &StoredRecord) -> Option<Vec<u8>> {
        let mut row: Json = serde_json::from_slice(&stored.open).ok()?;
        let field = row.get("unit_field")?.as_str()?.to_owned();
        // Without the field, a compaction has taken it out.
        if let Some(unit) = row["input"].as_object_mut()?.remove(&field) {
            let unit = unit.as_str().map_or_else(|| unit.to_string(), str::to_owned);
            self.is_name_erased(&unit, stored.at).then_some(())?;
            row["hidden"].as_array_mut()?.push(field.into());
        }
        Some(row.to_string().into_bytes())
    }

    /// Returns a record as readers may see it.
    pub fn without_erased_unit(&self, stored: StoredRecord, has_unit_key: bool) -> StoredRecord {
        if stored.is_exposure() || !self.tombstones.may_cover(stored.at.0) {
            return stored;
        }
        // An erasure would have destroyed the key.
        let is_readable = matches!(stored.sensitive, Sensitive::Plain(_));
        if is_readable && (has_unit_key || stored.is_import()) {
            return stored;
        }
        if stored.is_import() {
            let Some(open) = self.import_without_unit(&stored) else { return stored };
            return StoredRecord { open, sensitive: Sensitive::Erased, ..stored };
        }
        let Some(DecisionRecord { mut open, sensitive }) = self.decode(&stored) else {
            return stored;
        };
        let retention = self.retention();
        let unit = open.unit.as_deref().map(str::to_owned);
        let unit = unit
            .or_else(|| retention.policy.later_unit(&stored.flow, &open.input, sensitive.as_ref()));

        let Some(unit) = unit.filter(|unit| self.is_name_erased(unit, stored.at)) else {
            // A compaction has taken the unit out of a record that had no key.
            let is_erased = open.has_sensitive && !is_readable;
            let sensitive = if is_erased { Sensitive::Erased } else { stored.sensitive };
            return StoredRecord { sensitive, ..stored };
        };

        open.unit = None;
        let flow = retention.policy.flows.get(&stored.flow);
        remove_unit(&mut open, &unit, flow.and_then(|flow| flow.amount.as_deref()));
        let open = DecisionRecord { open, sensitive: None }.encode_open().unwrap_or_default();
        StoredRecord { open, sensitive: Sensitive::Erased, ..stored }
    }

    /// Returns the open part that a compaction stores for a record, if an erasure covers it.
    pub fn erased_open_part(&self, frame: &Frame) -> Option<Vec<u8>> {
        let damaged = |detail: &str| crate::JournalError::corrupted(&self.folder, 0, detail);
        let read = self.read_record(frame.kind, &frame.payload, &damaged).ok()?;
        (read.sensitive == Sensitive::Erased && !read.open.is_empty()).then_some(read.open)
    }
}

fn remove_unit(record: &mut OpenRecord, unit: &str, amount: Option<&str>) {
    record.has_sensitive = true;
    let mut input: Map<String, Json> = serde_json::from_slice(&record.input).unwrap_or_default();
    // A number can be the unit only if no text is. The money never is.
    let number = unit.parse::<i64>().ok().filter(|_| input.values().all(|value| *value != *unit));
    let is_unit = |value: &Json| *value == *unit || (number.is_some() && value.as_i64() == number);
    input.retain(|name, value| !is_unit(value) || amount == Some(name.as_str()));
    for items in input.values_mut().filter_map(Json::as_array_mut) {
        items.retain(|item| *item != *unit);
    }
    record.input = Json::Object(input).to_string().into_bytes();
    for value in &mut record.windows {
        value.take_if(|value| matches!(value, StoredValue::Text(text) if **text == *unit));
    }
    let mut answer: Json = serde_json::from_slice(&record.answer).unwrap_or_default();
    if redact_evidence(&mut answer, &is_unit, false) {
        record.answer = answer.to_string().into_bytes();
    }
}

/// Hides the unit in the evidence of a response. Returns whether it was there.
fn redact_evidence(value: &mut Json, is_unit: &dyn Fn(&Json) -> bool, is_evidence: bool) -> bool {
    let mut found = false;
    match value {
        Json::Object(members) => {
            for (name, member) in members {
                found |= redact_evidence(member, is_unit, is_evidence || name == "evidence");
            }
        }
        Json::Array(items) => {
            for item in items {
                found |= redact_evidence(item, is_unit, is_evidence);
            }
        }
        _ if is_evidence && is_unit(value) => (*value, found) = (REDACTED.into(), true),
        _ => {}
    }
    found
}
