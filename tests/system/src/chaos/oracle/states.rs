//! Invariant 11: nodes at the same revision have the same state, equal to that of the pure state
//! machine.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_config::definition::MEMBERSHIP_AUDIT_PREFIX;

use super::CheckResult;
use super::rebuild::Rebuilt;
use crate::chaos::history::{Call, Kind, Record};

pub fn check(calls: &[&Call], records: &[Record], rebuilt: &Rebuilt, checks: &mut CheckResult) {
    let mut reported: BTreeMap<u64, BTreeMap<String, u64>> = BTreeMap::new();
    let polled = calls.iter().filter(|call| call.kind == Kind::Status).filter_map(|call| {
        let state = &call.body()?["state"];
        Some((call.node, state["revision"].as_u64()?, state["hash"].as_str()?.to_owned()))
    });
    let last = records.iter().filter_map(|record| match record {
        Record::State { node, revision, hash } => Some((*node, *revision, hash.clone())),
        _ => None,
    });
    for (node, revision, hash) in polled.chain(last) {
        checks.count("state hashes", 1);
        reported.entry(revision).or_default().insert(hash, node);
    }
    for (revision, hashes) in &reported {
        if hashes.len() > 1 {
            checks.add(11, format!("revision {revision} has more than one state: {hashes:?}"));
        }
        let Some(catalogue) = rebuilt.catalogues.get(revision) else { continue };
        let made = catalogue.state_hash().to_hex();
        if let Some((hash, node)) = hashes.iter().find(|(hash, _)| **hash != made) {
            let what = format!(
                "revision {revision} of node {node} has the hash {hash}, and was to have {made}"
            );
            checks.add(11, what);
        }
    }
    histories(records, checks);
    restored(records, checks);
}

/// Checks that every node reports the same history. The nodes are read one after the other, so later
/// ones may have more entries from duties of the leader, such as the end of a CA rotation.
fn histories(records: &[Record], checks: &mut CheckResult) {
    let mut first: Option<(u64, &[Json])> = None;
    for record in records {
        let Record::Catalogue { node, entries } = record else { continue };
        match first {
            None => first = Some((*node, entries)),
            Some((other, expected))
                if entries.len() < expected.len() || !is_continued(expected, entries) =>
            {
                let differs = expected.iter().zip(entries).find(|(one, two)| one != two);
                let what = match differs {
                    Some((one, two)) => {
                        format!("nodes {other} and {node} tell {one} and {two}")
                    }
                    None => format!("nodes {other} and {node} tell histories of two lengths"),
                };
                checks.add(11, what);
            }
            Some(_) => {}
        }
    }
}

/// Checks that a restored cluster has the history of the original one.
fn restored(records: &[Record], checks: &mut CheckResult) {
    let whole = records.iter().find_map(|record| match record {
        Record::Catalogue { entries, .. } => Some(entries),
        _ => None,
    });
    for record in records {
        let Record::Restored { least, entries, failure: None } = record else { continue };
        let given = without_cleanup(entries).last();
        let newest = given.and_then(|entry| entry["revision"].as_u64()).unwrap_or(0);
        if newest < *least {
            let what = format!("the backup has revision {newest}, and {least} was acknowledged");
            checks.add(1, what);
        }
        let entries = without_cleanup(entries);
        if whole.is_some_and(|whole| !is_continued(whole, entries)) {
            checks.add(11, "the restored history is another one".to_owned());
        }
    }
}

/// Returns whether one of two histories begins with the other. The backup and the final read of the
/// catalogue are from different moments. The load has ended by then, so only the leader's own
/// duties, such as a rotation of the certificate authority, can add changes in between.
fn is_continued(whole: &[Json], entries: &[Json]) -> bool {
    let shared = whole.len().min(entries.len());
    let of_duty = |entry: &Json| entry["author"].as_str().is_some_and(|a| a.starts_with("duty:"));
    whole[..shared] == entries[..shared] && entries[shared..].iter().all(of_duty)
}

/// Returns the entries from the backup, without those in which the restored cluster removes the
/// original members.
fn without_cleanup(entries: &[Json]) -> &[Json] {
    let is_cleanup = |entry: &Json| {
        let name = entry["name"].as_str().unwrap_or_default();
        entry["op"] == "delete" && name.starts_with(MEMBERSHIP_AUDIT_PREFIX)
    };
    let given = entries.iter().rposition(|entry| !is_cleanup(entry));
    &entries[..given.map_or(0, |last| last + 1)]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backup_may_contain_later_background_changes_only() {
        let entry = |revision: u64, author: &str| json!({ "revision": revision, "author": author });
        let whole = vec![entry(1, "chaos"), entry(2, "duty:authority")];
        let check = |entries: &[Json]| {
            let mut checks = CheckResult::default();
            let records = [
                Record::Catalogue { node: 1, entries: whole.clone() },
                Record::Restored { least: 1, entries: entries.to_vec(), failure: None },
            ];
            restored(&records, &mut checks);
            checks.counts.get(&11).copied().unwrap_or(0)
        };
        let later = |author: &str| [whole.clone(), vec![entry(3, author)]].concat();
        assert_eq!(check(&whole), 0);
        assert_eq!(check(&whole[..1]), 0);
        assert_eq!(check(&later("duty:authority")), 0);
        assert_eq!(check(&later("chaos")), 1);
        assert_eq!(check(&[entry(1, "chaos"), entry(2, "somebody")]), 1);
    }

    #[test]
    fn a_node_that_is_read_later_may_have_more_background_changes_only() {
        let entry = |revision: u64, author: &str| json!({ "revision": revision, "author": author });
        let first = [entry(1, "chaos"), entry(2, "chaos")];
        let check = |entries: Vec<Json>| {
            let mut checks = CheckResult::default();
            let records = [
                Record::Catalogue { node: 1, entries: first.to_vec() },
                Record::Catalogue { node: 2, entries },
            ];
            histories(&records, &mut checks);
            checks.counts.get(&11).copied().unwrap_or(0)
        };
        let later = |author: &str| [first.to_vec(), vec![entry(3, author)]].concat();
        assert_eq!(check(first.to_vec()), 0);
        assert_eq!(check(later("duty:authority")), 0);
        assert_eq!(check(later("chaos")), 1);
        assert_eq!(check(first[..1].to_vec()), 1);
        assert_eq!(check(vec![entry(1, "chaos"), entry(2, "somebody")]), 1);
    }
}
