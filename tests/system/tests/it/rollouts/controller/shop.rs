//! A flow without a model, whose challengers are harmless or harmful depending on the traffic.

use std::cell::Cell;

use serde_json::{Value as Json, json};

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put, revision_of, send};
use crate::process::eventually;

/// Amounts that [`stricter`] approves and declines. The champion approves both.
pub const SMALL: u64 = 10;
pub const LARGE: u64 = 500;

/// A cluster with the flow `pay`.
pub struct Shop {
    pub cluster: Cluster,
    next_card: Cell<u64>,
}

fn rules(limit: u64) -> Json {
    let rule = |id, when: &str| json!({ "id": id, "when": when, "then": { "outcome": "decline", "reason": "RISK" } });
    json!({ "rule_set": "limits", "flow": "pay", "rules": [
        rule("large", &format!("amount > {limit}")),
        rule("blocked", r#"listed("blocked", country)"#),
        rule("risky", r#"lookup("countries", "risk", country) == "high""#),
    ]})
}

/// Returns a rule set that declines large amounts, as a change of a rollout.
pub fn stricter() -> Json {
    json!({ "kind": "rule_set", "name": "limits", "body": rules(100) })
}

/// Returns the list of blocked countries. It is long enough to be stored as a blob.
pub fn list(country: &str) -> Json {
    let values = (0..200).map(|number| format!("{number:x>200}")).chain([country.to_owned()]);
    let entries: Json = values.map(|value| json!({ "value": value })).collect();
    json!({ "kind": "list", "name": "blocked", "body": { "entries": entries } })
}

/// Returns the table with the risk of the shop's own country.
pub fn table(risk: &str) -> Json {
    let body = json!({ "columns": ["country", "risk"], "rows": [["DE", risk]] });
    json!({ "kind": "table", "name": "countries", "body": body })
}

/// Returns a step that a few decisions end.
pub fn quick(share: u32) -> Json {
    json!({ "share": share, "samples_min": 5, "duration_min": "0s" })
}

/// Returns the value of a member of each event in a report's timeline.
pub fn timeline(report: &Json, member: &str) -> Json {
    report["timeline"].as_array().expect("events").iter().map(|it| it[member].clone()).collect()
}

/// Returns whether a report names a kind of wait.
pub fn waits_for(report: &Json, kind: &str) -> bool {
    report["waits"].as_array().is_some_and(|waits| waits.iter().any(|wait| wait["kind"] == kind))
}

impl Shop {
    /// Starts one voter for each region, with further sections of settings.
    pub fn open(regions: &[&str], settings: &str) -> Self {
        Self::open_with_queue(regions, settings, None)
    }

    /// Does the same for a flow that names its queue, or `none`.
    pub fn open_with_queue(regions: &[&str], settings: &str, queue: Option<&str>) -> Self {
        let mut cluster = Cluster::bare();
        for (node, region) in regions.iter().enumerate() {
            let mut section = format!("\n[rollouts]\ninterval_ms = 100\n{settings}\n");
            if node > 0 {
                let token = cluster.post(0, "/v1/admin/tokens", &json!({ "voter": true }), 0);
                section.insert_str(0, &format!("join = {}", token.expect("a token").body["token"]));
            }
            cluster.add_with(
                node as u16 + 1,
                &section,
                &[("VERDICT_NODE_REGION", region.as_ref())],
            );
        }
        let shop = Self { cluster, next_card: Cell::new(0) };
        shop.wait(0, "/v1/admin/members", |all| {
            (0..regions.len()).all(|node| all["peers"][node]["member"]["voter"] == true)
        });
        let mut flow = json!({ "flow": "pay", "unit": "card", "rules": ["limits"], "score": { "base": 200 },
            "switches": { "flow": "pay-on" }, "fields": {
            "card": { "type": "symbol" }, "country": { "type": "symbol" }, "amount": { "type": "int" },
        }});
        if let Some(queue) = queue {
            flow["review"] = json!({ "queue": queue });
        }

        let variants = json!({ "on": true, "yes": true, "off": false });
        let flag = json!({ "state": "ENABLED", "variants": variants, "defaultVariant": "on" });
        let objects = [
            put("flow", "pay", &flow),
            put("flag", "pay-on", &flag),
            put("rule_set", "limits", &rules(900)),
            put("list", "blocked", &list("XX")["body"]),
            put("table", "countries", &table("low")["body"]),
            put("automation", "policy", &json!({ "cool_down": "0s" })),
        ];
        change(&shop.cluster, &objects);
        shop
    }

    /// Puts a rollout. By default it has one long step, and guards the rates of outcomes.
    pub fn roll_out(&self, key: &str, members: Json) {
        let mut rollout = json!({ "rollout": key, "flow": "pay", "steps": [{ "share": 50 }],
            "guardrails": [{ "measure": "decline_rate" }, { "measure": "review_rate" }],
            "without_guardrails": ["latency"] });
        for (name, value) in members.as_object().expect("members") {
            rollout[name] = value.clone();
        }
        change(&self.cluster, &[put("rollout", key, &rollout)]);
    }

    /// Applies a verb, given as `KEY:VERB`.
    pub fn verb(&self, node: usize, target: &str) {
        revision_of(&send(&self.cluster, node, &format!("/v1/rollouts/{target}"), json!({})));
    }

    /// Decides payments of 40 new cards, at the node's newest revision.
    pub fn pay(&self, node: usize, amount: u64) -> Vec<Json> {
        let first = self.next_card.replace(self.next_card.get() + 40);
        let item = |card| json!({ "input": { "card": format!("c{card}"), "country": "DE", "amount": amount } });
        let body = json!({ "items": (first..first + 40).map(item).collect::<Json>() });
        let revision = self.get(node, "/v1/history?limit=1")["entries"][0]["revision"].as_u64();
        let response =
            self.cluster.post(node, "/v1/decisions/pay:batch", &body, revision.unwrap_or(0));
        response.expect("a response").body["items"].as_array().expect("decisions").clone()
    }

    /// Returns whether a node approves all of 40 large payments.
    pub fn approves_all(&self, node: usize) -> bool {
        self.pay(node, LARGE).iter().all(|decision| decision["outcome"] == "approve")
    }

    pub fn get(&self, node: usize, path: &str) -> Json {
        self.cluster.get(node, path, 0).map_or(Json::Null, |response| response.body)
    }

    /// Waits until a response meets a condition, and returns it.
    pub fn wait(&self, node: usize, path: &str, holds: impl Fn(&Json) -> bool) -> Json {
        self.drive(node, path, || (), holds)
    }

    /// Repeats some traffic until a response meets a condition, and returns it.
    pub fn drive<T>(
        &self,
        node: usize,
        path: &str,
        traffic: impl Fn() -> T,
        holds: impl Fn(&Json) -> bool,
    ) -> Json {
        let look = || {
            traffic();
            // A report costs work on every node.
            std::thread::sleep(std::time::Duration::from_millis(100));
            self.get(node, path)
        };
        eventually(look, holds)
    }

    /// Sends payments to the first node until a rollout is in a phase, and returns its report.
    pub fn pay_until(&self, key: &str, amount: u64, phase: &str) -> Json {
        let path = format!("/v1/rollouts/{key}");
        self.drive(0, &path, || self.pay(0, amount), |report| report["phase"] == phase)
    }
}
