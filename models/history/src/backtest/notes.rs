//! The notes of a report: what the backtest assumes, and what it cannot know.

use super::segments::COUNTED_MAX;
use super::side::Side;
use super::{Backtest, BacktestCosts, BacktestReport, BacktestTally, BaseKind, Disposition, LetIn};

/// Returns the warnings about decisions without a label.
pub(super) fn label_warnings(all: BacktestTally) -> Vec<String> {
    let BacktestTally { count, undisputed, unknowable, .. } = all;
    let mut warnings = Vec::new();

    if undisputed > 0 {
        warnings.push(format!(
            "{undisputed} of {count} decisions are undisputed so far, and not mature. Frauds, false \
             alarms and costs count only the labels that have arrived."
        ));
    }
    if unknowable > 0 {
        warnings.push(format!(
            "{unknowable} of {count} decisions have no label, and time will bring none: they were \
             stopped, or their silence means nothing. They are neither frauds nor false alarms."
        ));
    }
    warnings
}

/// Returns the warnings about the declines that a candidate lets in.
pub(super) fn let_in_warnings(let_in: &[LetIn]) -> Vec<String> {
    let unlabelled: u64 = let_in.iter().map(|group| group.tally.unlabelled()).sum();
    if unlabelled == 0 {
        return Vec::new();
    }

    let mut warnings = vec![format!(
        "Declined requests have no label. The candidate lets in {unlabelled} such requests, and \
         their positives are not among the missed ones."
    )];
    for LetIn { outcome, estimate, .. } in let_in {
        let Some(estimate) = estimate else { continue };
        let [low, high] = estimate.positives_interval;
        warnings.push(format!(
            "By the control group, the declines that become {} have about {:.0} frauds so far \
             ({low:.0} to {high:.0}), with an amount of {:.2}.",
            outcome.as_str(),
            estimate.positives,
            estimate.amount
        ));
    }
    warnings
}

impl Backtest {
    pub(super) fn notes(&self, report: &BacktestReport) -> Vec<String> {
        if !report.held_out.is_empty() {
            return Vec::new();
        }
        if report.decisions == 0 {
            return vec!["The period has no decisions.".to_owned()];
        }
        let mut notes = self.input_notes(report);
        notes.extend(self.decline_notes(report));
        notes.extend(side_notes(
            &self.draft,
            if self.draft.is_served { "loop" } else { "candidate" },
            self.totals.sum(|_, to| to == Disposition::Rejected).count,
        ));
        if let Some(base) = &self.base {
            notes.extend(side_notes(
                base,
                if base.is_served { "frozen flow" } else { "base" },
                self.totals.sum(|from, _| from == Disposition::Rejected).count,
            ));
        }
        if !self.draft.is_served {
            notes.push(threshold_note(report).to_owned());
        }
        notes.extend(self.totals.segments.overflowed().map(|column| {
            format!("{column} has more than {COUNTED_MAX} values. The later ones count as (other).")
        }));
        notes
    }

    fn input_notes(&self, report: &BacktestReport) -> Vec<String> {
        let mut notes = Vec::new();
        let assumed = report.decisions - self.totals.with_outcome;
        if report.base_kind == BaseKind::History && assumed > 0 {
            notes.push(format!(
                "Decisions without a recorded outcome, which count as approved before: {assumed}."
            ));
        }
        match (&report.money, self.totals.without_amount) {
            (None, _) => notes.push(
                "There is no money in this report: the flow has no number `amount`, or it is \
                 sensitive. Name another column for the money."
                    .into(),
            ),
            (Some(_), 0) => {}
            (Some(money), count) => {
                notes.push(format!("Decisions without {money}, whose money counts as 0: {count}."))
            }
        }
        notes
    }

    fn decline_notes(&self, report: &BacktestReport) -> Vec<String> {
        let mut notes = Vec::new();
        if self.totals.with_outcome == 0 {
            notes.push(
                "The history has no outcomes of its decisions. If it declined some, they had no \
                 chance of a positive label, and a looser candidate looks better than it is."
                    .into(),
            );
        }
        let lacks_estimate = |it: &LetIn| it.estimate.is_none() && it.tally.unlabelled() > 0;
        for LetIn { outcome, .. } in report.let_in.iter().filter(|it| lacks_estimate(it)) {
            notes.push(format!(
                "No label of a control group stands for the declines that become {}, so their \
                 positives cannot be estimated.",
                outcome.as_str()
            ));
        }
        if report.let_in.iter().any(|it| it.estimate.is_some()) {
            notes.push(
                "The estimate covers declines by the score, with the labels so far. A control group \
                 shows nothing about declines that a rule demanded.".into(),
            );
        }
        if self.totals.declines.controls > 0 {
            notes.push(format!(
                "Declines that a control group approved: {}. They count as declines of the history. \
                 In the curve and in average precision, each stands for all declines like it.",
                self.totals.declines.controls
            ));
        }
        notes
    }
}

fn threshold_note(report: &BacktestReport) -> &'static str {
    match (report.curve.is_empty(), report.costs.is_some_and(BacktestCosts::prices_alarms)) {
        (true, _) => {
            "The candidate's risk score does not vary, so there is no curve over thresholds."
        }
        (false, false) => {
            "Give the cost of a false alarm or of a review to get the best threshold."
        }
        (false, true) if report.best_threshold.is_none() => {
            "Too few labels are known for a best threshold: choose an older or a longer period."
        }
        (false, true) => {
            "The best threshold fits this period, so confirm it on a later one. It leaves out \
             the outcomes that rules demand, and charges a review for each flagged decision if \
             reviews have a cost."
        }
    }
}

fn side_notes(side: &Side, name: &str, rejected: u64) -> Vec<String> {
    let (timeline, mut notes) = (&side.timeline, Vec::new());
    if rejected > 0 {
        notes.push(format!(
            "Requests that the {name} rejects as invalid: {rejected}. They count in none of its \
             windows, and are neither caught nor missed."
        ));
    }
    if let Some(failure) = &side.first_model_failure {
        notes.push(format!(
            "Decisions in which a model of the {name} failed, so that the flow's policy decided: {}. \
             The first: {failure}", side.model_failures
        ));
    }
    if let Some(warm_from) = timeline.warm_from().filter(|_| side.not_warm > 0) {
        notes.push(format!(
            "Before {warm_from}, windows of the {name} reach back before the history, and may lack \
             events. Decisions before then: {}.",
            side.not_warm
        ));
    }
    if !timeline.flow().definition().sources.is_empty() {
        notes.push(format!(
            "The {name} reads the recorded answers of its sources. A changed `path`, `body` or `at` has no \
             effect, and a new field is unknown."
        ));
    }
    if timeline.flow().definition().accuracy().is_some_and(|accuracy| accuracy.abstain) {
        notes.push(format!(
            "The backtest ignores `classify.accuracy` of the {name}. A node also abstains below its \
             threshold: `verdict cases report` has the share that it answers."
        ));
    }
    if timeline.unanswered > 0 {
        notes.push(format!(
            "{} decisions have no recorded answer of a source of the {name}, so its fields are unknown.",
            timeline.unanswered
        ));
    }
    notes.extend(timeline.eviction_warning().map(|warning| format!("The {name}: {warning}")));
    let flow = timeline.flow();
    if timeline.is_split && flow.windows().iter().any(|read| flow.counts_outcomes(read)) {
        notes.push(format!(
            "The {name}'s windows over outcomes count the recorded outcomes, because the history \
             was split. One run counts the {name}'s own."
        ));
    }
    if side.counts_outcomes {
        notes.push(format!("The {name}'s windows over outcomes count the {name}'s own outcomes."));
    }
    if !side.is_served && flow.windows().iter().any(|read| read.counts_labels()) {
        notes.push(format!(
            "The {name}'s windows over labels count those of the history, also for requests that \
             the {name} declines. In service, these would get no label."
        ));
    }
    notes
}
