//! The duty that reports the lag of the copies. It waits for no disk and no member, so the lag rises
//! while the pushes hang.

use std::time::Duration;

use verdict_actors::journals::Reach;
use verdict_cluster::duty::{Duty, DutyResult, Next};

use crate::handle::Agent;

/// The lag from which an alert fires. A restart of the only other member takes less.
const ALERT_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct WatchLag {
    has_alert: bool,
}

impl Duty for WatchLag {
    type Feature = crate::Records;
    const NAME: &'static str = "copy_lag";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { has_alert: false }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let journals = agent.runtime.journals();
        let states = journals.copying().states.borrow().clone();
        let lag = states.lag().unwrap_or_default();
        metrics::gauge!("verdict_journal_copy_lag_seconds").set(lag);
        let cause = match states.reach {
            Reach::Forbidden => {
                "the regions of flows and experiments allow no other member: add one in this region"
            }
            Reach::Unreachable => {
                "no member takes it: start the members that are away, or free space on their disks"
            }
            Reach::Reachable | Reach::Unwanted => {
                "the copy is behind: check the network and the disks of both nodes"
            }
        };
        let text = (lag > ALERT_AFTER)
            .then(|| format!("new records have no second copy, because {cause}"));
        if !std::mem::replace(&mut self.has_alert, text.is_some()) && text.is_some() {
            tracing::warn!(cause, "new records have no second copy");
        }
        journals.set_trouble("copy_missing", text);
        Ok(Next::Period)
    }
}
