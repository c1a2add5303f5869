//! Clients that pay at each node, and report the labels.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::oracle::Call;
use super::payments::Payment;
use super::shop::{NODES, REQUEST_TIMEOUT, Shop};
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::http::ApiRequest;

/// The time between two payments at one node: 1,000 a second in all.
const PAYMENT_INTERVAL: Duration = Duration::from_millis(3);
/// The number of labels in one request.
const LABELS_TOGETHER: usize = 25;

/// The running clients. Dropping this ends them.
pub struct Load {
    clients: JoinSet<Result<()>>,
    is_stopped: watch::Sender<bool>,
}

/// Starts one client for each node.
pub fn start(shop: &Shop) -> Load {
    let (mut clients, is_stopped) = (JoinSet::new(), watch::Sender::new(false));
    for node in NODES {
        let (cluster, calls) = (Arc::clone(&shop.cluster), Arc::clone(&shop.calls));
        let (is_stopped, print) = (is_stopped.subscribe(), shop.print);
        clients.spawn(async move {
            let result = pay(&cluster, node, &calls, &is_stopped).await;
            result.inspect_err(|error| print(&format!("The client of node {node} ends: {error}")))
        });
    }
    Load { clients, is_stopped }
}

impl Load {
    /// Ends the clients. Fails if a running node has refused a payment.
    pub async fn stop(self) -> Result<()> {
        self.is_stopped.send_replace(true);
        self.clients.join_all().await.into_iter().collect()
    }
}

async fn pay(
    cluster: &Cluster,
    node: u64,
    calls: &Mutex<Vec<Call>>,
    is_stopped: &watch::Receiver<bool>,
) -> Result<()> {
    let mut pace = tokio::time::interval(PAYMENT_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut labels, mut is_down): (Vec<Json>, _) = (Vec::new(), false);
    for number in (node..).step_by(NODES.len()).take_while(|_| !*is_stopped.borrow()) {
        pace.tick().await;
        let payment = Payment::numbered(number);
        let body = payment.request();
        let request = ApiRequest::post("/v1/decisions/checkout", &body).within(REQUEST_TIMEOUT);
        let response = cluster.ask(node, request).await;
        is_down |= !cluster.is_running(node);
        match response {
            Ok(response) if response.status == 200 => {
                is_down = false;
                labels.push(payment.review(&response.body));
                calls.lock().push(Call::new(node, payment, &response.body, Instant::now())?);
            }
            _ if is_down => tokio::time::sleep(POLL_INTERVAL).await,
            other => bail!("a payment failed: {other:?}"),
        }
        // A node without a majority acknowledges no outcome, so the client keeps them.
        if !labels.is_empty() && labels.len().is_multiple_of(LABELS_TOGETHER) {
            let count = labels.len().min(20 * LABELS_TOGETHER);
            let body = json!({ "outcomes": labels[..count] });
            let request = ApiRequest::post("/v1/outcomes", &body).within(Duration::from_secs(1));
            match cluster.ask(node, request).await {
                Ok(response) if response.status == 200 => drop(labels.drain(..count)),
                Ok(response) => ensure!(response.status >= 500, "labels: {}", response.body),
                Err(_) => {}
            }
        }
    }
    Ok(())
}
