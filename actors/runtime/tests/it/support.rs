//! A small catalogue, and a runtime that serves it from a temporary folder.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_actors::search::{Reader, Search, View};
use verdict_actors::{
    DecideOptions, DecisionResponse, Handle, Proposal, Proposed, Runtime, RuntimeError,
    RuntimeOptions,
};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, MemoryLog};
use verdict_decisions::DecideRequest;
use verdict_inference::ModelLoader;
pub use verdict_test_support::until;

pub const TIMEOUT: Duration = Duration::from_secs(20);

#[allow(clippy::disallowed_methods, reason = "of a test")]
pub fn now() -> TimestampMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    TimestampMs(i64::try_from(since.as_millis()).unwrap())
}

/// A started runtime with its folder.
pub struct Node {
    pub handle: Handle,
    pub folder: tempfile::TempDir,
}

async fn open(
    folder: &Path,
    catalogue: Arc<Catalogue>,
    loader: Option<Arc<dyn ModelLoader>>,
) -> Handle {
    let log = MemoryLog::new(catalogue, now);
    let mut options = RuntimeOptions::new(folder, Arc::new(log));
    options.rules_workers = 2;
    options.inference.small.threads = 1;
    options.loader = loader;
    Runtime::start(options).await.unwrap().0
}

pub async fn node(loader: Option<Arc<dyn ModelLoader>>, changes: Vec<Change>) -> Node {
    let folder = tempfile::tempdir().unwrap();
    let handle = open(folder.path(), Arc::default(), loader).await;
    propose(&handle, "first", changes).await.unwrap();
    Node { handle, folder }
}

/// Starts a drained node again, with its folder and its catalogue.
pub async fn restart(node: Node) -> Node {
    let Node { handle, folder } = node;
    let catalogue = handle.log().catalogue();
    drop(handle);
    Node { handle: open(folder.path(), catalogue, None).await, folder }
}

pub async fn payment_node() -> Node {
    node(None, payment()).await
}

pub fn put(kind: ObjectKind, name: &str, body: &Json) -> Change {
    Change::put(kind, name, body.to_string().into_bytes())
}

pub fn payment() -> Vec<Change> {
    vec![
        put(ObjectKind::Flow, "payment", &payment_flow()),
        put(ObjectKind::RuleSet, "payment_risk", &payment_rules(1_000)),
        put(ObjectKind::List, "blocked_cards", &json!({"entries": [{"value": "stolen"}]})),
    ]
}

pub fn payment_flow() -> Json {
    json!({
        "flow": "payment",
        "unit": "card",
        "fields": {
            "card": {"type": "symbol", "need": "required"},
            "amount": {"type": "decimal", "need": "required"},
            "holder": {"type": "string", "sensitive": true}
        },
        "rules": ["payment_risk"],
        "record": "async"
    })
}

pub fn payment_rules(limit: u32) -> Json {
    json!({
        "rule_set": "payment_risk",
        "flow": "payment",
        "rules": [
            {
                "id": "large",
                "when": format!("amount > {limit}"),
                "then": {"outcome": "review", "reason": "LARGE"},
                "tests": [
                    {"given": {"card": "a", "amount": "1000000"}, "expect": {"hit": true}},
                    {"given": {"card": "a", "amount": "1"}, "expect": {"hit": false}}
                ]
            },
            {
                "id": "velocity",
                "when": "window_count(\"1h\", card) >= 2",
                "then": {"outcome": "decline", "reason": "VELOCITY"}
            },
            {
                "id": "blocked",
                "when": "listed(\"blocked_cards\", card)",
                "then": {"outcome": "decline", "reason": "BLOCKED_CARD"}
            }
        ]
    })
}

pub async fn propose(
    handle: &Handle,
    request_id: &str,
    changes: Vec<Change>,
) -> Result<Proposed, RuntimeError> {
    let change_set = ChangeSet::new(request_id, "a test", changes);
    handle.changes().propose(Proposal { change_set, author: Author::named("test") }).await
}

pub fn request(input: Json) -> DecideRequest {
    let Json::Object(input) = input else { panic!("an object") };
    DecideRequest { input, ..DecideRequest::default() }
}

pub async fn decide(
    handle: &Handle,
    flow: &str,
    request: DecideRequest,
) -> Result<DecisionResponse, RuntimeError> {
    handle.decide(flow, request, DecideOptions::within(TIMEOUT)).await
}

/// Returns the first page of a search as JSON.
pub async fn found(handle: &Handle, search: Search, sees_sensitive: bool, view: View) -> Vec<Json> {
    let reader = Reader { sees_sensitive, ..Reader::default() };
    let page = handle.records().page(search, reader, view).await.unwrap();
    page.lines.iter().map(|line| line.json.parse().unwrap()).collect()
}

pub fn json_of(answer: &DecisionResponse) -> Json {
    serde_json::from_slice(&answer.json).unwrap()
}
