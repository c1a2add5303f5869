//! The workers of shadow runs. A run writes a sample, and no record, window event or exposure.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::StreamExt;
use verdict_compiler::rollouts::health::Admission;
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::flags::RolloutArm;
use verdict_decisions::CompiledFlow;
use verdict_journal::{ArmResult, ClassChange};
use verdict_supervision::supervisor::{ChildSpec, Gauge, RestartPolicy, TreeEntry};

use super::attempt::{failed_result, result_of};
use super::{Decision, Timing};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::observation::ObservedArm;
use crate::rollouts::shadow_queue::{ShadowQueue, ShadowRun};

/// The longest time of a run. Each model also has its own timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the child of the supervision tree that makes at most `workers` runs at a time.
pub(crate) fn shadow_child(core: &Arc<RuntimeCore>, workers: usize) -> ChildSpec {
    let (queue, core) = (Arc::clone(&core.shadow), Arc::downgrade(core));
    let gauge = Arc::clone(&queue) as Arc<dyn Gauge>;
    let entry = TreeEntry::with_gauge("shadow", "service", Some(gauge));
    ChildSpec::task(entry, RestartPolicy::worker(), move |stop| {
        let working = work(Arc::clone(&queue), Weak::clone(&core), workers);
        async move {
            stop.run_until_cancelled(working).await;
            Ok(())
        }
    })
}

async fn work(queue: Arc<ShadowQueue>, core: Weak<RuntimeCore>, workers: usize) {
    let runs = futures::stream::unfold((), |()| async { Some((queue.next().await?, ())) });
    runs.for_each_concurrent(workers, |next| async {
        if let Some(core) = core.upgrade() {
            run(&core, next).await;
        }
    })
    .await;
}

async fn run(core: &RuntimeCore, waiting: ShadowRun) {
    let ShadowRun { rollout, overlay, session, mut sample, compares_class, is_confident } = waiting;
    let is_live = core.serving.state().rollouts.live.iter().any(|it| it.state.run == sample.run);
    let served = rollout.flow().and_then(|flow| overlay.state.flows.get(flow));
    let Some(served) = served.filter(|_| is_live) else {
        return rollout.health.count_dropped_shadow();
    };
    let arm = if rollout.is_promoted() { RolloutArm::Control } else { RolloutArm::Canary };
    let mut result = failed_result();
    if let Some(session) = session {
        let received_at = TimestampMs(sample.at_ms);
        let timing = Timing { received_at, ..Timing::starting_now(RUN_TIMEOUT) };
        let mut decision = Decision {
            score: overlay.score.as_deref(),
            positive_labels: overlay.positive_labels(rollout.is_promoted()),
            arm: Some(ObservedArm { key: Arc::clone(&rollout.key), arm, shadow: true }),
            ..Decision::new(core, &overlay.state, served, timing)
        };
        let attempt = decision.attempt(Ok(session)).await;
        // A node without room for the run says nothing about the overlay.
        if let Err(RuntimeError::Overloaded(_) | RuntimeError::Draining) = attempt.decided {
            return rollout.health.count_dropped_shadow();
        }
        result = attempt.result.clone();
        decision.observe_shadow(attempt);
    }
    // The breaker stops no shadow run. It only reports the challenger before any unit gets it.
    if let Some(champion) = &sample.control {
        let admission = rollout.health.breaker.lock().admit(core.options.breaker, Instant::now());
        let admission = admission.unwrap_or(Admission::Regular);
        if result.error {
            core.count_failure(&rollout, admission, &result, champion);
        } else {
            rollout.health.breaker.lock().record_success(admission);
        }
    }
    if let Some(champion) = sample.control.as_ref().filter(|_| compares_class && !result.error) {
        sample.marks.class_change = if is_confident {
            compare_classes(core, &served.flow, champion, &result)
        } else {
            find_new_decline(&served.flow, champion, &result)
        };
    }
    *result_of(&mut sample, arm) = Some(result);
    core.write_sample(&rollout, &sample);
    metrics::counter!("verdict_shadow_runs_total", "result" => "completed").increment(1);
    // Most runs wait for nothing. Without a pause, a backlog would keep requests from this thread.
    tokio::task::yield_now().await;
}

/// Marks a request that only the challenger declines, with another class than the unsure champion's.
fn find_new_decline(
    flow: &CompiledFlow,
    champion: &ArmResult,
    challenger: &ArmResult,
) -> Option<ClassChange> {
    let (old, _) = champion.class.as_ref()?;
    let (new, _) = challenger.class.as_ref()?;
    let declines = |arm: &ArmResult| matches!(arm.outcome, Some(Outcome::Decline | Outcome::Block));

    let is_new = declines(challenger) && !declines(champion) && !flow.classes_agree(old, new);
    is_new.then_some(ClassChange::Declined)
}

/// Compares the class of the challenger's flow with the champion's confident one.
fn compare_classes(
    core: &RuntimeCore,
    flow: &CompiledFlow,
    champion: &ArmResult,
    challenger: &ArmResult,
) -> Option<ClassChange> {
    let (old, _) = champion.class.as_ref()?;
    let Some((new, _)) = &challenger.class else { return Some(ClassChange::ToKnown) };
    if flow.classes_agree(old, new) {
        return Some(ClassChange::Kept);
    }

    let state = core.serving.state();
    let is_new =
        state.flows.get(flow.definition().flow.as_str())?.flow.lacks_class(new, &state.flags);
    Some(if is_new { ClassChange::ToNew } else { ClassChange::ToKnown })
}
