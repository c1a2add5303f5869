//! YAML for files that people edit: values on one line, and edits that keep the comments.

use serde_json::Value as Json;

/// Returns a text as a scalar, in quotes if YAML could read it as anything else.
pub fn scalar(text: &str) -> String {
    const WORDS: [&str; 12] =
        ["null", "true", "false", "yes", "no", "on", "off", "y", "n", "nan", "inf", "infinity"];
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
        && !WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain { text.to_owned() } else { Json::from(text).to_string() }
}

/// Returns a value in flow style.
pub fn inline(value: &Json) -> String {
    match value {
        Json::String(text) => scalar(text),
        Json::Array(items) => {
            format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", "))
        }
        Json::Object(members) => {
            let members =
                members.iter().map(|(key, value)| format!("{}: {}", scalar(key), inline(value)));
            format!("{{ {} }}", members.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

/// Sets a key at the top of a document to an object. The comments of an earlier entry stand above
/// the new one. The caller must read the result, because unusual YAML can mislead the edit.
pub fn set_entry(source: &str, key: &str, value: &Json) -> String {
    let lines: Vec<&str> = source.trim_end().lines().collect();
    let head = format!("{key}:");
    let start = lines.iter().position(|line| line.starts_with(&head)).unwrap_or(lines.len());
    let (before, rest) = lines.split_at(start);
    let is_inside = |line: &&&str| line.is_empty() || line.starts_with([' ', '#']);
    let below = rest.iter().skip(1).take_while(is_inside).enumerate();
    let last = below.filter(|(_, line)| line.starts_with(' ')).last().map_or(0, |(at, _)| at + 1);
    let (entry, after) = rest.split_at(rest.len().min(last + 1));
    let comments = entry.iter().filter_map(|line| {
        let start = if line.starts_with('#') { 0 } else { line.find(" #")? + 1 };
        Some(line[start..].to_owned())
    });
    let members = value.as_object().into_iter().flatten();
    let members = members.map(|(name, value)| format!("  {}: {}", scalar(name), inline(value)));
    let copy = |line: &&str| (*line).to_owned();
    let all = before.iter().map(copy).chain(comments).chain([head.clone()]).chain(members);
    let end = if source.contains("\r\n") { "\r\n" } else { "\n" };
    all.chain(after.iter().map(copy)).flat_map(|line| [line, end.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_entry_is_added_or_replaced_and_comments_stay() {
        let value = json!({"risk": {"model": "no", "levels": [0.5]}});
        let entry = "models:\n  risk: { model: \"no\", levels: [0.5] }\n";
        assert_eq!(
            set_entry("flow: a # ours\n\n", "models", &value),
            format!("flow: a # ours\n{entry}")
        );
        let source = "models:\n  # old\n  risk: {} # weak\n\n# Next.\nrules: []\n";
        assert_eq!(
            set_entry(source, "models", &value),
            format!("# old\n# weak\n{entry}\n# Next.\nrules: []\n")
        );
    }
}
