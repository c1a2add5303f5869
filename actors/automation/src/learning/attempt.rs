//! The pure steps around a training, which a node and a replay of the loop share.

use verdict_config::definition::{FlowDefinition, INPUTS_CHECK, LearningJob, SetQuery};
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::Catalogue;
use verdict_consensus::learning::{manifest_name, read_lineage};
use verdict_learning::set::TrainingSet;
use verdict_learning::{Task, choose_limits};

/// Returns the task of a job. A rebuild gets the name and the number of the version that it repeats.
#[must_use]
pub fn task(catalogue: &Catalogue, job: &LearningJob, query: &SetQuery) -> Task {
    let kind = ObjectKind::Flow;
    let name = ObjectName::new(kind, &job.definition.flow).ok();
    let object = name.and_then(|name| catalogue.get(&ObjectId { kind, name }));
    let flow = object.and_then(|object| object.parse::<FlowDefinition>().ok());

    let original = job.rebuild.as_ref().and_then(|hash| read_lineage(catalogue, hash));
    let finds_bad_data = original.as_ref().is_none_or(|original| {
        original.report.checks.iter().any(|check| check.name == INPUTS_CHECK)
    });
    let (name, number) = match original {
        Some(original) => (original.name, original.number),
        None => (manifest_name(catalogue, job), job.number),
    };
    Task { finds_bad_data, ..Task::of_job(job, name, number, flow.as_ref(), query) }
}

/// Returns why a job is rejected without a training, if it would repeat a version that was rolled back.
#[must_use]
pub fn refusal(job: &LearningJob, set: &TrainingSet) -> Option<String> {
    let after = job.labels_after?;
    let needs_few = set.has_final_codes() || set.is_for_classifier();
    let needed = choose_limits(&job.definition.gates, needs_few).labels_min;

    // A young silent row has the time of the set, though nothing has arrived.
    let as_of = set.manifest.query.as_of;
    let rows = set.rows.iter().filter(|row| row.labelled_at > after && row.labelled_at != as_of);
    let new = rows.count() as u64;

    (new < needed).then(|| {
        format!(
            "a version from these labels was rolled back, and only {new} of the needed {needed} are \
             newer: wait for labels, or start a job by hand"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::{LearningJob, TrainingSet, refusal};

    #[test]
    fn after_a_rollback_titles_wait_for_as_many_codes_as_at_first() {
        let at = "2026-01-01T00:00:00Z";
        let job = json!({ "definition": { "learning": "industry", "flow": "apply" },
            "cause": "", "started_by": "ann", "as_of": at, "labels_after": at, "parent": "02",
            "number": 2, "seed": 1, "phase": "queued", "attempt": 0,
            "last": { "action": "start", "reason": "", "by": "ann", "at": at } });
        let job: LearningJob = from_value(job).unwrap();

        for (is_final, expected) in [(true, "needed 80"), (false, "needed 500")] {
            let label = json!({ "classes": [], "codes_are_final": is_final,
                "definition": { "label": "fraud", "mature_after": "30d", "outcomes": [] } });
            let query = json!({ "flow": "apply", "as_of": at, "columns": [], "data": {},
                "training": {}, "label": label });
            let manifest =
                from_value(json!({ "query": query, "content_hash": "", "rows": 0 })).unwrap();

            let set = TrainingSet { manifest, rows: Vec::new(), unlabelled: Vec::new() };
            assert!(refusal(&job, &set).unwrap().contains(expected));
        }
    }
}
