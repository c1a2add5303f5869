//! Evidence for a reason, without sensitive values.

use std::sync::Arc;

use verdict_config::Value;
use verdict_rules as rules;

use super::Session;
use super::hits::EffectiveHit;
use crate::decision::{Evidence, Members, NameHit, REDACTED, ShownValue};
use crate::flow::FlowSet;

/// Maximum number of values in a reason.
const VALUES_MAX: usize = 12;

impl Session {
    /// Returns the evidence of a hit: the matches in lists, names and tables, or else the values
    /// that its condition read.
    pub(crate) fn evidence(
        &self,
        hit: &EffectiveHit<'_>,
        derived: &[Option<Value>],
    ) -> Option<Evidence> {
        let is_hidden = |slot| is_sensitive(hit.set, slot);
        let mut found =
            hit.evidence.iter().map(|evidence| shown_evidence(hit.set, evidence, &is_hidden));
        match found.next() {
            Some(first) => Some(first.with_others(found.collect())),
            None => self.values_read(hit, derived),
        }
    }

    fn values_read(&self, hit: &EffectiveHit<'_>, derived: &[Option<Value>]) -> Option<Evidence> {
        let reads = hit.info.reads.iter().take(VALUES_MAX);
        let values: Members<ShownValue> = reads
            .filter_map(|slot| {
                let name = hit.set.slot_names.get(*slot as usize)?;
                let value = self.slot_value(hit.set, *slot, derived);
                let sensitive = is_sensitive(hit.set, *slot);
                Some((Arc::clone(name), ShownValue::of(value, sensitive)))
            })
            .collect();
        (!values.0.is_empty()).then(|| Evidence::Values { values, also: Vec::new() })
    }
}

pub(crate) fn is_sensitive(set: &FlowSet, slot: u32) -> bool {
    set.slot_sensitive.get(slot as usize).copied().unwrap_or(true)
}

/// Converts one piece of evidence to its visible form. Terms and names from hidden slots are redacted.
pub(crate) fn shown_evidence(
    set: &FlowSet,
    evidence: &rules::Evidence,
    is_hidden: &dyn Fn(u32) -> bool,
) -> Evidence {
    let name = |slot: &u32| set.slot_names.get(*slot as usize).cloned();
    let hidden = |slot: &u32| is_hidden(*slot);
    let shown = |slot: &u32, text: Option<&Arc<str>>| {
        text.map(|text| if hidden(slot) { REDACTED.into() } else { Arc::clone(text) })
    };
    let also = Vec::new();
    match evidence {
        rules::Evidence::Terms { field, list, item, terms } => Evidence::Keywords {
            field: name(field),
            list: Arc::clone(list),
            item: shown(field, item.as_ref()),
            terms: if hidden(field) { vec![REDACTED.into()] } else { terms.to_vec() },
            also,
        },
        rules::Evidence::Listed { field, list, item } => Evidence::List {
            field: name(field),
            list: Arc::clone(list),
            item: shown(field, item.as_ref()),
            also,
        },
        rules::Evidence::Name { field, list, item, entry, score, explanation, hits } => {
            let text = |text| if hidden(field) { REDACTED.into() } else { Arc::clone(text) };
            Evidence::Name {
                field: name(field),
                list: Arc::clone(list),
                item: shown(field, item.as_ref()),
                entry: text(entry),
                score: crate::decision::shown_probability(*score),
                explanation: text(explanation),
                hits: hits.iter().map(|hit| NameHit::of(hit, hidden(field))).collect(),
                also,
            }
        }
        rules::Evidence::ListedText { list } => {
            Evidence::List { field: None, list: Arc::clone(list), item: None, also }
        }
        rules::Evidence::Row { table, row } => {
            Evidence::Table { table: Arc::clone(table), row: *row, also }
        }
    }
}
