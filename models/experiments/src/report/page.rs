//! The HTML report.

use super::tables::{self, Bar, Cell, Table, Tone};
use super::{escape, svg};
use crate::result::ExperimentResult;

/// Start of the page. The policy is a second defence: a browser runs no script and loads nothing.
const HEAD: &str = r#"<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">"#;

/// The number of columns from which a table takes the whole width.
const WIDE_COLUMNS_MIN: usize = 6;

/// Returns the report as one page that needs no network and no script.
#[must_use]
pub fn html(result: &ExperimentResult) -> String {
    let title = format!("Experiment {}", result.experiment);
    let mut top = element("h1", &title) + &element("small", &tables::subtitle(result));
    top.extend(result.description.iter().map(|text| element("p", text)));
    let advice = &result.recommendation;
    let (tone, sentence) = (class(advice.action.into()), escape(&advice.sentence));
    top += &format!("\n<p class=\"advice {tone}\">{sentence}</p>\n<dl>");
    for (name, value) in tables::figures(result) {
        top += &format!("<div>{}{}</div>", element("dt", name), element("dd", &value));
    }
    top += "</dl>";
    top.extend(result.notes.iter().map(|note| element("aside", note)));
    let mut sections: Vec<String> = tables::tables(result).iter().map(section).collect();
    if !result.metrics.is_empty() {
        let chart = format!("<section class=\"wide\">{}</section>\n", svg(result));
        sections.insert(sections.len().min(1), chart);
    }
    format!(
        "{HEAD}\n{}\n<style>\n{}</style></head>\n<body>{top}\n<main>\n{}</main></body></html>\n",
        element("title", &title),
        include_str!("page.css"),
        sections.concat()
    )
}

fn element(tag: &'static str, text: &str) -> String {
    format!("<{tag}>{}</{tag}>", escape(text))
}

const fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain => "plain",
        Tone::Good => "good",
        Tone::Warning => "warning",
        Tone::Bad => "bad",
    }
}

fn section(table: &Table) -> String {
    let width = if table.head.len() >= WIDE_COLUMNS_MIN { " class=\"wide\"" } else { "" };
    let head: String = table.head.iter().map(|name| element("th", name)).collect();
    let row = |row: &Vec<Cell>| format!("<tr>{}</tr>\n", row.iter().map(cell).collect::<String>());
    format!(
        "<section{width}>{}<div><table><tr>{head}</tr>\n{}</table></div>{}</section>\n",
        element("h2", table.title),
        table.rows.iter().map(row).collect::<String>(),
        table.hints.iter().map(|hint| element("small", hint)).collect::<String>()
    )
}

fn cell(cell: &Cell) -> String {
    match cell {
        Cell::Text(text, Tone::Plain) => element("td", text),
        Cell::Text(text, tone) => format!("<td class=\"{}\">{}</td>", class(*tone), escape(text)),
        Cell::Bar(Bar { low, high }, tone) => format!(
            "<td><span class=\"bar {}\"><i style=\"left:{:.1}%;width:{:.1}%\"></i></span></td>",
            class(*tone),
            100.0 * low,
            100.0 * (high - low)
        ),
    }
}
