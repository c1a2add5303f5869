//! The report of a backtest on a terminal.

use verdict_history::backtest::{BacktestReport, ReportTable, impact_text};

use crate::output::{BAD, FAINT, GOOD, HEAD, Output};

/// Maximum rows of a table.
const ROWS_MAX: usize = 45;

/// Prints the proof, then the results, then what the backtest cannot know.
pub fn print(report: &BacktestReport, output: &Output) {
    let style = match report.proof.as_ref().filter(|proof| proof.replayed > 0) {
        Some(proof) if proof.differing == 0 => GOOD,
        Some(_) => BAD,
        None => FAINT,
    };
    output.print(output.styled(style, &report.proof_text()));
    print_table(report.proof_table(), output);
    output.print(format!("\n{}", report.summary_text()));
    report.impact.iter().for_each(|impact| output.print(impact_text(impact)));
    if let Some(currency) = report.currency.as_ref().filter(|_| report.money.is_some()) {
        output.print(format!("Money is in {currency}."));
    }
    report.tables().into_iter().for_each(|table| print_table(table, output));
    if let Some(best) = report.best_text() {
        output.print(format!("\n{best}"));
    }
    output.print(format!("\n{}", output.styled(HEAD, "Notes")));
    report.notes.iter().for_each(|note| output.print(format!("- {note}")));
}

/// Prints a table with its title, unless it is empty.
pub fn print_table(ReportTable { title, head, mut rows }: ReportTable, output: &Output) {
    if rows.is_empty() {
        return;
    }
    let more = rows.len().saturating_sub(ROWS_MAX);
    rows.truncate(ROWS_MAX);
    output.print(format!("\n{}", output.styled(HEAD, title)));
    output.table(&head, rows);
    if more > 0 {
        output.print(format!("--json and --html have {more} more rows."));
    }
}
