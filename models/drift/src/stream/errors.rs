//! Detectors for rates. Each compares the present with the best state so far.

use std::collections::VecDeque;

use super::Running;

/// The number of values before DDM and EDDM begin.
const WARM_UP: f64 = 30.0;
/// The weight of the newest value in HDDM-W.
const WEIGHT: f64 = 0.05;
const FHDDM_WINDOW: usize = 100;

/// Returns the deviation that a weighted mean of values from 0 to 1 exceeds with a probability of
/// at most `alpha` (Hoeffding 1963).
fn hoeffding(squared_weights: f64, alpha: f64) -> f64 {
    (squared_weights * -alpha.ln() / 2.0).sqrt()
}

#[derive(Debug, Clone, Default)]
pub struct Ddm {
    all: Running,
    /// The rate and its standard error where their sum was least.
    best: Option<(f64, f64)>,
}

impl Ddm {
    pub fn update(&mut self, value: f64, deviations: f64) -> bool {
        self.all.add(value);
        let rate = self.all.mean;
        let error = (rate * (1.0 - rate) / self.all.count).sqrt();
        if self.all.count > WARM_UP && self.best.is_none_or(|best| rate + error <= best.0 + best.1)
        {
            self.best = Some((rate, error));
        }
        self.best.is_some_and(|best| rate + error > best.0 + deviations * best.1)
    }
}

#[derive(Debug, Clone, Default)]
pub struct Eddm {
    position: f64,
    last_error: f64,
    gaps: Running,
    widest: f64,
}

impl Eddm {
    pub fn update(&mut self, value: f64, share: f64) -> bool {
        self.position += 1.0;
        if value == 0.0 {
            return false;
        }
        self.gaps.add(self.position - std::mem::replace(&mut self.last_error, self.position));
        let Running { count, mean, squares } = self.gaps;
        let width = mean + 2.0 * (squares / (count - 1.0).max(1.0)).sqrt();
        if self.position > WARM_UP {
            self.widest = self.widest.max(width);
        }
        count > WARM_UP && width < share * self.widest
    }
}

#[derive(Debug, Clone, Default)]
pub struct HddmA {
    all: Running,
    /// The prefix of the stream with the lowest upper bound.
    best: Running,
}

impl HddmA {
    pub fn update(&mut self, value: f64, alpha: f64) -> bool {
        self.all.add(value);
        let upper = |part: Running| part.mean + hoeffding(part.count.recip(), alpha);
        if upper(self.all) <= upper(self.best) {
            self.best = self.all;
            return false;
        }
        let squared_weights = self.best.count.recip() - self.all.count.recip();
        self.all.mean - self.best.mean >= hoeffding(squared_weights, alpha / 2.0)
    }
}

/// An exponentially weighted mean.
#[derive(Debug, Clone, Copy)]
struct Weighted {
    mean: f64,
    squared_weights: f64,
}

impl Weighted {
    fn add(state: &mut Option<Self>, value: f64) -> Self {
        let Self { mean, squared_weights } =
            state.unwrap_or(Self { mean: value, squared_weights: 1.0 });
        *state.insert(Self {
            mean: WEIGHT * value + (1.0 - WEIGHT) * mean,
            squared_weights: WEIGHT * WEIGHT + (1.0 - WEIGHT).powi(2) * squared_weights,
        })
    }
}

#[derive(Debug, Clone, Default)]
pub struct HddmW {
    all: Option<Weighted>,
    best: Option<Weighted>,
    since_best: Option<Weighted>,
}

impl HddmW {
    pub fn update(&mut self, value: f64, alpha: f64) -> bool {
        let all = Weighted::add(&mut self.all, value);
        let upper = |part: Weighted| part.mean + hoeffding(part.squared_weights, alpha);
        let Some(best) = self.best.filter(|best| upper(*best) <= upper(all)) else {
            (self.best, self.since_best) = (Some(all), None);
            return false;
        };
        let recent = Weighted::add(&mut self.since_best, value);
        recent.mean - best.mean > hoeffding(recent.squared_weights + best.squared_weights, alpha)
    }
}

#[derive(Debug, Clone, Default)]
pub struct Fhddm {
    window: VecDeque<f64>,
    sum: f64,
    highest: f64,
}

impl Fhddm {
    pub fn update(&mut self, value: f64, alpha: f64) -> bool {
        self.window.push_back(value);
        self.sum += value;
        if self.window.len() < FHDDM_WINDOW {
            return false;
        }
        let rate = self.sum / FHDDM_WINDOW as f64;
        self.sum -= self.window.pop_front().unwrap_or(0.0);
        self.highest = self.highest.max(rate);
        self.highest - rate > hoeffding(1.0 / FHDDM_WINDOW as f64, alpha)
    }
}
