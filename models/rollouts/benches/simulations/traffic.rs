//! Simulated requests for a champion and a challenger.

use serde_json::Value as Json;
use verdict_config::definition::RolloutPhase;
use verdict_rollouts::evidence::{Arm, Sample};
use verdict_stats::random::SeededRandom;
use verdict_stats::testing::normal_critical;

use super::cluster::{Cluster, MINUTE_MS};

pub const CHAMPION_AUC: f64 = 0.85;
pub const PREVALENCE: f64 = 0.1;
/// The share of the noise that both models have in common.
const CORRELATION: f64 = 0.9;

#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub challenger_auc: f64,
    /// The mean error rate of both arms.
    pub error_rate: f64,
    /// Whether 100,000 units follow Zipf's law, and one in ten has all errors and is ten times slower.
    pub has_heavy_units: bool,
}

pub const GOOD: Scenario =
    Scenario { challenger_auc: CHAMPION_AUC, error_rate: 0.01, has_heavy_units: false };

/// Returns the distance of two unit normal distributions with this AUC.
pub fn separation(auc: f64) -> f64 {
    normal_critical(1.0 - auc) * std::f64::consts::SQRT_2
}

/// Returns the calibrated score for a normal signal.
pub fn score(separation: f64, label: bool, noise: f64) -> f64 {
    let log_ratio = separation * (separation * (f64::from(label) - 0.5) + noise);
    1.0 / (1.0 + (1.0 - PREVALENCE) / PREVALENCE * (-log_ratio).exp())
}

pub struct Traffic {
    scenario: Scenario,
    random: SeededRandom,
    salt: u64,
    separations: [f64; 2],
}

impl Traffic {
    pub fn new(scenario: Scenario, seed: u64) -> Self {
        let mut random = SeededRandom::new(seed, 1);
        let separations = [scenario.challenger_auc, CHAMPION_AUC].map(separation);
        Self { scenario, salt: random.bits(), random, separations }
    }

    /// Draws a unit, and returns its hash by the finalizer of SplitMix64.
    fn draw_unit(&mut self) -> u64 {
        if !self.scenario.has_heavy_units {
            return self.random.bits();
        }
        let unit = 100_000_f64.powf(self.random.unit()) as u64;
        let hash = unit.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(self.salt);
        let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^ (hash >> 31)
    }

    pub fn send(&mut self, cluster: &mut Cluster, requests: u32) {
        let Some(split) = cluster.state.traffic.clone() else { return };
        let share = u64::from(split.share.positions());
        for _ in 0..requests {
            let unit = self.draw_unit();
            let position = ((unit >> 32) * 100_000) >> 32;
            if split.shadow && position < share {
                self.decide(cluster, unit, &[Arm::Canary, Arm::Control]);
            } else if position < share {
                self.decide(cluster, unit, &[Arm::Canary]);
            } else if !split.shadow && position >= 100_000 - share {
                self.decide(cluster, unit, &[Arm::Control]);
            }
        }
    }

    fn decide(&mut self, cluster: &mut Cluster, unit: u64, arms: &[Arm]) {
        let trouble = match self.scenario.has_heavy_units {
            true => 10.0 * f64::from(((unit >> 8) as u16).is_multiple_of(10)),
            false => 1.0,
        };
        let random = &mut self.random;
        let (label, common) = (random.unit() < PREVALENCE, random.normal());
        for &arm in arms {
            let noise = CORRELATION.sqrt() * common + (1.0 - CORRELATION).sqrt() * random.normal();
            let sample = Sample {
                arm,
                group: unit as u8,
                segments: (unit >> 24) as u32 % (1 << cluster.definition.segments.len()),
                failed: random.unit() < self.scenario.error_rate * trouble,
                // A Pareto tail: the median is 0.1 ms, and the 99th percentile 5 ms.
                latency_us: (50.0 * trouble.max(1.0) / (1.0 - random.unit())) as u64,
                score: Some(score(self.separations[arm as usize], label, noise)),
                label: Some(label),
                ..Sample::default()
            };
            cluster.count(0, sample);
        }
    }
}

/// The end of a simulated rollout.
#[derive(Debug)]
pub struct End {
    pub phase: RolloutPhase,
    /// The last live phase.
    pub during: RolloutPhase,
    pub minutes: u32,
}

/// Runs a rollout at 500 requests a minute. The controller looks every two minutes.
///
/// A rollout that is frozen or still held after two days ends in its live phase.
pub fn run(fields: &Json, scenario: Scenario, seed: u64) -> End {
    let (mut cluster, mut traffic) =
        (Cluster::started(fields.clone(), 1), Traffic::new(scenario, seed));
    let (mut during, mut minutes) = (cluster.state.phase, 0);
    while !cluster.state.phase.is_terminal() && minutes < 2 * 24 * 60 {
        (during, minutes) = (cluster.state.phase, minutes + 2);
        traffic.send(&mut cluster, 1_000);
        cluster.tick(2 * MINUTE_MS);
    }
    End { phase: cluster.state.phase, during, minutes }
}
