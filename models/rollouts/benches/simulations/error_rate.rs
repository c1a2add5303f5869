//! An error rate of 2 percent against 1 percent: the simulated sample number, and that of theory.

use serde_json::json;
use verdict_config::definition::RolloutPhase;
use verdict_rollouts::evidence::{Arm, Sample};
use verdict_stats::random::SeededRandom;

use super::cluster::Cluster;

/// The mean decisions of an arm that the mixture test needs for a Brownian motion with this drift
/// and a known variance. `scripts/fixtures/rollout_theory.py` computes it without the controller.
pub const THEORY: f64 = 4623.0;
/// Wald's lower bound for any test at the same alpha, from the same script.
pub const WALD_BOUND: f64 = 3710.0;
const DECISIONS_PER_LOOK: u32 = 50;

/// Returns the decisions of each arm up to the rollback, with the default alpha and guardrails.
pub fn sample_number(seed: u64) -> u32 {
    let mut cluster = Cluster::started(json!({"steps": [{"share": 50}]}), 1);
    let mut random = SeededRandom::new(seed, 0);
    for look in 1..2_000 {
        for (arm, rate) in [(Arm::Canary, 0.02), (Arm::Control, 0.01)] {
            for _ in 0..DECISIONS_PER_LOOK {
                let (group, failed) = (random.bits() as u8, random.unit() < rate);
                cluster.count(0, Sample { arm, group, failed, ..Sample::default() });
            }
        }
        cluster.tick(1);
        if cluster.state.phase == RolloutPhase::RolledBack {
            return look * DECISIONS_PER_LOOK;
        }
    }
    panic!("seed {seed} was not withdrawn");
}
