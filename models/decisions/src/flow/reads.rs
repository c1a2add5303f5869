//! The fields whose values can change a flow's outcomes.

use std::collections::BTreeSet;

use super::{ColumnSource, CompiledFlow};

impl CompiledFlow {
    /// Returns the names of the fields that rules, features, models and windows read, also those of
    /// counted flows. A window's key alone is not read. Flags are no part of a flow.
    #[must_use]
    pub fn read_fields(&self) -> BTreeSet<&str> {
        let rules = self.sets.iter().chain(&self.segments).flat_map(|set| set.compiled.rules());
        let of_rules = rules.flat_map(|rule| rule.reads.iter().copied());
        let of_features =
            self.features.features.iter().flat_map(|it| it.reads.fields.iter().copied());
        let columns = self.models.values().flat_map(|model| &model.columns);
        let of_models = columns.filter_map(|read| match read.column.source {
            ColumnSource::Field(slot) => Some(slot),
            ColumnSource::Window(_) | ColumnSource::Feature(_) => None,
        });
        let of_windows = self.windows.iter().filter_map(|read| read.value_field);
        let slots = of_rules.chain(of_features).chain(of_models).chain(of_windows);
        let mut names: BTreeSet<&str> =
            slots.filter_map(|slot| Some(self.schema.field(slot)?.0)).collect();
        for (window, read) in self.definition.windows.values().zip(&self.windows) {
            names.extend(window.value.as_deref());
            // Two different keys compare the values of two fields.
            if window.counted_key() != window.key.fields() {
                let both = window.counted_key().iter().chain(window.key.fields());
                names.extend(both.map(String::as_str));
            }
            let condition = window.condition.as_deref().unwrap_or_default();
            let words = condition.split(|one: char| !one.is_alphanumeric() && one != '_');
            let fields = self.window_fields(read).into_iter();
            names.extend(fields.filter(|name| words.clone().any(|word| word == *name)));
        }
        names
    }
}
