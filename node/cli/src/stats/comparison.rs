//! The comparison of one arm with the control: the estimate and the test for each kind and method.

use verdict_stats::testing::{
    self, AlwaysValid, Beta, Chance, DEFAULT_TUNING_UNITS, Estimate, Moments, PairedMoments,
    Proportion, RankTest, Sample, Undefined,
};

use super::input::{Data, Units};
use super::options::{CompareArgs, Direction, Kind, Method};
use super::report::{Comparison, EffectSize, Inference, NonInferiority, TestReport};

/// The statistics of one arm.
pub struct Arm<'a> {
    pub name: &'a str,
    /// The value as the report shows it. One unit is enough for it.
    pub value: Option<f64>,
    units: &'a Units,
    rate: Proportion,
    /// The moments and the estimate, measured from the origin that all arms share.
    moments: Moments,
    estimate: Result<Estimate, Undefined>,
    /// The sorted values, for ranks and quantiles only.
    sample: Option<Sample>,
}

impl Arm<'_> {
    pub fn count(&self) -> u64 {
        self.moments.count
    }
}

/// All arms of a file, and the options of their analysis.
pub struct Analysis<'a> {
    pub arguments: &'a CompareArgs,
    pub arms: Vec<Arm<'a>>,
    control: usize,
    /// The value from which the moments of the arms are measured.
    origin: f64,
}

/// Returns the moments of each arm, and their origin. For means it is the value nearest to 0, because
/// the rounding of two means with a large offset would swallow their difference.
fn moments_of(data: &Data, kind: Kind) -> (Vec<PairedMoments>, f64) {
    let origin_of = |column: fn(&Units) -> &[f64]| {
        let values = data.arms.values().flat_map(column).copied();
        values.min_by(|a, b| a.abs().total_cmp(&b.abs())).filter(|_| kind.is_mean()).unwrap_or(0.0)
    };
    let (y_origin, x_origin) = (origin_of(|arm| &arm.values), origin_of(|arm| &arm.companions));
    let moments = data.arms.values().map(|units| {
        let values = units.values.iter().map(|y| y - y_origin);
        if units.companions.is_empty() {
            let y = Moments::of(&values.collect::<Vec<_>>());
            return PairedMoments { y, ..PairedMoments::default() };
        }
        let pairs = values.zip(units.companions.iter().map(|x| x - x_origin));
        PairedMoments::of(&pairs.collect::<Vec<_>>())
    });
    (moments.collect(), y_origin)
}

impl<'a> Analysis<'a> {
    pub fn new(data: &'a Data, control: usize, arguments: &'a CompareArgs) -> Self {
        let (moments, origin) = moments_of(data, arguments.kind);
        let mut all_arms = PairedMoments::default();
        moments.iter().for_each(|arm| all_arms.merge(arm));
        let level = arguments.quantile.unwrap_or(0.5);
        let needs_order =
            arguments.kind == Kind::Quantile || arguments.method() == Method::MannWhitney;
        let arms = data.arms.iter().zip(moments).map(|((name, units), moments)| {
            let successes = units.values.iter().filter(|value| **value == 1.0).count() as u64;
            let rate = Proportion { successes, units: moments.y.count };
            let sample = needs_order.then(|| Sample::new(units.values.clone()).ok()).flatten();
            let quantile_at = |share| sample.as_ref()?.quantile(share);
            let mean = Some(Moments::of(&units.values).mean);
            let (value, estimate) = match arguments.kind {
                _ if needs_order => {
                    (quantile_at(level), Estimate::quantile(rate.units, level, quantile_at))
                }
                _ if arguments.covariate.is_some() => (mean, Estimate::cuped(&moments, &all_arms)),
                Kind::Ratio => (Some(moments.y.mean / moments.x.mean), Estimate::ratio(&moments)),
                Kind::Binary => (mean, Estimate::proportion(rate)),
                _ => (mean, Estimate::mean(&moments.y)),
            };
            let value = value.filter(|value| rate.units > 0 && value.is_finite());
            Arm { name, value, units, rate, moments: moments.y, estimate, sample }
        });
        Self { arguments, arms: arms.collect(), control, origin }
    }

    pub fn control(&self) -> &Arm<'a> {
        &self.arms[self.control]
    }

    /// Returns the arms that are not the control.
    pub fn others(&self) -> impl Iterator<Item = &Arm<'a>> {
        self.arms.iter().filter(|arm| arm.name != self.control().name)
    }

    /// Compares an arm with the control, without the correction over the arms.
    pub fn compare(&self, arm: &Arm) -> Comparison {
        let (control, alpha) = (self.control(), self.arguments.alpha);
        let mut comparison = Comparison {
            arm: arm.name.to_owned(),
            n_control: control.count(),
            n_arm: arm.count(),
            inference: or_reason(self.infer(arm, alpha)),
            ..Comparison::default()
        };
        if self.arguments.method() == Method::MannWhitney {
            let ranks = self.ranks(arm, alpha).ok();
            comparison.estimate = ranks.map(|ranks| ranks.shift);
            comparison.effect_size =
                ranks.map(|ranks| EffectSize { name: "cliffs_delta", value: ranks.cliffs_delta });
            return comparison;
        }
        let estimate = self.plain_effect(arm).ok().map(|effect| effect.value);
        let estimate = estimate.or_else(|| Some(arm.value? - control.value?));
        let relative = estimate.zip(control.value).map(|(estimate, base)| estimate / base.abs());
        comparison.estimate = estimate.filter(|value| value.is_finite());
        comparison.relative = relative.filter(|value| value.is_finite());
        comparison.effect_size = self.effect_size(arm);
        if self.arguments.method().has_variance() {
            comparison.lift = Some(or_reason(self.lift(arm).map(|lift| infer_by_t(&lift, alpha))));
            comparison.anytime = Some(or_reason(self.infer_anytime(arm, alpha)));
            comparison.bayes = self.chance(arm).ok();
            comparison.non_inferiority =
                self.arguments.margin.map(|margin| self.non_inferiority(arm, margin));
        }
        comparison
    }

    /// Runs the chosen method, with an interval at `alpha`.
    pub fn infer(&self, arm: &Arm, alpha: f64) -> Result<Inference, Undefined> {
        let (control, arguments) = (self.control(), self.arguments);
        let with_newcombe =
            |test| Inference::new(test, testing::newcombe_interval(control.rate, arm.rate, alpha));
        Ok(match arguments.method() {
            Method::Z if arguments.is_rate() => {
                let units = self.plain_effect(arm)?.units as f64;
                let rate = (control.rate.successes + arm.rate.successes) as f64 / units;
                let standard_error = Some((rate * (1.0 - rate) * self.variance_factor(arm)).sqrt());
                let test = testing::two_proportion_z(control.rate, arm.rate);
                Inference { standard_error, ..with_newcombe(test) }
            }
            Method::Z => {
                let effect = match arguments.kind.is_mean() {
                    true => self.pooled_effect(arm, [control, arm])?,
                    false => self.effect(arm)?,
                };
                infer_by_t(&Estimate { freedom: f64::INFINITY, ..effect }, alpha)
            }
            Method::Welch => infer_by_t(&self.effect(arm)?, alpha),
            Method::Dunnett => infer_by_t(&self.pooled_effect(arm, &self.arms)?, alpha),
            Method::Msprt => self.infer_anytime(arm, alpha)?,
            Method::Bayes => {
                let posterior = self.posterior_effect(arm)?;
                let interval = testing::t_interval(&posterior, alpha);
                let standard_error = Some(posterior.standard_error());
                Inference { standard_error, ..Inference::new(TestReport::default(), interval) }
            }
            Method::MannWhitney => {
                let ranks = self.ranks(arm, alpha)?;
                Inference::new(ranks.test, ranks.interval)
            }
            Method::Fisher => with_newcombe(testing::fisher_exact(control.rate, arm.rate)),
            Method::ChiSquare => {
                let to_row = |rate: Proportion| vec![rate.successes, rate.units - rate.successes];
                with_newcombe(testing::chi_square(&[control.rate, arm.rate].map(to_row)))
            }
            Method::Mcnemar => {
                let pairs = control.units.pairs.values().zip(arm.units.pairs.values());
                let both = pairs.filter(|(first, second)| **first && **second).count() as u64;
                let test =
                    testing::mcnemar(control.rate.successes - both, arm.rate.successes - both);
                Inference { test: test.into(), ..Inference::default() }
            }
        })
    }

    fn plain_effect(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        Ok(testing::difference(&self.control().estimate?, &arm.estimate?))
    }

    fn guarded_effect(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        let [control, guarded] = [self.control(), arm].map(|arm| match self.arguments.is_rate() {
            true => Estimate::guarded_proportion(arm.rate),
            false => arm.estimate,
        });
        let (control, mut guarded) = (control?, guarded?);
        if let Some(margin) = self.arguments.margin.filter(|_| self.arguments.kind != Kind::Binary)
        {
            // This guard scales amounts, so it measures them from 0 and not from the shared origin.
            let [base, amounts] =
                [control, guarded].map(|each| Estimate { value: each.value + self.origin, ..each });
            let limit = if self.is_lower_better() { margin } else { -margin };
            guarded.variance = amounts.guarded_at_margin(&base, limit).variance;
        }
        testing::guarded_difference(&control, &guarded)
    }

    fn effect(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        if self.arguments.guard { self.guarded_effect(arm) } else { self.plain_effect(arm) }
    }

    /// Returns whether `--guard` would change a result.
    pub fn needs_guard(&self, arm: &Arm) -> bool {
        self.arguments.method().has_variance() && self.effect(arm) != self.guarded_effect(arm)
    }

    /// Returns the difference, with the variance that the arms of `pool` have in common.
    pub fn pooled_effect<'p>(
        &self,
        arm: &Arm,
        pool: impl IntoIterator<Item = &'p Arm<'p>>,
    ) -> Result<Estimate, Undefined> {
        let pool = pool.into_iter().map(|arm| arm.estimate).collect::<Result<Vec<_>, _>>()?;
        let variance = testing::pooled_variance(&pool)? * self.variance_factor(arm);
        let freedom = pool.iter().map(|arm| arm.freedom).sum();
        Ok(Estimate { variance, freedom, ..self.plain_effect(arm)? })
    }

    /// Returns the variance of the difference over that of one unit.
    fn variance_factor(&self, arm: &Arm) -> f64 {
        1.0 / self.control().count() as f64 + 1.0 / arm.count() as f64
    }

    fn lift(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        let effect = self.plain_effect(arm)?.value;
        let base = self.control().value.ok_or(Undefined::NotFinite)?;
        let control = Estimate { value: base, ..self.control().estimate? };
        let arm = Estimate { value: base + effect, ..arm.estimate? };
        Ok(Estimate { value: effect / base.abs(), ..testing::relative_lift(&control, &arm)? })
    }

    fn ranks(&self, arm: &Arm, alpha: f64) -> Result<RankTest, Undefined> {
        let samples = self.control().sample.as_ref().zip(arm.sample.as_ref());
        let (control, arm) = samples.ok_or(Undefined::EmptyArm)?;
        testing::mann_whitney(control, arm, alpha)
    }

    fn mixture(&self) -> Result<AlwaysValid, Undefined> {
        let tuning_units = self.arguments.tuning_units.unwrap_or(DEFAULT_TUNING_UNITS);
        AlwaysValid::new(self.arguments.alpha, tuning_units)
    }

    fn infer_anytime(&self, arm: &Arm, alpha: f64) -> Result<Inference, Undefined> {
        let (effect, mixture) = (self.effect(arm)?, self.mixture()?.at_level(alpha)?);
        let inference = Inference::new(mixture.test(&effect), mixture.interval(&effect));
        Ok(Inference { standard_error: Some(effect.standard_error()), ..inference })
    }

    fn non_inferiority(&self, arm: &Arm, margin: f64) -> NonInferiority {
        let gain = self.effect(arm).map(|effect| self.oriented(effect));
        let fixed = gain.and_then(|gain| testing::non_inferiority(&gain, margin));
        let anytime = gain.and_then(|gain| self.mixture()?.non_inferiority(&gain, margin));
        NonInferiority { margin, fixed: fixed.into(), anytime: anytime.into() }
    }

    fn is_lower_better(&self) -> bool {
        self.arguments.direction == Some(Direction::Decrease)
    }

    /// Turns an estimate so that higher is better.
    pub fn oriented(&self, estimate: Estimate) -> Estimate {
        if self.is_lower_better() { estimate.negated() } else { estimate }
    }

    /// Returns the mean and variance of an arm's posterior under a flat prior.
    pub fn posterior(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        let estimate = arm.estimate?;
        Ok(if self.arguments.is_rate() { Beta::posterior(arm.rate)?.estimate() } else { estimate })
    }

    fn posterior_effect(&self, arm: &Arm) -> Result<Estimate, Undefined> {
        match self.arguments.prior_deviation {
            Some(deviation) => testing::normal_posterior(&self.effect(arm)?, 0.0, deviation),
            None if self.arguments.is_rate() => {
                Ok(testing::difference(&self.posterior(self.control())?, &self.posterior(arm)?))
            }
            None => Ok(Estimate { freedom: f64::INFINITY, ..self.effect(arm)? }),
        }
    }

    fn chance(&self, arm: &Arm) -> Result<Chance, Undefined> {
        let posterior = self.posterior_effect(arm)?;
        if !self.arguments.is_rate() || self.arguments.prior_deviation.is_some() {
            return testing::normal_chance(&self.oriented(posterior));
        }
        let rates = [Beta::posterior(self.control().rate)?, Beta::posterior(arm.rate)?];
        let [control, arm] =
            if self.is_lower_better() { rates.map(|rate| rate.mirrored()) } else { rates };
        testing::beta_chance(control, arm)
    }

    fn effect_size(&self, arm: &Arm) -> Option<EffectSize> {
        let control = self.control();
        let (name, value) = match self.arguments.kind {
            Kind::Binary => ("cohens_h", testing::cohens_h(control.value?, arm.value?)),
            kind if kind.is_mean() => {
                ("cohens_d", testing::cohens_d(&control.moments, &arm.moments))
            }
            _ => return None,
        };
        Some(EffectSize { name, value: value.ok()? })
    }
}

fn infer_by_t(effect: &Estimate, alpha: f64) -> Inference {
    let inference = Inference::new(testing::t_test(effect), testing::t_interval(effect, alpha));
    Inference { standard_error: Some(effect.standard_error()), ..inference }
}

fn or_reason(inference: Result<Inference, Undefined>) -> Inference {
    inference.unwrap_or_else(|reason| Inference::new(Err(reason), Err(reason)))
}
