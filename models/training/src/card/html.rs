//! Pieces of HTML. Labels, cells and `card.json` are untrusted, so all text passes [`escape`].

use crate::trainers::ReportTable;

/// Maximum number of characters of one text.
const CHARACTERS_MAX: usize = 500;
/// Maximum number of rows of a table.
const ROWS_MAX: usize = 300;
/// Number of characters in a row from which a table takes two columns of the page.
const WIDE_CHARACTERS_MIN: usize = 64;

/// Returns text that is safe in an element or a quoted attribute. It cuts long text, and replaces
/// characters that reorder a line.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut characters = text.chars();
    for character in characters.by_ref().take(CHARACTERS_MAX) {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => escaped.push('\u{fffd}'),
            other if other.is_control() => escaped.push(' '),
            other => escaped.push(other),
        }
    }
    escaped.extend(characters.next().map(|_| '…'));
    escaped
}

/// Returns an element with a text.
pub(super) fn element(tag: &'static str, text: &str) -> String {
    format!("<{tag}>{}</{tag}>", escape(text))
}

/// Returns a section. `body` is HTML; title and hint are text.
pub(super) fn section(title: &str, body: &str, hint: &str, is_wide: bool) -> String {
    let class = if is_wide { " class=\"wide\"" } else { "" };
    format!(
        "<section{class}>{}<div>{body}</div>{}</section>\n",
        element("h2", title),
        element("small", hint)
    )
}

/// Returns a section with a table, or nothing for a table without rows.
pub(super) fn table(table: &ReportTable, hint: &str) -> String {
    let length = |cells: &Vec<String>| cells.iter().map(|cell| cell.len() + 2).sum::<usize>();
    let Some(longest) = table.rows.iter().map(length).max() else { return String::new() };
    let row = |tag, cells: &[String]| {
        format!("<tr>{}</tr>", cells.iter().map(|cell| element(tag, cell)).collect::<String>())
    };
    let rows: String = table.rows.iter().take(ROWS_MAX).map(|cells| row("td", cells)).collect();
    let mut body = format!("<table>{}{rows}</table>", row("th", &table.header));
    if table.rows.len() > ROWS_MAX {
        body += &element("p", &format!("and {} more", table.rows.len() - ROWS_MAX));
    }
    section(&table.title, &body, hint, longest >= WIDE_CHARACTERS_MIN)
}

/// Returns a section with a bar for each value, or nothing without values.
pub(super) fn bars(title: &str, values: &[(String, f64)], hint: &str) -> String {
    let Some((_, largest)) = values.first() else { return String::new() };
    let row = |(name, value): &(String, f64)| {
        let bar =
            format!("<i style=\"width:{:.0}px\"></i>", (90.0 * value / largest).clamp(1.0, 90.0));
        format!("<tr>{}<td>{value:.3}</td><td>{bar}</td></tr>", element("td", name))
    };
    let rows: String = values.iter().take(ROWS_MAX).map(row).collect();
    section(title, &format!("<table>{rows}</table>"), hint, false)
}
