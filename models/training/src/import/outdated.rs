//! Signs in a model folder that a new import of its original would give other scores.
//!
//! A folder keeps its scores, because decisions were recorded with them.

use verdict_config::model::ModelManifest;
use verdict_engines::encoder::config::Config;
use verdict_engines::encoder::published_tokenizer::has_length;
use verdict_engines::encoder::settings::{SETTINGS, Settings};
use verdict_engines::engine::onnx::{
    self, BINDING, Binding, GRAPH, InputForm, OutputForm, TOKENIZER,
};
use verdict_engines::engine::trees::{self, TreeModel};
use verdict_engines::folder::{read_json, read_manifest};
use verdict_engines::onnx::GraphFile;
use verdict_engines::{Model, ModelFiles};
use verdict_trees::inputs::Encoding;
use verdict_trees::{Node, Test};

use super::onnx::{columns::find_missing_categories, encoder::DEFAULT_LENGTH_MAX, is_regressor};

/// Returns the reasons why a new import can score otherwise, as sentences without a full stop. A
/// folder that was not imported or does not open has none.
#[must_use]
pub fn find_outdated(files: &ModelFiles) -> Vec<String> {
    let manifest = read_manifest(files).ok().filter(|manifest| manifest.verified.is_some());
    let found = manifest.and_then(|manifest| match manifest.network.as_str() {
        trees::NAME => Some(find_in_trees(Model::from_files(files).ok()?.engine_as()?, &manifest)),
        onnx::NETWORK => find_in_graph(files),
        _ => {
            let settings: Settings = read_json(files, SETTINGS).ok()?;
            find_in_tokenizer(files, settings.max_tokens, Config::read(files).ok()?.tokens_max())
        }
    });
    found.unwrap_or_default()
}

fn find_in_trees(
    TreeModel { forest, inputs, .. }: &TreeModel,
    manifest: &ModelManifest,
) -> Vec<String> {
    let name = |column: usize| &manifest.columns[column].name;
    let mut reasons = Vec::new();
    if inputs.synonyms.is_empty() {
        reasons.extend(inputs.find_synonyms(forest).iter().map(|synonym| {
            let name = name(synonym.column);
            format!(
                "column `{name}` knows only one spelling of booleans, numbers or a missing value"
            )
        }));
    }
    if !inputs.missing_is_empty && inputs.columns.iter().any(Encoding::has_empty) {
        reasons.push("a missing category does not count as the learnt empty text".to_owned());
    }
    for node in forest.parts().trees.iter().flat_map(|tree| &tree.nodes) {
        if let Node::Split { feature, test: Test::OneOf(tested), .. } = node
            && let Some(Encoding::Codes(codes) | Encoding::NumberCodes(codes)) =
                inputs.columns.get(*feature as usize)
            && tested.last().is_some_and(|last| *last as usize >= codes.len())
        {
            let name = name(*feature as usize);
            reasons.push(format!("column `{name}` has fewer categories than the trees test"));
        }
    }
    reasons.sort();
    reasons.dedup();
    reasons
}

/// A last call with the model's `longest` text was not shortened by its caller, so it is no sign.
fn find_in_tokenizer(files: &ModelFiles, length: usize, longest: usize) -> Option<Vec<String>> {
    (length < longest && has_length(files.get(TOKENIZER)?, length)).then(|| {
        vec![format!(
            "its limit of {length} tokens is that of the last call in {TOKENIZER}, which the \
             original's other files can replace"
        )]
    })
}

fn find_in_graph(files: &ModelFiles) -> Option<Vec<String>> {
    let Binding { input, output, meaning } = read_json(files, BINDING).ok()?;
    let layout = match input {
        InputForm::Table(layout) => layout,
        InputForm::Tokens { length_max, .. } => {
            return find_in_tokenizer(files, length_max, DEFAULT_LENGTH_MAX as usize);
        }
    };
    let file = GraphFile::read(files.get(GRAPH)?).ok()?;
    let mut reasons = Vec::new();
    if let Some(name) = find_missing_categories(&file).first().filter(|_| !layout.learnt_missing) {
        reasons.push(format!("a missing category does not count as the graph's `{name}`"));
    }
    if matches!(meaning, OutputForm::Logits) && is_regressor(&file, &output) {
        reasons.push("the value of a regression counts as a logit".to_owned());
    }
    Some(reasons)
}
