//! The parts that all HTML reports share: the page, its styles, tables and plots.
//!
//! Names, labels and cells come from users. Templates of [`maud`] escape every value, and
//! [`finish`] replaces the characters that `maud` passes. Every document leaves through it.

pub mod plot;

use maud::{Markup, PreEscaped, Render, html};

/// Start of a page. The policy is a second defence: a browser runs no script and loads nothing.
const HEAD: &str = r#"<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">"#;
const STYLE: &str = include_str!("page.css");

/// Returns a page that needs no network and no script. `style` is CSS that follows the shared one.
#[must_use]
pub fn page(title: &str, style: &'static str, body: Markup) -> String {
    let title_element = finish(html! { title { (title) } });
    let body = finish(html! { body { h1 { (title) } (body) } });
    format!("{HEAD}\n{title_element}\n<style>\n{STYLE}{style}</style></head>\n{body}</html>\n")
}

/// Returns markup as text that is safe in HTML and XML. It escapes `'`, and replaces control
/// characters and those that reorder a line. The syntax that `maud` writes has none of them.
#[must_use]
pub fn finish(PreEscaped(markup): Markup) -> String {
    let mut text = String::with_capacity(markup.len());
    for character in markup.chars() {
        match character {
            '\'' => text.push_str("&#39;"),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}' => {
                text.push('\u{fffd}');
            }
            other if other.is_control() => text.push(' '),
            other => text.push(other),
        }
    }
    text
}

/// Returns the headline figures of a page, from their names and values.
pub fn figures(figures: impl IntoIterator<Item = (impl Render, impl Render)>) -> Markup {
    html! { dl { @for (name, value) in figures { div { dt { (name) } dd { (value) } } } } }
}

/// Returns a framed part of a page, with hints below its body. A wide one takes two columns.
pub fn section(title: &str, body: Markup, hints: &[impl Render], is_wide: bool) -> Markup {
    html! {
        section class=[is_wide.then_some("wide")] {
            h2 { (title) }
            div { (body) }
            @for hint in hints { small { (hint) } }
        }
    }
}

/// Returns a table. A row is a run of `td` or `th` elements, such as [`cells`] returns.
pub fn table(
    header: impl IntoIterator<Item = impl Render>,
    rows: impl IntoIterator<Item = Markup>,
) -> Markup {
    html! {
        table {
            tr { @for name in header { th { (name) } } }
            @for row in rows { tr { (row) } }
        }
    }
}

/// Returns a plain cell for each value.
pub fn cells(values: impl IntoIterator<Item = impl Render>) -> Markup {
    html! { @for value in values { td { (value) } } }
}

/// Returns a horizontal bar for a line of text or a cell.
pub fn bar(width_px: f64) -> Markup {
    html! { i style=(format!("width:{width_px:.0}px")) {} }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_users_stays_text_in_titles_cells_and_attributes() {
        let text = "<b>&\"'\u{202e}\u{2066}\u{ffff}\0\né";
        let body = html! { (table([text], [cells([text])])) p title=(text) {} };
        let page = page(text, "", body);
        let escaped = "&lt;b&gt;&amp;&quot;&#39;\u{fffd}\u{fffd}\u{fffd}  é";
        assert_eq!(page.matches(escaped).count(), 5, "{page}");
        assert!(page.contains("default-src 'none'") && !page.contains("<b>"));
    }
}
