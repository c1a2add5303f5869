//! The command `model card`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use verdict_engines::Model;
use verdict_training::ModelCard;

use super::detection::DetectionArgs;
use super::refused;
use super::score::{note_unread, read_folder, score_rows, unread};
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data};

const HELP: &str = "Examples:
  verdict model card ./model --out card.html
  verdict model card ./imported --data held-out.csv --label label --out card.html";

/// Arguments of `model card`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct CardArgs {
    /// Folder of the model.
    #[arg(value_name = "DIR")]
    model: PathBuf,
    /// File for the page.
    #[arg(long, value_name = "FILE.html")]
    out: PathBuf,
    /// Rows to measure the model on; default: the metrics of its training. The page then shows the
    /// cells of the worst errors.
    #[arg(long, value_name = "FILE")]
    data: Option<PathBuf>,
    /// Column of --data with the label. Without it the page has only a summary and explanations.
    #[arg(long, value_name = "COLUMN", requires = "data")]
    label: Option<String>,
    #[command(flatten)]
    detection: DetectionArgs,
    #[command(flatten)]
    table: crate::tables::TableArgs,
}

/// Writes the card of a model folder.
pub fn card(arguments: &CardArgs, output: &Output) -> CommandResult {
    data::check_out_file(&arguments.out, output.is_json())?;
    let files = read_folder(&arguments.model)?;
    let model = Model::from_files(&files).map_err(refused)?;
    let mut card = ModelCard::from_files(&files, &model).map_err(refused)?;
    drop(files);
    let (detection, mut found) = (&arguments.detection, None);
    if let Some(path) = &arguments.data {
        check_outside(&arguments.out, &arguments.model)?;
        let label = arguments.label.as_deref();
        let rows = detection.read_rows(path, model.manifest(), label, &arguments.table, output)?;
        note_unread(&unread(model.manifest(), &rows.columns, label), output);
        let mut outputs = Vec::new();
        score_rows(&model, &rows.dataset, output, |scores| outputs.push(scores))?;
        let source = path.file_name().unwrap_or_default().to_string_lossy();
        card = card.measured_on(&model, &rows.dataset, &outputs, &source).map_err(refused)?;
        let ranking = detection.rank(model.manifest(), &rows, &outputs)?;
        if let Some(ranking) = ranking.filter(|_| label.is_some()) {
            card.set_detection(&ranking, detection.card_cuts(&rows));
            found = Some(detection.measures(&ranking, &rows));
        }
    }
    data::write_bytes(&arguments.out, card.to_html(&model).as_bytes())?;
    for warning in card.warnings() {
        output.warn(format!("{warning}."));
    }
    if card.metrics().is_none() {
        output.note("The card has no measurements. --data and --label add them.");
    }
    if output.is_json() {
        output.json(&json!({
            "model": model.manifest().name, "out": arguments.out, "metrics": card.metrics(),
            "detection": found, "notes": card.warnings(),
        }));
    } else if !data::is_stdout(&arguments.out) {
        output.print(format!("Model card: {}", arguments.out.display()));
    }
    Ok(EXIT_OK)
}

/// Refuses a place inside a model folder for a page with rows.
pub(super) fn check_outside(page: &Path, folder: &Path) -> Result<(), Failure> {
    // Neither path need exist yet, so links are resolved in the part that does.
    let resolve = |path: &Path| {
        let path = std::path::absolute(path).ok()?;
        path.ancestors()
            .find_map(|part| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?)))
    };
    if resolve(page).zip(resolve(folder)).is_some_and(|(page, folder)| page.starts_with(folder)) {
        return Err(Failure::new(format!(
            "{} would show rows of the data, and a model folder goes to every node: name a file \
             outside {}",
            page.display(),
            folder.display()
        )));
    }
    Ok(())
}
