//! The warning about a flag's percentage rollout that its own targeting hides.
//!
//! It never refuses a change, because such a flag is valid and may be half way through an edit.

use serde_json::Value as Json;
use verdict_config::ObjectKind;
use verdict_consensus::{Change, Op};

use super::Compiler;
use crate::ObjectFinding;

/// The `kind` of the finding about a share that reaches nobody.
pub const UNREACHABLE_SHARE: &str = "share_unreachable";

/// Returns whether a change can cause that finding. It spares most changes of flags a compilation.
#[must_use]
pub fn may_hide_share(change: &Change) -> bool {
    if change.kind != ObjectKind::Flag || change.op != Op::Put {
        return false;
    }

    let flag = change.body.as_deref().and_then(|body| serde_json::from_slice::<Json>(body).ok());
    flag.is_some_and(|flag| flag.get("targeting").is_some() && active_share(&flag).is_some())
}

/// Returns the percentage of a flag's rollout, unless it is zero or the flag is killed.
fn active_share(flag: &Json) -> Option<f64> {
    let percent = flag.pointer("/rollout/percent")?.as_f64()?;
    (percent > 0.0 && flag.get("off").is_none_or(Json::is_null)).then_some(percent)
}

impl Compiler<'_> {
    /// Reports the new and changed flags whose targeting leaves nobody for their share.
    pub(super) fn report_unreachable_shares(&mut self) {
        let Some(flags) = &self.flags else { return };

        for changed in &self.changed {
            let id = changed.key;
            if id.kind != ObjectKind::Flag || !flags.targeting_always_wins(id.name.as_str()) {
                continue;
            }
            let flag = changed.after.and_then(|object| object.json().ok());
            let Some(percent) = flag.as_ref().and_then(active_share) else { continue };

            let message = format!(
                "{id}: the share of {percent}% reaches nobody, because the targeting runs first and \
                 gives everybody a variant: end the targeting with null, or remove `rollout`"
            );
            let path = "rollout".to_owned();
            let finding = ObjectFinding::new(id.clone(), UNREACHABLE_SHARE, path, message);
            self.report.findings.push(finding);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::{ObjectId, ObjectName};
    use verdict_rules::RuleLimits;

    use super::*;
    use crate::{CatalogueObjects, check_catalogue};

    fn count_warnings(everybody_else: &Json, percent: f64) -> usize {
        let flag = json!({
            "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
            "targeting": {"if": [{"==": [{"var": "plan"}, "staff"]}, "on", everybody_else]},
            "rollout": {"variant": "on", "percent": percent},
        });
        let kind = ObjectKind::Flag;
        let name = ObjectName::new(kind, "basket").unwrap();
        let mut objects = CatalogueObjects::default();
        objects.put(ObjectId { kind, name }, flag.to_string().into_bytes());

        let report = check_catalogue(&objects, None, RuleLimits::default());
        assert!(report.is_clean(), "{report:?}");
        report.findings.iter().filter(|finding| finding.kind == UNREACHABLE_SHARE).count()
    }

    #[test]
    fn a_share_behind_targeting_for_everybody_is_a_warning() {
        assert_eq!(count_warnings(&json!("off"), 50.0), 1);
        assert_eq!(count_warnings(&json!({"fractional": [["on", 1], ["off", 9]]}), 0.5), 1);

        assert_eq!(count_warnings(&Json::Null, 50.0), 0);
        assert_eq!(count_warnings(&json!("off"), 0.0), 0);
    }
}
