//! Findings for flows whose records expire before their labels can be used.

use verdict_config::definition::{FlowDefinition, LabelDefinition, keep_days_for_label};
use verdict_config::time::DAY_MS;
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use crate::{CatalogueObjects, ObjectFinding};

/// A mature record must stay this long, or a weekly report or training misses it. For a label that
/// matures sooner, its own maturity is enough.
const USABLE_MS_MIN: i64 = 7 * DAY_MS;

/// Returns a finding for each flow with a retention that is too short for its label.
///
/// `default_days` is `journal.retention_days`. Only flows are checked for which `is_changed` accepts
/// the flow or its label.
#[must_use]
pub fn find_short_retentions(
    objects: &CatalogueObjects,
    default_days: u32,
    is_changed: &dyn Fn(&ObjectId) -> bool,
) -> Vec<ObjectFinding> {
    let flows = objects.objects.range_by(|id| id.kind < ObjectKind::Flow);
    let flows = flows.take_while(|(id, _)| id.kind == ObjectKind::Flow);

    let findings = flows.filter_map(|(id, object)| {
        let flow: FlowDefinition = object.parse().ok()?;
        let kind = ObjectKind::Label;
        let label_id = ObjectId { kind, name: ObjectName::new(kind, flow.label.as_deref()?).ok()? };
        if !is_changed(id) && !is_changed(&label_id) {
            return None;
        }

        let label: LabelDefinition = objects.objects.get(&label_id)?.parse().ok()?;
        let message = describe_shortfall(flow.record.0.keep_days, default_days, &label)?;
        Some(ObjectFinding::new(id.clone(), "short_retention", "label".to_owned(), message))
    });
    findings.collect()
}

fn describe_shortfall(
    keep_days: Option<u32>,
    default_days: u32,
    label: &LabelDefinition,
) -> Option<String> {
    let days = keep_days.unwrap_or(default_days);
    let mature_ms = label.mature_after.0;
    if i64::from(days) * DAY_MS >= mature_ms.saturating_add(mature_ms.min(USABLE_MS_MIN)) {
        return None;
    }

    let source = if keep_days.is_some() { "record.keep_days" } else { "journal.retention_days" };
    Some(format!(
        "records expire after {days} days ({source}), and the label {} matures after {}, so reports \
         and training get few mature labels or none: set record.keep_days to {}",
        label.label,
        label.mature_after,
        keep_days_for_label(label.mature_after)
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(mature_after: &str, keep_days: Option<u32>, default_days: u32) -> Vec<ObjectFinding> {
        let flow = json!({"flow": "pay", "label": "pay", "record": {"keep_days": keep_days}, "fields": {}});
        let label = json!({"label": "pay", "mature_after": mature_after, "outcomes": []});

        let mut objects = CatalogueObjects::default();
        for (kind, value) in [(ObjectKind::Flow, flow), (ObjectKind::Label, label)] {
            let name = ObjectName::new(kind, "pay").unwrap();
            objects.put(ObjectId { kind, name }, value.to_string().into_bytes());
        }
        find_short_retentions(&objects, default_days, &|id| id.kind == ObjectKind::Label)
    }

    #[test]
    fn records_must_outlast_the_maturity_of_their_label() {
        assert!(check("90d", None, 90)[0].message.ends_with("set record.keep_days to 210"));
        assert_eq!(check("60d", Some(30), 400).len(), 1);

        assert_eq!(check("90d", Some(210), 90), []);
        assert_eq!(check("90d", None, 400), []);
        assert_eq!(check("1h", Some(1), 90), []);
    }
}
