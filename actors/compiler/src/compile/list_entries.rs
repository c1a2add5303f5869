//! Findings for list entries that match nothing, which no decision would show. A certain mistake
//! refuses the change, and a probable one is a warning.

use verdict_config::catalogue::suggest_qualifier;
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::{ListDefinition, ListEntry, ListRows};
use verdict_config::matching::{Subject, describe_dead_entry, is_single};
use verdict_config::{ChangeRejection, Code, Fault, Faults, ObjectId};

use super::Compiler;
use super::invisible_characters::has_invisible;
use super::unwritable_cells::{find_in_entry, find_in_list, find_in_table};
use crate::ObjectFinding;
use crate::objects::TypedValue;

/// Maximum reported entries per list.
const NAMED_MAX: usize = 5;

/// Returns why the text of an entry is probably a mistake.
fn describe_suspicious_value(value: &str) -> Option<String> {
    let value = value.trim();
    let is_quoted =
        |quote: char| value.len() > 2 && value.starts_with(quote) && value.ends_with(quote);
    let advice = if value.contains(';') {
        "it is one text: write a row for each value, and other spellings of a name into `aliases`"
    } else if (value.starts_with('*') || value.ends_with('*')) && is_single(value, Subject::Domain)
    {
        "`*` stands for no other characters: write each text that is meant"
    } else if is_quoted('\'') || is_quoted('"') {
        "the quotes belong to the text: write it without them"
    } else {
        return None;
    };
    Some(advice.to_owned())
}

/// Returns the message for a value that can never match in this list.
fn describe_dead_value(id: &ObjectId, value: &str) -> Option<String> {
    let advice = describe_dead_entry(value, Subject::from_names(&[id.name.as_str()]))?;
    Some(format!("the entry {} can never match: {advice}", quote_excerpt(value)))
}

/// Returns the faults of the rows that the last patch of a list has added.
pub(crate) fn check_newest_rows(id: &ObjectId, rows: &ListRows) -> Faults {
    let newest = rows.iter().rev().take_while(|row| row.added.revision == rows.revision());
    let added = newest.filter(|row| !row.hides);
    added.filter_map(|row| check_added(id, &row.to_entry())).take(NAMED_MAX).collect()
}

/// Returns the fault that the entry would also have in the list's file.
fn check_added(id: &ObjectId, entry: &ListEntry) -> Option<Fault> {
    if let Some((name, meant)) = find_misspelt_qualifier(entry) {
        return Some(Fault::new(Code::UnknownKey, "add", describe_misspelt(name, meant)));
    }
    let unwritable = find_in_entry(entry).map(|(_, message)| message.to_owned());
    let message = unwritable.or_else(|| describe_dead_value(id, &entry.value))?;
    Some(Fault::new(Code::InvalidValue, "add", message))
}

fn describe_misspelt(name: &str, meant: &str) -> String {
    format!("nothing reads the qualifier {name:?}: name it `{meant}`")
}

/// Returns the first unknown qualifier that resembles a known one, and the known one.
fn find_misspelt_qualifier(entry: &ListEntry) -> Option<(&str, &'static str)> {
    entry.qualifiers.keys().find_map(|name| Some((name.as_str(), suggest_qualifier(name)?)))
}

/// Iterates over the entries that may have any finding. A patch tests only those that it adds.
pub(super) fn doubtful_entries(list: &ListDefinition) -> impl Iterator<Item = (usize, ListEntry)> {
    list.entries.select("doubtful", |entry| {
        describe_suspicious_value(&entry.value).is_some()
            || describe_dead_entry(&entry.value, Subject::Address).is_some()
            || describe_dead_entry(&entry.value, Subject::Bin).is_some()
            || describe_dead_entry(&entry.value, Subject::Domain).is_some()
            || find_misspelt_qualifier(entry).is_some()
            || find_in_entry(entry).is_some()
            || has_invisible(entry)
    })
}

/// Returns the finding that blocks the next change of a list.
fn find_refusal(id: &ObjectId, list: &ListDefinition) -> Option<ObjectFinding> {
    find_misspelt(id, list).or_else(|| find_in_list(id, list)).or_else(|| find_dead(id, list))
}

/// Returns the finding for the first entry that can never match. One such entry must not hold up a
/// publisher's edition.
fn find_dead(id: &ObjectId, list: &ListDefinition) -> Option<ObjectFinding> {
    if list.is_imported() {
        return None;
    }
    let (at, message) = doubtful_entries(list)
        .find_map(|(at, entry)| Some((at, describe_dead_value(id, &entry.value)?)))?;
    Some(ObjectFinding {
        refusal: Some(ChangeRejection::new(Code::InvalidValue)),
        ..ObjectFinding::new(id.clone(), "list_suspect", format!("entries[{at}].value"), message)
    })
}

/// Returns the finding for the first misspelt qualifier of a list.
fn find_misspelt(id: &ObjectId, list: &ListDefinition) -> Option<ObjectFinding> {
    let (at, entry) =
        doubtful_entries(list).find(|(_, it)| find_misspelt_qualifier(it).is_some())?;
    let (name, meant) = find_misspelt_qualifier(&entry)?;
    let path = format!("entries[{at}].qualifiers.{name}");
    let message = describe_misspelt(name, meant);
    Some(ObjectFinding {
        refusal: Some(ChangeRejection::new(Code::UnknownKey)),
        ..ObjectFinding::new(id.clone(), "list_suspect", path, message)
    })
}

fn findings_of(id: &ObjectId, list: &ListDefinition) -> Vec<ObjectFinding> {
    let mut findings: Vec<ObjectFinding> = find_refusal(id, list).into_iter().collect();
    let doubted = doubtful_entries(list).filter_map(|(at, entry)| {
        describe_suspicious_value(&entry.value).map(|doubt| (at, entry, doubt))
    });
    findings.extend(doubted.take(NAMED_MAX).map(|(at, entry, doubt)| {
        let shown: String = entry.value.chars().take(40).collect();
        let message = format!("the entry {shown:?} probably matches nothing: {doubt}");
        ObjectFinding::new(id.clone(), "list_suspect", format!("entries[{at}].value"), message)
    }));
    findings
}

impl Compiler<'_> {
    /// Finds the lists and tables whose next change is rejected because of their text. An older
    /// program may have accepted them. Unchanged objects keep their findings.
    pub(super) fn find_refused_texts(&mut self) {
        let changed: Vec<&ObjectId> = self.changed.iter().map(|changed| changed.key).collect();
        let before = self.previous.map(|state| &*state.refused_texts).unwrap_or_default();
        let unchanged =
            before.iter().filter(|finding| !changed.contains(&&finding.object)).cloned();
        let found = changed.iter().filter_map(|id| match &self.typed.get(id)?.value {
            TypedValue::List(list) => find_refusal(id, list),
            TypedValue::Table(table) => find_in_table(id, table),
            _ => None,
        });
        let mut refused: Vec<ObjectFinding> = unchanged.chain(found).collect();
        refused.sort_by(|left, right| left.object.cmp(&right.object));
        self.refused_texts = refused.into();
    }

    /// Reports suspicious entries of the changed lists, and texts that no file can hold.
    pub(super) fn report_entries(&mut self) {
        let changed = self.changed.iter();
        let found = changed.filter_map(|changed| match &self.typed.get(changed.key)?.value {
            TypedValue::List(list) => Some(findings_of(changed.key, list)),
            TypedValue::Table(table) => {
                Some(find_in_table(changed.key, table).into_iter().collect())
            }
            _ => None,
        });
        let found: Vec<ObjectFinding> = found.flatten().collect();
        self.report.findings.extend(found);
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::RowChange;
    use verdict_config::{ObjectKind, ObjectName};
    use verdict_rules::RuleLimits;

    use super::*;
    use crate::{CatalogueObjects, CompileOptions, compile};

    fn list_id(name: &str) -> ObjectId {
        ObjectId { kind: ObjectKind::List, name: ObjectName::new(ObjectKind::List, name).unwrap() }
    }

    fn check(entry: &serde_json::Value, path: &str, refuses: bool) {
        let id = list_id("x");
        let list = serde_json::json!({ "entries": [{ "value": "Acme" }, entry] });
        let found = findings_of(&id, &serde_json::from_value(list).unwrap());
        let found: Vec<_> =
            found.iter().map(|one| (one.path.as_str(), one.refusal.is_some())).collect();
        let expected: &[(&str, bool)] = if path.is_empty() { &[] } else { &[(path, refuses)] };
        assert_eq!(found, expected);
    }

    #[test]
    fn entries_that_match_nothing_are_found() {
        for value in ["Acme; ACME Ltd", "casino*", "'KP'"] {
            check(&serde_json::json!({ "value": value }), "entries[1].value", false);
        }
        for value in ["4.11111E+15", "#N/A", "203.0.113.0/33"] {
            check(&serde_json::json!({ "value": value }), "entries[1].value", true);
        }
        for value in ["*.example.com", "203.0.113.*", "411111*", "1.2.3.400"] {
            check(&serde_json::json!({ "value": value }), "", false);
        }
        for value in ["Yahoo!", "f*ck", "O'Neill", "#crypto", "1E5", "a|b", "'"] {
            check(&serde_json::json!({ "value": value }), "", false);
        }
    }

    #[test]
    fn a_patch_answers_only_for_the_dead_entries_that_it_adds() {
        let add = |rows: &ListRows, value: &str, revision: u64| {
            let patch = serde_json::json!({ "add": [{ "value": value }] });
            let patch = serde_json::from_value(patch).unwrap();
            let change = RowChange { revision, ..RowChange::default() };
            rows.patched(&ListDefinition::default(), &patch, change).unwrap().0
        };

        let rows = add(&ListRows::default(), "203.0.113.256", 1);
        assert_eq!(check_newest_rows(&list_id("blocked_ip"), &rows).len(), 1);
        assert!(check_newest_rows(&list_id("versions"), &rows).is_empty());

        let rows = add(&rows, "203.0.113.0/24", 2);
        assert!(check_newest_rows(&list_id("blocked_ip"), &rows).is_empty());

        let unwritable = add(&rows, "a\nb", 3);
        assert_eq!(check_newest_rows(&list_id("blocked_cards"), &unwritable).len(), 1);
    }

    #[test]
    fn a_misspelt_qualifier_refuses_the_change() {
        let entry = |name: &str| serde_json::json!({ "value": "x", "qualifiers": { name: "y" } });
        check(&entry("Aliases"), "entries[1].qualifiers.Aliases", true);
        check(&entry("expiry"), "entries[1].qualifiers.expiry", true);
        check(&entry("aliases"), "", false);
        check(&entry("colour"), "", false);
    }

    #[test]
    fn a_served_list_keeps_its_finding_until_it_is_corrected() {
        let options = CompileOptions { limits: RuleLimits::default(), check: false };
        let list = |qualifier: &str| {
            let entry = serde_json::json!({ "value": "x", "qualifiers": { qualifier: "y" } });
            serde_json::json!({ "entries": [entry] }).to_string().into_bytes()
        };
        let mut objects = CatalogueObjects::default();
        objects.put(list_id("old"), list("alias"));
        let served = compile(&objects, None, options).state.unwrap();
        assert_eq!(served.refusals().len(), 1);
        objects.put(list_id("other"), list("colour"));
        let served = compile(&objects, Some(&served), options).state.unwrap();
        assert_eq!(served.refusals().len(), 1);
        objects.put(list_id("old"), list("aliases"));
        let served = compile(&objects, Some(&served), options).state.unwrap();
        assert!(served.refusals().is_empty());
    }
}
