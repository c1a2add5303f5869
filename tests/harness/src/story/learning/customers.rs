//! Customers who pay at all nodes, and the reviews of their payments.

use std::cell::Cell;

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};

use crate::http::ApiRequest;
use crate::story::payments::{Payment, World};
use crate::story::shop::{NODES, Shop};

/// The payments in one request.
const TOGETHER: u64 = 100;

/// The source of payments. Each has a new card.
pub struct Customers<'a> {
    shop: &'a Shop,
    /// A revision that has the flow.
    revision: u64,
    count: Cell<u64>,
}

impl<'a> Customers<'a> {
    pub async fn new(shop: &'a Shop) -> Result<Self> {
        let flow = shop.ask(1, ApiRequest::get("/v1/objects/flow/checkout")).await?;
        Ok(Self {
            shop,
            revision: flow["revision"].as_u64().context("a revision")?,
            count: Cell::new(0),
        })
    }

    /// Returns the number of payments so far.
    pub const fn count(&self) -> u64 {
        self.count.get()
    }

    /// Sends payments, a multiple of 100, and then their labels in a world. Fails if a decision is
    /// degraded.
    pub async fn pay(&self, count: u64, world: &World, source: Option<&str>) -> Result<()> {
        for _ in 0..count / TOGETHER {
            let first = self.count.replace(self.count() + TOGETHER);
            let node = NODES[(first / TOGETHER) as usize % NODES.len()];
            let payments: Vec<_> =
                (first..first + TOGETHER).map(|it| Payment::in_world(it, world)).collect();
            let body =
                json!({ "items": payments.iter().map(Payment::request).collect::<Vec<_>>() });
            let request = ApiRequest::post("/v1/decisions/checkout:batch", &body);
            let response = self.shop.ask(node, request.at_least(self.revision)).await?;
            let mut outcomes: Vec<Json> = Vec::new();
            for (payment, decision) in
                payments.iter().zip(response["items"].as_array().context("items")?)
            {
                ensure!(decision["degraded"] == json!([]), "a decision is degraded: {decision}");
                let mut review = payment.review(decision);
                source.iter().for_each(|source| review["source"] = json!(source));
                outcomes.push(review);
            }
            self.shop
                .ask(node, ApiRequest::post("/v1/outcomes", &json!({ "outcomes": outcomes })))
                .await?;
        }
        Ok(())
    }
}
