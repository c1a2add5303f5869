//! Fitted rule that combines the probabilities of an ensemble's members.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelManifest, ModelRow};
use verdict_stats::ensemble::{self, Member, StackedMember};

/// A method with its parameters. Lists are in the order of the members, and of the ensemble's
/// labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Combination {
    WeightedAverage {
        weights: Vec<f64>,
    },
    SoftVoting {
        weights: Vec<f64>,
    },
    Voting {
        weights: Vec<f64>,
    },
    Pool {
        weights: Vec<f64>,
    },
    Stacking {
        coefficients: Vec<Vec<f64>>,
        intercepts: Vec<f64>,
    },
    /// One member for each value of the column at the position `segment`.
    BestSingle {
        segment: Option<usize>,
        members: BTreeMap<String, usize>,
        otherwise: usize,
    },
}

impl Combination {
    /// Returns the member that decides a row alone, if the method has one.
    pub fn select(&self, row: &ModelRow) -> Option<usize> {
        let Self::BestSingle { segment, members, otherwise } = self else { return None };
        let value = segment.and_then(|column| crate::features::text(row.get(column)?));
        Some(*value.and_then(|value| members.get(value)).unwrap_or(otherwise))
    }

    /// Combines the probabilities of all members, or returns those of the selected one.
    pub fn combine(&self, outputs: &[Vec<f64>], selected: Option<usize>) -> Option<Vec<f32>> {
        let weigh = |weights: &[f64]| -> Vec<Member<'_>> {
            let members = weights.iter().zip(outputs);
            members.map(|(&weight, probabilities)| Member { weight, probabilities }).collect()
        };
        let combined = match self {
            Self::WeightedAverage { weights } | Self::SoftVoting { weights } => {
                ensemble::weighted_average(&weigh(weights))
            }
            Self::Voting { weights } => ensemble::hard_vote(&weigh(weights)),
            Self::Pool { weights } => ensemble::pool(&weigh(weights)),
            Self::Stacking { coefficients, intercepts } => {
                let members =
                    coefficients.iter().zip(outputs).map(|(coefficients, probabilities)| {
                        StackedMember { coefficients, probabilities }
                    });
                ensemble::stack(&members.collect::<Vec<_>>(), intercepts)
            }
            Self::BestSingle { .. } => outputs.get(selected?).cloned(),
        };
        Some(combined?.into_iter().map(|probability| probability as f32).collect())
    }

    /// Returns the factor by which a member's log-odds of a label enter those of the ensemble. It is
    /// exact for a single member and for a pool of two labels, and an approximation otherwise.
    pub fn influence(&self, member: usize, label: usize, selected: Option<usize>) -> f64 {
        match self {
            Self::WeightedAverage { weights }
            | Self::SoftVoting { weights }
            | Self::Voting { weights } => weights[member] / weights.iter().sum::<f64>(),
            Self::Pool { weights } => weights[member],
            Self::Stacking { coefficients, .. } => match coefficients[member].as_slice() {
                [first, second] => f64::midpoint(*first, *second),
                coefficients => coefficients[label],
            },
            Self::BestSingle { .. } => f64::from(u8::from(selected == Some(member))),
        }
    }

    /// Returns whether the parameters fit `count` members and give a result for every row.
    pub fn is_sound(&self, count: usize, manifest: &ModelManifest) -> bool {
        let fits = |values: &[f64], length: usize| {
            values.len() == length && values.iter().all(|value| value.abs() <= 1e6)
        };
        match self {
            Self::WeightedAverage { weights }
            | Self::SoftVoting { weights }
            | Self::Voting { weights }
            | Self::Pool { weights } => {
                fits(weights, count)
                    && weights.iter().all(|weight| *weight >= 0.0)
                    && weights.iter().any(|weight| *weight > 0.0)
            }
            Self::Stacking { coefficients, intercepts } => {
                let mut lists = coefficients.iter().chain([intercepts]);
                coefficients.len() == count && lists.all(|list| fits(list, manifest.labels.len()))
            }
            Self::BestSingle { segment, members, otherwise } => {
                let is_category = |position: usize| {
                    manifest.columns.get(position).is_some_and(|c| c.kind == ColumnKind::Category)
                };
                segment.is_none_or(is_category)
                    && members.values().chain([otherwise]).all(|member| *member < count)
            }
        }
    }
}
