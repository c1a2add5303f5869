//! Escaping and styling of text for terminals, spreadsheets and JSON.
//!
//! Values come from files, requests and other nodes. A control character can move the cursor, and a
//! direction mark can display a line in another order than it is stored. Both are escaped. Styles
//! are zero-width marks until the final step turns them into escape sequences. This also keeps
//! table columns aligned.

use std::io::{self, Write};

use anstyle::{AnsiColor, Style};

/// Code point that marks the first of [`STYLES`]; the other styles follow it. Unicode assigns no
/// characters in this range, and gives it no width.
const FIRST_MARK: u32 = 0xe0090;

/// The styles that have a mark. The mark after the last one ends a style.
const STYLES: [Style; 5] = [
    AnsiColor::Green.on_default().bold(),
    AnsiColor::Yellow.on_default().bold(),
    AnsiColor::Red.on_default().bold(),
    Style::new().dimmed(),
    Style::new().bold(),
];

/// Encloses a text in the marks of a style.
pub fn marked(style: Style, text: &str) -> String {
    let position = STYLES.iter().position(|known| *known == style);
    match (position.and_then(mark), mark(STYLES.len())) {
        (Some(start), Some(end)) => format!("{start}{text}{end}"),
        _ => text.to_owned(),
    }
}

/// Returns the character that marks the style at a position of [`STYLES`].
fn mark(position: usize) -> Option<char> {
    char::from_u32(FIRST_MARK + u32::try_from(position).ok()?)
}

/// Prepares a text for a terminal: marks become styles or disappear, and invisible characters are
/// escaped.
pub fn for_terminal(text: &str, coloured: bool) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        let position = u32::from(character).checked_sub(FIRST_MARK).map(|at| at as usize);
        match position.filter(|position| *position <= STYLES.len()) {
            Some(_) if !coloured => {}
            Some(position) => match STYLES.get(position) {
                Some(style) => safe.push_str(&style.render().to_string()),
                None => safe.push_str(&Style::new().bold().render_reset().to_string()),
            },
            None if is_hidden(character) => safe.extend(character.escape_unicode()),
            None => safe.push(character),
        }
    }
    safe
}

/// Escapes the line breaks within a text, so that a value cannot pose as further lines of a result.
pub fn on_one_line(text: &str) -> String {
    text.trim_end_matches('\n').replace('\n', "\\n")
}

/// Prepares an untrusted text for a CSV cell. It escapes invisible characters, and puts an
/// apostrophe before a text that a spreadsheet would run as a formula.
pub fn for_spreadsheet(text: &str) -> String {
    let cell = for_terminal(text, false);
    if cell.trim_start().starts_with(['=', '+', '-', '@']) { format!("'{cell}") } else { cell }
}

/// Escapes invisible characters in JSON. They can occur only inside strings.
pub fn for_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    let mut units = [0; 2];
    for character in json.chars() {
        if is_hidden(character) {
            let escaped = character.encode_utf16(&mut units).iter();
            safe.extend(escaped.map(|unit| format!("\\u{unit:04x}")));
        } else {
            safe.push(character);
        }
    }
    safe
}

/// A writer that escapes each complete line with [`for_json`].
pub struct JsonLines<W> {
    to: W,
    line: Vec<u8>,
}

impl<W> JsonLines<W> {
    pub const fn new(to: W) -> Self {
        Self { to, line: Vec::new() }
    }
}

impl<W: Write> Write for JsonLines<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        self.line.extend_from_slice(piece);
        if piece.ends_with(b"\n") {
            let line = std::mem::take(&mut self.line);
            self.to.write_all(for_json(&String::from_utf8_lossy(&line)).as_bytes())?;
        }
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Returns whether a character moves the cursor, ends the line for some programs, or changes the
/// text direction.
const fn is_hidden(character: char) -> bool {
    matches!(
        character,
        '\0'..='\u{8}'
            | '\u{b}'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}'
            | '\u{feff}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_escaped_but_styles_are_kept() {
        let value = "a\u{1b}[2Jb\u{202e}c\r";
        assert_eq!(for_terminal(value, true), "a\\u{1b}[2Jb\\u{202e}c\\u{d}");
        assert_eq!(for_terminal("two\n\tlines é 名", true), "two\n\tlines é 名");
        let styled = marked(STYLES[2], "no\u{7}");
        assert_eq!(for_terminal(&styled, false), "no\\u{7}");
        let coloured = for_terminal(&styled, true);
        assert!(coloured.starts_with("\u{1b}[") && coloured.ends_with("\u{1b}[0m"), "{coloured:?}");
    }

    #[test]
    fn a_character_of_a_line_is_escaped_across_writes() {
        let mut lines = JsonLines::new(Vec::new());
        for piece in "\"a\u{9b}\"\n1\n".as_bytes().chunks(3) {
            lines.write_all(piece).unwrap();
        }
        assert_eq!(lines.to, b"\"a\\u009b\"\n1\n");
    }

    #[test]
    fn escaping_does_not_change_the_json_document() {
        let value = serde_json::json!({ "a\u{202e}": "b\u{7f}\n\u{feff}é" });
        let safe = for_json(&value.to_string());
        assert!(safe.chars().all(|character| !is_hidden(character)), "{safe:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&safe).unwrap(), value);
    }
}
