//! A shop whose model reads the amount, and the steps from its decisions to a set.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value as Json, json};
use verdict_actors::{Handle, NewOutcomeInput, Proposal, Runtime, RuntimeOptions};
use verdict_config::accepted::add_to_reason;
use verdict_config::definition::SetQuery;
use verdict_config::model::ModelValue;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Author, Change, ChangeSet, MemoryLog};
use verdict_learning::set::TrainingSet;
use verdict_sets::{Journals, Page, PageRequest, SetError, TrainingSets, plan_query};

use crate::models::{TestLoader, model, model_object};
use crate::support::{Node, decide, now, put, request};

/// The source of distinct ids for changes and outcomes.
static SEQUENCE: AtomicU32 = AtomicU32::new(0);

fn next_id() -> String {
    format!("id-{}", SEQUENCE.fetch_add(1, Ordering::Relaxed))
}

fn merged(mut base: Json, keys: Json) -> Json {
    base.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    base
}

/// Returns the flow with further keys. The card `stolen` is blocked before the model runs.
pub fn flow(keys: Json) -> Change {
    let base = json!({
        "flow": "shop", "unit": "card", "label": "fraud", "rules": ["guards"],
        "fields": {
            "card": {"type": "symbol"}, "amount": {"type": "int"}, "shop": {"type": "symbol"},
            "holder": {"type": "string", "sensitive": true}
        },
        "models": {"risk": {"model": "risk", "label": "bad"}}
    });
    put(ObjectKind::Flow, "shop", &merged(base, keys))
}

/// Returns the rules, with one that reads a condition.
pub fn rules(condition: &str) -> Change {
    let rules = json!([
        {"id": "stolen", "when": "card == \"stolen\"", "then": {"outcome": "block", "reason": "STOLEN"}},
        {"id": "other", "when": condition, "then": {"outcome": "review", "reason": "OTHER"}}
    ]);
    put(
        ObjectKind::RuleSet,
        "guards",
        &json!({"rule_set": "guards", "flow": "shop", "rules": rules}),
    )
}

pub fn label(mature_after: &str, silence: &str) -> Change {
    let outcomes = json!([
        {"outcome": "review", "values": ["fraud"], "means": "positive"},
        {"outcome": "review", "values": ["fine"], "means": "negative"},
        {"outcome": "chargeback", "means": "positive"}
    ]);
    let label = json!({
        "label": "fraud", "mature_after": mature_after, "silence": silence, "outcomes": outcomes
    });
    put(ObjectKind::Label, "fraud", &label)
}

pub async fn shop(node_id: u16) -> Node {
    let folder = tempfile::tempdir().unwrap();
    let log = MemoryLog::new(Arc::default(), now);
    let mut options = RuntimeOptions::new(folder.path(), Arc::new(log));
    (options.node_id, options.rules_workers, options.inference.small.threads) = (node_id, 1, 1);
    options.journal.segment_bytes = 64 << 10;
    options.loader = Some(Arc::new(TestLoader));
    let handle = Runtime::start(options).await.unwrap().0;
    let alias = put(ObjectKind::Alias, "risk", &json!({"model": "first"}));
    let objects = [model("first"), alias, label("0s", "unknown"), rules("amount > 9999")];
    publish(&handle, objects.into_iter().chain([flow(json!({}))])).await;
    Node { handle, folder }
}

/// Applies changes. The shop's flow marks a field, and some tests need it without that mark.
pub async fn publish(handle: &Handle, changes: impl IntoIterator<Item = Change>) {
    let why = add_to_reason("a test", &["sensitive_removed"]);
    let change_set = ChangeSet::new(next_id(), why, changes.into_iter().collect());
    let proposal = Proposal { change_set, author: Author::named("test") };
    handle.changes().propose(proposal).await.unwrap();
}

/// Returns a time after everything that has happened, and before everything that follows.
pub async fn boundary() -> TimestampMs {
    let at = TimestampMs(now().0 + 1);
    while now() <= at {
        tokio::task::yield_now().await;
    }
    at
}

/// Makes a decision in a millisecond of its own, and returns its id.
pub async fn pay(handle: &Handle, input: Json) -> String {
    boundary().await;
    decide(handle, "shop", request(input)).await.unwrap().decision_id.to_string()
}

pub fn review(decision: &str, value: &str) -> NewOutcomeInput {
    let outcome =
        json!({"id": next_id(), "decision_id": decision, "metric": "review", "value": value});
    serde_json::from_value(outcome).unwrap()
}

pub async fn report(handle: &Handle, outcome: NewOutcomeInput) {
    handle.outcomes().record_outcomes(vec![outcome]).await.unwrap();
}

/// Makes a decision that a review finds fine.
pub async fn pay_labelled(handle: &Handle, input: Json) {
    report(handle, review(&pay(handle, input).await, "fine")).await;
}

/// Plans a set as of now, for a learning object with further keys.
pub async fn plan(handle: &Handle, keys: Json) -> Result<SetQuery, SetError> {
    let definition = merged(json!({"learning": "risk", "flow": "shop"}), keys);
    let (definition, champion) =
        (serde_json::from_value(definition).unwrap(), model_object("first"));
    plan_query(&handle.log().catalogue(), &definition, &champion.manifest, boundary().await)
}

/// Nodes by their ids, from 1. Pages pass through the encoding of messages.
struct Nodes<'a>(&'a [&'a Handle]);

impl Journals for Nodes<'_> {
    async fn read_page(
        &self,
        node: u64,
        query: &SetQuery,
        request: PageRequest,
    ) -> Result<Page, SetError> {
        let query = serde_json::from_str(&serde_json::to_string(query).unwrap()).unwrap();
        let handle = self.0[usize::try_from(node).unwrap() - 1];
        let page = TrainingSets::new(handle).read_set_page(query, request).await?;
        let bytes = bincode::serde::encode_to_vec(page, bincode::config::standard()).unwrap();
        Ok(bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).unwrap().0)
    }
}

/// Gathers a set on the first node, from the nodes with the ids in `order`.
pub async fn gather_from(
    nodes: &[&Handle],
    order: &[u16],
    query: &SetQuery,
) -> Result<TrainingSet, SetError> {
    let keys: Vec<u64> = order.iter().map(|node| u64::from(*node)).collect();
    TrainingSets::new(nodes[0]).gather_set(query, &keys, &Nodes(nodes)).await
}

pub async fn gather(handle: &Handle, query: &SetQuery) -> TrainingSet {
    gather_from(&[handle], &[1], query).await.unwrap()
}

/// Plans and gathers a set as of now.
pub async fn build(handle: &Handle, keys: Json) -> TrainingSet {
    gather(handle, &plan(handle, keys).await.unwrap()).await
}

/// Returns the cells of a column as a JSON array.
pub fn column(set: &TrainingSet, position: usize) -> Json {
    let as_json = |cell: &ModelValue| match cell {
        ModelValue::Missing => Json::Null,
        ModelValue::Text(text) => json!(text),
        ModelValue::Number(number) => serde_json::from_str(&number.to_string()).unwrap(),
    };
    set.rows.iter().map(|row| as_json(&row.cells[position])).collect()
}

pub fn labels(set: &TrainingSet) -> Vec<&str> {
    set.rows.iter().map(|row| row.label.as_str()).collect()
}

pub fn left_out(set: &TrainingSet) -> Json {
    json!(set.manifest.left_out)
}
