//! The judgement of the newest rows, from which the alerts about inputs follow.
//!
//! ```text
//! short span   100 rows                a broken text
//! long span    800 rows                any frequent problem, new kinds of text, drift
//! windows      the open and the last   a rare problem; drift must also show here, so a burst is none
//! ```
//!
//! A problem of a span must go on in the next shorter one, so it ends soon after its fix.

use verdict_config::model::ModelRow;

use super::examples::{ColumnNotes, TextNote};
use super::new_texts::{NewClasses, Shift, Signs};
use super::{LONG_ROWS, RecentRows, SHORT_ROWS};
use crate::quality::{Check, Shortening};
use crate::report::percent;
use crate::window::measure;
use crate::{
    Accumulator, Distribution, DriftReport, FeatureDrift, FeatureKind, Finding, Problem, Reference,
    Thresholds,
};

/// The least change of a problem's rate in the short span.
const SHORT_CHANGE_MIN: f64 = 0.2;
/// The same in the long span.
const LONG_CHANGE_MIN: f64 = 0.1;
/// The same in the windows.
const WINDOWS_CHANGE_MIN: f64 = 0.01;
/// The share of broken texts that can explain their column's drift, and unsure answers.
const EXPLAINING_CHANGE_MIN: f64 = 0.04;
/// The share of repeated texts in the short span that is a problem. Popular texts repeat anyway.
const REPEATED_TEXTS_MIN: f64 = 0.5;
/// The part of each bound at which a known problem goes on, so that its alert does not flap.
const LINGERING: f64 = 0.5;

/// The problems of a model's inputs.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InputProblems {
    /// The columns and signals that drift, and the columns with new kinds of text.
    pub drifted: Vec<String>,
    /// The problems of data quality, and new kinds of text.
    pub findings: Vec<Finding>,
}

/// The state of a model's inputs.
#[derive(Debug, Clone, PartialEq)]
pub struct Alarm {
    /// The problems that begin an alert.
    pub proven: InputProblems,
    /// The problems that keep an alert firing. They reach half of each bound.
    pub lingering: InputProblems,
    /// The share of the long span with a new category or a number outside the reference's range.
    pub outside_share: Option<f64>,
}

/// Rows that were compared with the reference.
struct Span {
    rows: Accumulator,
    report: DriftReport,
    checks: Vec<Check>,
}

impl Span {
    /// Compares the sum of the parts, unless it has too few rows. A part that does not fit is left out.
    fn new<'a>(
        reference: &Reference,
        parts: impl IntoIterator<Item = &'a Accumulator>,
        thresholds: &Thresholds,
    ) -> Option<Self> {
        let mut rows = Accumulator::new(reference);
        for part in parts {
            rows.merge(part).ok();
        }
        if rows.rows() < SHORT_ROWS {
            return None;
        }

        let (report, checks) = measure(reference, &rows, thresholds).ok()?;
        Some(Self { rows, report, checks })
    }

    /// Returns the change of the same problem's rate in this span, in the direction of the check.
    fn change_like(&self, check: &Check) -> f64 {
        let same = self.checks.iter().find(|other| is_same(&other.finding, &check.finding));
        let same = same.filter(|same| same.length_limit == check.length_limit);
        same.map_or(0.0, |same| same.rise * check.rise.signum())
    }

    fn effect_like(&self, test: &FeatureDrift) -> f64 {
        let is_same = |other: &&FeatureDrift| other.kind == test.kind && other.name == test.name;
        self.report.tests().find(is_same).map_or(0.0, |same| same.effect)
    }
}

fn is_same(left: &Finding, right: &Finding) -> bool {
    left.column == right.column && left.problem == right.problem
}

impl RecentRows {
    /// Judges the newest rows together with those of the newest `windows` of time. Returns `None`
    /// with too few rows, or without a column that the reference describes.
    #[must_use]
    pub fn judge(
        &self,
        reference: &Reference,
        windows: &[&Accumulator],
        new_classes: Option<NewClasses>,
        thresholds: &Thresholds,
    ) -> Option<Alarm> {
        let newest = |rows| {
            let blocks = self.newest_blocks(rows).iter().map(|block| &block.rows);
            Span::new(reference, blocks, thresholds)
        };
        let evidence = Evidence {
            reference,
            recent: self,
            short: newest(SHORT_ROWS)?,
            long: newest(LONG_ROWS).filter(|span| !span.report.features.is_empty())?,
            windows: Span::new(reference, windows.iter().copied(), thresholds),
            new_classes,
        };

        Some(Alarm {
            proven: evidence.problems(1.0),
            lingering: evidence.problems(LINGERING),
            outside_share: evidence.long.report.outside_share,
        })
    }
}

impl Reference {
    /// Returns whether about [`SHORT_ROWS`] rows have enough absent, empty or shorter texts for an alert.
    #[must_use]
    pub fn finds_broken_texts(&self, rows: &[ModelRow]) -> bool {
        let mut counts = Accumulator::new(self);
        for row in rows {
            counts.observe(self, row, None);
        }

        let Ok((_, checks)) = measure(self, &counts, &Thresholds::default()) else { return false };
        checks.iter().any(|check| {
            self.is_broken_text(check) && check.finding.serious && check.rise >= SHORT_CHANGE_MIN
        })
    }

    /// Returns the position of a text column among the reference's series.
    fn text_position(&self, column: &str) -> Option<usize> {
        let mut series = self.series.iter();
        series.position(|series| series.role == FeatureKind::Text && series.name == column)
    }

    fn is_broken_text(&self, check: &Check) -> bool {
        matches!(check.finding.problem, Problem::MissingRate | Problem::Shorter)
            && check.rise > 0.0
            && self.text_position(&check.finding.column).is_some()
    }
}

struct Evidence<'a> {
    reference: &'a Reference,
    recent: &'a RecentRows,
    short: Span,
    long: Span,
    windows: Option<Span>,
    new_classes: Option<NewClasses>,
}

impl Evidence<'_> {
    /// Returns the problems that reach their bounds times `strictness`.
    fn problems(&self, strictness: f64) -> InputProblems {
        let broken = self.broken_texts();
        let mut findings = self.quality(strictness);
        findings.retain(|found| {
            found.problem != Problem::OutOfRange || !broken.contains(&found.column.as_str())
        });
        if broken.is_empty() {
            findings.extend(self.duplicates(strictness).cloned());
        }

        // One cause gets one name: a broken or new text also moves the signals of its column.
        let new_texts = self.new_texts(&broken, strictness);
        let mut drifted: Vec<String> = new_texts.iter().map(|new| new.column.clone()).collect();
        let mut explained = broken;
        explained.extend(new_texts.iter().map(|new| new.column.as_str()));
        let others = self.drifted(strictness).filter(|test| !is_explained(test, &explained));
        drifted.extend(others.map(|test| test.name.clone()));

        findings.extend(new_texts);
        InputProblems { drifted, findings }
    }

    /// Returns the text columns that have many absent, empty or shorter texts in the long span.
    fn broken_texts(&self) -> Vec<&str> {
        let checks = self.short.checks.iter().chain(&self.long.checks);
        let frequent =
            checks.filter(|check| check.finding.serious && check.rise >= EXPLAINING_CHANGE_MIN);
        let broken = frequent.filter(|check| self.reference.is_broken_text(check));
        let mut columns: Vec<&str> = broken.map(|check| check.finding.column.as_str()).collect();

        for (position, series) in self.reference.series.iter().enumerate() {
            if series.role == FeatureKind::Text && self.was_shortened(position) {
                columns.push(&series.name);
            }
        }
        columns
    }

    /// Returns whether most texts of one block were shorter. After the fix, such blocks are too small
    /// a part of the long span to be found there, and would look like new kinds of text.
    fn was_shortened(&self, position: usize) -> bool {
        let Some(before) = &self.reference.series[position].profile.distribution else {
            return false;
        };
        let blocks = self.recent.blocks.iter().filter(|block| block.rows.rows() >= SHORT_ROWS / 2);
        let mut lengths = blocks
            .filter_map(|block| Distribution::of_sketch(&block.rows.series.get(position)?.sketch));
        lengths.any(|now| Shortening::is_general(before, &now))
    }

    /// Returns each problem of a column once, from the shortest span that has it.
    fn quality(&self, strictness: f64) -> Vec<Finding> {
        let holds = |check: &Check, shorter: &Span, change_min: f64| {
            let is_significant = check.finding.serious || (strictness < 1.0 && check.is_suspect);
            let bound = change_min * strictness;
            // A hundred texts often have a small pile at some length.
            let ongoing_min = if check.length_limit.is_some() { bound } else { bound / 2.0 };
            is_significant && check.rise.abs() >= bound && shorter.change_like(check) >= ongoing_min
        };

        let short = (self.short.checks.iter())
            .filter(|check| self.reference.is_broken_text(check))
            .filter(|check| holds(check, &self.short, SHORT_CHANGE_MIN));
        let long =
            (self.long.checks.iter()).filter(|check| holds(check, &self.short, LONG_CHANGE_MIN));
        let windows = (self.windows.iter().flat_map(|span| &span.checks))
            .filter(|check| holds(check, &self.long, WINDOWS_CHANGE_MIN));

        let mut checks: Vec<&Check> = Vec::new();
        for check in short.chain(long).chain(windows) {
            if !checks.iter().any(|known| is_same(&known.finding, &check.finding)) {
                checks.push(check);
            }
        }
        checks.into_iter().map(|check| self.with_examples(check)).collect()
    }

    /// Adds examples to the finding of a broken text, and separates empty texts from absent ones.
    fn with_examples(&self, check: &Check) -> Finding {
        let finding = check.finding.clone();
        let position = self
            .reference
            .text_position(&finding.column)
            .filter(|_| self.reference.is_broken_text(check));
        let Some(position) = position else { return finding };

        let notes = ColumnNotes::new(&self.recent.notes, position);
        if let Some(limit) = check.length_limit {
            return Finding { examples: notes.not_longer_than(limit), ..finding };
        }

        let is_empty = notes.count(TextNote::Empty) > notes.count(TextNote::Absent);
        let (problem, cell, word) = if is_empty {
            (Problem::Empty, TextNote::Empty, "empty")
        } else {
            (Problem::MissingRate, TextNote::Absent, "absent")
        };
        let message = format!("{} of the newest texts are {word}", percent(finding.share));
        Finding { problem, message, examples: notes.equal_to(cell), ..finding }
    }

    /// Returns the span with the most rows.
    fn longest(&self) -> &Span {
        let windows = self.windows.as_ref();
        windows.filter(|span| span.rows.rows() > self.long.rows.rows()).unwrap_or(&self.long)
    }

    fn duplicates(&self, strictness: f64) -> Option<&Finding> {
        let mut inputs = self.reference.series.iter().filter(|series| series.role.is_input());
        let (span, share_min) = if inputs.all(|series| series.role == FeatureKind::Text) {
            (&self.short, REPEATED_TEXTS_MIN * strictness)
        } else {
            (self.longest(), 0.0)
        };
        let mut findings = span.report.quality.iter();
        findings.find(|found| found.problem == Problem::Duplicates && found.share >= share_min)
    }

    fn new_texts(&self, broken: &[&str], strictness: f64) -> Vec<Finding> {
        let rows = &self.long.rows;
        let unsure = Shift::of_unsure_scores(self.reference, rows).filter(|_| broken.is_empty());

        let mut findings = Vec::new();
        for (position, series) in self.reference.series.iter().enumerate() {
            if series.role != FeatureKind::Text || broken.contains(&series.name.as_str()) {
                continue;
            }
            let words = Shift::of_unknown_words(self.reference, rows, position);
            let signs = Signs { words, unsure, classes: self.new_classes };
            if let Some(finding) = signs.finding(&series.name, strictness) {
                let examples = ColumnNotes::new(&self.recent.notes, position).least_familiar();
                findings.push(Finding { examples, ..finding });
            }
        }
        findings
    }

    fn drifted(&self, strictness: f64) -> impl Iterator<Item = &FeatureDrift> {
        let report = &self.longest().report;
        let level = report.level.powf(strictness);

        // The long span is noisy, so it must fall further to end a known drift.
        let long_effect_min = strictness * strictness;
        // With many classes, the rates of known words follow the mix of classes, and the rules that run first.
        let ignores_words = self.reference.class_count > 2;

        report.tests().filter(move |test| {
            test.kind.is_input()
                && !(ignores_words && test.kind == FeatureKind::Words)
                && test.adjusted_p_value.is_some_and(|p_value| p_value <= level)
                && test.effect > strictness
                && self.long.effect_like(test) > long_effect_min
        })
    }
}

/// Returns whether a test measures one of these text columns.
fn is_explained(test: &FeatureDrift, columns: &[&str]) -> bool {
    match test.kind {
        FeatureKind::Text => columns.contains(&test.name.as_str()),
        FeatureKind::Words | FeatureKind::UnknownWords => {
            test.name.rsplit_once('.').is_some_and(|(column, _)| columns.contains(&column))
        }
        FeatureKind::Embedding | FeatureKind::Dependence => !columns.is_empty(),
        _ => false,
    }
}
