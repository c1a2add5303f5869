//! The weights of an encoder, by the names of Hugging Face.
//!
//! Memory is taken for the bytes of the files only, never for a size that a file merely states.

use std::collections::{BTreeMap, BTreeSet};

use half::{bf16, f16};
use safetensors::tensor::{Dtype, TensorView};
use serde::Deserialize;

use super::config::{BUCKETS, Config, DISTANCES, Family, HEAD_NORM};
use super::modern_bert::Biases;
use crate::folder::{read_json, tensors};
use crate::{ModelFiles, NeuralError};

pub const WEIGHTS: &str = "model.safetensors";
pub const INDEX: &str = "model.safetensors.index.json";

/// One array, in the type of its file.
#[derive(Clone)]
pub struct Array {
    pub dtype: Dtype,
    pub shape: Vec<usize>,
    pub bytes: Vec<u8>,
}

impl Array {
    /// Stores numbers as `F16`, `BF16`, `I8` or `F32`.
    pub fn new(dtype: Dtype, shape: &[usize], values: &[f32]) -> Self {
        fn encode<const N: usize>(values: &[f32], one: impl Fn(f32) -> [u8; N]) -> Vec<u8> {
            values.iter().copied().map(one).collect::<Vec<_>>().into_flattened()
        }
        let bytes = match dtype {
            Dtype::F16 => encode(values, |value| f16::from_f32(value).to_le_bytes()),
            Dtype::BF16 => encode(values, |value| bf16::from_f32(value).to_le_bytes()),
            Dtype::I8 => encode(values, |value| (value as i8).to_le_bytes()),
            _ => encode(values, f32::to_le_bytes),
        };
        Self { dtype, shape: shape.to_vec(), bytes }
    }

    pub fn floats(&self) -> Vec<f32> {
        self.decode(&self.bytes)
    }

    /// Returns a row of a matrix, or nothing beyond its end.
    pub fn row(&self, number: usize) -> Vec<f32> {
        let length = self.bytes.len() / self.shape[0];
        self.decode(self.bytes.chunks_exact(length).nth(number).unwrap_or_default())
    }

    fn decode(&self, bytes: &[u8]) -> Vec<f32> {
        let halves = bytes.as_chunks().0.iter().copied();
        match self.dtype {
            Dtype::F16 => halves.map(|half| f16::from_le_bytes(half).to_f32_const()).collect(),
            Dtype::BF16 => halves.map(|half| bf16::from_le_bytes(half).to_f32()).collect(),
            Dtype::I8 => bytes.iter().map(|byte| f32::from(byte.cast_signed())).collect(),
            _ => bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect(),
        }
    }

    /// Returns the first, second or third part of the rows, if there are three equal parts.
    fn third(&self, number: usize) -> Option<Self> {
        let mut shape = self.shape.clone();
        *shape.first_mut().filter(|rows| rows.is_multiple_of(3))? /= 3;
        let bytes = self.bytes.chunks_exact((self.bytes.len() / 3).max(1)).nth(number)?;
        Some(Self { dtype: self.dtype, shape, bytes: bytes.to_vec() })
    }

    fn find_fault(&self, shape: &[usize], may_be_int8: bool) -> Option<String> {
        let is_float = matches!(self.dtype, Dtype::F32 | Dtype::F16 | Dtype::BF16);
        let is_finite = |part| self.decode(part).iter().all(|value| value.is_finite());
        if self.shape != shape {
            Some(format!("has the shape {:?} in place of {shape:?}", self.shape))
        } else if !(is_float || may_be_int8) {
            Some(format!("has the type {:?} in place of F32, F16 or BF16", self.dtype))
        } else if !self.bytes.chunks(1 << 14).all(is_finite) {
            Some("has values that are not finite".to_owned())
        } else {
            None
        }
    }
}

/// Arrays by name, without the family's prefix.
#[derive(Clone, Default)]
pub struct Weights(pub BTreeMap<String, Array>);

impl Weights {
    /// Reads the single file, or else the shards that the index names.
    pub fn read(files: &ModelFiles, family: Family) -> Result<Self, NeuralError> {
        let mut arrays = BTreeMap::new();
        for file in weight_files(files)?.iter().filter(|file| *file != INDEX) {
            for (name, view) in tensors::open(files, file)?.iter() {
                let (dtype, shape) = (view.dtype(), view.shape().to_vec());
                let array = Array { dtype, shape, bytes: view.data().to_vec() };
                if arrays.insert(plain_name(name, family), array).is_some() {
                    return Err(NeuralError::folder(file, format!("`{name}` occurs twice")));
                }
            }
        }
        Ok(Self(arrays))
    }

    /// Returns the bytes of a safetensors file.
    pub fn write(&self) -> Vec<u8> {
        let views = self.0.iter().filter_map(|(name, array)| {
            Some((name, TensorView::new(array.dtype, array.shape.clone(), &array.bytes).ok()?))
        });
        safetensors::serialize(views, None).unwrap_or_default()
    }

    /// Returns the array `LAYER.PART`.
    pub fn part(&self, layer: &str, part: &str) -> Option<&Array> {
        self.0.get(&format!("{layer}.{part}"))
    }

    /// Returns the values of `LAYER.PART`, or none if it is absent.
    pub fn floats(&self, layer: &str, part: &str) -> Vec<f32> {
        self.part(layer, part).map(Array::floats).unwrap_or_default()
    }

    /// Stores `LAYER.PART` in f32.
    pub fn put(&mut self, layer: &str, part: &str, shape: &[usize], values: &[f32]) {
        self.0.insert(format!("{layer}.{part}"), Array::new(Dtype::F32, shape, values));
    }

    pub fn is_quantized(&self, layer: &str) -> bool {
        self.part(layer, "weight").is_some_and(|array| array.dtype == Dtype::I8)
    }

    /// Checks the weights of the graph, with a head of `classes` outputs unless that is 0. Removes all
    /// others and returns their names. The error names each weight that does not fit.
    pub fn check(&mut self, config: &Config, classes: usize) -> Result<Vec<String>, NeuralError> {
        let expected = self.expected_shapes(config, classes);
        // A model folder has the converted weights, whose biases training or int8 may have changed.
        if let Family::ModernBert(modern) = config.family
            && self.part("layers.0.attn.Wqkv", "weight").is_some()
        {
            self.split_joined_projections(config.layers);
            self.fill_biases(&expected, modern.biases);
        }

        let mut faults = Vec::new();
        for (name, shape) in &expected {
            let has_scales = expected.contains_key(&format!("{name}_scale"));
            let fault = match self.0.get(name) {
                Some(array) => array.find_fault(shape, has_scales),
                None => Some("is missing".to_owned()),
            };
            faults.extend(fault.map(|fault| format!("`{name}` {fault}")));
        }
        let unused = self.0.extract_if(.., |name, _| !expected.contains_key(name));
        let unused: Vec<String> = unused.map(|(name, _)| name).collect();
        // A head for pretraining is harmless. An unused weight inside a layer means another graph.
        let is_in_layer = |name: &String| name.contains(".layer.") || name.starts_with("layers.");
        if faults.is_empty() && !unused.iter().any(is_in_layer) {
            return Ok(unused);
        }
        faults.extend(unused.iter().map(|name| format!("`{name}` is unused")));
        let detail = format!(
            "the weights do not fit config.json; take both from one `save_pretrained`: {}",
            faults.join("; ")
        );
        Err(NeuralError::folder(WEIGHTS, detail))
    }

    /// Splits ModernBERT's one projection of queries, keys and values into the three of the engines.
    fn split_joined_projections(&mut self, layers: usize) {
        for layer in 0..layers {
            for part in ["weight", "bias"] {
                let name = |projection: &str| format!("layers.{layer}.attn.{projection}.{part}");
                let Some(joined) = self.0.remove(&name("Wqkv")) else { continue };
                for (number, projection) in ["Wq", "Wk", "Wv"].into_iter().enumerate() {
                    self.0.extend(joined.third(number).map(|array| (name(projection), array)));
                }
            }
        }
    }

    /// Gives a bias of zeros to each layer that ModernBERT's configuration leaves without one.
    fn fill_biases(&mut self, expected: &BTreeMap<String, Vec<usize>>, biases: Biases) {
        for (name, shape) in expected {
            if let Some(layer) = name.strip_suffix(".bias").filter(|layer| !biases.include(layer)) {
                self.put(layer, "bias", shape, &vec![0.0; shape.iter().product()]);
            }
        }
    }

    fn expected_shapes(&self, config: &Config, classes: usize) -> BTreeMap<String, Vec<usize>> {
        let width = config.width;
        let tables = config.tables().map(|(name, rows)| (name.to_owned(), vec![rows, width]));
        let mut shapes: BTreeMap<_, _> = tables.collect();
        if config.family == Family::Mpnet {
            shapes.insert(DISTANCES.to_owned(), vec![BUCKETS, config.heads]);
        }
        let mut expect = |layer: &str, part: &str, shape: &[usize]| {
            shapes.insert(format!("{layer}.{part}"), shape.to_vec());
        };
        let head_norm = (classes > 0 && config.family.is_modern()).then(|| HEAD_NORM.to_owned());
        for norm in config.norms().chain(head_norm) {
            expect(&norm, "weight", &[width]);
            expect(&norm, "bias", &[width]);
        }
        let head = config.family.head().map(str::to_owned).into_iter();
        let head = head.zip([[width, width], [classes, width]]).filter(|_| classes > 0);
        for (layer, [outputs, inputs]) in config.projections().chain(head) {
            expect(&layer, "weight", &[outputs, inputs]);
            expect(&layer, "bias", &[outputs]);
            if self.is_quantized(&layer) {
                expect(&layer, "weight_scale", &[outputs]);
                expect(&layer, "input_centre", &[inputs]);
                expect(&layer, "input_factor", &[inputs]);
            }
        }
        shapes
    }
}

/// Returns the names of the files with the weights, and of their index if there is one.
pub fn weight_files(files: &ModelFiles) -> Result<BTreeSet<String>, NeuralError> {
    #[derive(Deserialize)]
    struct Index {
        weight_map: BTreeMap<String, String>,
    }
    if files.contains_key(WEIGHTS) || !files.contains_key(INDEX) {
        return Ok(BTreeSet::from([WEIGHTS.to_owned()]));
    }
    let index: Index = read_json(files, INDEX)?;
    Ok(index.weight_map.into_values().chain([INDEX.to_owned()]).collect())
}

/// Removes the family's prefix, and renames what checkpoints from TensorFlow call gamma and beta.
fn plain_name(name: &str, family: Family) -> String {
    let below = name.strip_prefix(family.prefix()).and_then(|rest| rest.strip_prefix('.'));
    below.unwrap_or(name).replace("Norm.gamma", "Norm.weight").replace("Norm.beta", "Norm.bias")
}
