//! Check that a cluster has converged after its faults were repaired.

use anyhow::Result;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{CHECK_TIMEOUT, CONVERGE_TIMEOUT, FaultRunner};
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::history::{Kind, Record, Reply};
use crate::chaos::http::ApiRequest;

impl FaultRunner {
    /// Waits until every node is ready, accepts a change, serves all accepted changes, and is not
    /// stale.
    ///
    /// # Errors
    /// A node ended by itself, or the timeout passed. The history records it as well.
    pub async fn converge(&mut self, name: &str) -> Result<()> {
        let begun = Instant::now();
        let mut failure = "nothing was looked at".to_owned();
        while begun.elapsed() < CONVERGE_TIMEOUT {
            if let Some((id, log)) = self.cluster().find_ended() {
                failure = format!("node {id} ended by itself: {log}");
                break;
            }
            match self.check_convergence().await {
                Ok(()) => {
                    self.record_convergence(name, begun, None);
                    return Ok(());
                }
                Err(why) => failure = why,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.record_convergence(name, begun, Some(failure.clone()));
        anyhow::bail!("after {name}: {failure}")
    }

    pub(super) fn record_convergence(&self, name: &str, begun: Instant, failure: Option<String>) {
        let took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.shared.recorder.add(Record::Converged { name: name.to_owned(), took_ms, failure });
    }

    async fn check_convergence(&mut self) -> Result<(), String> {
        let ids = self.cluster().ids();
        for id in &ids {
            let ready =
                self.cluster().ask(*id, ApiRequest::get("/readyz").within(CHECK_TIMEOUT)).await;
            match ready {
                Ok(answer) if answer.status == 200 => {}
                other => return Err(format!("node {id} is not ready: {other:?}")),
            }
        }
        let mut revision = self.shared.knowledge.revision();
        // The changes go out together, because each takes several round trips between regions.
        let mut probes = JoinSet::new();
        for &id in &ids {
            self.probes += 1;
            let body = json!({
                "request_id": format!("probe-{}-{:x}", self.probes, self.seed), "why": "probe",
                "changes": [{ "kind": "setting", "name": "probe", "op": "put",
                    "body": { "n": self.probes } }],
            });
            let mut client = self.shared.client(format!("probe{id}"), self.seed ^ self.probes);
            probes.spawn(async move {
                // Some attempts get a timeout that is too short for the distance.
                for _ in 0..2 {
                    let reply = client.try_change(Kind::Change, &body, id).await;
                    if !matches!(reply, Reply::Unknown { .. }) {
                        return (id, reply);
                    }
                }
                (id, client.try_change(Kind::Change, &body, id).await)
            });
        }
        for (id, reply) in probes.join_all().await {
            match reply {
                Reply::Ok { body, .. } => {
                    revision = revision.max(body["revision"].as_u64().unwrap_or(0));
                }
                other => return Err(format!("node {id} takes no change: {other:?}")),
            }
        }
        for id in &ids {
            let api_request =
                ApiRequest::get("/v1/status").at_least(revision).within(CHECK_TIMEOUT);
            match self.cluster().ask(*id, api_request).await {
                Ok(answer) if answer.status == 200 && answer.body["stale"] == false => {}
                Ok(answer) if answer.status == 200 => return Err(format!("node {id} is stale")),
                other => {
                    let reported = other.map(|answer| answer.body.to_string());
                    return Err(format!(
                        "node {id} does not serve revision {revision}: {reported:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}
