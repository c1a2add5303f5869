//! The rules of learning jobs that no real cluster reaches in a test: forged plans, the next day, and
//! old jobs.

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    JobPhase, LEARNING_AUTHOR, LearningDefinition, LearningJob, TriggerKind,
};
use verdict_config::model::{ModelObject, content_hash, sha256_hex};
use verdict_config::{Code, ObjectKind, ObjectType, TimestampMs};
use verdict_consensus::experiments::{Intent, PlanTime};
use verdict_consensus::learning::{
    Agenda, Cause, LearningChange, Verb, automatic_start, champion, plan_clean_up, put_job,
    read_definitions, read_jobs, validations_in_use,
};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeRejected, ChangeSet, Command, DefinitionValidator, Propose,
    apply,
};

use super::support::{DAY_MS, after, put};

fn catalogue() -> Catalogue {
    let example = |row: ObjectType| {
        Change::put(row.kind(), row.properties().example.0, row.properties().example.1)
    };
    let flow = json!({ "flow": "pay", "label": "fraud", "fields": { "note": { "type": "string" } },
        "models": { "risk": { "model": "risk", "label": "yes", "points_per_logit": 1, "points_max": 9, "reason": "R" } } });
    let learning = json!({ "learning": "risk", "flow": "pay", "budget": { "jobs_per_day": 1 } });
    let changes = vec![
        example(ObjectType::Model),
        example(ObjectType::Label),
        put(ObjectKind::Flow, "pay", &flow),
        put(ObjectKind::Learning, "risk", &learning),
    ];
    after(&Catalogue::default(), "first", changes)
}

fn commit(
    catalogue: &Catalogue,
    set: ChangeSet,
    author: &str,
    at: i64,
) -> Result<Catalogue, ChangeRejected> {
    let propose = Propose { change_set: set, author: Author::named(author), at: TimestampMs(at) };
    let applied = apply(
        catalogue,
        &Command::Propose(propose),
        catalogue.revision() + 1,
        &DefinitionValidator,
    );
    applied.map(|it| it.catalogue)
}

fn plan(catalogue: &Catalogue, verb: Verb, at: i64) -> Result<ChangeSet, ChangeRejected> {
    let request_id = format!("verb-{}", catalogue.revision());
    let change =
        LearningChange { request_id, why: "a test".to_owned(), by: "ann".to_owned(), verb };
    Intent::Learning(Box::new(change)).plan(catalogue, PlanTime::Now(TimestampMs(at)))
}

fn take(catalogue: &Catalogue, verb: Verb, at: i64) -> Catalogue {
    commit(catalogue, plan(catalogue, verb, at).unwrap(), "ann", at).unwrap()
}

fn start() -> Verb {
    Verb::Start("risk".to_owned())
}

#[test]
fn the_leader_takes_only_the_plan_of_the_authors_own_verb() {
    let catalogue = catalogue();
    let planned = plan(&catalogue, start(), 2_000).unwrap();
    let is_accepted =
        |set: &ChangeSet, author, at| commit(&catalogue, set.clone(), author, at).is_ok();
    assert!(is_accepted(&planned, "ann", 2_000));
    assert!(!is_accepted(&planned, "bob", 2_000) && !is_accepted(&planned, "ann", DAY_MS));
    for (pointer, value) in [
        ("/phase", json!("passed")),
        ("/last/action", json!("step")),
        ("/definition/gates/labels_min", json!(100)),
        ("/started_by", json!(LEARNING_AUTHOR)),
    ] {
        let mut forged = planned.clone();
        let mut job: Json =
            serde_json::from_slice(forged.changes[0].body.as_ref().unwrap()).unwrap();
        *job.pointer_mut(pointer).unwrap() = value;
        forged.changes[0].body = Some(job.to_string().into_bytes());
        assert!(!is_accepted(&forged, "ann", 2_000), "{pointer}");
    }
    let (name, value) = ObjectType::Lineage.properties().example;
    let mut smuggled = planned;
    smuggled.changes.push(Change::put(ObjectKind::Lineage, name, value));
    assert!(!is_accepted(&smuggled, "ann", 2_000));
}

#[test]
fn a_record_waits_for_the_budget_of_the_next_day_and_starts_one_job() {
    let mut catalogue = take(&catalogue(), start(), 2_000);
    catalogue = take(&catalogue, Verb::Cancel("risk-v2".to_owned()), 2_000);
    let definition: LearningDefinition = read_definitions(&catalogue).next().unwrap();
    let cause = Cause {
        at: TimestampMs(3_000),
        content_hash: read_jobs(&catalogue)[0].parent.clone(),
        triggers: vec![TriggerKind::Age],
        text: "age".to_owned(),
    };
    let due = |catalogue: &Catalogue, definition: &LearningDefinition, cause: &Cause, at| {
        let causes = std::slice::from_ref(cause);
        automatic_start(catalogue, &read_jobs(catalogue), definition, causes, TimestampMs(at))
    };
    assert_eq!(due(&catalogue, &definition, &cause, DAY_MS - 1).unwrap_err().code, Code::JobLimit);
    let of_other_version = Cause { content_hash: "03".to_owned(), ..cause.clone() };
    assert_eq!(due(&catalogue, &definition, &of_other_version, DAY_MS), Ok(None));
    let only_losses =
        LearningDefinition { triggers: Some(vec![TriggerKind::Performance]), ..definition.clone() };
    assert_eq!(due(&catalogue, &only_losses, &cause, DAY_MS), Ok(None));

    let job = due(&catalogue, &definition, &cause, DAY_MS).unwrap().unwrap();
    let ended = put_job(&catalogue, &job.moved(JobPhase::Rejected, "a gate", TimestampMs(DAY_MS)));
    catalogue =
        commit(&catalogue, ChangeSet::new("end", "w", vec![ended]), LEARNING_AUTHOR, DAY_MS)
            .unwrap();
    assert_eq!(due(&catalogue, &definition, &cause, 3 * DAY_MS), Ok(None));
}

#[test]
fn the_oldest_of_too_many_jobs_is_deleted_and_its_number_stays_used() {
    let mut catalogue = catalogue();
    for day in 0..65 {
        assert_eq!(plan_clean_up(&catalogue, &read_jobs(&catalogue)), []);
        assert!(!Agenda::read(&catalogue).has_old_job);
        catalogue = take(&catalogue, start(), day * DAY_MS + 2_000);
        catalogue =
            take(&catalogue, Verb::Cancel(format!("risk-v{}", day + 2)), day * DAY_MS + 2_000);
    }
    assert!(Agenda::read(&catalogue).has_old_job);
    let deletions = plan_clean_up(&catalogue, &read_jobs(&catalogue));
    assert_eq!(deletions.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["risk-v2"]);
    catalogue =
        commit(&catalogue, ChangeSet::new("old", "w", deletions), LEARNING_AUTHOR, 65 * DAY_MS)
            .unwrap();
    assert_eq!(plan(&catalogue, start(), 66 * DAY_MS).unwrap().changes[0].name, "risk-v67");
}

#[test]
fn finished_jobs_are_not_on_the_agenda_and_other_changes_parse_no_job() {
    let mut catalogue = catalogue();
    for day in 0..5 {
        let at = day * DAY_MS + 2_000;
        catalogue = take(&catalogue, start(), at);
        assert_eq!(Agenda::read(&catalogue).open_jobs.len(), 1);

        let job = read_jobs(&catalogue)[0].moved(JobPhase::Promoted, "a test", TimestampMs(at));
        let set = ChangeSet::new(job.id(), "a test", vec![put_job(&catalogue, &job)]);
        catalogue = commit(&catalogue, set, LEARNING_AUTHOR, at).unwrap();
    }

    let agenda = Agenda::read(&catalogue);
    assert_eq!((agenda.jobs.len(), agenda.open_jobs.len()), (5, 0));

    let changed = |change| {
        let set = ChangeSet::new("change", "a test", vec![change]);
        commit(&catalogue, set, LEARNING_AUTHOR, 6 * DAY_MS).unwrap()
    };
    assert!(agenda.is_current(&changed(put(ObjectKind::List, "cards", &json!({ "entries": [] })))));
    assert!(!agenda.is_current(&changed(Change::delete(ObjectKind::LearningJob, "risk-v2"))));

    let withdrawn = agenda.jobs[4].moved(JobPhase::RolledBack, "a test", TimestampMs(6 * DAY_MS));
    assert!(!agenda.is_current(&changed(put_job(&catalogue, &withdrawn))));
}

#[test]
fn only_the_validations_of_models_in_use_are_followed() {
    let catalogue = catalogue();
    let (_, served) = champion(&catalogue, "risk").unwrap();
    let validation = ObjectType::Validation.properties().example.1;
    let mut changes = vec![Change::put(ObjectKind::Validation, &served.content_hash, validation)];

    for number in 2..20 {
        let mut files = served.files.clone();
        files[0].sha256 = sha256_hex(&[number]);
        let hash = content_hash(&files);
        changes.push(Change::put(ObjectKind::Validation, &hash, validation));

        let model = ModelObject::new(served.manifest.clone(), files, hash);
        changes.push(put(ObjectKind::Model, &format!("risk-v{number}"), &json!(model)));
    }
    let set = ChangeSet::new("versions", "a test", changes);
    let aged = commit(&catalogue, set, LEARNING_AUTHOR, 2_000).unwrap();

    let followed: Vec<String> =
        validations_in_use(&aged).into_iter().map(|end| end.model).collect();
    assert_eq!(followed, ["risk"]);
}

/// Runs the jobs that are due on each day, and ends each with `end`. Returns their days and ids.
fn run_days(
    days: i64,
    schedule: Json,
    loss_day: i64,
    end: &dyn Fn(LearningJob) -> LearningJob,
) -> Vec<(i64, String)> {
    let mut catalogue = catalogue();
    let definition = json!({ "learning": "risk", "flow": "pay", "schedule": schedule });
    let definition: LearningDefinition = serde_json::from_value(definition).unwrap();
    let loss = [Cause {
        at: TimestampMs(loss_day * DAY_MS),
        content_hash: champion(&catalogue, "risk").unwrap().1.content_hash,
        triggers: vec![TriggerKind::Performance],
        text: "performance: a loss".to_owned(),
    }];

    let mut started = Vec::new();
    for day in 0..days {
        let noon = day * DAY_MS + DAY_MS / 2;
        let causes = if day < loss_day { &[][..] } else { &loss };
        let jobs = read_jobs(&catalogue);
        let due = automatic_start(&catalogue, &jobs, &definition, causes, TimestampMs(noon));

        if let Some(job) = due.unwrap() {
            started.push((day, job.id()));
            let changes = vec![put_job(&catalogue, &end(job))];
            let set = ChangeSet::new(format!("day-{day}"), "a test", changes);
            catalogue = commit(&catalogue, set, LEARNING_AUTHOR, noon).unwrap();
        }
    }
    started
}

#[test]
fn the_schedule_outlasts_rejections_and_rollbacks_and_is_denser_after_a_loss() {
    for phase in [JobPhase::Rejected, JobPhase::RolledBack] {
        let end = |job| LearningJob { phase, ..job };
        let started = run_days(41, json!("6d"), 14, &end);
        let days: Vec<i64> = started.iter().map(|(day, _)| *day).collect();
        assert_eq!(days, [6, 12, 14, 16, 18, 20, 23, 28, 34, 40]);
        assert_eq!(run_days(41, Json::Null, 99, &end), []);
    }
}

#[test]
fn a_job_that_bad_data_holds_checks_again_each_day_without_a_schedule() {
    let query = json!({ "flow": "pay", "as_of": "2026-01-01", "data": {}, "training": {} });
    let check = json!({ "name": "inputs", "passed": false, "detail": "`note` is absent." });
    let result = json!({
        "manifest": { "query": query, "content_hash": "", "rows": 0 },
        "method": "full", "program": "1", "report": { "checks": [check], "gates": [] },
    });
    let hold = |job| LearningJob {
        phase: JobPhase::Held,
        result: serde_json::from_value(result.clone()).unwrap(),
        ..job
    };

    assert_eq!(run_days(6, Json::Null, 3, &hold), [3, 4, 5].map(|day| (day, "risk-v2".to_owned())));
}

#[test]
fn a_pause_makes_nobody_the_approver_of_later_challengers() {
    let mut catalogue = catalogue();
    for (author, paused) in [("bob", Json::Null), ("cy", json!(true)), ("di", Json::Null)] {
        let learning = json!({ "learning": "risk", "flow": "pay", "paused": paused });
        let set =
            ChangeSet::new(author, "a test", vec![put(ObjectKind::Learning, "risk", &learning)]);
        catalogue = commit(&catalogue, set, author, 2_000).unwrap();
    }

    let jobs = read_jobs(&take(&catalogue, start(), 2_000));
    assert_eq!(jobs[0].defined_by.as_deref(), Some("bob"));
}
