//! The duty that announces the request ids of inherited journals, and of a node that was alone.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_journal::{Journal, JournalId, JournalRole};
use verdict_windows::REQUEST_BYTES;

use super::key::{self, Fingerprint};
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::{Cluster, ClusterError};

const PAGE_DECISIONS: usize = 1_024;
/// Announcements take a quarter of a link, and leave the rest to new events.
const PACED_REQUEST_BYTES: u64 = 4 * REQUEST_BYTES as u64;

#[derive(Default)]
pub(crate) struct AnnounceRequests {
    /// The window key of the announcements. The store forgets them with their key.
    key: Option<Fingerprint>,
    announced: BTreeSet<JournalId>,
}

impl Duty for AnnounceRequests {
    type Feature = Cluster;
    const NAME: &'static str = "request_announcements";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, Agent { cluster, runtime, .. }: &Agent) -> DutyResult {
        if runtime.windows().window_peers().roster().is_empty() {
            return Ok(Next::Change);
        }

        let exchange = &cluster.inner.windows;
        let key = key::in_use(cluster, runtime);
        if key.is_none() || !exchange.is_sharing.load(Ordering::Acquire) {
            return Ok(Next::Period);
        }
        if std::mem::replace(&mut self.key, key) != key {
            self.announced.clear();
        }

        let was_alone = exchange.was_alone.load(Ordering::Acquire);
        for journal in runtime.journals().owned() {
            let is_missing = was_alone || journal.role() != JournalRole::Own;
            if is_missing && !self.announced.contains(&journal.id()) {
                announce_journal(runtime, &journal).await?;
                if journal.role() == JournalRole::Own {
                    runtime.windows().finish_own_announcements().await?;
                }
                self.announced.insert(journal.id());
            }
        }
        Ok(Next::Period)
    }
}

async fn announce_journal(runtime: &Handle, journal: &Journal) -> Result<(), ClusterError> {
    let windows = runtime.windows();
    let bytes_per_second = windows.window_peers().settings().bytes_per_second_max.max(1);

    for page in windows.list_retryable(journal.clone()).await?.chunks(PAGE_DECISIONS) {
        windows.announce_requests(journal.clone(), page.to_vec()).await?;

        let bytes = page.len() as u64 * PACED_REQUEST_BYTES;
        tokio::time::sleep(Duration::from_micros(bytes * 1_000_000 / bytes_per_second)).await;
    }
    Ok(())
}
