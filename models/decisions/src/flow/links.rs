//! The values of an input that link its unit to others.

use serde::Deserialize;
use serde_json::{Map, Value as Json};
use verdict_config::party::Party;
use verdict_config::{Field, FieldType};

use super::CompiledFlow;

/// The side of a comparison with a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkSide {
    /// The texts that the list gets.
    Listed,
    /// The texts that `listed` looks up.
    Sought,
}

impl CompiledFlow {
    /// Iterates over the list and the field of each call of `listed` in a rule or a feature.
    pub fn list_lookups(&self) -> impl Iterator<Item = (&str, &str)> {
        let of_rules = self.sets.iter().flat_map(|set| set.compiled.listed_fields());
        let calls = of_rules.chain(self.features.listed_fields());
        calls.filter_map(|(list, slot)| Some((list, self.schema.field(slot)?.0)))
    }

    /// Returns whether a rule or a feature compares a field with a list by `listed`.
    #[must_use]
    pub fn looks_up(&self, list: &str, field: &str) -> bool {
        self.list_lookups().any(|lookup| lookup == (list, field))
    }

    /// Returns the fields whose values a list can hold.
    pub fn listable_fields(&self) -> impl Iterator<Item = (&str, &Field)> {
        use FieldType::{Parties, Set, String, Symbol};
        self.schema
            .fields()
            .filter(|(_, field)| matches!(field.field_type, String | Symbol | Set | Parties))
    }

    /// Returns the texts by which a name in a plain field is found in any field and word order.
    fn name_texts(&self, field: &str, text: &str, side: LinkSide) -> Vec<String> {
        let Some(party) = Party::of_text(text) else { return Vec::new() };
        if side == LinkSide::Sought {
            return party.sought_texts();
        }

        // The order matters in an address, and in a number with spaces.
        let has_only_words = text.contains([' ', ',']) && !text.contains(char::is_numeric);
        if has_only_words || self.has_names_in(field) { party.listed_texts() } else { Vec::new() }
    }

    /// Returns the texts of a field in a record of any version, whose limits may have been wider.
    #[must_use]
    pub fn link_texts(&self, input: &Map<String, Json>, name: &str, side: LinkSide) -> Vec<String> {
        let field = self.schema.slot(name).and_then(|slot| self.schema.field(slot));
        let Some(((_, field), value)) = field.zip(input.get(name)) else { return Vec::new() };
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);

        let mut texts = Vec::new();
        for item in items.iter().filter(|item| !field.means_absent(item)) {
            if let Some(text) = item.as_str() {
                let normal =
                    field.normalise.map_or_else(|| text.to_owned(), |form| form.apply(text));
                match field.normalise.filter(|_| self.has_files()) {
                    Some(form) if side == LinkSide::Listed => {
                        texts.extend(form.listed_spellings(normal))
                    }
                    Some(form) => {
                        texts.extend(form.other_spellings(&normal));
                        texts.push(normal);
                    }
                    None => {
                        texts.extend(self.name_texts(name, &normal, side));
                        texts.push(normal);
                    }
                }
            } else if let Ok(party) = Party::deserialize(item) {
                texts.extend(match side {
                    LinkSide::Listed => party.listed_texts(),
                    LinkSide::Sought => party.sought_texts(),
                });
            }
        }

        texts.retain(|text| !text.trim().is_empty());
        texts
    }
}
