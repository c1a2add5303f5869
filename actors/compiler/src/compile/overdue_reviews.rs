//! Findings for objects whose review is overdue.

use verdict_config::kinds::{Ownership, OwnershipPlace};
use verdict_config::{ObjectId, TimestampMs};

use super::Compiler;
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Reports changed objects whose `review_by` has passed at the time of the catalogue.
    pub(super) fn report_overdue_reviews(&mut self) {
        let at = TimestampMs(self.objects.at_ms);
        let findings: Vec<ObjectFinding> = self
            .changed
            .iter()
            .filter_map(|changed| {
                let object = changed.after?;
                if object.id.kind == verdict_config::ObjectKind::List {
                    return review_finding(
                        &object.id,
                        &object.list().ok()?.text_without_entries(),
                        at,
                    );
                }
                review_finding(&object.id, &object.body, at)
            })
            .collect();
        self.report.findings.extend(findings);
    }
}

/// Returns the finding about an object whose `review_by` has passed or is not a date.
fn review_finding(id: &ObjectId, value: &[u8], at: TimestampMs) -> Option<ObjectFinding> {
    let object_type = id.object_type();
    let place = object_type.properties().ownership;
    let path = match place {
        OwnershipPlace::Metadata => "metadata.review_by",
        OwnershipPlace::FileMetadata => "document.metadata.review_by",
        _ => "review_by",
    };
    let finding = |kind, message| ObjectFinding::new(id.clone(), kind, path.into(), message);
    let ownership = Ownership::of_text(object_type, value);
    let Some(date) = ownership.review_by else {
        // Typed values reject a wrong date. Flags and settings accept any content.
        let is_invalid = place != OwnershipPlace::Keys
            && Ownership::keys_in_text(object_type, value).contains(&"review_by");
        let advice = "review_by is not a date, so no review becomes due: write it like 2026-12-31";
        return is_invalid.then(|| finding("review_date_invalid", format!("{id}: {advice}")));
    };
    ownership.days_overdue(at)?;
    let owner = ownership.owner.map(|owner| format!(" with {owner}")).unwrap_or_default();
    let message =
        format!("{id}: its review was due by {date}: review it{owner}, and set a later date");
    Some(finding("review_overdue", message))
}

#[cfg(test)]
mod tests {
    use verdict_config::{ObjectKind, ObjectName};
    use verdict_rules::RuleLimits;

    use super::*;
    use crate::{CatalogueObjects, check_catalogue};

    #[test]
    fn a_review_date_that_cannot_be_read_is_a_finding() {
        let kind = ObjectKind::Flag;
        let id = ObjectId { kind, name: ObjectName::new(kind, "checkout").unwrap() };
        let finding = |value: &str| review_finding(&id, value.as_bytes(), TimestampMs(0));
        let found = finding(r#"{"metadata":{"review_by":"31.12.2026"}}"#).unwrap();
        assert_eq!(found.kind, "review_date_invalid");
        assert!(finding(r#"{"metadata":{"review_by":"2026-12-31"}}"#).is_none());
        assert!(finding(r#"{"metadata":{"owner":"shop"}}"#).is_none());
    }

    #[test]
    fn an_overdue_review_is_a_finding_from_the_next_day_on() {
        let kind = ObjectKind::List;
        let id = ObjectId { kind, name: ObjectName::new(kind, "devices").unwrap() };
        let check = |at: &str, expected: usize| {
            let at_ms = TimestampMs::parse(at).unwrap().0;
            let mut objects = CatalogueObjects { at_ms, ..CatalogueObjects::default() };
            let value = br#"{"entries":[{"value":"d1"}],"owner":"fraud","review_by":"2026-09-30"}"#;
            objects.put(id.clone(), value.to_vec());
            let report = check_catalogue(&objects, None, RuleLimits::default());
            assert!(report.is_clean(), "{report:?}");
            let overdue = report.findings.iter().filter(|found| found.kind == "review_overdue");
            assert_eq!(overdue.filter(|found| found.message.contains("fraud")).count(), expected);
        };
        check("2026-09-30T23:00:00Z", 0);
        check("2026-10-01", 1);
    }
}
