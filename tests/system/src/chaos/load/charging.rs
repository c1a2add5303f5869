//! The client whose payments show what a window has counted.

use rand::RngExt;
use serde_json::{Value as Json, json};
use verdict_harness::tally;

use super::{Client, Stop};
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::windows::{self, Charge, POSITIONS, Sum};

/// Cards in use at once. The later ones pay seldom, so that they outlast a fault.
const LANES: usize = 3;

impl Client {
    pub(super) async fn charge(mut self, pause_ms: u64, stop: Stop) {
        let mut lanes = [(0, POSITIONS); LANES];
        while !stop.is_set() {
            self.pause(pause_ms).await;
            let lane = (self.rng.random::<u32>().trailing_zeros() as usize).min(LANES - 1);
            if lanes[lane].1 == POSITIONS {
                self.number += 1;
                lanes[lane] = (self.number, 0);
            }
            let (card, position) = lanes[lane];
            lanes[lane].1 += 1;
            let path = format!("/v1/decisions/{}", windows::flow_of(card));
            let node = self.choose_node();
            let body = json!({ "input": windows::input(card, position) });
            let begin_us = self.shared.recorder.now_us();
            let decided = self.send(node, ApiRequest::post(&path, &body)).await;
            let end_us = self.shared.recorder.now_us();
            let sum = decided.and_then(|(decision, _)| sum_of(&decision));
            let charge = Charge { card, position, node, begin_us, end_us, sum };
            self.shared.recorder.add(Record::Charge(charge));
        }
    }
}

fn sum_of(decision: &Json) -> Option<Sum> {
    Some(Sum {
        value: tally::value(decision, "window")?,
        lag_ms: decision["windows"]["lag_ms"].as_u64()?,
        is_marked: !decision["degraded"].as_array()?.is_empty(),
    })
}
