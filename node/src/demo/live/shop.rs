//! The demo's application. It asks for decisions, and reports what becomes of each payment.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value as Json, json};
use verdict_actors::{DecideOptions, DecisionResponse, Handle, NewOutcomeInput, OUTCOMES_MAX};
use verdict_config::TimestampMs;
use verdict_config::definition::{Outcome, RESOLUTION_OUTCOME};
use verdict_config::time::HOUR_MS;
use verdict_decisions::DecideRequest;
use verdict_records::outcomes::record_here;
use verdict_supervision::clock::now;

use super::merchants;
use crate::demo::generate::{GeneratedPayment, Traffic};

pub(super) const FLOW: &str = "payment";
const TIMEOUT: Duration = Duration::from_secs(10);
/// The shares of thieves and of honest customers who fail 3-D Secure.
const THIEVES_FAILING: f64 = 0.7;
const CUSTOMERS_FAILING: f64 = 0.05;

pub(super) struct Shop {
    pub runtime: Handle,
    pub traffic: Traffic,
    /// Outcomes by their time and id, until that time comes. A restart forgets them.
    waiting: BTreeMap<(TimestampMs, String), NewOutcomeInput>,
}

impl Shop {
    pub const fn new(runtime: Handle, traffic: Traffic) -> Self {
        Self { runtime, traffic, waiting: BTreeMap::new() }
    }

    pub async fn decide(&self, flow: &str, input: Map<String, Json>) -> Option<DecisionResponse> {
        let request_id = Some(format!("{flow}-{:012x}", rand::random::<u64>() >> 16));
        let request = DecideRequest { input, request_id, ..DecideRequest::default() };

        let decided = self.runtime.decide(flow, request, DecideOptions::within(TIMEOUT)).await;
        decided.inspect_err(|error| tracing::debug!(%error, "a generated request failed")).ok()
    }

    pub async fn onboard(&mut self) {
        let input = merchants::application(now().0, || self.traffic.draw());
        self.decide("merchant_onboarding", input).await;
    }

    /// Sends a payment. Its review is left to the user.
    pub async fn pay(&mut self, flow: &str, payment: GeneratedPayment) {
        let decided = self.decide(flow, payment.input.clone()).await;
        if let Some(decided) = decided.filter(|decided| decided.outcome != Outcome::Review) {
            self.follow(&payment, &decided.decision_id, decided.outcome);
        }
    }

    /// Plans the outcomes of a payment. Only one that goes through gets its chargeback.
    pub fn follow(&mut self, payment: &GeneratedPayment, id: &str, outcome: Outcome) {
        let goes_through = match outcome {
            Outcome::Approve => true,
            Outcome::Challenge => {
                let share =
                    if payment.fraud.is_some() { THIEVES_FAILING } else { CUSTOMERS_FAILING };
                let has_failed = self.traffic.draw() < share;
                if has_failed {
                    self.plan(id, "three_ds", json!("failed"), payment.at);
                }
                !has_failed
            }
            Outcome::Review => {
                let at = TimestampMs(payment.at.0 + HOUR_MS).min(now());
                self.plan(id, RESOLUTION_OUTCOME, json!(payment.reviewer_rejects), at);
                !payment.reviewer_rejects
            }
            Outcome::Decline | Outcome::Block => false,
        };

        if let Some(at) = payment.chargeback_at.filter(|_| goes_through) {
            let amount = payment.input.get("amount").and_then(Json::as_str);
            self.plan(
                id,
                "chargeback",
                json!(amount.and_then(|text| text.parse::<f64>().ok())),
                at,
            );
        }
    }

    pub fn plan(&mut self, decision_id: &str, metric: &str, value: Json, at: TimestampMs) {
        let outcome = NewOutcomeInput {
            id: format!("{metric}-{decision_id}"),
            decision_id: Some(decision_id.to_owned()),
            unit: None,
            metric: metric.to_owned(),
            value,
            at: Some(at),
            source: Some("generated".to_owned()),
            key: None,
            is_forwarded: false,
        };

        self.waiting.insert((at, outcome.id.clone()), outcome);
        if self.waiting.len() > OUTCOMES_MAX {
            self.waiting.pop_last();
        }
    }

    /// Reports the outcomes whose time has come.
    pub async fn report(&mut self) {
        let later = self.waiting.split_off(&(now(), String::new()));
        let due: Vec<_> = std::mem::replace(&mut self.waiting, later).into_values().collect();

        if !due.is_empty()
            && let Err(error) = record_here(&self.runtime, None, due).await
        {
            tracing::warn!(%error, "generated outcomes were refused: check the demo's label");
        }
    }
}
