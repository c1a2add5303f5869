//! Tests of membership changes by operators: the dry run of each step, and its audit entry in every
//! node's log.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use verdict_test_support::until_blocking;

use crate::admin::Operator;

impl Operator {
    /// Returns the members from the command line: id, and whether the member is a voter.
    fn members(&self) -> Vec<(u64, bool)> {
        let listed = self.run(&["members", "list"]);
        let peers = listed["peers"].as_array().expect("members").iter();
        peers
            .map(|peer| {
                let member = &peer["member"];
                (member["node_id"].as_u64().expect("an id"), member["voter"] == true)
            })
            .collect()
    }

    fn revision(&self) -> u64 {
        self.run(&["status"])["revision"].as_u64().expect("a revision")
    }

    /// Waits until the rotation that a removal started is complete, because its steps add
    /// revisions. Another removal of a voter meanwhile starts another rotation.
    fn settle_rotation(&self) {
        let limit = Instant::now() + Duration::from_secs(120);
        while self.run(&["authority", "show"])["pending"] != Json::Null {
            assert!(Instant::now() < limit, "the rotation that a removal began is not done");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Returns a command's dry run, which must change nothing.
    fn dry(&self, arguments: &[&str]) -> Json {
        self.settle_rotation();
        let (members, revision) = (self.members(), self.revision());
        let result = self.run(&[arguments, &["--dry-run"]].concat());
        assert_eq!(result["dry_run"], true, "{result}");
        assert_eq!((self.members(), self.revision()), (members, revision), "{arguments:?}");
        result
    }

    /// Checks that a command is rejected with a code, dry run or not.
    fn refused(&self, arguments: &[&str], code: &str) {
        for flags in [&["--dry-run"][..], &[]] {
            let result = self.run_with(&self.key, &[arguments, flags].concat());
            assert_ne!(result.code, Some(0), "{arguments:?}: {}", result.stdout);
            let output_text = result.stdout + &result.stderr;
            assert!(output_text.contains(code), "{arguments:?}: {output_text}");
        }
    }

    fn token_of(&self, arguments: &[&str]) -> String {
        self.run(arguments)["token"].as_str().expect("a token").to_owned()
    }
}

/// Returns one side of a plan: its members as `ID STANDING`, the number of voters, and the
/// majority.
fn side(plan: &Json) -> (Vec<String>, u64, u64) {
    let members = plan["members"].as_array().expect("members").iter();
    let text = |member: &Json| {
        format!("{} {}", member["node_id"], member["standing"].as_str().expect("a standing"))
    };
    let number = |name: &str| plan[name].as_u64().expect("a number");
    (members.map(text).collect(), number("voters"), number("majority"))
}

#[test]
#[ignore = "long: makes each change twice"]
fn every_change_of_the_members_is_shown_before_and_in_every_log_after() {
    let mut operator = Operator::new(3);
    let first = operator.revision();

    // A learner joins with a token that has a reason.
    let token = ["members", "token", "--learner", "--why", "rack 4"];
    let shown = operator.dry(&token);
    assert_eq!(side(&shown["after"]).0.last().map(String::as_str), Some("null learner"), "{shown}");
    let token = operator.token_of(&token);
    operator.join(4, &token);
    until_blocking("the fourth node follows", || operator.members().contains(&(4, false)));

    // It can become a voter once it has caught up.
    until_blocking("it has caught up", || {
        operator.run_with(&operator.key, &["members", "promote", "4", "--dry-run"]).code == Some(0)
    });
    let shown = operator.dry(&["members", "promote", "4"]);
    let (before, after) = (side(&shown["before"]), side(&shown["after"]));
    assert_eq!((before.0[3].as_str(), before.1, before.2), ("4 learner", 3, 2), "{shown}");
    assert_eq!((after.0[3].as_str(), after.1, after.2), ("4 voter", 4, 3), "{shown}");
    operator.run(&["members", "promote", "4", "--why", "more hands"]);
    assert!(operator.members().contains(&(4, true)));
    // A second promotion changes nothing and adds no audit entry.
    let revision = operator.revision();
    let shown = operator.dry(&["members", "promote", "4"]);
    assert_eq!(shown["before"], shown["after"]);
    operator.run(&["members", "promote", "4"]);
    assert_eq!(operator.revision(), revision);
    operator.refused(&["members", "promote", "99"], "VD0608");

    // A new node replaces the third one automatically.
    let replace = ["members", "replace", "3", "--why", "new machine"];
    let after = side(&operator.dry(&replace)["after"]);
    assert_eq!(
        (after.0.join(", ").as_str(), after.1),
        ("1 voter, 2 voter, 4 voter, null voter", 4)
    );
    let token = operator.token_of(&replace);
    operator.join(5, &token);
    until_blocking("the fifth is in the place of the third", || {
        operator.members() == [(1, true), (2, true), (4, true), (5, true)]
    });

    // A leader transfers leadership before it retires. Another node may lead by the time of the
    // request.
    until_blocking("whoever leads would hand the lead to one of the others", || {
        let listed = operator.run(&["members", "list"]);
        let Some(leader) = listed["leader"].as_u64() else { return false };
        let retire = ["members", "retire", &leader.to_string(), "--dry-run"];
        let result = operator.run_with(&operator.key, &retire);
        let shown: Json = serde_json::from_str(&result.stdout).unwrap_or_default();
        shown["lead_goes_to_one_of"].as_array().is_some_and(|heirs| heirs.len() == 3)
    });
    let shown = operator.dry(&["members", "retire", "4"]);
    assert_eq!(side(&shown["after"]).0, ["1 voter", "2 voter", "5 voter"], "{shown}");
    operator.run(&["members", "retire", "4", "--why", "the lease ends"]);
    // A client repeats the request if its response is lost.
    operator.run(&["members", "retire", "4"]);
    assert_eq!(operator.members(), [(1, true), (2, true), (5, true)]);

    // Over HTTP, twice with the same request id.
    let shown = operator.dry(&["members", "remove", "5"]);
    assert_eq!(side(&shown["after"]), (vec!["1 voter".to_owned(), "2 voter".to_owned()], 2, 2));
    let body = json!({ "request_id": "remove-5", "why": "by automation" });
    let path = "/v1/admin/members/5:remove";
    let shown =
        operator.cluster.post(0, &format!("{path}?dry_run=true"), &body, 0).expect("an answer");
    assert_eq!((shown.status, &shown.body["would"]), (200, &json!("remove")), "{}", shown.body);
    // A misspelt query parameter must not turn a dry run into a removal.
    let refused = operator.cluster.post(0, &format!("{path}?dryrun=true"), &body, 0);
    assert_eq!(refused.expect("an answer").body["code"], "VD0808");
    assert!(operator.members().contains(&(5, true)));
    for _ in 0..2 {
        let answer = operator.cluster.post(0, path, &body, 0).expect("an answer");
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
    assert_eq!(operator.members(), [(1, true), (2, true)]);

    // A joining node asks the voters in the order of their ids. The first one that admits it is the
    // author.
    let expected = [
        ("operator", "rack 4"),
        ("node:1", "node 4 joins"),
        ("operator", "more hands"),
        ("operator", "new machine"),
        ("node:1", "node 5 joins"),
        (
            "duty:members",
            "node 5 takes the place of node 3: it joined by a token of operator and has caught up",
        ),
        ("operator", "the lease ends"),
        ("cluster", "by automation"),
    ];
    for node in 0..2 {
        let audit = operator.audit(node, first + 1);
        let result: Vec<(&str, &str)> = audit.iter().map(|(_, by, why)| (&**by, &**why)).collect();
        assert_eq!(result, expected, "node {}", node + 1);
    }
    // Each removal of a voter starts a rotation of the certificate authority.
    operator.settle_rotation();
    what_the_entries_say(&operator, first);
    the_catalogue_changes_none_of_it(&operator, first);
}

/// Checks the audit entry of each member with its author, and the address for requests from people.
fn what_the_entries_say(operator: &Operator, first: u64) {
    let history = operator.cluster.history(1, first);
    let entries = history["entries"].as_array().expect("entries").iter();
    let ours = entries.filter(|entry| {
        let name = entry["name"].as_str().unwrap_or_default();
        entry["revision"].as_u64() > Some(first) && name.starts_with("standing-")
    });
    let one = |entry: &Json| {
        let body = &entry["after"]["body"];
        let other = [&body["in_place_of"], &body["replaced_by"]];
        let other = other.into_iter().find_map(Json::as_u64);
        let standing = body["standing"].as_str().unwrap_or_default().to_owned();
        let author = entry["author"].as_str().unwrap_or_default().to_owned();
        if matches!(author.as_str(), "operator" | "cluster") {
            assert_eq!(entry["address"], "127.0.0.1", "{entry}");
        }
        (body["node_id"].as_u64().unwrap_or(0), standing, other, author)
    };
    let mut entries: Vec<(u64, String, Option<u64>, String)> = ours.map(one).collect();
    // Both entries of a replacement have the same revision, in the order of their names.
    entries.sort_unstable();
    let expected = [
        (3, "removed", Some(5), "duty:members"),
        (4, "learner", None, "node:1"),
        (4, "removed", None, "operator"),
        (4, "voter", None, "operator"),
        (5, "learner", None, "node:1"),
        (5, "removed", None, "cluster"),
        (5, "voter", Some(3), "duty:members"),
    ];
    let expected = expected
        .map(|(id, standing, other, author)| (id, standing.to_owned(), other, author.to_owned()));
    assert_eq!(entries, expected);
}

/// Checks that no change set, rollback or export can modify the membership audit.
fn the_catalogue_changes_none_of_it(operator: &Operator, first: u64) {
    let revision = operator.revision();
    let change = json!({ "kind": "member", "name": "standing-4", "op": "delete" });
    let body = json!({ "request_id": "forge", "why": "a test", "changes": [change] });
    let refused = operator.cluster.post(0, "/v1/changes", &body, 0).expect("an answer");
    assert_eq!(
        (refused.status, &refused.body["code"]),
        (422, &json!("VD0602")),
        "{}",
        refused.body
    );
    assert_eq!(refused.body["faults"][0]["path"], "changes[0].name", "{}", refused.body);

    operator.run(&["flag", "toggle", "checkout-copy", "--why", "to have something"]);
    let back = ["rollback", "--to", &first.to_string(), "--dry-run"];
    let shown = operator.run(&back);
    let names: Vec<&Json> = shown["differences"]
        .as_array()
        .expect("differences")
        .iter()
        .map(|difference| &difference["name"])
        .collect();
    assert_eq!(names, ["checkout-copy"], "{shown}");
    let object = ["--object", "member/standing-4", "--dry-run"];
    let result = operator.run_with(&operator.key, &[&back[..3], &object].concat());
    assert_ne!(result.code, Some(0), "{}", result.stdout);
    let output_text = result.stdout + &result.stderr;
    assert!(output_text.contains("promote, remove or replace"), "{output_text}");
    assert_eq!(operator.revision(), revision + 1);
}

#[test]
fn a_removal_that_leaves_no_majority_is_rejected_without_an_entry() {
    let operator = Operator::new(3);
    operator.cluster.signal(2, "-KILL");
    let leader = operator.cluster.leader(0);
    let other = if leader == 0 { "2" } else { "1" };
    until_blocking("the dead is not heard from any more", || {
        let result = operator
            .run_with(&operator.key, &["members", "remove", other, "--why", "no", "--dry-run"]);
        result.code == Some(1) && result.stderr.contains("VD0608")
    });
    let revision = operator.revision();
    operator.refused(&["members", "remove", other, "--why", "no"], "VD0608");
    assert_eq!(operator.revision(), revision, "what is refused has no entry");
    let shown = operator.dry(&["members", "remove", "3"]);
    assert_eq!(side(&shown["after"]).0, ["1 voter", "2 voter"], "{shown}");
    operator.run(&["members", "remove", "3", "--why", "it burnt"]);
    let audit = operator.audit(leader.min(1), revision + 1);
    assert_eq!(audit, [(revision + 1, "operator".to_owned(), "it burnt".to_owned())]);
}

#[test]
fn a_drain_and_a_log_level_have_a_dry_run() {
    let operator = Operator::new(3);
    let leader = operator.cluster.leader(0);
    let ids: Vec<u64> = operator.cluster.nodes.iter().map(|node| node.id).collect();
    for (node, id) in ids.iter().enumerate() {
        let address = operator.admin_address(node);
        let shown = operator.dry(&["--node", &address, "drain"]);
        assert_eq!((&shown["node_id"], &shown["leads"]), (&json!(id), &json!(node == leader)));
        assert_eq!((&shown["stays_member"], &shown["other_voters"]), (&json!(true), &json!(2)));
        let next = shown["lead_goes_to"].as_u64();
        assert_eq!(next.is_some_and(|next| next != *id), node == leader, "{shown}");
    }
    operator.cluster.wait_ready(leader);

    let address = operator.admin_address(0);
    let level = |directives: &str, flags: &[&str]| {
        operator
            .run(&[&["--node", &address, "loglevel", directives, "--for-s", "600"], flags].concat())
    };
    let shown = level("info,verdict_node=debug", &["--dry-run"]);
    assert_eq!(shown["before"], shown["then"], "{shown}");
    assert_eq!(
        (&shown["after"], &shown["for_s"]),
        (&json!("info,verdict_node=debug"), &json!(600))
    );
    level("warn", &[]);
    let shown = level("info", &["--dry-run"]);
    assert_eq!((&shown["before"], &shown["after"]), (&json!("warn"), &json!("info")), "{shown}");
    let refused = ["--node", &address, "loglevel", "verdict=noise"];
    operator.refused(&refused, "VD0808");
}
