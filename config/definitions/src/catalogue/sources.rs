//! The choice of a stored text for a value, so that comments and layout outlast a change.
//!
//! A value can change without its text: by the API, a promotion or a rollback. The reader then takes
//! an earlier text that has this meaning, or carries the change into the newest one.

use std::ops::Range;

use serde_json::Value as Json;

use super::files::file_text;
use super::plan::are_equivalent;
use super::yaml_text::{self, Positions};
use crate::ObjectId;

/// The most single values that are replaced in one entry of a text.
const SCALARS_MAX: usize = 16;

/// Returns the text of an object's own file as the program writes it, without comments.
#[must_use]
pub fn plain_text(id: &ObjectId, body: &Json) -> Option<String> {
    String::from_utf8(file_text(id, body).ok()??).ok()
}

/// Returns a YAML text with the meaning of `body`, from texts that are sorted newest first.
#[must_use]
pub fn fit_text(id: &ObjectId, body: &Json, texts: &[String]) -> Option<String> {
    let fits = |text: &String| read(text).is_some_and(|found| are_equivalent(id, &found, body));
    if let Some(text) = texts.iter().find(|text| fits(text)) {
        return Some(text.clone());
    }
    let newest = texts.first()?;
    // Both values pass the writer, so that defaults and spellings do not count as changes.
    let before = read(&plain_text(id, &read(newest)?)?)?;
    let plain = plain_text(id, body)?;
    carry_over(newest.clone(), &before, &plain).filter(fits)
}

fn read(text: &str) -> Option<Json> {
    Some(yaml_text::read("", text).ok()?.json)
}

/// Changes the top entries of a text in which its value `before` differs from the text `plain`.
fn carry_over(mut text: String, before: &Json, plain: &str) -> Option<String> {
    let after = read(plain)?;
    let (before, after) = (before.as_object()?, after.as_object()?);
    if !text.ends_with('\n') {
        text.push('\n');
    }
    let removed = before.keys().filter(|key| !after.contains_key(*key));
    for key in after.keys().chain(removed) {
        let mut edited = text.clone();
        let mut budget = SCALARS_MAX;
        let values = before.get(key).zip(after.get(key));
        let replaced = values.and_then(|it| replace_scalars(&mut edited, key, it, &mut budget));
        if replaced.is_some() {
            text = edited;
            continue;
        }
        let entry = find_entry(plain, key).map_or("", |range| &plain[range]);
        let place = find_entry(&text, key).unwrap_or(text.len()..text.len());
        text.replace_range(place, entry);
    }
    Some(text)
}

/// Replaces each single value that differs. Fails if the values differ in their shape.
fn replace_scalars(
    text: &mut String,
    path: &str,
    values: (&Json, &Json),
    budget: &mut usize,
) -> Option<()> {
    match values {
        (before, after) if before == after => Some(()),
        (Json::Object(before), Json::Object(after)) if before.len() == after.len() => {
            before.iter().try_for_each(|(key, value)| {
                replace_scalars(text, &format!("{path}.{key}"), (value, after.get(key)?), budget)
            })
        }
        (Json::Array(before), Json::Array(after)) if before.len() == after.len() => {
            before.iter().zip(after).enumerate().try_for_each(|(position, pair)| {
                replace_scalars(text, &format!("{path}[{position}]"), pair, budget)
            })
        }
        (Json::Object(_) | Json::Array(_), _) => None,
        (before, after) => {
            *budget = budget.checked_sub(1)?;
            let (line, column) = Positions::parse(text)?.find(path);
            let above = text.split_inclusive('\n').take((line as usize).checked_sub(1)?);
            let line_start: usize = above.map(str::len).sum();
            let mut characters = text[line_start..].char_indices();
            let start = line_start + characters.nth((column as usize).checked_sub(1)?)?.0;
            let spellings = [Some(before.to_string()), before.as_str().map(str::to_owned)];
            let found = spellings.into_iter().flatten().find(|it| text[start..].starts_with(it))?;
            text.replace_range(start..start + found.len(), &after.to_string());
            Some(())
        }
    }
}

/// Returns the lines of a key at the top of a text. Comments after its value belong to the next key.
fn find_entry(text: &str, key: &str) -> Option<Range<usize>> {
    let (mut found, mut end) = (None::<Range<usize>>, 0);
    for line in text.split_inclusive('\n') {
        let start = end;
        end += line.len();
        let is_head = line.strip_prefix(key).is_some_and(|rest| rest.starts_with(':'));
        match &mut found {
            None => found = is_head.then_some(start..end),
            Some(_) if line.trim().is_empty() || line.starts_with('#') => {}
            Some(range) if line.starts_with([' ', '-']) => range.end = end,
            Some(_) => break,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::definition::SourceValue;

    const TEXT: &str = "# Ours.\nflow: pay\n\nfields:\n  amount: { type: int }  # cents\n\n\
        # Agreed in May.\nscore:\n  levels: { medium: 310, high: 600, critical: 850 } # é\n";

    fn fitted(change: impl Fn(&mut Json), texts: &[&str]) -> Option<String> {
        let mut body = read(TEXT).unwrap();
        change(&mut body);
        let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        fit_text(&SourceValue::described("flow/pay").unwrap(), &body, &texts)
    }

    #[test]
    fn the_newest_text_with_the_meaning_is_chosen() {
        let (other, older) = (TEXT.replace("310", "320"), TEXT.replace("Ours", "Old"));
        assert_eq!(fitted(|_| {}, &[&other, TEXT, &older]).unwrap(), TEXT);
        assert_eq!(fitted(|_| {}, &["{"]), None);
    }

    #[test]
    fn a_changed_value_keeps_every_comment() {
        let text = fitted(|body| body["score"]["levels"]["high"] = json!(555), &[TEXT]);
        assert_eq!(text.unwrap(), TEXT.replace("600", "555"));
    }

    #[test]
    fn a_changed_shape_rewrites_only_its_entry() {
        let add = |body: &mut Json| {
            body["fields"]["card"] = json!({ "type": "symbol" });
            body["unit"] = json!("card");
        };
        let text = fitted(add, &[TEXT]).unwrap();
        assert!(text.starts_with("# Ours.\nflow: pay\n\nfields:\n"), "{text}");
        assert!(text.contains(&TEXT[TEXT.find("\n# Agreed").unwrap()..]), "{text}");
        assert!(text.ends_with("unit: card\n"), "{text}");
    }
}
