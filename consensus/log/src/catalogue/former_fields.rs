//! The fields that flows had in earlier revisions, or that the challenger of a rollout has declared.
//!
//! An application can go on sending such a field, and the flow then ignores it. The history would
//! name these fields too, but it is trimmed, and a trim must not start to refuse requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::RolloutDefinition;
use verdict_config::{FromText, ObjectId, ObjectKind};

use super::{Catalogue, HistoryEntry, Version};

/// The most names of all flows together. Beyond it, the oldest ones are dropped.
const NAMES_MAX: usize = 16_384;

/// A name as snapshots store it: the flow, the field, and the revision that added it last.
pub(super) type StoredName = (String, String, u64);

/// The former fields of all flows. A flow may have one of them again. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FormerFields(Arc<BTreeMap<String, BTreeMap<String, u64>>>);

impl FormerFields {
    /// Returns whether a flow has any former field.
    #[must_use]
    pub fn has_flow(&self, flow: &str) -> bool {
        self.0.contains_key(flow)
    }

    /// Returns whether a name is a former field of a flow.
    #[must_use]
    pub fn contains(&self, flow: &str, field: &str) -> bool {
        self.0.get(flow).is_some_and(|fields| fields.contains_key(field))
    }

    /// Collects the names that the retained history and the rollouts show.
    pub(crate) fn of_history(catalogue: &Catalogue) -> Self {
        let mut former = Self::default();
        for (_, entry) in catalogue.history.entries.iter() {
            former.add_change(entry);
        }
        for rollout in catalogue.of_kind(ObjectKind::Rollout) {
            former.add_challenger(&Version::from(&**rollout));
        }
        former
    }

    /// Adds the fields that a change takes from a flow, or that it gives to a challenger.
    pub(crate) fn add_change(&mut self, entry: &HistoryEntry) {
        let HistoryEntry { object, before, after, .. } = entry;
        if object.kind == ObjectKind::Rollout {
            for version in before.iter().chain(after) {
                self.add_challenger(version);
            }
        } else if object.kind == ObjectKind::Flow {
            let removed = &fields_of(object, before.as_ref()) - &fields_of(object, after.as_ref());
            let name = |field| (object.name.to_string(), field, entry.head.revision);
            self.add(removed.into_iter().map(name).collect());
        }
    }

    fn add_challenger(&mut self, rollout: &Version) {
        for (flow, value) in challenger_flows(rollout.body.as_deref().unwrap_or_default()) {
            let fields = value["fields"].as_object().into_iter().flatten();
            let names = fields.map(|(field, _)| field.clone()).chain(raw_columns(&value));
            self.add(names.map(|name| (flow.clone(), name, rollout.revision)).collect());
        }
    }

    pub(super) fn add(&mut self, names: Vec<StoredName>) {
        if names.is_empty() {
            return;
        }
        let flows = Arc::make_mut(&mut self.0);
        for (flow, field, revision) in names {
            let last = flows.entry(flow).or_default().entry(field).or_default();
            *last = revision.max(*last);
        }
        if flows.values().map(BTreeMap::len).sum::<usize>() > NAMES_MAX {
            let mut newest = std::mem::take(self).stored();
            newest.sort_by_key(|(_, _, revision)| std::cmp::Reverse(*revision));
            newest.truncate(NAMES_MAX);
            self.add(newest);
        }
    }

    pub(super) fn stored(&self) -> Vec<StoredName> {
        let mut names = Vec::new();
        for (flow, fields) in &*self.0 {
            names.extend(fields.iter().map(|(field, at)| (flow.clone(), field.clone(), *at)));
        }
        names
    }
}

fn fields_of(flow: &ObjectId, version: Option<&Version>) -> BTreeSet<String> {
    let Some(body) = version.and_then(|version| version.body.as_deref()) else {
        return BTreeSet::new();
    };
    let mut names = flow.object_type().parts_in_text(body);
    names.extend(raw_columns(&serde_json::from_slice(body).unwrap_or_default()));
    names
}

/// Returns the further names that a flow accepts in a raw row.
fn raw_columns(flow: &Json) -> Vec<String> {
    let fields = flow["fields"].as_object().into_iter().flatten();
    let ignored = flow["raw_rows"]["ignore"].as_array().into_iter().flatten();
    let columns = fields.map(|(_, field)| &field["column"]).chain(ignored);
    columns.filter_map(Json::as_str).map(str::to_owned).collect()
}

/// Returns the names and the values of the flows in the value of a rollout.
fn challenger_flows(rollout: &[u8]) -> Vec<(String, Json)> {
    let changes = RolloutDefinition::from_text(rollout).map(|it| it.changes).unwrap_or_default();
    let flows = changes.into_iter().filter(|change| change.kind == ObjectKind::Flow);
    flows.map(|change| (change.name, change.body)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::catalogue::{Limits, decode_snapshot, encode_snapshot};
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::NoValidation;

    fn flow(field: &str) -> Json {
        json!({"flow": "pay", "fields": {"amount": {"type": "int"}, field: {"type": "int"}}})
    }

    fn put(catalogue: &Catalogue, kind: ObjectKind, value: &Json) -> Catalogue {
        let changes = vec![Change::put(kind, "pay", value.to_string())];
        let change_set = ChangeSet::new(format!("r{}", catalogue.revision()), "w", changes);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        crate::apply(catalogue, &Command::Propose(propose), 1, &NoValidation).unwrap().catalogue
    }

    fn with_flows(mut catalogue: Catalogue, fields: &[&str]) -> Catalogue {
        for field in fields {
            catalogue = put(&catalogue, ObjectKind::Flow, &flow(field));
        }
        catalogue
    }

    fn through_snapshot(catalogue: &Catalogue) -> Catalogue {
        decode_snapshot(&encode_snapshot(catalogue).unwrap()).unwrap()
    }

    #[test]
    fn the_columns_of_raw_rows_become_former_fields_too() {
        let mut raw = flow("fee");
        raw["fields"]["fee"]["column"] = json!("Fee");
        raw["raw_rows"] = json!({"ignore": ["Status"]});

        let before = put(&Catalogue::default(), ObjectKind::Flow, &raw);
        let after = put(&before, ObjectKind::Flow, &flow("tax"));
        for name in ["fee", "Fee", "Status"] {
            assert!(after.former_fields().contains("pay", name), "{name}");
        }
    }

    #[test]
    fn a_removed_field_outlives_the_history_and_a_snapshot() {
        let empty = Catalogue::new(Limits { history_entries_max: 1, ..Limits::default() });
        let catalogue = with_flows(empty, &["device", "card", "card", "card"]);
        assert!(!FormerFields::of_history(&catalogue).has_flow("pay"));
        let read = through_snapshot(&catalogue);
        assert_eq!(read.former_fields(), catalogue.former_fields());
        assert_eq!(read.former_fields().stored(), [("pay".to_owned(), "device".to_owned(), 2)]);
    }

    #[test]
    fn a_migration_finds_the_fields_in_the_history() {
        let mut catalogue = with_flows(Catalogue::default().at_version(11), &["device", "card"]);
        catalogue.former_fields = FormerFields::default();
        crate::migrations::state::raise(&mut catalogue, crate::CLUSTER_VERSION, 2);
        assert!(catalogue.former_fields().contains("pay", "device"));
    }

    #[test]
    fn the_fields_of_a_challenger_stay_known() {
        let change = json!({"kind": "flow", "name": "pay", "body": flow("device")});
        let rollout = json!({"rollout": "pay", "flow": "pay", "changes": [change]});
        let catalogue = put(&Catalogue::default(), ObjectKind::Rollout, &rollout);
        let catalogue = put(&catalogue, ObjectKind::Rollout, &json!({"rollout": "pay"}));
        assert!(catalogue.former_fields().contains("pay", "device"));
        assert!(!catalogue.former_fields().contains("other", "device"));
    }

    #[test]
    fn the_oldest_names_are_dropped_at_the_limit() {
        let mut former = FormerFields::default();
        let name = |number: usize| ("pay".to_owned(), format!("f{number}"), number as u64);
        former.add((0..=NAMES_MAX).map(name).collect());
        assert_eq!(former.stored().len(), NAMES_MAX);
        assert!(!former.contains("pay", "f0"));
        assert!(former.contains("pay", "f1"));
    }
}
