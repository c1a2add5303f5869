//! Trials: the request of a test, with its explanation in place of an expectation.

use std::sync::Arc;

use verdict_config::definition::FlowTest;
use verdict_config::flags::FlagSet;
use verdict_rules::Scratch;

use super::{TestRun, TestScorer};
use crate::explain::{ExplainOptions, Explanation, explain};
use crate::flow::CompiledFlow;

/// What a flow makes of a request.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The explanation.
    pub explanation: Explanation,
    /// The given windows that the flow does not read for this input.
    pub ignored_windows: Vec<String>,
}

impl CompiledFlow {
    /// Decides and explains the request of a test.
    ///
    /// # Errors
    /// Each reason that the request cannot be decided.
    pub fn run_trial(
        self: &Arc<Self>,
        mut request: FlowTest,
        flags: &FlagSet,
        scorer: &dyn TestScorer,
    ) -> Result<Trial, Vec<String>> {
        let begun =
            TestRun { flow: self, test: &request, scorer, models_ran: true }.begin(flags)?;
        let mut ignored_windows = Vec::new();
        request.windows.retain(|name, _| {
            let canonical = self.canonical_window(name);
            let is_read = begun.window_queries().iter().any(|query| query.read.text == canonical);
            ignored_windows.extend((!is_read).then(|| name.clone()));
            is_read
        });
        let scratch = &mut Scratch::default();
        let mut run = TestRun { flow: self, test: &request, scorer, models_ran: true };
        let (failures, session) = run.decide(flags, scratch)?;
        if !failures.is_empty() {
            return Err(failures);
        }
        let sealed = session.conclude(scratch).seal(0, false);
        let record = sealed.map_err(|error| vec![error.to_string()])?.record;
        // The caller has sent every value.
        let explained = explain(&record, self, ExplainOptions { may_see_sensitive: true }, scratch);
        let explanation = explained.map_err(|error| vec![error.to_string()])?;
        Ok(Trial { explanation, ignored_windows })
    }
}
