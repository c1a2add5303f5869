//! The money of a flow that states its currency, but names no amount.
//!
//! A stated currency belongs to some amount. Without this, windows would add its currencies.

use std::borrow::Cow;

use verdict_config::FieldType;
use verdict_config::cell::NumberUnit;
use verdict_config::definition::FlowDefinition;

use super::CompiledFlow;

impl CompiledFlow {
    /// Returns whether a field is in the currency of the request.
    #[must_use]
    pub fn is_money(&self, field: &str) -> bool {
        mark_money(&self.definition).money_fields().any(|name| name == field)
    }
}

/// Returns whether `record` says that each request has its own currency.
pub(super) fn states_currency(flow: &FlowDefinition) -> bool {
    let record = &flow.record.0;
    let is_stated = record.currency.is_some() || record.reporting_currency.is_some();
    is_stated && flow.currency_field().is_some()
}

/// Gives `unit: money` to the decimals of such a flow, or else to its only number.
pub(super) fn mark_money(flow: &FlowDefinition) -> Cow<'_, FlowDefinition> {
    if !states_currency(flow) || flow.money_fields().next().is_some() {
        return Cow::Borrowed(flow);
    }

    let currency = flow.currency_field();
    let mut marked = flow.clone();
    let mut numbers = Vec::new();
    for (name, field) in &mut marked.fields {
        if field.field_type.is_number() && field.unit.is_none() && Some(name.as_str()) != currency {
            numbers.push(field);
        }
    }

    let is_only_number = numbers.len() == 1;
    for field in numbers {
        if is_only_number || field.field_type == FieldType::Decimal {
            field.unit = Some(NumberUnit::Money);
        }
    }
    Cow::Owned(marked)
}
