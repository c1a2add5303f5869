//! The rule sets that a change of a list weakens. Pure.
//!
//! People and programs add to blocklists all day, and that needs no approval. A removal from a
//! blocklist does, and so does an addition to a list of exceptions.

use std::collections::BTreeMap;

use verdict_config::definition::{
    FlowDefinition, ListDefinition, ListEntry, Maintainer, RowChange, RuleDefinition,
    RuleSetDefinition, SIGNATURE_COLUMNS,
};
use verdict_config::kinds::Influence;
use verdict_config::{FromText, ObjectId, ObjectKind, TimestampMs};

use super::{Place, find_used};
use crate::catalogue::{Catalogue, Object};
use crate::command::{Change, Op};
use crate::lists::is_new_edition;

/// The directions in which a change moves a list.
#[derive(Default)]
struct Movement {
    grows: bool,
    shrinks: bool,
}

/// Returns the rule sets that stop less after a change. `is_import` says that it brings a publisher's files.
pub(super) fn find_weakened(catalogue: &Catalogue, change: &Change, is_import: bool) -> Vec<Place> {
    let list = catalogue.find(change.kind, &change.name);
    let Some(list) = list.filter(|list| list.id.kind == ObjectKind::List) else {
        return Vec::new();
    };
    let readers = find_readers(catalogue, &list.id);
    if readers.is_empty() {
        return Vec::new();
    }

    let movement = find_movement(catalogue, list, change, is_import).unwrap_or_default();
    let weakened = readers.into_iter().filter(|(_, strictness)| {
        (strictness.raises && movement.shrinks) || (strictness.lowers && movement.grows)
    });
    weakened.map(|(place, _)| place).collect()
}

/// Returns the rule sets that may read a list, each with the influence of its entries on their strictness.
fn find_readers(catalogue: &Catalogue, list: &ObjectId) -> Vec<(Place, Influence)> {
    let name = list.name.as_str();
    let mut readers = Vec::new();

    for reader in catalogue.referrers_of(list).filter_map(|id| catalogue.get(id)) {
        if reader.id.kind == ObjectKind::RuleSet {
            let place = (ObjectKind::RuleSet, reader.id.name.to_string());
            readers.push((place, find_strictness(reader, name, &BTreeMap::new())));
        } else if reader.id.kind == ObjectKind::Flow
            && let Ok(flow) = reader.parse::<FlowDefinition>()
        {
            // A list in a window, a source or a segment of the score can move any rule either way.
            let mut uses = reader.references().iter().filter(|found| found.refers_to(list));
            let is_opaque = uses.any(|found| !found.path.starts_with("features."));
            let features = find_feature_influences(&flow, name);

            for place in find_used(catalogue, &flow.flow, ObjectKind::RuleSet) {
                let Some(rule_set) = catalogue.find(place.0, &place.1) else { continue };
                let strictness = find_strictness(rule_set, name, &features);
                readers.push((place, if is_opaque { Influence::BOTH } else { strictness }));
            }
        }
    }
    readers
}

fn find_feature_influences<'a>(
    flow: &'a FlowDefinition,
    list: &str,
) -> BTreeMap<&'a str, Influence> {
    let mut influences: BTreeMap<&str, Influence> = BTreeMap::new();

    // Features read each other in any order. An influence only grows, so the passes end.
    let mut has_grown = true;
    while has_grown {
        has_grown = false;
        for (name, feature) in &flow.features {
            let found = Influence::of_list(feature.expression(), list, &influences);
            let known = influences.entry(name.as_str()).or_default();
            has_grown |= known.or(found) != *known;
            *known = known.or(found);
        }
    }
    influences
}

fn find_strictness(
    rule_set: &Object,
    list: &str,
    features: &BTreeMap<&str, Influence>,
) -> Influence {
    let Ok(RuleSetDefinition { rules, .. }) = rule_set.parse() else { return Influence::BOTH };

    let of_rule = |rule: &RuleDefinition| {
        let influence =
            Influence::of_list(rule.when.as_deref().unwrap_or_default(), list, features);
        let effect = &rule.then;
        let is_lenient =
            effect.allow || effect.cap.is_some() || effect.points.is_some_and(|points| points < 0);
        if is_lenient { influence.reversed() } else { influence }
    };
    rules.iter().map(of_rule).fold(Influence::default(), Influence::or)
}

/// Returns `None` for a publisher's newer edition, and for a change that is invalid.
fn find_movement(
    catalogue: &Catalogue,
    list: &Object,
    change: &Change,
    is_import: bool,
) -> Option<Movement> {
    let now = catalogue.at();
    let before = list.list().ok()?;
    let Some(text) = change.body.as_deref() else {
        return Some(Movement { grows: false, shrinks: true });
    };
    if change.op == Op::Patch {
        // A renewal only lengthens, so the author changes no direction.
        let unsigned = RowChange { at: now, ..RowChange::default() };
        let (_, delta) = catalogue.patched_rows(&list.id, text, unsigned).ok()?;
        return Some(compare(delta.removed.into_iter(), delta.added.into_iter(), now));
    }

    let after = ListDefinition::from_text(text).ok()?;
    // Anybody can type a date, so only an import makes an edition: by its request, or by its checksum.
    let is_sent_by_import = is_import && after.compare_edition(&before).is_ge();
    if is_of_publisher(&before)
        && is_of_publisher(&after)
        && (is_sent_by_import || is_new_edition(catalogue, list, &after))
    {
        return None;
    }
    if before.published.is_some() && before.max_age != after.max_age {
        // The age decides whether rules still trust the list.
        return Some(Movement { grows: true, shrinks: true });
    }
    Some(compare(before.entries.iter(), after.entries.iter(), now))
}

fn is_of_publisher(list: &ListDefinition) -> bool {
    list.managed_by.map_or(list.is_imported(), |maintainer| maintainer == Maintainer::Publisher)
}

fn compare(
    before: impl Iterator<Item = ListEntry>,
    after: impl Iterator<Item = ListEntry>,
    now: TimestampMs,
) -> Movement {
    let before = find_ends(before, now);
    let after = find_ends(after, now);

    let exceeds =
        |one: &Ends, other: &Ends| one.iter().any(|(key, end)| other.get(key) < Some(end));
    Movement { grows: exceeds(&after, &before), shrinks: exceeds(&before, &after) }
}

/// The time at which each value, with its qualifiers, stops matching.
type Ends = BTreeMap<(String, BTreeMap<String, String>), i64>;

/// Leaves out expired entries, comments and the signatures of reviewers, which no rule reads.
fn find_ends(entries: impl Iterator<Item = ListEntry>, now: TimestampMs) -> Ends {
    let mut ends = Ends::new();
    for entry in entries {
        let end = entry.expires.map_or(i64::MAX, |expires| expires.0);
        if end > now.0 {
            let qualifiers = entry.qualifiers.into_iter();
            let read = qualifiers.filter(|(name, _)| !SIGNATURE_COLUMNS.contains(&name.as_str()));
            let latest = ends.entry((entry.value, read.collect())).or_insert(end);
            *latest = end.max(*latest);
        }
    }
    ends
}
