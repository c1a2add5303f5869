//! The warning about a review queue that ranks by a loss which a flow cannot compute.

use verdict_config::definition::{FlowDefinition, QueueDefinition, QueueOrder};
use verdict_config::{FieldType, ObjectKind};

use super::{Compiler, id_of};
use crate::ObjectFinding;

const MONEY_WORDS: [&str; 4] = ["amount", "cents", "price", "total"];

impl Compiler<'_> {
    /// Reports the changed flows that have cases, and money that is not marked as such.
    pub(super) fn report_cases_without_money(&mut self) {
        let changed = self.changed.iter().map(|changed| changed.key);

        let mut findings = Vec::new();
        for id in changed.filter(|id| id.kind == ObjectKind::Flow) {
            let Some(served) = self.flows.get(id.name.as_str()) else { continue };
            let flow = served.flow.definition();
            if flow.amount_field().is_some() || !self.ranks_by_loss(flow) {
                continue;
            }

            // A flow for logins has no money, and its cases rank well by risk alone.
            let mut fields = flow.fields.iter();
            let Some((name, _)) = fields.find(|(name, field)| may_be_money(name, field.field_type))
            else {
                continue;
            };
            let message = format!(
                "no field is money, so each decision counts as 100 in a case's expected loss: give a \
                 field such as {name} `unit: money` and no `sensitive`, or give the queue `order: age`"
            );
            findings.push(ObjectFinding::new(id.clone(), "flow", "review".to_owned(), message));
        }
        self.report.findings.extend(findings);
    }

    fn ranks_by_loss(&self, flow: &FlowDefinition) -> bool {
        let id = flow.named_queue().and_then(|queue| id_of(ObjectKind::Queue, queue));
        let object = id.and_then(|id| self.objects.objects.get(&id));
        let queue = object.and_then(|object| object.parse::<QueueDefinition>().ok());
        queue.is_some_and(|queue| queue.order == QueueOrder::ExpectedLoss)
    }
}

fn may_be_money(name: &str, field_type: FieldType) -> bool {
    match field_type {
        FieldType::Decimal => true,
        FieldType::Int | FieldType::Float => {
            let name = name.to_lowercase();
            MONEY_WORDS.iter().any(|word| name.contains(word))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use verdict_rules::RuleLimits;

    use super::*;
    use crate::{CatalogueObjects, check_catalogue};

    fn has_warning(total: &Json, order: &str) -> bool {
        let flow = json!({"flow": "pay", "fields": {"total": total}, "review": {"queue": "desk"}});
        let queue = json!({"queue": "desk", "order": order});

        let mut objects = CatalogueObjects::default();
        objects.put(id_of(ObjectKind::Flow, "pay").unwrap(), flow.to_string().into_bytes());
        objects.put(id_of(ObjectKind::Queue, "desk").unwrap(), queue.to_string().into_bytes());

        let report = check_catalogue(&objects, None, RuleLimits::default());
        assert!(report.is_clean(), "{report:?}");
        report.findings.iter().any(|finding| finding.message.contains("counts as 100"))
    }

    #[test]
    fn a_queue_by_loss_needs_a_field_for_money() {
        assert!(has_warning(&json!({"type": "decimal"}), "expected_loss"));

        assert!(!has_warning(&json!({"type": "decimal"}), "age"));
        assert!(!has_warning(&json!({"type": "decimal", "unit": "money"}), "expected_loss"));
        assert!(!has_warning(&json!({"type": "string"}), "expected_loss"));
    }

    #[test]
    fn a_count_or_a_coordinate_is_no_money() {
        assert!(may_be_money("orderTotal", FieldType::Int));

        assert!(!may_be_money("failed_logins", FieldType::Int));
        assert!(!may_be_money("lat", FieldType::Float));
    }
}
