//! Pretrained text encoders: BERT, DistilBERT, RoBERTa, MPNet and ModernBERT.
//!
//! ```text
//! text ── tokens ──> windows ── packed engine, or burn graph on a device ──> states ── pooling ──> vector
//! ```
//!
//! The packed weights exist beside those on a GPU, so a lost GPU fails no request.

pub mod config;
mod device;
pub mod graph;
pub mod modern_bert;
pub mod origin;
pub mod packed;
pub mod pooling;
pub mod published_tokenizer;
pub mod settings;
pub mod tokenizer;
pub mod tokens;
pub mod weights;

use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_kernels::Probe;

pub use settings::{EncoderOptions, Pooling};
pub use tokenizer::read_tokenizer;
pub use tokens::Tokens;

use crate::backend::Backend;
use crate::folder::{read_file, read_json};
use crate::{ModelFiles, NeuralError};
use config::{CONFIG, Config};
use device::{OnDevice, StateSink};
use origin::Origin;
use packed::Packed;
use settings::{SETTINGS, Settings};
use tokenizer::TOKENIZER;
use tokens::{Splitter, TokenRows, prompted};
use weights::{WEIGHTS, Weights};

/// Number of tokens that the packed engine takes at once. Their states stay in the processor's cache.
const GROUP_TOKENS: usize = 144;

/// Estimated memory of a loaded tokenizer, in multiples of its file.
const TOKENIZER_FILES_IN_MEMORY: usize = 10;

/// A pretrained encoder with its tokenizer. Clones are cheap, and equal weights are in memory once.
#[derive(Clone)]
pub struct TextEncoder {
    pub packed: Arc<Packed>,
    pub splitter: Arc<Splitter>,
    pub settings: Settings,
    /// `config.json` and `tokenizer.json`.
    pub sources: Arc<ModelFiles>,
    on_device: Option<Arc<OnDevice>>,
    fingerprint: String,
}

impl TextEncoder {
    /// Reads a Hugging Face folder or the folder of an imported encoder. It runs on the burn backend
    /// that the process has selected, if there is one.
    ///
    /// # Errors
    /// [`NeuralError::Folder`] if a file is missing or corrupted, or the files do not fit together.
    pub fn from_files(files: &ModelFiles) -> Result<Self, NeuralError> {
        let config = Config::read(files)?;
        let weights = Weights::read(files, config.family)?;
        let (encoder, _) = if files.contains_key(SETTINGS) {
            Self::assemble(files, weights, read_json(files, SETTINGS)?)?
        } else {
            let (options, mut origin) = (EncoderOptions::default(), Origin::default());
            let (settings, sources) = Settings::derive(files, &config, &options, &mut origin)?;
            origin.settle(&options)?;
            Self::assemble(&sources, weights, settings)?
        };
        Ok(match Backend::selected() {
            Some(backend) => encoder.on(backend),
            None => encoder,
        })
    }

    /// Checks and joins the parts. Also returns the names of the weights that the encoder does not use.
    pub fn assemble(
        files: &ModelFiles,
        mut weights: Weights,
        settings: Settings,
    ) -> Result<(Self, Vec<String>), NeuralError> {
        let config = Config::read(files)?;
        let unused = weights.check(&config, settings.classes)?;
        settings.check(&config)?;
        let tokenizer = read_file(files, TOKENIZER)?;
        let splitter = Arc::new(Splitter::new(tokenizer, config, &settings)?);
        let packed = Packed::shared(config, weights)?;
        let hash = Sha256::new_with_prefix(packed.hash).chain_update(settings.identity());
        let fingerprint = hex::encode(hash.chain_update(tokenizer).finalize());
        let sources = [(CONFIG, read_file(files, CONFIG)?), (TOKENIZER, tokenizer)];
        let sources = Arc::new(sources.map(|(name, bytes)| (name.into(), bytes.into())).into());
        Ok((Self { packed, splitter, settings, sources, on_device: None, fingerprint }, unused))
    }

    /// Returns the encoder on a burn backend, with every shape warmed up. An encoder in int8 stays on
    /// the packed engine.
    #[must_use]
    pub fn on(self, backend: Backend) -> Self {
        let load = || Arc::new(OnDevice::new(backend, &self.packed, self.settings.max_tokens));
        Self { on_device: (!self.packed.is_quantized()).then(load), ..self }
    }

    /// Returns the files that [`Self::from_files`] reads back to the same encoder.
    #[must_use]
    pub fn files(&self) -> ModelFiles {
        let mut files = ModelFiles::clone(&self.sources);
        files
            .insert(SETTINGS.into(), serde_json::to_vec_pretty(&self.settings).unwrap_or_default());
        files.insert(WEIGHTS.into(), self.packed.weights().write());
        files
    }

    /// Returns the SHA-256, hex, of the weights, the tokenizer and the settings.
    #[must_use]
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Returns the hash of the weights, and the part of [`Self::bytes`] that all encoders with this hash
    /// share.
    #[must_use]
    pub fn shared_weights(&self) -> (&[u8], usize) {
        (&self.packed.hash, self.packed.bytes())
    }

    /// Returns the length of an embedding.
    #[must_use]
    pub fn width(&self) -> usize {
        self.packed.config.width
    }

    /// Returns the number of layers.
    #[must_use]
    pub fn layers(&self) -> usize {
        self.packed.config.layers
    }

    /// Returns the size in main memory in bytes, with the weights that it may share.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let sources: usize = self.sources.values().map(Vec::len).sum();
        self.packed.bytes() + TOKENIZER_FILES_IN_MEMORY * sources
    }

    /// Returns the name of the engine that computes now. It changes when a GPU is lost, so an output
    /// takes the name after its computation.
    #[must_use]
    pub fn engine(&self) -> &'static str {
        match &self.on_device {
            Some(loaded) if loaded.backend.is_lost() => "packed_f32+fallback",
            Some(loaded) => loaded.backend.name(),
            None if self.packed.is_quantized() => "packed_int8",
            None => "packed_f32",
        }
    }

    /// Returns whether the encoder was loaded on a burn backend.
    #[must_use]
    pub const fn is_on_device(&self) -> bool {
        self.on_device.is_some()
    }

    /// Returns the tokens of a text or a pair.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the tokenizer fails, or gives tokens that the model does not have.
    pub fn tokenize(&self, first: &str, second: Option<&str>) -> Result<Tokens, NeuralError> {
        let first = prompted(&self.settings.prompt, first);
        self.splitter.split(&first, second).map_err(NeuralError::input)
    }

    /// Returns an embedding `[width]` for each text, pooled and normalised as the folder says.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if a number overflows.
    pub fn embed(&self, texts: &[&Tokens]) -> Result<Vec<Vec<f32>>, NeuralError> {
        let Settings { pooling, normalise, .. } = self.settings;
        let mut vectors = join_windows(texts, pooling, &self.pool_windows(texts, pooling, 1)?)?;
        if normalise {
            vectors.iter_mut().for_each(|vector| pooling::normalise(vector));
        }
        Ok(vectors)
    }

    /// Returns `[last, width]` for each text: the pool of its tokens after each of the last layers,
    /// the earliest first. `last` is limited to the number of layers.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if a number overflows.
    pub fn layer_pools(
        &self,
        texts: &[&Tokens],
        pooling: Pooling,
        last: usize,
    ) -> Result<Vec<Vec<f32>>, NeuralError> {
        let pooled = self.pool_windows(texts, pooling, last.min(self.layers()))?;
        join_windows(texts, pooling, &pooled)
    }

    /// Returns the logits of the classification head for each text, as the mean over its windows.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the encoder has no head, or a number overflows.
    pub fn logits(&self, texts: &[&Tokens]) -> Result<Vec<Vec<f32>>, NeuralError> {
        let pooled = self.pool_windows(texts, self.settings.pooling, 1)?;
        let logits = pooled.iter().map(|vector| self.packed.classify(vector));
        join_windows(texts, Pooling::Mean, &logits.collect::<Result<Vec<_>, _>>()?)
    }

    /// Returns `[last, width]` for each window.
    fn pool_windows(
        &self,
        texts: &[&Tokens],
        pooling: Pooling,
        last: usize,
    ) -> Result<Vec<Vec<f32>>, NeuralError> {
        let windows: Vec<&[TokenRows]> =
            texts.iter().flat_map(|text| &text.windows).map(Vec::as_slice).collect();
        let pool = |states: &[f32]| pooling::pool(pooling, states, self.width());
        let mut pooled = vec![Vec::new(); windows.len()];
        let computed = self.on_device.as_ref().and_then(|loaded| {
            loaded.run(&windows, last, &mut |number, states| pooled[number].extend(pool(states)))
        });
        if computed.is_none() {
            pooled.fill(Vec::new());
        }

        // The packed engine computes the windows that no device has computed.
        let left: Vec<usize> = (0..windows.len()).filter(|at| pooled[*at].is_empty()).collect();
        let windows: Vec<&[TokenRows]> = left.iter().map(|at| windows[*at]).collect();
        self.run_packed(&windows, last, &mut |number, states| {
            pooled[left[number]].extend(pool(states))
        })?;

        if pooled.iter().flatten().all(|value| value.is_finite()) {
            Ok(pooled)
        } else {
            Err(overflow())
        }
    }

    fn run_packed(
        &self,
        windows: &[&[TokenRows]],
        last: usize,
        sink: &mut StateSink<'_>,
    ) -> Result<(), NeuralError> {
        let mut first = 0;
        while first < windows.len() {
            let mut tokens = 0;
            let fitting = windows[first..].iter().take_while(|window| {
                tokens += window.len();
                tokens <= GROUP_TOKENS
            });
            let group = &windows[first..first + fitting.count().max(1)];
            self.packed.run(&self.packed.stack, group, &mut |probe, mut states| {
                if matches!(probe, Probe::Output(layer) if layer + last >= self.layers()) {
                    for (number, window) in (first..).zip(group) {
                        let (own, rest) = states.split_at(window.len() * self.width());
                        sink(number, own);
                        states = rest;
                    }
                }
            })?;
            first += group.len();
        }
        Ok(())
    }
}

/// Joins the vectors of each text's windows. A window counts by its number of tokens.
fn join_windows(
    texts: &[&Tokens],
    pooling: Pooling,
    vectors: &[Vec<f32>],
) -> Result<Vec<Vec<f32>>, NeuralError> {
    let mut vectors = vectors.iter().map(Vec::as_slice);
    let join = |text: &&Tokens| {
        let parts =
            text.windows.iter().zip(&mut vectors).map(|(window, part)| (part, window.len()));
        let joined = pooling::join(pooling, parts);
        if joined.iter().all(|value| value.is_finite()) { Ok(joined) } else { Err(overflow()) }
    };
    texts.iter().map(join).collect()
}

fn overflow() -> NeuralError {
    NeuralError::input(format!("{}: the encoder's weights are too large", NeuralError::NOT_FINITE))
}

impl std::fmt::Debug for TextEncoder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("TextEncoder").field(&self.fingerprint).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture() -> ModelFiles {
        read_fixture("bert_embedding")
    }

    fn read_fixture(model: &str) -> ModelFiles {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../training/tests/fixtures/encoders");
        let read = |name: &str| {
            (name.to_owned(), std::fs::read(format!("{folder}/{model}/{name}")).unwrap())
        };
        [CONFIG, TOKENIZER, WEIGHTS].map(read).into()
    }

    #[test]
    fn models_with_equal_weights_share_them_until_the_last_is_gone() {
        let mut files = fixture();
        // No other test has these weights.
        files.get_mut(WEIGHTS).unwrap()[8_000] ^= 1;
        let first = TextEncoder::from_files(&files).unwrap();
        let second = TextEncoder::from_files(&first.files()).unwrap();
        let other = TextEncoder::from_files(&fixture()).unwrap();
        assert!(Arc::ptr_eq(&first.packed, &second.packed));
        assert!(!Arc::ptr_eq(&first.packed, &other.packed));
        let weights = Arc::downgrade(&first.packed);
        drop((first, second));
        assert!(weights.upgrade().is_none());
    }

    #[test]
    fn calls_of_several_sizes_equal_the_cpu() {
        let mut backend = Backend::flex();
        backend.options.call_tokens_max = 1024;
        let on_cpu = TextEncoder::from_files(&fixture()).unwrap();
        let on_device = on_cpu.clone().on(backend);

        let texts: Vec<Tokens> = (0..70)
            .map(|number| on_cpu.tokenize(&"win ".repeat(number % 5), None).unwrap())
            .collect();
        let texts: Vec<&Tokens> = texts.iter().collect();
        let found = on_device.embed(&texts).unwrap().concat();
        let expected = on_cpu.embed(&texts).unwrap().concat();

        assert_eq!(on_device.engine(), "flex");
        assert_eq!(found.len(), expected.len());
        assert!(
            found.iter().zip(expected).all(|(found, expected)| (found - expected).abs() < 1e-5)
        );
    }

    #[test]
    fn a_text_that_is_too_long_for_a_device_runs_on_the_packed_engine() {
        let mut files = read_fixture("modernbert");
        let mut config: serde_json::Value = read_json(&files, CONFIG).unwrap();
        config["max_position_embeddings"] = 8_192.into();
        files.insert(CONFIG.to_owned(), config.to_string().into_bytes());
        let mut tokenizer: serde_json::Value = read_json(&files, TOKENIZER).unwrap();
        tokenizer["truncation"]["max_length"] = 4_200.into();
        files.insert(TOKENIZER.to_owned(), tokenizer.to_string().into_bytes());

        let mut backend = Backend::flex();
        backend.has_fixed_shapes = false;
        let on_cpu = TextEncoder::from_files(&files).unwrap();
        let on_device = on_cpu.clone().on(backend);

        let short = on_cpu.tokenize("win cash", None).unwrap();
        let long = on_cpu.tokenize(&"win cash ".repeat(3_000), None).unwrap();
        let found = on_device.embed(&[&short, &long]).unwrap();

        assert_eq!((long.len(), on_device.engine()), (4_200, "flex"));
        assert_eq!(found[0], on_device.embed(&[&short]).unwrap()[0]);
        assert_eq!(found[1], on_cpu.embed(&[&long]).unwrap()[0]);
    }

    #[test]
    fn the_cpu_answers_after_a_device_is_lost() {
        static REASONS: std::sync::Mutex<Vec<String>> = std::sync::Mutex::new(Vec::new());
        let mut backend = Backend::flex();
        backend.options.report_fallback = |reason| REASONS.lock().unwrap().push(reason.to_owned());

        let on_cpu = TextEncoder::from_files(&fixture()).unwrap();
        let on_device = on_cpu.clone().on(backend.clone());
        assert_eq!(on_device.engine(), "flex");
        assert_eq!(backend.attempt::<()>(|_| panic!("the driver lost the device")), None);
        let tokens = on_cpu.tokenize("win cash", None).unwrap();
        assert_eq!(on_device.embed(&[&tokens]).unwrap(), on_cpu.embed(&[&tokens]).unwrap());
        assert!(on_device.engine().ends_with(verdict_config::model::FALLBACK_KERNEL_SUFFIX));
        assert_eq!(*REASONS.lock().unwrap(), ["the device failed: the driver lost the device"]);
    }
}
