//! Detectors of a change in one series of values, each in at most 8 KiB.
//!
//! The parameters are the defaults of the Python library river, and detections occur at the same
//! positions. Every detector starts anew after a detection.

mod adwin;
mod errors;
mod kswin;
mod page_hinkley;

use adwin::Adwin;
use errors::{Ddm, Eddm, Fhddm, HddmA, HddmW};
use kswin::Kswin;
use page_hinkley::PageHinkley;

/// A method of detection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// A change of the mean, for values of about unit size (Bifet and Gavalda 2007).
    Adwin,
    /// A rise of an error rate, by Hoeffding's bound (Frias-Blanco and others 2015).
    HddmA,
    /// A change of the mean, by cumulative sums (Page 1954).
    PageHinkley,
    /// A rise of an error rate, by standard deviations (Gama and others 2004).
    Ddm,
    /// A change of the distribution in the last 30 of 100 values (Raab and others 2020).
    Kswin,
    /// A rise of an error rate, by weighted means (Frias-Blanco and others 2015).
    HddmW,
    /// Shrinking gaps between errors (Baena-Garcia and others 2006).
    Eddm,
    /// A fall of a success rate over 100 values (Pesaranghader and Viktor 2016).
    Fhddm,
}

impl Method {
    /// All methods with their names.
    pub const ALL: [(&str, Self); 8] = [
        ("adwin", Self::Adwin),
        ("hddm_a", Self::HddmA),
        ("page_hinkley", Self::PageHinkley),
        ("ddm", Self::Ddm),
        ("kswin", Self::Kswin),
        ("hddm_w", Self::HddmW),
        ("eddm", Self::Eddm),
        ("fhddm", Self::Fhddm),
    ];

    /// Returns whether the method reads a value, and the values that it reads in words.
    #[must_use]
    pub fn accepts(self, value: f64) -> (bool, &'static str) {
        match self {
            Self::Adwin | Self::PageHinkley | Self::Kswin => {
                (value.abs() <= 1e100, "numbers up to 1e100")
            }
            Self::HddmA | Self::HddmW | Self::Fhddm => {
                ((0.0..=1.0).contains(&value), "numbers from 0 to 1")
            }
            Self::Ddm | Self::Eddm => (value == 0.0 || value == 1.0, "0 and 1"),
        }
    }
}

/// Parameters that differ from a method's defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Tuning {
    /// The level of each test, between 0 and 1. Defaults: ADWIN 0.002, HDDM 0.001, KSWIN 0.005,
    /// FHDDM 1e-6.
    pub alpha: Option<f64>,
    /// The limit of the statistic, above 0. Defaults: Page-Hinkley 50, DDM 3, EDDM 0.9.
    pub threshold: Option<f64>,
    /// The change of the mean that Page-Hinkley ignores; default 0.005.
    pub tolerance: Option<f64>,
    /// The seed of KSWIN's samples; default 42.
    pub seed: Option<u32>,
}

/// A detector with its state.
#[derive(Debug, Clone)]
pub struct Detector {
    method: Method,
    tuning: Tuning,
    state: State,
    skipped: u64,
}

#[derive(Debug, Clone)]
enum State {
    Adwin(Adwin),
    HddmA(HddmA),
    PageHinkley(PageHinkley),
    Ddm(Ddm),
    Kswin(Kswin),
    HddmW(HddmW),
    Eddm(Eddm),
    Fhddm(Fhddm),
}

impl State {
    fn new(method: Method, tuning: Tuning) -> Self {
        match method {
            Method::Adwin => Self::Adwin(Adwin::default()),
            Method::HddmA => Self::HddmA(HddmA::default()),
            Method::PageHinkley => Self::PageHinkley(PageHinkley::default()),
            Method::Ddm => Self::Ddm(Ddm::default()),
            Method::Kswin => Self::Kswin(Kswin::new(tuning.seed.unwrap_or(42))),
            Method::HddmW => Self::HddmW(HddmW::default()),
            Method::Eddm => Self::Eddm(Eddm::default()),
            Method::Fhddm => Self::Fhddm(Fhddm::default()),
        }
    }
}

impl Detector {
    /// Creates a detector with the default parameters.
    #[must_use]
    pub fn new(method: Method) -> Self {
        let tuning = Tuning::default();
        Self { method, tuning, state: State::new(method, tuning), skipped: 0 }
    }

    /// Creates a detector with other parameters.
    ///
    /// # Errors
    /// A message that begins with a parameter which the method lacks, or which is out of range.
    pub fn tuned(method: Method, tuning: Tuning) -> Result<Self, String> {
        let has_threshold = matches!(method, Method::PageHinkley | Method::Ddm | Method::Eddm);
        let least = f64::MIN_POSITIVE;
        for (name, value, applies, range, advice) in [
            ("alpha", tuning.alpha, !has_threshold, least..1.0, "between 0 and 1"),
            ("threshold", tuning.threshold, has_threshold, least..f64::MAX, "above 0"),
            ("tolerance", tuning.tolerance, method == Method::PageHinkley, 0.0..f64::MAX, "from 0"),
            ("seed", tuning.seed.map(f64::from), method == Method::Kswin, 0.0..f64::MAX, "from 0"),
        ] {
            if value.is_some() && !applies {
                return Err(format!("{name} has no effect on this method: leave it out"));
            } else if value.is_some_and(|value| !range.contains(&value)) {
                return Err(format!("{name} is out of its range: give a number {advice}"));
            }
        }
        Ok(Self { method, tuning, state: State::new(method, tuning), skipped: 0 })
    }

    /// Takes the next value, and returns whether it completes the evidence of a change.
    pub fn update(&mut self, value: f64) -> bool {
        if !self.method.accepts(value).0 {
            self.skipped += 1;
            return false;
        }
        let Tuning { alpha, threshold, tolerance, .. } = self.tuning;
        let has_changed = match &mut self.state {
            State::Adwin(state) => state.update(value, alpha.unwrap_or(0.002)),
            State::HddmA(state) => state.update(value, alpha.unwrap_or(0.001)),
            State::PageHinkley(state) => {
                state.update(value, threshold.unwrap_or(50.0), tolerance.unwrap_or(0.005))
            }
            State::Ddm(state) => state.update(value, threshold.unwrap_or(3.0)),
            State::Kswin(state) => state.update(value, alpha.unwrap_or(0.005)),
            State::HddmW(state) => state.update(value, alpha.unwrap_or(0.001)),
            State::Eddm(state) => state.update(value, threshold.unwrap_or(0.9)),
            State::Fhddm(state) => state.update(value, alpha.unwrap_or(1e-6)),
        };
        if has_changed {
            self.state = State::new(self.method, self.tuning);
        }
        has_changed
    }

    /// Returns the number of values that the method does not accept.
    #[must_use]
    pub const fn skipped(&self) -> u64 {
        self.skipped
    }
}

/// A running mean with the sum of squared deviations (Welford 1962).
#[derive(Debug, Clone, Copy, Default)]
struct Running {
    count: f64,
    mean: f64,
    squares: f64,
}

impl Running {
    fn add(&mut self, value: f64) {
        let deviation = value - self.mean;
        self.count += 1.0;
        self.mean += deviation * self.count.recip();
        self.squares += deviation * (value - self.mean);
    }
}
