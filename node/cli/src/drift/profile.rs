//! The three ways from rows to a profile: training, import, and `verdict drift profile`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use verdict_config::ObjectKind;
use verdict_config::csv::CsvText;
use verdict_config::definition::{ProfileSource, ProfileValue};
use verdict_config::model::{ModelManifest, ModelObject, ModelValue};
use verdict_drift::Profile;
use verdict_engines::{Dataset, Model};
use verdict_training::HeldOut;

use super::scoring::{self, Scored};
use crate::admin::changes::{self, WriteArgs};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, Failure, completion, data, train};

/// The arguments of `verdict drift profile`.
#[derive(Debug, Args)]
pub struct ProfileArgs {
    /// Name of the model in the catalogue.
    #[arg(add = completion::object_names(ObjectKind::Model))]
    name: String,
    /// Typical rows. For an honest baseline, the model should not have learnt from them.
    #[arg(long, value_name = "FILE")]
    reference: PathBuf,
    /// The folder of that version, which adds scores, embeddings and importances.
    #[arg(long, value_name = "DIR")]
    model: Option<PathBuf>,
    /// Column of true labels. With --model it gives the baseline of performance.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    table: crate::tables::TableArgs,
}

/// Returns a trained model with its full profile. The manifest's metrics are the baseline.
pub fn with_training_profile(model: Model, dataset: &Dataset, held_out: &HeldOut) -> Model {
    // Scores of the training rows are too confident. Anomaly models have no others.
    let scored = if held_out.rows.is_empty() {
        Scored::new(&model, &dataset.rows, &Output::silent())
    } else {
        let embeddings = scoring::inner_embeddings(&model, &dataset.rows);
        Scored {
            positions: held_out.rows.clone(),
            scores: held_out.outputs(),
            embeddings,
            notes: Vec::new(),
        }
    };
    let profile = describe(dataset, Some((&model, &scored)));
    model.with_reference_profile(profile.to_json())
}

/// Returns an imported model with the full profile of a table, and notes on what it left out.
pub fn with_file_profile(
    model: &Model,
    (path, table): (&Path, &CsvText),
    label: Option<&str>,
    output: &Output,
) -> Result<(Model, Vec<String>), Failure> {
    let dataset = Dataset::table_for_model(table, model.manifest(), label);
    let dataset = dataset.map_err(|faults| data::in_file(faults, path))?;
    let (profile, notes) = describe_file(&dataset, model.manifest(), Some(model), output)?;
    Ok((model.clone().with_reference_profile(profile.to_json()), notes))
}

fn describe(dataset: &Dataset, scored: Option<(&Model, &Scored)>) -> Profile {
    let mut profile = Profile::of_rows(&dataset.columns, &dataset.rows);
    let mut counts = vec![0; dataset.label_names.len()];
    dataset.labels.iter().for_each(|label| counts[*label as usize] += 1);
    profile.labels = dataset.label_names.iter().cloned().zip(counts).collect();
    if let Some((model, scored)) = scored {
        profile.set_outputs(model.manifest(), &scored.scores);
        profile.set_embeddings(&scored.embeddings);
        profile.set_importances(&scored.importances(model, &dataset.rows));
    }
    profile
}

fn describe_file(
    dataset: &Dataset,
    manifest: &ModelManifest,
    model: Option<&Model>,
    output: &Output,
) -> Result<(Profile, Vec<String>), Failure> {
    // Other names would give a baseline of 0, below which no loss could ever show.
    let is_unknown =
        |name: &&String| !manifest.labels.is_empty() && !manifest.labels.contains(name);
    if let Some(name) = dataset.label_names.iter().find(is_unknown) {
        return Err(super::refused(format!(
            "the reference has the label {name:?}, which the model lacks: write {:.200}",
            manifest.labels.join(", ")
        )));
    }
    let Some(model) = model else {
        return Ok((
            describe(dataset, None),
            vec!["the profile has no scores: --model adds them".to_owned()],
        ));
    };
    let mut scored = Scored::new(model, &dataset.rows, output);
    let mut profile = describe(dataset, Some((model, &scored)));
    if !dataset.labels.is_empty() {
        let cell = |label: &u32| ModelValue::Text(dataset.label_names[*label as usize].clone());
        profile.baseline =
            scored.performance(model, &dataset.labels.iter().map(cell).collect::<Vec<_>>());
    }
    Ok((profile, scored.notes))
}

pub fn run(arguments: &ProfileArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Deserialize)]
    struct Version {
        manifest: ModelManifest,
        content_hash: String,
    }
    let ProfileArgs { name, reference, model, label, write, table } = arguments;
    let Version { manifest, content_hash } =
        changes::value(&changes::read(client, ObjectKind::Model, name)?)?;
    let files = model.as_deref().map(train::read_folder).transpose()?;
    let given = files.as_ref().and_then(|files| ModelObject::describe(files).ok());
    if given.is_some_and(|given| given.content_hash != content_hash) {
        return Err(super::refused(format!(
            "--model is another version than model/{name} ({content_hash:.12}): give the folder that was pushed",
        )));
    }
    let model = files.as_ref().map(train::load).transpose()?;
    let (dataset, columns) =
        train::read_rows(reference, &manifest, label.as_deref(), table, output)?;
    train::note_unread(&train::unread(&manifest, &columns, label.as_deref()), output);
    let (profile, notes) = describe_file(&dataset, &manifest, model.as_ref(), output)?;
    notes.iter().for_each(|note| output.note(format!("Note: {note}.")));
    let value = ProfileValue {
        model: name.clone(),
        source: ProfileSource::File,
        profile: profile.to_json(),
    };
    let change = changes::put(ObjectKind::Profile, &content_hash, None, changes::to_value(&value)?);
    let why = format!("a reference of {} rows for model {name}", profile.rows);
    changes::propose(client, vec![change], write, &why, output)
}
