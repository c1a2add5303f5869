//! Users' text in messages.

/// Formats a text for a message: short, on one line, in backticks.
#[must_use]
pub fn quote_excerpt(text: &str) -> String {
    let mut short: String = text.chars().take(40).flat_map(visible).collect();
    if text.chars().nth(40).is_some() {
        short.push('…');
    }
    format!("`{short}`")
}

fn visible(character: char) -> Vec<char> {
    if character.is_control() || crate::invisible::is_invisible(character) {
        character.escape_unicode().collect()
    } else {
        vec![character]
    }
}
