//! The report of `import history`.

use serde::Serialize;
use verdict_api::HistoryImportResponse;
use verdict_config::{Code, Fault, TimestampMs};

use crate::import::events::serialize_faults;
use crate::import::outcomes;
use crate::output::Output;

/// The result of an import. [`HistoryImportResponse`] describes the counts.
#[derive(Default, Serialize)]
pub struct Report {
    pub flow: String,
    pub rows: u64,
    pub imported: u64,
    pub replaced_events: u64,
    pub overlapping: u64,
    pub repeated: u64,
    pub elsewhere: u64,
    pub kept_events: u64,
    pub erased: u64,
    pub expired: u64,
    pub rejected: u64,
    pub complete_from: Option<TimestampMs>,
    #[serde(serialize_with = "serialize_faults")]
    pub faults: Vec<Fault>,
    pub outcomes: outcomes::Report,
    /// Resolutions and notes of an export, which no client may report.
    pub case_outcomes: u64,
    /// Live decisions that have failed by the file, and whose label reads no such outcome.
    pub unreported_failures: u64,
    /// The ids that the files call good, and that the node labels as fraud.
    pub still_frauds: Vec<String>,
}

impl Report {
    pub const fn add(&mut self, response: &HistoryImportResponse) {
        self.imported += response.imported;
        self.replaced_events += response.replaced_events;
        self.overlapping += response.overlapping;
        self.repeated += response.repeated;
        self.elsewhere += response.elsewhere;
        self.kept_events += response.kept_events;
        self.erased += response.erased.len() as u64;
        self.expired += response.expired.len() as u64;
        self.rejected += response.rejected.len() as u64;
    }

    /// An outcome without a decision is no error: most exports have disputes of older payments.
    pub const fn has_errors(&self) -> bool {
        self.rejected > 0 || self.outcomes.rejected > self.outcomes.unknown
    }

    pub fn print(&self, output: &Output) {
        if output.is_json() {
            output.json(self);
            return;
        }

        let Self { flow, outcomes, .. } = self;
        let errors = outcomes.faults.iter().filter(|fault| fault.code != Code::DecisionNotFound);
        output.faults(&self.faults.iter().chain(errors).cloned().collect::<Vec<_>>());

        output.print(format!(
            "Rows: {}. Imported into {flow}: {}, known before: {}, rejected: {}.",
            self.rows, self.imported, self.repeated, self.rejected
        ));
        output.print(format!(
            "Outcomes: {}. Imported: {}, known before: {}, rejected: {}.",
            outcomes.rows,
            outcomes.imported + outcomes.pending,
            outcomes.repeated,
            outcomes.rejected
        ));
        if self.replaced_events > 0 {
            let count = self.replaced_events;
            output.print(format!("Rows that now count in place of an imported event: {count}."));
        }
        if let Some(from) = self.complete_from {
            output.print(format!("The history is complete from {from}."));
        }

        self.warn(output);
    }

    fn warn(&self, output: &Output) {
        if self.elsewhere > 0 {
            output.note(format!(
                "Rows that another node has: {}. If they came by `import events`, import the history \
                 at that node to make them searchable.",
                self.elsewhere
            ));
        }

        let warnings = [
            (self.erased, "rows are left out, because their unit was erased"),
            (
                self.expired,
                "rows are left out, because the flow's records of their time have expired. They could \
                 count twice, or bring back an erased unit. If Verdict never had them, add --include-expired",
            ),
            (
                self.unreported_failures,
                "rows have failed after Verdict let them through. For reports to count them as \
                 stopped, add `{ outcome: payment_failed }` to the label's `stops`, and import again",
            ),
            (self.outcomes.unknown, "outcomes are left out, because no decision has their id"),
            (
                self.case_outcomes,
                "resolutions and notes are left out, because only cases write them",
            ),
            (
                self.kept_events,
                "rows stay imported events, which no search finds. Their node is gone, or they have \
                 a label and this import has none: add --label or --outcomes",
            ),
            (
                self.overlapping,
                "rows are from a time in which Verdict decided this flow itself. Any that it decided \
                 under another request_id now count twice",
            ),
        ];
        for (count, text) in warnings.into_iter().filter(|(count, _)| *count > 0) {
            output.warn(format!("{count} {text}."));
        }

        if let Some(id) = self.still_frauds.first() {
            output.warn(format!(
                "{} payments, such as {id:?}, are good in the files and stay frauds at the node, which \
                 has an earlier outcome of a higher rank. To take a chargeback back, begin the label's \
                 outcomes with `{{ outcome: chargeback, values: [false], means: negative }}`, and \
                 report it as false.",
                self.still_frauds.len()
            ));
        }

        for name in &self.outcomes.unread {
            output.warn(format!("no metric or label reads some outcomes with the name {name}."));
        }
    }
}
