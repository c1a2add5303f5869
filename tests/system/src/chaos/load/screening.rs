//! The client that onboards merchants, lists their owners, and dismisses some of the hits.

use rand::RngExt;
use serde_json::json;

use super::{Client, Stop};
use crate::chaos::history::Kind;
use crate::chaos::http::ApiRequest;
use crate::chaos::screening::{NAME, list, objects};

/// The newest owners, which the list keeps.
const LISTED_MAX: usize = 40;

impl Client {
    pub(super) async fn screen(mut self, stop: Stop) {
        let (mut names, first) = (Vec::new(), self.body(objects()));
        self.settle(Kind::Change, &first, 20).await;
        while !stop.is_set() {
            self.pause(6_000).await;
            let name: String = (0..12).map(|_| self.rng.random_range('a'..='z')).collect();
            let (node, request) = (self.choose_node(), json!({ "input": { "name": name } }));
            if self.send(node, ApiRequest::post("/v1/decisions/screened", &request)).await.is_none()
            {
                continue;
            }
            names.push(name);
            names.drain(..names.len().saturating_sub(LISTED_MAX));
            let change = self.body(vec![list(&names)]);
            self.settle(Kind::Change, &change, 3).await;
            if self.rng.random_bool(0.5) {
                self.dismiss(node).await;
            }
        }
    }

    async fn dismiss(&self, node: u64) -> Option<()> {
        let (next, _) =
            self.send(node, ApiRequest::post("/v1/cases:next", &json!({ "queue": NAME }))).await?;
        let path = format!("/v1/decisions/{}", next["case"]["decisions"][0].as_str()?);
        let (record, _) = self.send(node, ApiRequest::get(&path)).await?;
        let review =
            json!({ "reason": "unclear", "dismiss": [{ "party": 0, "entry_id": record["unit"] }] });
        let path = format!("/v1/cases/{}:resolve", next["case"]["id"]);
        self.send(node, ApiRequest::post(&path, &review)).await.map(drop)
    }
}
