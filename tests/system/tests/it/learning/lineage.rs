//! Lineage, validation and rebuilds.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_test_support::eventually;

use super::support::{
    DRIFTED, admin, assert_refused, feed, install, job_when, learning, start, trained, up,
};
use crate::experiments::support::{change, put, revision_of, send};
use crate::process::run_alone;
use crate::rollouts::support::run;

#[test]
#[ignore = "long: runs alone"]
fn each_version_of_a_model_without_an_alias_names_its_origin_and_is_rebuilt() {
    run_alone();
    let cluster = up(1, &[]);
    install(&cluster, "trees");
    let mut flow = cluster.get(0, "/v1/objects/flow/checkout", 0).unwrap().body["body"].take();
    flow["models"]["risk"]["model"] = "champion".into();
    let revision = change(&cluster, &[put("flow", "checkout", &flow)]);
    change(&cluster, &[learning(&json!({ "learning": "champion", "method": "online" }))]);
    feed(&cluster, 0, 0..2_000, &DRIFTED, revision);
    let first = run(&cluster, &["model", "lineage", "champion"])["versions"][0].take();
    assert_refused(
        &send(&cluster, 0, "/v1/learning/jobs", json!({ "model": "champion", "rebuild": true })),
        "VD0510",
        "no job",
    );

    // The parent also has a name of its own, so it outlives the promotion.
    let parent = cluster.get(0, "/v1/objects/model/champion", 0).unwrap().body["body"].take();
    change(&cluster, &[put("model", "first", &parent)]);
    let id = start(&cluster, json!({ "model": "champion" }));
    trained(&cluster, &id, "rolling_out");
    let mut next = 2_000;
    let job = job_when(&cluster, 0, &id, |job| {
        feed(&cluster, 0, next..next + 100, &DRIFTED, revision);
        next += 100;
        job["phase"] != "rolling_out"
    });
    assert_eq!(job["phase"], "promoted", "{job}");

    let versions = run(&cluster, &["model", "lineage", "champion"])["versions"].take();
    let (version, result) = (&versions[0], &job["job"]["result"]);
    assert_eq!(
        json!([version["version"], version["method"], version["job"]]),
        json!(["2", "online", id])
    );
    assert_eq!(
        (&version["manifest"], &version["report"]),
        (&result["manifest"], &result["report"])
    );
    assert_eq!(
        (&version["parent"], &versions[1]["content_hash"]),
        (&first["content_hash"], &first["content_hash"])
    );
    assert_eq!((&version["approver"], &version["seed"]), (&first["author"], &job["job"]["seed"]));
    assert!(version["approver"].is_string() && version["validation"]["until"].is_string());
    assert_eq!(
        run(&cluster, &["model", "lineage", "champion@1"])["versions"][0]["content_hash"],
        first["content_hash"]
    );
    let of_unit = |unit| run(&cluster, &["model", "lineage", "--unit", unit])["versions"].take();
    assert_eq!((&of_unit("card-7")[0]["unit_rows"], of_unit("card-2000")), (&json!(1), json!([])));

    // Later decisions and labels change nothing.
    let rebuilt = admin(&cluster, "learning rebuild champion@2 --wait");
    assert_eq!(rebuilt["job"]["result"]["content_hash"], version["content_hash"], "{rebuilt}");
}

#[test]
fn the_policy_refuses_a_version_without_a_current_validation_but_no_rollback() {
    let cluster = up(1, &[]);
    install(&cluster, "trees");
    run(&cluster, &verdict_harness::story::payments::push_arguments("good"));
    let policy = json!({ "refuse_overdue": true, "refuse_missing": true });
    let before = change(&cluster, &[put("validation", "policy", &policy)]);
    let try_put = |change: Json| send(&cluster, 0, "/v1/changes", json!({ "changes": [change] }));
    let activate = |model: &str| try_put(put("alias", "risk", &json!({ "model": model })));
    assert_refused(&activate("good"), "VD0511", "has no validation");
    let rollout = json!({ "rollout": "r", "flow": "checkout", "aliases": { "risk": "good" } });
    assert_refused(&try_put(put("rollout", "r", &rollout)), "VD0511", "good");
    revision_of(&try_put(put("alias", "risk", &json!({ "model": "champion", "owner": "fraud" }))));

    let version = || run(&cluster, &["model", "lineage", "good"])["versions"][0].take();
    let forged =
        json!({ "by": "ann", "at": "2026-01-01T00:00:00Z", "until": "2999-01-01T00:00:00Z" });
    let hash = version()["content_hash"].take();
    assert_refused(
        &try_put(put("validation", hash.as_str().unwrap(), &forged)),
        "VD0602",
        "model validate",
    );
    let validate = |until: &str| {
        send(&cluster, 0, "/v1/validations", json!({ "model": "good", "until": until }))
    };
    assert_refused(&validate("2020-01-01T00:00:00Z"), "VD0507", "future");
    let soon = || TimestampMs(verdict_supervision::clock::now().0 + 500).to_string();
    eventually(|| validate(&soon()).status, |status| *status == 200);
    eventually(version, |version| version["overdue"] == true);
    assert_refused(&activate("good"), "VD0511", "ended at");

    run(
        &cluster,
        &["model", "validate", "good", "--until", "2999-01-01", "--finding", "weak abroad"],
    );
    assert_eq!(version()["validation"]["findings"], json!(["weak abroad"]));
    revision_of(&activate("good"));
    assert_refused(&activate("champion"), "VD0511", "champion");
    revision_of(&send(&cluster, 0, "/v1/rollback", json!({ "to_revision": before })));
    assert_eq!(version()["validation"]["findings"], json!(["weak abroad"]));
}
