//! The tests that an experiment's plan prescribes, and their power.

use verdict_config::definition::{
    AnalysisMethod, AnalysisPlan, Direction, MetricDefinition, MetricType, Spending,
};
use verdict_config::{Code, Fault};
use verdict_stats::testing::{self, AlwaysValid, DEFAULT_TUNING_UNITS, PlannedTest, Undefined};

use crate::design::Design;
use crate::result::MetricRole;

/// The units that both arms need before a normal approximation decides.
pub const UNITS_MIN: u64 = 100;
/// The power that a plan may lack, because calculators differ in their approximations.
const POWER_TOLERANCE: f64 = 0.02;
/// The further share of declines or of reviews that a default guardrail accepts, as in rollouts.
const DEFAULT_MARGIN: f64 = 0.05;

/// The test of one metric, for every arm against the control.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MetricTest<'a> {
    /// Position of the metric in the design and in summaries.
    pub position: usize,
    pub metric: &'a MetricDefinition,
    pub role: MetricRole,
    pub method: AnalysisMethod,
    pub margin: Option<f64>,
    /// Whether it is a default guardrail. That can only prevent shipping, and needs no proof to pass.
    pub is_default: bool,
    /// Whether the metric means "the class was right".
    pub judges_classes: bool,
}

impl MetricTest<'_> {
    /// Returns the name of the test in a history.
    pub fn key(&self) -> String {
        let kind = if self.role == MetricRole::Guardrail { "guardrail" } else { "metric" };
        format!("{kind}/{}", self.metric.metric)
    }

    /// Returns the distance from the null hypothesis for which the test was planned.
    pub fn planned_distance(&self, plan: &AnalysisPlan) -> Option<f64> {
        let effect = plan.effect.filter(|_| self.role == MetricRole::Primary).map(f64::abs);
        effect.into_iter().chain(self.margin).reduce(|effect, margin| effect + margin)
    }

    /// Returns a difference's distance from the null hypothesis, positive on the good side.
    pub fn distance(&self, difference: f64) -> f64 {
        sign(self.metric.direction) * difference + self.margin.unwrap_or(0.0)
    }
}

/// Returns the factor after which higher is better.
pub(crate) fn sign(direction: Direction) -> f64 {
    if direction == Direction::Increase { 1.0 } else { -1.0 }
}

/// Returns the test of the metrics. Without planned units only a confidence sequence can decide.
pub(crate) fn method(plan: &AnalysisPlan) -> AnalysisMethod {
    let planned = plan.method.unwrap_or(AnalysisMethod::GroupSequential);
    plan.units.map_or(AnalysisMethod::AlwaysValid, |_| planned)
}

pub(crate) fn spending(plan: &AnalysisPlan) -> testing::Spending {
    match plan.spending {
        Spending::Obf => testing::Spending::Obf,
        Spending::Pocock => testing::Spending::Pocock,
    }
}

/// Returns the tests of the metrics, then those of the own and the default guardrails.
pub(crate) fn tests(design: &Design) -> Vec<MetricTest<'_>> {
    let (experiment, plan) = (&design.experiment, &design.experiment.analysis);
    let test = |name: &str, role, method, margin| {
        let (position, metric) =
            design.metrics.iter().enumerate().find(|(_, metric)| metric.metric == name)?;
        let judges_classes = design.class_metrics.contains(name);
        Some(MetricTest {
            position,
            metric,
            role,
            method,
            margin,
            is_default: false,
            judges_classes,
        })
    };
    let metrics = experiment.metrics.iter().enumerate().map(|(index, name)| match index {
        0 => test(name, MetricRole::Primary, method(plan), plan.margin),
        _ => test(name, MetricRole::Secondary, method(plan), None),
    });
    let guardrails = experiment.guardrails.iter().map(|guardrail| {
        let method = plan.units.map_or(AnalysisMethod::AlwaysValid, |_| guardrail.method);
        test(&guardrail.metric, MetricRole::Guardrail, method, guardrail.margin)
    });
    let defaults = experiment.default_guardrails().map(|name| {
        let margin = Some(DEFAULT_MARGIN);
        let plain = test(name, MetricRole::Guardrail, AnalysisMethod::AlwaysValid, margin)?;
        Some(MetricTest { is_default: true, ..plain })
    });
    metrics.chain(guardrails).chain(defaults).flatten().collect()
}

/// Returns the number of comparisons that the correction spans. Default guardrails cannot make an
/// arm win, so they are a family of their own and cost the plan no power.
pub(crate) fn family_size(design: &Design) -> usize {
    let experiment = &design.experiment;
    let tests = experiment.metrics.len() + experiment.guardrails.len();
    (tests * experiment.arms.len().saturating_sub(1)).max(1)
}

/// Returns Bonferroni's level for one comparison.
pub(crate) fn comparison_alpha(design: &Design) -> f64 {
    design.experiment.analysis.alpha / family_size(design) as f64
}

/// Returns the confidence sequence at the plan's level.
pub(crate) fn always_valid(design: &Design) -> Result<AlwaysValid, Undefined> {
    AlwaysValid::new(design.experiment.analysis.alpha, DEFAULT_TUNING_UNITS)
}

/// Returns a method at Bonferroni's level, for its power.
pub(crate) fn corrected(design: &Design, method: AnalysisMethod) -> Result<PlannedTest, Undefined> {
    let (plan, alpha) = (&design.experiment.analysis, comparison_alpha(design));
    Ok(match method {
        AnalysisMethod::AlwaysValid => {
            PlannedTest::AlwaysValid(always_valid(design)?.at_level(alpha)?)
        }
        AnalysisMethod::GroupSequential => PlannedTest::GroupSequential {
            alpha,
            looks: plan.looks.into(),
            spending: spending(plan),
        },
        AnalysisMethod::Fixed => PlannedTest::TwoSided { alpha },
    })
}

/// The power of a plan for its primary metric in its smallest arm.
#[derive(Debug, Clone, PartialEq)]
pub struct PowerCheck {
    /// The power at the planned units, 0 to 1.
    pub power: Option<f64>,
    /// The mature units in all arms together that give the wanted power.
    pub units_needed: Option<u64>,
    /// The conclusion, or the reason why there is none.
    pub sentence: String,
}

/// Checks that the planned units can detect the planned effect, with the planned test at
/// Bonferroni's level. A plan that lacks the numbers for this passes, and its sentence names them.
///
/// # Errors
/// [`Code::ExperimentUnderpowered`], with the units that the plan needs.
pub fn check_power(design: &Design) -> Result<PowerCheck, Fault> {
    let plan = &design.experiment.analysis;
    let (power, needed) = match planned_power(design) {
        Ok(numbers) => numbers,
        Err(reason) => {
            let sentence = format!("the power was not checked: {reason}");
            return Ok(PowerCheck { power: None, units_needed: None, sentence });
        }
    };
    let mut sentence = format!("a power of {:.0} % needs {needed} units", 100.0 * plan.power);
    if let size @ 2.. = family_size(design) {
        sentence += &format!(" after the correction for {size} comparisons");
    }
    if let (Some(power), Some(units)) = (power, plan.units) {
        sentence += &format!(", and the planned {units} units give {:.0} %", 100.0 * power);
        if power < plan.power - POWER_TOLERANCE {
            return Err(Fault::new(Code::ExperimentUnderpowered, "analysis.units", sentence));
        }
    }
    Ok(PowerCheck { power, units_needed: Some(needed), sentence })
}

/// Returns the power at the planned units and the units needed, or the reason why they are unknown.
fn planned_power(design: &Design) -> Result<(Option<f64>, u64), String> {
    let (arms, plan) = (&design.experiment.arms, &design.experiment.analysis);
    let primary = tests(design).into_iter().find(|test| test.role == MetricRole::Primary);
    let primary = primary.ok_or("the experiment has no metric")?;
    let distance = primary.planned_distance(plan).ok_or("set analysis.effect")?;
    let variances = if primary.metric.r#type == MetricType::Binary {
        let baseline = plan.baseline.ok_or("set analysis.baseline")?;
        let effect = sign(primary.metric.direction) * plan.effect.map_or(0.0, f64::abs);
        [baseline, (baseline + effect).clamp(0.0, 1.0)].map(|rate| rate * (1.0 - rate))
    } else {
        [plan.standard_deviation.ok_or("set analysis.standard_deviation")?.powi(2); 2]
    };
    let total: f64 = arms.iter().map(|arm| f64::from(arm.weight)).sum();
    let mut shares = arms.iter().map(|arm| f64::from(arm.weight) / total);
    let control = shares.next().filter(|share| *share > 0.0).ok_or("the control has no weight")?;
    let arm = shares.filter(|share| *share > 0.0).reduce(f64::min);
    let arm = arm.ok_or("only the control has a weight")?;
    let (variance, pair) = (variances[0] / control + variances[1] / arm, control + arm);
    let compute = || {
        let test = corrected(design, primary.method)?;
        let power_at = |units| test.power(distance, variance / units as f64, units as f64 * pair);
        let needed = test.units_needed(distance, variance * pair, plan.power)? / pair;
        let needed = needed.max(UNITS_MIN as f64 / control.min(arm));
        Ok((plan.units.map(power_at).transpose()?, needed.ceil() as u64))
    };
    compute().map_err(|reason: Undefined| reason.to_string())
}
