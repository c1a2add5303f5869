//! A report as one HTML page, without scripts and without anything to load.

use maud::{Markup, html};
use verdict_decisions::score::SCORE_MAX;
use verdict_html::{cells, figures, page};

use super::chart::Chart;
use super::tables::change;
use super::{BacktestReport, DayOfReviews, ReportTable, ThresholdPoint, impact_text};

const STYLE: &str = "aside { margin-top: 14px; }
aside.proved { border-color: #009e73; background: #e9f7f2; }
dl div { margin-bottom: 10px; }
.rows { overflow-x: auto; }
tr:hover td { background: #f4f6f8; }
li { margin-bottom: 4px; }
";

fn table(ReportTable { title, head, rows }: &ReportTable) -> Markup {
    html! {
        @if !rows.is_empty() {
            h2 { (title) }
            div.rows { (verdict_html::table(head, rows.iter().map(cells))) }
        }
    }
}

impl BacktestReport {
    /// Returns the page. It escapes all texts.
    #[must_use]
    pub fn html(&self) -> String {
        let Self { base, draft, .. } = self;
        let is_proved = self.proof.as_ref().is_some_and(|it| it.replayed > 0 && it.differing == 0);
        let [reviews_before, reviews] = [base, draft].map(|it| format!("{:.1}", it.reviews.mean));
        let [missed_before, missed] = [base, draft].map(|it| self.money_text(it.amount_missed));
        let headline = [
            ("Decisions", self.decisions.to_string()),
            ("Changed", self.changed.to_string()),
            ("Positives caught", change(base.caught, draft.caught)),
            ("Positives missed", change(base.missed, draft.missed)),
            ("False alarms", change(base.false_alarm_text(), draft.false_alarm_text())),
            ("Money missed", change(missed_before, missed)),
            ("Reviews a day", change(reviews_before, reviews)),
        ];
        let body = html! {
            aside class=[is_proved.then_some("proved")] { (self.proof_text()) }
            (table(&self.proof_table()))
            p { (self.summary_text()) " A positive is caught if its outcome is not approve." }
            @if let Some(impact) = &self.impact { p { strong { (impact_text(impact)) } } }
            (figures(headline))
            main { (self.threshold_charts()) (self.review_chart()) }
            @if let Some(best) = self.best_text() { p { strong { (best) } } }
            h2 { "What this backtest assumes, and what it cannot know" }
            ul { @for note in &self.notes { li { (note) } } }
            @for it in &self.tables() { (table(it)) }
        };
        page(&format!("Backtest of {}", self.flow), STYLE, body)
    }

    fn threshold_charts(&self) -> Markup {
        let best = self.best_threshold.as_ref().filter(|best| best.threshold <= SCORE_MAX);
        let mut points: Vec<&ThresholdPoint> = self.curve.iter().chain(best).collect();
        points.sort_by_key(|point| point.threshold);
        let line = |value: &dyn Fn(&ThresholdPoint) -> Option<f64>| -> Vec<[f64; 2]> {
            points.iter().filter_map(|it| Some([f64::from(it.threshold), value(it)?])).collect()
        };
        let mark = best.map(|best| (f64::from(best.threshold), "best"));
        let marks = mark.as_slice();
        let chart =
            |title, hint| Chart { title, across: "threshold of the risk score", hint, marks };
        let precision = if self.total.unlabelled() > 0 { "precision so far" } else { "precision" };
        let shares = [
            (precision, line(&ThresholdPoint::shown_precision)),
            ("recall", line(&|it| it.recall)),
        ];
        let missed = line(&|it| it.recall.and(self.money.as_ref()).map(|_| it.amount_missed));
        let mut money =
            vec![("cost", line(&|it| it.recall.and(it.cost))), ("money missed", missed)];
        money.retain(|(_, points)| !points.is_empty());
        html! {
            (chart("Precision and recall", "If the candidate flagged exactly the decisions from this score on.").draw(&shares))
            (chart("Money", "A lower threshold misses less, and has more false alarms.").draw(&money))
        }
    }

    fn review_chart(&self) -> Markup {
        let has_reviews = self.reviews.iter().any(|day| day.base + day.draft > 0);
        let Some(first) = self.reviews.first().filter(|_| has_reviews) else {
            return Markup::default();
        };
        let line = |count: fn(&DayOfReviews) -> u64| -> Vec<[f64; 2]> {
            self.reviews
                .iter()
                .enumerate()
                .map(|(at, day)| [at as f64, count(day) as f64])
                .collect()
        };
        let across = &format!("days since {}", first.day);
        let chart =
            Chart { title: "Reviews a day", across, hint: "Days are those of UTC.", marks: &[] };
        chart.draw(&[("candidate", line(|day| day.draft)), ("base", line(|day| day.base))])
    }
}
