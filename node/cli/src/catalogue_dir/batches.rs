//! Splitting of many changes into change sets of bounded size.
//!
//! The cluster's protocol limits the size of a change set, so a larger folder is applied in
//! several. The order keeps references valid: an object is created before the objects that refer to
//! it, and deleted after them. A flow and its rule sets refer to each other and stay in one change
//! set.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_config::ObjectKind;
use verdict_config::definition::{FlagValue, FlowDefinition};
use verdict_config::kinds::Kind;
use verdict_consensus::{
    BODY_BYTES_MAX, CHANGES_MAX, Change, INLINE_BYTES_MAX, Op, STORED_BYTES_MAX,
};

/// Splits changes into change sets, in the order in which they must be applied. Changes that fit
/// into one set stay in their order.
#[must_use]
pub fn batches(changes: Vec<Change>) -> Vec<Vec<Change>> {
    if ChangeSetSize::of(&changes).fits() {
        return vec![changes];
    }
    let mut batches: Vec<Vec<Change>> = Vec::new();
    let mut current: Vec<Change> = Vec::new();
    let mut size = ChangeSetSize::default();
    for group in groups(changes) {
        let added = ChangeSetSize::of(&group);
        if !size.and(added).fits() && !current.is_empty() {
            batches.push(std::mem::take(&mut current));
            size = ChangeSetSize::default();
        }
        size = size.and(added);
        current.extend(group);
    }
    batches.push(current);
    batches
}

/// The quantities that are limited in a change set.
#[derive(Debug, Clone, Copy, Default)]
struct ChangeSetSize {
    changes: usize,
    inline: usize,
    stored: u64,
}

impl ChangeSetSize {
    fn of(changes: &[Change]) -> Self {
        changes.iter().fold(Self::default(), |size, change| {
            let bytes = change.body.as_ref().map_or(0, Vec::len);
            let is_stored = bytes > INLINE_BYTES_MAX;
            size.and(Self {
                changes: 1,
                inline: if is_stored { 0 } else { bytes },
                stored: if is_stored { bytes as u64 } else { 0 },
            })
        })
    }

    const fn and(self, other: Self) -> Self {
        Self {
            changes: self.changes + other.changes,
            inline: self.inline + other.inline,
            stored: self.stored + other.stored,
        }
    }

    const fn fits(&self) -> bool {
        self.changes <= CHANGES_MAX
            && self.inline <= BODY_BYTES_MAX
            && self.stored <= STORED_BYTES_MAX
    }
}

/// Groups changes that must stay together, in the order in which they are applied.
fn groups(changes: Vec<Change>) -> Vec<Vec<Change>> {
    let (puts, deletes): (Vec<Change>, Vec<Change>) =
        changes.into_iter().partition(|change| change.op == Op::Put);
    let by_rank = |changes: Vec<Change>| {
        let mut ranks: BTreeMap<u8, Vec<Change>> = BTreeMap::new();
        for change in changes {
            ranks.entry(rank_of(&change)).or_default().push(change);
        }
        ranks
    };
    let (mut circle, puts) = split_off_circle(puts);
    let mut ranks = by_rank(puts);
    ranks.entry(FlowDefinition::PROPERTIES.creation_order).or_default();
    let mut groups = Vec::new();
    for (at, changes) in ranks {
        if at == FlowDefinition::PROPERTIES.creation_order {
            groups.extend((!circle.is_empty()).then(|| std::mem::take(&mut circle)));
            groups.extend(by_flow(changes));
        } else if at == FlagValue::PROPERTIES.creation_order {
            groups.extend(by_prerequisites(changes).into_iter().map(|change| vec![change]));
        } else {
            groups.extend(changes.into_iter().map(|change| vec![change]));
        }
    }
    for (_, changes) in by_rank(deletes).into_iter().rev() {
        groups.extend(changes.chunks(CHANGES_MAX).map(<[Change]>::to_vec));
    }
    groups
}

/// Separates the puts that may refer to each other in a circle from the rest: a flag names an
/// experiment, the experiment names a flow, and the flow reads the flag.
fn split_off_circle(puts: Vec<Change>) -> (Vec<Change>, Vec<Change>) {
    let member = |change: &Change, key: &str| body_of(change)[key].as_str().map(str::to_owned);
    let of_kind = |kind| puts.iter().filter(move |change| change.kind == kind);
    let named: BTreeSet<String> =
        of_kind(ObjectKind::Flag).filter_map(|flag| member(flag, "experiment")).collect();
    let (experiments, flows): (BTreeSet<String>, BTreeSet<String>) =
        of_kind(ObjectKind::Experiment)
            .filter(|experiment| named.contains(&experiment.name))
            .filter_map(|experiment| Some((experiment.name.clone(), member(experiment, "flow")?)))
            .unzip();
    puts.into_iter().partition(|change| match change.kind {
        ObjectKind::Experiment => experiments.contains(&change.name),
        ObjectKind::Flag => {
            member(change, "experiment").is_some_and(|key| experiments.contains(&key))
        }
        ObjectKind::Flow => flows.contains(&change.name),
        ObjectKind::RuleSet => member(change, "flow").is_some_and(|flow| flows.contains(&flow)),
        _ => false,
    })
}

/// Returns the place of a change in the order. An experiment follows its flow. Without a flow it
/// precedes the flags that name it.
fn rank_of(change: &Change) -> u8 {
    if change.kind == ObjectKind::Experiment && body_of(change)["flow"].is_null() {
        return FlagValue::PROPERTIES.creation_order - 1;
    }
    change.object_type().properties().creation_order
}

fn body_of(change: &Change) -> Json {
    serde_json::from_slice(change.body.as_deref().unwrap_or_default()).unwrap_or_default()
}

/// Groups flows with their rule sets.
fn by_flow(changes: Vec<Change>) -> Vec<Vec<Change>> {
    let mut groups: BTreeMap<String, Vec<Change>> = BTreeMap::new();
    for change in changes {
        let flow = match change.kind {
            ObjectKind::Flow => change.name.clone(),
            _ => body_of(&change)["flow"].as_str().unwrap_or_default().to_owned(),
        };
        groups.entry(flow).or_default().push(change);
    }
    groups.into_values().collect()
}

/// Sorts flags after the flags that they refer to.
fn by_prerequisites(mut changes: Vec<Change>) -> Vec<Change> {
    let names: BTreeSet<String> = changes.iter().map(|change| change.name.clone()).collect();
    let mut named: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for change in &changes {
        let body = change.body.as_deref().unwrap_or_default();
        let references = change.object_type().references_in_text(body, &|_, _| BTreeSet::new());
        let flags = references.into_iter().filter(|found| found.kinds == [ObjectKind::Flag]);
        let found = flags.map(|found| found.name).filter(|name| names.contains(name)).collect();
        named.insert(change.name.clone(), found);
    }
    // Depth-first search without recursion: a flag is placed after all flags that it refers to.
    let mut placed: BTreeMap<String, usize> = BTreeMap::new();
    for name in &names {
        let mut begun = BTreeSet::new();
        let mut stack = vec![(name.clone(), false)];
        while let Some((name, is_done)) = stack.pop() {
            if placed.contains_key(&name) {
                continue;
            }
            if is_done {
                placed.insert(name, placed.len());
            } else if begun.insert(name.clone()) {
                let below = named.get(&name).cloned().unwrap_or_default();
                stack.push((name, true));
                stack.extend(below.into_iter().map(|name| (name, false)));
            }
        }
    }
    changes.sort_by_key(|change| placed.get(&change.name).copied().unwrap_or(usize::MAX));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(kind: ObjectKind, name: &str, body: &str) -> Change {
        Change::put(kind, name, body.as_bytes().to_vec())
    }

    #[test]
    fn few_changes_fit_into_one_change_set() {
        let changes = vec![put(ObjectKind::Flow, "b", "{}"), put(ObjectKind::List, "a", "{}")];
        assert_eq!(batches(changes.clone()), [changes]);
    }

    #[test]
    fn batches_create_objects_before_references_to_them() {
        let mut changes = vec![
            put(ObjectKind::Flow, "pay", "{}"),
            Change::delete(ObjectKind::List, "gone"),
            Change::delete(ObjectKind::Flow, "old"),
            put(ObjectKind::RuleSet, "risk", r#"{"flow": "pay"}"#),
            put(ObjectKind::List, "zeta", "{}"),
        ];
        // Each flag refers to the next one in the alphabet.
        for number in 0..2_500 {
            let body = format!(r#"{{"prerequisites": [{{"flag": "f{:04}"}}]}}"#, number + 1);
            changes.push(put(ObjectKind::Flag, &format!("f{number:04}"), &body));
        }
        let sets = batches(changes.clone());
        assert!(sets.iter().all(|set| set.len() <= CHANGES_MAX));
        assert_eq!(sets.len(), 3);
        let order: Vec<&Change> = sets.iter().flatten().collect();
        assert_eq!(order.len(), changes.len());
        let position_of = |name: &str| order.iter().position(|change| change.name == name).unwrap();
        assert!(
            position_of("zeta") < position_of("f2499")
                && position_of("f0001") < position_of("f0000")
                && position_of("f0000") < position_of("risk")
        );
        assert!(
            position_of("pay") < position_of("old") && position_of("old") < position_of("gone")
        );
        let set_of = |name: &str| {
            sets.iter().position(|set| set.iter().any(|change| change.name == name)).unwrap()
        };
        assert_eq!(set_of("pay"), set_of("risk"));
    }

    #[test]
    fn an_experiment_stays_with_its_flag_and_its_flow() {
        let circle = [
            put(ObjectKind::Flag, "a", r#"{"experiment": "e"}"#),
            put(ObjectKind::Experiment, "e", r#"{"flow": "pay"}"#),
            put(ObjectKind::Flow, "pay", "{}"),
            put(ObjectKind::RuleSet, "risk", r#"{"flow": "pay"}"#),
        ];
        let flags =
            (1..CHANGES_MAX).map(|number| put(ObjectKind::Flag, &format!("f{number}"), "{}"));
        assert_eq!(batches(circle.iter().cloned().chain(flags).collect())[1], circle);
    }

    #[test]
    fn large_values_are_split_by_size() {
        let body = format!("{{\"a\":\"{}\"}}", "x".repeat(STORED_BYTES_MAX as usize / 2));
        let changes: Vec<Change> =
            (0..3).map(|number| put(ObjectKind::List, &format!("l{number}"), &body)).collect();
        assert_eq!(batches(changes).len(), 3);
    }
}
