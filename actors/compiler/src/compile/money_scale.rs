//! The finding about an amount that may be in cents, although its flow does not say so.

use verdict_config::ObjectKind;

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
        }
        self.report.findings.extend(findings);
    }
}
