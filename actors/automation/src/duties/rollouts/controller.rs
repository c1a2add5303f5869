//! The controller of one run in one state.
//!
//! Each member has its own poll. The guard judges the newest reports whenever one arrives, and
//! withdraws the challenger by itself. Every other step needs complete data and can be slow, so a
//! second loop gathers again, confirms the verdict and waits for the nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{join_all, join3};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::watch_step;
use verdict_config::TimestampMs;
use verdict_config::definition::{RollbackStrategy, RolloutAction, RolloutPhase, Transition};
use verdict_consensus::Log;
use verdict_consensus::rollouts::{changed_base, is_timely};
use verdict_rollouts::{ReviewLoad, StepVerdict, WaitKind};
use verdict_supervision::clock;

use super::commit::StepError;
use super::rest::Rest;
use super::{Context, RETRY_PAUSE, Rollouts};
use crate::rollouts::alerts::Condition;
use crate::rollouts::compute;
use crate::rollouts::facts::{Judgement, LiveRun, REPORT_TIMEOUT, Reports};

/// The longest wait for the first reports. With all regions present, a rollback can be narrower.
const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_millis(250);
/// The shortest time between two polls of a node, and between two judgements.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The analysis of an experiment costs more than a tally, so it runs once in so many intervals.
const RAMP_INTERVALS: u32 = 5;
/// A model can have dozens of watches that only wait for labels, so each polls once in so many intervals.
const LABEL_INTERVALS: u32 = 10;
const REASON_CHARS_MAX: usize = 480;

struct Controller<'a> {
    context: &'a Context,
    run: Arc<LiveRun>,
    members: Vec<u64>,
    /// The newest report of each member whose last poll succeeded.
    reports: watch::Sender<Reports>,
    /// Whether the guard's last verdict needs a confirmation.
    is_due: watch::Sender<bool>,
    was_clear: &'a AtomicBool,
    rest: Mutex<Option<Rest>>,
}

/// Controls a run until the members change. The caller cancels it when the state changes.
pub(super) async fn control(context: &Context, run: LiveRun, was_clear: &AtomicBool) {
    let (run, members) = (Arc::new(run), member_ids(context));
    let (reports, is_due) = Default::default();
    let controller =
        Controller { context, run, members, reports, is_due, was_clear, rest: Mutex::default() };
    let polls = join_all(controller.members.iter().map(|node_id| controller.poll(*node_id)));
    tokio::select! {
        () = controller.guard() => {}
        _ = join3(polls, controller.poll_experiment(), controller.confirm_steps()) => {}
    }
}

/// Returns the alert's summary for a failed rollback. An attempt that spans a sleep or a step of the
/// clock has none, because the next attempt may succeed.
fn describe_failure(error: &StepError, began: TimestampMs, now: TimestampMs) -> Option<String> {
    is_timely(began, now).then(|| format!("the controller cannot roll back: {error}"))
}

fn member_ids(context: &Context) -> Vec<u64> {
    context.cluster.log().members().members.iter().map(|member| member.node_id).collect()
}

impl Controller<'_> {
    async fn poll(&self, node_id: u64) {
        let Context { cluster, runtime, .. } = self.context;
        let mut notices = cluster.trip_notices.subscribe();
        let intervals = if self.run.state.awaits_labels() { LABEL_INTERVALS } else { 1 };
        let mut ticks = interval(cluster.rollout_interval.max(PAUSE_MIN) * intervals);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks.reset();
        loop {
            let rollouts = self.context.rollouts.subscribe();
            let seen = notices.borrow().get(&node_id).copied();
            let asking = cluster.rollout_report(runtime, node_id, self.run.key(), &self.run.state);
            let response = timeout(REPORT_TIMEOUT, asking).await;
            self.reports.send_modify(|reports| {
                match response {
                    Ok(Ok(report)) => reports.nodes.insert(node_id, report),
                    _ => reports.nodes.remove(&node_id),
                };
            });
            sleep(PAUSE_MIN).await;
            tokio::select! {
                () = self.wait_for_turn(&mut ticks, &rollouts) => {}
                _ = notices.wait_for(|counts| counts.get(&node_id).copied() != seen) => {}
            }
        }
    }

    /// Waits for the next tick that this run does not skip.
    async fn wait_for_turn(&self, ticks: &mut Interval, rollouts: &watch::Receiver<Rollouts>) {
        for skipped in 0.. {
            ticks.tick().await;

            // A step of another rollout, or a change of a person, can bring the version back.
            let catalogue = self.context.cluster.log().catalogue();
            let is_replaced = rollouts.has_changed().is_ok_and(|has_changed| !has_changed)
                && changed_base(catalogue.objects_by_id(), &self.run.state).is_some();
            let rest = self.rest.lock().filter(|_| is_replaced);
            if !rest.is_some_and(|rest| rest.allows_skip(skipped, clock::now())) {
                return;
            }
        }
    }

    /// Returns the rest that a judgement allows.
    fn plan_rest(&self, judgement: &Judgement) -> Option<Rest> {
        let evidence = &judgement.evidence;
        let is_waiting = self.run.state.awaits_labels()
            && evidence.successors > 0
            && matches!(judgement.verdict, StepVerdict::Hold { .. });
        if !is_waiting || !self.is_complete(judgement) {
            return None;
        }

        let rollouts = self.context.rollouts.borrow();
        let states = rollouts.values().filter_map(|rollout| rollout.live_state());
        Some(Rest {
            until: TimestampMs(self.run.state.since.0.saturating_add(evidence.label_delay.0)),
            watches: states.filter(|state| state.awaits_labels()).count(),
        })
    }

    fn is_complete(&self, Judgement { evidence, .. }: &Judgement) -> bool {
        evidence.silent.is_empty()
            && evidence.nodes.iter().all(|node| node.incomplete.is_none())
            && evidence.experiment.is_some() == self.run.definition.experiment.is_some()
    }

    async fn poll_experiment(&self) {
        let Context { cluster, runtime, .. } = self.context;
        let Some(key) = &self.run.definition.experiment else { return };
        loop {
            let evidence = cluster.gather_ramp(runtime, key).await;
            self.reports.send_modify(|reports| reports.experiment = Some(evidence));
            sleep(cluster.rollout_interval * RAMP_INTERVALS).await;
        }
    }

    async fn judge(&self, reports: Reports) -> Result<Judgement, ClusterError> {
        let (run, cluster) = (Arc::clone(&self.run), self.context.cluster.clone());
        let was_clear = self.was_clear.load(Ordering::Relaxed);
        compute(move || run.judge(&cluster, reports, was_clear)).await
    }

    async fn guard(&self) {
        let mut reports = self.reports.subscribe();
        let complete = reports.wait_for(|reports| reports.nodes.len() == self.members.len());
        drop(timeout(FIRST_REPORTS_TIMEOUT, complete).await);
        while member_ids(self.context) == self.members {
            let newest = reports.borrow_and_update().clone();
            let began = clock::now();

            if let Err(error) = watch_step(self.guard_once(newest)).await
                && let Some(summary) = describe_failure(&error, began, clock::now())
            {
                self.set(Condition::HARM, Some(&summary));
            }
            sleep(PAUSE_MIN).await;
            let _ = reports.changed().await;
        }
    }

    async fn guard_once(&self, reports: Reports) -> Result<(), StepError> {
        let judgement = self.judge(reports).await?;
        *self.rest.lock() = self.plan_rest(&judgement);

        let transition = judgement.verdict.transition(judgement.now);
        let is_due = transition.as_ref().is_some_and(|it| !it.action.is_withdrawal());
        self.is_due.send_replace(is_due);
        if let Some(withdrawal) = transition.filter(|_| !is_due) {
            return self.withdraw(withdrawal).await;
        }
        self.record_conditions(&judgement);

        // Without a node's differences the sample would be another, and more cases would open.
        if judgement.evidence.silent.is_empty() {
            let rollouts = self.context.runtime.rollouts();
            rollouts.want_reviews(self.run.state.run, judgement.wanted_reviews);
        }
        Ok(())
    }

    /// A strategy can fail for good, as with a deleted fallback model. `immediate` then replaces it.
    async fn withdraw(&self, transition: Transition) -> Result<(), StepError> {
        let strategy = Some(RollbackStrategy::Immediate);
        match self.context.take(&self.run, transition.clone()).await {
            Err(error) if !error.is_transient() && transition.strategy != strategy => {
                tracing::warn!(rollout = self.run.key(), %error, "a rollback becomes immediate");
                let action = RolloutAction::Rollback;
                let plain =
                    Transition { action, strategy, segment: None, region: None, ..transition };
                self.context.take(&self.run, plain).await
            }
            result => result,
        }
    }

    /// Missing reports can raise a suspicion or an alert, but never end one.
    fn record_conditions(&self, judgement: &Judgement) {
        let (Judgement { evidence, verdict, frozen_harm, now, .. }, run) = (judgement, &self.run);
        let is_complete = self.is_complete(judgement);
        if is_complete || !verdict.clears_suspicion() {
            self.was_clear.store(verdict.clears_suspicion(), Ordering::Relaxed);
        }
        if is_complete || frozen_harm.is_some() {
            let summary =
                frozen_harm.as_ref().map(|harm| format!("a freeze stops the rollback: {harm}"));
            self.set(Condition::HARM, summary.as_deref());
        }
        if is_complete || judgement.late_harm.is_some() {
            self.set(Condition::LATE_HARM, judgement.late_harm.as_deref());
        }
        if is_complete && !*self.is_due.borrow() {
            self.set(Condition::BLOCKED, None);
        }
        let open = evidence.nodes.iter().find(|node| node.breaker.is_some());
        if is_complete || open.is_some() {
            let summary =
                open.map(|it| format!("the circuit breaker of node {} is open", it.node_id));
            self.set(Condition::BREAKER, summary.as_deref());
        }
        match &judgement.reviews {
            ReviewLoad::Doubled(summary) => self.set(Condition::REVIEWS, Some(summary.as_str())),
            ReviewLoad::Usual if is_complete => self.set(Condition::REVIEWS, None),
            ReviewLoad::Usual | ReviewLoad::Unknown => {}
        }
        // An approval expires, so the alert waits until the data allow the step.
        if !run.state.phase.advances_traffic() || !run.state.lacks_approval(&run.definition, *now) {
            self.set(Condition::APPROVAL, None);
        } else if verdict.waits().iter().all(|wait| wait.kind == WaitKind::Gate) {
            let (author, key) = (&run.state.author, run.key());
            let summary = format!(
                "a releaser other than {author} must run `verdict admin rollout approve {key}`"
            );
            self.set(Condition::APPROVAL, Some(&summary));
        }
    }

    fn set(&self, condition: Condition, summary: Option<&str>) {
        self.context.conditions.set(&self.run.definition, condition, summary);
    }

    async fn confirm_steps(&self) {
        let (mut is_due, mut failures) = (self.is_due.subscribe(), 0);
        while is_due.wait_for(|is_due| *is_due).await.is_ok() {
            let began = clock::now();
            let result = tokio::select! {
                result = self.confirm() => result,
                _ = is_due.wait_for(|is_due| !*is_due) => continue,
            };
            let pause =
                if result.is_ok() { self.context.cluster.rollout_interval } else { RETRY_PAUSE };
            self.context.record_attempt(&self.run.definition, began, result, &mut failures);
            sleep(pause).await;
        }
    }

    async fn confirm(&self) -> Result<(), StepError> {
        let Context { cluster, runtime, .. } = self.context;
        let judgement = self.judge(self.run.gather(cluster, runtime).await).await?;
        let Some(mut transition) = judgement.verdict.transition(judgement.now) else {
            return Ok(());
        };
        if transition.action.is_withdrawal() {
            return self.withdraw(transition).await;
        }
        transition.reason = self.describe_preparation(&judgement).unwrap_or(transition.reason);
        match self.context.take(&self.run, transition).await {
            Err(StepError::Check(faults)) => {
                let reason = format!("the step fails the check of the catalogue: {faults}");
                let reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
                let failure = Transition::automatic(RolloutAction::Fail, reason, judgement.now);
                self.context.take(&self.run, failure).await
            }
            result => result,
        }
    }

    /// Returns the facts behind an advance before the first traffic, for the timeline.
    fn describe_preparation(&self, judgement: &Judgement) -> Option<String> {
        let StepVerdict::Advance(_) = judgement.verdict else { return None };
        let (ready, members) = (judgement.evidence.nodes.len(), self.members.len());
        match self.run.state.phase {
            RolloutPhase::Registered if self.run.definition.experiment.is_some() => {
                Some("the nodes serve the experiment already".to_owned())
            }
            RolloutPhase::Registered => {
                Some(format!("{ready} of {members} nodes have the challenger ready"))
            }
            RolloutPhase::Distributed if judgement.lacks_suite => {
                Some("the model is untested: it has no suite".to_owned())
            }
            RolloutPhase::Distributed if self.run.has_model() => {
                Some("the model has passed its suite".to_owned())
            }
            RolloutPhase::Distributed => Some("no model changes, so no suite runs".to_owned()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::time::{DAY_MS, MINUTE_MS};

    use super::*;

    #[test]
    fn a_rollback_that_fails_across_a_sleep_raises_no_alert() {
        let error = StepError::Check("a test".to_owned());
        let after = |elapsed_ms| describe_failure(&error, TimestampMs(0), TimestampMs(elapsed_ms));

        assert!(after(MINUTE_MS).is_some());
        assert_eq!(after(DAY_MS), None);
    }
}
