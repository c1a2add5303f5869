//! The text of `history.yaml`, with a comment on each guess.

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_config::catalogue::HISTORY_FILE;
use verdict_history_files::description::Description;

use super::folder;
use crate::history::saved;
use crate::yaml::{inline, scalar};
use crate::{Failure, data};

const HEAD: &str = "\
# What `verdict init` has guessed about your files. Correct it, and run `verdict init` with --update.
# train, backtest, features and the imports read it too. Their options override it.
";
const COMMENTS: [(&str, &str); 17] = [
    ("mode", "that of a flow that init writes again: change it too when you go live"),
    ("decisions", "one row for each past request. Paths begin at this folder"),
    ("outcomes", "what was reported later, such as chargebacks"),
    ("id", "the id of the decision"),
    ("time", "one column, or the date, the time of day and the zone"),
    ("line_items", "only the first row of an id counts"),
    ("outcome", "what happened to the request"),
    ("outcome_words", "approve, challenge, review, decline, block or unknown"),
    ("label_words", "positive, negative or unknown; for outcomes also ignore"),
    ("label_time", "when the label arrived"),
    ("ignore", "these have yes and no, and are no labels"),
    ("unit", "whom a decision is about"),
    ("money", "what reports and windows sum"),
    ("currency", "a column, or a code such as EUR"),
    ("mature_after", "when a decision without an outcome counts as good; measured if null"),
    ("later", "known only after the decision, so the flow leaves them out"),
    ("personal", "encrypted in the records"),
];

/// Returns the file for a folder, which it creates. An edited one stays if it leads to the same.
pub(super) fn write(description: &Description, dir: &Path) -> Result<Vec<u8>, Failure> {
    let complete = |saved: Description| Description {
        unit: saved.unit.or(description.unit.clone()),
        money: saved.money.or(description.money.clone()),
        currency: saved.currency.or(description.currency.clone()),
        later: saved.later.or(description.later.clone()),
        personal: saved.personal.or(description.personal.clone()),
        ..saved
    };
    if folder::is_description_edited(dir)
        && saved::read(dir)?.map(complete).as_ref() == Some(description)
    {
        return data::read_bytes(&dir.join(HISTORY_FILE));
    }
    std::fs::create_dir_all(dir).map_err(|error| Failure::new(data::unwritable(dir, &error)))?;

    let mut description = description.clone();
    for file in [&mut description.decisions.file, &mut description.outcomes.file] {
        *file = file.take().and_then(|file| saved::path_from(dir, &file));
    }

    let document = serde_json::to_value(description).map_err(anyhow::Error::from)?;
    let mut text = HEAD.to_owned();
    push_members(&mut text, &document, 0);
    Ok(text.into_bytes())
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Object(members) => members.values().all(is_empty),
        other => [Json::Null, json!(false), json!([])].contains(other),
    }
}

fn push_members(text: &mut String, object: &Json, depth: usize) {
    for (key, value) in object.as_object().into_iter().flatten() {
        // Below the second level, keys are the user's words.
        let comment = COMMENTS.iter().find(|(name, _)| name == key && depth < 2);
        let invites_value = depth == 0 && key != "mode" && comment.is_some() && !value.is_object();
        if is_empty(value) && !invites_value {
            continue;
        }

        let written = if value.is_object() { String::new() } else { format!(" {}", inline(value)) };
        let comment = comment.map(|(_, comment)| format!("  # {comment}")).unwrap_or_default();
        text.push_str(&format!("{}{}:{written}{comment}\n", "  ".repeat(depth), scalar(key)));
        push_members(text, value, depth + 1);
    }
}

/// Returns a sentence for each file about the columns that are no fields.
pub(super) fn summarise(description: &Description) -> Vec<String> {
    let mut lines = Vec::new();
    for file in [&description.decisions, &description.outcomes] {
        let roles = [
            ("id", file.id.as_slice()),
            ("time", file.time.as_slice()),
            ("outcome", file.outcome.as_slice()),
            ("label", file.label.as_slice()),
        ];
        let named = roles.iter().filter(|(_, columns)| !columns.is_empty());
        let parts: Vec<String> = named
            .map(|(role, columns)| format!("the {role} is `{}`", columns.join("` with `")))
            .collect();

        if let Some(path) = file.file.as_ref().filter(|_| !parts.is_empty()) {
            lines.push(format!("{}: {}.", path.display(), parts.join(", ")));
        }
    }
    lines
}
