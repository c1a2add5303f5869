//! A report as sentences and tables, which the terminal and the page share.

use std::collections::BTreeSet;

use verdict_config::definition::LabelValue;
use verdict_decisions::score::SCORE_MAX;

use super::{
    BacktestExample, BacktestReport, BacktestSegment, BacktestSide, BacktestTally, BaseKind, LetIn,
    ThresholdPoint, effect_table, false_alarm_text, outcome_table,
};

pub(super) const NONE: &str = "–";
pub(super) const UNKNOWN: &str = "unknown";

/// A table of a report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportTable {
    /// Its title.
    pub title: &'static str,
    /// The names of its columns.
    pub head: Vec<&'static str>,
    /// Its rows.
    pub rows: Vec<Vec<String>>,
}

fn table(
    title: &'static str,
    head: &[&[&'static str]],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> ReportTable {
    ReportTable { title, head: head.concat(), rows: rows.into_iter().collect() }
}

fn or_none(text: Option<impl ToString>) -> String {
    text.map_or_else(|| NONE.to_owned(), |text| text.to_string())
}

fn share(value: Option<f64>) -> String {
    or_none(value.map(|value| format!("{value:.3}")))
}

/// Returns a value before and after, or once if it stays.
pub(super) fn change<T: PartialEq + std::fmt::Display>(before: T, after: T) -> String {
    if before == after { after.to_string() } else { format!("{before} → {after}") }
}

fn false_alarms_of(flagged: BacktestTally) -> String {
    false_alarm_text(flagged.negatives, flagged.unlabelled())
}

impl BacktestSide {
    fn flagged(&self) -> BacktestTally {
        let flagged = self.outcomes.iter().filter(|tally| tally.outcome.is_flagged());
        flagged.fold(BacktestTally::default(), |sum, outcome| sum.merged(outcome.tally))
    }

    pub(super) fn false_alarm_text(&self) -> String {
        false_alarms_of(self.flagged())
    }
}

impl ThresholdPoint {
    /// Returns the precision to show. Older nodes give no `precision_so_far`.
    pub(super) const fn shown_precision(&self) -> Option<f64> {
        if self.unlabelled == 0 { self.precision } else { self.precision_so_far }
    }

    fn precision_text(&self) -> String {
        match (self.unlabelled, self.shown_precision()) {
            (0, precision) => share(precision),
            (_, None) => UNKNOWN.to_owned(),
            (_, precision) => share(precision) + " so far",
        }
    }

    fn false_alarm_text(&self) -> String {
        false_alarm_text(self.false_alarms.round() as u64, self.unlabelled)
    }
}

impl BacktestReport {
    /// Returns the result of the proof in words, or why there is none.
    #[must_use]
    pub fn proof_text(&self) -> String {
        let Some(proof) = &self.proof else {
            return "No proof: a replay needs a base, and the outcomes that the history had."
                .to_owned();
        };
        let mut text = match (proof.replayed, proof.differing) {
            (0, _) => "No proof: the base made none of these decisions.".to_owned(),
            (replayed, 0) => format!(
                "Proof: the base replayed {replayed} decisions, and 0 differ from the history."
            ),
            (replayed, differing) => format!(
                "Proof: the base replayed {replayed} decisions, and {differing} differ from the \
                 history. The figures below can be wrong by as many."
            ),
        };
        if proof.not_replayed > 0 {
            text += &format!(" Other versions of the flow made {} decisions.", proof.not_replayed);
        }
        text
    }

    /// Returns what was compared, and how much changed.
    #[must_use]
    pub fn summary_text(&self) -> String {
        if !self.held_out.is_empty() {
            return format!(
                "A model of {} has learnt all {} decisions, so they prove nothing. The notes have \
                 its stored result on held-out rows.",
                self.flow, self.trained_on
            );
        }
        let period = self.period.map(|[first, last]| format!(" from {first} to {last}"));
        let base = match self.base_kind {
            BaseKind::Catalogue => "the base catalogue",
            BaseKind::History => "the outcomes that the history has",
            BaseKind::Approve => "approving all, because there is no base and no recorded outcome",
        };
        format!(
            "The candidate of {} changes {} of {} decisions{}, compared with {base}.",
            self.flow,
            self.changed,
            self.decisions,
            period.unwrap_or_default()
        )
    }

    /// Returns the best threshold in words.
    #[must_use]
    pub fn best_text(&self) -> Option<String> {
        let best = self.best_threshold.as_ref()?;
        let probability = best.probability.map(|it| format!(" (a probability of {it:.6})"));
        let choice = match best.threshold {
            ..=SCORE_MAX => format!(
                "flag from the risk score {}{}",
                best.threshold,
                probability.unwrap_or_default()
            ),
            _ => "flag nothing".to_owned(),
        };
        Some(format!(
            "Best threshold: {choice}. That catches {:.0} positives, misses {:.0}, has {:.0} false \
             alarms and costs {:.2}.",
            best.caught, best.missed, best.false_alarms, best.cost?
        ))
    }

    /// Returns the differences of the proof.
    #[must_use]
    pub fn proof_table(&self) -> ReportTable {
        let examples = self.proof.iter().flat_map(|proof| &proof.examples);
        self.example_table("Differences between the history and the base", examples)
    }

    /// Returns the other tables that have rows.
    #[must_use]
    pub fn tables(&self) -> Vec<ReportTable> {
        let tally = [
            "decisions",
            "positives",
            "negatives",
            "money",
            "of positives",
            "undisputed",
            "unknowable",
        ];
        let changes = self.changes.iter().map(|it| {
            [it.from, it.to]
                .map(|it| it.as_str().to_owned())
                .into_iter()
                .chain(self.cells(it.tally))
                .collect()
        });
        let outcomes = self.base.outcomes.iter().zip(&self.draft.outcomes);
        let outcomes = outcomes.filter(|(base, draft)| base.tally.count + draft.tally.count > 0);
        let outcomes = outcomes.map(|(base, draft)| {
            let cells = self.cells(base.tally).into_iter().zip(self.cells(draft.tally));
            let cells = cells.map(|(before, after)| change(before, after));
            std::iter::once(draft.outcome.as_str().to_owned()).chain(cells).collect()
        });
        let let_in = [
            "to",
            "decisions",
            "no label",
            "money",
            "sample",
            "stands for",
            "positives (95 %)",
            "their money (95 %)",
        ];
        let outcomes = match self.impact.as_deref().filter(|_| self.mixes_currencies) {
            Some(impact) => outcome_table(impact),
            None => table("Outcomes, base → candidate", &[&["outcome"], &tally], outcomes),
        };
        let tables = [
            table("Changes", &[&["from", "to"], &tally], changes),
            outcomes,
            self.measure_table(),
            table(
                "Declines that the candidate lets in",
                &[&let_in],
                self.let_in.iter().map(|it| self.let_in_row(it)),
            ),
            self.rule_table("Rules of the candidate", &self.draft),
            self.rule_table("Rules of the base", &self.base),
            self.threshold_table(),
            self.segment_table(),
            self.example_table("Examples", self.examples.iter()),
        ];
        let effects = self.impact.as_deref().map(effect_table);
        effects
            .into_iter()
            .chain(tables)
            .filter(|table| !table.rows.is_empty() && self.decisions > 0)
            .collect()
    }

    /// Returns the results of both sides by segment.
    #[must_use]
    pub fn segment_table(&self) -> ReportTable {
        let head = [
            "column",
            "value",
            "decisions",
            "changed",
            "positives",
            "caught",
            "false alarms",
            "money caught",
        ];
        let rows = self.segments.iter().map(|segment| self.segment_row(segment));
        table("Segments, base → candidate", &[&head], rows)
    }

    pub(super) fn money_text(&self, amount: f64) -> String {
        or_none(self.money.as_ref().map(|_| format!("{amount:.2}")))
    }

    fn cells(&self, tally: BacktestTally) -> Vec<String> {
        let counts = [tally.count, tally.positives, tally.negatives].map(|it| it.to_string());
        let amounts = [tally.amount, tally.positive_amount].map(|it| self.money_text(it));
        let unlabelled = [tally.undisputed, tally.unknowable].map(|count| count.to_string());
        counts.into_iter().chain(amounts).chain(unlabelled).collect()
    }

    fn false_alarm_money(&self, flagged: BacktestTally) -> String {
        if self.money.is_some() && flagged.negatives == 0 && flagged.unlabelled() > 0 {
            return UNKNOWN.to_owned();
        }
        self.money_text(flagged.negative_amount)
    }

    fn measure_table(&self) -> ReportTable {
        let row = |name: &str, cell: &dyn Fn(&BacktestSide) -> String| {
            vec![name.to_owned(), cell(&self.base), cell(&self.draft)]
        };
        let mut rows = vec![
            row("positives caught", &|it| it.caught.to_string()),
            row("positives missed", &|it| it.missed.to_string()),
            row("false alarms", &BacktestSide::false_alarm_text),
            row("money caught", &|it| self.money_text(it.amount_caught)),
            row("money missed", &|it| self.money_text(it.amount_missed)),
            row("money of false alarms", &|side| self.false_alarm_money(side.flagged())),
            row("cost", &|it| or_none(it.cost.map(|cost| format!("{cost:.2}")))),
            row("reviews a day, mean", &|it| format!("{:.1}", it.reviews.mean)),
            row("reviews a day, peak", &|it| match &it.reviews.peak_day {
                Some(day) => format!("{} on {day}", it.reviews.peak),
                None => "0".to_owned(),
            }),
        ];
        let scores = self.base.average_precision.keys().chain(self.draft.average_precision.keys());
        // Without a negative, every score would look perfect.
        let is_known = self.total.negatives > 0 || self.total.unlabelled() == 0;
        for name in scores.collect::<BTreeSet<_>>() {
            let title = format!("average precision of {name}");
            rows.push(row(&title, &|side| match side.average_precision.get(name) {
                Some(_) if !is_known => UNKNOWN.to_owned(),
                value => share(value.copied()),
            }));
            rows.push(row("  so far, with undisputed as good", &|side| {
                share(side.average_precision_so_far.get(name).copied())
            }));
        }
        rows.retain(|row| row[1..].iter().any(|cell| cell != NONE));
        table("Measures", &[&["measure", "base", "candidate"]], rows)
    }

    fn let_in_row(&self, LetIn { outcome, tally, estimate }: &LetIn) -> Vec<String> {
        let estimate = estimate.as_ref();
        let positives = estimate.map(|it| {
            let [low, high] = it.positives_interval;
            format!("{:.0} ({:.0} to {:.0})", it.positives, low.floor(), high.ceil())
        });
        let amount = estimate.filter(|_| self.money.is_some()).map(|it| {
            let [low, high] = it.amount_interval;
            format!("{:.2} ({low:.2} to {high:.2})", it.amount)
        });
        vec![
            outcome.as_str().to_owned(),
            tally.count.to_string(),
            tally.unlabelled().to_string(),
            self.money_text(tally.amount),
            or_none(estimate.map(|it| it.sample)),
            or_none(estimate.map(|it| it.stands_for.round())),
            or_none(positives),
            or_none(amount),
        ]
    }

    fn rule_table(&self, title: &'static str, side: &BacktestSide) -> ReportTable {
        let rows = side.rules.iter().map(|rule| {
            vec![
                rule.rule.clone(),
                rule.tally.count.to_string(),
                rule.changed.to_string(),
                rule.tally.positives.to_string(),
                rule.missed.to_string(),
                false_alarms_of(rule.tally),
                self.money_text(rule.tally.positive_amount),
                self.false_alarm_money(rule.tally),
                rule.tally.undisputed.to_string(),
            ]
        });
        let head = [
            "rule",
            "hits",
            "changed",
            "caught",
            "missed",
            "false alarms",
            "money caught",
            "of false alarms",
            "undisputed",
        ];
        table(title, &[&head], rows)
    }

    fn threshold_table(&self) -> ReportTable {
        let mut points: Vec<&ThresholdPoint> = self.curve.iter().collect();
        if points.len() > 20 {
            points.dedup_by_key(|point| point.threshold / 100);
        }
        let rows = points.into_iter().map(|it| {
            vec![
                it.threshold.to_string(),
                or_none(it.probability.map(|probability| format!("{probability:.6}"))),
                it.flagged.to_string(),
                format!("{:.0}", it.caught),
                it.false_alarm_text(),
                it.precision_text(),
                share(it.recall),
                self.money_text(it.amount_missed),
                or_none(it.cost.map(|cost| format!("{cost:.2}"))),
            ]
        });
        let head = [
            "from",
            "probability",
            "flagged",
            "caught",
            "false alarms",
            "precision",
            "recall",
            "money missed",
            "cost",
        ];
        table("Thresholds of the candidate's risk score", &[&head], rows)
    }

    fn segment_row(&self, segment: &BacktestSegment) -> Vec<String> {
        let (base, draft) = (segment.base_flagged, segment.draft_flagged);
        vec![
            segment.column.clone(),
            segment.value.clone(),
            segment.tally.count.to_string(),
            segment.changed.to_string(),
            segment.tally.positives.to_string(),
            change(base.positives, draft.positives),
            change(false_alarms_of(base), false_alarms_of(draft)),
            change(self.money_text(base.positive_amount), self.money_text(draft.positive_amount)),
        ]
    }

    fn example_table<'a>(
        &self,
        title: &'static str,
        examples: impl Iterator<Item = &'a BacktestExample>,
    ) -> ReportTable {
        let rules = |names: &[String]| or_none((!names.is_empty()).then(|| names.join(", ")));
        let rows = examples.map(|it| {
            let label =
                it.label.map(|it| if it == LabelValue::Positive { "positive" } else { "negative" });
            let hits = || change(rules(&it.rules_before), rules(&it.rules_after));
            vec![
                it.id.clone(),
                it.as_of.to_string(),
                change(it.from.as_str(), it.to.as_str()),
                or_none(label),
                or_none(it.amount.map(|amount| self.money_text(amount))),
                or_none(it.risk_score),
                it.rejection.clone().unwrap_or_else(hits),
            ]
        });
        table(
            title,
            &[&["id", "time", "outcome", "label", "money", "score", "rules, or fault"]],
            rows,
        )
    }
}
