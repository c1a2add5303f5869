//! Class codes as a data frame saves them: `54.0` for `54`, if one row has no class.
//!
//! Reviewers and applications report `54`, so a model with the class `54.0` would never be right.

use verdict_config::cell::without_point_zero;
use verdict_engines::{Dataset, Grouping};
use verdict_training::{EnsembleMember, TrainOptions};

/// Removes `.0` from labels that are all whole numbers.
///
/// Two labels stay, because they give a risk and a catalogue may name the positive one. Labels also
/// stay if an option or another model has their spelling.
pub(super) fn remove_point_zero(dataset: &mut Dataset, options: &mut TrainOptions) {
    let labels = &dataset.label_names;
    let are_whole = labels.iter().all(|label| without_point_zero(label).parse::<i64>().is_ok());
    let Some(example) = labels.iter().find(|label| has_point_zero(label)) else { return };
    if labels.len() <= 2 || !are_whole || names_point_zero(options) {
        return;
    }
    let note = format!("the label `{example}` counts as `{}`", without_point_zero(example));
    dataset.notes.push(note);

    // The names stay sorted, because a point sorts before every digit.
    for label in &mut dataset.label_names {
        *label = without_point_zero(label).to_owned();
    }

    for level in &mut options.head.levels {
        if let Grouping::Table(groups) = &mut level.grouping {
            for (code, group) in std::mem::take(groups) {
                let code = without_point_zero(&code).to_owned();
                groups.insert(code, without_point_zero(&group).to_owned());
            }
        }
    }
}

fn has_point_zero(label: &str) -> bool {
    without_point_zero(label) != label
}

/// Returns whether an option, the teacher or a member of the ensemble has a label with `.0`.
fn names_point_zero(options: &TrainOptions) -> bool {
    let mut named: Vec<&String> = options.class_weights.keys().collect();
    named.extend(&options.positive_label);
    named.extend(&options.head.outlier_label);
    if let Some(teacher) = &options.teacher {
        named.extend(teacher.labels());
    }
    for member in &options.ensemble.members {
        if let EnsembleMember::Model(model) = member {
            named.extend(&model.manifest().labels);
        }
    }
    named.into_iter().any(|label| has_point_zero(label))
}

#[cfg(test)]
mod tests {
    use verdict_engines::DatasetOptions;

    use super::*;

    fn read_labels(labels: &[&str], mut options: TrainOptions) -> Vec<String> {
        let rows: Vec<String> = labels.iter().map(|label| format!("some words,{label}")).collect();
        let text = format!("text,label\n{}", rows.join("\n"));
        let columns =
            DatasetOptions { label: Some("label".to_owned()), ..DatasetOptions::default() };
        let mut dataset = Dataset::from_csv(text.as_bytes(), &columns).unwrap();

        remove_point_zero(&mut dataset, &mut options);
        assert!(dataset.label_names.is_sorted());
        dataset.labels.iter().map(|label| dataset.label_names[*label as usize].clone()).collect()
    }

    #[test]
    fn whole_codes_lose_their_point() {
        let codes = ["54.0", "5.0", "541.0", "31"];
        assert_eq!(read_labels(&codes, TrainOptions::default()), ["54", "5", "541", "31"]);

        for kept in [&["0.0", "1.0"][..], &["1.0", "1.1", "2.0"][..]] {
            assert_eq!(read_labels(kept, TrainOptions::default()), kept);
        }

        let mut weighted = TrainOptions::default();
        weighted.class_weights.insert("54.0".to_owned(), 2.0);
        assert_eq!(read_labels(&codes, weighted), codes);
    }
}
