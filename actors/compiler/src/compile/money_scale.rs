//! The findings about amounts whose unit is unclear: whole units or cents.

use verdict_config::definition::FlowDefinition;
use verdict_config::{FieldType, ObjectKind};
use verdict_decisions::CompiledFlow;

use super::Compiler;
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Reports the changed flows whose rates may be wrong for such an amount. It is a harm if they decide.
    pub(super) fn report_unknown_money_scales(&mut self) {
        let changed = self.changed.iter().map(|changed| changed.key);

        let mut findings = Vec::new();
        for id in changed.filter(|id| id.kind == ObjectKind::Flow) {
            let Some(served) = self.flows.get(id.name.as_str()) else { continue };
            let kind = if served.flow.converts_money() { "minor_units_unknown" } else { "flow" };
            for name in served.flow.definition().money_of_unknown_scale() {
                let message = format!(
                    "the int {name} may be in cents or in whole units, which convert differently \
                     for currencies such as JPY. Write `minor_units: true` under `record` if 1999 \
                     means 19.99 euros, as at Stripe and Adyen, or else `minor_units: false`"
                );
                let path = format!("fields.{name}");
                findings.push(ObjectFinding::new(id.clone(), kind, path, message));
            }

            let earlier = self.previous.and_then(|state| state.flows.get(id.name.as_str()));
            let Some(earlier) = earlier.map(|served| served.flow.definition()) else { continue };
            for name in find_rescaled(earlier, &served.flow) {
                let message = format!(
                    "{name} changes between whole units and cents, and its windows would read \
                     earlier payments in the new unit. Accept this if the requests stay as they \
                     were. Otherwise leave `minor_units` as it is, and send cents in a new field \
                     such as {name}_cents, whose windows must fill before rules rely on them"
                );
                let path = format!("fields.{name}");
                findings.push(ObjectFinding::new(id.clone(), "minor_units_changed", path, message));
            }
        }
        self.report.findings.extend(findings);
    }
}

/// Returns the fields of windows that get another unit. The first statement about an int is no change.
fn find_rescaled<'f>(earlier: &FlowDefinition, flow: &'f CompiledFlow) -> Vec<&'f str> {
    let later = flow.definition();
    let is_counted = |name: &&str| {
        let slot = flow.schema().slot(name);
        flow.windows().iter().any(|read| slot.is_some() && read.value_field == slot)
    };
    let is_rescaled = |name: &&str| {
        let is_minor = |flow: &FlowDefinition| flow.currencies().of_field(name).is_minor();
        earlier.fields.get(*name).is_some_and(|field| {
            let stays_int =
                [field, &later.fields[*name]].map(|field| field.field_type) == [FieldType::Int; 2];
            let is_first_statement = stays_int && earlier.record.0.minor_units.is_none();
            is_minor(earlier) != is_minor(later) && !is_first_statement
        })
    };
    later.money_fields().filter(is_counted).filter(is_rescaled).collect()
}
