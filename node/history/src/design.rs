//! The design of a first flow from a history: its fields, windows and features.
//!
//! ```text
//! survey ──> fields and their roles ──> candidates ──> their values in a sample ──> those that help later
//! ```
//!
//! The values come from the flow's own compiler and windows, so the written flow computes what was judged.

mod candidates;
mod choice;
mod fields;
mod later;
mod maturity;
mod money;
mod personal;
mod proposals;
mod signs;
mod texts;
mod values;

use verdict_config::time::{DAY_MS, DurationMs};
use verdict_config::{Fault, FieldType};
use verdict_tables::Progress;

pub use candidates::{Candidate, Formula, Window};
pub use fields::{ComputedKey, FieldDesign};

use crate::Survey;
use crate::description::Description;
use crate::leaks::find_order_leak;
use crate::survey::SurveyRow;
use crate::trial::Trial;

/// A flow that is not written yet. Fields and candidates name each other by their positions.
#[derive(Debug, Default)]
pub struct Design {
    /// The fields.
    pub fields: Vec<FieldDesign>,
    /// The other columns, each with the reason.
    pub left_out: Vec<(String, &'static str)>,
    /// The field of whom a decision is about.
    pub unit: Option<usize>,
    /// The field with the money.
    pub money: Option<usize>,
    /// The field with its currency.
    pub currency: Option<usize>,
    /// The columns that are known only after the decision.
    pub later: Vec<String>,
    /// All that was proposed.
    pub candidates: Vec<Candidate>,
    /// The candidate that the first rule reads: the unit's amount against its mean, or else its pace.
    pub example: Option<usize>,
    /// The time after which a decision without an outcome counts as good.
    pub mature_after: DurationMs,
    /// The later positives that have judged the candidates; `None` if they are too few.
    pub judged_on: Option<usize>,
    /// What the user should check, as sentences.
    pub warnings: Vec<String>,
    rows: Vec<SurveyRow>,
    newest: i64,
}

impl Design {
    /// Returns the design for a survey. It guesses what the description leaves open.
    ///
    /// # Errors
    /// No column can be a field, or the description names one that is none.
    pub fn new(
        survey: Survey,
        description: &Description,
        progress: Progress<'_>,
    ) -> Result<Self, Fault> {
        let Survey { columns, rows, newest, .. } = survey;
        let mut design = Self { rows, newest, ..Self::default() };
        design.set_maturity(description.mature_after);
        let trial = Trial::new(&design.labelled());
        let timed: Vec<_> =
            design.labelled().map(|(row, label)| (design.rows[row].at, label)).collect();
        design.warnings.extend(find_order_leak(&timed).map(str::to_owned));
        design.judged_on = trial.evidence();
        design.find_fields(columns, description, &trial)?;
        design.propose();
        match design.judged_on {
            Some(_) => design.choose(&trial, progress)?,
            None => design.keep_defaults(),
        }
        design.check_money();
        Ok(design)
    }

    /// Returns the design for card payments, without any data.
    #[must_use]
    pub fn example(unit: &str, mature_after: Option<DurationMs>) -> Self {
        let mut keys = vec![unit, "merchant"];
        keys.dedup();
        let mut fields: Vec<_> =
            keys.iter().map(|key| FieldDesign::example(key, FieldType::Symbol)).collect();
        fields.push(FieldDesign::example("amount", FieldType::Decimal));
        let mature_after = mature_after.unwrap_or(maturity::USUAL);
        let mut design = Self {
            fields,
            unit: Some(0),
            money: Some(keys.len()),
            mature_after,
            ..Self::default()
        };
        design.mark_identifiers();
        design.propose();
        design.keep_defaults();
        design
    }

    /// Returns the position and the label of each row from which a model could learn.
    fn labelled(&self) -> impl Iterator<Item = (usize, bool)> + Clone {
        let mature_until = self.newest.saturating_sub(self.mature_after.0);
        let rows = self
            .rows
            .iter()
            .enumerate()
            .filter(move |(_, row)| row.is_selected && row.at <= mature_until);
        rows.filter_map(|(position, row)| Some((position, row.label?)))
    }

    /// Returns the time from the first row to the last.
    fn span_ms(&self) -> i64 {
        self.rows
            .first()
            .zip(self.rows.last())
            .map_or(90 * DAY_MS, |(first, last)| last.at - first.at)
    }

    /// Returns the kept candidates.
    pub fn kept(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates.iter().filter(|it| it.is_kept)
    }
}
