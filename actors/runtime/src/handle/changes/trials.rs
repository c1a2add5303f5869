//! Trials: one request under a draft. Nothing is read from records, and nothing is stored or counted.

use verdict_compiler::{CatalogueObjects, CompileOptions, ServingState, compile};
use verdict_config::definition::FlowTest;
use verdict_consensus::{Change, ChangeRejected};
use verdict_decisions::testing::Trial;

use super::{NodeModels, take_turn};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;

fn compile_draft(core: &RuntimeCore, changes: &[Change]) -> Result<ServingState, RuntimeError> {
    if let Some(fault) = changes.iter().find_map(|change| change.object().err()) {
        return Err(ChangeRejected::Invalid(vec![fault.under("changes")]).into());
    }
    let objects = CatalogueObjects::from(&*core.log.catalogue()).changed(changes);
    let options = CompileOptions { limits: core.options.limits, check: false };
    let compilation = compile(&objects, Some(&core.serving.state()), options);
    compilation.state.ok_or_else(|| RuntimeError::Check(Box::new(compilation.report)))
}

impl Changes<'_> {
    /// Compiles the catalogue as some changes would leave it.
    ///
    /// # Errors
    /// `Check` with every fault.
    pub async fn compile_draft(self, changes: Vec<Change>) -> Result<ServingState, RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.handle.blocking("trial", move |core| compile_draft(core, &changes)).await
    }

    /// Decides a request as a flow's test does, after some changes.
    ///
    /// # Errors
    /// The changes have faults, the flow does not exist, or it rejects the request.
    pub async fn try_flow(
        self,
        changes: Vec<Change>,
        flow: String,
        request: FlowTest,
    ) -> Result<Trial, RuntimeError> {
        let turn = take_turn(&changes).await;
        let _admitted = self.handle.admit()?;
        let decide = move |core: &RuntimeCore| {
            let _turn = turn;
            let state = compile_draft(core, &changes)?;
            let missing = || RuntimeError::FlowNotFound(flow.chars().take(80).collect());
            let served = state.flows.get(flow.as_str()).ok_or_else(missing)?;
            let trial = served.flow.run_trial(request, &state.flags, &NodeModels(&core.inference));
            trial.map_err(|failures| RuntimeError::Invalid(failures.join("; ")))
        };
        self.handle.blocking("trial", decide).await
    }
}
