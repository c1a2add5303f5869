//! Training of scorecards. There is no refit: the metrics describe exactly the table that people sign.

use verdict_config::model::ModelValue;
use verdict_engines::engine::scorecard::{BASE, HEADER, ScaleFile, ScorecardModel};
use verdict_engines::{Dataset, Model, NeuralError};
use verdict_trees::Table;
use verdict_trees::scorecard::{FittedCard, fit};

use super::{begin_report, hold_out, table, training_error};
use crate::trainers::{Network, ReportTable, Split, TrainHost, TrainOptions, TrainReport, Trained};

/// Columns of the table that show the evidence for the points.
const COMMENTS: [&str; 3] = ["# rows", "# risky rows", "# weight of evidence"];

/// Trains a scorecard for the risk of the positive label.
pub fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    host.stage("fitting the scorecard");
    let split = Split::new(dataset, options)?;
    let manifest = crate::trainers::manifest(dataset, options, Network::Scorecard);
    let (mut table, _) = table::build(dataset, &split.train, options, &manifest)?;
    separate_rare_categories(&mut table, dataset);
    let (risky, card_options) = (table::positive_label(&manifest), options.trees.scorecard());
    let card = fit(&table, &split.train, risky as u32, &card_options).map_err(training_error)?;
    if host.should_stop() {
        return Err(NeuralError::Interrupted);
    }
    let features = card.columns.iter().filter(|column| !column.bins.is_empty()).count();
    if features == 0 {
        host.note("no column earns points, so all rows get the same score".to_owned());
    }
    let scale = card_options.scale;
    let title = format!(
        "Points in scorecard.csv ({} points are odds of {} to 1 against `{}`; {} more double them)",
        scale.points, scale.odds, manifest.labels[risky], scale.points_to_double
    );
    let points = ReportTable::new(&title, &[HEADER, COMMENTS].concat(), list_lines(&card, dataset));
    let scale = ScaleFile { risky_label: manifest.labels[risky].clone(), scale };
    let engine = ScorecardModel::new(&manifest, scale, to_csv(&points).as_bytes())?;
    let report = TrainReport {
        features,
        weights: points.rows.len(),
        tables: vec![describe_columns(&card, dataset), points],
        ..begin_report(&manifest, &split)
    };
    let model = Model::new(manifest, engine);
    let held_out = hold_out(&model, dataset, &split)?;
    Ok(Trained::new(model, report, held_out))
}

/// Gives categories without a code the empty name, which a scorecard counts as `other`. Trees count
/// them as missing.
fn separate_rare_categories(table: &mut Table, dataset: &Dataset) {
    for (index, column) in table.columns.iter_mut().enumerate() {
        let Some(names) = &mut column.categories else { continue };
        for (code, row) in column.values.iter_mut().zip(&dataset.rows) {
            if code.is_nan() && row[index] != ModelValue::Missing {
                *code = names.len() as f64;
            }
        }
        names.push(String::new());
    }
}

fn list_lines(card: &FittedCard, dataset: &Dataset) -> Vec<Vec<String>> {
    let mut lines =
        vec![["", BASE, &card.base.to_string(), "", "", ""].map(str::to_owned).to_vec()];
    for (fitted, column) in card.columns.iter().zip(&dataset.columns) {
        lines.extend(fitted.bins.iter().map(|line| {
            vec![
                column.name.clone(),
                line.bin.to_string(),
                line.points.to_string(),
                line.rows.to_string(),
                line.risky_rows.to_string(),
                format!("{:.4}", line.weight_of_evidence),
            ]
        }));
    }
    lines
}

fn describe_columns(card: &FittedCard, dataset: &Dataset) -> ReportTable {
    let lines = card.columns.iter().zip(&dataset.columns).map(|(fitted, column)| {
        let most = fitted.bins.iter().map(|line| line.points).max();
        vec![
            column.name.clone(),
            format!("{:.4}", fitted.information_value),
            format!("{:.4}", fitted.coefficient),
            most.map_or_else(|| "left out".to_owned(), |most| format!("0 to {most}")),
        ]
    });
    let header = ["column", "information value", "coefficient", "points"];
    ReportTable::new("Columns of the scorecard", &header, lines.collect())
}

fn to_csv(table: &ReportTable) -> String {
    let quote = |cell: &String| match cell.contains([',', '"', '\n', '\r']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell.clone(),
    };
    let lines = [&table.header].into_iter().chain(&table.rows);
    lines.map(|cells| cells.iter().map(quote).collect::<Vec<_>>().join(",") + "\n").collect()
}
