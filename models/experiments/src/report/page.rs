//! The HTML report.

use maud::{Markup, html};
use verdict_html::{figures, page};

use super::chart::chart;
use super::tables::{self, Bar, Cell, Table, Tone};
use crate::result::ExperimentResult;

/// The number of columns from which a table takes the whole width.
const WIDE_COLUMNS_MIN: usize = 6;

/// Returns the report as one page that needs no network and no script.
#[must_use]
pub fn html(result: &ExperimentResult) -> String {
    let mut sections: Vec<Markup> = tables::tables(result).iter().map(section).collect();
    if !result.metrics.is_empty() {
        sections.insert(sections.len().min(1), html! { section.wide { (chart(result)) } });
    }
    let advice = &result.recommendation;
    let body = html! {
        small { (tables::subtitle(result)) }
        @if let Some(text) = &result.description { p { (text) } }
        p class={ "advice " (class(advice.action.into())) } { (advice.sentence) }
        (figures(tables::figures(result)))
        @for note in &result.notes { aside { (note) } }
        main { @for section in sections { (section) } }
    };
    page(&format!("Experiment {}", result.experiment), include_str!("page.css"), body)
}

const fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain => "plain",
        Tone::Good => "good",
        Tone::Warning => "warning",
        Tone::Bad => "bad",
    }
}

fn section(table: &Table) -> Markup {
    let rows = table.rows.iter().map(|row| html! { @for value in row { (cell(value)) } });
    let body = verdict_html::table(table.head, rows);
    verdict_html::section(table.title, body, &table.hints, table.head.len() >= WIDE_COLUMNS_MIN)
}

fn cell(cell: &Cell) -> Markup {
    match cell {
        Cell::Text(text, Tone::Plain) => html! { td { (text) } },
        Cell::Text(text, tone) => html! { td class=(class(*tone)) { (text) } },
        Cell::Bar(Bar { low, high, margin, axis }, tone) => {
            let place = format!("left:{:.1}%;width:{:.1}%", 100.0 * low, 100.0 * (high - low));
            html! {
                td {
                    span class={ "bar " (class(*tone)) } {
                        i style=(place) {}
                        @if let Some(at) = margin { b style=(format!("left:{:.1}%", 100.0 * at)) {} }
                    }
                    span.axis { span { (axis[0]) } span { "0" } span { (axis[1]) } }
                }
            }
        }
    }
}
