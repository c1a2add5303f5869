//! Inputs of a session, restored from a record.

use std::sync::Arc;

use serde_json::Value as Json;
use verdict_rules::RuleMask;
use verdict_rules::list_edits::ListView;

use super::ReplayError;
use crate::decision::Detail;
use crate::flow::CompiledFlow;
use crate::record::DecisionRecord;
use crate::session::{DecisionInputs, FlagValue, ResolvedFlag, Stages};

impl DecisionInputs {
    /// Restores the inputs of a recorded decision.
    pub(crate) fn from_record(
        record: &DecisionRecord,
        flow: &Arc<CompiledFlow>,
    ) -> Result<Self, ReplayError> {
        let open = &record.open;
        if open.flow != flow.name || &open.flow_hash != flow.content_hash() {
            return Err(ReplayError::WrongFlow);
        }
        let mut inputs = Self::for_other_version(record, flow)?;
        for (set, rule) in &open.snoozed {
            let known = flow.sets.get(*set as usize).is_some_and(|set| set.rule(*rule).is_some());
            match inputs.snoozed.get_mut(*set as usize).filter(|_| known) {
                Some(mask) => mask.insert(*rule),
                None => {
                    return Err(ReplayError::Corrupted("an unknown rule is snoozed".to_owned()));
                }
            }
        }
        Ok(inputs)
    }

    /// Returns the inputs of a recorded decision for another version of its flow: the same input
    /// and flags, without snoozes.
    fn for_other_version(
        record: &DecisionRecord,
        flow: &Arc<CompiledFlow>,
    ) -> Result<Self, ReplayError> {
        let open = &record.open;
        if record.is_erased() {
            return Err(ReplayError::UnitErased);
        }
        let input = record.input().map_err(|error| ReplayError::Corrupted(error.to_string()))?;
        let mut facts = flow.schema.read_recorded(&input).map_err(ReplayError::Input)?;
        ListView::restore(record.list_results(), &mut facts)
            .map_err(|error| ReplayError::Corrupted(error.to_string()))?;
        let flags = flow.flags.iter().map(|key| ResolvedFlag::from_record(record, key));
        let flags = flags.collect::<Result<Vec<ResolvedFlag>, ReplayError>>()?;
        let (input_open, input_sensitive) = flow.split_input(&input);
        let exposures = open.exposures();
        Ok(Self {
            flow: Arc::clone(flow),
            id: Arc::clone(&open.decision_id),
            revision: open.revision,
            as_of: open.as_of,
            received_at: open.received_at,
            test: open.test,
            request: open.request.clone(),
            unit: record.unit().cloned(),
            unit_sensitive: flow.unit_slot.is_some_and(|slot| flow.is_sensitive(slot)),
            input_open,
            input_sensitive,
            facts,
            stages: Stages::new(&flow.switches, &flags),
            disabled: flow.disabled(&flags),
            snoozed: flow.sets.iter().map(|_| RuleMask::none()).collect(),
            flags,
            replacements: flow.replacements(&exposures),
            exposures,
            enrolments: Vec::new(),
            detail: Detail::Full,
            ignored_fields: Vec::new(),
            repaired_fields: Vec::new(),
        })
    }
}

impl ResolvedFlag {
    /// Restores the recorded result of a flag. A flag that the decision did not read is absent.
    fn from_record(record: &DecisionRecord, key: &Arc<str>) -> Result<Self, ReplayError> {
        let Some(flag) = record.open.flags.iter().find(|flag| flag.key == *key) else {
            return Ok(Self { found: false, variant: None, value: FlagValue::None });
        };
        let value = flag.value.as_deref().map(serde_json::from_str).transpose();
        let value = value.map_err(|error| ReplayError::Corrupted(error.to_string()))?;
        Ok(Self {
            found: flag.found,
            variant: flag.variant.clone(),
            value: match value {
                None | Some(Json::Null) => FlagValue::None,
                Some(Json::Bool(value)) => FlagValue::Bool(value),
                Some(value) => FlagValue::Other(value),
            },
        })
    }
}
