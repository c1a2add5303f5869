//! Ensembles: combination of the outputs of several models.
//!
//! The formulas are those of fitted ensembles. Members may list their labels in
//! different orders and may know different labels. A label that a member does not know has
//! probability 0 for that member.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::definition::{
    EnsembleCalibration, EnsembleDefinition, EnsembleMember, EnsembleMethod,
};
use verdict_stats::calibration::Calibration;
use verdict_stats::ensemble::{self as formulas, Member, StackedMember};

pub use verdict_stats::ensemble::PROBABILITY_MIN;

/// A distribution over labels. Probabilities are 0 to 1. Their sum may differ slightly from 1,
/// because members may compute in `f32`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Distribution {
    /// Labels with their probabilities, in the model's order.
    pub entries: Vec<(Arc<str>, f64)>,
}

impl Distribution {
    /// Returns the probability of a label; 0 for an unknown one.
    #[must_use]
    pub fn probability(&self, label: &str) -> f64 {
        self.entries
            .iter()
            .find(|(name, _)| name.as_ref() == label)
            .map_or(0.0, |(_, share)| *share)
    }

    /// Returns the entries by descending probability. Labels of equal probability are sorted by
    /// name, so that the order of labels in a model has no effect.
    #[must_use]
    pub fn ranked(&self) -> Vec<(&Arc<str>, f64)> {
        let mut ranked: Vec<(&Arc<str>, f64)> =
            self.entries.iter().map(|(label, share)| (label, *share)).collect();
        ranked.sort_by(|a, b| b.1.total_cmp(&a.1).then_with(|| a.0.cmp(b.0)));
        ranked
    }

    /// Returns the best label and its probability.
    #[must_use]
    pub fn best(&self) -> Option<(&Arc<str>, f64)> {
        self.entries
            .iter()
            .map(|(label, share)| (label, *share))
            .max_by(|a, b| a.1.total_cmp(&b.1).then_with(|| b.0.cmp(a.0)))
    }
}

/// Output of one member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MemberOutput<'a> {
    pub member: &'a EnsembleMember,
    pub distribution: Distribution,
}

impl MemberOutput<'_> {
    pub fn weight(&self) -> f64 {
        self.member.weight.unwrap_or(1.0)
    }
}

/// Finds a label's number among coefficients or intercepts.
pub(crate) type LabelLookup<'a> = &'a dyn Fn(&BTreeMap<String, f64>, &str) -> Option<f64>;

/// Combines and calibrates the outputs of the members. Returns `None` without members, or if their
/// weights do not allow a result (an average or a vote needs a positive sum).
pub(crate) fn combine(
    ensemble: &EnsembleDefinition,
    members: &[MemberOutput<'_>],
    lookup: LabelLookup<'_>,
) -> Option<Distribution> {
    let mut combined = match (ensemble.method, members) {
        (EnsembleMethod::Stacking | EnsembleMethod::Pool, _) => stack(ensemble, members, lookup)?,
        // An average or a vote of a single remaining member keeps that member's calibration.
        (EnsembleMethod::BestSingle, _) | (_, [_]) => {
            members.get(most_confident(members)?)?.distribution.clone()
        }
        (EnsembleMethod::WeightedAverage | EnsembleMethod::SoftVoting, _) => average(members)?,
        (EnsembleMethod::Voting, _) => average(&members.iter().map(vote).collect::<Vec<_>>())?,
    };
    if let Some(written) = &ensemble.calibration {
        calibrate(&mut combined, &read_calibration(written));
    }
    Some(combined)
}

/// Converts a calibration from its written form.
pub(crate) fn read_calibration(written: &EnsembleCalibration) -> Calibration {
    match written.clone() {
        EnsembleCalibration::Temperature { temperature } => {
            Calibration::Temperature { temperature }
        }
        EnsembleCalibration::Platt { slope, intercept } => Calibration::Platt { slope, intercept },
        EnsembleCalibration::Isotonic { points } => Calibration::Isotonic { points },
    }
}

fn calibrate(distribution: &mut Distribution, calibration: &Calibration) {
    // Of two labels the second is mapped. It must not depend on which members responded.
    distribution.entries.sort_by(|a, b| a.0.cmp(&b.0));
    let mut shares: Vec<f32> =
        distribution.entries.iter().map(|(_, share)| *share as f32).collect();
    calibration.apply(&mut shares);
    for (entry, share) in distribution.entries.iter_mut().zip(shares) {
        entry.1 = f64::from(share);
    }
}

/// Returns the labels of all members in the order of their first occurrence, and each member's
/// probabilities in that order.
fn align(members: &[MemberOutput<'_>]) -> (Vec<Arc<str>>, Vec<Vec<f64>>) {
    let mut positions: BTreeMap<&str, usize> = BTreeMap::new();
    let mut labels = Vec::new();
    let mut rows = vec![Vec::new(); members.len()];
    for (number, member) in members.iter().enumerate() {
        for (label, share) in &member.distribution.entries {
            let position = *positions.entry(label).or_insert(labels.len());
            if position == labels.len() {
                labels.push(Arc::clone(label));
                rows.iter_mut().for_each(|row| row.push(0.0));
            }
            rows[number][position] = *share;
        }
    }
    (labels, rows)
}

/// Gives all probability to the best label. Ties go by name, because the order of labels differs
/// between members.
fn vote<'a>(output: &MemberOutput<'a>) -> MemberOutput<'a> {
    let best = output.distribution.best().map(|(label, _)| label);
    let mut vote = output.clone();
    for (label, share) in &mut vote.distribution.entries {
        *share = f64::from(u8::from(Some(&*label) == best));
    }
    vote
}

fn average(members: &[MemberOutput<'_>]) -> Option<Distribution> {
    let (labels, rows) = align(members);
    let aligned = members.iter().zip(&rows);
    let aligned =
        aligned.map(|(output, row)| Member { weight: output.weight(), probabilities: row });
    let shares = formulas::weighted_average(&aligned.collect::<Vec<_>>())?;
    Some(Distribution { entries: labels.into_iter().zip(shares).collect() })
}

/// Computes stacking. Without coefficients and intercepts it is the log-linear pool.
fn stack(
    ensemble: &EnsembleDefinition,
    members: &[MemberOutput<'_>],
    lookup: LabelLookup<'_>,
) -> Option<Distribution> {
    let (labels, rows) = align(members);
    let by_label = |numbers: &BTreeMap<String, f64>, default: f64| -> Vec<f64> {
        labels.iter().map(|label| lookup(numbers, label).unwrap_or(default)).collect()
    };
    let coefficients: Vec<Vec<f64>> = members
        .iter()
        .map(|output| by_label(&output.member.coefficients, output.weight()))
        .collect();
    let aligned = coefficients.iter().zip(&rows);
    let aligned =
        aligned.map(|(coefficients, probabilities)| StackedMember { coefficients, probabilities });
    let shares =
        formulas::stack(&aligned.collect::<Vec<_>>(), &by_label(&ensemble.intercepts, 0.0))?;
    Some(Distribution { entries: labels.into_iter().zip(shares).collect() })
}

/// Returns the position of the member with the highest confidence, the first of several equal ones.
pub(crate) fn most_confident(members: &[MemberOutput<'_>]) -> Option<usize> {
    let confidence =
        |position: &usize| members[*position].distribution.best().map_or(0.0, |(_, share)| share);
    (0..members.len()).rev().max_by(|a, b| confidence(a).total_cmp(&confidence(b)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn member(weight: f64, entries: &[(&str, f64)]) -> (f64, Distribution) {
        let entries = entries.iter().map(|(label, share)| (Arc::from(*label), *share)).collect();
        (weight, Distribution { entries })
    }

    fn check(
        method: EnsembleMethod,
        members: &[(f64, Distribution)],
        expected: Option<&[(&str, f64)]>,
    ) {
        let weights: Vec<_> = members.iter().map(|(weight, _)| json!({"weight": weight})).collect();
        let ensemble: EnsembleDefinition =
            serde_json::from_value(json!({"method": method, "members": weights})).unwrap();
        let outputs = ensemble
            .members
            .iter()
            .zip(members.iter().cloned())
            .map(|(member, (_, distribution))| MemberOutput { member, distribution });
        let got = combine(&ensemble, &outputs.collect::<Vec<_>>(), &|_, _| None);
        match (&got, expected) {
            (None, None) => {}
            (Some(got), Some(expected)) => {
                assert_eq!(got.entries.len(), expected.len(), "{method:?} {got:?}");
                for (label, share) in expected {
                    let found = got.probability(label);
                    assert!((found - share).abs() < 1e-9, "{method:?} {label}: {found}");
                }
            }
            _ => panic!("{method:?}: {got:?}, expected {expected:?}"),
        }
    }

    #[test]
    fn each_ensemble_method_combines_as_documented() {
        let members =
            [member(1.0, &[("a", 0.9), ("b", 0.1)]), member(3.0, &[("b", 0.6), ("a", 0.4)])];
        check(EnsembleMethod::WeightedAverage, &members, Some(&[("a", 0.525), ("b", 0.475)]));
        check(EnsembleMethod::Voting, &members, Some(&[("a", 0.25), ("b", 0.75)]));
        check(EnsembleMethod::BestSingle, &members, Some(&[("a", 0.9), ("b", 0.1)]));
        let (a, b) = (0.9 * 0.4f64.powi(3), 0.1 * 0.6f64.powi(3));
        check(EnsembleMethod::Stacking, &members, Some(&[("a", a / (a + b)), ("b", b / (a + b))]));
    }

    #[test]
    fn labels_that_a_member_does_not_know_count_as_zero() {
        let members = [member(1.0, &[("a", 1.0)]), member(1.0, &[("b", 1.0)])];
        check(EnsembleMethod::WeightedAverage, &members, Some(&[("a", 0.5), ("b", 0.5)]));
    }

    #[test]
    fn no_members_give_no_distribution() {
        for method in [
            EnsembleMethod::WeightedAverage,
            EnsembleMethod::Voting,
            EnsembleMethod::Stacking,
            EnsembleMethod::BestSingle,
        ] {
            check(method, &[], None);
        }
        let zero = [member(0.0, &[("a", 1.0)]), member(0.0, &[("a", 1.0)])];
        check(EnsembleMethod::WeightedAverage, &zero, None);
    }

    #[test]
    fn ties_are_broken_by_label_and_member_order() {
        let (_, tied) = member(1.0, &[("b", 0.5), ("a", 0.5)]);
        assert_eq!(tied.best(), Some((&Arc::from("a"), 0.5)));
        assert_eq!(tied.ranked()[0], (&Arc::from("a"), 0.5));
        let members = [member(1.0, &[("b", 0.8)]), member(1.0, &[("a", 0.8)])];
        check(EnsembleMethod::BestSingle, &members, Some(&[("b", 0.8)]));
    }
}
