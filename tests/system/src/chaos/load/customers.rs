//! The client of the customers: a decision at one node, then an outcome or an erasure at any node.

use std::collections::VecDeque;
use std::time::Duration;

use hyper::Method;
use serde_json::{Value as Json, json};

use super::{Client, Stop};
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::records::{self, ERASABLE, FLOW, Sequel, Visit};

/// Customers for each one that is erased.
const ERASED_EVERY: u64 = 4;
/// Customers for each one whose decision is `review`.
const REVIEWED_EVERY: u64 = 3;
/// Every second erasure waits behind so many others, so that cases and backups have its unit.
const WAITING_MAX: usize = 8;
/// A paused node must not stop the only client for long.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    pub(super) async fn visit(mut self, may_erase: bool, stop: Stop) {
        let path = format!("/v1/decisions/{FLOW}");
        let mut waiting = VecDeque::new();
        while !stop.is_set() {
            self.pause(120).await;
            let (request_id, node) = (self.next_request_id(), self.choose_node());
            let (sequel, mark) = match may_erase && self.number.is_multiple_of(ERASED_EVERY) {
                true => (Sequel::Erasure, ERASABLE),
                false => (Sequel::Outcome, "kept"),
            };
            let input =
                records::input(mark, self.number, self.number.is_multiple_of(REVIEWED_EVERY));
            let body = json!({ "request_id": request_id, "input": input });
            let decided = self.send(node, ApiRequest::post(&path, &body)).await;
            let Some((decision, end_us)) = decided else { continue };
            let visit = Visit { node, input, decision, end_us, sequel, acknowledged_us: None };
            if sequel == Sequel::Erasure && self.number.is_multiple_of(2 * ERASED_EVERY) {
                waiting.push_back(visit);
            } else {
                self.send_sequel(visit).await;
            }
            if waiting.len() > WAITING_MAX
                && let Some(oldest) = waiting.pop_front()
            {
                self.send_sequel(oldest).await;
            }
        }
        for visit in waiting {
            self.send_sequel(visit).await;
        }
    }

    /// Sends the outcome or the erasure of a visit, and records the visit.
    async fn send_sequel(&mut self, visit: Visit) {
        let (id, node) = (&visit.decision["decision_id"], self.choose_node());
        let outcome = json!({ "id": id, "decision_id": id, "metric": "note", "value": 1 });
        let outcomes = json!({ "outcomes": [outcome] });
        let unit = format!("/v1/units/{}", visit.unit());
        let request = match visit.sequel {
            Sequel::Outcome => ApiRequest::post("/v1/outcomes", &outcomes),
            Sequel::Erasure => ApiRequest { method: Method::DELETE, ..ApiRequest::get(&unit) },
        };
        let acknowledged_us = self.send(node, request).await.map(|(_, at_us)| at_us);
        self.shared.recorder.add(Record::Visit(Visit { acknowledged_us, ..visit }));
    }

    /// Returns the body and the time of a successful response that comes soon.
    pub(super) async fn send(&self, node: u64, request: ApiRequest<'_>) -> Option<(Json, u64)> {
        self.send_patiently(node, request.within(TIMEOUT)).await
    }

    /// Returns the body and the time of a successful response.
    pub(super) async fn send_patiently(
        &self,
        node: u64,
        request: ApiRequest<'_>,
    ) -> Option<(Json, u64)> {
        let response = self.shared.cluster.ask(node, request).await.ok()?;
        (response.status / 100 == 2).then(|| (response.body, self.shared.recorder.now_us()))
    }
}
