//! The commands `train`, `eval` and `predict`, which train and run models on data files without a
//! node.

mod abstention;
mod arguments;
mod card;
mod checkpoints;
mod codes;
mod detection;
mod heads;
mod history;
mod host;
mod inputs;
mod levels;
mod networks;
mod risk;
mod sample;
mod scope;
mod score;
mod serve;
mod store;
mod tally;
mod titles;
mod trees;
mod unsafe_columns;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::definition::{DEFAULT_MODEL_VERSION, EXPLICIT_VERSION_FILE, FlowDefinition};
use verdict_config::model::{ColumnKind, ModelManifest, ModelTask};
use verdict_decisions::CompiledFlow;
use verdict_engines::{CALIBRATION_FILE, Dataset, FeatureSelection, ModelFiles, NeuralError};
use verdict_stats::calibration::CalibrationMethod;
use verdict_training::{
    ModelCard, Network, TrainHost, TrainOptions, Trained, check_data, check_decisions,
};

use super::{CommandResult, EXIT_OK, Failure, data};
use crate::output::{GOOD, Output};
use crate::tables::Purpose;
use abstention::AbstentionReport;
use arguments::train_options;
use checkpoints::TrainingIdentity;
use history::{HistoryReport, TrainingHistory};
use host::CommandHost;
use levels::Validation;
use sample::Sampled;
use serve::{Learning, ServingFlow};

pub use crate::meter::Meter;
pub use arguments::{TRAIN_HELP, TrainArgs};
pub use card::{CardArgs, card};
pub use score::{
    EvalArgs, PredictArgs, eval, list_folder, load, note_unread, open, predict, read_folder,
    read_rows, stream_rows, unread,
};

pub(super) fn refused(error: NeuralError) -> Failure {
    match error {
        NeuralError::Data(faults) => Failure::Faults(faults),
        NeuralError::Interrupted => Failure::new(
            "the training was interrupted: repeat the command with --resume to continue it",
        ),
        other => Failure::new(format!("{} {other}", other.code())),
    }
}

fn selection(features: Option<&str>) -> FeatureSelection {
    match features {
        None => FeatureSelection::None,
        Some("all") => FeatureSelection::All,
        Some(names) => FeatureSelection::Columns(
            names
                .split(',')
                .map(|name| name.trim().to_owned())
                .filter(|name| !name.is_empty())
                .collect(),
        ),
    }
}

fn check_arguments(arguments: &TrainArgs, output: &Output) -> Result<(), Failure> {
    history::check_arguments(arguments)?;
    if let Some(flow) = &arguments.flow
        && !verdict_config::name::is_plain_name(flow)
    {
        let advice = verdict_config::Code::InvalidName.advice();
        return Err(Failure::new(format!("{flow:?} is no name. {advice}")));
    }
    data::check_out_dir(&arguments.out)?;
    if let Some(path) = &arguments.card {
        data::check_out_file(path, output.is_json())?;
        card::check_outside(path, &arguments.out)?;
    }
    Ok(())
}

/// Trains a model and writes its folder. All checks run before the training.
pub fn train(arguments: &TrainArgs, output: &Output) -> CommandResult {
    arguments.device.select()?;
    check_arguments(arguments, output)?;
    let serving = match (&arguments.catalogue, &arguments.flow) {
        (Some(catalogue), Some(flow)) => Some(ServingFlow::open(catalogue, flow)?),
        _ => None,
    };
    let Examples { mut dataset, mut options, flow: computing, history, sampled } =
        read_examples(arguments, serving.as_ref(), output)?;
    if options.positive_label.is_none()
        && let Some(catalogue) = &arguments.catalogue
    {
        options.positive_label = serve::read_positive_label(catalogue, &options.name)
            .filter(|label| dataset.label_names.contains(label));
    }
    let mut manifest = verdict_training::planned_manifest(&dataset, &options).map_err(refused)?;
    remember_definitions(&mut manifest, computing.as_deref());
    abstention::check_target(manifest.task, arguments.target_accuracy)?;
    let plan = |manifest: &ModelManifest| {
        serving
            .as_ref()
            .map(|it| it.plan(manifest, history.is_some(), arguments.levels.are_given()))
            .transpose()
    };
    plan(&manifest)?;
    let learner = serving.as_ref().filter(|_| arguments.learning);
    learner.map(|serving| serving.check_learning(&manifest)).transpose()?;
    let check = if history.is_some() { check_decisions } else { check_data };
    let mut warnings = check(&dataset, &options).map_err(refused)?;
    warnings.extend(sampled.as_ref().map(Sampled::describe));
    let mut notes = [dataset.notes.as_slice(), &warnings].concat();
    let file = history.as_ref().map_or(arguments.file(), |history| Path::new(&history.file));
    for note in &notes {
        output.warn(format!("{}: {note}.", file.display()));
    }
    let identity = TrainingIdentity::new(&dataset, &options);
    let mut host = CommandHost::open(&arguments.host, &arguments.out, identity, output)?;
    let mut trained =
        verdict_training::train_with(&dataset, &options, &mut host).map_err(refused)?;
    host.stage("writing the model and its card");
    remember_definitions(trained.model.manifest_mut(), computing.as_deref());
    if let Some(sampled) = &sampled {
        trained = sampled.correct(trained, &options);
    }
    let is_risk = options.positive_label.as_deref() == Some(history::POSITIVE);
    let latest = history.as_ref().filter(|_| is_risk);
    let latest =
        latest.and_then(|it| Validation::new(&arguments.levels, &dataset, &trained.held_out, it));
    let period = dataset.times.first().zip(dataset.times.last()).filter(|_| history.is_some());
    manifest.levels = latest.as_ref().map(|it| it.levels);
    let written = trained.model.manifest_mut();
    // Levels from options are the user's own, which a later training leaves.
    written.levels = manifest.levels.filter(|_| !arguments.levels.are_given());
    written.training_period =
        period.map(|(first, last)| [first, last].map(|at| TimestampMs(*at as i64)));
    if history.is_some() && written.metrics.get("auc").is_some_and(|auc| *auc < 0.55) {
        output.warn(
            "On the latest rows the model is hardly better than chance: do not serve it yet.",
        );
    }
    if let Some(sampled) = &sampled {
        dataset = sampled.thin(&dataset, &mut trained).map_err(refused)?;
    }
    if !options.head.from_titles || !trained.held_out.rows.is_empty() {
        trained.model =
            super::drift::with_training_profile(trained.model, &dataset, &trained.held_out);
    }
    arguments.levels.to_stored(&options).write(trained.model.manifest_mut());
    let plan = plan(&manifest)?;
    let Trained { model, held_out, .. } = &trained;
    let card = ModelCard::of_training(&trained, &dataset, &warnings).map_err(refused)?;
    let mut files = model.to_files();
    files.extend(card.to_files(model));
    files.extend(version_mark(arguments.model_version.as_deref()));
    write_model(&arguments.out, &files)?;
    if let Some(path) = &arguments.card {
        data::write_bytes(path, card.to_html(model).as_bytes())?;
    }
    let flow = plan.as_ref().map(|plan| plan.write(model.manifest(), &files)).transpose()?;
    let definition = plan.and_then(|plan| plan.definition);
    notes.extend(host.finish());
    let learning = learner.map(|serving| serving.write_learning(model.manifest())).transpose()?;
    let could_learn = serving.as_ref().is_some_and(|serving| serving.could_learn(&manifest));
    let validation = dataset.subset(&held_out.rows);
    let abstention =
        AbstentionReport::new(model, &validation, &held_out.outputs(), arguments.target_accuracy);
    let hash = verdict_engines::content_hash(&files);
    let written = Written {
        hash,
        flow,
        definition,
        history,
        latest,
        notes,
        abstention,
        learning,
        could_learn,
    };
    print_trained(arguments, &trained, &written, output);
    Ok(written.history.map_or(EXIT_OK, |history| history.status))
}

/// The rows of a training, and the options that were read with them.
struct Examples {
    dataset: Dataset,
    options: TrainOptions,
    /// The flow, if it has windows or features.
    flow: Option<Arc<CompiledFlow>>,
    history: Option<HistoryReport>,
    sampled: Option<Sampled>,
}

fn read_examples(
    arguments: &TrainArgs,
    serving: Option<&ServingFlow>,
    output: &Output,
) -> Result<Examples, Failure> {
    let mut options = train_options(arguments);
    let history = serving.filter(|_| arguments.is_history());
    let history = history.map(|it| TrainingHistory::open(arguments, it, output)).transpose()?;
    let flow = match (&history, serving) {
        (Some(history), _) => Some(history.flow()),
        (None, Some(serving)) => serving.computing(&options.name)?,
        (None, None) => None,
    };
    if let Some(path) = &arguments.from_titles {
        let mut dataset = titles::read(path, arguments, &mut options, output)?;
        arguments.networks.apply(&mut options)?;
        unsafe_columns::remove_personal(&mut dataset, &options);
        return Ok(Examples { dataset, options, flow, history: None, sampled: None });
    }

    let mut sampled = None;
    let (table, mut columns) = if let Some(history) = &history {
        history.choose(arguments)
    } else {
        let reader = arguments.table.open(arguments.file(), Purpose::Summary, output);
        let sample = arguments.sample.begin(arguments.seed);
        let read = reader.and_then(|it| sample::read_table(it, arguments.label.as_deref(), sample));
        let table;
        (table, sampled) = read.map_err(|it| it.with_code(verdict_config::Code::TrainingData))?;
        let fields = serving.and_then(ServingFlow::fields);
        let columns = inputs::choose(arguments, &table, fields, flow.as_deref(), output)?;
        (table, columns)
    };
    options.head = arguments.heads.read_head(&table, &arguments.out, &mut columns, output)?;
    options.ensemble = arguments.heads.read_ensemble(&arguments.out, &mut columns)?;
    let (mut dataset, history) = if let Some(history) = history {
        let (dataset, report) = history.read(&columns, arguments, output)?;
        if report.negative_weight > 1.0 {
            sampled = Some(Sampled { label: "0".to_owned(), weight: report.negative_weight });
        }
        if options.head.encoder.is_none() && options.ensemble.members.is_empty() {
            options.network.get_or_insert(Network::Trees);
        }
        if options.network == Some(Network::Trees) {
            // Steps that are fitted to a few positives would tie the highest scores.
            options.calibration.get_or_insert(CalibrationMethod::Identity);
        }
        if options.network != Some(Network::IsolationForest) {
            options.positive_label.get_or_insert_with(|| history::POSITIVE.to_owned());
        }
        (dataset, Some(report))
    } else {
        let mut dataset = Dataset::from_table(&table, &columns)
            .map_err(|faults| data::in_file(faults, arguments.file()))?;
        let whole = Some(arguments.file()).filter(|_| sampled.is_none());
        dataset.sha256 = Some(inputs::content_hash(whole, &table, &arguments.table)?);
        (dataset, None)
    };
    arguments.networks.apply(&mut options)?;
    codes::remove_point_zero(&mut dataset, &mut options);

    unsafe_columns::remove_personal(&mut dataset, &options);
    let exceptions = unsafe_columns::Exceptions {
        features: selection(arguments.features.as_deref()),
        fields: serving.and_then(ServingFlow::fields),
        flow: flow.as_deref(),
    };
    unsafe_columns::remove_leaks(&mut dataset, &options, &exceptions);

    sampled.iter().try_for_each(|it| it.prepare(&dataset, &mut options))?;
    Ok(Examples { dataset, options, flow, history, sampled })
}

/// Adds the definitions of a model's columns. Those that members of an ensemble have learnt stay.
fn remember_definitions(manifest: &mut ModelManifest, flow: Option<&CompiledFlow>) {
    for (name, text) in flow.map(|flow| flow.definitions(&manifest.columns)).unwrap_or_default() {
        manifest.definitions.entry(name).or_insert(text);
    }
}

/// Prints what the flow does with the model's probability.
fn print_use(flow: &FlowDefinition, file: &Path, manifest: &ModelManifest, output: &Output) {
    let is_staged =
        flow.models.get(risk::STAGE).is_some_and(|it| it.model.names_model(&manifest.name));
    if let Some(levels) = risk::describe_levels(flow).filter(|_| is_staged) {
        output.print("The stage `risk` gives these levels where no rule adds points; `score.levels` moves them:");
        let rows = levels.iter().map(|(level, from, outcome)| {
            vec![level.to_string(), format!("{from:.6}"), outcome.as_str().to_owned()]
        });
        output.table(&["level", "from probability", "outcome"], rows.collect());
    } else if manifest.labels.len() == 2 && flow.models.is_empty() && flow.classify.is_some() {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let has_entry = |key: &&str| text.lines().any(|line| line.starts_with(&format!("{key}:")));
        let present: Vec<&str> = ["models", "score"].into_iter().filter(has_entry).collect();
        let place = if present.is_empty() {
            String::new()
        } else {
            format!(", in place of its `{}`", present.join("` and `"))
        };

        output.print(format!(
            "The model only classifies, so the flow approves whatever no rule stops. For a score that \
             reviews and declines, add these lines to the flow{place}:\n  \
             models: {{ risk: {{ model: {} }} }}\n  \
             score: {{ levels: {{ medium: 0.05, high: 0.2, critical: 0.8 }} }}",
            crate::yaml::scalar(&manifest.name)
        ));
    }
}

/// Results of the command beside the trained model.
struct Written {
    hash: String,
    flow: Option<PathBuf>,
    definition: Option<FlowDefinition>,
    history: Option<HistoryReport>,
    latest: Option<Validation>,
    notes: Vec<String>,
    abstention: Option<AbstentionReport>,
    learning: Option<Learning>,
    /// Whether `--learning` would write a learning object.
    could_learn: bool,
}

/// Converts a text to a valid name; invalid characters become `-`.
pub fn plain_name(text: &str) -> String {
    let fits = |character: char| {
        let character = character.to_ascii_lowercase();
        let plain = character.is_ascii_alphanumeric() || "._-".contains(character);
        if plain { character } else { '-' }
    };
    let name: String = text.chars().map(fits).take(64).collect();
    let name = name.trim_start_matches(['.', '_', '-']);
    if name.is_empty() { "model".to_owned() } else { name.to_owned() }
}

/// Returns the file that keeps the cluster from numbering a model with the explicit version 1.
pub fn version_mark(explicit: Option<&str>) -> Option<(String, Vec<u8>)> {
    let version = explicit.filter(|version| *version == DEFAULT_MODEL_VERSION)?;
    Some((EXPLICIT_VERSION_FILE.to_owned(), format!("{version}\n").into_bytes()))
}

/// Writes a model's files, and removes those of a model that the folder held before. Other files
/// stay.
pub(super) fn write_model(folder: &Path, files: &ModelFiles) -> Result<(), Failure> {
    let mut earlier = Vec::new();
    if folder.join("model.json").is_file() {
        earlier.extend(ModelCard::FILES.into_iter().chain([CALIBRATION_FILE]).map(str::to_owned));
        earlier.push(EXPLICIT_VERSION_FILE.to_owned());
        earlier.extend(score::open(folder).iter().flat_map(|model| model.to_files().into_keys()));
    }
    let placed = files.iter().map(|(path, bytes)| (folder.join(path), bytes.as_slice()));
    data::write_together(&placed.collect::<Vec<_>>())?;
    earlier.retain(|name| !files.contains_key(name));
    if earlier.is_empty() {
        return Ok(());
    }
    // Only listed files are removed, because the earlier model's names are untrusted.
    for (_, path) in list_folder(folder)?.iter().filter(|(name, _)| earlier.contains(name)) {
        std::fs::remove_file(path).map_err(|error| Failure::new(data::unwritable(path, &error)))?;
    }
    Ok(())
}

fn print_trained(arguments: &TrainArgs, trained: &Trained, written: &Written, output: &Output) {
    let manifest = trained.model.manifest();
    let Written {
        hash,
        flow,
        definition,
        history,
        latest,
        notes,
        abstention,
        learning,
        could_learn,
    } = written;
    let card = arguments.card.clone().unwrap_or_else(|| arguments.out.join("card.html"));
    if output.is_json() {
        output.json(&json!({
            "model": manifest.name, "version": manifest.version, "content_hash": hash,
            "out": arguments.out, "flow": flow, "labels": manifest.labels,
            "positive_label": manifest.positive_label,
            "columns": manifest.columns, "notes": notes, "report": trained.report,
            "calibration": trained.model.calibration(), "abstention": abstention, "card": card,
            "history": history.as_ref().map(HistoryReport::to_json), "latest": latest,
            "training_period": manifest.training_period,
            "learning": learning.as_ref().map(|Learning { file, notes }| json!({ "file": file, "notes": notes })),
        }));
        return;
    }
    let rows = manifest.columns.iter();
    let rows = rows.map(|column| vec![column.name.clone(), kind_name(column.kind).to_owned()]);
    output.table(&["column", "read as"], rows.collect());
    if let Some(history) = history {
        history.print(output);
    }
    let report = &trained.report;
    for table in &report.tables {
        output.print(format!("{}:", table.title));
        let header: Vec<&str> = table.header.iter().map(String::as_str).collect();
        output.table(&header, table.rows.clone());
    }
    output.print(format!(
        "{} {} ({}) on {} rows, {} features, {} weights, best epoch {}",
        output.styled(GOOD, "Trained"),
        manifest.name,
        report.network,
        report.train_rows,
        report.features,
        report.weights,
        report.best_epoch,
    ));
    if let (ModelTask::Classification, Some(label)) = (manifest.task, &manifest.positive_label) {
        output.print(format!(
            "The risk is the probability of `{label}`; --positive-label names another label."
        ));
    }
    if let Some(validation) = &report.validation {
        let json = serde_json::to_value(validation).unwrap_or_default();
        print_measures("Validation", &json, output);
    }
    latest.iter().for_each(|latest| latest.print(output));
    if let Some(abstention) = abstention {
        abstention.print(output);
    }
    output.print(format!("Model folder: {}", arguments.out.display()));
    output.print(format!("Model card: {}", card.display()));
    if let Some(flow) = flow {
        output.print(format!("Flow: {}", flow.display()));
    }
    if let Some((definition, file)) = definition.as_ref().zip(flow.as_ref()) {
        print_use(definition, file, manifest, output);
        if manifest.levels.is_some() && manifest.levels != definition.score.levels.probabilities() {
            output.print("The flow keeps its own levels: --review-share replaces them.");
        }
    }
    if let Some([_, last]) = manifest.training_period {
        output.print(format!(
            "A backtest measures only the rows after {last}, which the model has not learnt."
        ));
    }

    if let Some(Learning { file, notes }) = learning {
        output.print(format!("Learning object: {}", file.display()));
        notes.iter().for_each(|note| output.print(note.clone()));
    } else if *could_learn {
        output.print("Nothing retrains this model. With --learning, nodes keep it up to date.");
    }
}

/// Returns the word for a kind of column.
pub const fn kind_name(kind: ColumnKind) -> &'static str {
    match kind {
        ColumnKind::Text => "text",
        ColumnKind::Number => "number",
        ColumnKind::Category => "category",
    }
}

/// Prints measures as a table. Nested values are omitted.
fn print_measures(title: &str, measures: &Json, output: &Output) {
    let format_value = |value: &Json| match value {
        Json::Number(number) if number.is_f64() => format!("{:.4}", number.as_f64().unwrap_or(0.0)),
        Json::Null => "-".to_owned(),
        other => other.to_string(),
    };
    let members = measures.as_object().into_iter().flatten();
    let plain = members.filter(|(_, value)| !value.is_object() && !value.is_array());
    let (names, cells): (Vec<&str>, Vec<String>) =
        plain.map(|(name, value)| (name.as_str(), format_value(value))).unzip();
    output.print(format!("{title}:"));
    output.table(&names, vec![cells]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_converted_to_valid_names() {
        for (text, expected) in [
            ("model", "model"),
            ("My Model", "my-model"),
            ("../x", "x"),
            ("", "model"),
            ("-", "model"),
        ] {
            assert_eq!(plain_name(text), expected);
        }
    }

    #[test]
    fn features_are_selected_by_name_or_all() {
        assert_eq!(selection(None), FeatureSelection::None);
        assert_eq!(selection(Some("all")), FeatureSelection::All);
        let columns = FeatureSelection::Columns(vec!["a".into(), "b".into()]);
        assert_eq!(selection(Some("a, b,")), columns);
    }
}
