//! Arguments and help text of `train`. The modules of the networks add their own arguments.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use verdict_config::definition::DEFAULT_MODEL_VERSION;
use verdict_stats::calibration::CalibrationMethod;
use verdict_training::{Network, Schedule, TrainOptions};

use super::host::HostArgs;
use super::{abstention, heads, networks, plain_name, trees};
use crate::device::DeviceArgs;

/// The text below the options of `train`.
pub const TRAIN_HELP: &str = "Networks:
  bag          Words, character n-grams and columns. Quick, and a strong start for text.
               By its columns it is also called ngram_mlp, tabular_mlp or joined_mlp.
  tabular      The bag network for numbers and categories alone.
  trees        Gradient-boosted trees with SHAP explanations. Usually the best for tables.
  scorecard    A table of whole points that people read and edit; two labels, no text.
  cnn, lstm, gru, transformer
               Networks that read the order of words. Slower, and they need more rows.
  layers       Your own layers, from --network-file.
  forest       An isolation forest (isolation_forest): finds unusual rows without labels.
  auto         Trains the classifiers that fit --minutes, and keeps the best on validation.
--encoder and --ensemble need no --network. An option that the network does not use is refused.

Examples:
  verdict train --data messages.csv --label label --text text --out ./model
  verdict train --data urls.csv --label status --text URL --features all --out ./model \\
      --network auto --minutes 5 --target-accuracy 0.99
  verdict train --data trades.csv --label code --text text --encoder ./minilm --neighbours \\
      --level division=2 --out ./model
  verdict train --from-titles codes.csv --encoder ./minilm --out ./model
  verdict train --from-titles codes.csv --data labelled.csv --label code --out ./model \\
      --encoder intfloat/e5-small-v2 --prefix 'query: '
  verdict train --data clients.csv --label default --ensemble trees,tabular --out ./model
  verdict train --data clients.csv --label default --network trees --time opened --out ./model \\
      --catalogue ./catalogue --flow credit
  verdict train --catalogue ./catalogue --flow payment --data payments.csv --time time \\
      --id tx_id --outcomes chargebacks.csv --out ./catalogue/models/risk --learning

Then open ./model/card.html, measure with `verdict eval`, and serve with `verdict model push`.";

/// Arguments of `train`.
#[derive(Debug, Args)]
pub struct TrainArgs {
    /// Table with a row for each example; default: as in the catalogue's history.yaml.
    #[arg(long, value_name = "FILE", help_heading = "Data and network")]
    #[arg(required_unless_present_any = ["from_titles", "catalogue"])]
    pub(super) data: Option<PathBuf>,
    /// Table of codes with their titles or phrases. One row for each code is enough, and the labelled
    /// texts of --data correct them.
    #[arg(long, value_name = "FILE", requires = "encoder", help_heading = "Data and network")]
    #[arg(conflicts_with_all = [
        "features", "network", "validation_share", "time", "no_refit", "calibration",
        "epochs", "batch_size", "learning_rate", "schedule", "balanced",
        "class_weight", "history", "outcomes", "teacher", "fine_tune", "outlier_label",
        "in_scope_share", "ensemble",
    ])]
    pub(super) from_titles: Option<PathBuf>,
    #[command(flatten)]
    pub(super) table: crate::tables::TableArgs,
    /// Column with the label. Only a history, --from-titles and --network forest need none.
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["network", "outcomes", "from_titles", "catalogue"])]
    #[arg(help_heading = "Data and network")]
    pub(super) label: Option<String>,
    /// Column with free text; can be repeated.
    #[arg(long, value_name = "COLUMN", help_heading = "Data and network")]
    pub(super) text: Vec<String>,
    /// Other input columns: `all`, or names separated by commas; default: all, or none with --text.
    #[arg(long, value_name = "all|COLUMN,...", help_heading = "Data and network")]
    pub(super) features: Option<String>,
    /// Folder for the model.
    #[arg(long, value_name = "DIR", help_heading = "Data and network")]
    pub(super) out: PathBuf,
    /// One of the networks listed below; default: bag, and trees for a history.
    #[arg(long, value_name = "NAME", value_parser = network, help_heading = "Data and network")]
    pub(super) network: Option<Network>,
    /// Time for --network auto; default: 10.
    #[arg(long, value_name = "N", value_parser = minutes, help_heading = "Data and network")]
    pub(super) minutes: Option<Duration>,
    /// Seed of all random choices. Equal seeds give equal weights on one machine.
    #[arg(long, default_value_t = 1, value_name = "N", help_heading = "Data and network")]
    pub(super) seed: u64,
    #[command(flatten)]
    pub(super) sample: super::sample::SampleArgs,
    /// Share of rows kept for early stopping and calibration; default: 0.1, and 0.2 for a history.
    #[arg(long, value_name = "SHARE", help_heading = "Validation")]
    pub(super) validation_share: Option<f64>,
    /// Validate on the latest rows by this column of dates or numbers; default: by a hash of the row.
    #[arg(long, value_name = "COLUMN", help_heading = "Validation")]
    pub(super) time: Option<String>,
    /// Keep the validated model; do not train again with the validation rows.
    #[arg(long, help_heading = "Validation")]
    pub(super) no_refit: bool,
    /// Final calibration: none, temperature, platt or isotonic; default: chosen on validation.
    #[arg(long, value_name = "METHOD", value_parser = calibration, help_heading = "Validation")]
    pub(super) calibration: Option<CalibrationMethod>,
    /// Print the abstention curve, and the confidence threshold that reaches this accuracy.
    #[arg(long, value_name = "SHARE", value_parser = abstention::parse_accuracy, help_heading = "Validation")]
    pub(super) target_accuracy: Option<f64>,
    /// Also write a model card with the cells of the worst errors. card.html in --out omits them.
    #[arg(long, value_name = "FILE.html", help_heading = "Validation")]
    pub(super) card: Option<PathBuf>,
    /// Maximum number of passes over the rows; default: depends on the network, like the next three.
    #[arg(long, value_name = "N", help_heading = "Learning")]
    pub(super) epochs: Option<u32>,
    /// Stop early after this many epochs or rounds without a gain on validation.
    #[arg(long, value_name = "N", help_heading = "Learning")]
    pub(super) patience: Option<u32>,
    /// Number of rows per step.
    #[arg(long, value_name = "N", help_heading = "Learning")]
    pub(super) batch_size: Option<usize>,
    /// Maximum learning rate.
    #[arg(long, value_name = "RATE", help_heading = "Learning")]
    pub(super) learning_rate: Option<f64>,
    /// Learning rate after a short warm-up: linear (default), cosine or constant.
    #[arg(long, value_name = "NAME", value_parser = schedule, help_heading = "Learning")]
    pub(super) schedule: Option<Schedule>,
    /// Weight labels by the inverse of their frequency.
    #[arg(long, help_heading = "Learning")]
    pub(super) balanced: bool,
    /// Factor of a label's weight, such as fraud=5; can be repeated.
    #[arg(long, value_name = "LABEL=WEIGHT", value_parser = class_weight, help_heading = "Learning")]
    pub(super) class_weight: Vec<(String, f32)>,
    /// With two labels, the one whose probability is the risk score; default: as in the catalogue's
    /// model of this name, or the rarer one.
    #[arg(long, value_name = "LABEL", help_heading = "Serving")]
    pub(super) positive_label: Option<String>,
    /// Name of the model; default: the name of the flow or the folder, and the folder's for a history.
    #[arg(long, value_name = "NAME", help_heading = "Serving")]
    pub(super) name: Option<String>,
    /// Version of the model, for people to read; default: the cluster gives the next number.
    #[arg(long, value_name = "TEXT", help_heading = "Serving")]
    pub(super) model_version: Option<String>,
    /// Licence of the weights.
    #[arg(long, value_name = "TEXT", help_heading = "Serving")]
    pub(super) licence: Option<String>,
    /// Catalogue folder for the model and a flow that serves it.
    #[arg(long, value_name = "DIR", requires = "flow", help_heading = "Serving")]
    pub(super) catalogue: Option<PathBuf>,
    /// Name of the flow.
    #[arg(long, value_name = "NAME", requires = "catalogue", help_heading = "Serving")]
    pub(super) flow: Option<String>,
    /// Also write the learning object, with which nodes retrain and roll out the model by themselves.
    #[arg(long, requires = "catalogue", help_heading = "Serving")]
    pub(super) learning: bool,
    /// Compute the flow's windows and features for each row, as --outcomes does, but with --label.
    #[arg(long, help_heading = "History")]
    pub(super) history: bool,
    #[command(flatten)]
    pub(super) past: crate::history::HistoryArgs,
    #[command(flatten)]
    pub(super) levels: super::levels::LevelArgs,
    #[command(flatten)]
    pub(super) trees: trees::TreeArgs,
    #[command(flatten)]
    pub(super) networks: networks::NetworkArgs,
    #[command(flatten)]
    pub(super) heads: heads::HeadArgs,
    #[command(flatten)]
    pub(super) host: HostArgs,
    #[command(flatten)]
    pub(super) device: DeviceArgs,
}

impl TrainArgs {
    /// Returns the table of examples or titles. Only a history may have neither.
    pub(super) fn file(&self) -> &Path {
        self.data.as_deref().or(self.from_titles.as_deref()).unwrap_or(Path::new(""))
    }

    /// Returns whether the command computes windows and features.
    pub(super) const fn is_history(&self) -> bool {
        // The catalogue's history.yaml, or an export, then has what the options lack.
        let lacks_label =
            self.label.is_none() && !matches!(self.network, Some(Network::IsolationForest));
        let is_implied = self.catalogue.is_some()
            && self.from_titles.is_none()
            && (lacks_label || self.data.is_none());
        self.history || self.past.outcomes.is_some() || is_implied
    }

    pub(super) fn model_name(&self) -> String {
        let folder = self.out.file_name().and_then(|name| name.to_str());
        let flow = self.flow.as_deref().filter(|_| !self.is_history());
        plain_name(self.name.as_deref().or(flow).or(folder).unwrap_or("model"))
    }
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().ok().filter(|minutes| *minutes > 0.0 && *minutes <= 1e5);
    let minutes = minutes.ok_or("expected a number above 0 and at most 100000, like 5 or 0.5")?;
    Ok(Duration::from_secs_f64(60.0 * minutes))
}

fn schedule(text: &str) -> Result<Schedule, String> {
    let found = Schedule::ALL.into_iter().find(|schedule| schedule.as_str() == text);
    found.ok_or_else(|| format!("there are {}", Schedule::ALL.map(Schedule::as_str).join(", ")))
}

fn calibration(text: &str) -> Result<CalibrationMethod, String> {
    let methods = CalibrationMethod::ALL;
    let found = methods.into_iter().find(|method| method.as_str() == text);
    found.ok_or_else(|| format!("there are {}", methods.map(CalibrationMethod::as_str).join(", ")))
}

fn class_weight(text: &str) -> Result<(String, f32), String> {
    let parse = |(label, weight): (&str, &str)| Some((label.to_owned(), weight.parse().ok()?));
    text.rsplit_once('=').and_then(parse).ok_or_else(|| "write it like fraud=5".to_owned())
}

fn network(text: &str) -> Result<Network, String> {
    Network::from_name(text).ok_or_else(|| {
        let names = Network::ALL.map(Network::as_str).join(", ");
        format!("there are {names}, and the short names tabular and forest")
    })
}

pub(super) fn train_options(arguments: &TrainArgs) -> TrainOptions {
    TrainOptions {
        name: arguments.model_name(),
        version: arguments.model_version.as_deref().unwrap_or(DEFAULT_MODEL_VERSION).to_owned(),
        network: arguments.network,
        seed: arguments.seed,
        trees: arguments.trees.options(),
        epochs_max: arguments.epochs,
        batch_size: arguments.batch_size,
        learning_rate: arguments.learning_rate,
        validation_share: arguments.validation_share.unwrap_or(if arguments.is_history() {
            0.2
        } else {
            0.1
        }),
        class_weights: arguments.class_weight.iter().cloned().collect(),
        schedule: arguments.schedule.unwrap_or_default(),
        patience: arguments.patience,
        refit: !arguments.no_refit,
        calibration: arguments.calibration,
        time_limit: arguments.minutes,
        balanced: arguments.balanced,
        positive_label: arguments.positive_label.clone(),
        licence: arguments.licence.clone(),
        ..TrainOptions::default()
    }
}
