//! A rolling upgrade of three voters and a learner: held, taken back, repeated and released.
//!
//! `scripts/verify-upgrade` names a real older program in `UPGRADE_FROM_PROGRAM`. Without it, the
//! older program is the current one, which announces the cluster version before topics.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::{Value as Json, json};
use verdict_cluster::topic::TOPICS_VERSION;
use verdict_consensus::CLUSTER_VERSION;

use crate::attacks_proof::join_learner;
use crate::cluster::harness::{Cluster, JsonResponse, Program, read_response};
use crate::cluster_blobs::new_model;
use crate::experiments::support;
use crate::process::eventually;

const NODES: usize = 4;
const LEARNER: usize = 3;
/// The first cluster version whose programs obey a hold.
const HOLD_VERSION: u64 = 4;

struct Upgrade {
    cluster: Cluster,
    /// The program of each node.
    programs: Vec<Program>,
    /// The revision of the last change.
    revision: u64,
    /// Each node's decisions for one card, as the client received them.
    decisions: [Vec<Json>; NODES],
    /// The number of names that were used.
    names: usize,
    /// The variants of some units in an inline experiment, by the older program.
    variants: Vec<Json>,
}

#[test]
fn an_upgrade_is_held_taken_back_repeated_and_released() {
    let new = Program::current();
    let old = match std::env::var_os("UPGRADE_FROM_PROGRAM") {
        Some(path) => Program { path: path.into(), version: None },
        None => Program { version: Some(TOPICS_VERSION - 1), ..Program::current() },
    };
    let mut upgrade = Upgrade::start(&old);
    let version = upgrade.version(0);
    assert!(version <= u64::from(CLUSTER_VERSION), "the older program has version {version}");
    upgrade.check_requests("older program");
    if version >= HOLD_VERSION {
        upgrade.admin(0, &["version", "hold"]);
    }
    upgrade.replace(&[0, 1], &new);
    upgrade.check_requests("half upgraded");
    upgrade.replace(&[2], &new);
    if version < HOLD_VERSION {
        // The leader knows the hold now, and the learner still keeps the version down.
        upgrade.admin(0, &["version", "hold"]);
    }
    upgrade.replace(&[LEARNER], &new);
    upgrade.check_requests("upgraded and held");
    upgrade.wait_for_version(version);
    if version < u64::from(TOPICS_VERSION) {
        assert_eq!(upgrade.topics_sent("topic"), BTreeSet::new());
        upgrade.assert_all_topics_sent("older");
    }

    upgrade.replace(&[0, 1, 2], &old);
    upgrade.check_requests("voters taken back");
    upgrade.replace(&[LEARNER], &old);
    upgrade.check_requests("all taken back");
    upgrade.wait_for_version(version);

    upgrade.replace(&[0, 1, 2, LEARNER], &new);
    upgrade.admin(0, &["version", "release"]);
    upgrade.wait_for_version(CLUSTER_VERSION.into());
    upgrade.check_experiments();
    upgrade.check_rollouts();
    upgrade.check_requests("released");
    upgrade.assert_all_topics_sent("topic");
    let transfers = upgrade.count_in_logs("another node was asked to lead");
    assert!(transfers > 0, "no leader transferred its leadership");
    upgrade.replace(&[upgrade.cluster.leader(0)], &new);
    assert!(upgrade.count_in_logs("another node was asked to lead") > transfers);

    assert_eq!(upgrade.count_in_logs("VD0702"), 0);
    if version == u64::from(CLUSTER_VERSION) {
        // The release raised nothing, so the way back stays open.
        upgrade.replace(&[LEARNER], &old);
        return upgrade.check_requests("taken back after the release");
    }
    // After the release the older program refuses the state folder.
    upgrade.cluster.signal(LEARNER, "-TERM");
    upgrade.cluster.program = old;
    upgrade.cluster.spawn(LEARNER);
    eventually(|| upgrade.count_in_logs("VD0702"), |count| *count > 0);
}

/// Returns the body of a response with this status. Repeats the request while nodes reconnect.
#[track_caller]
fn expect(status: u16, send: impl Fn() -> Option<JsonResponse>) -> Json {
    let look = || send().map(|response| (response.status, response.body));
    let (found, body) = eventually(look, |seen| !matches!(seen, None | Some((503, _)))).unwrap();
    assert_eq!(found, status, "{body}");
    body
}

/// Returns whether a difference is a member that only one of two forms of a response has. A program
/// from before such a member reports these when it replays a decision of a newer program.
fn is_about_the_form(difference: &Json) -> bool {
    let path = difference["path"].as_str().unwrap();
    let changed = matches!(path, "exposures" | "principal_reasons" | "rules.unknown_others")
        || path.contains(".evidence.");
    changed && (difference["recorded"].is_null() || difference["replayed"].is_null())
}

fn inline_experiment() -> Json {
    json!({ "state": "ENABLED", "variants": { "a": "a", "b": "b" }, "defaultVariant": "a",
        "experiment": { "key": "inline", "arms": [
            { "variant": "a", "weight": 50 },
            { "variant": "b", "weight": 50 }] } })
}

fn path_of(decision: &Json) -> String {
    format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap())
}

impl Upgrade {
    fn start(program: &Program) -> Self {
        // A real older program brings its own demo. Today's has a model that early versions lack.
        let options: &[&str] = if program.version.is_some() { &["--empty"] } else { &[] };
        let mut cluster = Cluster::up_with(program.clone(), 3, options);
        join_learner(&mut cluster, 4);
        let programs = vec![program.clone(); NODES];
        let mut upgrade = Self {
            cluster,
            programs,
            revision: 0,
            decisions: Default::default(),
            names: 0,
            variants: Vec::new(),
        };
        if !options.is_empty() {
            let model = concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo/models/payment-risk");
            upgrade.admin(0, &["model", "push", "--name", "payment-risk", model]);
        }
        let flow = json!({ "flow": "visit", "unit": "card", "rules": ["visit"], "fields": {
            "card": { "type": "symbol" }, "holder": { "type": "string", "sensitive": true } } });
        let rules = json!({ "rule_set": "visit", "flow": "visit", "rules": [
            { "id": "often", "when": "window_count(\"1h\", card) >= 2",
              "then": { "points": 400, "reason": "OFTEN" } }] });
        upgrade.put(0, &[("flow", flow), ("rule_set", rules)]);
        // Only a real older program stores any JSON as a rollout or an experiment.
        let version = u16::try_from(upgrade.version(0)).unwrap();
        if program.version.is_none() && version < verdict_consensus::ROLLOUTS_SINCE {
            upgrade.put(0, &[("rollout", json!({ "alias": "champion", "steps": 3 }))]);
        }
        let free_form = match program.version {
            None if version < verdict_consensus::EXPERIMENTS_SINCE => {
                json!({ "flag": "visit", "state": "running", "arms": 2 })
            }
            _ => json!({ "experiment": "visit", "arms": [] }),
        };
        upgrade.put(0, &[("flag", inline_experiment()), ("experiment", free_form)]);
        upgrade.variants = upgrade.variants_at(0);
        assert!(upgrade.variants.contains(&json!("a")) && upgrade.variants.contains(&json!("b")));
        upgrade
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("name-{}", self.names)
    }

    fn get(&self, node: usize, path: &str) -> Json {
        expect(200, || self.cluster.get(node, path, self.revision))
    }

    fn post(&self, node: usize, path: &str, body: &Json) -> Json {
        expect(200, || self.cluster.post(node, path, body, self.revision))
    }

    fn put(&mut self, node: usize, objects: &[(&str, Json)]) {
        let changes: Vec<Json> = objects
            .iter()
            .map(|(kind, body)| json!({ "kind": kind, "name": "visit", "op": "put", "body": body }))
            .collect();
        let set = json!({ "request_id": self.new_name(), "why": "a test", "changes": changes });
        self.revision = self.post(node, "/v1/changes", &set)["revision"].as_u64().unwrap();
    }

    /// Runs an operator's command at a node, with the program of that node.
    fn admin(&self, node: usize, arguments: &[&str]) {
        let port: u16 = self.cluster.nodes[node].http.rsplit(':').next().unwrap().parse().unwrap();
        let mut command = self.programs[node].command();
        command.args(["admin", "--key", "cluster/operator.key", "--node"]);
        command.arg(format!("127.0.0.1:{}", port + 2)).args(arguments).stdin(Stdio::null());
        let output = command.current_dir(self.cluster.folder.path()).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    }

    fn version(&self, node: usize) -> u64 {
        self.get(node, "/v1/status")["cluster"]["version"].as_u64().unwrap()
    }

    fn wait_for_version(&self, version: u64) {
        for node in 0..NODES {
            eventually(|| self.version(node), |found| *found == version);
        }
    }

    fn count_in_logs(&self, text: &str) -> usize {
        let logs = self.cluster.nodes.iter().map(|node| node.dir.join("node.log"));
        logs.map(|log| std::fs::read_to_string(log).unwrap().matches(text).count()).sum()
    }

    /// Returns the topics that the running nodes have sent in a form.
    fn topics_sent(&self, form: &str) -> BTreeSet<String> {
        let mut topics = BTreeSet::new();
        for node in &self.cluster.nodes {
            let request = self.cluster.agent.get(format!("{}/metrics", node.http));
            let mut response = request.header("X-API-Key", &self.cluster.key).call().unwrap();
            topics.extend(response.body_mut().read_to_string().unwrap().lines().filter_map(
                |line| {
                    let labels = line.strip_prefix("verdict_peer_requests_total{topic=\"")?;
                    Some(labels.split_once(&format!("\",form=\"{form}\""))?.0.to_owned())
                },
            ));
        }
        topics
    }

    /// Leaves out the topic `members`, whose sender stops. The logs show that one.
    fn assert_all_topics_sent(&self, form: &str) {
        let sent = self.topics_sent(form);
        for topic in "blobs certificates decisions erasures operators orders outcomes".split(' ') {
            assert!(sent.contains(topic), "{topic} is not among {sent:?}");
        }
    }

    fn decide(&mut self, node: usize, card: &str) -> Json {
        let input = json!({ "card": card, "holder": "Ann Example" });
        let request = json!({ "request_id": self.new_name(), "input": input });
        self.post(node, "/v1/decisions/visit", &request)
    }

    fn erase(&self, node: usize, card: &str, status: u16) {
        let url = format!("{}/v1/units/{card}", self.cluster.nodes[node].http);
        let request = || self.cluster.agent.delete(&url).header("X-API-Key", &self.cluster.key);
        expect(status, || read_response(request().call()));
    }

    fn assert_erased(&self, node: usize, decision: &Json) {
        let replay = format!("{}:replay", path_of(decision));
        expect(410, || self.cluster.post(node, &replay, &json!({}), 0));
    }

    /// Restarts nodes with a program, one after another. Each misses an erasure and a change.
    fn replace(&mut self, nodes: &[usize], program: &Program) {
        for &node in nodes {
            let (other, card) = ((node + 1) % NODES, self.new_name());
            let decision = self.decide(node, &card);
            self.cluster.signal(node, "-TERM");
            self.erase(other, &card, 202);
            self.revision = self.cluster.set_flag(other, &card, "a");
            (self.cluster.program, self.programs[node]) = (program.clone(), program.clone());
            self.cluster.restart(node);
            self.assert_erased(node, &decision);
            for asking in 0..NODES {
                eventually(
                    || self.get(asking, "/v1/admin/blobs"),
                    |blobs| blobs["not_asked"] == json!([]),
                );
            }
        }
    }

    /// Causes every kind of request between nodes, and checks the results.
    fn check_requests(&mut self, stage: &str) {
        println!("{stage}: cluster version {}", self.version(0));
        for node in 0..NODES {
            let (other, name) = ((node + 1) % NODES, self.new_name());
            self.check_decisions(node, other);
            assert_eq!(self.variants_at(node), self.variants);
            let decision = self.decide(node, &name);
            let outcomes = json!({ "outcomes": [{ "id": name, "metric": "label", "value": "good",
                "decision_id": decision["decision_id"] }] });
            self.post(other, "/v1/outcomes", &outcomes);
            eventually(
                || self.get(node, &path_of(&decision)),
                |read| read["observed"][0].is_object(),
            );
            self.erase(other, &name, 200);
            self.assert_erased(other, &decision);
            eventually(
                || self.get(node, "/v1/admin/authority"),
                |shown| shown["waits_for"] == json!([]),
            );
        }
        self.check_blobs();
        let file = self.new_name();
        self.admin(LEARNER, &["keys", "renew", "operator", "--out", &file]);
    }

    /// Checks that a node counts, explains and replays its decisions, whichever program made them.
    fn check_decisions(&mut self, node: usize, other: usize) {
        let decision = self.decide(node, &format!("card-of-{node}"));
        self.decisions[node].push(decision);
        for (earlier, decision) in self.decisions[node].iter().enumerate() {
            let explained = self.get(other, &path_of(decision));
            for member in ["decision_id", "outcome", "risk", "reasons"] {
                assert_eq!(explained["decision"][member], decision[member], "{member}");
            }
            assert_eq!(explained["windows"][0]["value"], earlier, "{explained}");
            let replayed = self.post(other, &format!("{}:replay", path_of(decision)), &json!({}));
            let newest = "principal_reasons";
            if replayed["decision"][newest].is_null() && decision[newest].is_array() {
                let differences = replayed["differences"].as_array().unwrap();
                assert!(differences.iter().all(is_about_the_form), "{replayed}");
            } else {
                assert_eq!(replayed["equal"], true, "{replayed}");
            }
        }
    }

    fn variants_at(&self, node: usize) -> Vec<Json> {
        let evaluate = |unit| {
            let context = json!({ "context": { "targetingKey": format!("unit-{unit}") } });
            self.post(node, "/ofrep/v1/evaluate/flags/visit", &context)["variant"].clone()
        };
        (0..20).map(evaluate).collect()
    }

    /// Checks the stored experiments of the older program, and that all nodes hash units alike.
    fn check_experiments(&mut self) {
        assert_eq!(self.get(LEARNER, "/v1/experiments/visit/results")["state"], "draft");
        assert_eq!(self.variants_at(LEARNER), self.variants);
        self.put(1, &[("flag", inline_experiment())]);
        assert_eq!(self.get(0, "/v1/objects/experiment/inline")["body"]["state"], "running");
        self.revision = support::start(&self.cluster, &support::draft("e"));
        for (node, own_unit) in (0..NODES).zip(1..) {
            support::decide(&self.cluster, node, 0, self.revision);
            support::decide(&self.cluster, node, own_unit, self.revision);
        }
        let result = support::result_when(&self.cluster, LEARNER, "e", |result| {
            let coverage = &result["coverage"];
            coverage["moving_shards"] == json!([])
                && coverage["missing_shards"] == json!([])
                && (0..NODES).all(|node| coverage["nodes"][node]["behind"] == false)
        });
        assert_eq!(result["units"], NODES + 1);
    }

    /// Checks that a stored value has not started, and that a new rollout reaches every node.
    fn check_rollouts(&mut self) {
        expect(404, || self.cluster.get(0, "/v1/objects/rollout_state/visit", self.revision));
        let rollout = json!({ "rollout": "visit", "flow": "visit", "steps": [{ "share": 50 }],
            "levels": { "medium": 100, "high": 200, "critical": 300 } });
        self.put(LEARNER, &[("rollout", rollout)]);
        eventually(
            || self.get(LEARNER, "/v1/rollouts/visit"),
            |it| {
                it["phase"] == "canary" && (0..NODES).all(|node| it["nodes"][node]["ready"] == true)
            },
        );
    }

    /// Checks that a model and a large object reach every node.
    fn check_blobs(&mut self) {
        let name = self.new_name();
        let folder = new_model(&self.cluster, &name);
        self.admin(0, &["model", "push", "--name", &name, folder.to_str().unwrap()]);
        let entries: Vec<Json> =
            (0..1_000).map(|number| json!({ "value": format!("{name}-{number:040}") })).collect();
        self.put(LEARNER, &[("list", json!({ "entries": entries }))]);
        for node in 0..NODES {
            assert!(self.get(node, "/v1/objects/list/visit").to_string().contains(&name));
            let models = &self.get(node, "/v1/status")["models"];
            assert!(models.as_array().unwrap().contains(&json!(name)), "{models}");
        }
    }
}
