//! The frauds that a newer export calls good. A node keeps every outcome, and the label's ranks
//! decide between them. So such a correction may have no effect, and the import must say so.

use std::collections::{BTreeSet, HashSet};

use verdict_api::{DecisionFilter, FoundLabel, SearchParameters, SearchScope};
use verdict_config::definition::{LabelDefinition, LabelValue};
use verdict_history_files::FileOutcome;

use crate::client::HttpClient;
use crate::decisions;
use crate::output::{Output, as_text};

/// The newest frauds that an import compares with its files.
const FRAUDS_MAX: u64 = 100_000;

/// The comparison of files with the frauds of a flow.
#[derive(Default)]
pub struct Corrections {
    frauds: HashSet<String>,
    /// The request ids of the frauds that the files call good.
    cleared: BTreeSet<String>,
}

impl Corrections {
    pub fn read(client: &mut HttpClient, flow: &str, output: &Output) -> Self {
        let filter = DecisionFilter {
            scope: Some(SearchScope::Cluster),
            flow: Some(flow.to_owned()),
            label: Some(FoundLabel::Positive),
            ..DecisionFilter::default()
        };
        let parameters =
            SearchParameters { filter, input: Some(true), ..SearchParameters::default() };

        let Ok(page) = decisions::find(client, parameters, FRAUDS_MAX, output) else {
            output.warn(
                "The search for known frauds failed, so the labels are not compared with them.",
            );
            return Self::default();
        };
        let frauds = page.decisions.iter().map(|found| as_text(&found.request_id)).collect();
        Self { frauds, cleared: BTreeSet::new() }
    }

    pub fn add_good(&mut self, id: &str) {
        self.cleared.extend(self.frauds.get(id).cloned());
    }

    /// Adds the decisions of which a file says only that a positive outcome did not occur.
    pub fn add_outcomes(&mut self, outcomes: &[FileOutcome], label: &LabelDefinition) {
        let positives = label.outcomes.iter().filter(|rule| rule.means == LabelValue::Positive);
        let names: Vec<&String> = positives.map(|rule| &rule.outcome).collect();
        let outcomes = outcomes.iter().filter(|outcome| names.contains(&&outcome.metric));
        let is_denial = |outcome: &&FileOutcome| outcome.value == false || outcome.value == 0;

        for outcome in outcomes.clone().filter(is_denial) {
            self.add_good(&outcome.id);
        }
        for outcome in outcomes.filter(|outcome| !is_denial(outcome)) {
            self.cleared.remove(&outcome.id);
        }
    }

    /// Returns the ids that are still frauds after the import.
    pub fn without_effect(
        self,
        client: &mut HttpClient,
        flow: &str,
        output: &Output,
    ) -> Vec<String> {
        if self.cleared.is_empty() {
            return Vec::new();
        }

        let frauds = Self::read(client, flow, output).frauds;
        self.cleared.into_iter().filter(|id| frauds.contains(id)).collect()
    }
}
