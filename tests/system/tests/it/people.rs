//! Tests of cases, drafts and approvals in real processes. `node/console/tests` has the sign-on.

#[path = "people/accuracy.rs"]
mod accuracy;
#[path = "people/cases.rs"]
mod cases;
#[path = "people/differences.rs"]
mod differences;
#[path = "people/drafts.rs"]
mod drafts;
#[path = "people/faults.rs"]
mod faults;
#[path = "people/floods.rs"]
mod floods;
#[path = "people/investigations.rs"]
mod investigations;
#[path = "people/merchant_files.rs"]
mod merchant_files;
#[path = "people/onboarding.rs"]
mod onboarding;
#[path = "people/readers.rs"]
mod readers;
#[path = "people/roles.rs"]
mod roles;
#[path = "people/sources.rs"]
mod sources;
#[path = "people/terminations.rs"]
mod terminations;

use serde_json::{Value as Json, json};

use crate::admin::CommandOutput;
use crate::cluster::harness::{Cluster, JsonResponse, read_response};
use crate::experiments::support::{self, put, revision_of};
use crate::outbound::Remote;
use crate::process::eventually;
use crate::rollouts::controller::shop::Shop;

/// The name of a key is also its secret.
fn key(name: &str, mut rights: Json) -> Json {
    rights["hash"] = verdict_config::model::sha256_hex(name.as_bytes()).into();
    put("key", name, &rights)
}

/// Returns rules that send amounts above a limit to review.
fn rules(limit: u64) -> Json {
    let rule = |id, when: &str, outcome| json!({ "id": id, "when": when, "then": { "outcome": outcome, "reason": "RISK" } });
    json!({ "rule_set": "limits", "flow": "pay", "rules": [
        rule("large", &format!("amount > {limit}"), "review"),
        rule("blocked", r#"listed("cards", card)"#, "block"),
    ]})
}

/// Returns the settings that send the resolutions of `desk` to a receiver.
fn target_of_desk(receiver: &Remote) -> String {
    format!(
        "[alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\nretry_ms = 10\n\
         [[alerts.targets]]\nname = 'shop'\nurl = 'http://{}/'\nqueues = ['desk']\n\
         secret = 'whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX'\n",
        receiver.address
    )
}

/// A cluster whose flow `pay` has the queue `desk`, and keys for people.
pub(crate) struct Team {
    pub cluster: Cluster,
}

impl Team {
    /// With `null` for the keys of the queue, the flow has none yet.
    pub fn new(regions: &[&str], settings: &str, mut queue: Json) -> Self {
        let cluster = Shop::open_with_queue(regions, settings, Some("none")).cluster;
        let fields = json!({ "card": { "type": "symbol", "sensitive": true }, "amount": { "type": "int" }, "country": { "type": "symbol" } });
        let flow = json!({ "flow": "pay", "unit": "card", "rules": ["limits"], "score": { "base": 200 },
            "label": "fraud", "review": { "queue": if queue.is_object() { "desk" } else { "none" } }, "fields": fields });
        let label = json!({ "label": "fraud", "mature_after": "30d", "silence": "negative",
            "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
        (queue["queue"], queue["lists"]) = (json!("desk"), json!(["cards"]));
        let mut objects = vec![
            put("flow", "pay", &flow),
            put("label", "fraud", &label),
            put("queue", "desk", &queue),
            put("list", "cards", &json!({ "entries": [] })),
            put("rule_set", "limits", &rules(100)),
            key("drafter", json!({ "role": "viewer", "drafts": true })),
            key("ann", json!({ "role": "reviewer" })),
            key("bo", json!({ "role": "reviewer" })),
        ];
        let roles = ["decider", "viewer", "reviewer", "editor", "releaser", "operator"];
        objects.extend(roles.map(|role| key(role, json!({ "role": role, "labels": true }))));
        let team = Self { cluster };
        team.put(&objects);
        team
    }

    /// Applies changes, and waits until every node serves them.
    pub fn put(&self, objects: &[Json]) {
        self.put_accepting(objects, &[]);
    }

    pub fn put_accepting(&self, objects: &[Json], findings: &[&str]) {
        let body = json!({ "changes": objects, "accept": findings });
        let revision = revision_of(&support::send(&self.cluster, 0, "/v1/changes", body));
        for node in 0..self.cluster.nodes.len() {
            eventually(
                || self.cluster.get(node, "/v1/status", revision).map(|it| it.status),
                |it| *it == Some(200),
            );
        }
    }

    /// Sends `METHOD PATH` to a node.
    pub fn send(&self, node: usize, key: &str, line: &str, body: &Json) -> Option<JsonResponse> {
        send(&self.cluster.agent, &self.cluster.nodes[node].http, key, line, body)
    }

    /// Sends a request that must succeed to the last node, which is not the first leader.
    pub fn ok(&self, key: &str, line: &str, body: &Json) -> Json {
        let response =
            self.send(self.cluster.nodes.len() - 1, key, line, body).expect("a response");
        assert_eq!(response.status, 200, "{line} by {key}: {}", response.body);
        response.body
    }

    pub fn get(&self, key: &str, path: &str) -> Json {
        self.ok(key, &format!("GET {path}"), &Json::Null)
    }

    /// Returns the code with which a request is refused.
    fn refused(&self, key: &str, line: &str, body: &Json) -> String {
        let response =
            self.send(self.cluster.nodes.len() - 1, key, line, body).expect("a response");
        response.body["code"]
            .as_str()
            .unwrap_or_else(|| panic!("{line} by {key}: {}", response.body))
            .to_owned()
    }

    pub fn pay(&self, node: usize, card: &str, amount: u64) -> Json {
        let input = json!({ "input": { "card": card, "amount": amount } });
        self.send(node, "decider", "POST /v1/decisions/pay", &input).expect("a response").body
    }

    pub fn wait_for_open(&self, count: u64) {
        eventually(|| self.get("viewer", "/v1/queues"), |list| list["queues"][0]["open"] == count);
    }

    /// Runs a command against the last node.
    fn run(&self, key: &str, arguments: &[&str]) -> CommandOutput {
        let url = &self.cluster.nodes.last().expect("a node").http;
        let output = crate::commands::run(
            self.cluster.folder.path(),
            key,
            &[arguments, &["--url", url]].concat(),
        );
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CommandOutput {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn text(&self, key: &str, line: &str) -> String {
        let output = self.run(key, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, Some(0), "{line}: {}{}", output.stdout, output.stderr);
        output.stdout
    }
}

fn send(
    agent: &ureq::Agent,
    node: &str,
    key: &str,
    line: &str,
    body: &Json,
) -> Option<JsonResponse> {
    let (method, path) = line.split_once(' ').expect("a method");
    let request = http::Request::builder()
        .method(method)
        .uri(format!("{node}{path}"))
        .header("X-API-Key", key);
    read_response(match method {
        "POST" => agent.run(
            request.header("Content-Type", "application/json").body(body.to_string()).unwrap(),
        ),
        _ => agent.run(request.body(()).unwrap()),
    })
}

/// Returns a field of each item of a list.
pub(crate) fn each(list: &Json, field: &str) -> Json {
    list.as_array().unwrap_or_else(|| panic!("{list}")).iter().map(|it| it[field].clone()).collect()
}
