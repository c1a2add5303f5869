//! The small files of a Hugging Face folder, and the fields that they may have.
//!
//! A field that Verdict does not know may change the result in the original's library. Only golden
//! rows can show that it does not.

use serde_json::Value as Json;

use super::settings::EncoderOptions;
use crate::folder::read_json;
use crate::{ModelFiles, NeuralError};

/// The newest releases whose results the importer was compared with.
pub const TRANSFORMERS: (&str, [u64; 2]) = ("transformers", [5, 27]);
pub const SENTENCE_TRANSFORMERS: (&str, [u64; 2]) = ("sentence-transformers", [6, 3]);

/// Fields of `config.json`: those that the importer reads, those that the shapes of the weights
/// confirm, and those for training, generation and bookkeeping.
pub const MODEL_FIELDS: &str = "model_type architectures vocab_size hidden_size dim \
    intermediate_size hidden_dim num_hidden_layers n_layers num_attention_heads n_heads \
    max_position_embeddings type_vocab_size pad_token_id layer_norm_eps hidden_act activation \
    position_embedding_type is_decoder id2label problem_type tokenizer_class transformers_version \
    sentence_transformers sbert_ce_default_activation_function \
    num_labels _num_labels label2id embedding_size relative_attention_num_buckets pruned_heads \
    sinusoidal_pos_embds add_cross_attention=false is_encoder_decoder=false \
    attention_probs_dropout_prob hidden_dropout_prob classifier_dropout dropout attention_dropout \
    qa_dropout seq_classif_dropout initializer_range gradient_checkpointing finetuning_task \
    tie_weights_ tie_word_embeddings tie_encoder_decoder chunk_size_feed_forward use_cache \
    output_past output_attentions output_hidden_states return_dict torchscript use_bfloat16 \
    tf_legacy_loss dtype torch_dtype _name_or_path name_or_path _commit_hash attn_implementation \
    _attn_implementation_autoset bos_token_id eos_token_id eos_token_ids sep_token_id \
    directionality pooler_fc_size pooler_num_attention_heads pooler_num_fc_layers \
    pooler_size_per_head pooler_type do_sample early_stopping length_penalty max_length min_length \
    no_repeat_ngram_size num_beams num_return_sequences repetition_penalty temperature top_k top_p";

/// Further fields of ModernBERT's `config.json`, in the same order.
pub const MODERN_BERT_FIELDS: &str = "hidden_activation norm_eps layer_types local_attention \
    global_attn_every_n_layers rope_parameters global_rope_theta local_rope_theta attention_bias \
    mlp_bias norm_bias classifier_bias classifier_pooling classifier_activation is_causal=false \
    causal_mask=false decoder_bias embedding_dropout mlp_dropout initializer_cutoff_factor \
    deterministic_flash_attn reference_compile repad_logits_with_grad sparse_prediction \
    sparse_pred_ignore_index cls_token_id mask_token_id";

/// Fields of `tokenizer_config.json`: those that the importer reads, those that a call of the
/// tokenizer sets anew or that its fast version ignores, and those for decoding and bookkeeping.
pub const TOKENIZER_FIELDS: &str = "tokenizer_class model_max_length max_len truncation_side \
    do_lower_case strip_accents tokenize_chinese_chars add_prefix_space model_input_names \
    added_tokens_decoder additional_special_tokens extra_special_tokens bos_token eos_token \
    unk_token sep_token pad_token cls_token mask_token split_special_tokens=false \
    max_length stride truncation truncation_strategy padding padding_side pad_to_multiple_of \
    pad_token_type_id do_basic_tokenize never_split model_specific_special_tokens={} \
    sp_model_kwargs={} clean_up_tokenization_spaces errors trim_offsets backend name_or_path \
    special_tokens_map_file tokenizer_file full_tokenizer_file vocab_file merges_file is_local \
    local_files_only use_fast from_slow";

/// Fields of `sentence_bert_config.json`.
pub const TRANSFORMER_FIELDS: &str = "max_seq_length do_lower_case unpad_inputs backend \
    transformer_task=\"feature-extraction\" transformer_task=\"sequence-classification\" \
    module_output_name=\"token_embeddings\" module_output_name=\"scores\" \
    modality_config={\"text\":{\"method\":\"forward\",\"method_output_name\":\"last_hidden_state\"}} \
    modality_config={\"text\":{\"method\":\"forward\",\"method_output_name\":\"logits\"}} \
    processing_kwargs={} model_args={} tokenizer_args={} config_args={} model_kwargs={} \
    processor_kwargs={} config_kwargs={}";

/// Fields of `config_sentence_transformers.json`.
pub const SENTENCE_FIELDS: &str = "__version__ prompts default_prompt_name truncate_dim \
    activation_fn similarity_fn_name requirements model_type=\"SentenceTransformer\" \
    model_type=\"CrossEncoder\"";

/// Fields of the modules `Pooling` and `Normalize`.
pub const MODULE_FIELDS: &str = "embedding_dimension word_embedding_dimension include_prompt \
    pooling_mode pooling_mode_cls_token pooling_mode_mean_tokens pooling_mode_max_tokens \
    pooling_mode_mean_sqrt_len_tokens pooling_mode_weightedmean_tokens pooling_mode_lasttoken \
    module_input_name=\"sentence_embedding\" module_output_name=\"sentence_embedding\"";

/// Number of doubts that a message lists.
const SHOWN_MAX: usize = 10;

/// The files that the settings of an encoder come from, and the assumptions that they rest on.
#[derive(Default)]
pub struct Origin {
    pub notes: Vec<String>,
    pub files: Vec<String>,
    /// Parts of the files that Verdict does not apply, and that may change a result.
    pub doubts: Vec<String>,
}

impl Origin {
    /// Reads a file that a folder need not have.
    pub fn read(&mut self, files: &ModelFiles, name: &str) -> Result<Json, NeuralError> {
        self.files.push(name.to_owned());
        if files.contains_key(name) { read_json(files, name) } else { Ok(Json::Null) }
    }

    /// Reads such a file, and doubts each field that has a value and is not `known`. An entry
    /// `NAME=JSON` of that list allows this value only.
    pub fn read_known(
        &mut self,
        files: &ModelFiles,
        name: &str,
        known: &str,
    ) -> Result<Json, NeuralError> {
        let json = self.read(files, name)?;
        if !(json.is_object() || json.is_null()) {
            return Err(NeuralError::folder(name, "corrupted: it is not a JSON object"));
        }
        for (field, value) in json.as_object().into_iter().flatten() {
            let allows = |entry: &str| match entry.split_once('=') {
                Some((own, only)) => {
                    own == field && only.parse().is_ok_and(|it: Json| it == *value)
                }
                None => entry == field,
            };
            if !value.is_null() && !known.split(' ').any(allows) {
                self.doubts.push(format!("`{field}` of {name}"));
            }
        }
        Ok(json)
    }

    /// Notes a version of a library that is newer than the tested one.
    pub fn check_version(&mut self, (library, tested): (&str, [u64; 2]), version: &Json) {
        let version = version.as_str().unwrap_or_default();
        if version.split('.').take(2).map_while(|part| part.parse::<u64>().ok()).gt(tested) {
            let [major, minor] = tested;
            self.notes.push(format!(
                "{library} {version} wrote the model, which is newer than the tested \
                 {major}.{minor}: compare the results with --golden"
            ));
        }
    }

    /// Turns the doubts into a note if golden rows follow, and else into an error.
    pub fn settle(&mut self, options: &EncoderOptions) -> Result<(), NeuralError> {
        if self.doubts.is_empty() {
            return Ok(());
        }
        let doubts: Vec<String> = self.doubts.drain(..).take(SHOWN_MAX).collect();
        let detail = format!("Verdict does not apply {}", doubts.join(", "));
        if options.has_golden_rows {
            self.notes.push(detail);
            return Ok(());
        }
        Err(NeuralError::folder(
            "",
            format!(
                "{detail}, which may change the results: show that they are equal with \
                 `verdict model import --golden FILE.csv`"
            ),
        ))
    }
}
