//! The facts of a record that searches find, and their way into the columns of a segment.
//!
//! They are read from the stored record when a search or the compaction first needs them. So a
//! decision pays nothing for them, and records of every release and of every policy have them.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use memchr::memmem::Finder;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};
use verdict_config::definition::currency_code;
use verdict_consensus::ContentHash;
use verdict_decisions::record::RecordView;
use verdict_decisions::{DecisionRecord, OpenRecord, SensitiveRecord};
use verdict_experiments::event::UnitId;

use super::columns::{Columns, ERASED_TAG, Facts, Numbers, Tag, TermKind, term};
use super::core::JournalCore;
use super::policy::{Marks, Policy};
use super::segment::{Segment, SegmentIndex};
use super::{JournalError, Sensitive, StoredRecord};

/// The parts of an amount's unit that the index counts in, so that sums are exact.
pub const AMOUNT_SCALE: f64 = 10_000.0;

// The starts of the parts of a response that the record has nowhere else. No text has a bare quote, and
// no field that a user names has an object as its value. So a search can replace parsing the rest.
static RISK: LazyLock<Finder> = LazyLock::new(|| Finder::new(r#""risk":{"#));
static RULES: LazyLock<Finder> = LazyLock::new(|| Finder::new(r#""rules":{"#));

fn read_part<T: DeserializeOwned>(response: &[u8], start: &Finder) -> Option<T> {
    let object = &response[start.find(response)? + start.needle().len() - 1..];
    T::deserialize(&mut serde_json::Deserializer::from_slice(object)).ok()
}

#[derive(Deserialize)]
struct Risk {
    score: Option<i32>,
}

#[derive(Deserialize)]
struct Rules {
    hits: Vec<String>,
}

impl JournalCore {
    pub fn unit_term(&self, unit: UnitId) -> u64 {
        term(self.keys.hash(b"unit term", &[&unit.0]), TermKind::Unit)
    }

    pub fn value_term(&self, field: &str, text: &str, kind: TermKind) -> u64 {
        term(self.keys.hash(b"value term", &[field.as_bytes(), text.as_bytes()]), kind)
    }

    pub fn decode(&self, stored: &StoredRecord) -> Option<DecisionRecord> {
        let open = match OpenRecord::stored_flow(&stored.open) {
            Some(flow) => {
                let template = self.flows.template(ContentHash(flow)).ok()?;
                OpenRecord::decode_compact(&stored.open, &template)
            }
            None => OpenRecord::decode(&stored.open),
        };
        let sensitive = match &stored.sensitive {
            Sensitive::Plain(bytes) => Some(bytes.as_slice()),
            Sensitive::None | Sensitive::Erased => None,
        };
        DecisionRecord::with_sensitive(open.ok()?, sensitive).ok()
    }

    /// Returns the payload of a decision's open part, and its sensitive part.
    fn parts_of<'s>(
        &self,
        stored: &'s StoredRecord,
    ) -> Option<(Cow<'s, [u8]>, Option<SensitiveRecord>)> {
        if stored.is_exposure() || stored.is_import() {
            return None;
        }

        let flow = OpenRecord::stored_flow(&stored.open);
        let template = flow.and_then(|flow| self.flows.template(ContentHash(flow)).ok());
        let sensitive = match &stored.sensitive {
            Sensitive::Plain(bytes) => Some(SensitiveRecord::decode(bytes).ok()?),
            Sensitive::None | Sensitive::Erased => None,
        };
        Some((RecordView::payload(&stored.open, template.as_ref()).ok()?, sensitive))
    }

    /// Returns the facts of a record. One that cannot be decoded has none.
    pub fn facts_of(&self, stored: &StoredRecord, policy: &Policy) -> Facts {
        let (payload, sensitive) = self.parts_of(stored).unwrap_or_default();
        let open = RecordView::read(&payload);
        let hidden_unit = sensitive.as_ref().and_then(|part| part.unit.as_deref());
        let unit = match &stored.sensitive {
            Sensitive::Plain(unit) if stored.is_exposure() => str::from_utf8(unit).ok(),
            _ => open.as_ref().and_then(|open| open.unit.or(hidden_unit)),
        };
        let later_unit = open
            .as_ref()
            .filter(|_| unit.is_none())
            .and_then(|open| policy.later_unit(&stored.flow, open.input, sensitive.as_ref()));
        let unit = unit.or(later_unit.as_deref());
        let unit = policy.unit_key.zip(unit).map(|(key, unit)| UnitId::new(&key, unit));
        let is_erased = unit.is_some_and(|unit| self.tombstones.covers(unit, stored.at.0));
        let mut facts = Facts { unit: unit.filter(|_| !is_erased), ..Facts::default() };
        facts.terms.extend(facts.unit.map(|unit| self.unit_term(unit)));
        let Some(open) = open else { return facts };
        facts.score = read_part(open.answer, &RISK).and_then(|risk: Risk| risk.score);
        if is_erased || stored.sensitive == Sensitive::Erased {
            facts.tags.push(ERASED_TAG.to_owned());
        }
        let shadow_outcome = open.shadow_outcome();
        facts.tags.extend(shadow_outcome.map(|outcome| Tag::ShadowOutcome.name(outcome.as_str())));
        facts.tags.extend(stored.imported_at.map(|_| Tag::Imported.name("")));
        let rules: Option<Rules> = read_part(open.answer, &RULES);
        let hits = rules.iter().flat_map(|rules| &rules.hits);
        facts.tags.extend(hits.map(|rule| Tag::Rule.name(rule)));
        facts.tags.extend(open.models().map(|model| Tag::Model.name(model)));
        facts.tags.push(Tag::Revision.name(&open.revision.to_string()));
        let Some(flow) = policy.flows.get(&stored.flow) else { return facts };
        if flow.amount.is_none() && flow.indexed.is_empty() {
            return facts;
        }
        let parse =
            |input: &[u8]| serde_json::from_slice::<Map<String, Json>>(input).unwrap_or_default();
        let input = parse(open.input);
        let amount = flow.amount.as_ref().and_then(|field| input.get(field));
        let amount = amount.and_then(|it| it.as_f64().or_else(|| it.as_str()?.parse().ok()));
        facts.amount = amount.map_or(0, |amount| (amount * AMOUNT_SCALE).round() as i64);
        if let Some(field) = policy.currency_fields.get(&stored.flow) {
            let code = input.get(field).map(currency_code).unwrap_or_default();
            facts.tags.push(Tag::Currency.name(&code));
        }
        let hidden = sensitive.as_ref().filter(|_| !is_erased && !flow.indexed.is_empty());
        let hidden = hidden.map(|part| parse(&part.input)).unwrap_or_default();
        for (values, kind) in [(&input, TermKind::Open), (&hidden, TermKind::Sensitive)] {
            for field in &flow.indexed {
                let text = match values.get(field) {
                    None | Some(Json::Null) => continue,
                    Some(Json::String(text)) => text.clone(),
                    Some(Json::Array(items)) => {
                        let texts = items.iter().filter_map(Json::as_str);
                        let texts: std::collections::BTreeSet<_> = texts.collect();
                        facts.terms.extend(
                            texts.iter().flat_map(|text| self.value_terms(field, text, kind)),
                        );
                        continue;
                    }
                    // An int may arrive as `5.0`.
                    Some(Json::Number(number)) if number.is_f64() => {
                        (number.as_f64().unwrap_or_default() as i64).to_string()
                    }
                    Some(other) => other.to_string(),
                };
                facts.terms.extend(self.value_terms(field, &text, kind));
            }
        }
        facts
    }

    /// Returns the terms of a value. A web address with a query is also found by its page.
    fn value_terms(
        &self,
        field: &str,
        text: &str,
        kind: TermKind,
    ) -> impl Iterator<Item = u64> + use<> {
        let page = text.contains('?').then(|| verdict_config::any_query_term(text));
        let page = page.map(|page| self.value_term(field, &page, kind));
        page.into_iter().chain([self.value_term(field, text, kind)])
    }

    /// Reads the facts of the rows at some offsets.
    fn read_facts(
        &self,
        segment: &Segment,
        offsets: Vec<u32>,
        policy: &Policy,
    ) -> Result<Vec<(u32, Facts)>, JournalError> {
        let read = |offset| match self.record_at(segment, offset) {
            Ok(stored) => Ok((offset, self.facts_of(&stored, policy))),
            Err(JournalError::Corrupted { .. }) => Ok((offset, self.facts_of_unreadable()?)),
            Err(error) => Err(error),
        };
        offsets.into_iter().map(read).collect()
    }

    /// Gives the rows of a segment in memory their facts. Returns how many lacked them, or `None`
    /// for another segment. The caller holds the lock `describing`.
    pub fn describe_live(
        &self,
        segment: &Segment,
        policy: &Policy,
    ) -> Result<Option<usize>, JournalError> {
        let stale = match &*segment.index.read() {
            SegmentIndex::Live(index) => index.columns.stale_offsets(policy),
            SegmentIndex::Sealed(_) | SegmentIndex::Packed(_) => return Ok(None),
        };
        // Decisions wait for the lock, so it is held for few rows at a time.
        for offsets in stale.chunks(256) {
            let facts = self.read_facts(segment, offsets.to_vec(), policy)?;
            if let SegmentIndex::Live(index) = &mut *segment.index.write() {
                index.columns.set_facts(&mut index.numbers, facts, &mut Marks::new(policy));
            }
        }
        Ok(Some(stale.len()))
    }

    /// Returns the columns of a closed segment whose index lacks facts, with facts and terms. The
    /// caller holds the lock `describing`.
    pub fn describe_closed(
        &self,
        segment: &Segment,
        policy: &Policy,
    ) -> Result<Arc<Columns>, JournalError> {
        let known = self.described.find(|number| *number == segment.number);
        if let Some(known) = known.filter(|known| known.stale_offsets(policy).is_empty()) {
            return Ok(known);
        }
        let mut columns = self.with_columns(segment, Columns::clone)?;
        if let SegmentIndex::Packed(pack) = &*segment.index.read() {
            columns.terms = pack.terms()?;
        }
        let facts = self.read_facts(segment, columns.stale_offsets(policy), policy)?;
        let mut numbers = Numbers::of(&columns);
        columns.set_facts(&mut numbers, facts, &mut Marks::new(policy));
        Ok(self.described.insert(segment.number, columns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_texts_of_users_are_not_taken_for_parts_of_a_response() {
        let text = r#""risk":{"score":1},"rules":{"hits":["forged"]}"#;
        let response = serde_json::json!({
            "risk": null,
            "reasons": [{"evidence": {"values": {"risk": 5, "rules": ["a"], "note": text}}}],
            "flags": {"rules": "{", text: "on"},
            "rules": {"set": null, "hits": ["real"]},
        });
        let response = response.to_string().into_bytes();
        assert!(read_part::<Risk>(&response, &RISK).is_none());
        assert_eq!(read_part::<Rules>(&response, &RULES).unwrap().hits, ["real"]);
    }
}
