//! The members of a cluster: joining, promotion, removal and the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{Cluster, NODES_MAX, POLL_INTERVAL, READY_TIMEOUT};
use crate::http::{ApiRequest, ApiResponse};
use crate::topology::Place;

impl Cluster {
    /// Lets a new node join with a token from node `at`. Returns its id once it can be used.
    ///
    /// # Errors
    /// There is no token, or the node does not join.
    pub async fn join(&self, at: u64, voter: bool) -> Result<u64> {
        let place = self.place(at).context("a place for the node")?;
        self.join_at(at, Place { is_voter: voter, ..place }).await
    }

    /// Lets a new node join at a place, as [`join`](Self::join) does.
    ///
    /// # Errors
    /// There is no token, or the node does not join.
    pub async fn join_at(&self, at: u64, place: Place) -> Result<u64> {
        let body = json!({ "voter": place.is_voter });
        let until = Instant::now() + READY_TIMEOUT;
        let token = loop {
            match self.ask(at, ApiRequest::post("/v1/admin/tokens", &body)).await {
                Ok(answer) if answer.status == 200 => break answer.body,
                other => ensure!(Instant::now() < until, "no token: {other:?}"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // The folder's number equals the id that the node gets, unless another node joined
        // meanwhile.
        let id = self.add_next_node(place).await?;
        self.write_settings(id, token["token"].as_str().context("a token")?)?;
        self.restart(id).await?;
        let status = self.ask(id, ApiRequest::get("/v1/status")).await;
        let status = status.map_err(|error| anyhow::anyhow!("{error:?}"))?.body;
        let given = status["cluster"]["node_id"].as_u64();
        ensure!(given == Some(id), "node {id} was given the id {given:?}");
        Ok(id)
    }

    /// Adds the node with the next number at a place, and returns that number.
    pub(super) async fn add_next_node(&self, place: Place) -> Result<u64> {
        let next = (1..=NODES_MAX).find(|id| !self.dir(*id).exists());
        let id = next.context("no number is left for another node")?;
        self.add_node(id).await?;
        self.set_place(id, place)?;
        Ok(id)
    }

    /// Returns the leader that a majority of the nodes reports.
    pub async fn leader(&self) -> Option<u64> {
        let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
        let ids = self.ids();
        for id in &ids {
            // The list of members would wait for other nodes.
            let request = ApiRequest::get("/v1/status").within(Duration::from_secs(2));
            let Ok(answer) = self.ask(*id, request).await else { continue };
            if let Some(leader) = answer.body["cluster"]["leader"].as_u64() {
                *votes.entry(leader).or_default() += 1;
            }
        }
        let (leader, count) = votes.into_iter().max_by_key(|(_, count)| *count)?;
        (count * 2 > ids.len()).then_some(leader)
    }

    /// Returns the voters, as reported by a node.
    pub async fn voters(&self, at: u64) -> Option<Vec<u64>> {
        let answer = self.ask(at, ApiRequest::get("/v1/admin/members")).await.ok()?;
        let peers = answer.body["peers"].as_array()?;
        let voters = peers.iter().filter(|peer| peer["member"]["voter"] == true);
        voters.map(|peer| peer["member"]["node_id"].as_u64()).collect()
    }

    /// Promotes or removes a member through any node (`promote`, `remove`).
    ///
    /// # Errors
    /// No node does it in time; contains the last response.
    pub async fn change_member(&self, id: u64, verb: &str) -> Result<()> {
        let path = format!("/v1/admin/members/{id}:{verb}");
        let until = Instant::now() + Duration::from_secs(30);
        let mut last = String::new();
        // An earlier attempt may have removed the member although it failed for its client.
        let is_removal = matches!(verb, "remove" | "drain");
        let is_gone =
            |answer: &ApiResponse| answer.body["detail"] == format!("node {id} is no member");
        while Instant::now() < until {
            for at in self.ids().into_iter().filter(|at| *at != id && self.is_running(*at)) {
                match self.ask(at, ApiRequest::post(&path, &Json::Null)).await {
                    Ok(answer) if answer.status == 200 => return Ok(()),
                    Ok(answer) if is_removal && !last.is_empty() && is_gone(&answer) => {
                        return Ok(());
                    }
                    Ok(answer) => last = answer.body.to_string(),
                    Err(error) => last = format!("{error:?}"),
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("{verb} of node {id}: {last}")
    }
}
