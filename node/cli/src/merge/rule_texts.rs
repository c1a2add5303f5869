//! The YAML of a merged object. Each rule keeps the comments of the side that it comes from.

use serde_json::Value as Json;
use verdict_config::ObjectId;
use verdict_config::catalogue::{fit_text, read_yaml};

use super::normalise;

/// The text of a rule set, cut before each rule and the comments above it.
struct Blocks<'a> {
    head: Vec<&'a str>,
    rules: Vec<Vec<&'a str>>,
    tail: Vec<&'a str>,
    /// The spaces before the dash of each rule.
    indent: usize,
    /// The normalised value of the text.
    value: Json,
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn is_remark(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}

impl<'a> Blocks<'a> {
    fn cut(id: &ObjectId, text: &'a str) -> Option<Self> {
        let mut head: Vec<&str> = text.lines().collect();
        let start = head.iter().position(|line| line.starts_with("rules:"))?;
        let rest = head.split_off(start + 1);
        let indent = indent_of(rest.iter().find(|line| !is_remark(line))?);

        let mut rules: Vec<Vec<&str>> = Vec::new();
        let mut waiting = Vec::new();
        let mut has_ended = false;
        for line in rest {
            waiting.push(line);
            has_ended |= !is_remark(line) && !line.starts_with([' ', '-']);
            if has_ended || is_remark(line) {
                continue;
            }
            if indent_of(line) == indent {
                rules.push(Vec::new());
            }
            rules.last_mut()?.append(&mut waiting);
        }

        let value = normalise(id, &read_yaml("", text).ok()?.json).into_owned();
        Some(Self { head, rules, tail: waiting, indent, value })
    }

    /// Returns the comments and blank lines before the rule with the same id.
    fn remarks_above(&self, rule: &Json) -> Option<Vec<String>> {
        let rules = self.value["rules"].as_array()?;
        let position =
            rules.iter().position(|own| own["id"].is_string() && own["id"] == rule["id"])?;
        let remarks = self.rules.get(position)?.iter().take_while(|line| is_remark(line));
        Some(remarks.map(|line| (*line).to_owned()).collect())
    }

    /// Returns the lines of an equal rule, with another indent.
    fn lines_of(&self, rule: &Json, indent: usize) -> Option<Vec<String>> {
        let position = self.value["rules"].as_array()?.iter().position(|own| own == rule)?;
        let shift = |line: &&str| match line.get(self.indent..) {
            Some(rest) if !line.is_empty() && indent_of(line) >= self.indent => {
                format!("{:indent$}{rest}", "")
            }
            _ => (*line).to_owned(),
        };
        Some(self.rules.get(position)?.iter().map(shift).collect())
    }
}

fn splice_rules(id: &ObjectId, merged: &Json, ours: &str, theirs: &str) -> Option<String> {
    let ours = Blocks::cut(id, ours)?;
    let theirs = Blocks::cut(id, theirs)?;

    let mut lines = vec![ours.head.join("\n")];
    for rule in merged["rules"].as_array()? {
        let block = [&ours, &theirs].iter().find_map(|side| side.lines_of(rule, ours.indent))?;

        // A rule that somebody has changed by the API has lost the comments above it.
        if !is_remark(block.first()?) {
            lines.extend(ours.remarks_above(rule).unwrap_or_default());
        }
        lines.extend(block);
    }
    lines.extend(ours.tail.iter().map(|line| (*line).to_owned()));
    Some(lines.join("\n") + "\n")
}

/// Returns a text that means the merged value, with the layout of the folder's text.
pub(crate) fn merge_texts(
    id: &ObjectId,
    merged: &Json,
    ours: &str,
    theirs: &str,
) -> Option<String> {
    let spliced = splice_rules(id, merged, ours, theirs);
    spliced.into_iter().chain([ours.to_owned()]).find_map(|text| fit_text(id, merged, &[text]))
}
