//! The claims of backfills. Each lane stores a claim before its counts, so it shows who may have sent any.

use std::time::Instant;

use futures::future::try_join_all;
use redis::Cmd;
use verdict_journal::JournalId;
use verdict_rules::window::WindowSeries;
use verdict_windows::valkey::{Key, LANES};

use super::Valkey;
use super::client::Client;
use super::scripts::{CLAIM, SENDERS};
use crate::windows::filling::{BackfillClaim, BackfillClaims};

impl BackfillClaims for Valkey {
    fn is_up(&self) -> bool {
        self.lanes_down() == 0
    }

    fn claim(&self, claim: &BackfillClaim) -> Option<bool> {
        let client = self.client.load_full()?;
        if Some(client.window_key) != self.journal.window_key() {
            return None;
        }

        let add_arguments = |command: &mut Cmd| {
            command.arg(claim.journal).arg(self.journal.id().0);
            command.arg(claim.range.start.0).arg(claim.range.end.0).arg(claim.lifetime_ms);
        };
        let keys: [_; LANES] =
            std::array::from_fn(|lane| [client.lane_keys(lane).claims(claim.window)]);
        let claims =
            (0..LANES).map(|lane| client.run::<bool>(&CLAIM, lane, &keys[lane], add_arguments));

        match tokio::runtime::Handle::current().block_on(try_join_all(claims)) {
            Ok(granted) => Some(!granted.contains(&false)),
            Err(error) => {
                tracing::debug!(%error, "a backfill waits for its claim in Valkey");
                None
            }
        }
    }
}

impl Valkey {
    /// Returns what replicas add to a series, for the absent members that have claimed no backfill of its
    /// window. Call it after the read of the key, which then has none of these events.
    pub(super) async fn unclaimed_parts(
        &self,
        client: &Client,
        window: u64,
        series: u128,
        deadline: Instant,
    ) -> Vec<WindowSeries> {
        let mut parts = self.journal.windows().replica_parts(series);
        if parts.is_empty() {
            return Vec::new();
        }

        let lane = Key::of(series).lane();
        let keys = [client.lane_keys(lane).claims(window)];
        let request = client.run::<Vec<u64>>(&SENDERS, lane, &keys, |_| {});
        let Ok(Ok(senders)) = tokio::time::timeout_at(deadline.into(), request).await else {
            // The window is partial with or without these events.
            return Vec::new();
        };

        for sender in senders {
            parts.retain(|(member, _)| *member != u64::from(JournalId(sender).node()));
        }
        parts.into_iter().map(|(_, part)| part).collect()
    }
}
