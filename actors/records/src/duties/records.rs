//! Duty of the leader: the alerts about all members and their records.

mod voters;

use std::time::Duration;

use verdict_actors::{Handle, YOUNG_WINDOWS_ALERT};
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::listings;
use verdict_supervision::clock;

use crate::handle::{Agent, Leader};

/// Older removals have left the list of losses, or are from before that list.
const RECENT_MS: i64 = 600_000;

pub(crate) struct WatchRecords(Handle);

/// Returns the members that have sent this node a batch of windows, and were removed in the last minutes.
fn recently_removed(runtime: &Handle) -> Vec<u64> {
    let windows = runtime.windows();
    let has_sent = |node_id| windows.window_journal().windows().cursor(node_id).epoch() != 0;
    let since_ms = clock::now().0 - RECENT_MS;

    let departures = windows.window_peers().departures();
    let recent = departures.iter().filter(|gone| gone.removed_at.0 > since_ms);
    recent.map(|gone| gone.node_id).filter(|node_id| has_sent(*node_id)).collect()
}

impl LeaderDuty for WatchRecords {
    type Feature = crate::Records;
    const NAME: &'static str = "records";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        voters::report_silent_voters(leader).await?;
        let cluster = &leader.cluster;
        let (known, mut firing) = (cluster.firing_alerts(Self::NAME), Vec::new());
        let listings = listings(Some(cluster), &self.0).await;
        let watched = cluster.watch_losses(&listings, &recently_removed(&self.0)).await;
        for (member, listing) in listings {
            let subject = format!("node/{member}");
            let below = format!("{subject}/");
            let of_member = known
                .iter()
                .filter(|it| it.subject == subject || it.subject.starts_with(&below))
                .cloned();
            let Some(listing) = listing else {
                firing.extend(of_member);
                continue;
            };
            for (name, text) in listing.troubles {
                let (name, subject) = match name.split_once('/') {
                    Some((name, part)) => (name, format!("{below}{part}")),
                    None => (name.as_str(), subject.clone()),
                };
                let severity = match name {
                    YOUNG_WINDOWS_ALERT => AlertSeverity::Critical,
                    _ => AlertSeverity::Warning,
                };
                // The first text stays, because each new one would be an entry of the log.
                let new = || Alert::new(name, &subject, severity, text);
                firing.push(
                    of_member
                        .clone()
                        .find(|it| it.name == name && it.subject == subject)
                        .unwrap_or_else(new),
                );
            }
        }
        if !(firing.is_empty() && known.is_empty()) {
            cluster.set_alerts(Self::NAME, firing).await?;
        }
        watched.map(|()| Next::Period)
    }
}
