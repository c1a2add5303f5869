//! Clients that read: decisions, flags, linearizable reads, and pollers of one node.

use std::time::Duration;

use rand::RngExt;
use serde_json::{Value as Json, json};

use super::{Client, Stop, path_of};
use crate::chaos::catalogue::CARDS;
use crate::chaos::history::Kind;
use crate::chaos::http::ApiRequest;

/// Interval between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum decisions that a client remembers for repetition.
const DECIDED_MAX: usize = 60;
/// Polls between two requests for the state hash.
const HASH_EVERY: u64 = 8;

impl Client {
    pub(super) async fn decide(mut self, stop: Stop) {
        while !stop.is_set() {
            let node = self.choose_node();
            if self.rng.random_range(0..6) == 0 {
                let body = json!({ "context": { "targetingKey": "u" } });
                let api_request =
                    ApiRequest::post(path_of(Kind::Flags), &body).within(READ_TIMEOUT);
                self.call(node, Kind::Flags, &body, api_request).await;
            } else {
                self.decide_once(node).await;
            }
            self.pause(40).await;
        }
    }

    pub(super) async fn decide_once(&mut self, node: u64) {
        let known = self.rng.random_range(0..DECIDED_MAX * 8);
        if let Some((node, body)) = self.decided.get(known).cloned() {
            // Repeat an old request. The node may have been killed in between.
            self.ask_decision(node, &body, None).await;
            return;
        }
        let id = self.next_request_id();
        let body = self.decision(&id);
        let wanted = self.shared.knowledge.revision();
        let min_revision = (self.rng.random_range(0..4) == 0).then_some(wanted);
        self.ask_decision(node, &body, min_revision).await;
        if self.decided.len() >= DECIDED_MAX {
            self.decided.pop_front();
        }
        self.decided.push_back((node, body));
    }

    fn decision(&mut self, id: &str) -> Json {
        let amount = self.rng.random_range(0..1_000);
        let mut input = json!({ "amount": amount });
        if self.rng.random_range(0..8) > 0 {
            input["card"] = json!(format!("card-{}", self.rng.random_range(0..CARDS)));
        }
        json!({ "request_id": id, "input": input })
    }

    /// Requests a decision from one node.
    async fn ask_decision(&self, node: u64, body: &Json, min_revision: Option<u64>) {
        let api_request = ApiRequest::post(path_of(Kind::Decision), body).within(READ_TIMEOUT);
        let api_request = ApiRequest { min_revision, ..api_request };
        self.call(node, Kind::Decision, body, api_request).await;
    }

    pub(super) async fn read(mut self, stop: Stop) {
        while !stop.is_set() {
            let node = self.choose_node();
            let path = path_of(Kind::Read);
            self.call(node, Kind::Read, &json!(path), ApiRequest::get(path)).await;
            self.pause(250).await;
        }
    }

    pub(super) async fn poll(self, node: u64, stop: Stop) {
        let mut looks = 0u64;
        while !stop.is_set() {
            looks += 1;
            let hashed = looks.is_multiple_of(HASH_EVERY);
            let path = if hashed { "/v1/status?state_hash=true" } else { path_of(Kind::Status) };
            let api_request = ApiRequest::get(path).within(READ_TIMEOUT);
            self.call(node, Kind::Status, &json!(path), api_request).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Timeout of a read.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
