//! Tests of operators' work through the command line alone, on a cluster of real processes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use verdict_admin::{CallError, Client, ClientOptions, KeyFile};
use verdict_api::RouteCall;
use verdict_config::settings::Role;
use verdict_test_support::until_blocking;

use crate::cluster::harness::Cluster;
use crate::process::VERDICT;

/// A cluster with the demo catalogue, and the working folder of an operator.
pub struct Operator {
    pub cluster: Cluster,
    pub key: PathBuf,
}

/// Exit code and output of a command.
pub struct CommandOutput {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    pub fn json(&self) -> Json {
        assert_eq!(self.code, Some(0), "{}{}", self.stdout, self.stderr);
        serde_json::from_str(&self.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}", self.stdout))
    }
}

impl Operator {
    pub fn new(nodes: u16) -> Self {
        let cluster = Cluster::up(nodes, &[]);
        let key = cluster.folder.path().join("cluster/operator.key");
        Self { cluster, key }
    }

    /// Returns a node's admin address, two ports above HTTP.
    pub fn admin_address(&self, node: usize) -> String {
        let http = self.cluster.nodes[node].http.trim_start_matches("http://").to_owned();
        let (host, port) = http.rsplit_once(':').expect("a port");
        format!("{host}:{}", port.parse::<u16>().expect("a number") + 2)
    }

    pub fn run_with(&self, key: &Path, arguments: &[&str]) -> CommandOutput {
        let output = Command::new(VERDICT)
            .args(["--json", "admin", "--key"])
            .arg(key)
            .args(arguments)
            .current_dir(self.cluster.folder.path())
            .stdin(Stdio::null())
            .output()
            .expect("the command runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CommandOutput {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    pub fn run(&self, arguments: &[&str]) -> Json {
        self.run_with(&self.key, arguments).json()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder.path().join(name)
    }

    /// Creates and enrols the key of another operator, as the help texts describe.
    pub fn enrol_operator(&self, name: &str, rights: &[&str]) -> PathBuf {
        let file = format!("{name}.key");
        let made = self.run(&["keys", "new", name, "--out", &file]);
        let public = made["public_key"].as_str().expect("a key").to_owned();
        let enrolment = format!("{name}.enrolment");
        let fixed = ["keys", "enrol", name, "--public-key", &public, "--out", &enrolment];
        self.run(&[&fixed[..], rights].concat());
        self.run(&["keys", "enrolled", &file, &enrolment]);
        self.path(&file)
    }

    /// Starts a new node that joins the cluster with a token, and waits until it can be used. `place`
    /// is its position after the others.
    pub fn join(&mut self, place: u16, token: &str) {
        self.cluster.add(place, &format!("join = {token:?}"));
    }

    pub fn token(&self) -> String {
        let token = self.run(&["members", "token", "--valid-s", "600"]);
        token["token"].as_str().expect("a token").to_owned()
    }

    pub fn voters(&self) -> usize {
        let members = self.run(&["members", "list"]);
        let peers = members["peers"].as_array().cloned().unwrap_or_default();
        peers.iter().filter(|peer| peer["member"]["voter"] == true).count()
    }

    /// Returns the author and reason of every revision from `from` on, as listed in a node's audit
    /// log.
    pub fn audit(&self, node: usize, from: u64) -> Vec<(u64, String, String)> {
        self.audit_at(&self.admin_address(node), from)
    }

    /// Returns the same for the node at an admin address.
    pub fn audit_at(&self, address: &str, from: u64) -> Vec<(u64, String, String)> {
        let log = self.run(&["--node", address, "log", "--limit", "200"]);
        let mut seen: Vec<(u64, String, String)> = Vec::new();
        for entry in log["entries"].as_array().expect("entries") {
            let text = |name: &str| entry[name].as_str().unwrap_or_default().to_owned();
            let revision = entry["revision"].as_u64().expect("a revision");
            // The leader adds the steps of a rotation by itself after a removal.
            if text("author") == "duty:authority" {
                continue;
            }
            if revision >= from && seen.last().is_none_or(|last| last.0 != revision) {
                seen.push((revision, text("author"), text("why")));
            }
        }
        seen.reverse();
        seen
    }
}

#[test]
fn a_draft_of_rules_outlasts_a_rollback_and_undoes_nothing_in_silence() {
    let operator = Operator::new(1);
    let bob = operator.enrol_operator("bob", &["--role", "editor"]);
    let write = |ids: &[&str]| {
        let rule = |id: &&str| json!({ "id": id, "when": "name == 'n1'", "then": { "outcome": "review" } });
        let mut body = json!({ "rule_set": "extra", "flow": "merchant_onboarding" });
        body["rules"] = ids.iter().map(rule).collect();
        std::fs::write(operator.path("extra.yaml"), format!("{body:#}")).unwrap();
    };
    let expect = |arguments: &[&str], message: &str| {
        let result = operator.run_with(&operator.key, arguments);
        assert!(result.code == Some(0) && result.stderr.contains(message), "{}", result.stderr);
    };
    let publish_file = ["rules", "publish", "extra.yaml"];

    write(&["first"]);
    let accepting = [&publish_file[..], &["--accept", "unused", "--why", "a spare set"]].concat();
    let good = operator.run(&accepting)["revision"].to_string();
    write(&["first", "bad"]);
    operator.run_with(&bob, &publish_file).json();
    write(&["first", "bad", "mine"]);
    operator.run_with(&bob, &["rules", "draft", "extra.yaml"]).json();

    assert_eq!(operator.run(&["rules", "list"])["drafts"], json!(["extra"]));
    assert_eq!(operator.run(&["drafts", "list"])["drafts"][0]["draft"]["authors"], json!(["bob"]));

    expect(&["rollback", "--to", &good], "undoes a change by bob");

    // The same file brings the bad rule back neither by itself, nor as the next draft.
    let published = operator.run_with(&operator.key, &publish_file);
    assert_eq!(published.code, Some(3), "{}", published.stderr);
    let checked = operator.run_with(&bob, &["rules", "check", "extra.yaml"]);
    assert!(checked.code == Some(0) && checked.stderr.contains("keeps"), "{}", checked.stderr);

    // A colleague's draft goes live only by its own name.
    let draft = operator.run(&["drafts", "list"])["drafts"][0]["name"].as_str().unwrap().to_owned();
    let unnamed = operator.run_with(&operator.key, &["rules", "publish", "extra"]);
    assert_ne!(unnamed.code, Some(0), "{}", unnamed.stderr);
    expect(&["rules", "publish", &draft, "--why", "case 7"], "keeps a later change");
    assert_eq!(operator.run(&["drafts", "list"])["drafts"][0]["draft"]["why"], "case 7");

    let shown = operator.run(&["rules", "show", "extra"]);
    let rules = shown["body"]["rules"].as_array().unwrap();
    let ids: Vec<&str> = rules.iter().filter_map(|rule| rule["id"].as_str()).collect();
    assert_eq!(ids, ["first", "mine"]);

    // Each person has a draft, and a conflict between the two publishes nothing.
    write(&["first", "mine"]);
    let file = operator.path("extra.yaml");
    let text = std::fs::read_to_string(&file).unwrap();
    for (key, name) in [(&bob, "n2"), (&operator.key, "n3")] {
        std::fs::write(&file, text.replace("n1", name)).unwrap();
        operator.run_with(key, &["rules", "draft", "extra.yaml"]).json();
    }
    operator.run(&["rules", "publish", "extra"]);
    assert_eq!(operator.run_with(&bob, &["rules", "publish", "extra"]).code, Some(3));
    let kept = operator.run(&["rules", "show", "extra", "--draft"]);
    assert_eq!(kept["body"]["rules"][0]["when"], "name == 'n2'");
    std::fs::write(&file, text.replace("n1", "n4")).unwrap();
    assert_eq!(operator.run_with(&bob, &["rules", "draft", "extra.yaml"]).code, Some(3));
    operator.run_with(&bob, &["rules", "draft", "extra.yaml", "--overwrite"]).json();

    // An old file takes nothing back, whichever command reads it.
    std::fs::write(&file, text).unwrap();
    for command in ["check", "draft", "publish"] {
        let refused = operator.run_with(&operator.key, &["rules", command, "extra.yaml"]);
        let message = format!("{}{}", refused.stdout, refused.stderr);
        assert_eq!(refused.code, Some(3), "{message}");
        assert!(message.contains("would take back a change by operator"), "{message}");
    }

    // A copy of the present revision may take back anything.
    let revision = operator.run(&["rules", "show", "extra"])["revision"].to_string();
    write(&["first"]);
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("# rule_set extra, revision {revision}\n{text}")).unwrap();
    operator.run(&publish_file);
    assert_eq!(operator.run(&["rules", "show", "extra"])["body"]["rules"][1], json!(null));

    // An older copy is merged.
    write(&["first", "new", "newer"]);
    let text = std::fs::read_to_string(&file).unwrap().replace("n1", "n3");
    let revision = operator.run(&["rules", "show", "extra"])["revision"].to_string();
    write(&["first", "theirs"]);
    operator.run(&publish_file);
    std::fs::write(&file, format!("# rule_set extra, revision {revision}\n{text}")).unwrap();
    operator.run_with(&bob, &publish_file).json();

    let shown = operator.run(&["rules", "show", "extra"]);
    assert_eq!(shown["body"]["rules"].as_array().unwrap().len(), 4, "{shown}");
    assert_eq!(shown["body"]["rules"][0]["when"], "name == 'n3'");

    // A rollout does not bring a rolled-back rule back either, but it may try a corrected one.
    let served = operator.run(&["rules", "show", "merchant_risk"]);
    let write_condition = |condition: &str| {
        let mut body = served["body"].clone();
        let rule = json!({ "id": "new", "when": condition, "then": { "outcome": "review" } });
        body["rules"].as_array_mut().unwrap().push(rule);
        std::fs::write(operator.path("risk.yaml"), format!("{body:#}")).unwrap();
    };
    let roll_out = |options: &[&str]| {
        let create = ["rollout", "create", "again", "--flow", "merchant_onboarding"];
        operator
            .run_with(&operator.key, &[&create[..], &["--rules", "risk.yaml"], options].concat())
    };
    write_condition("name == 'harmful'");
    operator.run(&["rules", "publish", "risk.yaml"]);
    let good = served["revision"].to_string();
    operator.run(&["rollback", "--to", &good, "--object", "rule_set/merchant_risk"]);

    let refused = roll_out(&[]);
    assert_eq!(refused.code, Some(3), "{}", refused.stderr);
    assert!(refused.stderr.contains("the rule new returns"), "{}", refused.stderr);

    let created = json!([{ "kind": "rollout", "name": "again", "op": "put" }]);
    let accepted =
        roll_out(&["--accept", "withdrawn_challenger", "--why", "once more", "--dry-run"]);
    assert_eq!(accepted.json()["applied"], created);
    assert_eq!(accepted.json()["findings"][0]["finding"], "withdrawn_challenger");

    write_condition("name == 'corrected'");
    assert_eq!(roll_out(&[]).json()["applied"], created);
    let rollout = operator.run(&["rollout", "show", "again"]);
    assert_eq!(rollout["challenger"], json!(["rule_set/merchant_risk"]));
}

#[test]
fn publications_activations_and_rollbacks_are_in_every_nodes_log() {
    let operator = Operator::new(3);
    let first = operator.run(&["status"])["revision"].as_u64().expect("a revision");

    // Draft a rule set. Nothing changes for clients until it is published.
    let rules = operator.path("cluster/catalogue/rules/merchant_risk.yaml");
    let text = std::fs::read_to_string(&rules).expect("the demo's rules");
    assert!(text.contains("points: 300"));
    std::fs::write(operator.path("risk.yaml"), text.replace("points: 300", "points: 310")).unwrap();
    operator.run(&["rules", "draft", "risk.yaml", "--why", "case 12"]);
    let tests = operator.run(&["rules", "test", "merchant_risk", "--draft"]);
    assert_eq!((&tests["failed"], tests["run"].as_u64() > Some(10)), (&json!(0), true), "{tests}");
    let published = operator.run(&["rules", "publish", "merchant_risk"]);
    assert_eq!(published["revision"], first + 2, "{published}");

    // Activate a model under another alias.
    let activated =
        operator.run(&["model", "activate", "risk", "payment-risk", "--why", "the new one"]);
    assert_eq!(activated["revision"], first + 3);

    // Roll both changes back in one entry.
    let dry = ["rollback", "--to", &first.to_string(), "--dry-run"];
    let shown = operator.run(&dry);
    assert_eq!(shown["differences"].as_array().map(Vec::len), Some(2), "{shown}");
    let back = operator.run(&["rollback", "--to", &first.to_string(), "--why", "false positives"]);
    assert_eq!(back["revision"], first + 4);
    let same = operator.run(&["diff", &first.to_string()]);
    let differing = same["differences"].as_array().unwrap();
    assert!(differing.iter().all(|object| object["kind"] == "draft"), "{same}");

    // Add an operator, and revoke the key later.
    let bob = operator.enrol_operator("bob", &["--role", "editor"]);
    let toggle = ["flag", "toggle", "checkout-copy", "--why", "bob's"];
    assert_eq!(operator.run_with(&bob, &toggle).json()["revision"], first + 6);
    let rollback = operator.run_with(&bob, &["rollback", "--last"]);
    assert_eq!(rollback.code, Some(1));
    assert!(rollback.stderr.contains("VD0802"), "{}", rollback.stderr);
    operator.run(&["keys", "revoke", "bob", "--why", "left"]);
    for node in 0..3 {
        let address = operator.admin_address(node);
        until_blocking("the key is refused everywhere", || {
            let result = operator.run_with(&bob, &["--node", &address, "status"]);
            result.code == Some(1) && result.stderr.contains("VD0817")
        });
    }

    let draft = operator.run(&["drafts", "list"])["drafts"][0]["name"].take();
    let saved = format!("save the draft {}", draft.as_str().unwrap());
    let expected = [
        ("operator", saved.as_str()),
        ("operator", "case 12"),
        ("operator", "the new one"),
        ("operator", "false positives"),
        ("operator", "enrol operator bob"),
        ("bob", "bob's"),
        ("operator", "left"),
    ];
    for node in 0..3 {
        let audit = operator.audit(node, first + 1);
        let result: Vec<(&str, &str)> =
            audit.iter().map(|(_, author, why)| (author.as_str(), why.as_str())).collect();
        assert_eq!(result, expected, "node {}", node + 1);
    }
}

#[test]
fn an_operator_adds_and_removes_a_node_while_another_is_down() {
    let mut operator = Operator::new(3);
    let token = operator.token();
    operator.join(4, &token);
    until_blocking("the fourth node votes", || operator.voters() == 4);
    // Any node responds, including the new one, which has never seen the operator's key.
    let newcomer = format!("127.0.0.1:{}", operator.cluster.port(4) + 2);
    // It votes before it has loaded its models, and serves operators only after that.
    let ask = ["--node", &newcomer, "status"];
    until_blocking("it serves operators", || {
        operator.run_with(&operator.key, &ask).code == Some(0)
    });
    let status = operator.run(&ask);
    assert!(status["revision"].as_u64() > Some(0), "{status}");
    // The change that made it a voter may still be under way.
    until_blocking("it is removed", || {
        operator.run_with(&operator.key, &["members", "remove", "4"]).code == Some(0)
    });
    until_blocking("three nodes vote", || operator.voters() == 3);

    // The first address does not respond, so the client tries the next one. The write is applied
    // once.
    operator.cluster.signal(0, "-KILL");
    let before = operator.audit(1, 1).len();
    let toggled = ["flag", "toggle", "checkout-copy", "--why", "without the first"];
    until_blocking("a change is taken without the first node", || {
        operator.run_with(&operator.key, &toggled).code == Some(0)
    });
    until_blocking("it is in the log once", || operator.audit(1, 1).len() == before + 1);
}

#[test]
fn a_model_and_a_backup_go_through_admin_calls() {
    let operator = Operator::new(1);
    let models = operator.path("cluster/catalogue/models");
    let folder =
        std::fs::read_dir(models).expect("models").next().expect("one").expect("it").path();
    let folder = folder.to_str().expect("a path");
    let push = ["model", "push", folder, "--name", "pushed", "--why", "case 31"];
    let shown = operator.run(&[&push[..], &["--dry-run"]].concat());
    assert_eq!(shown["differences"][0]["name"], "pushed", "{shown}");
    let pushed = operator.run(&push);
    let revision = pushed["revision"].as_u64().expect("a revision");
    assert_eq!(shown["revision"], revision);
    let listed = operator.run(&["model", "list"]);
    let models = listed["models"].as_array().expect("models");
    assert!(models.iter().any(|model| model["name"] == "pushed"), "{listed}");
    // A folder without a model is rejected.
    std::fs::create_dir(operator.path("no-model")).expect("a folder");
    std::fs::write(operator.path("no-model/readme"), "x".repeat(300_000)).expect("a file");
    let refused = operator.run_with(&operator.key, &["model", "push", "no-model", "--name", "x"]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("VD"), "{}", refused.stderr);

    let saved = operator.run(&["backup", "saved.tar"]);
    assert_eq!(saved["revision"], revision, "{saved}");
    let length = std::fs::metadata(operator.path("saved.tar")).expect("a backup").len();
    assert_eq!(saved["bytes"], length);
    let port = operator.cluster.port(5);
    let settings = format!(
        "[node]\ndata_dir = {:?}\n\n[http]\naddress = \"127.0.0.1:{port}\"\n",
        operator.path("restored"),
    );
    std::fs::write(operator.path("restored.toml"), settings).expect("settings");
    let restore = ["restore", "saved.tar", "--config", "restored.toml"];
    let shown = operator.run(&[&restore[..], &["--dry-run"]].concat());
    assert_eq!((&shown["dry_run"], &shown["revision"]), (&json!(true), &json!(revision)));
    assert!(!operator.path("restored").exists(), "a dry run makes nothing");
    let restored = operator.run(&restore);
    assert_eq!(restored["revision"], revision, "{restored}");
    let again = operator.run_with(&operator.key, &[&restore[..], &["--dry-run"]].concat());
    assert!(again.stderr.contains("has state already"), "{}", again.stderr);
    // An operator with the role editor cannot make a backup.
    let bob = operator.enrol_operator("bob", &["--role", "editor"]);
    let refused = operator.run_with(&bob, &["backup", "other.tar"]);
    assert!(refused.stderr.contains("VD0802"), "{}", refused.stderr);
    assert!(!operator.path("other.tar").exists());
}

/// Returns calls that change no object, each with the weakest role that may send it.
fn guarded_calls() -> Vec<(RouteCall, Role)> {
    let post = |path: &str| RouteCall { method: "POST", path: path.to_owned(), body: None };
    let get = |path: &str| RouteCall { method: "GET", ..post(path) };
    let unreadable = |path: &str| post(path).body(&json!([1]));
    vec![
        (get("/v1/status"), Role::Viewer),
        (get("/v1/history?limit=1"), Role::Viewer),
        (get("/v1/admin/refusals"), Role::Operator),
        (unreadable("/v1/changes"), Role::Editor),
        (unreadable("/v1/rollback"), Role::Releaser),
        (unreadable("/v1/admin/tokens"), Role::Operator),
        (unreadable("/v1/admin/members/999:remove"), Role::Operator),
        (unreadable("/v1/admin/certificates"), Role::Operator),
        (unreadable("/v1/admin/authority/install"), Role::Operator),
        (post("/v1/admin/drain").body(&json!({ "dry_run": true })), Role::Operator),
        (post("/v1/admin/transfers").body(&json!({ "purpose": "backup" })), Role::Operator),
    ]
}

/// The admin port checks roles in the gateway, whose own test tries every route.
#[test]
#[ignore = "long: a wide sweep"]
fn every_role_is_tried_on_the_admin_port() {
    let operator = Operator::new(1);
    let address = operator.admin_address(0);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut refused = 0;
    for role in Role::ALL {
        let name = format!("a-{role}");
        let file = operator.enrol_operator(&name, &["--role", role.as_str()]);
        let key = KeyFile::load(&file).expect("a key file").open(None).expect("no passphrase");
        let call = |request: &RouteCall| {
            runtime.block_on(async {
                let nodes = vec![address.clone()];
                let client = Client::new(&key, nodes, ClientOptions::default()).await;
                client.expect("a client").call(request).await
            })
        };
        for (request, needs) in guarded_calls() {
            let forbidden = match call(&request) {
                Ok(_) => false,
                Err(CallError::Refused(refusal)) => refusal.code == "VD0802",
                Err(error) => panic!("{role} {}: {error}", request.path),
            };
            assert_eq!(forbidden, role < needs, "{role} {}", request.path);
            refused += u64::from(forbidden);
        }
    }
    // All rejections are counted and listed.
    let result = operator.run(&["refusals"]);
    assert_eq!(result["total"], refused, "{result}");
    let listed = result["refusals"].as_array().expect("refusals");
    assert!(listed.iter().all(|one| one["code"] == "VD0802"), "{result}");
    assert!(listed.iter().all(|one| one["key"].as_str().is_some_and(|key| key.starts_with("a-"))));
}

#[test]
fn a_limited_key_changes_what_it_is_for_and_nothing_else() {
    let operator = Operator::new(1);
    let carol =
        operator.enrol_operator("carol", &["--role", "releaser", "--flow", "merchant_onboarding"]);
    let rules = operator.path("cluster/catalogue/rules/merchant_risk.yaml");
    let text = std::fs::read_to_string(&rules).expect("the demo's rules");
    std::fs::write(operator.path("risk.yaml"), text.replace("points: 300", "points: 310")).unwrap();
    operator.run_with(&carol, &["rules", "publish", "risk.yaml"]).json();
    let payment = operator.path("cluster/catalogue/rules/payment_fraud.yaml");
    let payment = payment.display().to_string();
    let refused = |arguments: &[&str]| {
        let result = operator.run_with(&carol, arguments);
        assert_eq!(result.code, Some(1), "{arguments:?}: {}", result.stdout);
        assert!(result.stderr.contains("VD0818"), "{arguments:?}: {}", result.stderr);
    };
    refused(&["rules", "publish", &payment]);
    let unread = operator.run_with(&carol, &["flag", "toggle", "checkout-copy"]);
    assert!(unread.stderr.contains("that the flows of this key use"), "{}", unread.stderr);
    refused(&["list", "add", "gambling", "bingo"]);
    // A key cannot roll back what it cannot change.
    let toggled = operator.run(&["flag", "toggle", "checkout-copy"]);
    let before = toggled["revision"].as_u64().expect("a revision") - 1;
    refused(&["rollback", "--to", &before.to_string()]);
}

#[test]
fn a_snoozed_rule_does_not_count_for_its_key_until_it_is_removed() {
    let operator = Operator::new(3);
    let decide = |node: usize, account: &str, revision: u64| {
        let input = json!({"amount": 10, "currency": "EUR", "account_id": account,
            "card_id": "TOK_STOLEN_0001"});
        let body = json!({ "input": input });
        let decided = operator.cluster.post(node, "/v1/decisions/payment", &body, revision);
        let decided = decided.expect("an answer");
        assert_eq!(decided.status, 200, "{}", decided.body);
        decided.body
    };
    assert_eq!(decide(0, "acct-7", 0)["outcome"], "block");
    let add = ["snooze", "add", "payment_fraud", "stolen_card", "--unit", "acct-7", "--for", "7d"];
    let comment = ["--comment", "case 12"];
    let shown = operator.run(&[&add[..], &comment, &["--dry-run"]].concat());
    assert_eq!(shown["differences"][0]["after"]["body"]["comment"], "case 12", "{shown}");
    let added = operator.run(&[&add[..], &comment].concat());
    let revision = added["revision"].as_u64().expect("a revision");
    assert!(!added.to_string().contains("acct-7") && !shown.to_string().contains("acct-7"));

    for node in 0..3 {
        let snoozed = decide(node, "acct-7", revision);
        assert_ne!(snoozed["outcome"], "block", "{snoozed}");
        assert_eq!(snoozed["rules"]["snoozed"], json!(["stolen_card"]));
        let other = decide(node, "acct-8", revision);
        assert_eq!((&other["outcome"], &other["rules"]["snoozed"]), (&json!("block"), &json!([])));
        let id = snoozed["decision_id"].as_str().expect("an id");
        let replay = format!("/v1/decisions/{id}:replay");
        let replayed = operator.cluster.post(node, &replay, &json!({}), 0).expect("an answer");
        assert_eq!(replayed.body["equal"], true, "{}", replayed.body);
    }
    let listed = operator.run(&["snooze", "list", "--unit", "acct-7"]);
    let name = listed["snoozes"][0]["name"].as_str().expect("a name").to_owned();
    assert_eq!(listed["snoozes"][0]["expired"], false);
    assert_eq!(operator.run(&["snooze", "list", "--unit", "acct-8"])["snoozes"], json!([]));
    let id = decide(0, "acct-7", revision)["decision_id"].as_str().expect("an id").to_owned();
    let explained = operator.run(&["explain", &id]).to_string();
    assert!(explained.contains(&format!("\"snoozed_by\":[\"{name}\"]")), "{explained}");

    // The same rule and key again change the end time and do not add a second snooze.
    let longer = [&add[..7], &["30d"], &comment].concat();
    operator.run(&longer);
    assert_eq!(operator.run(&["snooze", "list"])["snoozes"].as_array().map(Vec::len), Some(1));

    // Invalid requests are rejected with a code.
    let refused = |key: &Path, arguments: &[&str], code: &str| {
        let result = operator.run_with(key, arguments);
        assert_ne!(result.code, Some(0), "{arguments:?}: {}", result.stdout);
        let output_text = result.stdout + &result.stderr;
        assert!(output_text.contains(code), "{arguments:?}: {output_text}");
    };
    let rest = ["--unit", "acct-7", "--comment", "case 12"];
    let over = ["snooze", "add", "payment_fraud", "stolen_card", "--until", "2020-01-01"];
    refused(&operator.key, &[&over[..], &rest].concat(), "VD0104");
    let nowhere = ["snooze", "add", "payment_fraud", "no_such_rule", "--for", "1h"];
    refused(&operator.key, &[&nowhere[..], &rest].concat(), "VD0107");
    let dave =
        operator.enrol_operator("dave", &["--role", "editor", "--flow", "merchant_onboarding"]);
    refused(&dave, &[&add[..], &comment].concat(), "VD0605");
    refused(&dave, &["snooze", "remove", &name], "there is no snooze");
    let own = ["snooze", "add", "merchant_risk", "gambling_words", "--for", "1h"];
    operator.run_with(&dave, &[&own[..], &rest].concat()).json();

    let removed = operator.run(&["snooze", "remove", &name]);
    let back = decide(1, "acct-7", removed["revision"].as_u64().expect("a revision"));
    assert_eq!((&back["outcome"], &back["rules"]["snoozed"]), (&json!("block"), &json!([])));
}

#[test]
fn the_audit_log_contains_the_source_of_every_change() {
    let operator = Operator::new(3);
    let leader = operator.cluster.leader(0);
    let follower = (leader + 1) % 3;
    let address = operator.admin_address(follower);
    let signed =
        operator.run(&["--node", &address, "flag", "toggle", "checkout-copy", "--why", "rpc"]);
    let revision = operator.cluster.set_flag(follower, "over-http", "a");
    assert_eq!(revision, signed["revision"].as_u64().expect("a revision") + 1);
    for node in 0..3 {
        let history = operator.cluster.history(node, revision);
        let entries = history["entries"].as_array().expect("entries");
        let from = |wanted: u64| {
            let entry = entries.iter().find(|entry| entry["revision"] == wanted);
            entry.expect("an entry")["address"].clone()
        };
        assert_eq!((from(revision - 1), from(revision)), (json!("127.0.0.1"), json!("127.0.0.1")));
        let log = operator.run(&["--node", &operator.admin_address(node), "log", "--limit", "2"]);
        assert!(log["entries"].as_array().unwrap().iter().all(|e| e["address"] == "127.0.0.1"));
    }
}

#[test]
fn status_actors_blobs_and_completions_say_how_the_cluster_is() {
    let operator = Operator::new(3);
    let verdict = |arguments: &[&str], completing: Option<usize>| {
        let mut command = Command::new(VERDICT);
        command.args(arguments).current_dir(operator.cluster.folder.path()).stdin(Stdio::null());
        if let Some(index) = completing {
            command.env("COMPLETE", "bash").env("_CLAP_COMPLETE_INDEX", index.to_string());
        }
        let output = command.output().expect("the command runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let (key, address) = (operator.key.display().to_string(), operator.admin_address(0));
    let target = ["--key", key.as_str(), "--node", address.as_str()];

    // `verdict status` is a short form of `verdict admin status`.
    let status = verdict(&[&["status", "--json"][..], &target].concat(), None);
    let status: Json = serde_json::from_str(&status).expect("JSON");
    let same = operator.run(&["--node", &address, "status"]);
    for part in ["revision", "flows", "models", "version"] {
        assert_eq!(status[part], same[part], "{part}");
    }
    let table = verdict(&[&["status"][..], &target].concat(), None);
    assert!(table.contains("leader") && table.contains("merchant_onboarding"), "{table}");
    assert!(table.lines().count() <= 24 && table.contains("verdict admin actors"), "{table}");

    // The tree also contains the admin actors.
    let tree = operator.run(&["--node", &address, "actors"]);
    let children = tree["children"].as_array().expect("children");
    let admin = children.iter().find(|child| child["name"] == "admin").expect("a branch");
    let members: Vec<&Json> = admin["children"].as_array().expect("children").iter().collect();
    let names: Vec<&Json> = members.iter().map(|member| &member["name"]).collect();
    assert_eq!(names, ["identity", "sessions", "actor", "listener"]);
    for member in &members {
        assert_eq!((&member["state"], &member["restarts"]), (&json!("running"), &json!(0)));
    }
    assert!(members[1]["queue_depth"].as_u64() >= Some(1), "the session that asks: {tree}");
    assert!(members[2]["queue_depth"].as_u64() >= Some(1), "the request that asks: {tree}");

    // Completion offers the cluster's names that match the words typed so far.
    let words = |last: &[&str]| {
        let line = [&["--", "verdict", "admin"][..], &target, last].concat();
        verdict(&line, Some(line.len() - 2))
    };
    assert_eq!(words(&["flag", "get", "checkout-c"]), "checkout-copy");
    assert_eq!(words(&["rules", "show", "payment_f"]), "payment_fraud");
    assert_eq!(words(&["list", "show", "stolen"]), "stolen_cards");
    assert_eq!(words(&["flow", "show", "mess"]), "message");
    assert_eq!(words(&["model", "activate", "industry", "payment-r"]), "payment-risk");
    assert_eq!(words(&["flag", "set", "checkout-copy", "lo"]), "long");
    assert_eq!(words(&["flag", "kill", "checkout-copy", "--variant", "lo"]), "long");
    assert_eq!(words(&["snooze", "add", "payment_fraud", "blocked_dev"]), "blocked_device");
    let nobody = ["--", "verdict", "admin", "--node", "127.0.0.1:1", "--key", &key];
    let nobody = [&nobody[..], &["flag", "get", "checkout-c"]].concat();
    assert_eq!(verdict(&nobody, Some(nobody.len() - 2)), "");

    // List which node has which blobs, and which node did not respond.
    let all = |blobs: &Json| {
        let nodes = blobs["nodes"].as_array().expect("nodes");
        let whole = |node: &&Json| {
            let models = node["models"].as_array().expect("models");
            models.len() == 7 && models.iter().all(|model| model["loaded"] == true)
        };
        nodes.iter().filter(whole).map(|node| node["node_id"].clone()).collect::<Vec<_>>()
    };
    until_blocking("every node has every model", || all(&operator.run(&["blobs"])).len() == 3);
    operator.cluster.signal(2, "-KILL");
    let asked = operator.run(&["--node", &address, "blobs"]);
    let gone = operator.cluster.nodes[2].id;
    assert_eq!(asked["not_asked"][0]["node_id"], gone, "{asked}");
    assert_eq!(all(&asked).len(), 2, "{asked}");
}
