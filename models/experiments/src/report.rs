//! A result for people: tables, the interval over time as SVG, and one HTML page.
//!
//! The terminal and the page show the same [`tables`]. A result may come from the network, so all its
//! text is escaped.

mod chart;
mod page;
pub mod tables;
pub(crate) mod text;

pub use chart::svg;
pub use page::html;

/// Returns text that is safe in an element or a quoted attribute of HTML and XML. It replaces
/// characters that reorder a line.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' | '<' | '>' | '"' | '\'' => escaped += &format!("&#{};", u32::from(character)),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}' => {
                escaped.push('\u{fffd}');
            }
            other if other.is_control() => escaped.push(' '),
            other => escaped.push(other),
        }
    }
    escaped
}
