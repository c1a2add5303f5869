//! Reader and writer of the arrays in a model folder.

use half::f16;
use safetensors::tensor::{Dtype, SafeTensors, TensorView};

use super::{WEIGHTS, read_file};
use crate::{ModelFiles, NeuralError};

/// Maximum size of a safetensors header in bytes.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// Tensors to write.
#[derive(Default)]
pub struct TensorWriter(Vec<(String, Dtype, Vec<usize>, Vec<u8>)>);

impl TensorWriter {
    pub fn push(&mut self, name: &str, dtype: Dtype, shape: Vec<usize>, bytes: Vec<u8>) {
        self.0.push((name.to_owned(), dtype, shape, bytes));
    }

    pub fn floats(&mut self, name: &str, shape: Vec<usize>, values: &[f32]) {
        let bytes = values.iter().flat_map(|value| value.to_le_bytes()).collect();
        self.push(name, Dtype::F32, shape, bytes);
    }

    pub fn half(&mut self, name: &str, shape: Vec<usize>, values: &[f32]) {
        let bytes = values.iter().flat_map(|value| f16::from_f32(*value).to_le_bytes()).collect();
        self.push(name, Dtype::F16, shape, bytes);
    }

    pub fn integers(&mut self, name: &str, values: &[u32]) {
        let bytes = values.iter().flat_map(|value| value.to_le_bytes()).collect();
        self.push(name, Dtype::U32, vec![values.len()], bytes);
    }

    pub fn words(&mut self, name: &str, values: &[u64]) {
        let bytes = values.iter().flat_map(|value| value.to_le_bytes()).collect();
        self.push(name, Dtype::U64, vec![values.len()], bytes);
    }

    pub fn write(&self) -> Vec<u8> {
        let views = self.0.iter().filter_map(|(name, dtype, shape, bytes)| {
            let view = TensorView::new(*dtype, shape.clone(), bytes).ok()?;
            Some((name.clone(), view))
        });
        safetensors::serialize(views, None).unwrap_or_default()
    }
}

/// Opens a safetensors file of a folder.
pub fn open<'a>(files: &'a ModelFiles, name: &str) -> Result<SafeTensors<'a>, NeuralError> {
    let bytes = read_file(files, name)?;
    let refuse = |detail: String| NeuralError::folder(name, detail);
    let header: Option<[u8; 8]> = bytes.get(..8).and_then(|head| head.try_into().ok());
    match header.map(u64::from_le_bytes) {
        None => return Err(refuse("shorter than a header".to_owned())),
        Some(header) if header > HEADER_BYTES_MAX => {
            return Err(refuse(format!("a header of more than {HEADER_BYTES_MAX} bytes")));
        }
        Some(_) => {}
    }
    let detail = "corrupted: its header or its lengths are not those of a safetensors file";
    SafeTensors::deserialize(bytes).map_err(|_| refuse(detail.to_owned()))
}

/// Tensors of a file. Each is checked for type, shape and finite values.
pub struct TensorReader<'a>(SafeTensors<'a>);

impl<'a> TensorReader<'a> {
    /// Opens the weights of a folder.
    pub fn open(files: &'a ModelFiles) -> Result<Self, NeuralError> {
        Self::open_file(files, WEIGHTS)
    }

    /// Opens another file of tensors.
    pub fn open_file(files: &'a ModelFiles, name: &str) -> Result<Self, NeuralError> {
        open(files, name).map(Self)
    }

    /// Returns the names of all tensors, in any order.
    pub fn names(&self) -> Vec<&str> {
        self.0.names()
    }

    pub fn take(&self, name: &str, dtype: Dtype, shape: &[usize]) -> Result<&'a [u8], NeuralError> {
        let tensor = self.tensor(name)?;
        if tensor.dtype() != dtype || tensor.shape() != shape {
            let detail =
                format!("the weights `{name}` have another type or shape than the features say");
            return Err(NeuralError::folder(WEIGHTS, detail));
        }
        Ok(tensor.data())
    }

    fn tensor(&self, name: &str) -> Result<TensorView<'a>, NeuralError> {
        self.0
            .tensor(name)
            .map_err(|_| NeuralError::folder(WEIGHTS, format!("`{name}` is missing")))
    }

    /// Reads a tensor of 16- or 32-bit floats.
    pub fn floats(&self, name: &str, shape: &[usize]) -> Result<Vec<f32>, NeuralError> {
        let half = self.tensor(name)?.dtype() == Dtype::F16;
        let values: Vec<f32> = if half {
            let bytes = self.take(name, Dtype::F16, shape)?.as_chunks::<2>().0;
            bytes.iter().map(|bytes| f16::from_le_bytes(*bytes).to_f32()).collect()
        } else {
            let bytes = self.take(name, Dtype::F32, shape)?.as_chunks::<4>().0;
            bytes.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()
        };
        if values.iter().all(|value| value.is_finite()) {
            Ok(values)
        } else {
            Err(NeuralError::folder(WEIGHTS, format!("`{name}` has values that are not finite")))
        }
    }

    pub fn integers(&self, name: &str) -> Result<Vec<u32>, NeuralError> {
        let length = self.tensor(name)?.shape().first().copied().unwrap_or(0);
        let bytes = self.take(name, Dtype::U32, &[length])?.as_chunks::<4>().0;
        Ok(bytes.iter().map(|bytes| u32::from_le_bytes(*bytes)).collect())
    }

    pub fn words(&self, name: &str, length: usize) -> Result<Vec<u64>, NeuralError> {
        let bytes = self.take(name, Dtype::U64, &[length])?.as_chunks::<8>().0;
        Ok(bytes.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect())
    }
}

/// Rounds values to the precision of the folder, so that a model gives the same scores before it is
/// written and after it is read.
pub fn round_to_half(values: &mut [f32]) {
    for value in values {
        *value = f16::from_f32(value.clamp(-65_000.0, 65_000.0)).to_f32();
    }
}
