//! Import of ONNX files: the choice of inputs and output, and the meaning of that output.

pub(super) mod columns;
pub(super) mod encoder;

use verdict_config::model::{ModelManifest, ModelTask};
use verdict_engines::encoder::config::CONFIG;
use verdict_engines::encoder::published_tokenizer::drop_length;
use verdict_engines::engine::onnx::{
    BINDING, Binding, BoundGraph, GRAPH, InputForm, NETWORK, OnnxModel, OutputForm, TOKEN_IDS,
    TOKENIZER, are_probabilities, invalid,
};
use verdict_engines::onnx::{self, Data, GraphFile, Tensor, ensure};
use verdict_engines::{Model, ModelFiles, NeuralError};
use verdict_trees::foreign::warn_if_newer;

use super::{Doubts, ImportOptions, ImportTask, Imported, check_encoder_options};

/// Parts of the names of outputs with scores, best first.
const SCORE_NAMES: [&str; 3] = ["prob", "logit", "score"];
/// Parts of the names of outputs with vectors, best first.
const VECTOR_NAMES: [&str; 3] = ["sentence_embedding", "last_hidden_state", "embed"];
/// Newest release of skl2onnx that `scripts/verify-imports` has passed.
const SKL2ONNX_TESTED: &str = "1.20";
/// Operators that move the values of their first input without a change.
const MOVING: [&str; 9] =
    ["Identity", "Cast", "Reshape", "Flatten", "Squeeze", "Unsqueeze", "Gather", "Slice", "Clip"];

/// Imports a graph. `files` are those beside it, of which an encoder needs some.
pub fn import(
    bytes: &[u8],
    files: &ModelFiles,
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    let file = GraphFile::read(bytes).map_err(invalid)?;
    let mut notes = Vec::new();
    let output = choose_output(&file, options.task, &mut notes).map_err(invalid)?;
    doubts.add_unknown_keys(&onnx::unknown_attributes(&file, output));
    if file.producer == "skl2onnx" {
        notes.extend(warn_if_newer(file.producer, file.producer_version, SKL2ONNX_TESTED));
        let mut values = file.nodes.iter().flat_map(|node| &node.outputs);
        if values.any(|name| name.starts_with("nearest_x_index")) {
            let note = "skl2onnx turns an isotonic calibration into steps, so the scores differ \
                        from those of scikit-learn";
            notes.push(note.to_owned());
        }
    }
    let is_encoder = file.inputs.iter().any(|input| input.name == TOKEN_IDS);
    let (columns, input) = match is_encoder {
        true => encoder::bind(files, options, &mut notes)?,
        false => columns::bind(&file, options, &mut notes).map_err(invalid)?,
    };
    let mut manifest = ModelManifest::new(ModelTask::Classification, NETWORK, columns);
    let mut binding = Binding { input, output: output.to_owned(), meaning: OutputForm::Logits };
    let bound = BoundGraph::new(&file, &binding, &manifest, files)?;
    // The longest text shows whether every text fits the budget and the table of positions.
    let trials = [bound.try_row(1)?.0, try_second_row(&bound, is_encoder)?];
    let has_tokens = is_encoder && trials[0].shape().len() == 3;
    let has_vectors = has_tokens || VECTOR_NAMES.iter().any(|part| output.contains(part));
    if !has_tokens && trials[0].data().len() != trials[1].data().len() {
        return Err(invalid(format!(
            "the number of values in `{output}` depends on the row: export a model that classifies \
             or embeds a whole row"
        )));
    }
    if has_tokens && names_logits(output) && options.task.is_none() {
        doubts.add(format!(
            "`{output}` has scores of each token: to pool them, give --task embedding"
        ));
    }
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
    } else if is_regressor(&file, output) && trials[0].data().len() == 1 && options.task.is_none() {
        (manifest.task, binding.meaning) = (ModelTask::Regression, OutputForm::Value);
        // skl2onnx leaves out the exponential function of a Poisson loss, for example.
        doubts
            .add(format!("`{output}` is the value of a regression, which exporters can get wrong"));
    } else {
        let outputs = trials[0].data().len();
        let (own, has_several) =
            if is_encoder { encoder::labels(files, outputs)? } else { (own_labels(&file), false) };
        binding.meaning = match has_several {
            true => several_labels_form(&file, output, &mut notes, doubts),
            false => score_form(&file, output, &trials, &mut notes).map_err(invalid)?,
        };
        let is_stated = options.task.is_some() || last_operator(&file, output) == "LogSoftmax";
        if matches!(binding.meaning, OutputForm::Logits) && !is_stated {
            if is_encoder && !files.contains_key(CONFIG) {
                doubts.add(format!(
                    "the graph does not show which function turns `{output}` into scores: put its \
                     {CONFIG} beside it, or give --task classification for one label a text"
                ));
            } else if !is_encoder && !names_logits(output) {
                doubts.add(format!(
                    "the graph does not show whether `{output}` has logits or the values of a \
                     regression: for logits, give --task classification"
                ));
            }
        }
        manifest.labels = options.labels_for(outputs.max(2), own)?;
    }
    let embeds = manifest.task == ModelTask::Embedding;
    check_encoder_options(options, [has_tokens, embeds, is_encoder])?;
    let mut own = ModelFiles::from([
        (GRAPH.to_owned(), bytes.to_vec()),
        (BINDING.to_owned(), serde_json::to_vec_pretty(&binding).unwrap_or_default()),
    ]);
    if let (InputForm::Tokens { length_max, .. }, Some(tokenizer)) =
        (&binding.input, files.get(TOKENIZER))
    {
        own.insert(TOKENIZER.to_owned(), drop_length(tokenizer.clone(), *length_max));
    }
    let engine = OnnxModel::new(bound, binding.meaning, &manifest, own)?;
    let model = Model::new(manifest, engine);
    Ok(Imported { model, notes })
}

/// Runs a row of zeros, or the longest text. A short text has run, so the length causes a failure.
fn try_second_row(bound: &BoundGraph, is_encoder: bool) -> Result<Tensor, NeuralError> {
    match bound.try_row(if is_encoder { i16::MAX } else { 0 }) {
        Ok((output, _)) => Ok(output),
        Err(NeuralError::Folder { detail, .. }) if is_encoder => Err(invalid(format!(
            "the graph cannot read a text of the full length ({detail}): give a lower \
             --max-tokens, such as 512 or 128"
        ))),
        Err(error) => Err(error),
    }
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

fn names_logits(output: &str) -> bool {
    output.to_lowercase().contains("logit")
}

/// Returns whether an output is the value of regression trees. Exporters also build classifiers from
/// such trees, but name their outputs or end them with a function that gives probabilities.
pub(super) fn is_regressor(file: &GraphFile<'_>, output: &str) -> bool {
    let nodes = onnx::needed_nodes(file, output);
    nodes.iter().any(|node| node.operator == "TreeEnsembleRegressor")
        && !matches!(last_operator(file, output), "Sigmoid" | "Softmax" | "ZipMap")
        && !output.to_lowercase().contains("prob")
        && !names_logits(output)
}

/// Decides whether the labels of an output, which do not exclude each other, still need a sigmoid.
fn several_labels_form(
    file: &GraphFile<'_>,
    output: &str,
    notes: &mut Vec<String>,
    doubts: &mut Doubts,
) -> OutputForm {
    let operator = last_operator(file, output);
    let are_logits = operator != "Sigmoid";
    if are_logits && (operator.ends_with("Softmax") || !names_logits(output)) {
        doubts.add(format!("the graph does not show whether `{output}` has logits"));
    }
    notes.push("each label has a score of its own, so they do not add up to 1".to_owned());
    OutputForm::SeveralLabels { are_logits }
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
        !(operator.ends_with("Regressor")
            || is_regressor(file, output)
            || (is_from_scikit && is_single)),
        "the model is no classifier. Of regressors, Verdict imports trees with one output, without \
         --task"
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
