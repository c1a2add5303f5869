//! Invariants 34 and 35: no change of configuration alters a publisher's or a reviewer's entries, and
//! no merge loses an acknowledged edit.
//!
//! The checks compare each revision with the one before, so a later write cannot hide a loss.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use verdict_config::ObjectKind;
use verdict_consensus::Catalogue;

use super::CheckResult;
use super::rebuild::Rebuilt;
use crate::chaos::history::{Call, Kind, Record};
use crate::chaos::team::{EDIT, EDITION, PUBLISHED, RELEASE, REVIEW, REVIEWED, SHARED, names_with};

const FACTS: u8 = 34;
/// The number of the invariant of merges.
pub const MERGES: u8 = 35;

/// The team's objects at one revision. An absent one is null.
struct Objects {
    rules: Json,
    list: Json,
    published: Json,
    reviewed: Json,
}

impl Objects {
    fn read(catalogue: &Catalogue) -> Self {
        let read = |kind, name| {
            catalogue.find(kind, name).and_then(|object| object.json().ok()).unwrap_or_default()
        };
        let read_list = |name| json!(catalogue.merged_list(name));

        Self {
            rules: read(ObjectKind::RuleSet, SHARED),
            list: read_list(SHARED),
            published: read_list(PUBLISHED),
            reviewed: read_list(REVIEWED),
        }
    }
}

pub fn check(calls: &[&Call], records: &[Record], rebuilt: &Rebuilt, checks: &mut CheckResult) {
    // Only the revisions that change an object of the team.
    let mut states: BTreeMap<u64, Objects> = BTreeMap::new();
    let is_of_team =
        |entry: &Json| [SHARED, PUBLISHED, REVIEWED].iter().any(|name| entry["name"] == *name);

    for (revision, entries) in &rebuilt.entries {
        // Invariant 1 reports a revision that could not be computed.
        let Some(catalogue) = rebuilt.catalogues.get(revision) else { return };
        if !entries.iter().any(is_of_team) {
            continue;
        }

        let after = Objects::read(catalogue);
        if let Some((_, before)) = states.last_key_value() {
            let why = entries[0]["why"].as_str().unwrap_or_default();
            check_revision(*revision, why, before, &after, checks);
        }
        states.insert(*revision, after);
    }

    for record in records {
        if let Record::Merged { release } = record {
            check_release(release, &states, checks);
        }
    }

    let whole = calls.iter().filter(|call| call.kind == Kind::Rollback);
    let whole = whole.filter(|call| call.request["objects"].is_null());
    let across = whole.filter(|call| crosses_facts(call, &states));
    let ids: BTreeSet<&str> = across.map(|call| call.request_id()).collect();
    checks.count("rollbacks across imports and blocks", ids.len());
}

/// Returns whether a rollback has succeeded, to a revision at which both lists had other entries.
fn crosses_facts(rollback: &Call, states: &BTreeMap<u64, Objects>) -> bool {
    let state_at = |revision: &Json| Some(states.range(..=revision.as_u64()?).next_back()?.1);
    let target = state_at(&rollback.request["to_revision"]);
    let result = rollback.body().and_then(|body| state_at(&body["revision"]));

    target.zip(result).is_some_and(|(target, result)| {
        target.published != result.published && target.reviewed != result.reviewed
    })
}

fn check_revision(
    revision: u64,
    why: &str,
    before: &Objects,
    after: &Objects,
    checks: &mut CheckResult,
) {
    let facts = |list: &Json| json!([list["published"], list["entries"]]);
    let lists = [
        (EDITION, facts(&before.published), facts(&after.published)),
        (REVIEW, facts(&before.reviewed), facts(&after.reviewed)),
    ];
    for (writer, old, new) in lists {
        if why != writer && old != new {
            checks.add(FACTS, format!("revision {revision} ({why}) changes {old} to {new}"));
        }
    }

    if why != RELEASE {
        return;
    }

    let has_facts = !names_with(&before.published, EDITION).is_empty()
        && !names_with(&before.reviewed, REVIEW).is_empty();
    checks.count("merges after imports and blocks", has_facts.into());

    for (old, new) in [(&before.rules, &after.rules), (&before.list, &after.list)] {
        let old = names_with(old, EDIT);
        let new = names_with(new, EDIT);

        checks.count("edits that a merge had to keep", old.len());
        if old != new {
            let what = format!("the merge at revision {revision} changes {old:?} to {new:?}");
            checks.add(MERGES, what);
        }
    }
}

/// A merge that applies nothing would keep all edits too.
fn check_release(release: &str, states: &BTreeMap<u64, Objects>, checks: &mut CheckResult) {
    let has_release = |object: &Json| !names_with(object, release).is_empty();

    if !states.values().any(|state| has_release(&state.rules) && has_release(&state.list)) {
        checks.add(MERGES, format!("the merge of {release} succeeded, and no revision has it"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(value: &str) -> Json {
        json!({ "entries": [{ "value": value }] })
    }

    fn objects() -> Objects {
        Objects {
            rules: json!({ "rules": [{ "id": "release_1" }, { "id": "edit_2" }] }),
            list: json!({ "entries": [{ "value": "release_1" }, { "value": "edit_2" }] }),
            published: list("edition_3"),
            reviewed: list("review_4"),
        }
    }

    fn violated(why: &str, forge: fn(&mut Objects)) -> Vec<u8> {
        let mut after = objects();
        forge(&mut after);

        let mut checks = CheckResult::default();
        check_revision(5, why, &objects(), &after, &mut checks);
        checks.counts.into_keys().collect()
    }

    #[test]
    fn only_its_own_writer_may_change_a_declared_list() {
        assert!(violated(EDITION, |after| after.published = list("edition_5")).is_empty());
        assert!(violated(REVIEW, |after| after.reviewed = list("review_5")).is_empty());

        assert_eq!(violated("load", |after| after.published = list("edition_1")), [FACTS]);
        assert_eq!(violated(RELEASE, |after| after.reviewed = Json::Null), [FACTS]);
    }

    #[test]
    fn a_merge_must_keep_each_edit_and_a_rollback_need_not() {
        let release = |after: &mut Objects| after.rules["rules"][0]["id"] = json!("release_5");
        assert!(violated(RELEASE, release).is_empty());
        assert!(violated("load", |after| after.list = list("release_1")).is_empty());

        assert_eq!(violated(RELEASE, |after| after.list = list("release_5")), [MERGES]);
        assert_eq!(violated(RELEASE, |after| after.rules["rules"] = json!([])), [MERGES]);
    }

    #[test]
    fn a_successful_merge_must_be_in_a_revision() {
        let states = BTreeMap::from([(1, objects())]);
        let mut checks = CheckResult::default();

        check_release("release_1", &states, &mut checks);
        assert_eq!(checks.violations, []);

        check_release("release_5", &states, &mut checks);
        assert_eq!(checks.counts, BTreeMap::from([(MERGES, 1)]));
    }
}
