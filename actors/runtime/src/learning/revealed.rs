//! The fields whose values the columns of a set reveal.

use std::collections::BTreeSet;

use verdict_config::model::ModelColumn;
use verdict_decisions::{ColumnSource, CompiledFlow};
use verdict_rules::WindowRead;

/// Returns the fields of the counted flow that a window's value reveals. The key is only hashed.
#[must_use]
pub fn revealed_by<'a>(flow: &'a CompiledFlow, read: &WindowRead) -> Vec<&'a str> {
    let own = |slot| flow.schema().field(slot).map(|(name, _)| name);
    let name = read.text.strip_prefix(verdict_rules::WINDOW_PREFIX);
    let value = match name.and_then(|name| flow.definition().windows.get(name)) {
        Some(named) => named.value.as_deref(),
        None => read.value_field.and_then(own),
    };
    let key = flow.grouping_fields(read);

    let fields = flow.window_fields(read).into_iter();
    fields.filter(|name| !key.contains(name) || Some(*name) == value).collect()
}

/// Returns the fields that a flow's `training.sensitive` must list for a model with these columns.
#[must_use]
pub fn sensitive_inputs(flow: &CompiledFlow, columns: &[ModelColumn]) -> Vec<String> {
    let mut revealed = BTreeSet::new();
    for column in columns.iter().filter_map(|column| flow.column(&column.name)) {
        let slots = match column.source {
            ColumnSource::Field(slot) => BTreeSet::from([slot]),
            ColumnSource::Feature(at) => flow.features().features[at].reads.fields.clone(),
            ColumnSource::Window(_) => BTreeSet::new(),
        };
        let fields = slots.into_iter().filter_map(|slot| flow.schema().field(slot));
        revealed.extend(fields.map(|(name, _)| name));

        let windows =
            flow.column_windows(column).into_iter().filter_map(|at| flow.windows().get(at));
        for read in windows.filter(|read| read.counted_flow(flow.name()) == &**flow.name()) {
            revealed.extend(revealed_by(flow, read));
        }
    }

    let fields = flow.schema().fields();
    let needed = fields.filter(|(name, field)| field.is_sensitive() && revealed.contains(name));
    needed.map(|(name, _)| name.to_owned()).collect()
}
