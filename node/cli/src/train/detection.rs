//! The options of `eval` and `model card` for a rare label: a threshold, a number of rows, and money.

use std::path::Path;

use clap::Args;
use serde_json::{Map, Value as Json, json};
use verdict_config::definition::find_mixed_currencies;
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelScores, ModelValue};
use verdict_engines::Dataset;
use verdict_engines::model::risk_ranking;
use verdict_stats::ranking::Ranking;
use verdict_training::CardCuts;

use super::score::convert_rows;
use crate::Failure;
use crate::output::Output;
use crate::tables::{Purpose, TableArgs};

const THRESHOLD: f64 = 0.5;
const K: u32 = 100;

/// Options for the measures of the positive label.
#[derive(Debug, Args)]
pub struct DetectionArgs {
    /// Risk above which a row is flagged, for precision, recall and money; default: 0.5.
    #[arg(long, value_name = "RISK", requires = "label", value_parser = parse_threshold)]
    threshold: Option<f64>,
    /// Number of rows with the highest risk, for precision and recall at k; default: 100.
    #[arg(long, value_name = "K", requires = "label", value_parser = clap::value_parser!(u32).range(1..))]
    top: Option<u32>,
    /// Column with money. Adds the amounts of caught and missed positives, and of false alarms.
    #[arg(long, value_name = "COLUMN", requires = "label")]
    amount: Option<String>,
}

fn parse_threshold(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (0.0..=1.0).contains(number));
    number.ok_or_else(|| "write a number from 0 to 1".to_owned())
}

/// A table as the input of a model.
pub struct MeasuredRows {
    pub dataset: Dataset,
    /// The names of all columns of the table.
    pub columns: Vec<String>,
    /// The money of each row; empty without `--amount`, or with several currencies.
    amounts: Vec<f64>,
}

impl DetectionArgs {
    /// Reads a table as the input of a model, with its amounts.
    pub fn read_rows(
        &self,
        path: &Path,
        manifest: &ModelManifest,
        label: Option<&str>,
        options: &TableArgs,
        output: &Output,
    ) -> Result<MeasuredRows, Failure> {
        let table = options.read(path, Purpose::Summary, output)?;
        let mut money = self.amount.clone();
        if let Some(name) = &self.amount
            && let Some(currency) =
                find_mixed_currencies(table.header.iter(), name, |column| table.cells(column))
        {
            output.warn(format!(
                "`{currency}` has several currencies, so the report has no sums of `{name}`: give \
                 the rows of one currency, or a converted column that ends in one, such as `{name}_eur`."
            ));
            money = None;
        }

        let mut wider = manifest.clone();
        let column = |name| ModelColumn { name, kind: ColumnKind::Number };
        wider.columns.extend(money.clone().map(column));
        let (mut dataset, columns) = convert_rows(path, &table, &wider, label, options)?;
        let (mut amounts, mut absent) = (Vec::new(), 0);
        if let Some(name) = &money {
            dataset.columns.pop();
            for row in &mut dataset.rows {
                if let Some(ModelValue::Number(amount)) = row.pop() {
                    amounts.push(amount);
                } else {
                    amounts.push(0.0);
                    absent += 1;
                }
            }
            if absent > 0 {
                let rows = amounts.len();
                output.warn(format!("{absent} of {rows} rows have no `{name}`, and count as 0."));
            }
        }
        Ok(MeasuredRows { dataset, columns, amounts })
    }

    /// Orders the rows by risk. Without a positive label it returns `None`, or refuses the options.
    pub fn rank(
        &self,
        manifest: &ModelManifest,
        rows: &MeasuredRows,
        outputs: &[ModelScores],
    ) -> Result<Option<Ranking>, Failure> {
        let ranking = risk_ranking(manifest, outputs, &rows.dataset, &rows.amounts);
        let is_wanted = self.threshold.is_some() || self.top.is_some() || self.amount.is_some();
        if ranking.is_none() && is_wanted {
            return Err(Failure::new(format!(
                "{} --threshold, --top and --amount need a model with two labels or a positive \
                 label, and `{}` has neither: leave them out",
                verdict_config::Code::TrainingData,
                manifest.name
            )));
        }
        Ok(ranking)
    }

    /// Returns the measures by name, after the threshold and the k that they use.
    pub fn measures(&self, ranking: &Ranking, rows: &MeasuredRows) -> Map<String, Json> {
        let threshold = self.threshold.unwrap_or(THRESHOLD);
        let k = self.top.unwrap_or(K).min(ranking.total().weight() as u32);
        let measures = ranking.measures(threshold, Some(k), !rows.amounts.is_empty());
        let measures = measures.into_iter().map(|(name, value)| (name, json!(value)));
        let all = [("threshold", json!(threshold)), ("k", json!(k))].into_iter().chain(measures);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    pub const fn card_cuts(&self, rows: &MeasuredRows) -> CardCuts {
        CardCuts { threshold: self.threshold, k: self.top, has_amounts: !rows.amounts.is_empty() }
    }
}
