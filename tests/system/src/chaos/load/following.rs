//! Clients of what follows the journals: a reviewer, and readers of the streams.

use std::convert::Infallible;

use serde_json::json;

use super::{Client, Stop};
use crate::chaos::cases::{LIST, QUEUE, key_of, stream_path};
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;

/// Resolutions for each one that lists its unit.
const LISTED_EVERY: u64 = 5;
/// The most listed units, so that the list stays small enough for the log.
const LISTED_MAX: u64 = 60;
/// Cases for each one that goes to an absent reviewer.
const ASSIGNED_EVERY: u64 = 12;

impl Client {
    /// Takes a case at one node, and resolves or assigns it at another.
    pub(super) async fn review(mut self, stop: Stop) {
        let mut taken_count: u64 = 0;
        while !stop.is_set() {
            self.pause(300).await;
            let node = self.choose_node();
            let next = json!({ "queue": QUEUE });
            let taken = self.send(node, ApiRequest::post("/v1/cases:next", &next)).await;
            let Some((taken, _)) = taken else { continue };
            let Some(id) = taken["case"]["id"].as_u64() else { continue };
            let mut body = json!({ "reason": "fraud", "lease": taken["case"]["lease"]["id"] });
            if taken_count.is_multiple_of(LISTED_EVERY) && taken_count < LISTED_EVERY * LISTED_MAX {
                body["list"] = json!({ "name": LIST, "for": "30d" });
            }
            taken_count += 1;
            let node = self.choose_node();
            if taken_count.is_multiple_of(ASSIGNED_EVERY) {
                let path = format!("/v1/cases/{id}:assign");
                let to = json!({ "to": "absent" });
                if let Some((case, _)) = self.send(node, ApiRequest::post(&path, &to)).await {
                    self.shared.recorder.add(Record::Assigned { case });
                }
                continue;
            }
            let path = format!("/v1/cases/{id}:resolve");
            if let Some((case, _)) = self.send(node, ApiRequest::post(&path, &body)).await {
                self.shared.recorder.add(Record::Resolved { case });
            }
        }
    }

    /// Reads each page of a stream at any node.
    pub(super) async fn read_stream(mut self, name: &'static str) -> Infallible {
        let mut path = stream_path(name, None);
        loop {
            self.pause(800).await;
            let node = self.choose_node();
            let page = self.send_patiently(node, ApiRequest::get(&path)).await;
            let Some((page, at_us)) = page else { continue };
            path = stream_path(name, page["cursor"].as_str());
            let items = page["items"].as_array().into_iter().flatten();
            let mut streams = self.shared.knowledge.streams.lock();
            let stream = streams.entry(name.to_owned()).or_default();
            stream.items.extend(items.map(|item| key_of(name, item)));
            if page["has_gap"] == true {
                stream.gap_us.get_or_insert(at_us);
            }
        }
    }
}
