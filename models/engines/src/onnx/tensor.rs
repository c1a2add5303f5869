//! Tensors between the operators of a graph.

use std::ops::Range;
use std::sync::Arc;

use super::Result;

/// Maximum number of axes.
pub const RANK_MAX: usize = 8;
/// Maximum [`size`] of any tensor, weights included.
const SIZE_MAX: usize = 1 << 30;

/// Type of the elements of a tensor. Narrower types of ONNX are widened to these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElementType {
    Float,
    Double,
    Integer,
    Bool,
    Int8,
    Uint8,
    Text,
}

impl ElementType {
    /// Converts a `TensorProto.DataType`.
    pub fn from_code(code: i64) -> Result<Self> {
        Ok(match code {
            1 | 10 => Self::Float,
            2 => Self::Uint8,
            3 => Self::Int8,
            6 | 7 => Self::Integer,
            8 => Self::Text,
            9 => Self::Bool,
            11 => Self::Double,
            _ => {
                return Err(format!("the element type {code} is not supported: export in float32"));
            }
        })
    }
}

/// Elements in row-major order. Bools are the integers 0 and 1.
#[derive(Debug, Clone, PartialEq)]
pub enum Data {
    Float(Vec<f32>),
    Double(Vec<f64>),
    Integer(Vec<i64>),
    Int8(Vec<i8>),
    Uint8(Vec<u8>),
    Text(Vec<Arc<str>>),
}

impl Data {
    pub const fn len(&self) -> usize {
        match self {
            Self::Float(values) => values.len(),
            Self::Double(values) => values.len(),
            Self::Integer(values) => values.len(),
            Self::Int8(values) => values.len(),
            Self::Uint8(values) => values.len(),
            Self::Text(values) => values.len(),
        }
    }

    /// Converts numbers to a type. Integers are rounded toward zero.
    pub fn from_numbers(numbers: Vec<f64>, kind: ElementType) -> Self {
        let numbers = numbers.into_iter();
        match kind {
            ElementType::Float => Self::Float(numbers.map(|number| number as f32).collect()),
            ElementType::Double => Self::Double(numbers.collect()),
            ElementType::Integer => Self::Integer(numbers.map(|number| number as i64).collect()),
            ElementType::Bool => Self::Integer(numbers.map(|it| i64::from(it != 0.0)).collect()),
            ElementType::Int8 => Self::Int8(numbers.map(|number| number as i8).collect()),
            ElementType::Uint8 => Self::Uint8(numbers.map(|number| number as u8).collect()),
            ElementType::Text => Self::Text(numbers.map(|it| it.to_string().into()).collect()),
        }
    }

    pub fn from_texts(texts: &[&str]) -> Self {
        Self::Text(texts.iter().copied().map(Arc::from).collect())
    }

    pub fn to_numbers(&self) -> Result<Vec<f64>> {
        Ok(match self {
            Self::Float(values) => values.iter().copied().map(f64::from).collect(),
            Self::Double(values) => values.clone(),
            Self::Integer(values) => values.iter().map(|value| *value as f64).collect(),
            Self::Int8(values) => values.iter().copied().map(f64::from).collect(),
            Self::Uint8(values) => values.iter().copied().map(f64::from).collect(),
            Self::Text(_) => return Err("it has strings where numbers are needed".to_owned()),
        })
    }

    /// Joins ranges of data that have the type of `self`.
    pub fn join<'a>(&self, parts: impl Iterator<Item = (&'a Self, Range<usize>)>) -> Result<Self> {
        macro_rules! join {
            ($($variant:ident),+) => {
                match self {
                    $(Self::$variant(_) => {
                        let mut joined = Vec::new();
                        for (part, range) in parts {
                            let Self::$variant(values) = part else {
                                return Err("its inputs have different types".to_owned());
                            };
                            let values = values.get(range).ok_or("an index is out of range")?;
                            joined.extend_from_slice(values);
                        }
                        Ok(Self::$variant(joined))
                    })+
                }
            };
        }
        join!(Float, Double, Integer, Int8, Uint8, Text)
    }

    /// Returns the elements at some positions.
    pub fn pick(&self, positions: impl Iterator<Item = usize>) -> Result<Self> {
        self.join(positions.map(|position| (self, position..position + 1)))
    }
}

/// Data with a shape that fits it. Clones share the data.
#[derive(Debug, Clone)]
pub struct Tensor {
    shape: Vec<usize>,
    data: Arc<Data>,
}

impl Tensor {
    pub fn new(shape: Vec<usize>, data: Data) -> Result<Self> {
        Self { shape: Vec::new(), data: Arc::new(data) }.reshaped(shape)
    }

    pub fn reshaped(&self, shape: Vec<usize>) -> Result<Self> {
        let length = self.data.len();
        ensure!(shape.len() <= RANK_MAX, "a tensor has more than {RANK_MAX} axes");
        ensure!(
            size(&shape) <= SIZE_MAX && shape.iter().product::<usize>() == length,
            "the shape {shape:?} does not fit {length} values"
        );
        Ok(Self { shape, data: Arc::clone(&self.data) })
    }

    pub fn shape(&self) -> &[usize] {
        &self.shape
    }

    pub fn data(&self) -> &Data {
        &self.data
    }

    pub fn size(&self) -> usize {
        size(&self.shape)
    }

    /// Returns the length of the last axis, at least 1.
    pub fn width(&self) -> usize {
        self.shape.last().map_or(1, |width| (*width).max(1))
    }

    pub fn bytes(&self) -> usize {
        match self.data() {
            Data::Int8(_) | Data::Uint8(_) => self.data.len(),
            Data::Float(_) => 4 * self.data.len(),
            Data::Double(_) | Data::Integer(_) => 8 * self.data.len(),
            Data::Text(texts) => texts.iter().map(|text| 32 + text.len()).sum(),
        }
    }

    pub fn integers(&self) -> Result<&[i64]> {
        match self.data() {
            Data::Integer(values) => Ok(values),
            _ => Err("an input must have integers".to_owned()),
        }
    }

    pub fn texts(&self) -> Result<&[Arc<str>]> {
        match self.data() {
            Data::Text(texts) => Ok(texts),
            _ => Err("an input must have strings".to_owned()),
        }
    }
}

/// Returns the number of elements of a shape, saturating. An empty axis counts as 1, because a sum
/// over that axis creates so many elements.
pub fn size(shape: &[usize]) -> usize {
    shape.iter().fold(1, |size, length| size.saturating_mul((*length).max(1)))
}

/// Converts integers to the lengths of axes.
pub fn to_shape(lengths: &[i64]) -> Result<Vec<usize>> {
    ensure!(lengths.len() <= RANK_MAX, "a tensor has more than {RANK_MAX} axes");
    let convert = |length: &i64| usize::try_from(*length).ok();
    let shape: Option<Vec<usize>> = lengths.iter().map(convert).collect();
    shape.ok_or_else(|| format!("{lengths:?} is no shape"))
}

/// Returns the position of an index that counts from the end if it is negative.
pub fn resolve(index: i64, length: usize) -> Result<usize> {
    let position = if index < 0 { index + length as i64 } else { index };
    let position = usize::try_from(position).ok().filter(|position| *position < length);
    position.ok_or_else(|| format!("the index {index} is out of range for {length} entries"))
}

/// Returns the common shape of several shapes, by NumPy's rules of broadcasting.
pub fn broadcast<'a>(shapes: impl IntoIterator<Item = &'a [usize]>) -> Result<Vec<usize>> {
    let mut common = Vec::new();
    for shape in shapes {
        common.resize(common.len().max(shape.len()), 1);
        for (common, length) in common.iter_mut().zip(shape.iter().rev()) {
            if *common == 1 {
                *common = *length;
            }
            ensure!([1, *common].contains(length), "axes of {common} and {length} do not match");
        }
    }
    common.reverse();
    Ok(common)
}
