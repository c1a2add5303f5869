//! The alerts for stale lists, and for screenings that have not reached every unit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::Catalogue;
use verdict_supervision::clock;

use crate::People;
use crate::handle::{Agent, Leader};

const SCOPE: &str = "screening";

/// A duty of its own, so that a long screening delays no alert.
pub(crate) struct WatchLists {
    runtime: Handle,
    /// The revision and the time of the last change of each list without a date.
    changes: BTreeMap<String, (u64, TimestampMs)>,
}

impl WatchLists {
    /// Returns the time of a list's last change. If the history has dropped it, it was before the
    /// next change that the history has, or before the log's newest one.
    fn changed_at(&mut self, catalogue: &Catalogue, list: &str) -> Option<TimestampMs> {
        let revision = catalogue.find(ObjectKind::List, list)?.revision;
        let revision = revision.max(catalogue.rows_of(list).revision());
        if let Some((_, at)) = self.changes.get(list).filter(|(known, _)| *known == revision) {
            return Some(*at);
        }

        let since = catalogue.history_entries().take_while(|entry| entry.head.revision >= revision);
        let at = since.last().map_or(catalogue.at(), |entry| entry.head.at);
        self.changes.retain(|name, _| catalogue.find(ObjectKind::List, name).is_some());
        self.changes.insert(list.to_owned(), (revision, at));
        Some(at)
    }
}

impl LeaderDuty for WatchLists {
    type Feature = People;
    const NAME: &'static str = "screening_alerts";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), changes: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let state = self.runtime.serving();
        let now = clock::now();
        let mut alerts = Vec::new();
        let mut stale = BTreeSet::new();
        for (flow, served) in state.flows.iter() {
            stale.extend(served.flow.stale_lists(now));
            for (list, age_limit) in served.flow.undated_lists() {
                let changed_at = self.changed_at(&leader.catalogue, list);
                if changed_at.is_some_and(|at| at.0.saturating_add(age_limit.0) <= now.0) {
                    stale.insert(list.as_str());
                }
            }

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
            let summary = "the list is older than its `max_age`, by default 30 days: check the job that imports it";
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
