//! The candidates from texts: the domain of an e-mail address, and two columns that usually agree.

use verdict_config::FieldType;

use super::candidates::Prior;
use super::{Design, FieldDesign, Formula};
use crate::trial::count_values;

/// Maximum fields that are compared, and maximum mismatches that become candidates.
const FIELDS_MAX: usize = 48;
const MISMATCHES_MAX: usize = 8;
/// The rows that show whether two columns agree.
const SAMPLE_ROWS: usize = 2_000;
/// Two columns of one meaning differ at most so often, as a share of what chance would give.
const DISAGREEMENT_MAX: f64 = 0.6;

/// A feature whose values the survey has, although it keeps no texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFeature {
    /// The domain of the e-mail address in a field.
    Domain(usize),
    /// Whether two fields differ.
    Mismatch(usize, usize),
}

fn usually_agree(one: &FieldDesign, other: &FieldDesign) -> bool {
    let step = one.cells.values.len() / SAMPLE_ROWS + 1;
    let pairs = one.cells.values.iter().zip(&other.cells.values).step_by(step);
    let pairs = pairs.filter(|(one, other)| !one.is_nan() && !other.is_nan());

    let rows = pairs.clone().count() as f64;
    let different = pairs.clone().filter(|(one, other)| one != other).count() as f64;
    if different == 0.0 || different > DISAGREEMENT_MAX * rows {
        return false;
    }

    let counts = count_values(pairs.clone().map(|(one, _)| *one));
    let equal_pairs: usize = pairs.filter_map(|(_, other)| counts.get(&other.to_bits())).sum();
    different <= DISAGREEMENT_MAX * (rows - equal_pairs as f64 / rows)
}

impl Design {
    pub(super) fn propose_texts(&mut self) {
        let is_symbol =
            |field: &FieldDesign| field.field_type == FieldType::Symbol && field.distinct > 1;
        let symbols = (0..self.fields.len()).filter(|position| is_symbol(&self.fields[*position]));
        let symbols: Vec<usize> = symbols.take(FIELDS_MAX).collect();

        let mut mismatches = Vec::new();
        for (position, &one) in symbols.iter().enumerate() {
            let cells = &self.fields[one].cells;
            if cells.has_emails() && count_values(cells.groups.iter().copied()).len() > 1 {
                self.add_text_feature(TextFeature::Domain(one));
            }

            let others = symbols[position + 1..].iter().copied();
            let agreeing =
                others.filter(|other| usually_agree(&self.fields[one], &self.fields[*other]));
            mismatches.extend(agreeing.map(|other| TextFeature::Mismatch(one, other)));
        }
        mismatches
            .into_iter()
            .take(MISMATCHES_MAX)
            .for_each(|feature| self.add_text_feature(feature));
    }

    fn add_text_feature(&mut self, feature: TextFeature) {
        let (name, description, text) = match feature {
            TextFeature::Domain(field) => {
                let email = &self.fields[field].name;
                (
                    format!("{email}_domain"),
                    format!("Domain of {email}"),
                    format!("email_domain({email})"),
                )
            }
            TextFeature::Mismatch(one, other) => {
                let [one, other] = [one, other].map(|field| &self.fields[field].name);
                (
                    format!("{one:.26}_is_not_{other:.26}"),
                    format!("Whether {one} differs from {other}"),
                    format!("{one} != {other}"),
                )
            }
        };

        let position = self.add(&name, description, Formula::Feature(text), Prior::Usual);
        self.candidates[position].of_texts = Some(feature);
    }

    pub(super) fn text_value(&self, feature: TextFeature, row: usize) -> f64 {
        match feature {
            TextFeature::Domain(field) => {
                self.fields[field].cells.groups.get(row).copied().unwrap_or(f64::NAN)
            }
            TextFeature::Mismatch(one, other) => {
                let [one, other] = [one, other].map(|field| self.fields[field].cells.values[row]);
                one.partial_cmp(&other).map_or(f64::NAN, |order| f64::from(order.is_ne()))
            }
        }
    }
}
