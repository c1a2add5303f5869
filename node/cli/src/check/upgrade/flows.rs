//! The notes about a flow, and about rules whose change depends on their flow.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_config::definition::{FlowDefinition, RecordMode, keep_days_for_label};
use verdict_config::settings::JournalSettings;
use verdict_config::time::DurationMs;
use verdict_config::{FieldType, ObjectId, ObjectKind};
use verdict_decisions::CompiledFlow;

use super::{Notes, items};

/// A flow never gives `review` unless its file or one of its rule sets has one of these words.
const REVIEW_WORDS: [&str; 11] = [
    "classify",
    "expected",
    "floor",
    "model",
    "name_match",
    "points",
    "review",
    "sanctions",
    "score",
    "sources",
    "table",
];

impl Notes<'_> {
    pub(super) fn add_flow(&mut self, id: &ObjectId, value: &Json) {
        let Ok(flow) = FlowDefinition::deserialize(value) else { return };

        if flow.has_implicit_queue() && self.may_review(&flow, value) {
            let message = "each review now opens a case, in a queue with the flow's name. If your \
                           application handles reviews, write `review: { queue: none }`";
            self.add(id, "flow", message);
        } else if flow.queue().is_none() && self.find(ObjectKind::Queue, "none").is_some() {
            self.add(id, "review.queue", "`none` now means no queue: rename the queue");
        }
        if flow.classify.is_some() {
            self.add(id, "classify", "a request for which the flow finds no label now gets review");
        }
        if flow.record.0.mode == RecordMode::Durable {
            let message = "in a cluster, each response now also waits for the replica. For less \
                           latency, write `record: async`";
            self.add(id, "record", message);
        }

        self.add_models(id, &flow, &value["on_failure"]);
        self.add_retention(id, &flow);
        self.add_unmarked_fields(id, &flow);
        self.add_allow_rules(&flow);
    }

    fn may_review(&self, flow: &FlowDefinition, value: &Json) -> bool {
        let sets = flow.rules.iter().filter_map(|name| self.find(ObjectKind::RuleSet, name));
        let mut texts = sets.map(|(_, set)| set).chain([value]).map(Json::to_string);
        texts.any(|text| REVIEW_WORDS.iter().any(|word| text.contains(word)))
    }

    fn add_models(&mut self, id: &ObjectId, flow: &FlowDefinition, on_failure: &Json) {
        let classifies = flow.classify.as_ref().is_some_and(|classify| classify.model.is_some());
        if flow.models.is_empty() && !classifies {
            return;
        }
        let path = if flow.models.is_empty() { "classify.model" } else { "models" };

        if on_failure["model"] != "rules_only" {
            let message = "a request without an input that a model always had now gets at least \
                           review. Look for `absent_input` in today's responses. Then send such \
                           fields, or train with rows that lack them";
            self.add(id, path, message);
        }

        let mut features = flow.features.values();
        let has_windows = !flow.windows.is_empty()
            || features.any(|feature| feature.expression().contains("window_"));
        if has_windows && on_failure["young_windows"].is_null() {
            let message = "a model now adds no points while its windows are young. The upgrade \
                           writes `on_failure: { young_windows: continue }` in the cluster, so that \
                           it goes on. Import the history, export, and remove that line";
            self.add(id, path, message);
        }
    }

    fn add_retention(&mut self, id: &ObjectId, flow: &FlowDefinition) {
        let label = flow.label.as_deref().and_then(|name| self.find(ObjectKind::Label, name));
        let Some((_, label)) = label.filter(|_| flow.record.0.keep_days.is_none()) else { return };
        let Ok(mature_after) = DurationMs::deserialize(&label["mature_after"]) else { return };

        let days = keep_days_for_label(mature_after);
        if days > JournalSettings::default().retention_days {
            let message = format!(
                "records now stay for at least {days} days, as the label needs. Check the size of \
                 the disks, or write `record.keep_days`"
            );
            self.add(id, "label", &message);
        }
    }

    fn add_unmarked_fields(&mut self, id: &ObjectId, flow: &FlowDefinition) {
        let unchanged = [flow.unit.as_deref(), flow.record.0.currency.as_deref()];
        let unmarked = flow.fields.iter().filter(|(name, field)| {
            let is_text = matches!(
                field.field_type,
                FieldType::Symbol | FieldType::String | FieldType::Set | FieldType::Parties
            );
            is_text && field.sensitive.is_none() && !unchanged.contains(&Some(name.as_str()))
        });
        let names: Vec<&str> = unmarked.map(|(name, _)| name.as_str()).collect();

        if !names.is_empty() {
            let message = format!(
                "an erasure now also removes {}, and viewers read no e-mail address or card number \
                 there. Give harmless fields `sensitive: false`",
                names.join(", ")
            );
            self.add(id, "fields", &message);
        }
    }

    fn add_allow_rules(&mut self, flow: &FlowDefinition) {
        let sets: Vec<_> =
            flow.rules.iter().filter_map(|name| self.find(ObjectKind::RuleSet, name)).collect();
        let mut rules = sets.iter().flat_map(|(_, set)| items(&set["rules"]));
        if !rules.any(|rule| rule["category"] != "sanctions" && self.can_block(rule)) {
            return;
        }

        for (id, set) in sets {
            let rules = items(&set["rules"]).enumerate();
            for (position, rule) in rules.filter(|(_, rule)| rule["then"]["allow"] == true) {
                let message = format!(
                    "the rule {} no longer overrides a block. Give the rules that it should \
                     override the outcome `decline`",
                    rule["id"].as_str().unwrap_or_default()
                );
                self.add(id, &format!("rules[{position}].then.allow"), &message);
            }
        }
    }

    fn can_block(&self, rule: &Json) -> bool {
        let table =
            rule["table"]["name"].as_str().and_then(|name| self.find(ObjectKind::Table, name));
        rule["then"]["outcome"] == "block"
            || table.is_some_and(|(_, table)| table.to_string().contains("\"block\""))
    }

    pub(super) fn add_compiled_flow(&mut self, flow: &CompiledFlow) {
        for (set, rule) in flow.rules_reviewing_by_default() {
            let message = format!(
                "the rule {rule} now gives review if it cannot be checked, as when a name is absent \
                 or a source fails. Guard optional fields with has(), or write `unknown: no_match`"
            );
            self.add_rule(set, rule, &message);
        }

        let Some((id, written)) = self.find(ObjectKind::Flow, flow.name()) else { return };
        self.add_money_windows(id, flow);
        self.add_blank_keys(flow);
        if flow.definition().rescreens() && written["review"]["rescreen"].is_null() {
            let message = "its units are now screened again when a list changes. New hits open \
                           cases, and each unit's last record outlives the retention. To opt out, \
                           write `review: { rescreen: false }`";
            self.add(id, "flow", message);
        }
        if flow.screens().next().is_some() && flow.definition().named_queue().is_some() {
            let message = "a reviewer must now dismiss each open hit before accepting a case. A \
                           program that resolves cases must send `dismiss`";
            self.add(id, "review.queue", message);
        }

        let mut fields = flow.definition().fields.values();
        if fields.any(|field| field.field_type == FieldType::Parties)
            || flow.screens().next().is_some()
        {
            self.add_lookups_of_parties(flow.definition());
        }
    }

    fn add_money_windows(&mut self, id: &ObjectId, flow: &CompiledFlow) {
        if flow.converts_money() {
            let message = "in each rule with a window, and in a window's `where`, a limit on money is \
                           now in the reporting currency. Check those that mean another one";
            self.add(id, "record", message);
        }

        for read in flow.windows() {
            let Some(money) = &read.money else { continue };
            let change = match &money.currencies().reporting {
                Some(currency) => format!("is now in {currency}"),
                None => "now keeps currencies apart".to_owned(),
            };
            let message = format!(
                "{} {change}, and is counted again from the records. Check its limits. A model from \
                 `verdict train` keeps the old values, and an imported one needs new training",
                read.text
            );
            self.add(id, "flow", &message);
        }
    }

    fn add_blank_keys(&mut self, flow: &CompiledFlow) {
        let keys = flow.key_fields();
        for name in &flow.definition().rules {
            let Some((id, set)) = self.find(ObjectKind::RuleSet, name) else { continue };
            for (position, rule) in items(&set["rules"]).enumerate() {
                let condition = rule["when"].as_str().unwrap_or_default();
                let condition = condition.replace('\'', "\"").replace(' ', "").replace("!=", "==");
                let is_compared = |key: &&String| condition.contains(&format!("{key}==\"\""));

                if let Some(key) = keys.iter().find(is_compared) {
                    let message = format!("a blank {key} is now absent: write has({key})");
                    self.add(id, &format!("rules[{position}].when"), &message);
                }
            }
        }
    }

    /// Notes the rules that read a list of the flow's queue, where terminations put their parties.
    fn add_lookups_of_parties(&mut self, flow: &FlowDefinition) {
        let queue = flow.named_queue().and_then(|name| self.find(ObjectKind::Queue, name));
        let lists = queue.into_iter().flat_map(|(_, queue)| items(&queue["lists"]));
        let lookups: Vec<String> = lists.map(|list| format!("listed({list}")).collect();

        for name in &flow.rules {
            let Some((id, set)) = self.find(ObjectKind::RuleSet, name) else { continue };
            for (position, rule) in items(&set["rules"]).enumerate() {
                let condition = rule["when"].as_str().unwrap_or_default().replace('\'', "\"");
                if lookups.iter().any(|lookup| condition.contains(lookup.as_str())) {
                    let message = "`listed` now also finds a terminated owner by a name in a text \
                                   field, in any word order. Expect more hits";
                    self.add(id, &format!("rules[{position}].when"), message);
                }
            }
        }
    }
}
