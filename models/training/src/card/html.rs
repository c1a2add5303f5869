//! Sections of the card. Labels, cells and `card.json` are untrusted, so their sizes have limits.

use maud::{Markup, html};
use verdict_html::{bar, cells, section};

use crate::trainers::ReportTable;

/// Maximum number of characters of one text.
const CHARACTERS_MAX: usize = 500;
/// Maximum number of rows of a table.
const ROWS_MAX: usize = 300;
/// Number of characters in a row from which a table takes two columns of the page.
const WIDE_CHARACTERS_MIN: usize = 64;

/// Returns a text, or its start if it is too long.
pub(super) fn shorten(text: &str) -> String {
    let mut characters = text.chars();
    let mut start: String = characters.by_ref().take(CHARACTERS_MAX).collect();
    start.extend(characters.next().map(|_| '…'));
    start
}

/// Returns a section with a table, or nothing for a table without rows.
pub(super) fn table(table: &ReportTable, hint: &str) -> Markup {
    let length = |cells: &Vec<String>| cells.iter().map(|cell| cell.len() + 2).sum::<usize>();
    let Some(longest) = table.rows.iter().map(length).max() else { return Markup::default() };
    let row = |row: &Vec<String>| cells(row.iter().map(|cell| shorten(cell)));
    let header = table.header.iter().map(|name| shorten(name));
    let body = html! {
        (verdict_html::table(header, table.rows.iter().take(ROWS_MAX).map(row)))
        @if table.rows.len() > ROWS_MAX { p { "and " (table.rows.len() - ROWS_MAX) " more" } }
    };
    section(&shorten(&table.title), body, &[hint], longest >= WIDE_CHARACTERS_MIN)
}

/// Returns a section with a bar for each value, or nothing without values.
pub(super) fn bars(title: &str, values: &[(String, f64)], hint: &str) -> Markup {
    let Some((_, largest)) = values.first() else { return Markup::default() };
    let row = |(name, value): &(String, f64)| {
        let width = (90.0 * value / largest).clamp(1.0, 90.0);
        html! { (cells([shorten(name), format!("{value:.3}")])) td { (bar(width)) } }
    };
    let body = verdict_html::table([""; 0], values.iter().take(ROWS_MAX).map(row));
    section(title, body, &[hint], false)
}
