//! Nodes that share a secret, so that an empty one takes the place of a lost one by itself.

use anyhow::{Context, Result};

use super::Cluster;

const SECRET: &str = "a secret for one run on loopback, long enough";

impl Cluster {
    /// Restarts each node that does not have the secret yet, with it.
    ///
    /// # Errors
    /// A node does not stop or start.
    pub async fn share_secret(&self) -> Result<()> {
        for id in self.ids() {
            if !std::fs::read_to_string(self.dir(id).join("node.toml"))?.contains(SECRET) {
                self.write_settings_with_peers(id, &format!("machine-{id}"))?;
                self.terminate(id).await?;
                self.restart(id).await?;
            }
        }
        Ok(())
    }

    /// Starts an empty node with the name of a lost one. Returns its id once it can be used.
    ///
    /// # Errors
    /// The node does not join.
    pub async fn start_successor(&self, lost: u64) -> Result<u64> {
        let id = self.add_next_node(self.place(lost).context("a place for the node")?).await?;
        self.write_settings_with_peers(id, &std::fs::read_to_string(self.dir(lost).join("name"))?)?;
        self.restart(id).await?;
        Ok(id)
    }

    fn write_settings_with_peers(&self, id: u64, name: &str) -> Result<()> {
        self.write_settings(id, "")?;
        let address = |id| self.peer_address(id).to_string();
        let peers: Vec<String> = self.ids().into_iter().map(address).collect();
        let file = self.dir(id).join("node.toml");
        let text = std::fs::read_to_string(&file)?
            .replace("[node]\n", &format!("[node]\nname = {name:?}\n"))
            .replace(
                "[cluster]\n",
                &format!("[cluster]\npeers = {peers:?}\nsecret = {SECRET:?}\n"),
            );
        std::fs::write(self.dir(id).join("name"), name)?;
        Ok(std::fs::write(file, text)?)
    }
}
