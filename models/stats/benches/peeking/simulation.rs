//! Simulated experiments with 100 looks, for the benchmark and for the tests.

use verdict_stats::random::SeededRandom;
use verdict_stats::testing::*;

pub const ALPHA: f64 = 0.05;
const LOOKS: usize = 100;

/// The distribution of a unit's value.
#[derive(Debug, Clone, Copy)]
pub enum Values {
    /// 1 with this probability, else 0.
    Binary(f64),
    /// Normal, with mean and deviation 1.
    Normal,
    /// A standard log-normal amount with this probability, else 0.
    Losses(f64),
}

#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    pub values: Values,
    /// The units that the control and the arm gain from look to look.
    pub step: [u64; 2],
    /// The relative effect for which the benchmark reports power.
    pub lift: f64,
}

const fn scenario(name: &'static str, values: Values, step: [u64; 2], lift: f64) -> Scenario {
    Scenario { name, values, step, lift }
}

pub const ORDINARY: Scenario = scenario("rate 10 %", Values::Binary(0.1), [150, 150], 0.1);
pub const RARE_IN_CANARY: Scenario =
    scenario("rate 0.1 %, small arm", Values::Binary(0.001), [1_900, 100], 1.0);
pub const SCENARIOS: [Scenario; 10] = [
    ORDINARY,
    scenario("normal", Values::Normal, [25, 25], 0.08),
    scenario("normal, few units", Values::Normal, [1, 1], 0.4),
    scenario("rate 10 %, small arm", Values::Binary(0.1), [99, 1], 1.0),
    scenario("rate 0.1 %", Values::Binary(0.001), [200, 200], 1.0),
    RARE_IN_CANARY,
    scenario("rate 0.1 %, small arm, large lift", Values::Binary(0.001), [1_900, 100], 9.0),
    scenario("log-normal, small arm", Values::Losses(1.0), [38, 2], 0.3),
    scenario("losses in 1 %, small arm", Values::Losses(0.01), [950, 50], 1.0),
    scenario("losses in 0.1 %, large lift", Values::Losses(0.001), [500, 500], 4.0),
];

/// The shares of experiments that a test calls significant at any of its looks.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rates {
    pub fixed_once: f64,
    pub fixed_peeking: f64,
    pub obf: f64,
    pub pocock: f64,
    pub always_valid: f64,
    /// The always-valid test on a plain difference. All others use the guarded one.
    pub unguarded: f64,
    /// False proofs of non-inferiority, when the lift is a loss of exactly the margin: by the fixed
    /// test at half of alpha, and by the always-valid one.
    pub non_inferior: [f64; 2],
}

impl Rates {
    /// Returns the highest rate among the tests that promise to keep alpha.
    pub fn highest_valid(&self) -> f64 {
        let rates = [self.fixed_once, self.obf, self.pocock, self.always_valid];
        rates.into_iter().chain(self.non_inferior).fold(0.0, f64::max)
    }
}

/// Returns alpha plus three standard errors.
pub fn false_positives_max(runs: u32) -> f64 {
    ALPHA + 3.0 * (ALPHA * (1.0 - ALPHA) / f64::from(runs)).sqrt()
}

/// Draws a binomial count from the geometric gaps between events.
fn draw_events(random: &mut SeededRandom, units: u64, rate: f64) -> u64 {
    let (mut position, mut events) = (0.0, 0);
    loop {
        position += ((1.0 - random.unit()).ln() / (1.0 - rate).ln()).floor() + 1.0;
        if position > units as f64 {
            return events;
        }
        events += 1;
    }
}

impl Values {
    fn mean(self) -> f64 {
        match self {
            Self::Binary(rate) => rate,
            Self::Normal => 1.0,
            Self::Losses(rate) => rate * 0.5_f64.exp(),
        }
    }

    fn draw(self, random: &mut SeededRandom, units: u64, factor: f64) -> Moments {
        let events = match self {
            Self::Binary(rate) => draw_events(random, units, rate * factor),
            Self::Normal => units,
            Self::Losses(rate) => draw_events(random, units, rate),
        };
        let mut moments = Moments { count: units - events, ..Moments::default() };
        for _ in 0..events {
            moments.add(match self {
                Self::Binary(_) => 1.0,
                Self::Normal => factor + random.normal(),
                Self::Losses(_) => factor * random.normal().exp(),
            });
        }
        moments
    }

    /// Returns the arm's gain for a test of non-inferiority, where lower is better.
    fn gain(self, arms: [Moments; 2], margin: f64) -> Result<Estimate, Undefined> {
        if let Self::Binary(_) = self {
            return Ok(self.compare(arms, true)?.negated());
        }
        let (control, arm) = (Estimate::mean(&arms[0])?, Estimate::mean(&arms[1])?);
        Ok(guarded_difference(&control, &arm.guarded_at_margin(&control, margin))?.negated())
    }

    fn compare(self, arms: [Moments; 2], is_guarded: bool) -> Result<Estimate, Undefined> {
        let [control, arm] = arms.map(|moments| {
            let counts =
                Proportion { successes: moments.sum().round() as u64, units: moments.count };
            match self {
                Self::Binary(_) if is_guarded => Estimate::guarded_proportion(counts),
                Self::Binary(_) => Estimate::proportion(counts),
                Self::Normal | Self::Losses(_) => Estimate::mean(&moments),
            }
        });
        let (control, arm) = (control?, arm?);
        if is_guarded { guarded_difference(&control, &arm) } else { Ok(difference(&control, &arm)) }
    }
}

/// Runs experiments in which the arm's mean is `1 + lift` times that of the control.
pub fn simulate(scenario: &Scenario, lift: f64, runs: u32) -> Result<Rates, Undefined> {
    let fractions = equal_fractions(LOOKS)?;
    let obf = sequential_bounds(&fractions, ALPHA, Spending::Obf, Sides::Two)?;
    let pocock = sequential_bounds(&fractions, ALPHA, Spending::Pocock, Sides::Two)?;
    let mixture = AlwaysValid::new(ALPHA, DEFAULT_TUNING_UNITS)?;
    let rejects = |test: Result<Test, Undefined>| test.is_ok_and(|test| test.p_value < ALPHA);
    let margin = lift * scenario.values.mean();
    let mut rates = Rates::default();
    for run in 0..runs {
        let mut random = SeededRandom::new(7, run.into());
        let (mut arms, mut looks) = ([Moments::default(); 2], Vec::new());
        for _ in 0..LOOKS {
            arms[0].merge(&scenario.values.draw(&mut random, scenario.step[0], 1.0));
            arms[1].merge(&scenario.values.draw(&mut random, scenario.step[1], 1.0 + lift));
            looks.push(arms);
        }
        let differences =
            |is_guarded| looks.iter().map(move |arms| scenario.values.compare(*arms, is_guarded));
        let fixed: Vec<_> = differences(true).map(|effect| t_test(&effect?)).collect();
        let crosses = |bounds: &[f64]| {
            let mut pairs = fixed.iter().zip(bounds);
            pairs.any(|(test, bound)| test.is_ok_and(|test| test.statistic.abs() >= *bound))
        };
        let mixture_rejects =
            |is_guarded| differences(is_guarded).map(|effect| mixture.test(&effect?)).any(rejects);
        let share = |is_significant: bool| f64::from(is_significant) / f64::from(runs);
        rates.fixed_once += share(rejects(fixed[LOOKS - 1]));
        rates.fixed_peeking += share(fixed.iter().copied().any(rejects));
        rates.obf += share(crosses(&obf));
        rates.pocock += share(crosses(&pocock));
        rates.always_valid += share(mixture_rejects(true));
        rates.unguarded += share(mixture_rejects(false));
        let gain_at = |arms| scenario.values.gain(arms, margin);
        let last = gain_at(arms).and_then(|gain| non_inferiority(&gain, margin));
        let mut each = looks.iter().map(|arms| mixture.non_inferiority(&gain_at(*arms)?, margin));
        rates.non_inferior[0] += share(last.is_ok_and(|test| test.p_value < ALPHA / 2.0));
        rates.non_inferior[1] += share(each.any(rejects));
    }
    Ok(rates)
}
