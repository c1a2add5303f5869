//! A node that comes back at another address.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use tokio::time::Instant;

use super::{Cluster, POLL_INTERVAL, READY_TIMEOUT};
use crate::http::ApiRequest;

impl Cluster {
    /// Restarts each node without its links, because a link finds a node by its id and would hide a
    /// move. Returns the settings as they were.
    ///
    /// # Errors
    /// A node does not stop or start.
    pub async fn bypass_links(&self) -> Result<BTreeMap<u64, String>> {
        let (mut before, mut direct) = (BTreeMap::new(), BTreeMap::new());
        for id in self.ids() {
            let text = std::fs::read_to_string(self.dir(id).join("node.toml"))?;
            direct.insert(id, text.replace("\npeer_routes = ", "\n# peer_routes = "));
            before.insert(id, text);
        }
        self.restart_with(0, &direct).await?;
        Ok(before)
    }

    /// Restarts nodes in turn with these settings, beginning with `first`.
    ///
    /// # Errors
    /// A node does not stop or start.
    pub async fn restart_with(&self, first: u64, settings: &BTreeMap<u64, String>) -> Result<()> {
        for (id, text) in settings.range(first..).chain(settings.range(..first)) {
            std::fs::write(self.dir(*id).join("node.toml"), text)?;
            self.terminate(*id).await?;
            self.spawn(*id)?;
            self.wait_ready(*id).await?;
        }
        Ok(())
    }

    /// Kills a node, and starts it at another address. Waits until its own log has that address, which
    /// only a leader that has found it can send.
    ///
    /// # Errors
    /// The node does not start, or is not found.
    pub async fn move_node(&self, id: u64) -> Result<()> {
        let [old, new] = [1, 2].map(|host| format!("127.0.0.{host}:{}", self.port(id) + 1));
        let line = |address: &str| format!("peer_address = {address:?}");
        let file = self.dir(id).join("node.toml");
        std::fs::write(&file, std::fs::read_to_string(&file)?.replace(&line(&old), &line(&new)))?;
        self.kill(id);
        self.spawn(id)?;
        let until = Instant::now() + READY_TIMEOUT;
        loop {
            let members = self.ask(id, ApiRequest::get("/v1/admin/members")).await;
            if members.is_ok_and(|members| members.body["peers"].to_string().contains(&new)) {
                return Ok(());
            }
            ensure!(Instant::now() < until, "no leader finds node {id} at {new}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
