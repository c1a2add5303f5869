//! The finding `harm_proven` for the arm of an experiment.
//!
//! A result needs the rows of all members, which only a higher crate can gather.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use verdict_compiler::ObjectFinding;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{FromText, ObjectKind};
use verdict_consensus::experiments::find_experiment;
use verdict_consensus::{Catalogue, Change};
use verdict_experiments::design::Design;
use verdict_experiments::result::ExperimentResult;

use crate::error::RuntimeError;
use crate::handle::Handle;
use crate::handle::parts::Experiments;

type ResultFuture = BoxFuture<'static, Result<ExperimentResult, RuntimeError>>;
type ReadResult = Box<dyn Fn(Handle, Arc<Design>) -> ResultFuture + Send + Sync>;

/// The reader of results. A runtime outside a cluster has none.
#[derive(Default)]
struct ResultSource(OnceLock<ReadResult>);

impl Experiments<'_> {
    /// Sets the function that reads an experiment's result for the check of a change.
    pub fn set_result_source(
        self,
        read: impl Fn(Handle, Arc<Design>) -> ResultFuture + Send + Sync + 'static,
    ) {
        let source = self.handle.job_access().state::<ResultSource>();
        source.0.get_or_init(|| Box::new(read));
    }

    /// Returns a finding for each arm that some changes ship, and whose guardrail has proven harm.
    pub(in crate::handle) async fn find_harmful_arms(
        self,
        catalogue: &Catalogue,
        changes: &[Change],
    ) -> Result<Vec<ObjectFinding>, RuntimeError> {
        let mut findings = Vec::new();
        for change in changes {
            let Some(arm) = find_shipped_arm(catalogue, change) else { continue };
            let source = self.handle.job_access().state::<ResultSource>();
            let Some(read) = source.0.get() else { break };

            let key = &change.name;
            let design = self.core.serving.state().experiments.designs.get(key).map(Arc::clone);
            let Some((design, id)) = design.zip(change.object().ok()) else { continue };
            let result = read(self.handle.clone(), design).await?;
            let Some(guardrail) = result.failed_guardrail(&arm) else { continue };

            let message = format!(
                "the arm {arm} does harm, as the guardrail {} has proven: ship another arm, or end \
                 the test with `verdict admin experiment stop {key}`",
                guardrail.metric
            );
            findings.push(ObjectFinding::new(id, "harm_proven", String::new(), message));
        }
        Ok(findings)
    }
}

/// Returns the arm that a change ships. A later edit of a shipped experiment ships nothing.
fn find_shipped_arm(catalogue: &Catalogue, change: &Change) -> Option<String> {
    let text = change.body.as_deref().filter(|_| change.kind == ObjectKind::Experiment)?;
    let after = ExperimentDefinition::from_text(text).ok()?;
    let before = find_experiment(catalogue, &change.name)?;

    let ships = after.state == ExperimentState::Shipped && before.state != after.state;
    after.shipped_arm.filter(|_| ships)
}
