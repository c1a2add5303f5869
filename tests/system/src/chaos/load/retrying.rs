//! The client that sends each request twice, as if it had lost the first response.

use std::collections::VecDeque;

use rand::RngExt;
use serde_json::json;
use verdict_harness::tally;

use super::{Client, Stop};
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::retries::{Attempt, FLOW, Retried};

/// The requests that wait for a late retry, so that a fault often begins between two attempts.
const WAITING_MAX: usize = 4;

impl Client {
    pub(super) async fn retry(mut self, stop: Stop) {
        let mut waiting = VecDeque::new();
        while !stop.is_set() {
            self.pause(400).await;
            let request_id = self.next_request_id();
            let Some(first) = self.attempt(&request_id).await else { continue };
            waiting.push_back((request_id, first));
            // An early retry overtakes the batch.
            let due = match self.rng.random_bool(0.5) {
                true => waiting.pop_back(),
                false if waiting.len() > WAITING_MAX => waiting.pop_front(),
                false => None,
            };
            if let Some((request_id, first)) = due
                && let Some(second) = self.attempt(&request_id).await
            {
                self.shared.recorder.add(Record::Retried(Retried { request_id, first, second }));
            }
        }
    }

    async fn attempt(&mut self, request_id: &str) -> Option<Attempt> {
        let (node, path) = (self.choose_node(), format!("/v1/decisions/{FLOW}"));
        let body = json!({ "request_id": request_id, "input": { "card": request_id } });
        let begin_us = self.shared.recorder.now_us();
        let (decision, end_us) = self.send(node, ApiRequest::post(&path, &body)).await?;
        Some(Attempt {
            node,
            begin_us,
            end_us,
            decision_id: decision["decision_id"].as_str()?.to_owned(),
            count: tally::value(&decision, "window_count")?,
            is_partial: decision["windows"]["partial"].as_bool()?,
        })
    }
}
