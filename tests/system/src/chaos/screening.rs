//! Merchants whose owners come onto a list after their approval, and the dismissals of these hits.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::catalogue::put;
use super::cluster::Cluster;
use super::http::ApiRequest;
use super::records::fetch;

/// The name of the flow, its rules, its list and its queue.
pub const NAME: &str = "screened";

/// A merchant that has a record and a listed owner at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Merchant {
    /// The name of the merchant and of its owner.
    pub name: String,
    /// Whether it has a case.
    pub has_case: bool,
    /// Whether a case has dismissed its hit.
    pub is_dismissed: bool,
    /// Whether it is approved now.
    pub is_approved: bool,
}

/// Returns the change that lists some owners.
#[must_use]
pub fn list(names: &[String]) -> Json {
    let entries: Vec<Json> = names.iter().map(|name| json!({ "value": name })).collect();
    put("list", NAME, json!({ "entries": entries }))
}

/// Returns the flow with its rule, list and queue.
#[must_use]
pub fn objects() -> Vec<Json> {
    let rule = json!({ "id": "listed", "when": "name_match(\"screened\", name) >= 0.99", "then": { "outcome": "review" } });
    let flow = json!({ "flow": NAME, "unit": "name", "rules": [NAME], "record": "durable",
        "fields": { "name": { "type": "string" } }, "review": { "queue": NAME, "rescreen": true } });
    let rules = json!({ "rule_set": NAME, "flow": NAME, "rules": [rule] });
    let queue = put("queue", NAME, json!({ "queue": NAME }));
    vec![queue, list(&[]), put("flow", NAME, flow), put("rule_set", NAME, rules)]
}

/// Reads what has become of each listed owner's merchant.
///
/// # Errors
/// The node does not respond.
pub async fn read_merchants(cluster: &Cluster, node: u64) -> Result<Vec<Merchant>> {
    let get = async |path: String| fetch(cluster, node, ApiRequest::get(&path)).await;
    let (mut cases, mut merchants) = (Vec::new(), Vec::new());
    // A run with a program of an earlier release has no such list.
    let Ok(list) = get(format!("/v1/objects/list/{NAME}")).await else { return Ok(merchants) };
    for state in ["open", "resolved"] {
        let page = get(format!("/v1/cases?queue={NAME}&state={state}&limit=1000")).await?;
        cases.extend(page["cases"].as_array().into_iter().flatten().cloned());
    }
    let entries = list["body"]["entries"].as_array().into_iter().flatten();
    for name in entries.filter_map(|entry| entry["value"].as_str()) {
        let unit = get(format!("/v1/units/{name}")).await?;
        if unit["decisions"].as_array().into_iter().flatten().all(|it| it["test"] == true) {
            continue;
        }
        let probe = json!({ "test": true, "input": { "name": name } });
        let decision =
            fetch(cluster, node, ApiRequest::post("/v1/decisions/screened", &probe)).await?;
        let own: Vec<&Json> =
            cases.iter().filter(|it| it["unit_hash"] == unit["unit_hash"]).collect();
        merchants.push(Merchant {
            name: name.to_owned(),
            has_case: !own.is_empty(),
            is_dismissed: own.iter().any(|case| case["reviews"][0]["dismissed"] == 1),
            is_approved: decision["outcome"] == "approve",
        });
    }
    Ok(merchants)
}
