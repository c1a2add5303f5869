//! The triggers and alerts of the champion, as the duty `model_health` keeps them.

use std::collections::BTreeMap;

use verdict_alerts::{Alert, AlertSeverity};
use verdict_automation::learning::triggers;
use verdict_monitoring::report::{ModelMonitoring, Retraining};
use verdict_monitoring::triggers::{Situation, TriggerState};

use crate::cluster::Cluster;
use crate::report::{Event, LoopReport};

#[derive(Default)]
pub(crate) struct Health {
    /// By the model's name. Behind an alias, each version has its own.
    triggers: BTreeMap<String, TriggerState>,
    alerts: Vec<Alert>,
}

impl Health {
    pub fn retraining(&self, model: &str) -> Option<&Retraining> {
        self.triggers.get(model).map(|state| &state.retraining)
    }

    pub fn judge(
        &mut self,
        cluster: &Cluster,
        monitoring: &ModelMonitoring,
        report: &mut LoopReport,
    ) {
        let (mut definitions, _) = triggers::definitions(&cluster.catalogue);
        let definition = &definitions.remove(&monitoring.model).unwrap_or_default();

        let state = self.triggers.entry(monitoring.model.clone()).or_default();
        state.update(&Situation {
            definition,
            report: monitoring,
            significant: &[],
            is_frozen: false,
        });

        let subject = format!("model/{}", monitoring.model);
        let known = self.alerts.iter().filter(|alert| alert.subject == subject);
        let known: Vec<Alert> = known.cloned().collect();
        let mut firing = triggers::alerts(monitoring, definition, &state.retraining, &known);
        // The start of a job has the reason of a recommendation.
        firing.retain(|alert| alert.severity != AlertSeverity::Info);

        for alert in self.alerts.iter().filter(|alert| !firing.contains(alert)) {
            report.add_event(Event::new(
                cluster.now,
                "alert",
                &alert.name,
                "resolved",
                &alert.subject,
            ));
        }
        for alert in firing.iter().filter(|alert| !self.alerts.contains(alert)) {
            report.add_event(Event::new(
                cluster.now,
                "alert",
                &alert.name,
                "firing",
                &alert.summary,
            ));
        }
        self.alerts = firing;
    }
}
