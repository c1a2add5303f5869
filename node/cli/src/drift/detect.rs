//! `verdict drift detect`: a stream detector over one column.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use verdict_config::cell::is_missing;
use verdict_config::csv::quote_excerpt;
use verdict_drift::stream::{Detector, Method, Tuning};

use crate::output::Output;
use crate::{CommandResult, EXIT_OK};

/// The arguments of `verdict drift detect`.
#[derive(Debug, Args)]
pub struct DetectArgs {
    /// Table with rows in the order of time.
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    /// Column of numbers. For ddm, eddm and hddm 1 is an error, and for fhddm a success.
    #[arg(long, value_name = "COLUMN")]
    column: String,
    /// The detector.
    #[arg(long, default_value = "adwin", value_parser = Method::ALL.map(|method| method.0))]
    method: String,
    /// Level of each test; default: adwin 0.002, hddm 0.001, kswin 0.005, fhddm 1e-6.
    #[arg(long, value_name = "A")]
    alpha: Option<f64>,
    /// Limit of the statistic; default: page_hinkley 50, ddm 3, eddm 0.9.
    #[arg(long, value_name = "X")]
    threshold: Option<f64>,
    /// Change of the mean that page_hinkley ignores; default: 0.005.
    #[arg(long, value_name = "X")]
    tolerance: Option<f64>,
    /// Seed of kswin; default: 42.
    #[arg(long, value_name = "N")]
    seed: Option<u32>,
    #[command(flatten)]
    table: crate::tables::TableArgs,
}

pub fn run(arguments: &DetectArgs, output: &Output) -> CommandResult {
    let DetectArgs { ref data, ref column, alpha, threshold, tolerance, seed, .. } = *arguments;
    let chosen = Method::ALL.into_iter().find(|method| method.0 == arguments.method);
    let (name, method) = chosen.unwrap_or(Method::ALL[0]);
    let mut detector = Detector::tuned(method, Tuning { alpha, threshold, tolerance, seed })
        .map_err(|reason| super::refused(format!("--{reason}")))?;
    let table = super::read_table(data, &[column], &arguments.table, output)?;
    let position = table.header.iter().take_while(|name| name != column).count();
    let spelling = table.spelling(position);
    let (mut indices, mut lines) = (Vec::new(), Vec::new());
    for (index, row) in table.rows.iter().enumerate() {
        let (cell, line) = (row.get(position).unwrap_or_default().trim(), row.position(position).0);
        spelling
            .plain_number(cell)
            .map_err(|it| super::refused(format!("column `{column}`: {it}")))?;
        let value = spelling.number(cell).ok().flatten().unwrap_or(f64::NAN);
        if let ((false, accepted), false) = (method.accepts(value), is_missing(cell)) {
            let place = format!("{}:{line}", data.display());
            let cell = quote_excerpt(cell);
            return Err(super::refused(format!(
                "{place}: {name} reads {accepted}, not {cell}: correct the cell"
            )));
        }
        if detector.update(value) {
            indices.push(index);
            lines.push(line);
        }
    }
    let (rows, missing) = (table.rows.len(), detector.skipped());
    if output.is_json() {
        output.json(&json!({
            "method": name, "rows": rows, "missing": missing, "detections": indices, "lines": lines,
        }));
    } else if !indices.is_empty() {
        let cells =
            indices.iter().zip(lines).map(|(at, line)| vec![at.to_string(), line.to_string()]);
        output.table(&["row from 0", "line"], cells.collect());
    }
    output.print(format!("Changes: {} in {rows} rows. Missing values: {missing}.", indices.len()));
    Ok(EXIT_OK)
}
