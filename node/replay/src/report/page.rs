//! A report as one HTML page, without scripts and without anything to load.

use maud::{Markup, html};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_history::backtest::Chart;
use verdict_html::{cells, figures, page, table};

use super::tables::{gate_text, minute_text};
use super::{Event, LoopReport, ReplayReport, Results};

const STYLE: &str = ".rows { overflow-x: auto; }
td { vertical-align: top; }
td.short { white-space: nowrap; }
summary { cursor: pointer; color: #0072b2; }
";
/// More lines than these would hide the curves.
const MARKS_MAX: usize = 40;

/// How a plot shows the results of the days.
#[derive(Clone, Copy, PartialEq)]
enum Plot {
    Daily,
    Cumulative,
}

impl ReplayReport {
    /// Returns the page. It escapes all texts.
    #[must_use]
    pub fn html(&self) -> String {
        let learning = &self.learning;
        let total = &learning.total;
        let mut headline = vec![
            ("Promotions", learning.promotions.to_string()),
            ("Frauds missed, frozen → loop", total.change(&|side| side.missed.to_string())),
            ("Reviews", total.change(&|side| total.review_share(side))),
            (
                "Declines without a dispute so far",
                total.change(&|side| side.false_declines.to_string()),
            ),
        ];
        if self.has_money() {
            let money = total.change(&|side| format!("{:.0}", side.amount_missed));
            headline.insert(2, ("Money missed", money));
        }
        let [versions, totals] = self.tables();

        let body = html! {
            p { (self.summary_text()) }
            (figures(headline))
            main {
                (learning.draw("Frauds missed so far", Plot::Cumulative, |side| side.missed as f64))
                @if self.has_money() {
                    (learning.draw("Money missed so far", Plot::Cumulative, |side| side.amount_missed))
                }
                (learning.draw("Reviews a day", Plot::Daily, |side| side.reviews as f64))
                (learning.draw("False declines so far", Plot::Cumulative, |side| side.false_declines as f64))
            }
            @for part in [totals, versions, self.segment_table()] {
                @if !part.rows.is_empty() {
                    h2 { (part.title) }
                    div.rows { (table(&part.head, part.rows.iter().map(cells))) }
                }
            }
            h2 { "What this replay assumes, and what it cannot know" }
            ul { @for note in &self.backtest.notes { li { (note) } } }
            h2 { "Timeline" }
            div.rows { (table(["time in UTC", "event", "reason"], learning.events.iter().map(event_row))) }
        };
        page(&format!("Learning loop of {}", learning.model), STYLE, body)
    }
}

impl LoopReport {
    fn draw(&self, title: &str, plot: Plot, value: fn(&Results) -> f64) -> Markup {
        let Some(first) = self.days.first() else { return Markup::default() };
        let days_until = |at: TimestampMs| at.0.saturating_sub(first.from.0) as f64 / DAY_MS as f64;

        let mut lines = [("loop", Vec::<[f64; 2]>::new()), ("frozen", Vec::new())];
        for day in &self.days {
            let sides = [&day.results.learning, &day.results.frozen];
            for ((_, points), side) in lines.iter_mut().zip(sides) {
                let carried = points.last().filter(|_| plot == Plot::Cumulative);
                let height = carried.map_or(0.0, |[_, height]| *height) + value(side);
                points.push([days_until(day.from), height]);
            }
        }

        let changes = self.versions.iter().skip(1).filter(|_| self.versions.len() <= MARKS_MAX);
        let marks: Vec<_> = changes.map(|version| (days_until(version.from), "")).collect();
        let hint =
            if marks.is_empty() { "" } else { "A vertical line is a change of the champion." };
        let across = &format!("days since {:.10}", minute_text(first.from));
        Chart { title, across, hint, marks: &marks }.draw(&lines)
    }
}

fn event_row(event: &Event) -> Markup {
    html! {
        td.short { (minute_text(event.at)) }
        td.short { (event.title()) }
        td {
            (event.reason)
            @if !event.gates.is_empty() || !event.notes.is_empty() {
                details {
                    summary { "Gates and notes" }
                    ul {
                        @for gate in &event.gates { li { (gate_text(gate)) } }
                        @for note in &event.notes { li { (note) } }
                    }
                }
            }
        }
    }
}
