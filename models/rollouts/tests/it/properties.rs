//! Properties of the controller under arbitrary events, and of tallies.

use proptest::prelude::*;
use serde_json::json;
use verdict_config::definition::{RolloutAction, RolloutMode};
use verdict_rollouts::evidence::{Arm, Check, OpenBreaker, Sample, Tally};
use verdict_rollouts::proof::{Conclusion, verify};
use verdict_rollouts::{StepVerdict, findings};

use crate::cluster::{Cluster, MINUTE_MS};
use crate::support::*;

#[derive(Debug, Clone, Copy)]
enum Event {
    Healthy,
    Idle,
    Harm { segments: u32 },
    Breaker,
    Verb(RolloutAction),
}

/// Generates a rollout, and events with the minutes after each. Clocks can go back.
fn histories() -> impl Strategy<Value = (&'static str, Vec<(Event, i64)>)> {
    use RolloutAction::{Freeze, Pause, Resume};
    let event = prop_oneof![
        12 => Just(Event::Healthy),
        2 => Just(Event::Idle),
        3 => (0..3_u32).prop_map(|segments| Event::Harm { segments }),
        1 => Just(Event::Breaker),
        2 => prop::sample::select(vec![Pause, Freeze, Resume, Resume]).prop_map(Event::Verb),
    ];
    let strategies =
        vec!["immediate", "gradual", "segment", "segment", "region", "circuit_breaker"];
    (prop::sample::select(strategies), prop::collection::vec((event, -2..30_i64), 0..16))
}

fn start(strategy: &str) -> Cluster {
    let segments = json!({"new": {"var": "new"}, "abroad": {"var": "abroad"}});
    canary(json!({"rollback": {"strategy": strategy}, "segments": segments}))
}

fn apply(cluster: &mut Cluster, event: Event) {
    cluster.evidence.nodes[0].breaker = None;
    match event {
        Event::Healthy => cluster.send(100, healthy),
        Event::Idle => {}
        Event::Harm { segments } => cluster.send(60, |number, sample| {
            sample.segments = segments;
            inaccurate(number, sample);
        }),
        Event::Breaker => {
            cluster.evidence.nodes[0].breaker =
                Some(OpenBreaker { since: cluster.now, nan: false });
        }
        Event::Verb(action) => cluster.operate(action),
    }
}

fn samples() -> impl Strategy<Value = Vec<Sample>> {
    let fields = (1..4_u32, any::<(bool, u8, u16, Option<bool>)>(), 0..4_u32, prop::num::f64::ANY);
    let sample =
        fields.prop_map(|(epoch, (is_canary, group, latency_us, label), segments, score)| {
            let arm = if is_canary { Arm::Canary } else { Arm::Control };
            let (latency_us, score) = (latency_us.into(), Some(score));
            Sample { epoch, arm, group, segments, latency_us, score, label, ..Sample::default() }
        });
    prop::collection::vec(sample, 0..30)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..Default::default() })]

    #[test]
    fn it_never_ships_on_missing_data((strategy, events) in histories(), gap in 0..7, steps in 0..3_usize) {
        let mut cluster = start(strategy);
        cluster.pass_steps(steps);
        for (event, minutes) in events.into_iter().chain([(Event::Healthy, 100_000)]) {
            apply(&mut cluster, event);
            if gap < 3 {
                cluster.evidence.nodes.iter_mut().for_each(|node| node.tally = Tally::default());
            }
            match gap {
                0 => cluster.send(99, healthy),
                1 => cluster.send(100, |_, sample| sample.label = None),
                2 => cluster.send(100, |_, sample| sample.arm = Arm::Canary),
                3 => cluster.evidence.silent = vec![4],
                4 => cluster.evidence.nodes[1].incomplete = Some("behind".into()),
                5 => cluster.evidence.readiness = Check::default(),
                _ => cluster.evidence.suite = Check::default(),
            }
            cluster.tick(minutes * MINUTE_MS);
            prop_assert!(!cluster.state.phase.is_promoted());
        }
    }

    #[test]
    fn it_never_flaps_within_the_cool_down((strategy, events) in histories()) {
        let (mut cluster, mut calm_until) = (start(strategy), i64::MIN);
        for (event, minutes) in events {
            apply(&mut cluster, event);
            let (exposure, mode) = (cluster.exposure(), cluster.state.mode);
            let verdict = cluster.tick(minutes * MINUTE_MS);
            if matches!(verdict, StepVerdict::Rollback { .. } | StepVerdict::StepDown(_)) {
                calm_until = cluster.now.0 + 60 * MINUTE_MS;
            }
            let may_grow = cluster.now.0 >= calm_until && mode == RolloutMode::Running;
            prop_assert!(may_grow || cluster.exposure() <= exposure);
            prop_assert_ne!(verify(&cluster.state).conclusion, Conclusion::Different);
        }
    }

    #[test]
    fn it_always_reaches_a_terminal_state((strategy, events) in histories(), has_traffic: bool, is_silent: bool) {
        let mut cluster = start(strategy);
        for (event, minutes) in events {
            apply(&mut cluster, event);
            cluster.tick(minutes * MINUTE_MS);
        }
        cluster.operate(RolloutAction::Resume);
        cluster.evidence.silent.extend(is_silent.then_some(4));
        // Three steps and the watch, after at most two partial rollbacks.
        for _ in 0..6 {
            cluster.send(100 * usize::from(has_traffic), healthy);
            cluster.tick(2 * WEEK_MS);
        }
        prop_assert!(cluster.state.phase.is_terminal());
    }

    #[test]
    fn order_merges_and_late_labels_do_not_change_a_tally(samples in samples()) {
        let mut cluster = start("immediate");
        let (mut whole, mut parts): (Tally, [Tally; 2]) = Default::default();
        samples.iter().for_each(|sample| whole.add(&cluster.guardrails, sample));
        for (number, sample) in samples.iter().enumerate().rev() {
            let (part, early) = (&mut parts[number % 2], Sample { label: Some(true), ..sample.clone() });
            part.add(&cluster.guardrails, &early);
            part.remove(&cluster.guardrails, &early);
            part.add(&cluster.guardrails, sample);
        }
        let mut merged: Tally = serde_json::from_value(json!(parts[0])).unwrap();
        merged.merge(&parts[1]);
        prop_assert_eq!(&merged, &whole);

        cluster.state.epoch = 3;
        let [compacted, full] = [whole.compacted(1, 3), whole].map(|tally| {
            cluster.evidence.nodes[0].tally = tally;
            findings(&cluster.rollout(), &cluster.evidence)
        });
        prop_assert_eq!(compacted, full);
    }

    #[test]
    fn absurd_reports_cause_no_panic(sums in any::<[[(i64, i64); 8]; 2]>(), bucket: u8) {
        let arms = sums.map(|arm| arm.map(|(count, sum)| format!("{count}:{sum}")).join(","));
        let latencies = arms.each_ref().map(|arm| json!({bucket.to_string(): arm}));
        let counts = json!({"decisions": arms, "latencies": latencies, "measures": {"0": arms, "1": arms},
            "disagreements": {"count": i64::MAX, "sum": 0}, "declines": sums[0][0], "reviews": sums[1][0]});
        let mut cluster = start("segment");
        for node in &mut cluster.evidence.nodes {
            node.tally = serde_json::from_value(json!({"epochs": {"1": counts}})).unwrap();
        }
        prop_assert!(findings(&cluster.rollout(), &cluster.evidence).iter().all(|found| found.progress().is_finite()));
        cluster.tick(STEP_MS);
    }
}
