//! `verdict stats power`: one of units, power and effect from the other two, for two equal arms.

use std::f64::consts::FRAC_PI_2;

use clap::{Args, ValueEnum};
use serde_json::json;
use verdict_config::number::parse_float;
use verdict_stats::testing::{AlwaysValid, DEFAULT_TUNING_UNITS, PlannedTest, Undefined, cohens_h};

use super::options::{Direction, SpendingName, parse_level, parse_positive};
use super::report::format_number;
use super::{Failure, fractions_of, invalid_option, refuse_unused};
use crate::output::Output;

/// The arguments of `verdict stats power`.
#[derive(Debug, Args)]
pub struct PowerArgs {
    /// The type of the metric. `mean` also serves counts, sums and durations.
    #[arg(long, value_enum)]
    kind: PlannedKind,
    /// The rate of a binary metric in the control.
    #[arg(long, value_name = "P", value_parser = parse_level, required_if_eq("kind", "binary"))]
    baseline: Option<f64>,
    /// The standard deviation of a unit's value, for a mean.
    #[arg(long, value_name = "S", value_parser = parse_positive, required_if_eq("kind", "mean"))]
    deviation: Option<f64>,
    /// The true absolute difference, arm minus control: 0.01 from 10 % to 11 %.
    #[arg(long, value_name = "D", value_parser = parse_float, allow_hyphen_values = true)]
    effect: Option<f64>,
    /// The rate of false positives: two-sided, but one-sided for a fixed test with --margin.
    #[arg(long, default_value_t = 0.05, value_parser = parse_level)]
    alpha: f64,
    /// The wanted power [default: 0.8].
    #[arg(long, value_parser = parse_level)]
    power: Option<f64>,
    /// The units of each arm. The result is the power for --effect, or else the detectable effect.
    #[arg(long, value_name = "N", value_parser = parse_positive)]
    n_per_arm: Option<f64>,
    /// Plan for non-inferiority with this largest acceptable loss. The effect is 0 unless given.
    #[arg(long, value_parser = parse_positive)]
    margin: Option<f64>,
    /// The better direction, for the margin and the detectable effect [default: increase].
    #[arg(long, value_enum)]
    direction: Option<Direction>,
    /// The test. The power of `msprt`, the always-valid test, is a lower bound.
    #[arg(long, value_enum, default_value_t)]
    method: PlannedMethod,
    /// The looks of `sequential` [default: 5].
    #[arg(long, value_name = "K")]
    looks: Option<usize>,
    /// The spending function of `sequential` [default: obf].
    #[arg(long, value_enum)]
    spending: Option<SpendingName>,
    /// The units of two arms at which `msprt` is tightest [default: 5000].
    #[arg(long, value_name = "N", value_parser = parse_positive)]
    tuning_units: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum PlannedKind {
    Binary,
    Mean,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum PlannedMethod {
    #[default]
    Fixed,
    Sequential,
    Msprt,
}

pub fn run(arguments: &PowerArgs, output: &Output) -> Result<(), Failure> {
    arguments.check()?;
    let (test, wanted) = (arguments.test()?, arguments.power.unwrap_or(0.8));
    // Effect sizes are in standard deviations, so the variance of a difference is 2 / n.
    let (effect, n_per_arm, power) = match (arguments.effect(), arguments.n_per_arm) {
        (Some(effect), Some(n)) => {
            let power = test.power(arguments.effect_size(effect)?, 2.0 / n, 2.0 * n);
            (effect, n, power.map_err(failure_of("--n-per-arm"))?)
        }
        _ if wanted <= arguments.alpha => {
            return Err(invalid_option("--power", "choose a power above alpha, such as 0.8"));
        }
        (Some(effect), None) => {
            let units = test.units_needed(arguments.effect_size(effect)?, 4.0, wanted);
            let message = "no number of units detects this effect: choose one further from 0";
            (effect, units.map_err(|_| invalid_option("--effect", message))? / 2.0, wanted)
        }
        (None, Some(n)) => {
            let size = test.detectable_effect(2.0 / n, 2.0 * n, wanted);
            (arguments.effect_of(size.map_err(failure_of("--n-per-arm"))?)?, n, wanted)
        }
        (None, None) => {
            return Err(invalid_option("--effect", "give --effect, --n-per-arm or both"));
        }
    };
    let alpha = arguments.alpha;
    if output.is_json() {
        output.json(&json!({
            "n_per_arm": n_per_arm, "effect": effect, "power": power, "alpha": alpha,
        }));
    }
    let row = [n_per_arm.ceil(), effect, power, alpha].map(format_number);
    output.table(&["units in each arm", "effect", "power", "alpha"], vec![row.to_vec()]);
    Ok(())
}

fn failure_of(option: &'static str) -> impl Fn(Undefined) -> Failure {
    move |reason| invalid_option(option, format!("{reason}: choose a less extreme value"))
}

impl PowerArgs {
    fn effect(&self) -> Option<f64> {
        self.effect.or(self.margin.map(|_| 0.0))
    }

    fn sign(&self) -> f64 {
        if self.direction == Some(Direction::Decrease) { -1.0 } else { 1.0 }
    }

    fn check(&self) -> Result<(), Failure> {
        let is_binary = self.kind == PlannedKind::Binary;
        let has_looks = self.method == PlannedMethod::Sequential;
        let is_mixture = self.method == PlannedMethod::Msprt;
        let needs_power = self.effect().is_none() || self.n_per_arm.is_none();
        let needs_side = self.margin.is_some() || self.effect.is_none();
        refuse_unused(&[
            ("--baseline", self.baseline.is_some(), is_binary, "to --kind binary"),
            ("--deviation", self.deviation.is_some(), !is_binary, "to --kind mean"),
            ("--power", self.power.is_some(), needs_power, "if the effect or the units are open"),
            ("--direction", self.direction.is_some(), needs_side, "to a margin or an open effect"),
            ("--looks", self.looks.is_some(), has_looks, "to --method sequential"),
            ("--spending", self.spending.is_some(), has_looks, "to --method sequential"),
            ("--tuning-units", self.tuning_units.is_some(), is_mixture, "to --method msprt"),
        ])
    }

    fn test(&self) -> Result<PlannedTest, Failure> {
        let alpha = self.alpha;
        Ok(match self.method {
            PlannedMethod::Fixed if self.margin.is_some() => PlannedTest::OneSided { alpha },
            PlannedMethod::Fixed => PlannedTest::TwoSided { alpha },
            PlannedMethod::Sequential => PlannedTest::GroupSequential {
                alpha,
                looks: fractions_of(self.looks.unwrap_or(5))?.len(),
                spending: self.spending.unwrap_or_default().into(),
            },
            PlannedMethod::Msprt => {
                let test =
                    AlwaysValid::new(alpha, self.tuning_units.unwrap_or(DEFAULT_TUNING_UNITS));
                PlannedTest::AlwaysValid(test.map_err(failure_of("--tuning-units"))?)
            }
        })
    }

    /// Returns the distance of the effect from the null hypothesis, in standard deviations.
    fn effect_size(&self, effect: f64) -> Result<f64, Failure> {
        let distance = self.margin.map_or(effect, |margin| self.sign() * effect + margin);
        if self.margin.is_some() && distance <= 0.0 {
            return Err(invalid_option("--margin", "choose a margin above the expected loss"));
        }
        let Some(baseline) = self.baseline else {
            return Ok(distance / self.deviation.unwrap_or(1.0));
        };
        let rate = baseline + effect;
        let h = cohens_h(baseline, rate).map_err(|_| {
            invalid_option(
                "--effect",
                "the effect is absolute: keep baseline plus effect in 0 to 1",
            )
        })?;
        // A margin is a difference of rates, which the arcsine of Cohen's h does not keep.
        let variance = (baseline * (1.0 - baseline)).midpoint(rate * (1.0 - rate));
        Ok(if self.margin.is_some() { distance / variance.sqrt() } else { h })
    }

    /// Converts an effect size to a difference in the better direction.
    fn effect_of(&self, size: f64) -> Result<f64, Failure> {
        let effect = match self.baseline {
            None => Some(self.sign() * size * self.deviation.unwrap_or(1.0)),
            Some(baseline) => {
                let angle = baseline.sqrt().asin() + self.sign() * size / 2.0;
                (0.0..=FRAC_PI_2).contains(&angle).then(|| angle.sin().powi(2) - baseline)
            }
        };
        let message = "no possible effect reaches this power: plan more units";
        effect
            .filter(|effect| effect.is_finite())
            .ok_or_else(|| invalid_option("--n-per-arm", message))
    }
}
