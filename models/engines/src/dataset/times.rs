//! Reader of a time column.

use verdict_config::Faults;

use super::reader::{Cells, FAULTS_MAX, fault_at, quote_excerpt};

/// Returns the time of each row. The first cell decides whether the column has numbers or dates,
/// because the two have no common order.
pub(super) fn read(cells: &Cells<'_>, column: usize) -> Result<Vec<f64>, Faults> {
    let texts = || cells.cells(column).map(|(_, cell)| cell.trim());
    let are_numbers = texts().find(|text| !text.is_empty()).and_then(parse_number).is_some();
    let (mut times, mut faults) = (Vec::new(), Faults::new());
    for (row, text) in texts().enumerate() {
        let date = || cells.spellings[column].time(text);
        let time = match (are_numbers, parse_number(text)) {
            (false, None) => date().ok().map(|time| time.0 as f64),
            (_, number) => number.filter(|_| are_numbers),
        };
        match time {
            Some(time) => times.push(time),
            None if faults.len() == FAULTS_MAX => break,
            None if text.is_empty() => {
                let detail = "the time is empty: fill it in, or remove the row";
                faults.push(fault_at(cells, row, column, detail));
            }
            None => {
                let other = || {
                    format!(
                        "{} is no time of this column: write all cells like 2026-01-31 or \
                     2026-01-31T12:00:00Z, or all as numbers",
                        quote_excerpt(text)
                    )
                };
                let is_doubtful = cells.spellings[column].has_two_dates(text);
                let detail = date().err().filter(|_| is_doubtful).unwrap_or_else(other);
                faults.push(fault_at(cells, row, column, &detail));
            }
        }
    }
    if faults.is_empty() { Ok(times) } else { Err(faults) }
}

fn parse_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}
