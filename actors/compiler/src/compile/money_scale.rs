//! The warning about an amount that may be in cents, although its name does not say so.

use verdict_config::ObjectKind;

use super::Compiler;
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Reports the changed flows whose rates would be wrong for such an amount.
    pub(super) fn report_unknown_money_scales(&mut self) {
        let changed = self.changed.iter().map(|changed| changed.key);

        let mut findings = Vec::new();
        for id in changed.filter(|id| id.kind == ObjectKind::Flow) {
            let Some(served) = self.flows.get(id.name.as_str()) else { continue };
            for name in served.flow.definition().money_of_unknown_scale() {
                let message = format!(
                    "{name} is converted as whole units, and cents would get a wrong rate in \
                     currencies such as JPY: name it `{name}_minor` if it has cents, or else give it \
                     the type decimal"
                );
                let path = format!("fields.{name}");
                findings.push(ObjectFinding::new(id.clone(), "flow", path, message));
            }
        }
        self.report.findings.extend(findings);
    }
}
