//! The client of the customers: a decision at one node, then an outcome or an erasure at any node.

use std::time::Duration;

use hyper::Method;
use serde_json::{Value as Json, json};

use super::{Client, Stop};
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::records::{ERASABLE, FLOW, Sequel, Visit};

/// Customers for each one that is erased.
const ERASED_EVERY: u64 = 4;
/// A paused node must not stop the only client for long.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    pub(super) async fn visit(mut self, may_erase: bool, stop: Stop) {
        let path = format!("/v1/decisions/{FLOW}");
        while !stop.is_set() {
            self.pause(120).await;
            let (request_id, node) = (self.next_request_id(), self.choose_node());
            let (sequel, mark) = match may_erase && self.number.is_multiple_of(ERASED_EVERY) {
                true => (Sequel::Erasure, ERASABLE),
                false => (Sequel::Outcome, "kept"),
            };
            let card = format!("{mark}-card-{}", self.number);
            let input = json!({ "card": card, "holder": format!("{mark}-holder-{}", self.number) });
            let body = json!({ "request_id": request_id, "input": input });
            let decided = self.send(node, ApiRequest::post(&path, &body)).await;
            let Some((decision, end_us)) = decided else { continue };
            let (id, other) = (&decision["decision_id"], self.choose_node());
            let outcome = json!({ "id": id, "decision_id": id, "metric": "note", "value": 1 });
            let (outcomes, unit) = (json!({ "outcomes": [outcome] }), format!("/v1/units/{card}"));
            let request = match sequel {
                Sequel::Outcome => ApiRequest::post("/v1/outcomes", &outcomes),
                Sequel::Erasure => ApiRequest { method: Method::DELETE, ..ApiRequest::get(&unit) },
            };
            let acknowledged_us = self.send(other, request).await.map(|(_, at_us)| at_us);
            let visit = Visit { node, input, decision, end_us, sequel, acknowledged_us };
            self.shared.recorder.add(Record::Visit(visit));
        }
    }

    /// Returns the body and the time of a successful response.
    async fn send(&self, node: u64, request: ApiRequest<'_>) -> Option<(Json, u64)> {
        let response = self.shared.cluster.ask(node, request.within(TIMEOUT)).await.ok()?;
        (response.status / 100 == 2).then(|| (response.body, self.shared.recorder.now_us()))
    }
}
