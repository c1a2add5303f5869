//! The triggers and alerts of the champion, as the duty `model_health` keeps them.

use std::collections::{BTreeMap, BTreeSet};

use verdict_alerts::{Alert, AlertSeverity};
use verdict_automation::learning::triggers;
use verdict_config::TimestampMs;
use verdict_monitoring::report::{ModelMonitoring, Retraining};
use verdict_monitoring::triggers::{Situation, TriggerState};

use crate::cluster::Cluster;
use crate::report::{Event, LoopReport};

#[derive(Default)]
pub(crate) struct Health {
    /// By the model's name. Behind an alias, each version has its own.
    triggers: BTreeMap<String, TriggerState>,
    alerts: Vec<Alert>,
    /// The firing alerts that the timeline has.
    shown: Vec<Alert>,
    /// The warnings that it has had. Those about drift can fire several times a day.
    warned: BTreeSet<String>,
    /// The number of repeated warnings, by name.
    repeats: BTreeMap<String, u64>,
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
            learns_classes: false,
        });

        let subject = format!("model/{}", monitoring.model);
        let known = self.alerts.iter().filter(|alert| alert.subject == subject);
        let known: Vec<Alert> = known.cloned().collect();
        let mut firing = triggers::alerts(monitoring, definition, &state.retraining, &known);
        // The start of a job has the reason of a recommendation.
        firing.retain(|alert| alert.severity != AlertSeverity::Info);

        self.report_changes(&firing, cluster.now, report);
        self.alerts = firing;
    }

    fn report_changes(&mut self, firing: &[Alert], now: TimestampMs, report: &mut LoopReport) {
        for alert in self.shown.extract_if(.., |alert| !firing.contains(alert)) {
            report.add_event(Event::new(now, "alert", &alert.name, "resolved", &alert.subject));
        }

        for alert in firing.iter().filter(|alert| !self.alerts.contains(alert)) {
            // Another broken input is a new warning.
            let warning = if alert.name == "data_quality" { &alert.summary } else { &alert.name };
            if alert.severity == AlertSeverity::Critical || self.warned.insert(warning.clone()) {
                report.add_event(Event::new(now, "alert", &alert.name, "firing", &alert.summary));
                self.shown.push(alert.clone());
            } else {
                *self.repeats.entry(alert.name.clone()).or_default() += 1;
            }
        }
    }

    pub fn describe_repeats(&self) -> Option<String> {
        let counts: Vec<_> =
            self.repeats.iter().map(|(name, count)| format!("{name} {count}")).collect();
        let note =
            format!("Repeated warnings that the timeline leaves out: {}.", counts.join(", "));
        (!counts.is_empty()).then_some(note)
    }
}
