//! The claims of backfills. Each lane stores a claim before its counts, so it shows who may have sent any.

use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::future::try_join_all;
use redis::Cmd;
use tokio::runtime::Handle;
use verdict_journal::{JournalId, SeriesId};
use verdict_rules::window::WindowSeries;
use verdict_windows::valkey::{Key, LANES, Source};

use super::Valkey;
use super::client::Client;
use super::key_read::KeyRequest;
use super::scripts::{CLAIM, SENDERS};
use crate::windows::filling::{BackfillClaim, BackfillClaims, LostEvidence, LostFrame};

impl BackfillClaims for Valkey {
    fn is_up(&self) -> bool {
        self.lanes_down() == 0
    }

    fn find_lost(&self, series: SeriesId, lost: LostFrame) -> Option<LostEvidence> {
        let key = Key::of(series.name());
        let client = self.client.load_full().filter(|_| self.is_up(key.lane()))?;
        let source = Source::new(lost.id, None, lost.at.0);

        let request = KeyRequest {
            key,
            journal: self.journal.id(),
            reader: &source,
            reserved: None,
            waiting: &[],
        };
        let stored = Handle::current().block_on(self.storage.read(&client, request))?;

        let is_in_key = if lost.is_label {
            stored.has_label(&source, series.name())
        } else {
            stored.has_decision(&source)
        };
        let is_emptied = self.lanes[key.lane()].born_ms.load(Ordering::Relaxed) > lost.at.0;
        Some(LostEvidence { is_in_key, is_emptied })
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

        match Handle::current().block_on(try_join_all(claims)) {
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
