//! A copy in Valkey of the marks that concern its counts.
//!
//! A restore replaces the nodes' ledgers, while Valkey keeps counts that they knew to be wrong. The copy
//! lasts exactly as long as those counts, and a restored node turns it into a doubt. A second hash has what
//! any later node needs to recognise an event that is sent again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use redis::{RedisResult, cmd};
use verdict_supervision::spawn;

use super::Valkey;
use super::client::Client;
use crate::windows::filling::{FlowMarks, RepeatRisk};

const INTERVAL: Duration = Duration::from_secs(1);
/// The lane with the hash, which has a field for each journal.
const LANE: usize = 0;

impl Valkey {
    pub(super) async fn share_marks(&self) {
        let mut is_first = true;
        let mut has_stored = false;

        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(client) = self.client.load_full() else { continue };

            if let Err(error) = self.exchange_risk(&client).await {
                tracing::debug!(%error, "the risk of repeats cannot be copied to Valkey");
            }

            match self.exchange_marks(&client, is_first, has_stored).await {
                Ok(Some(has_marks)) => {
                    is_first = false;
                    has_stored = has_marks;
                }
                Ok(None) => {}
                Err(error) => tracing::debug!(%error, "the marks cannot be copied to Valkey"),
            }
        }
    }

    async fn exchange_risk(&self, client: &Client) -> RedisResult<()> {
        let key = client.lane_keys(LANE).repeat_risk();
        let own_id = self.journal.id().0;
        let fields: BTreeMap<u64, Vec<u8>> = client.query(LANE, cmd("HGETALL").arg(&key)).await?;
        let has_doubts =
            self.filling.has_counts_of_lost_records() || self.filling.has_doubted_resends();
        if fields.is_empty() && !has_doubts {
            return Ok(());
        }

        let mut stored = RepeatRisk::default();
        for (journal, bytes) in &fields {
            match serde_json::from_slice(bytes) {
                Ok(risk) => stored.merge(&risk),
                Err(error) => {
                    tracing::debug!(%error, journal, "ignored an unreadable risk in Valkey")
                }
            }
        }

        let filling = Arc::clone(&self.filling);
        let born_ms = self.born_ms();
        let exchange = move || filling.exchange_risk(&stored, born_ms);
        let Ok(own) = spawn::blocking("valkey", exchange).await else { return Ok(()) };

        let bytes = own.and_then(|own| serde_json::to_vec(&own).ok());
        match bytes {
            _ if bytes.as_ref() == fields.get(&own_id) => Ok(()),
            Some(bytes) => client.query(LANE, cmd("HSET").arg(&key).arg(own_id).arg(bytes)).await,
            None => client.query(LANE, cmd("HDEL").arg(&key).arg(own_id)).await,
        }
    }

    /// Returns whether Valkey now has marks of this node; `None` if the node is not ready.
    async fn exchange_marks(
        &self,
        client: &Client,
        is_first: bool,
        has_stored: bool,
    ) -> RedisResult<Option<bool>> {
        // Before it has read the lanes, the node cannot know whether Valkey is older than its restore.
        if is_first && self.lanes_down() > 0 {
            return Ok(None);
        }

        let key = client.lane_keys(LANE).marks();
        let mut stored = BTreeMap::new();
        if is_first || self.filling.has_counts_of_lost_records() {
            let fields: BTreeMap<u64, Vec<u8>> =
                client.query(LANE, cmd("HGETALL").arg(&key)).await?;
            for (journal, bytes) in fields {
                let marks = serde_json::from_slice::<FlowMarks>(&bytes).inspect_err(|error| {
                    tracing::warn!(%error, journal, "ignored unreadable marks in Valkey");
                });
                stored.insert(journal, marks.unwrap_or_default());
            }
        }

        let own_id = self.journal.id().0;
        let is_stored = has_stored || stored.contains_key(&own_id);

        let filling = Arc::clone(&self.filling);
        let adopt = move || filling.adopt_marks(stored, is_first);
        let Ok(Some(shared)) = spawn::blocking("valkey", adopt).await else { return Ok(None) };

        // The write repeats, because Valkey may have been emptied or set back.
        if !shared.own.is_empty() {
            let bytes = serde_json::to_vec(&shared.own).unwrap_or_default();
            client.query::<u64>(LANE, cmd("HSET").arg(&key).arg(own_id).arg(bytes)).await?;
        } else if is_stored {
            client.query::<u64>(LANE, cmd("HDEL").arg(&key).arg(own_id)).await?;
        }

        if !shared.adopted.is_empty() {
            client.query::<u64>(LANE, cmd("HDEL").arg(&key).arg(&shared.adopted)).await?;
        }
        Ok(Some(!shared.own.is_empty()))
    }
}
