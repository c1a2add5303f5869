//! Personal data in the open part of a record: its move to the sensitive part, and its erasure.
//!
//! The deciding flow seals only the fields that it marks. This needs no flow, so it also covers values
//! that are recognised by their form, later marks, and records of every release.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json};
use verdict_config::personal;

use super::{DecisionRecord, OpenRecord, StoredValue};
use crate::canonical::object_bytes;
use crate::decision::REDACTED;

/// The values of windows and features that get hidden. A record does not say which fields they read.
#[derive(Clone, Copy)]
enum Computed {
    /// Those with an e-mail address or a card number.
    Personal,
    /// Also all other texts.
    Texts,
    All,
}

impl Computed {
    fn hides_stored(self, value: &StoredValue) -> bool {
        match (self, value) {
            (Self::All, _) | (Self::Texts, StoredValue::Text(_) | StoredValue::Set(_)) => true,
            _ => value.is_personal(),
        }
    }

    fn hides_shown(self, value: &Json) -> bool {
        match (self, value) {
            (_, Json::Null) => false,
            (Self::All, _) => true,
            (Self::Texts, _) if is_text(value) => true,
            _ => personal::is_in_json(value),
        }
    }
}

impl StoredValue {
    fn is_personal(&self) -> bool {
        match self {
            Self::Text(text) => personal::is_in_text(&**text),
            Self::Set(items) => items.iter().any(personal::is_in_text),
            // Counts are small, and need no text.
            Self::Int(number) => {
                *number > i64::from(u32::MAX) && personal::is_in_text(number.to_string())
            }
            Self::Bool(_) | Self::Decimal(_) | Self::Float(_) | Self::Time(_) => false,
        }
    }
}

/// Returns whether a value has text. JSON has a decimal as a string, too.
fn is_text(value: &Json) -> bool {
    match value {
        Json::String(text) => text.parse::<f64>().is_err(),
        other => other.is_array(),
    }
}

fn read_fields(input: &[u8]) -> Map<String, Json> {
    serde_json::from_slice(input).unwrap_or_default()
}

/// Returns whether JSON may have a marked field or a personal value. It parses nothing.
#[must_use]
pub fn may_need_sealing<'m>(json: &[u8], mut marked: impl Iterator<Item = &'m str>) -> bool {
    let has_field = |name: &str| {
        let text = str::from_utf8(json).unwrap_or_default();
        text.match_indices(name).any(|(start, _)| {
            text[..start].ends_with('"') && text[start + name.len()..].starts_with("\":")
        })
    };
    personal::is_in_text(json) || marked.any(has_field)
}

/// Returns whether a record has a personal value beside its input.
pub(super) fn has_other_personal(unit: Option<&str>, windows: &[Option<StoredValue>]) -> bool {
    unit.is_some_and(personal::is_in_text) || windows.iter().flatten().any(StoredValue::is_personal)
}

/// Removes the texts from the fields of an erased unit, unless `is_kept` accepts their name.
pub fn erase_texts(input: &mut Map<String, Json>, is_kept: &dyn Fn(&str) -> bool) {
    input.retain(|name, value| {
        let has_text = value.is_string() || value.is_array();
        (is_kept(name) || !has_text) && !personal::is_in_json(value)
    });
}

/// What the evidence of a response may show.
struct Redaction<'a> {
    /// The fields that stay visible.
    open: &'a Map<String, Json>,
    hidden: BTreeSet<String>,
    computed: Computed,
}

impl Redaction<'_> {
    /// Hides values as the deciding flow does for a sensitive field.
    fn apply(&self, response: &mut Json) {
        for reason in items_of(response, "reasons") {
            reason.get_mut("evidence").into_iter().for_each(|found| self.redact_evidence(found));
        }
        // The detail of a model's failure may quote its input.
        for model in items_of(response, "models") {
            redact_texts(model, &["detail"]);
        }
    }

    fn apply_to_stored(&self, answer: &mut Vec<u8>) {
        // Most responses have nothing to hide, and parsing would cost more than their decision.
        let text = str::from_utf8(answer).unwrap_or_default();
        if !text.contains(r#""evidence":{"#) && !text.contains(r#""detail":""#) {
            return;
        }
        if let Ok(mut response) = serde_json::from_str::<Json>(text) {
            self.apply(&mut response);
            *answer = response.to_string().into_bytes();
        }
    }

    fn hides(&self, name: &str, value: &Json) -> bool {
        !self.open.contains_key(name)
            && !value.is_null()
            && (self.hidden.contains(name) || self.computed.hides_shown(value))
    }

    fn redact_evidence(&self, evidence: &mut Json) {
        let values = evidence.get_mut("values").and_then(Json::as_object_mut);
        for (name, value) in values.into_iter().flatten() {
            if self.hides(name, value) {
                *value = REDACTED.into();
            }
        }

        // A match in a list always comes from a text, but the evidence may not have that text.
        let hides_field = |name: &str| {
            let is_computed = !self.open.contains_key(name);
            self.hidden.contains(name)
                || (is_computed && !matches!(self.computed, Computed::Personal))
        };
        if evidence["field"].as_str().is_some_and(hides_field) {
            redact_match(evidence);
        }
        items_of(evidence, "also").for_each(|other| self.redact_evidence(other));
    }
}

fn items_of<'j>(object: &'j mut Json, name: &str) -> impl Iterator<Item = &'j mut Json> + use<'j> {
    object.get_mut(name).and_then(Json::as_array_mut).into_iter().flatten()
}

fn redact_texts(object: &mut Json, names: &[&str]) {
    for name in names {
        if let Some(text) = object.get_mut(*name).filter(|value| value.is_string()) {
            *text = REDACTED.into();
        }
    }
}

fn redact_match(evidence: &mut Json) {
    redact_texts(evidence, &["item", "entry", "explanation"]);
    if let Some(terms) = evidence.get_mut("terms") {
        *terms = vec![REDACTED].into();
    }
    for hit in items_of(evidence, "hits") {
        redact_texts(hit, &["name", "entry_id", "entry", "explanation"]);
        if let Some(details) = hit.get_mut("details") {
            *details = Map::new().into();
        }
    }
}

impl DecisionRecord {
    /// Moves the fields that `is_marked` accepts, e-mail addresses and card numbers to the sensitive
    /// part, and hides them in the response. Returns whether there were any.
    pub fn seal_personal(
        &mut self,
        is_marked: &dyn Fn(&str) -> bool,
        is_unit_marked: bool,
    ) -> bool {
        let is_sealed =
            |(name, value): &(String, Json)| is_marked(name) || personal::is_in_json(value);
        let (sealed, open): (Map<String, Json>, Map<String, Json>) =
            read_fields(&self.open.input).into_iter().partition(is_sealed);

        let marked = || sealed.iter().filter(|(name, _)| is_marked(name));
        let computed = match marked().next() {
            None => Computed::Personal,
            Some(_) if marked().all(|(_, value)| is_text(value)) => Computed::Texts,
            Some(_) => Computed::All,
        };
        let mut windows = Vec::new();
        for (position, value) in (0u32..).zip(&mut self.open.windows) {
            let taken = value.take_if(|value| computed.hides_stored(value));
            windows.extend(taken.map(|value| (position, value)));
        }

        let unit = self.open.unit.take_if(|unit| is_unit_marked || personal::is_in_text(&**unit));
        if sealed.is_empty() && windows.is_empty() && unit.is_none() {
            return false;
        }

        let hidden = sealed.keys().cloned().collect();
        Redaction { open: &open, hidden, computed }.apply_to_stored(&mut self.open.answer);
        self.open.has_sensitive = true;

        let part = self.sensitive.get_or_insert_default();
        part.unit = part.unit.take().or(unit);
        part.windows.extend(windows);
        part.lists.append(&mut self.open.lists);
        if !sealed.is_empty() {
            let mut fields = read_fields(&part.input);
            fields.extend(sealed);
            part.input = object_bytes(&fields);
            self.open.input = object_bytes(&open);
        }
        true
    }

    /// Does the same for a new record, whose flow has sealed the marked fields.
    pub(crate) fn seal_by_form(&mut self) {
        let open = &self.open;
        if personal::is_in_text(&open.input)
            || has_other_personal(open.unit.as_deref(), &open.windows)
        {
            self.seal_personal(&|_| false, false);
        }
    }

    /// Returns the names of the fields in the sensitive part.
    #[must_use]
    pub fn sealed_fields(&self) -> BTreeSet<String> {
        let fields = self.sensitive.iter().flat_map(|part| read_fields(&part.input));
        fields.map(|(name, _)| name).collect()
    }

    /// Returns whether the sensitive part has the value at a position of [`OpenRecord::windows`].
    #[must_use]
    pub fn is_sealed(&self, position: usize) -> bool {
        let mut sealed = self.sensitive.iter().flat_map(|part| &part.windows);
        sealed.any(|(known, _)| *known as usize == position)
    }

    /// Hides all evidence that [`Self::seal_personal`] may have hidden in the stored response.
    pub(crate) fn redact_response(&self, response: &mut Json) {
        let open = &read_fields(&self.open.input);
        Redaction { open, hidden: self.sealed_fields(), computed: Computed::All }.apply(response);
    }
}

impl OpenRecord {
    /// Removes the texts of an erased unit, also from windows, features and the response. The fields
    /// that `is_kept` accepts stay.
    pub fn erase_texts(&mut self, is_kept: &dyn Fn(&str) -> bool) {
        let mut open = read_fields(&self.input);
        let mut hidden: BTreeSet<String> = open.keys().cloned().collect();
        erase_texts(&mut open, is_kept);
        hidden.retain(|name| !open.contains_key(name));
        if !hidden.is_empty() {
            self.input = object_bytes(&open);
        }

        self.lists.clear();

        let computed = Computed::Texts;
        for value in &mut self.windows {
            value.take_if(|value| computed.hides_stored(value));
        }
        Redaction { open: &open, hidden, computed }.apply_to_stored(&mut self.answer);
    }
}
