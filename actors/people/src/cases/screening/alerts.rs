//! The alerts for stale lists, and for screenings that have not reached every unit.

use std::collections::BTreeSet;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::ObjectKind;
use verdict_supervision::clock;

use crate::People;
use crate::handle::{Agent, Leader};

const SCOPE: &str = "screening";

/// A duty of its own, so that a long screening delays no alert.
pub(crate) struct WatchLists(Handle);

impl LeaderDuty for WatchLists {
    type Feature = People;
    const NAME: &'static str = "screening_alerts";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (state, mut alerts, mut stale) = (self.0.serving(), Vec::new(), BTreeSet::new());
        for (flow, served) in state.flows.iter() {
            stale.extend(served.flow.stale_lists(clock::now()));
            let definition = served.flow.definition();
            if definition.monitoring().is_none() || definition.is_shadow() {
                continue;
            }
            if leader.cluster.book().await?.is_screening_stuck(flow) {
                let summary =
                    format!("some units are not screened: run `verdict screening report {flow}`");
                alerts.push(Alert::new(
                    "screening_incomplete",
                    format!("flow/{flow}"),
                    AlertSeverity::Warning,
                    summary,
                ));
            }
        }
        for list in stale {
            let summary = "the list is older than its `max_age`: check the job that imports it";
            alerts.push(Alert::new(
                "list_stale",
                format!("list/{list}"),
                AlertSeverity::Warning,
                summary,
            ));
        }
        if !alerts.is_empty() || !leader.cluster.firing_alerts(SCOPE).is_empty() {
            leader.cluster.set_alerts(SCOPE, alerts).await?;
        }

        // Only a list becomes stale without a change of the log.
        let has_list = leader.catalogue.of_kind(ObjectKind::List).next().is_some();
        Ok(if has_list { Next::Period } else { Next::Change })
    }
}
