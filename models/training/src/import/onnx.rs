//! Import of ONNX files: the choice of inputs and output, and the meaning of that output.

mod columns;
mod encoder;

use verdict_config::model::{ModelManifest, ModelTask};
use verdict_engines::engine::onnx::{
    BINDING, Binding, BoundGraph, GRAPH, NETWORK, OnnxModel, OutputForm, TOKEN_IDS, TOKENIZER,
    are_probabilities, invalid,
};
use verdict_engines::onnx::{self, Data, GraphFile, Tensor, ensure};
use verdict_engines::{Model, ModelFiles, NeuralError};

use super::{ImportOptions, ImportTask, Imported, check_encoder_options};

/// Parts of the names of outputs with scores, best first.
const SCORE_NAMES: [&str; 3] = ["prob", "logit", "score"];
/// Parts of the names of outputs with vectors, best first.
const VECTOR_NAMES: [&str; 3] = ["sentence_embedding", "last_hidden_state", "embed"];
/// Operators that move the values of their first input without a change.
const MOVING: [&str; 9] =
    ["Identity", "Cast", "Reshape", "Flatten", "Squeeze", "Unsqueeze", "Gather", "Slice", "Clip"];

/// Imports a graph. `files` are those beside it, of which an encoder needs some.
pub fn import(
    bytes: &[u8],
    files: &ModelFiles,
    options: &ImportOptions,
) -> Result<Imported, NeuralError> {
    let file = GraphFile::read(bytes).map_err(invalid)?;
    let mut notes = Vec::new();
    let output = choose_output(&file, options.task, &mut notes).map_err(invalid)?;
    let is_encoder = file.inputs.iter().any(|input| input.name == TOKEN_IDS);
    let (columns, input) = match is_encoder {
        true => encoder::bind(files, options, &mut notes)?,
        false => columns::bind(&file, options, &mut notes).map_err(invalid)?,
    };
    let mut manifest = ModelManifest::new(ModelTask::Classification, NETWORK, columns);
    let mut binding = Binding { input, output: output.to_owned(), meaning: OutputForm::Logits };
    let bound = BoundGraph::new(&file, &binding, &manifest, files)?;
    // The longest text shows whether every text fits the budget and the table of positions.
    let trials = [bound.try_row(1)?.0, bound.try_row(if is_encoder { i16::MAX } else { 0 })?.0];
    let has_tokens = is_encoder && trials[0].shape().len() == 3;
    let has_vectors = has_tokens || VECTOR_NAMES.iter().any(|part| output.contains(part));
    if options.task.map_or(has_vectors, |task| task == ImportTask::Embedding) {
        manifest.task = ModelTask::Embedding;
        binding.meaning = match has_tokens {
            true => encoder::pooling(files, &options.encoder, &mut notes)?,
            false => OutputForm::Embedding {
                pooling: None,
                normalised: options.encoder.normalise == Some(true),
            },
        };
    } else if has_tokens {
        return Err(invalid(format!(
            "`{output}` has a vector for each token: use --task embedding"
        )));
    } else {
        binding.meaning = score_form(&file, output, &trials, &mut notes).map_err(invalid)?;
        let own = if is_encoder { encoder::labels(files)? } else { own_labels(&file) };
        manifest.labels = options.labels_for(trials[0].data().len().max(2), own)?;
    }
    let embeds = manifest.task == ModelTask::Embedding;
    check_encoder_options(options, [has_tokens, embeds, is_encoder])?;
    let mut own = ModelFiles::from([
        (GRAPH.to_owned(), bytes.to_vec()),
        (BINDING.to_owned(), serde_json::to_vec_pretty(&binding).unwrap_or_default()),
    ]);
    own.extend(
        files.get(TOKENIZER).filter(|_| is_encoder).map(|it| (TOKENIZER.into(), it.clone())),
    );
    let engine = OnnxModel::new(bound, binding.meaning, &manifest, own)?;
    Ok(Imported { model: Model::new(manifest, engine), notes })
}

fn choose_output<'a>(
    file: &GraphFile<'a>,
    task: Option<ImportTask>,
    notes: &mut Vec<String>,
) -> onnx::Result<&'a str> {
    let wanted = match task {
        Some(ImportTask::Embedding) => VECTOR_NAMES.to_vec(),
        Some(ImportTask::Classification | ImportTask::Pair) => SCORE_NAMES.to_vec(),
        None => [SCORE_NAMES, VECTOR_NAMES].concat(),
    };
    let outputs = || file.outputs.iter().copied().filter(|name| !name.ends_with("label"));
    let named =
        wanted.iter().find_map(|part| outputs().find(|it| it.to_lowercase().contains(part)));
    let chosen = named.or_else(|| outputs().next()).or(file.outputs.first().copied());
    let chosen = chosen.ok_or("the graph has no output")?;
    let others: Vec<&str> = outputs().filter(|name| *name != chosen).collect();
    if !others.is_empty() {
        notes.push(format!("the model uses the output `{chosen}`, and not {}", others.join(", ")));
    }
    Ok(chosen)
}

/// Returns the operator that computes the values of an output.
fn last_operator<'a>(file: &GraphFile<'a>, mut output: &'a str) -> &'a str {
    for node in file.nodes.iter().rev() {
        match node.inputs.first() {
            _ if !node.outputs.contains(&output) => {}
            Some(input) if MOVING.contains(&node.operator) => output = input,
            _ => return node.operator,
        }
    }
    ""
}

/// Decides whether an output has probabilities or logits.
fn score_form(
    file: &GraphFile<'_>,
    output: &str,
    trials: &[Tensor; 2],
    notes: &mut Vec<String>,
) -> onnx::Result<OutputForm> {
    let operator = last_operator(file, output);
    let is_real = matches!(trials[0].data(), Data::Float(_) | Data::Double(_));
    ensure!(
        is_real,
        "`{output}` has labels and no scores: export the model with its probabilities"
    );
    let is_single = trials[0].data().len() == 1;
    let is_from_scikit = file.producer == "skl2onnx";
    ensure!(
        !(operator.ends_with("Regressor") || (is_from_scikit && is_single)),
        "the model is no classifier, and Verdict needs probabilities of labels"
    );
    let mut rows = vec![trials[0].data().to_numbers()?, trials[1].data().to_numbers()?];
    rows.retain(|row| row.iter().all(|value| value.is_finite()));
    ensure!(
        !rows.is_empty(),
        "`{output}` is not a number for rows of 0 and of 1: check the weights"
    );
    let fits = rows.iter().all(|row| are_probabilities(row));
    let is_declared = is_from_scikit
        || matches!(operator, "Sigmoid" | "Softmax" | "ZipMap")
        || (output.contains("prob") && !output.contains("log"));
    if fits && (is_declared || !is_single) {
        return Ok(OutputForm::Probabilities);
    }
    ensure!(
        !is_declared,
        "the values of `{output}` are not probabilities that add up to 1. Export a classifier that \
         has `predict_proba`, such as CalibratedClassifierCV, or use --task embedding"
    );
    let function = if is_single { "the logistic function" } else { "a softmax" };
    notes.push(format!("`{output}` counts as logits, and {function} gives the scores"));
    Ok(OutputForm::Logits)
}

/// Returns the labels in a graph. The classifiers inside an ensemble have only positions.
fn own_labels(file: &GraphFile<'_>) -> Vec<String> {
    let find = |ending: &str| {
        let mut nodes = file.nodes.iter().rev();
        nodes.find(|node| node.operator.ends_with(ending))?.list("classlabels_")
    };
    let constant = file.constants.iter().find(|(name, _)| *name == "classes");
    let constant = constant.map(|(_, tensor)| tensor.data().clone());
    let labels = find("ZipMap").or(constant).or_else(|| find("Classifier"));
    match labels.filter(|labels| labels.len() <= verdict_engines::dataset::LABELS_MAX) {
        Some(Data::Text(labels)) => labels.iter().map(ToString::to_string).collect(),
        Some(Data::Integer(labels)) => labels.iter().map(ToString::to_string).collect(),
        _ => Vec::new(),
    }
}
