//! The typed input of a decision, for observers such as drift monitoring.

use std::fmt;
use std::sync::Arc;

use verdict_config::Value;
use verdict_config::flags::Enrolment;
use verdict_config::model::ModelRow;

use super::{DecisionInputs, Session};
use crate::dependencies::ModelInterface;
use crate::flow::{CompiledFlow, cell};

/// The typed input of a decision. It gives no access to sensitive fields, because an erasure cannot
/// reach what an observer has copied; only the unit of an enrolment may be one. Clones share the values.
#[derive(Clone)]
pub struct Features(pub(super) Arc<DecisionInputs>);

impl Features {
    /// Returns the fields that are not sensitive, in the order of the flow. An absent one is `None`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Option<&Value>)> {
        let fields = self.0.flow.schema.fields().zip(&self.0.facts.slots);
        fields
            .filter(|((_, field), _)| !field.sensitive)
            .map(|((name, _), value)| (name, value.as_ref()))
    }

    /// Returns the value of a numeric field that is not sensitive, by its slot.
    #[must_use]
    pub fn number(&self, slot: u32) -> Option<f64> {
        self.0.facts.get(slot).filter(|_| !self.0.flow.is_sensitive(slot))?.as_f64()
    }

    /// Returns the flow.
    #[must_use]
    pub fn flow(&self) -> &Arc<CompiledFlow> {
        &self.0.flow
    }

    /// Returns the fields that are not sensitive as JSON, as the record has them.
    #[must_use]
    pub fn open_input(&self) -> &[u8] {
        &self.0.input_open
    }

    /// Returns the size of the whole input as JSON.
    #[must_use]
    pub fn input_bytes(&self) -> usize {
        self.0.input_open.len() + self.0.input_sensitive.len()
    }

    /// Returns the model with this content hash, and its row. Sensitive cells are missing.
    #[must_use]
    pub fn open_row(&self, content_hash: &str) -> Option<(&ModelInterface, ModelRow)> {
        let DecisionInputs { flow, facts, .. } = &*self.0;
        let model =
            flow.models.values().find(|model| *model.interface.content_hash == *content_hash)?;
        let open = |slot| facts.get(slot).filter(|_| !flow.is_sensitive(slot));
        let row = model.columns.iter().map(|column| cell(column.kind, open(column.slot)));
        Some((&model.interface, row.collect()))
    }

    /// Returns the unit and its enrolment for each run that the decision is in; nothing for a test.
    /// The unit may be sensitive, so the caller keeps only its keyed hash.
    pub fn enrolments(&self) -> impl Iterator<Item = (&str, Enrolment)> {
        self.0.enrolments.iter().filter_map(|found| {
            Some((found.unit.as_deref().or(self.0.unit.as_deref())?, found.enrolment))
        })
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Logs never contain input.
        write!(formatter, "Features({})", self.0.id)
    }
}

impl Session {
    /// Returns the typed input, without copying it.
    #[must_use]
    pub fn features(&self) -> Features {
        Features(Arc::clone(&self.inputs))
    }
}
