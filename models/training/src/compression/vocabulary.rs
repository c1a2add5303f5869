//! Pruning of a WordPiece or BPE vocabulary to the tokens of a corpus.
//!
//! The texts of the corpus keep their tokens. Single characters stay too, so any other word is spelled
//! in smaller pieces and does not become unknown.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_config::model::ModelRow;
use verdict_engines::encoder::TextEncoder;
use verdict_engines::encoder::config::CONFIG;
use verdict_engines::encoder::tokenizer::{TOKENIZER, guarded};
use verdict_engines::encoder::weights::{Array, Weights};
use verdict_engines::folder::read_json;
use verdict_engines::{ModelFiles, NeuralError, features};

/// Removes the other tokens from the tokenizer, the configuration and the table of words.
pub fn prune(
    encoder: &TextEncoder,
    corpus: &[ModelRow],
    sources: &mut ModelFiles,
    weights: &mut Weights,
) -> Result<(), NeuralError> {
    let mut json: Json = read_json(sources, TOKENIZER)?;
    if !json["model"]["vocab"].is_object() {
        return Err(NeuralError::folder(TOKENIZER, "only WordPiece and BPE can be pruned"));
    }
    let tokenizer = &encoder.splitter.tokenizer;
    let prefix = json["model"]["continuing_subword_prefix"].as_str().unwrap_or_default().to_owned();
    let mut kept = find_needed(encoder, corpus, &json, &prefix)?;
    // The ids of the two parts of a merge, and of its result.
    let ids_of = |merge: &Json| {
        let spaced = merge.as_str().and_then(|text| text.split_once(' '));
        let (left, right) = spaced.or(merge[0].as_str().zip(merge[1].as_str()))?;
        let joined = format!("{left}{}", right.strip_prefix(&prefix).unwrap_or(right));
        let [left, right, joined] =
            [left, right, &joined].map(|token| tokenizer.token_to_id(token));
        Some(([left?, right?], joined?))
    };
    if let Some(merges) = json.pointer_mut("/model/merges").and_then(Json::as_array_mut) {
        let mut parts: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for (pair, joined) in merges.iter().filter_map(ids_of) {
            parts.entry(joined).or_default().extend(pair);
        }
        let mut waiting: Vec<u32> = kept.iter().copied().collect();
        while let Some(id) = waiting.pop() {
            kept.insert(id);
            waiting.extend(parts.remove(&id).unwrap_or_default());
        }
        merges.retain(|merge| ids_of(merge).is_some_and(|(_, joined)| kept.contains(&joined)));
    }
    let numbers: BTreeMap<u64, usize> = kept.iter().map(|id| u64::from(*id)).zip(0..).collect();
    if let Some(tokens) = json["model"]["vocab"].as_object_mut() {
        tokens.retain(|_, id| id.as_u64().is_some_and(|id| numbers.contains_key(&id)));
        tokens.values_mut().for_each(|id| renumber(id, &numbers));
    }
    renumber_added(&mut json, &numbers);
    let mut config: Json = read_json(sources, CONFIG)?;
    config["vocab_size"] = kept.len().into();
    sources.insert(TOKENIZER.to_owned(), json.to_string().into_bytes());
    sources.insert(CONFIG.to_owned(), format!("{config:#}").into_bytes());
    weights.0.entry(encoder.packed.config.family.words().to_owned()).and_modify(|table| {
        let rows: Vec<f32> = kept.iter().flat_map(|id| table.row(*id as usize)).collect();
        *table = Array::new(table.dtype, &[kept.len(), encoder.width()], &rows);
    });
    Ok(())
}

/// Returns the ids of the corpus, of special tokens and of single characters.
fn find_needed(
    encoder: &TextEncoder,
    corpus: &[ModelRow],
    json: &Json,
    prefix: &str,
) -> Result<BTreeSet<u32>, NeuralError> {
    let tokenizer = &encoder.splitter.tokenizer;
    let mut kept: BTreeSet<u32> = tokenizer.get_added_tokens_decoder().into_keys().collect();
    for (token, id) in tokenizer.get_vocab(true) {
        let is_character = token.strip_prefix(prefix).unwrap_or(&token).chars().count() == 1;
        // The id of the padding is also a position, so it must not move.
        let is_before_padding = id <= encoder.packed.config.padding_id;
        if is_character || is_before_padding || json["model"]["unk_token"] == token {
            kept.insert(id);
        }
    }
    kept.extend(encoder.tokenize("", Some("")).iter().flat_map(|pair| pair.ids()));
    for text in corpus.iter().flatten().filter_map(features::text).chain([""]) {
        let encoding = guarded(|| tokenizer.encode_fast(text, true));
        kept.extend(encoding.map_err(NeuralError::input)?.get_ids());
    }
    Ok(kept)
}

fn renumber_added(json: &mut Json, numbers: &BTreeMap<u64, usize>) {
    for key in ["added_tokens", "post_processor"] {
        json.get_mut(key).into_iter().for_each(|part| renumber(part, numbers));
    }
    json["padding"] = Json::Null;
}

/// Replaces every number by its new id, except the types of tokens.
fn renumber(json: &mut Json, numbers: &BTreeMap<u64, usize>) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(|item| renumber(item, numbers)),
        Json::Object(members) => {
            let others = members.iter_mut().filter(|(key, _)| *key != "type_id");
            others.for_each(|(_, member)| renumber(member, numbers));
        }
        _ => {
            if let Some(new) = json.as_u64().and_then(|id| numbers.get(&id)) {
                *json = (*new).into();
            }
        }
    }
}
