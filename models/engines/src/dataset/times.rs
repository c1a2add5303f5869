//! Reader of a time column.

use verdict_config::{Faults, TimestampMs};

use super::reader::{Cells, FAULTS_MAX, fault_at, quote_excerpt};

/// Returns the time of each row. The first cell decides whether the column has numbers or dates,
/// because the two have no common order.
pub(super) fn read(cells: &Cells, column: usize) -> Result<Vec<f64>, Faults> {
    let texts = || cells.cells(column).map(|(_, cell)| cell.trim());
    let are_numbers = texts().find(|text| !text.is_empty()).and_then(parse_number).is_some();
    let (mut times, mut faults) = (Vec::new(), Faults::new());
    for (row, text) in texts().enumerate() {
        match if are_numbers { parse_number(text) } else { parse_date(text) } {
            Some(time) => times.push(time),
            None if faults.len() == FAULTS_MAX => break,
            None if text.is_empty() => {
                let detail = "the time is empty: fill it in, or remove the row";
                faults.push(fault_at(cells, row, column, detail));
            }
            None => {
                let detail = format!(
                    "{} is no time of this column: write all cells like 2026-01-31 or \
                     2026-01-31T12:00:00Z, or all as numbers",
                    quote_excerpt(text)
                );
                faults.push(fault_at(cells, row, column, &detail));
            }
        }
    }
    if faults.is_empty() { Ok(times) } else { Err(faults) }
}

fn parse_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Also reads a time without an offset (as UTC) and a month, which exports of databases often have.
fn parse_date(text: &str) -> Option<f64> {
    let parse = |ending| TimestampMs::parse(&format!("{text}{ending}")).ok();
    ["", "Z", "-01"].into_iter().find_map(parse).map(|time| time.0 as f64)
}
