//! Personal data that a record has in its open part, where no key protects it.
//!
//! Every read takes the texts out of a record of an erased unit. In other records it moves fields with a
//! later mark, e-mail addresses and card numbers to the sensitive part. Compaction stores the result.

use serde_json::{Map, Value as Json};
use verdict_config::{TimestampMs, personal};
use verdict_consensus::ContentHash;
use verdict_decisions::OpenRecord;
use verdict_decisions::decision::REDACTED;
use verdict_decisions::record::{RecordView, erase_texts, may_need_sealing};
use verdict_experiments::event::UnitId;

use crate::core::JournalCore;
use crate::head::RecordHead;
use crate::keys::NODE_SLOT;
use crate::policy::Policy;
use crate::{IMPORT_PREFIX, Sensitive, StoredRecord};

/// The parts of a record as readers may see them.
pub struct ProtectedParts {
    pub open: Vec<u8>,
    pub sensitive: Sensitive,
}

/// A record, and what applies to it.
struct Subject<'a> {
    stored: &'a StoredRecord,
    /// Its flow, also for an imported event.
    flow: &'a str,
    policy: &'a Policy,
    /// Whether only a tombstone can show that its unit is erased.
    needs_tombstone: bool,
}

impl Subject<'_> {
    fn is_marked(&self, field: &str) -> bool {
        self.policy.sensitive_fields(self.flow).any(|name| name == field)
    }

    fn is_kept(&self, field: &str) -> bool {
        self.policy.outlives_erasure(self.flow, field)
    }
}

impl JournalCore {
    pub fn is_name_erased(&self, unit: &str, received: TimestampMs) -> bool {
        let key = self.retention().policy.unit_key;
        key.is_some_and(|key| self.tombstones.covers(UnitId::new(&key, unit), received.0))
    }

    /// Returns the parts that readers get in place of the stored ones, if these show too much.
    pub fn protect(&self, head: &RecordHead<'_>, stored: &StoredRecord) -> Option<ProtectedParts> {
        if stored.is_exposure() {
            return None;
        }

        let retention = self.retention();
        // An erasure would have destroyed the key.
        let has_unit_key = head.key.is_some_and(|key| key.slot != NODE_SLOT);
        let subject = Subject {
            stored,
            flow: stored.flow.strip_prefix(IMPORT_PREFIX).unwrap_or(&stored.flow),
            policy: &retention.policy,
            needs_tombstone: !has_unit_key && self.tombstones.may_cover(stored.at.0),
        };
        let may_change = stored.sensitive == Sensitive::Erased
            || subject.needs_tombstone
            || self.may_need_sealing(&subject);

        match (may_change, stored.is_import()) {
            (false, _) => None,
            (true, false) => self.protect_decision(&subject),
            (true, true) => self.protect_import(&subject),
        }
    }

    /// Looks for values to seal without decoding the record, because few records have any.
    fn may_need_sealing(&self, subject: &Subject<'_>) -> bool {
        let open = &subject.stored.open;
        let marked = subject.policy.sensitive_fields(subject.flow);
        if subject.stored.is_import() {
            return may_need_sealing(open, marked);
        }

        let flow = OpenRecord::stored_flow(open);
        let template = flow.and_then(|flow| self.flows.template(ContentHash(flow)).ok());
        let Ok(payload) = RecordView::payload(open, template.as_ref()) else { return false };
        RecordView::read(&payload).is_some_and(|view| view.may_need_sealing(marked))
    }

    fn protect_decision(&self, subject: &Subject<'_>) -> Option<ProtectedParts> {
        let Subject { stored, flow, policy, needs_tombstone } = *subject;
        let mut record = self.decode(stored)?;
        let unit = record.unit().map(ToString::to_string);
        let unit =
            unit.or_else(|| policy.later_unit(flow, &record.open.input, record.sensitive.as_ref()));
        let is_erased = record.is_erased()
            || (needs_tombstone
                && unit.as_ref().is_some_and(|unit| self.is_name_erased(unit, stored.at)));
        if !is_erased && !self.may_need_sealing(subject) {
            return None;
        }

        let is_unit_marked =
            policy.unit_fields.get(flow).is_some_and(|name| subject.is_marked(name));
        let has_moved = record.seal_personal(&|name| subject.is_marked(name), is_unit_marked);
        let sensitive = if is_erased {
            record.open.erase_texts(&|name| subject.is_kept(name));
            record.open.unit = None;
            record.open.has_sensitive = true;
            if let Some(unit) = &unit {
                let amount = policy.flows.get(flow).and_then(|flow| flow.amount.as_deref());
                remove_unit(&mut record.open, unit, amount);
            }
            Sensitive::Erased
        } else if has_moved {
            Sensitive::Plain(record.encode_sensitive().ok()??)
        } else {
            return None;
        };

        // Only the compact form names the stored flow, which an explanation needs.
        let open = match OpenRecord::stored_flow(&stored.open) {
            Some(flow) => record.open.encode_compact(&self.flows.template(ContentHash(flow)).ok()?),
            None => record.encode_open(),
        };
        Some(ProtectedParts { open: open.ok()?, sensitive })
    }

    /// Does the same for an imported event, whose parts are JSON.
    fn protect_import(&self, subject: &Subject<'_>) -> Option<ProtectedParts> {
        let Subject { stored, flow, policy, needs_tombstone } = *subject;
        let mut row: Json = serde_json::from_slice(&stored.open).ok()?;
        let fields = std::mem::take(row.get_mut("input")?.as_object_mut()?);
        let is_sealed =
            |(name, value): &(String, Json)| subject.is_marked(name) || personal::is_in_json(value);
        let (mut sealed, mut open): (Map<String, Json>, Map<String, Json>) =
            fields.into_iter().partition(is_sealed);
        let has_moved = !sealed.is_empty();
        if let Sensitive::Plain(part) = &stored.sensitive {
            sealed.extend(serde_json::from_slice::<Map<String, Json>>(part).ok()?);
        }

        let own_field = row["unit_field"].as_str();
        let unit_field =
            own_field.map(str::to_owned).or_else(|| policy.unit_fields.get(flow).cloned());
        let unit = unit_field.as_ref().and_then(|name| open.get(name).or(sealed.get(name)));
        let unit = unit.map(|unit| unit.as_str().map_or_else(|| unit.to_string(), str::to_owned));
        let is_erased = stored.sensitive == Sensitive::Erased
            || match unit {
                Some(unit) => needs_tombstone && self.is_name_erased(&unit, stored.at),
                // A compaction has taken it out.
                None => own_field.is_some(),
            };

        let sensitive = if is_erased {
            erase_texts(&mut open, &|name| subject.is_kept(name));
            open.retain(|name, _| Some(name) != unit_field.as_ref());
            row["unit_field"] = unit_field.into();
            Sensitive::Erased
        } else if has_moved {
            Sensitive::Plain(Json::Object(sealed).to_string().into_bytes())
        } else {
            return None;
        };
        row["input"] = open.into();
        Some(ProtectedParts { open: row.to_string().into_bytes(), sensitive })
    }
}

/// Removes the unit from the fields that an erasure leaves, such as a number.
fn remove_unit(record: &mut OpenRecord, unit: &str, amount: Option<&str>) {
    let mut input: Map<String, Json> = serde_json::from_slice(&record.input).unwrap_or_default();
    // A number can be the unit only if no text is. The money never is.
    let number = unit.parse::<i64>().ok().filter(|_| input.values().all(|value| *value != *unit));
    let is_unit = |value: &Json| *value == *unit || (number.is_some() && value.as_i64() == number);
    input.retain(|name, value| !is_unit(value) || amount == Some(name.as_str()));
    for items in input.values_mut().filter_map(Json::as_array_mut) {
        items.retain(|item| *item != *unit);
    }
    record.input = Json::Object(input).to_string().into_bytes();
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
