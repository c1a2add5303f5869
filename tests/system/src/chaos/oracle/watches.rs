//! Invariant 8: watchers receive every revision once and in order, as the history has it.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::CheckResult;
use super::rebuild::Rebuilt;
use crate::chaos::history::Record;

pub fn check(records: &[Record], rebuilt: &Rebuilt, checks: &mut CheckResult) {
    let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
    for record in records {
        match record {
            Record::WatchBegan { watcher, from } => {
                seen.insert(watcher, *from);
            }
            Record::Watched { watcher, node, id, data, .. } => {
                let last = seen.entry(watcher).or_default();
                if *id != *last + 1 {
                    let what = format!("{watcher} saw revision {id} of node {node} after {last}");
                    checks.add(8, what);
                }
                *last = *id;
                checks.count("watched events", 1);
                let Some(entries) = rebuilt.entries.get(id) else {
                    if *id <= rebuilt.newest() {
                        checks.add(8, format!("{watcher} saw revision {id}, which is not"));
                    }
                    continue;
                };
                if !same(data, *id, entries) {
                    let what = format!("{watcher} saw {data} as revision {id} of node {node}");
                    checks.add(8, what);
                }
            }
            _ => {}
        }
    }
    for (watcher, last) in seen {
        if last < rebuilt.newest() {
            let newest = rebuilt.newest();
            checks.add(8, format!("{watcher} saw nothing behind revision {last} of {newest}"));
        }
    }
}

fn same(data: &Json, revision: u64, entries: &[Json]) -> bool {
    let key = |named: &Json| (named["kind"].clone(), named["name"].clone(), named["op"].clone());
    let reported = data["changes"].as_array().map(|changes| changes.iter().map(key).collect());
    let objects = entries.iter().filter(|entry| entry["kind"] != "source");
    let committed: Vec<_> = objects.map(key).collect();
    data["revision"] == revision
        && reported == Some(committed)
        && ["at", "author", "why"].iter().all(|part| data[part] == entries[0][part])
}
