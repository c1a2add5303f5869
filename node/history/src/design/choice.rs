//! The choice of the candidates that help on the later rows, within a budget of windows.

use std::collections::BTreeSet;

use verdict_config::Fault;
use verdict_tables::Progress;
use verdict_trees::Column;

use super::candidates::Prior;
use super::signs::KEY_WORDS;
use super::{Design, Formula};
use crate::Leak;
use crate::trial::{Gain, Trial};

/// Maximum windows of the flow, because each costs memory in production.
const WINDOWS_MAX: usize = 40;
/// The certainty that a candidate needs in each round, and the windows that may be left. Similar candidates
/// share their gain, so one strict round would drop them all.
const ROUNDS: [(f64, usize); 3] = [(0.0, 100), (0.75, 60), (1.5, WINDOWS_MAX)];
/// The share of the loss that a window must save, for each unit of that certainty.
const SHARE_MIN: f64 = 0.002;
/// With fewer later positives, a usual candidate stays unless it does harm.
const STRONG_EVIDENCE: usize = 300;
/// The gain from which a candidate clearly matters.
const STRONG_SHARE: f64 = 0.05;
/// The gain from which a feature of the request alone may leak the label.
const SUSPECT_SHARE: f64 = 5.0;
/// Maximum doubtful candidates that get a trial of their own.
const DOUBTFUL_MAX: usize = 12;

impl Design {
    fn with_prior(&self, wanted: impl Fn(Prior) -> bool) -> Vec<usize> {
        (0..self.candidates.len()).filter(|at| wanted(self.candidates[*at].prior)).collect()
    }

    /// Keeps the first of `ranked` whose windows fit, and returns them.
    fn keep(&mut self, mut ranked: Vec<usize>, windows_max: usize) -> Vec<usize> {
        let windows_of = |at: &usize| self.candidates[*at].windows.iter().copied();
        let mut windows: BTreeSet<usize> = self.example.iter().flat_map(windows_of).collect();
        ranked.retain(|at| {
            let fits = windows.len() + windows_of(at).filter(|it| !windows.contains(it)).count()
                <= windows_max;
            windows.extend(windows_of(at).filter(|_| fits));
            fits
        });
        for (at, candidate) in self.candidates.iter_mut().enumerate() {
            candidate.is_input = ranked.contains(&at) || self.example == Some(at);
            candidate.is_kept = candidate.is_input || windows.contains(&at);
        }
        ranked
    }

    pub(super) fn keep_defaults(&mut self) {
        let mut usual = self.with_prior(|prior| prior <= Prior::Usual);
        // The keys take turns, so that each gets its first windows.
        let key = |at: usize| {
            self.candidates[at].windows.first().and_then(|it| self.candidates[*it].fields.first())
        };
        let all = usual.clone();
        usual.sort_by_cached_key(|at| {
            all.iter().filter(|other| *other < at && key(**other) == key(*at)).count()
        });
        usual.extend(
            self.with_prior(|prior| prior == Prior::Doubtful)
                .into_iter()
                .filter(|at| self.certainty_needed(*at) < 1.0),
        );
        self.keep(usual, WINDOWS_MAX);
    }

    /// Returns the candidates over frauds that reach back too far for the earlier half to show their worth,
    /// for keys whose frauds clearly matter.
    fn unjudged_frauds(&self) -> Vec<usize> {
        let frauds =
            |at: usize| match &self.candidates[*self.candidates[at].windows.first()?].formula {
                Formula::Window(window) if window.counts_frauds => Some(window),
                _ => None,
            };
        let mut all = self.with_prior(|prior| prior <= Prior::Possible);
        let strong = all.iter().filter(|at| self.candidates[**at].gain > Some(STRONG_SHARE));
        let keys: Vec<_> = strong.filter_map(|at| Some(&frauds(*at)?.key)).collect();
        all.retain(|at| {
            frauds(*at)
                .is_some_and(|it| keys.contains(&&it.key) && 2 * it.reach_ms() > self.span_ms())
        });
        all
    }

    /// Returns how clearly a doubtful candidate must help.
    fn certainty_needed(&self, at: usize) -> f64 {
        let field = &self.fields[self.candidates[at].fields[0]];
        match (field.is_identity, field.ends_with(KEY_WORDS)) {
            (true, _) => 4.0,
            (false, true) => 2.0,
            (false, false) => 0.5,
        }
    }

    pub(super) fn choose(&mut self, trial: &Trial, progress: Progress<'_>) -> Result<(), Fault> {
        let columns = self.compute(trial, &mut |done, all| progress(done * 60 / all, 100))?;
        let judge = |chosen: &[usize]| {
            trial.judge(chosen.iter().map(|at| columns[*at].clone()).collect::<Vec<Column>>())
        };
        let is_thin = self.judged_on < Some(STRONG_EVIDENCE);
        let mut chosen = self.with_prior(|prior| prior <= Prior::Possible);
        for (done, (certainty_min, windows_max)) in (60..).step_by(8).zip(ROUNDS) {
            progress(done, 100);
            let mut ranked: Vec<(usize, Gain)> =
                chosen.iter().copied().zip(judge(&chosen).1).collect();
            ranked.retain(|(at, gain)| match self.candidates[*at].prior {
                Prior::Free => gain.certainty > -3.0 || gain.share > -0.01,
                Prior::Usual if is_thin => gain.certainty > -2.0,
                _ => gain.certainty > certainty_min && gain.share > SHARE_MIN * certainty_min,
            });
            ranked.sort_by(|one, other| other.1.share.total_cmp(&one.1.share));
            chosen = self.keep(ranked.iter().map(|(at, _)| *at).collect(), windows_max);
        }
        let (mut losses, mut gains) = judge(&chosen);
        let mut doubtful = self.with_prior(|prior| prior == Prior::Doubtful);
        doubtful.sort_by_key(|at| {
            (
                self.certainty_needed(*at) as u8,
                matches!(self.candidates[*at].formula, Formula::Field(_)),
            )
        });
        for (done, at) in (86..).zip(doubtful).take(DOUBTFUL_MAX) {
            progress(done, 100);
            let wider = [&chosen[..], &[at]].concat();
            let (new_losses, new_gains) = judge(&wider);
            // Other trees alone change the loss a little, so the column itself must matter too.
            let is_clear =
                |gain: Gain| gain.certainty > self.certainty_needed(at) && gain.share > 0.01;
            if chosen.is_empty()
                || (is_clear(Gain::of(&new_losses, &losses)) && is_clear(new_gains[chosen.len()]))
            {
                (chosen, losses, gains) = (wider, new_losses, new_gains);
            }
        }
        chosen
            .iter()
            .zip(gains)
            .for_each(|(at, gain)| self.candidates[*at].gain = Some(gain.share));
        chosen.extend(self.unjudged_frauds());
        self.keep(chosen, WINDOWS_MAX);
        for candidate in &self.candidates {
            let is_plain =
                matches!(candidate.formula, Formula::Feature(_)) && candidate.windows.is_empty();
            if is_plain && candidate.gain > Some(SUSPECT_SHARE) {
                self.warnings.push(Leak::doubt(&candidate.name));
            }
        }
        Ok(())
    }
}
