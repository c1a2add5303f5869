//! Host that stops a candidate whose time is up, or whose pace shows that it cannot finish.

use std::time::Duration;

use crate::trainers::{Progress, Store, TrainHost};

/// Share of its time that a stage runs before its pace counts.
const MEASURED_SHARE: f64 = 0.05;
/// Share of its steps that a candidate is assumed to need at least, despite early stopping.
const NEEDED_SHARE: f64 = 0.4;
/// Share of the time left that the steps of a shortened candidate may take.
const STEPS_SHARE: f64 = 0.6;

/// Reason for which a candidate may be stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    /// None, because the search needs one model.
    None,
    /// Its first steps show that it needs fewer epochs. Later it runs to its end.
    Probe,
    /// The time is up. Trees usually stop far before their last round, so forecasts are useless.
    Deadline,
    /// The time is up, or would be before the candidate can end.
    Forecast,
}

pub(super) struct DeadlineHost<'a> {
    host: &'a mut dyn TrainHost,
    began: Duration,
    allowed: Duration,
    limit: Limit,
    /// The first progress of the current stage, with its time in seconds.
    origin: Option<(f64, Progress)>,
    /// Time of the last progress in seconds.
    last_progress: f64,
    is_too_slow: bool,
    fitting_epochs: u32,
}

impl<'a> DeadlineHost<'a> {
    pub fn new(host: &'a mut dyn TrainHost, allowed: Duration, limit: Limit) -> Self {
        Self {
            began: host.elapsed(),
            host,
            allowed,
            limit,
            origin: None,
            last_progress: 0.0,
            is_too_slow: false,
            fitting_epochs: 1,
        }
    }

    pub fn spent(&self) -> Duration {
        self.host.elapsed().saturating_sub(self.began)
    }

    /// Returns the number of epochs, at least 1, with which a probed candidate fits the time left.
    pub const fn fitting_epochs(&self) -> u32 {
        self.fitting_epochs
    }

    fn is_abandoned(&self) -> bool {
        let has_deadline = matches!(self.limit, Limit::Deadline | Limit::Forecast);
        self.is_too_slow || (has_deadline && self.spent() >= self.allowed)
    }
}

impl TrainHost for DeadlineHost<'_> {
    fn progress(&mut self, progress: Progress) {
        self.host.progress(progress);
        let (now, allowed) = (self.spent().as_secs_f64(), self.allowed.as_secs_f64());
        self.last_progress = now;
        self.origin.take_if(|(_, first)| {
            first.steps_max != progress.steps_max || first.step > progress.step
        });
        let (began, first) = *self.origin.get_or_insert((now, progress));
        if progress.step == first.step || now - began <= MEASURED_SHARE * allowed {
            return;
        }
        let affordable = (allowed - now) * (progress.step - first.step) as f64 / (now - began);
        let (step, steps) = (progress.step as f64, progress.steps_max as f64);
        match self.limit {
            Limit::Probe => {
                self.is_too_slow = step + affordable < steps;
                let epochs = f64::from(progress.epochs_max) * STEPS_SHARE * affordable / steps;
                self.fitting_epochs = (epochs as u32).max(1);
                self.limit = Limit::None;
            }
            Limit::Forecast => self.is_too_slow |= step + affordable < NEEDED_SHARE * steps,
            Limit::None | Limit::Deadline => {}
        }
    }

    fn stage(&mut self, stage: &str) {
        self.origin = None;
        self.host.stage(stage);
    }

    fn note(&mut self, note: String) {
        self.host.note(note);
    }

    fn elapsed(&self) -> Duration {
        self.host.elapsed()
    }

    fn should_stop(&self) -> bool {
        self.host.should_stop() || self.is_abandoned()
    }

    fn is_checkpoint_due(&self) -> bool {
        self.host.is_checkpoint_due()
    }

    fn load(&mut self, store: Store, key: &str) -> Option<Vec<u8>> {
        self.host.load(store, key)
    }

    fn save(&mut self, store: Store, key: &str, bytes: &[u8]) {
        if store == Store::Cache || !self.is_abandoned() {
            self.host.save(store, key, bytes);
        }
        // An early checkpoint can take as long as a hundred steps, and must not count as their pace.
        let now = self.spent().as_secs_f64();
        if let (Store::Checkpoint, Some((began, _))) = (store, &mut self.origin) {
            *began += now - std::mem::replace(&mut self.last_progress, now);
        }
    }
}
