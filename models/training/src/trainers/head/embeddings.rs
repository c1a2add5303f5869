//! Pools of the training texts, cached by content.
//!
//! The hash of a text selects one of a few cache entries, and identifies its record in the entry. A
//! file with some new rows, other labels or another order thus costs only its new texts.

use std::collections::{BTreeMap, HashMap};

use half::f16;
use rayon::prelude::*;
use sha2::{Digest, Sha256};

use verdict_engines::engine::head::{Embedder, texts_of};
use verdict_engines::{Dataset, NeuralError};

use super::advance;
use crate::trainers::{Store, TrainHost};

/// Number of cache entries per encoder.
const SHARDS: u8 = 64;
/// Number of records up to which an entry keeps the texts of other trainings.
const RECORDS_MAX: usize = 2_048;
/// Number of texts per call of the encoder.
const BATCH: usize = 32;

type TextHash = [u8; 32];
/// Pools as 16-bit floats. New ones are rounded too, so the cache never changes a model.
type Records = HashMap<TextHash, Vec<u8>>;

/// Pools of the texts of a data set.
pub struct Embeddings {
    records: Records,
    /// Number of distinct texts that were not in the cache.
    pub computed: usize,
}

fn hash(text: &str) -> TextHash {
    Sha256::digest(text).into()
}

impl Embeddings {
    /// Reads the texts' pools from the cache, and computes and stores the missing ones.
    pub fn new(
        dataset: &Dataset,
        encoder: &Embedder,
        host: &mut dyn TrainHost,
    ) -> Result<Self, NeuralError> {
        host.stage("embedding texts");
        let mut shards = vec![BTreeMap::new(); usize::from(SHARDS)];
        for text in dataset.rows.iter().flat_map(|row| texts_of(&dataset.columns, row)) {
            let hash = hash(text);
            shards[usize::from(hash[0] % SHARDS)].insert(hash, text);
        }
        let total = shards.iter().map(BTreeMap::len).sum();
        let layers = encoder.layers();
        let record_bytes = size_of::<TextHash>() + 2 * layers * encoder.width();
        let (mut records, mut computed, mut cut) = (Records::new(), 0, 0);
        for (shard, texts) in shards.iter().enumerate().filter(|(_, texts)| !texts.is_empty()) {
            let key =
                format!("pools/{}/{}/{layers}/{shard}", encoder.fingerprint(), encoder.engine());
            let stored = host.load(Store::Cache, &key).unwrap_or_default();
            let (wanted, others): (Vec<_>, Vec<_>) = stored
                .chunks_exact(record_bytes)
                .filter_map(<[u8]>::split_first_chunk::<32>)
                .partition(|(hash, _)| texts.contains_key(*hash));
            records.extend(wanted.into_iter().map(|(hash, pools)| (*hash, pools.to_vec())));
            let missing = texts.iter().filter(|(hash, _)| !records.contains_key(*hash));
            let missing: Vec<&str> = missing.map(|(_, text)| *text).collect();
            for texts in missing.chunks(BATCH * rayon::current_num_threads()) {
                advance(host, records.len(), total)?;
                let batches = texts.par_chunks(BATCH).map(|texts| embed(texts, encoder));
                records.extend(batches.collect::<Result<Vec<_>, _>>()?.into_iter().flatten());
            }
            computed += missing.len();
            let is_cut = |text: &&&str| encoder.prepare(text).is_ok_and(|tokens| tokens.is_cut());
            cut += texts.values().filter(is_cut).count();
            if !missing.is_empty() {
                let own = texts.keys().filter_map(|hash| Some((hash, &records.get(hash)?[..])));
                let kept = own.chain(others).take(RECORDS_MAX.max(texts.len()));
                let parts: Vec<&[u8]> = kept.flat_map(|(hash, pools)| [&hash[..], pools]).collect();
                host.save(Store::Cache, &key, &parts.concat());
            }
        }
        if cut > 0 {
            host.note(format!("the encoder reads only the beginning of {cut} long texts"));
        }
        Ok(Self { records, computed })
    }

    /// Returns the number of distinct texts.
    pub fn count(&self) -> usize {
        self.records.len()
    }

    /// Returns the pools of the texts of a row, `[texts, layers, width]`.
    pub fn pools(&self, dataset: &Dataset, row: usize) -> Vec<f32> {
        let texts = texts_of(&dataset.columns, &dataset.rows[row]);
        let records = texts.filter_map(|text| self.records.get(&hash(text)));
        let pairs = records.flat_map(|record| record.as_chunks().0);
        pairs.map(|pair| f16::from_le_bytes(*pair).to_f32()).collect()
    }
}

fn embed(texts: &[&str], encoder: &Embedder) -> Result<Records, NeuralError> {
    let tokens = texts.iter().map(|text| encoder.prepare(text));
    let tokens = tokens.collect::<Result<Vec<_>, _>>()?;
    let pools = encoder.pools(&Vec::from_iter(&tokens))?;
    let to_bytes = |pools: Vec<f32>| -> Vec<u8> {
        pools.into_iter().flat_map(|value| f16::from_f32(value).to_le_bytes()).collect()
    };
    Ok(texts.iter().map(|text| hash(text)).zip(pools.into_iter().map(to_bytes)).collect())
}
