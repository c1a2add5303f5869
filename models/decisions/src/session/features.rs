//! The typed input of a decision, for observers such as drift monitoring.

use std::fmt;
use std::sync::Arc;

use verdict_config::Value;

use super::{DecisionInputs, Session};

/// The typed input of a decision. It gives no access to sensitive fields, because an erasure cannot
/// reach what an observer has copied. Clones share the values.
#[derive(Clone)]
pub struct Features(Arc<DecisionInputs>);

impl Features {
    /// Returns the fields that are not sensitive, in the order of the flow. An absent one is `None`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Option<&Value>)> {
        let fields = self.0.flow.schema.fields().zip(&self.0.facts.slots);
        fields
            .filter(|((_, field), _)| !field.sensitive)
            .map(|((name, _), value)| (name, value.as_ref()))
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
