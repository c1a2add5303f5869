//! The line `unknown: no_match` in exports from before cluster version 14.
//!
//! These exports wrote the default of that time into every rule. Today the line lets a sanctions rule
//! fail open, which nobody has asked for.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_compiler::acceptance::refuse_harms;
use verdict_compiler::{CatalogueObjects, CompileOptions, ObjectFinding, compile};
use verdict_config::catalogue::{CatalogueText, SourceObject};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_rules::RuleLimits;

use super::bases::ExportNote;
use crate::merge::{DEFAULTS_VERSION, digest};

/// The line as an export wrote it.
const EXPORTED_LINE: &str = "unknown: no_match";

/// Returns a fault for each rule that would fail open by a line which an old export wrote.
/// `export_note` is the folder's lock file, and `is_sent` selects the rule sets that count.
#[must_use]
pub fn refuse_exported_defaults(
    folder: &CatalogueText,
    export_note: Option<&[u8]>,
    why: &str,
    is_sent: impl Fn(&SourceObject) -> bool,
) -> Faults {
    let note = export_note.and_then(ExportNote::parse);
    let Some(note) = note.filter(|note| note.version < DEFAULTS_VERSION) else {
        return Faults::new();
    };

    let rule_sets = folder.objects.values().filter(|file| file.id.kind == ObjectKind::RuleSet);
    let mut lines = Vec::new();
    for file in rule_sets.filter(|file| is_sent(file)) {
        lines.extend(find_exported_lines(folder, file, &note));
    }

    let describe = |line: ExportedLine<'_>| {
        let message = format!(
            "an old export wrote `{EXPORTED_LINE}` into the rule {}, so a request that the rule \
             cannot check would pass: remove the line",
            line.rule
        );
        let path = path_of(line.position);
        ObjectFinding::new(line.rule_set.clone(), "exported_default", path, message)
    };
    let findings: Vec<_> = keep_harmful(folder, lines).into_iter().map(describe).collect();
    let refusals = refuse_harms(&findings, why).into_iter();
    refusals.map(|refusal| folder.locate(&refusal.object, refusal.fault)).collect()
}

/// The place of one such line.
struct ExportedLine<'a> {
    rule_set: &'a ObjectId,
    rule: &'a str,
    /// The position of the rule in its set.
    position: usize,
}

fn path_of(position: usize) -> String {
    format!("rules[{position}].unknown")
}

/// Returns the lines of a rule set that the export wrote, and no person.
fn find_exported_lines<'a>(
    folder: &CatalogueText,
    file: &'a SourceObject,
    note: &ExportNote,
) -> Vec<ExportedLine<'a>> {
    let Some(outline) = note.objects.get(&file.id.to_string()) else { return Vec::new() };
    // The outline of a very large set does not name its rules.
    let is_exported = |rule: &Json| {
        let key = digest(&rule["id"]);
        let is_of_rule = |pair: &Json| pair.as_str().is_some_and(|pair| pair.starts_with(&key));
        outline["rules"].as_array().is_none_or(|pairs| pairs.iter().any(is_of_rule))
    };
    let rules = file.body["rules"].as_array().into_iter().flatten().enumerate();
    let exported: Vec<_> = rules.filter(|(_, rule)| is_exported(rule)).collect();

    // An export either copied a person's text, or gave every rule an `unknown`.
    if exported.iter().any(|(_, rule)| rule["unknown"].is_null()) {
        return Vec::new();
    }

    let text: Vec<&str> = folder.yaml_text(&file.id).unwrap_or_default().lines().collect();
    let read_line = |position: usize| {
        let place = folder.locate(&file.id, Fault::new(Code::InvalidValue, path_of(position), ""));
        text.get((place.line? as usize).checked_sub(1)?).map(|line| line.trim())
    };

    let mut lines = Vec::new();
    for (position, rule) in exported {
        if read_line(position) == Some(EXPORTED_LINE) {
            let rule = rule["id"].as_str().unwrap_or_default();
            lines.push(ExportedLine { rule_set: &file.id, rule, position });
        }
    }
    lines
}

/// Keeps the lines without which a rule would give `review`.
fn keep_harmful<'a>(
    folder: &CatalogueText,
    mut lines: Vec<ExportedLine<'a>>,
) -> Vec<ExportedLine<'a>> {
    if lines.is_empty() {
        return lines;
    }

    let mut cleaned: BTreeMap<&ObjectId, Json> = BTreeMap::new();
    for line in &lines {
        let Some(file) = folder.objects.get(line.rule_set) else { continue };
        let body = cleaned.entry(line.rule_set).or_insert_with(|| file.body.clone());
        let rule = body.get_mut("rules").and_then(|rules| rules.get_mut(line.position));
        if let Some(Json::Object(fields)) = rule {
            fields.shift_remove("unknown");
        }
    }
    let mut objects = CatalogueObjects::from(folder);
    for (id, body) in cleaned {
        objects.put(id.clone(), body.to_string().into_bytes());
    }

    // If the folder does not compile by itself, any of the lines may be harmful.
    let options = CompileOptions { limits: RuleLimits::default(), check: false };
    let Some(state) = compile(&objects, None, options).state else { return lines };

    let flows = state.flows.values();
    let reviewing: Vec<_> =
        flows.flat_map(|served| served.flow.rules_reviewing_by_default()).collect();
    lines.retain(|line| reviewing.contains(&(line.rule_set.name.as_str(), line.rule)));
    lines
}

#[cfg(test)]
mod tests {
    use verdict_config::catalogue::read_files;

    use super::*;
    use crate::objects::bases::{Outlines, outline_folder};

    const FLOW: &str = "flow: join\nrules: [join]\nfields: { age: { type: int } }\n";
    const EXPORTED: &str = "rule_set: join
flow: join
rules:
- id: young
  when: age < 18
  unknown: no_match
  then:
    outcome: decline
- id: banned
  category: sanctions
  when: age > 99
  unknown: no_match
  then:
    outcome: block
";

    fn read_folder(rules: &str) -> CatalogueText {
        let files = [("flows/join.yaml", FLOW), ("rules/join.yaml", rules)];
        read_files(&files.map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).into())
            .unwrap()
    }

    /// Returns the refused lines of a rule set, in a folder that a cluster of a version has exported.
    fn list_refused(rules: &str, version: Option<u64>, why: &str) -> Vec<u32> {
        let note = version.map(|version| {
            let objects = outline_folder(&read_folder(EXPORTED));
            let earlier = Outlines::new();
            ExportNote { cluster: "c".to_owned(), revision: 1, version, objects, earlier }.text()
        });
        let note = note.as_deref().map(str::as_bytes);
        let faults = refuse_exported_defaults(&read_folder(rules), note, why, |_| true);
        faults.iter().filter_map(|fault| fault.line).collect()
    }

    #[test]
    fn an_old_export_is_refused_for_its_sanctions_rule_also_after_edits() {
        let added = "- { id: old, when: age > 80, then: { outcome: review } }\n";
        let edited = EXPORTED.replace("99", "98") + added;

        assert_eq!(list_refused(EXPORTED, Some(0), ""), [12]);
        assert_eq!(list_refused(&edited, Some(0), ""), [12]);
    }

    #[test]
    fn a_person_can_still_fail_open() {
        let in_one_rule = EXPORTED.replacen("  unknown: no_match\n", "", 1);
        let explained = EXPORTED.replace("no_match", "no_match # optional field");

        assert!(list_refused(EXPORTED, None, "").is_empty());
        assert!(list_refused(EXPORTED, Some(DEFAULTS_VERSION), "").is_empty());
        assert!(list_refused(EXPORTED, Some(0), "meant [accepts exported_default]").is_empty());
        assert!(list_refused(&in_one_rule, Some(0), "").is_empty());
        assert!(list_refused(&explained, Some(0), "").is_empty());
    }
}
