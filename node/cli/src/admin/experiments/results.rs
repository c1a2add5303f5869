//! The command `verdict admin experiment results`.

use std::path::PathBuf;

use clap::Args;
use verdict_api::{EXPERIMENT_RESULTS, ResultParameters};
use verdict_experiments::report::tables::{self, Bar, Cell, Tone};
use verdict_experiments::report::{html, svg};
use verdict_experiments::result::ExperimentResult;

use crate::client::{Client, call_route};
use crate::output::{BAD, FAINT, GOOD, HEAD, Output, WARN};
use crate::{CommandResult, EXIT_OK, data};

/// The characters of a bar on each side of its middle.
const BAR_SIDE: i32 = 7;

/// Arguments of `results`.
#[derive(Debug, Args)]
pub struct ResultsArgs {
    /// Key of the experiment.
    #[arg(value_name = "KEY")]
    experiment: String,
    /// Write the interval of the primary metric over time to this file.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Write a report that opens without a network to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// Fetches one result, so that the output and both files show the same numbers.
pub fn run(arguments: &ResultsArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let paths = [&arguments.svg, &arguments.html];
    for path in paths.into_iter().flatten() {
        data::check_out_file(path, output.is_json())?;
    }
    let call = EXPERIMENT_RESULTS.call(&ResultParameters { key: arguments.experiment.clone() });
    let result = call_route(client, call)?.read()?;
    for (path, render) in paths.into_iter().zip([svg, html]) {
        if let Some(path) = path {
            data::write_bytes(path, render(&result).as_bytes())?;
            output.note(format!("wrote {}", path.display()));
        }
    }
    if output.is_json() {
        output.json(&result);
    } else if !paths.into_iter().flatten().any(|path| data::is_stdout(path)) {
        show(&result, output);
    }
    Ok(EXIT_OK)
}

fn show(result: &ExperimentResult, output: &Output) {
    let paint = |tone, text: &str| match tone {
        Tone::Plain => text.to_owned(),
        Tone::Good => output.styled(GOOD, text),
        Tone::Warning => output.styled(WARN, text),
        Tone::Bad => output.styled(BAD, text),
    };
    let cell = |cell: &Cell| match cell {
        Cell::Text(text, tone) => paint(*tone, text),
        Cell::Bar(bar, tone) => paint(*tone, &draw(bar)),
    };
    output.print(format!(
        "{}: {}",
        output.styled(HEAD, &result.experiment),
        tables::subtitle(result)
    ));
    let figures =
        tables::figures(result).into_iter().map(|(name, value)| format!("{name} {value}"));
    output.print(figures.collect::<Vec<_>>().join("; "));
    for table in tables::tables(result) {
        output.print("");
        output.print(output.styled(HEAD, table.title));
        output.table(
            table.head,
            table.rows.iter().map(|row| row.iter().map(cell).collect()).collect(),
        );
        table.hints.iter().for_each(|hint| output.print(output.styled(FAINT, hint)));
    }
    // The advice is last, because a terminal shows the end of long output.
    output.print("");
    result.notes.iter().for_each(|note| output.print(note));
    output.print(paint(result.recommendation.action.into(), &result.recommendation.sentence));
}

/// Draws an interval. Its ends are rounded away from the middle, so that the bar touches the line
/// only if the interval contains zero. The value after it is the end of the axis.
fn draw(bar: &Bar) -> String {
    let column_of = |position: f64| {
        let offset = (2.0 * position - 1.0) * f64::from(BAR_SIDE);
        offset.abs().ceil().copysign(offset) as i32
    };
    let [low, high] = [bar.low, bar.high].map(column_of);
    let character = |column| match (column, (low..=high).contains(&column)) {
        _ if Some(column) == bar.margin.map(column_of) => '╎',
        _ if column == low.midpoint(high) => '●',
        (0, true) => '┿',
        (0, false) => '│',
        (_, true) => '━',
        (_, false) => '·',
    };
    let line: String = (-BAR_SIDE..=BAR_SIDE).map(character).collect();
    format!("{line} {}", bar.axis[1])
}
