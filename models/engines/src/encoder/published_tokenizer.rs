//! The tokenizer that transformers builds from the files of a folder, as one `tokenizer.json`.
//!
//! The published `tokenizer.json` has the settings of its last call. The classes of BERT and MPNet take
//! only its vocabulary, and everything else from `tokenizer_config.json` or their defaults.

use serde_json::{Map, Value as Json, json};

use super::config::CONFIG;
use super::origin::{Origin, TOKENIZER_FIELDS};
use super::settings::TRANSFORMER_CONFIG;
use super::tokenizer::{FILE_BYTES_MAX, TOKENIZER};
use crate::folder::{read_file, read_json};
use crate::{ModelFiles, NeuralError};

pub const TOKENIZER_CONFIG: &str = "tokenizer_config.json";
pub const SPECIAL_TOKENS: &str = "special_tokens_map.json";
pub const ADDED_TOKENS: &str = "added_tokens.json";
const WORD_PIECES: &str = "vocab.txt";
const BYTE_PAIRS: &str = "vocab.json";
const MERGES: &str = "merges.txt";
/// The files that replace a missing `tokenizer.json`.
pub const VOCABULARIES: [&str; 3] = [WORD_PIECES, BYTE_PAIRS, MERGES];

/// The fields that name special tokens, with the defaults of BERT, MPNet and RoBERTa.
const NAMED_TOKENS: [(&str, [&str; 3]); 7] = [
    ("unk_token", ["[UNK]", "[UNK]", "<unk>"]),
    ("cls_token", ["[CLS]", "<s>", "<s>"]),
    ("sep_token", ["[SEP]", "</s>", "</s>"]),
    ("pad_token", ["[PAD]", "<pad>", "<pad>"]),
    ("mask_token", ["[MASK]", "<mask>", "<mask>"]),
    ("bos_token", ["", "<s>", "<s>"]),
    ("eos_token", ["", "</s>", "</s>"]),
];

/// Class of a tokenizer in transformers.
#[derive(Clone, Copy, PartialEq)]
enum Class {
    Bert,
    Mpnet,
    Roberta,
    /// A class that takes `tokenizer.json` as it is.
    Plain,
}

/// A tokenizer with the length that its files state.
pub struct PublishedTokenizer {
    /// The content of `tokenizer.json`. It is the folder's own if no other file changes it.
    pub bytes: Vec<u8>,
    /// Number of tokens after which the library cuts a text.
    pub length: Option<u64>,
}

impl PublishedTokenizer {
    /// Reads the files of the tokenizer, and those settings of sentence-transformers that change it.
    pub fn read(files: &ModelFiles, origin: &mut Origin) -> Result<Self, NeuralError> {
        let mut names = VOCABULARIES.into_iter().chain([TOKENIZER]);
        let is_large = |name: &&str| files.get(*name).is_some_and(|it| it.len() > FILE_BYTES_MAX);
        if let Some(name) = names.find(is_large) {
            return Err(NeuralError::folder(name, format!("more than {FILE_BYTES_MAX} bytes")));
        }
        let own = origin.read(files, TOKENIZER)?;
        let mut config = origin.read_known(files, TOKENIZER_CONFIG, TOKENIZER_FIELDS)?;
        let sentence = origin.read(files, TRANSFORMER_CONFIG)?;
        let model = origin.read(files, CONFIG)?;
        let mut tokenizer =
            if own.is_null() { read_vocabulary(files, origin)? } else { own.clone() };
        let is_part = |name: &str| tokenizer[name].is_object() || tokenizer[name].is_null();
        if !(tokenizer["model"].is_object() && is_part("truncation") && is_part("pre_tokenizer")) {
            return Err(NeuralError::folder(TOKENIZER, "corrupted: save the tokenizer again"));
        }
        let stated = if config.is_null() && !own.is_null() {
            // The library `tokenizers` writes this file alone, and reads it as it is.
            if own["normalizer"]["lowercase"] == false {
                origin.notes.push(format!(
                    "texts keep their case as {TOKENIZER} says; without {TOKENIZER_CONFIG}, \
                     transformers would convert them to lower case"
                ));
            }
            own["truncation"]["max_length"].as_u64()
        } else {
            let class = find_class(&config, &model, origin);
            check_vocabulary(&tokenizer, class)?;
            let added = read_added_tokens(files, &mut config, origin)?;
            add_tokens(&mut tokenizer, added, &config, class);
            apply_class(&mut tokenizer, &config, class)?;
            apply_call(&mut tokenizer, &config, &model)?;
            if !own.is_null() && own["normalizer"] != tokenizer["normalizer"] {
                let note = format!("the `normalizer` follows {TOKENIZER_CONFIG}, not {TOKENIZER}");
                origin.notes.push(note);
            }
            config.get("model_max_length").unwrap_or(&config["max_len"]).as_u64()
        };
        if sentence["do_lower_case"] == true {
            lower_case_first(&mut tokenizer["normalizer"]);
        }
        let is_same = tokenizer == own;
        let bytes = files.get(TOKENIZER).filter(|_| is_same).cloned();
        let bytes = bytes.unwrap_or_else(|| tokenizer.to_string().into_bytes());
        Ok(Self { bytes, length: sentence["max_seq_length"].as_u64().or(stated) })
    }
}

/// Returns whether the last call of a tokenizer cut texts at a length.
pub fn has_length(tokenizer: &[u8], length: usize) -> bool {
    #[derive(serde::Deserialize)]
    struct Outline {
        truncation: Json,
    }
    serde_json::from_slice(tokenizer).is_ok_and(|it: Outline| it.truncation["max_length"] == length)
}

/// Returns a tokenizer whose last call has not the length of its model. The engines ignore that call.
/// Equal lengths thus mark a folder of an earlier release, which took its length from there.
pub fn drop_length(tokenizer: Vec<u8>, length: usize) -> Vec<u8> {
    if !has_length(&tokenizer, length) {
        return tokenizer;
    }
    let mut json: Json = serde_json::from_slice(&tokenizer).unwrap_or_default();
    let Some(own) = json.pointer_mut("/truncation/max_length") else { return tokenizer };
    *own = u32::MAX.into();
    json.to_string().into_bytes()
}

fn find_class(config: &Json, model: &Json, origin: &mut Origin) -> Class {
    // transformers ignores the class that a ModernBERT names.
    if model["model_type"] == "modernbert" {
        return Class::Plain;
    }
    let named = config["tokenizer_class"].as_str().or(model["tokenizer_class"].as_str());
    let name = named.or(model["model_type"].as_str()).unwrap_or_default().to_lowercase();
    match name.trim_end_matches("fast").trim_end_matches("tokenizer") {
        "bert" | "distilbert" | "electra" | "mobilebert" => Class::Bert,
        "mpnet" => Class::Mpnet,
        "roberta" => Class::Roberta,
        "pretrained" | "tokenizersbackend" | "xlmroberta" => Class::Plain,
        _ => {
            origin.doubts.extend(named.map(|name| format!("the `tokenizer_class` {name}")));
            Class::Plain
        }
    }
}

fn check_vocabulary(tokenizer: &Json, class: Class) -> Result<(), NeuralError> {
    let needed = if class == Class::Roberta { "BPE" } else { "WordPiece" };
    match tokenizer["model"]["type"].as_str() {
        Some(kind) if class != Class::Plain && kind != needed => Err(NeuralError::folder(
            TOKENIZER_CONFIG,
            format!(
                "the class of the tokenizer needs {needed}, and the vocabulary is {kind}: set \
                 `tokenizer_class` to PreTrainedTokenizerFast"
            ),
        )),
        _ => Ok(()),
    }
}

/// Returns a tokenizer that has only the vocabulary of the older files.
fn read_vocabulary(files: &ModelFiles, origin: &mut Origin) -> Result<Json, NeuralError> {
    let text = |name: &str| {
        let text = std::str::from_utf8(read_file(files, name)?);
        text.map_err(|_| NeuralError::folder(name, "corrupted: it is not UTF-8"))
    };
    let model = if files.contains_key(WORD_PIECES) {
        origin.files.push(WORD_PIECES.to_owned());
        let entry = |(id, line): (usize, &str)| (line.trim_end().to_owned(), Json::from(id));
        let vocabulary: Map<_, _> = text(WORD_PIECES)?.lines().enumerate().map(entry).collect();
        json!({
            "type": "WordPiece", "vocab": vocabulary, "continuing_subword_prefix": "##",
            "max_input_chars_per_word": 100,
        })
    } else if files.contains_key(BYTE_PAIRS) {
        origin.files.extend([BYTE_PAIRS, MERGES].map(str::to_owned));
        let merges = text(MERGES)?.lines().filter(|line| !line.starts_with("#version"));
        let vocabulary: Json = read_json(files, BYTE_PAIRS)?;
        json!({ "type": "BPE", "vocab": vocabulary, "merges": merges.collect::<Vec<_>>() })
    } else {
        return Err(missing());
    };
    Ok(json!({ "version": "1.0", "model": model }))
}

fn missing() -> NeuralError {
    let advice = "is missing: create it in Python with \
                  `AutoTokenizer.from_pretrained(DIR).save_pretrained(DIR)`";
    NeuralError::folder(TOKENIZER, advice)
}

/// Returns the text of a token, which is a string or an object with flags.
fn content(token: &Json) -> Option<&str> {
    token.as_str().or(token["content"].as_str())
}

/// Returns a special token of the configuration, or the default of the class.
fn named_token(config: &Json, class: Class, field: &str) -> Json {
    let defaults = NAMED_TOKENS.iter().find(|(name, _)| *name == field);
    let default = defaults.and_then(|(_, defaults)| defaults.get(class as usize).copied());
    config.get(field).cloned().unwrap_or_else(|| default.filter(|it| !it.is_empty()).into())
}

/// Returns an entry of `added_tokens`.
fn added_token(id: u64, token: &Json, is_special: bool) -> Json {
    let flag = |name: &str, default: bool| token[name].as_bool().unwrap_or(default);
    json!({
        "id": id, "content": content(token), "special": is_special,
        "single_word": flag("single_word", false), "lstrip": flag("lstrip", false),
        "rstrip": flag("rstrip", false), "normalized": flag("normalized", !is_special),
    })
}

/// Returns the added tokens that the configuration lists. Without that list the older files apply, and
/// their special tokens go into the configuration.
fn read_added_tokens(
    files: &ModelFiles,
    config: &mut Json,
    origin: &mut Origin,
) -> Result<Vec<Json>, NeuralError> {
    let (special, added) = (origin.read(files, SPECIAL_TOKENS)?, origin.read(files, ADDED_TOKENS)?);
    if let Some(listed) = config["added_tokens_decoder"].as_object() {
        let entry = |(id, token): (&String, &Json)| {
            Some(added_token(id.parse().ok()?, token, token["special"] == true))
        };
        return Ok(listed.iter().filter_map(entry).collect());
    }
    for (field, token) in special.as_object().into_iter().flatten() {
        config[field] = token.clone();
    }
    if files.contains_key(TOKENIZER) {
        return Ok(Vec::new());
    }
    let special = special_tokens(config, Class::Plain);
    let entry = |(text, id): (&String, &Json)| {
        let is_special = special.iter().any(|token| content(token) == Some(text.as_str()));
        Some(added_token(id.as_u64()?, &Json::from(text.as_str()), is_special))
    };
    Ok(added.as_object().into_iter().flatten().filter_map(entry).collect())
}

fn special_tokens(config: &Json, class: Class) -> Vec<Json> {
    let mut tokens = NAMED_TOKENS.map(|(field, _)| named_token(config, class, field)).to_vec();
    for further in [&config["additional_special_tokens"], &config["extra_special_tokens"]] {
        tokens.extend(further.as_array().into_iter().flatten().cloned());
        tokens.extend(further.as_object().into_iter().flat_map(Map::values).cloned());
    }
    tokens
}

/// Joins the tokens that the tokenizer finds in a text before it splits the rest.
fn add_tokens(tokenizer: &mut Json, listed: Vec<Json>, config: &Json, class: Class) {
    let own = tokenizer["added_tokens"].as_array().cloned().unwrap_or_default();
    let special = special_tokens(config, class).into_iter().filter_map(|token| {
        let id = tokenizer["model"]["vocab"][content(&token)?].as_u64()?;
        Some(added_token(id, &token, true))
    });
    // The sort is stable, so the first source of an id stays.
    let mut tokens: Vec<Json> = listed.into_iter().chain(own).chain(special).collect();
    tokens.sort_by_key(|token| token["id"].as_u64());
    tokens.dedup_by_key(|token| token["id"].as_u64());
    tokenizer["added_tokens"] = tokens.into();
}

/// Builds the steps around the vocabulary as the class does.
fn apply_class(tokenizer: &mut Json, config: &Json, class: Class) -> Result<(), NeuralError> {
    if class == Class::Plain {
        // Only the older files give a model without any step.
        return if tokenizer.get("pre_tokenizer").is_some() { Ok(()) } else { Err(missing()) };
    }
    let find = |field: &str| {
        let token = named_token(config, class, field);
        let text = content(&token).unwrap_or_default();
        let mut added = tokenizer["added_tokens"].as_array().into_iter().flatten();
        let id = added.find(|it| it["content"] == text).and_then(|it| it["id"].as_u64());
        let detail = format!("the `{field}` {text:?} is not in the vocabulary: name one that is");
        id.map(|id| (text.to_owned(), id)).ok_or(NeuralError::folder(TOKENIZER_CONFIG, detail))
    };
    let (first, separator) = (find("cls_token")?, find("sep_token")?);
    let flag = |field: &str, default: bool| config[field].as_bool().unwrap_or(default);
    let has_prefix = class == Class::Roberta && flag("add_prefix_space", false);
    if class == Class::Roberta {
        tokenizer["pre_tokenizer"] = json!({
            "type": "ByteLevel", "add_prefix_space": has_prefix, "trim_offsets": true,
            "use_regex": true,
        });
        tokenizer["normalizer"] = Json::Null;
    } else {
        tokenizer["model"]["unk_token"] = find("unk_token")?.0.into();
        tokenizer["pre_tokenizer"] = json!({ "type": "BertPreTokenizer" });
        tokenizer["normalizer"] = json!({
            "type": "BertNormalizer", "clean_text": true, "lowercase": flag("do_lower_case", true),
            "handle_chinese_chars": flag("tokenize_chinese_chars", true),
            "strip_accents": config["strip_accents"],
        });
    }
    tokenizer["post_processor"] = if class == Class::Bert {
        bert_template(&first, &separator)
    } else {
        json!({
            "type": "RobertaProcessing", "cls": first, "sep": separator, "trim_offsets": true,
            "add_prefix_space": has_prefix,
        })
    };
    Ok(())
}

fn bert_template(first: &(String, u64), separator: &(String, u64)) -> Json {
    let token = |text: &str, kind: u8| json!({ "SpecialToken": { "id": text, "type_id": kind } });
    let text = |name: &str, kind: u8| json!({ "Sequence": { "id": name, "type_id": kind } });
    let entry = |(text, id): &(String, u64)| {
        (text.clone(), json!({ "id": text, "ids": [id], "tokens": [text] }))
    };
    let (start, end) = (&first.0, &separator.0);
    let pair = [token(start, 0), text("A", 0), token(end, 0), text("B", 1), token(end, 1)];
    json!({
        "type": "TemplateProcessing", "single": pair[..3], "pair": pair,
        "special_tokens": Map::from_iter([first, separator].map(entry)),
    })
}

/// Applies what a call with `truncation=True` sets: how it cuts, and whether a pair has two types.
fn apply_call(tokenizer: &mut Json, config: &Json, model: &Json) -> Result<(), NeuralError> {
    let is_left = match config["truncation_side"].as_str() {
        None => tokenizer["truncation"]["direction"] == "Left",
        Some(side @ ("left" | "right")) => side == "left",
        Some(other) => {
            let detail = format!("`truncation_side` is {other:?}: write left or right");
            return Err(NeuralError::folder(TOKENIZER_CONFIG, detail));
        }
    };
    let own = &tokenizer["truncation"];
    let is_longest_first = own.is_null() || own["strategy"] == "LongestFirst";
    if is_left != (own["direction"] == "Left") || !is_longest_first {
        // The engines replace this length.
        tokenizer["truncation"] = json!({
            "direction": if is_left { "Left" } else { "Right" }, "strategy": "LongestFirst",
            "max_length": 512, "stride": 0,
        });
    }
    let inputs = config["model_input_names"].as_array();
    let has_one_type = inputs.is_some_and(|names| names.iter().all(|it| it != "token_type_ids"));
    if has_one_type && model["model_type"] == "bert" {
        let pair = tokenizer.pointer_mut("/post_processor/pair").and_then(Json::as_array_mut);
        let pieces = pair.into_iter().flatten().filter_map(Json::as_object_mut);
        for kind in pieces.flat_map(Map::values_mut).filter_map(|it| it.get_mut("type_id")) {
            *kind = 0.into();
        }
    }
    Ok(())
}

/// Puts a conversion to lower case before the other steps, as sentence-transformers does.
fn lower_case_first(normalizer: &mut Json) {
    let step = json!({ "type": "Lowercase" });
    if normalizer["normalizers"][0] != step {
        let steps: Vec<Json> =
            [step, normalizer.take()].into_iter().filter(|it| !it.is_null()).collect();
        *normalizer = json!({ "type": "Sequence", "normalizers": steps });
    }
}
