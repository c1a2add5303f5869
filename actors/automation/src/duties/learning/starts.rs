//! The automatic start of jobs.
//!
//! Deciding it can read the lineage of every earlier version. So the duty decides again only when one
//! of the inputs has changed.

use std::collections::BTreeMap;

use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_consensus::learning::Step;
use verdict_monitoring::report::Retraining;
use verdict_supervision::clock;

use super::Round;
use crate::learning::triggers;

/// The last occasion on which no job was due, by learning object. It holds for one agenda.
#[derive(Default)]
pub(super) struct Starts(BTreeMap<String, Occasion>);

/// The inputs of a start beside the agenda.
#[derive(PartialEq)]
struct Occasion {
    retraining: Option<Retraining>,
    /// The day of the budget.
    day: i64,
    is_scheduled: bool,
}

impl Occasion {
    fn new(
        retraining: Option<Retraining>,
        next_start: Option<TimestampMs>,
        now: TimestampMs,
    ) -> Self {
        let is_scheduled = next_start.is_some_and(|at| at <= now);
        Self { retraining, day: now.0.div_euclid(DAY_MS), is_scheduled }
    }
}

impl Starts {
    pub(super) async fn start_due_jobs(&mut self, round: &Round<'_>) -> Result<(), ClusterError> {
        let checkpoints = round.leader.cluster.log().checkpoints();

        for model in &round.agenda.models {
            let name = &model.definition.learning;
            let now = clock::now();
            let retraining = triggers::read(&checkpoints, &model.champion)?;
            let occasion = Occasion::new(retraining, model.next_start, now);
            if self.0.get(name) == Some(&occasion) {
                continue;
            }

            let jobs = &round.agenda.jobs;
            let retraining = occasion.retraining.as_ref();
            match triggers::due_job(round.catalogue(), jobs, &model.definition, retraining, now) {
                Some(job) => round.commit_step(&Step::to(job)).await?,
                None => drop(self.0.insert(name.clone(), occasion)),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_gives_a_new_occasion_only_at_midnight_and_at_the_scheduled_start() {
        let scheduled = Some(TimestampMs(DAY_MS + DAY_MS / 2));
        let at = |second: i64| Occasion::new(None, scheduled, TimestampMs(second * 1_000));

        let changes = (1..2 * 86_400).filter(|second| at(*second) != at(second - 1));
        assert_eq!(changes.collect::<Vec<_>>(), [86_400, 129_600]);
    }
}
