//! The flow that made a recorded decision: the served one, or one that is compiled again.
//!
//! A compact record names its flow in the journal's store. Other records name it exactly only by
//! their revision in the catalogue's history. Each source is the fallback of the other.

use std::sync::Arc;

use verdict_compiler::{CatalogueObjects, CompileOptions, ServingState, compile};
use verdict_consensus::ContentHash;
use verdict_decisions::{CompiledFlow, OpenRecord};

use crate::core::{FlowSource, RuntimeCore};
use crate::error::RuntimeError;

type FlowResult = Result<Arc<CompiledFlow>, RuntimeError>;

/// Returns the flow of a record. `stored` is the hash that a compact record names. Blocking.
pub fn flow_of(core: &RuntimeCore, record: &OpenRecord, stored: Option<[u8; 32]>) -> FlowResult {
    let serving = core.serving.state();
    if let Some(served) = serving.flows.get(&*record.flow)
        && serving.evaluation() == record.replay_evaluation()
        && match (stored, served.lease.get()) {
            (Some(hash), Some(lease)) => hash == lease.template.flow,
            _ => serving.revision == record.revision,
        }
    {
        return Ok(Arc::clone(&served.flow));
    }
    let from_store = |hash| rebuild(core, record, FlowSource::Stored(hash));
    let from_history = || rebuild(core, record, FlowSource::Revision(record.revision));
    match stored {
        Some(hash) => from_store(ContentHash(hash)).or_else(|error| {
            tracing::warn!(%error, "a flow of the journal cannot be used: trying the history");
            from_history().map_err(|_| error)
        }),
        None => from_history().or_else(|error| {
            let found = core.recording.journal.flows().find_compiled(ContentHash(record.flow_hash));
            from_store(found.ok_or(error)?)
        }),
    }
}

fn rebuild(core: &RuntimeCore, record: &OpenRecord, source: FlowSource) -> FlowResult {
    let key = (source, record.replay_evaluation());
    let flows = match core.rebuilt.get(&key) {
        Some(flows) => flows,
        None => {
            let state = compile_source(core, record, source)?;
            // The cache holds no served flow, whose lease would keep it in the journal.
            let flows: Arc<[_]> =
                state.flows.values().map(|served| Arc::clone(&served.flow)).collect();
            core.rebuilt.insert(key, Arc::clone(&flows));
            flows
        }
    };
    flows.iter().find(|flow| *flow.name() == record.flow).cloned().ok_or_else(|| {
        RuntimeError::ReplayUnavailable(format!("flow {} is not in its revision", record.flow))
    })
}

fn compile_source(
    core: &RuntimeCore,
    record: &OpenRecord,
    source: FlowSource,
) -> Result<ServingState, RuntimeError> {
    let mut objects = CatalogueObjects::default();
    match source {
        FlowSource::Revision(revision) => {
            let catalogue = core.log.catalogue().at_revision(revision);
            let catalogue =
                catalogue.map_err(|error| RuntimeError::ReplayUnavailable(error.to_string()))?;
            objects = CatalogueObjects::from(&catalogue);
        }
        FlowSource::Stored(hash) => {
            for object in core.recording.journal.flows().objects(hash)? {
                objects.objects.insert(object.id.clone(), Arc::new(object));
            }
        }
    }
    objects.evaluation = record.replay_evaluation();
    let options = CompileOptions { limits: core.options.limits, check: false };
    let compilation = compile(&objects, Some(&core.serving.state()), options);
    compilation.state.ok_or_else(|| {
        let (revision, faults) = (record.revision, compilation.report.faults.len());
        let text = format!("revision {revision} no longer compiles: {faults} faults");
        RuntimeError::ReplayUnavailable(text)
    })
}
