//! The data that no model should learn: e-mail addresses, card numbers, and columns that leak the label.

use indexmap::IndexMap;
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_config::{Field, FieldType, personal};
use verdict_decisions::CompiledFlow;
use verdict_decisions::flow::ColumnSource;
use verdict_engines::{Dataset, FeatureSelection};
use verdict_training::{EnsembleMember, Leak, Network, TrainOptions, find_leaks};

/// Returns whether another model that takes part in the training reads a column.
fn is_required(name: &str, options: &TrainOptions) -> bool {
    let reads = |member: &EnsembleMember| match member {
        EnsembleMember::Model(model) => {
            model.manifest().columns.iter().any(|column| column.name == name)
        }
        EnsembleMember::Network(_) => false,
    };
    options.teacher.is_some()
        || options.ensemble.segment.as_deref() == Some(name)
        || options.ensemble.members.iter().any(reads)
}

fn remove_column(dataset: &mut Dataset, position: usize) {
    dataset.columns.remove(position);
    for row in &mut dataset.rows {
        row.remove(position);
    }
}

/// Takes e-mail addresses and card numbers out of all cells, and leaves out a column that mostly has them.
pub(super) fn remove_personal(dataset: &mut Dataset, options: &TrainOptions) {
    // A note about spellings quotes cells, and the model's card has the notes.
    dataset.notes.retain(|note| !personal::is_in_text(note));

    for (position, column) in dataset.columns.clone().into_iter().enumerate().rev() {
        let mut given = 0_usize;
        let mut changed = 0_usize;
        for cell in dataset.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
            given += usize::from(*cell != ModelValue::Missing);
            changed += usize::from(personal::remove_from_cell(cell, column.kind));
        }

        let name = &column.name;
        if changed * 2 > given && column.kind != ColumnKind::Text && !is_required(name, options) {
            remove_column(dataset, position);
            dataset.notes.push(format!(
                "column `{name}` has e-mail addresses or card numbers, and is left out: the model \
                 would store them. Add a column with the domain or the card's issuer"
            ));
        } else if changed > 0 {
            dataset.notes.push(format!(
                "the model learns column `{name}` without the e-mail addresses and card numbers in \
                 {changed} of its cells"
            ));
        }
    }
}

/// What shows that a strong column is known at the time of a decision.
pub(super) struct Exceptions<'a> {
    /// The value of `--features`.
    pub features: FeatureSelection,
    /// The fields of an existing flow.
    pub fields: Option<&'a IndexMap<String, Field>>,
    /// That flow, if it computes columns.
    pub flow: Option<&'a CompiledFlow>,
}

impl Exceptions<'_> {
    fn contains(&self, name: &str) -> bool {
        let is_named = matches!(&self.features, FeatureSelection::Columns(names) if names.iter().any(|named| named == name));
        let field = self.fields.and_then(|fields| fields.get(name));
        // A window has only what came before, and every request has its money.
        let is_known = self.flow.is_some_and(|flow| {
            flow.definition().money() == Some(name)
                || flow.column(name).is_some_and(|column| !flow.column_windows(column).is_empty())
                || reads_only_times(flow, name)
        });
        is_named || is_known || field.is_some_and(|field| field.learn == Some(true))
    }
}

/// Returns whether a column is a feature of times alone, such as the age of an account. A history
/// has its own check for a time that only the positives have.
fn reads_only_times(flow: &CompiledFlow, name: &str) -> bool {
    let Some(ColumnSource::Feature(at)) = flow.column(name).map(|column| column.source) else {
        return false;
    };
    let is_time = |slot: &u32| {
        flow.schema().field(*slot).is_some_and(|(_, field)| field.field_type == FieldType::Time)
    };

    let feature = flow.features().features.get(at);
    feature.is_some_and(|feature| feature.reads.fields.iter().all(is_time))
}

/// Leaves out the columns that alone predict the label, unless no other column would remain.
pub(super) fn remove_leaks(
    dataset: &mut Dataset,
    options: &TrainOptions,
    exceptions: &Exceptions<'_>,
) {
    let has_labels = !dataset.rows.is_empty() && dataset.labels.len() == dataset.rows.len();
    if !has_labels || options.network == Some(Network::IsolationForest) {
        return;
    }

    let mut leaks = find_leaks(dataset);
    leaks.retain(|leak| !exceptions.contains(&leak.column) && !is_required(&leak.column, options));
    if leaks.len() == dataset.columns.len() {
        return;
    }

    for Leak { column, right, tested } in leaks {
        if let Some(position) = dataset.columns.iter().position(|known| known.name == column) {
            remove_column(dataset, position);
            dataset.notes.push(format!(
                "column `{column}` may leak the label, and is left out: it alone predicts {right} of \
                 {tested} tested rows. If its value is known at the time of a decision, name it in \
                 --features, or give its field `learn: true`"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_engines::DatasetOptions;

    use super::*;

    fn read(header: &str, row: impl Fn(usize) -> String) -> Dataset {
        let lines: Vec<String> =
            std::iter::once(header.to_owned()).chain((0..200).map(row)).collect();
        let options =
            DatasetOptions { label: Some("label".to_owned()), ..DatasetOptions::default() };
        Dataset::from_csv(lines.join("\n").as_bytes(), &options).unwrap()
    }

    fn names(dataset: &Dataset) -> Vec<&str> {
        dataset.columns.iter().map(|column| column.name.as_str()).collect()
    }

    #[test]
    fn no_address_or_card_number_reaches_the_training() {
        let mut dataset = read("contact,payment,channel,label", |row| {
            let channel = if row % 50 == 0 { "anna@example.com" } else { "web" };
            let card = ["4111111111111111", "5555555555554444", "378282246310005"][row % 3];
            format!("user{}@example.com,{card},{channel},{}", row % 7, row % 2)
        });
        remove_personal(&mut dataset, &TrainOptions::default());

        assert_eq!(names(&dataset), ["channel"]);
        assert!(!format!("{dataset:?}").contains('@'));
    }

    #[test]
    fn a_leak_is_left_out_unless_it_is_named() {
        for (features, kept) in [
            (FeatureSelection::All, &["size"][..]),
            (FeatureSelection::Columns(vec!["state".to_owned()]), &["size", "state"]),
        ] {
            let mut dataset =
                read("size,state,label", |row| format!("{},s{},{}", row % 7, row % 4, row % 2));
            let exceptions = Exceptions { features, fields: None, flow: None };
            remove_leaks(&mut dataset, &TrainOptions::default(), &exceptions);

            assert_eq!(names(&dataset), kept);
            assert_eq!(dataset.rows[0].len(), kept.len());
        }
    }
}
