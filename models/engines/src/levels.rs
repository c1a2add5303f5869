//! Levels of a hierarchy of codes.
//!
//! The labels of a model are the finest codes. A level divides them into groups, and the
//! probability of a group is the sum over its labels. Probabilities therefore agree across levels.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Maximum number of levels above the labels.
const LEVELS_MAX: usize = 7;

/// Declaration of a level above the labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Level {
    /// Name in reports and in the columns of predictions.
    pub name: String,
    /// The rule that gives the group of a label.
    pub grouping: Grouping,
}

/// Rule that gives the group of a label.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grouping {
    /// The group is this many first characters of the label.
    Prefix(usize),
    /// Groups by key. The longest key with which the label begins applies.
    Table(BTreeMap<String, String>),
}

impl Level {
    /// Returns the group of a label, or `None` if it is too short or the table has no key for it.
    #[must_use]
    pub fn find_group<'a>(&'a self, label: &'a str) -> Option<&'a str> {
        let mut prefixes = label.char_indices().map(|(at, last)| &label[..at + last.len_utf8()]);
        match &self.grouping {
            Grouping::Prefix(length) => prefixes.nth(length.checked_sub(1)?),
            Grouping::Table(table) => prefixes.rev().find_map(|key| Some(table.get(key)?.as_str())),
        }
    }
}

/// A level applied to the labels of a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LevelGroups {
    pub level: Level,
    /// Names of the groups, sorted.
    pub(crate) names: Vec<String>,
    /// The group of each label.
    pub of_label: Vec<u32>,
}

impl LevelGroups {
    fn new(level: &Level, labels: &[String]) -> Result<Self, String> {
        let name = &level.name;
        let mut groups = Vec::with_capacity(labels.len());
        for label in labels {
            groups.push(level.find_group(label).ok_or_else(|| match level.grouping {
                Grouping::Prefix(length) => format!(
                    "the label `{label}` has no prefix of {length} characters for the level \
                     `{name}`: correct the label or the length"
                ),
                Grouping::Table(_) => {
                    format!("the level `{name}` has no group for the label `{label}`: add its row")
                }
            })?);
        }
        let names: Vec<&str> = BTreeSet::from_iter(groups.iter().copied()).into_iter().collect();
        if names.len() < 2 {
            return Err(format!("the level `{name}` puts all labels into one group: leave it out"));
        }
        let position = |group: &&str| names.partition_point(|name| name < group) as u32;
        let of_label = groups.iter().map(position).collect();
        let names = names.into_iter().map(str::to_owned).collect();
        Ok(Self { level: level.clone(), names, of_label })
    }

    /// Returns the declaration.
    #[must_use]
    pub const fn level(&self) -> &Level {
        &self.level
    }

    /// Returns the probability of each group from the probability of each label.
    pub fn sum(&self, probabilities: &[f32]) -> Vec<f32> {
        let mut sums = vec![0.0; self.names.len()];
        for (group, probability) in self.of_label.iter().zip(probabilities) {
            sums[*group as usize] += probability;
        }
        sums
    }

    /// Returns the most probable group and its probability, from the probability of each label.
    #[must_use]
    pub fn best_group(&self, probabilities: &[f32]) -> (&str, f32) {
        let groups = self.names.iter().zip(self.sum(probabilities)).rev();
        let best = groups.max_by(|left, right| left.1.total_cmp(&right.1));
        best.map_or(("", 0.0), |(name, sum)| (name, sum.min(1.0)))
    }

    /// Returns the group of the label at a position and its probability, from the probability of
    /// each label.
    #[must_use]
    pub fn group_of(&self, label: usize, probabilities: &[f32]) -> Option<(&str, f32)> {
        let group = *self.of_label.get(label)? as usize;
        Some((&self.names[group], self.sum(probabilities)[group].min(1.0)))
    }
}

/// Applies levels to labels, and returns them from the finest to the coarsest.
///
/// # Errors
/// A sentence if a label has no group, or if the levels do not form a tree.
pub fn resolve(levels: &[Level], labels: &[String]) -> Result<Vec<LevelGroups>, String> {
    let names: BTreeSet<&str> = levels.iter().map(|level| level.name.as_str()).collect();
    if levels.len() > LEVELS_MAX || names.len() < levels.len() || names.contains("") {
        return Err(format!("give at most {LEVELS_MAX} levels, each with a name of its own"));
    }
    let resolved = levels.iter().map(|level| LevelGroups::new(level, labels));
    let mut resolved = resolved.collect::<Result<Vec<_>, _>>()?;
    resolved.sort_by_key(|level| std::cmp::Reverse(level.names.len()));
    for (fine, coarse) in resolved.iter().zip(resolved.iter().skip(1)) {
        let mut parents = BTreeMap::new();
        for (group, parent) in fine.of_label.iter().zip(&coarse.of_label) {
            let first = *parents.entry(group).or_insert(parent);
            if first != parent {
                return Err(format!(
                    "`{}` of the level `{}` is in both `{}` and `{}` of the level `{}`: give each \
                     group one parent",
                    fine.names[*group as usize],
                    fine.level.name,
                    coarse.names[*first as usize],
                    coarse.names[*parent as usize],
                    coarse.level.name,
                ));
            }
        }
    }
    Ok(resolved)
}
