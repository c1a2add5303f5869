//! The events that a lane has lost, and the file that keeps this knowledge over a restart.

use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_disk::parse_json;
use verdict_disk::state_files::WINDOWS_SEEN;
use verdict_journal::Journal;
use verdict_rules::window::{WindowSpan, past_needed_ms};
use verdict_supervision::{clock, spawn};

use super::Valkey;
use super::view::{Seen, View};

const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// What a lane lacks of one window.
#[derive(Default)]
pub(super) struct Loss {
    pub is_partial: bool,
    /// Whether `on_failure.windows` applies.
    pub has_failed: bool,
}

/// Reads the high-water marks of all lanes.
pub(super) fn read_seen(journal: &Journal) -> Vec<Seen> {
    WINDOWS_SEEN.read(journal.folder(), parse_json).intact().unwrap_or_default()
}

impl Valkey {
    /// Returns whether an age is beyond `windows.partial_after_ms`, or unknown.
    pub(super) fn is_silence(&self, age: Option<Duration>) -> bool {
        age.is_none_or(|age| age > Duration::from_millis(self.settings().partial_after_ms))
    }

    pub(super) fn is_away(&self, member: u64) -> bool {
        self.is_silence(self.backfill.peers.lag_of(member))
    }

    fn is_member(&self, node: u64) -> bool {
        node == u64::from(self.journal.id().node())
            || self.backfill.peers.roster().iter().any(|peer| peer.node_id == node)
    }

    /// Returns the time of the newest lost entry that a member would have to send.
    fn lost_entry_ms(&self, view: &View, member: u64) -> Option<i64> {
        // It may be the heir of any removed member.
        view.lost_entry_ms(|node| node == member || !self.is_member(node))
    }

    /// Returns what a lane lacks of a window whose flow is served in `regions`.
    pub(super) fn loss(
        &self,
        view: &View,
        span: WindowSpan,
        as_of: TimestampMs,
        regions: &[String],
    ) -> Loss {
        let is_in_window = |at_ms: i64| as_of < span.leaves_at(TimestampMs(at_ms));
        let mut loss = Loss::default();

        for gap in view.gaps() {
            // Nobody will close the gap of a removed member without an heir.
            let has_sender = self.is_member(gap.node) || !self.is_silence(view.age_of(gap.node));
            if !gap.affects(span, as_of, has_sender) {
                continue;
            }

            let is_own = gap.node == u64::from(self.journal.id().node());
            loss.is_partial = true;
            loss.has_failed |= is_own || (gap.is_loss && has_sender);
        }
        if self.backfill.peers.is_alone() {
            return loss;
        }

        for peer in self.backfill.peers.roster().iter() {
            let member = peer.node_id;
            if view.is_set_back(member) && allows_region(regions, &peer.region) {
                loss.is_partial = true;
                // A member that runs is about to send, or writes to another primary.
                loss.has_failed |= !self.is_away(member)
                    || self.lost_entry_ms(view, member).is_some_and(is_in_window);
            }
        }
        loss
    }

    /// Returns a warning while a window lacks events of a member that is away.
    pub(super) fn describe_loss(&self) -> Option<String> {
        let roster = self.backfill.peers.roster();
        let mut newest = None;
        for member in roster.iter().map(|peer| peer.node_id).filter(|node| self.is_away(*node)) {
            for lane in &self.lanes {
                let view = lane.view.load();
                let lost = self.lost_entry_ms(&view, member).filter(|_| view.is_set_back(member));
                let gaps = view.gaps().filter(|gap| gap.is_loss && gap.node == member);
                let lost = gaps.map(|gap| gap.events_ms).chain(lost).max();
                newest = newest.max(lost.map(|at_ms| (at_ms, member)));
            }
        }

        let (at_ms, member) = newest?;
        let longest_ms = *self.backfill.valkey_windows().counting_ms.last()?;
        let matters = clock::now().0 < at_ms.saturating_add_unsigned(past_needed_ms(longest_ms));
        matters.then(|| {
            format!(
                "Valkey has lost events of node {member}, which is away: windows that reach back \
                 to {} say windows_evicted. Start that node, or remove it",
                TimestampMs(at_ms)
            )
        })
    }

    /// Stores the high-water marks whenever another node has sent entries.
    pub(super) async fn store_seen(&self) {
        let mut stored: Vec<Seen> = Vec::new();
        let mut has_warned = false;
        loop {
            tokio::time::sleep(STORE_INTERVAL).await;
            if self.backfill.peers.is_alone() {
                continue;
            }

            let mut lanes: Vec<Seen> =
                self.lanes.iter().map(|lane| lane.view.load().seen.clone()).collect();
            for seen in &mut lanes {
                seen.journals.remove(&self.journal.id().0);
            }
            let before = stored.iter().map(|seen| &seen.journals);
            if lanes.iter().map(|seen| &seen.journals).eq(before) {
                continue;
            }

            let journal = self.journal.clone();
            let write = move || WINDOWS_SEEN.write_json(journal.folder(), &lanes).map(|()| lanes);
            match spawn::blocking("valkey", write).await {
                Ok(Ok(written)) => stored = written,
                Ok(Err(error)) if !has_warned => {
                    has_warned = true;
                    tracing::warn!(%error, "the offsets seen in Valkey cannot be written: check the disk");
                }
                _ => {}
            }
        }
    }
}
