//! Duty of the leader: the alerts about all members and their records.

mod voters;

use std::time::Duration;

use verdict_actors::Handle;
use verdict_actors::journals::JOURNALS_SINCE;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::listings;
use verdict_consensus::Log;

use crate::handle::{Agent, Leader};

pub(crate) struct WatchRecords(Handle);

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
        if cluster.log().command_version() < JOURNALS_SINCE {
            return Ok(Next::Period);
        }
        let (known, mut firing) = (cluster.firing_alerts(Self::NAME), Vec::new());
        let listings = listings(Some(cluster), &self.0).await;
        let watched = cluster.watch_losses(&listings).await;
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
                // The first text stays, because each new one would be an entry of the log.
                let new = || Alert::new(name, &subject, AlertSeverity::Warning, text);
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
