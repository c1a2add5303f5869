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
/// Trees that save less of the loss have a weak signal. Most of the loss is then noise, so that a useful
/// candidate saves only a small share of it.
const WEAK_SKILL: f64 = 0.2;
/// The factor of the shares that candidates must save in that case.
const WEAK_SCALE: f64 = 0.1;
/// The gain from which the user is asked whether a request has a column.
const DOMINANT_SHARE: f64 = 0.25;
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
        let mut is_weak = None;
        let scale = |is_weak: bool| if is_weak { WEAK_SCALE } else { 1.0 };
        for (done, (certainty_min, windows_max)) in (60..).step_by(8).zip(ROUNDS) {
            progress(done, 100);
            let (losses, gains) = judge(&chosen);
            let is_weak = *is_weak.get_or_insert(!is_thin && trial.skill(&losses) < WEAK_SKILL);
            let mut ranked: Vec<(usize, Gain)> = chosen.iter().copied().zip(gains).collect();
            ranked.retain(|(at, gain)| match self.candidates[*at].prior {
                Prior::Free => gain.certainty > -3.0 || gain.share > -0.01,
                Prior::Usual if is_thin || (is_weak && self.is_past_of_unit(*at)) => {
                    gain.certainty > -2.0
                }
                _ => {
                    gain.certainty > certainty_min
                        && gain.share > SHARE_MIN * scale(is_weak) * certainty_min
                }
            });
            ranked.sort_by(|one, other| other.1.share.total_cmp(&one.1.share));
            chosen = self.keep(ranked.iter().map(|(at, _)| *at).collect(), windows_max);
        }
        let is_weak = is_weak == Some(true);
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
            let needed = self.certainty_needed(at);
            let is_clear = |gain: Gain| gain.certainty > needed && gain.share > 0.01;
            let of_trees = Gain::of(&new_losses, &losses);
            let of_column = new_gains[chosen.len()];

            // The sample has few rows for each value of a category, and the final trees have many more.
            let is_promising =
                is_weak && needed < 1.0 && of_column.certainty > needed && of_trees.share > -0.01;
            if chosen.is_empty() || is_promising || (is_clear(of_trees) && is_clear(of_column)) {
                (chosen, losses, gains) = (wider, new_losses, new_gains);
            }
        }
        chosen
            .iter()
            .zip(gains)
            .for_each(|(at, gain)| self.candidates[*at].gain = Some(gain.share));
        chosen.extend(self.unjudged_frauds());
        self.keep(chosen, WINDOWS_MAX);
        self.warn_of_strong_inputs();
        Ok(())
    }

    /// Returns whether a candidate reads the unit's earlier decisions or labels. These grow with the history,
    /// so the earlier half understates them.
    fn is_past_of_unit(&self, at: usize) -> bool {
        self.candidates[at].windows.iter().any(|window| {
            let Formula::Window(window) = &self.candidates[*window].formula else { return false };
            window.key == self.unit.as_slice() && window.value.is_none()
        })
    }

    fn warn_of_strong_inputs(&mut self) {
        let dominant = self.kept().filter(|kept| {
            matches!(kept.formula, Formula::Field(field) if Some(field) != self.money)
                && kept.gain > Some(DOMINANT_SHARE)
        });
        let names = dominant.map(|kept| kept.name.as_str()).collect::<Vec<_>>().join(", ");
        if !names.is_empty() {
            self.warnings.push(format!(
                "The model relies on {names}. If such a column is filled in or changed after the decision, \
                 list it under `later` in history.yaml."
            ));
        }

        for candidate in &self.candidates {
            let is_plain =
                matches!(candidate.formula, Formula::Feature(_)) && candidate.windows.is_empty();
            if is_plain && candidate.gain > Some(SUSPECT_SHARE) {
                self.warnings.push(Leak::doubt(&candidate.name));
            }
        }
    }
}
