//! Snoozed rules by unit, with their end times.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::definition::{Category, hash_unit};

use super::FlowSet;

/// Returns the positions of a snoozed rule, and of the rules with its id in the other sets of its
/// place. A snooze must not end because its unit enters an experiment.
pub(crate) fn in_all_arms(sets: &[FlowSet], set: usize, rule: u32) -> Vec<(u32, u32)> {
    let Some(named) = sets.get(set) else { return Vec::new() };
    let id = named.compiled.rules().get(rule as usize).map(|rule| &rule.id);
    let in_place = (0u32..).zip(sets).filter(|(_, other)| other.place == named.place);
    let rules = in_place.filter_map(|(set, other)| {
        let mut rules = (0u32..).zip(other.compiled.rules());
        let (rule, info) = rules.find(|(_, info)| Some(&info.id) == id)?;
        (info.category != Some(Category::Sanctions)).then_some((set, rule))
    });
    rules.collect()
}

/// A rule that is snoozed for a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnoozedRule {
    pub set: u32,
    pub rule: u32,
    pub expires: TimestampMs,
    /// The object that contains the snooze.
    pub source: Arc<str>,
}

/// A flow's snoozes by unit.
#[derive(Debug, Default)]
pub(crate) struct Snoozes {
    /// Snoozes in the list `snooze.FLOW`, by the plain unit.
    plain: BTreeMap<String, Vec<SnoozedRule>>,
    /// Snooze objects, by salt and by the unit's hash. They do not contain the unit.
    hashed: BTreeMap<Arc<str>, BTreeMap<[u8; 32], Vec<SnoozedRule>>>,
}

impl Snoozes {
    /// Adds an entry of the list.
    pub fn add_plain(&mut self, unit: &str, rule: SnoozedRule) {
        self.plain.entry(unit.to_owned()).or_default().push(rule);
    }

    /// Adds a snooze object.
    pub fn add_hashed(&mut self, salt: &str, unit_hash: [u8; 32], rule: SnoozedRule) {
        let by_hash = self.hashed.entry(salt.into()).or_default();
        by_hash.entry(unit_hash).or_default().push(rule);
    }

    /// Returns the rules that are snoozed for a unit at a time. The function hashes the unit once
    /// per salt.
    pub fn active_at<'own>(
        &'own self,
        flow: &'own str,
        unit: &'own str,
        as_of: TimestampMs,
    ) -> impl Iterator<Item = &'own SnoozedRule> {
        let plain = self.plain.get(unit);
        let hashed = self
            .hashed
            .iter()
            .filter_map(move |(salt, by_hash)| by_hash.get(&hash_unit(salt, flow, unit)));
        plain.into_iter().chain(hashed).flatten().filter(move |rule| as_of < rule.expires)
    }
}
