//! A report as sentences and tables, which the terminal and the page share.

use std::collections::BTreeSet;

use verdict_config::TimestampMs;
use verdict_config::definition::GateResult;
use verdict_history::backtest::ReportTable;

use super::{Champion, Comparison, Event, ReplayReport, Results};

/// Returns a time in UTC to the minute.
pub(super) fn minute_text(at: TimestampMs) -> String {
    format!("{:.16}", at.to_string().replace('T', " "))
}

pub(super) fn gate_text(gate: &GateResult) -> String {
    let result = if gate.passed { "passed" } else { "FAILED" };
    format!("{result} {}: {}", gate.name, gate.detail)
}

impl Event {
    pub(super) fn title(&self) -> String {
        format!("{} {} {}", self.kind, self.subject, self.state)
    }

    /// Returns a line for each failure and for the missed fraud, after one that counts what passed.
    fn gate_lines(&self) -> impl Iterator<Item = String> {
        let all = self.gates.len();
        let passed = self.gates.iter().filter(|gate| gate.passed).count();
        let summary = (all > 0).then(|| format!("{passed} of {all} checks and gates passed"));

        let shown = self.gates.iter().filter(|gate| !gate.passed || gate.name == "missed_fraud");
        summary.into_iter().chain(shown.map(gate_text))
    }
}

impl Comparison {
    pub(super) fn change(&self, cell: &dyn Fn(&Results) -> String) -> String {
        format!("{} → {}", cell(&self.frozen), cell(&self.learning))
    }

    pub(super) fn review_share(&self, results: &Results) -> String {
        format!("{:.2} %", 100.0 * results.reviews as f64 / self.decisions.max(1) as f64)
    }
}

impl Results {
    fn brier_text(&self) -> String {
        self.brier.map_or_else(|| "–".to_owned(), |brier| format!("{brier:.4}"))
    }
}

impl Champion {
    fn cells(&self) -> Vec<String> {
        let results = &self.results;
        vec![
            self.version.clone(),
            minute_text(self.from),
            format!("{}, {}", self.thresholds["high"], self.thresholds["critical"]),
            results.decisions.to_string(),
            results.positives.to_string(),
            results.change(&|side| side.missed.to_string()),
            results.change(&|side| results.review_share(side)),
            results.change(&|side| side.false_declines.to_string()),
            results.change(&Results::brier_text),
        ]
    }
}

impl ReplayReport {
    /// Returns what was replayed, and the main result.
    #[must_use]
    pub fn summary_text(&self) -> String {
        let learning = &self.learning;
        let total = &learning.total;
        let summary = format!(
            "The loop of {} decided {} rows from {} on, after {} imported rows. Jobs: {}. \
             Promotions: {}. Rollbacks: {}. It missed {} of {} frauds, and the frozen model missed {}.",
            learning.model,
            total.decisions,
            learning.since,
            learning.imported,
            learning.jobs,
            learning.promotions,
            learning.rollbacks,
            total.learning.missed,
            total.positives,
            total.frozen.missed,
        );
        learning.warnings.iter().fold(summary, |text, warning| format!("{text} {warning}"))
    }

    /// Returns the lines of the timeline. The gates and the new notes of a job follow it, indented.
    #[must_use]
    pub fn timeline(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut shown = BTreeSet::new();
        for event in &self.learning.events {
            lines.push(format!("{}  {}: {}", minute_text(event.at), event.title(), event.reason));
            let notes = event.notes.iter().filter(|note| shown.insert(*note));
            let details = event.gate_lines().chain(notes.cloned());
            lines.extend(details.map(|detail| format!("    {detail}")));
        }

        // A reason can quote a value of the history.
        lines.iter().map(|line| line.replace(char::is_control, " ")).collect()
    }

    /// Returns the results of each champion, and those of the whole period.
    #[must_use]
    pub fn tables(&self) -> [ReportTable; 2] {
        let versions = ReportTable {
            title: "Champions, frozen → loop",
            head: vec![
                "version",
                "from",
                "high, critical",
                "decisions",
                "frauds",
                "missed",
                "reviews",
                "false declines",
                "Brier score",
            ],
            rows: self.learning.versions.iter().map(Champion::cells).collect(),
        };
        [versions, self.total_table()]
    }

    /// Returns the results by segment.
    #[must_use]
    pub fn segment_table(&self) -> ReportTable {
        ReportTable { title: "Segments, frozen → loop", ..self.backtest.segment_table() }
    }

    pub(super) fn has_money(&self) -> bool {
        self.backtest.money.is_some() && !self.backtest.mixes_currencies
    }

    fn total_table(&self) -> ReportTable {
        let total = &self.learning.total;
        let row = |name: &str, cell: &dyn Fn(&Results) -> String| {
            vec![name.to_owned(), cell(&total.frozen), cell(&total.learning)]
        };

        let mut rows = vec![row("frauds missed", &|side| side.missed.to_string())];
        if self.has_money() {
            let currency = self.backtest.currency.as_deref().unwrap_or_default();
            rows.push(row("money missed", &|side| format!("{:.2} {currency}", side.amount_missed)));
        }
        rows.extend([
            row("reviews", &|side| format!("{} ({})", side.reviews, total.review_share(side))),
            row("declines", &|side| side.declines.to_string()),
            row("false declines", &|side| side.false_declines.to_string()),
            row("of them not mature", &|side| side.young_declines.to_string()),
            row("Brier score", &Results::brier_text),
        ]);
        if let Some((frozen, learning)) = self.backtest.base.cost.zip(self.backtest.draft.cost) {
            rows.push(vec!["cost".to_owned(), format!("{frozen:.2}"), format!("{learning:.2}")]);
        }

        ReportTable { title: "The whole period", head: vec!["measure", "frozen", "loop"], rows }
    }
}
