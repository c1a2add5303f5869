//! The log and the publisher of the simulated node: a catalogue in memory, and its compiled flow.

use std::sync::Arc;

use verdict_compiler::{
    CatalogueObjects, CompileOptions, Overlay, ServedRollout, ServedRollouts, ServingState, compile,
};
use verdict_config::fault::summary;
use verdict_config::flags::FlagSet;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeRejected, ChangeSet, Command, DefinitionValidator,
    NoValidation, Propose, Validator, apply,
};
use verdict_decisions::CompiledFlow;
use verdict_rules::RuleLimits;

/// The author of the folder's objects.
const FOLDER_AUTHOR: &str = "replay";

/// A catalogue with its clock.
pub(crate) struct Cluster {
    pub catalogue: Catalogue,
    pub now: TimestampMs,
    /// The state that was published last. A compilation reuses its parts.
    published: Option<Arc<ServingState>>,
}

/// The flow in one state.
#[derive(Clone)]
pub(crate) struct Version {
    pub flow: Arc<CompiledFlow>,
    pub flags: Arc<FlagSet>,
}

/// What decides at one revision.
pub(crate) struct Serving {
    pub state: Arc<ServingState>,
    pub champion: Version,
    pub trial: Option<Trial>,
}

/// The rollout that has traffic.
pub(crate) struct Trial {
    pub rollout: Arc<ServedRollout>,
    pub overlay: Overlay,
    /// The challenger, or in a watch the previous champion.
    pub other: Version,
}

impl Cluster {
    pub fn new(now: TimestampMs) -> Self {
        Self { catalogue: Catalogue::default(), now, published: None }
    }

    /// Puts an object of the folder. Its dates need not fit the simulated time.
    pub fn load(&mut self, change: Change) -> Result<(), Fault> {
        self.apply(vec![change], FOLDER_AUTHOR, &NoValidation)
    }

    /// Applies the changes of a duty with the log's checks.
    pub fn commit(&mut self, changes: Vec<Change>, author: &str) -> Result<(), Fault> {
        self.apply(changes, author, &DefinitionValidator)
    }

    fn apply(
        &mut self,
        changes: Vec<Change>,
        author: &str,
        validator: &dyn Validator,
    ) -> Result<(), Fault> {
        let describe = |error: ChangeRejected| Fault::new(error.code(), "", error.to_string());
        let index = self.catalogue.revision() + 1;

        let change_set = ChangeSet::new(index.to_string(), "a replay", changes);
        let change_set = change_set.with_large_values_as_blobs().normalised();
        let change_set = change_set.map_err(ChangeRejected::Invalid).map_err(describe)?;

        let propose = Propose { change_set, author: Author::named(author), at: self.now };
        let applied = apply(&self.catalogue, &Command::Propose(propose), index, validator);
        self.catalogue = applied.map_err(describe)?.catalogue;
        Ok(())
    }

    pub fn compile(&self) -> Result<ServingState, Fault> {
        let objects = CatalogueObjects::from(&self.catalogue);
        let options = CompileOptions { limits: RuleLimits::default(), check: false };
        let compiled = compile(&objects, self.published.as_deref(), options);

        let refusal = || Fault::new(Code::ChangeInvalid, "", summary(&compiled.report.to_faults()));
        compiled.state.ok_or_else(refusal)
    }

    /// Compiles the catalogue, and the other arm of the flow's rollout.
    pub fn publish(&mut self, flow: &str, before: Option<&Serving>) -> Result<Serving, Fault> {
        let refuse = |reason: String| {
            let message = format!("the flow {flow} cannot serve at {}: {reason}", self.now);
            Fault::new(Code::ChangeInvalid, "", message)
        };
        let version_in = |state: &ServingState| -> Result<Version, Fault> {
            let served = state.flows.get(flow).ok_or_else(|| refuse("it is absent".to_owned()))?;
            if before.is_some_and(|before| before.champion.flow.windows() != served.flow.windows())
            {
                return Err(refuse(
                    "its windows have changed, and a replay cannot fill them".into(),
                ));
            }
            Ok(Version { flow: Arc::clone(&served.flow), flags: Arc::clone(&state.flags) })
        };

        let mut state = self.compile()?;
        state.rollouts = Arc::new(ServedRollouts::read(&state, self.published.as_deref()));

        let mut trial = None;
        if let Some(rollout) = state.rollouts.of_flow(flow)
            && rollout.state.traffic.is_some()
        {
            let overlay = rollout.compile(&state).map_err(refuse)?;
            let other = version_in(&overlay.state)?;
            trial = Some(Trial { rollout: Arc::clone(rollout), overlay, other });
        }

        let serving = Serving { champion: version_in(&state)?, trial, state: Arc::new(state) };
        self.published = Some(Arc::clone(&serving.state));
        Ok(serving)
    }
}
