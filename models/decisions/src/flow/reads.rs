//! The fields whose values can change a flow's outcomes.

use std::collections::BTreeSet;

use verdict_rules::{WindowFunction, WindowRead};

use super::columns::has_revealing_key;
use super::{ColumnSource, CompiledFlow};

impl CompiledFlow {
    /// Returns whether a fact only counts the different values of a field. Its aliases show as much.
    fn counts_aliases(&self, fact: &str) -> bool {
        let window = self
            .windows
            .iter()
            .find(|it| it.text == fact && it.function == WindowFunction::Distinct);
        let window = window.filter(|read| !has_revealing_key(read, &self.schema));
        let field = window.and_then(|read| self.schema.field(read.value_field?));
        field.is_some_and(|(name, field)| {
            field.indexed || self.definition.unit.as_deref() == Some(name)
        })
    }

    /// Returns the fields that some rules read, which are chosen by set and id. With `with_derived`, or if
    /// they read a sensitive window or feature, it adds those of all features, models and windows.
    /// The set of the segments has the empty name.
    pub fn fields_revealed_by(
        &self,
        is_chosen: impl Fn(&str, &str) -> bool,
        mut with_derived: bool,
    ) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        let sets = self.sets.iter().map(|set| (&**set.compiled.name(), set));
        for (name, set) in sets.chain(self.segments.iter().map(|set| ("", set))) {
            let rules = set.compiled.rules().iter().filter(|it| is_chosen(name, &it.id));
            for &slot in rules.flat_map(|rule| rule.reads.iter()) {
                if let Some((name, _)) = self.schema.field(slot) {
                    names.insert(name);
                } else if set.slot_sensitive.get(slot as usize) != Some(&false) {
                    with_derived |= !self.counts_aliases(set.compiled.slot_name(slot));
                }
            }
        }
        if with_derived {
            names.extend(self.fields_of_derived(true));
        }
        names
    }

    /// Returns the fields that the flow compares with their own earlier values: the unit, the keys
    /// of windows, and the values of `distinct`.
    #[must_use]
    pub fn compared_fields(&self) -> BTreeSet<String> {
        let distinct = self.windows.iter().filter(|read| read.function == WindowFunction::Distinct);
        let counted = distinct.filter_map(|read| self.schema.field(read.value_field?));
        counted.map(|(name, _)| name.to_owned()).chain(self.key_fields()).collect()
    }

    /// Returns the fields whose content matters, so that no pseudonym can stand for them.
    #[must_use]
    pub fn fields_read_by_value(&self) -> BTreeSet<&str> {
        let sets = self.sets.iter().chain(self.segments.iter());
        let rules = sets.flat_map(|set| set.compiled.rules().iter());
        let slots = rules.flat_map(|rule| rule.reads.iter());

        let mut names = self.fields_of_derived(false);
        names.extend(slots.filter_map(|slot| Some(self.schema.field(*slot)?.0)));
        names
    }

    /// It has those of counted flows, too. A field that is a window's key by itself is not read.
    fn fields_of_derived(&self, with_distinct: bool) -> BTreeSet<&str> {
        let of_features =
            self.features.features.iter().flat_map(|it| it.reads.fields.iter().copied());
        let columns = self.models.values().flat_map(|model| &model.columns);
        let of_models = columns.filter_map(|read| match read.column.source {
            ColumnSource::Field(slot) => Some(slot),
            ColumnSource::Window(_) | ColumnSource::Feature(_) => None,
        });
        let reads_value =
            |read: &WindowRead| with_distinct || read.function != WindowFunction::Distinct;
        let of_windows = self
            .windows
            .iter()
            .filter(|read| reads_value(read))
            .filter_map(|read| read.value_field);
        let of_keys = self.windows.iter().flat_map(|read| read.grouping.computed_from());
        let slots = of_features.chain(of_models).chain(of_windows).chain(of_keys);
        let mut names: BTreeSet<&str> =
            slots.filter_map(|slot| Some(self.schema.field(slot)?.0)).collect();
        for (window, counter) in self.definition.windows.values().zip(&self.counters) {
            let read = counter.read();
            names.extend(window.value.as_deref().filter(|_| reads_value(read)));
            // Two different keys compare the values of two fields.
            if window.counted_key() != window.key.fields() {
                let counted = counter.key().fields().iter();
                names.extend(counted.filter_map(|slot| Some(counter.schema().field(*slot)?.0)));
                names.extend(self.key_names(read));
            }
            let condition = window.condition.as_deref().unwrap_or_default();
            let words = condition.split(|one: char| !one.is_alphanumeric() && one != '_');
            let fields = self.window_fields(read).into_iter();
            names.extend(fields.filter(|name| words.clone().any(|word| word == *name)));
        }
        names
    }
}
