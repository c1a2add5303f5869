//! The effect of a hit on a flow: whether its rules act on the hit, and whether a decision showed it.

use serde_json::Value as Json;
use verdict_config::definition::Category;
use verdict_rules::FEATURE_PREFIX;

use super::screening::FlowHit;
use super::{CompiledFlow, FlowSet};

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

impl CompiledFlow {
    /// Returns whether a rule with these `reads` gets the score of a field from a feature.
    fn screens_by_feature(&self, set: &FlowSet, reads: &[u32], field: u32) -> bool {
        let names = reads.iter().filter_map(|slot| set.slot_names.get(*slot as usize));
        let mut features = names
            .filter_map(|name| name.strip_prefix(FEATURE_PREFIX))
            .filter_map(|name| self.features.features.iter().find(|known| &*known.name == name));

        self.features.screens().any(|screen| screen.slots().0 == field)
            && features.any(|feature| feature.reads.fields.contains(&field))
    }

    /// Returns whether some rule stops an applicant whose name in a field cannot be compared.
    pub(super) fn acts_on_gaps(&self, field: u32) -> bool {
        self.sets.iter().any(|set| {
            let screens = set.compiled.screens().any(|screen| screen.slots().0 == field);
            let rules = (0u32..).zip(set.compiled.rules());
            rules.filter(|(number, rule)| set.acts_on_unknown(*number, rule)).any(|(_, rule)| {
                (screens && rule.reads.contains(&field))
                    || self.screens_by_feature(set, &rule.reads, field)
            })
        })
    }

    /// Returns whether the flow has a sanctions rule, or screens names.
    #[must_use]
    pub fn checks_sanctions(&self) -> bool {
        let mut rules = self.sets.iter().flat_map(|set| set.compiled.rules());
        self.screens().next().is_some()
            || rules.any(|rule| rule.category == Some(Category::Sanctions))
    }

    /// Returns whether a response has a reason from a sanctions rule, or from the screening of a name.
    #[must_use]
    pub fn has_sanctions_reason(&self, response: &Json) -> bool {
        items(&response["reasons"]).iter().any(|reason| {
            // The rule may be gone, or be that of a challenger.
            let first = &reason["evidence"];
            let mut evidence = std::iter::once(first).chain(items(&first["also"]));
            evidence.any(|shown| shown["list"].is_string() && shown["score"].is_number())
                || reason["source"]
                    .as_str()
                    .is_some_and(|source| self.is_sanctions_rule(source, reason["unknown"] == true))
        })
    }

    fn is_sanctions_rule(&self, source: &str, is_unknown: bool) -> bool {
        self.sets.iter().any(|set| {
            let mut rules = set.rules.iter().zip(set.compiled.rules());
            let Some((_, rule)) = rules.find(|(rule, _)| *rule.source == *source) else {
                return false;
            };

            let mut fields = self.screens().map(|screen| screen.slots().0);
            rule.category == Some(Category::Sanctions)
                || fields.any(|field| {
                    (is_unknown && rule.reads.contains(&field))
                        || self.screens_by_feature(set, &rule.reads, field)
                })
        })
    }

    /// Returns whether a hit of a decision is among the reasons of its response.
    #[must_use]
    pub fn has_shown(&self, response: &Json, hit: &FlowHit<'_>) -> bool {
        items(&response["reasons"]).iter().any(|reason| self.is_reason_for(reason, hit))
    }

    fn is_reason_for(&self, reason: &Json, hit: &FlowHit<'_>) -> bool {
        let first = &reason["evidence"];
        let mut evidence = std::iter::once(first).chain(items(&first["also"]));
        if evidence.any(|shown| shown["field"] == hit.field && shown["list"] == hit.list) {
            return true;
        }

        // An unknown condition and a feature leave no evidence with the list.
        let Some(field) = self.schema.slot(hit.field) else { return false };
        let is_gap = hit.hit.is_uncompared() && reason["unknown"] == true;
        self.sets.iter().any(|set| {
            let mut rules = set.rules.iter().zip(set.compiled.rules());
            let found = rules.find(|(rule, _)| reason["source"].as_str() == Some(&*rule.source));
            found.is_some_and(|(_, rule)| {
                (is_gap && rule.reads.contains(&field))
                    || self.screens_by_feature(set, &rule.reads, field)
            })
        })
    }
}
