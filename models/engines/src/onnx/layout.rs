//! Standard operators that need strings or numbers of 64 bits, or in which `rten` departs from ONNX.

use std::borrow::Cow;

use super::tensor::{RANK_MAX, broadcast, resolve, size};
use super::{Call, Data, ElementType, Node, Operator, Result, Tensor};

/// Maximum size of 32-bit tensors whose arithmetic this module computes.
const ROW_VALUES_MAX: usize = 256;

pub fn identity() -> Operator {
    Box::new(|call| Ok(vec![call.input(0)?.clone()]))
}

pub fn cast(node: &Node<'_>) -> Result<Operator> {
    let kind = ElementType::from_code(node.integer("to").unwrap_or(0))?;
    Ok(Box::new(move |call| {
        let input = call.input(0)?;
        match (input.data(), kind) {
            (Data::Float(_), ElementType::Float)
            | (Data::Integer(_), ElementType::Integer)
            | (Data::Text(_), ElementType::Text) => return Ok(vec![input.clone()]),
            // The digits of a number can fill 330 bytes.
            (_, ElementType::Text) => call.reserve_strings(input.size() * 330)?,
            _ => {}
        }
        let numbers = call.numbers(0)?;
        // Otherwise a missing value would become the category 0.
        let is_defined = kind != ElementType::Integer || !numbers.iter().any(|it| it.is_nan());
        ensure!(is_defined || call.is_trial(), "it reads a value that is not a number");
        call.shaped_like_input(Data::from_numbers(numbers, kind))
    }))
}

pub fn reshape(node: &Node<'_>) -> Operator {
    let allows_zero = node.integer("allowzero") == Some(1);
    Box::new(move |call| {
        let (input, wanted) = (call.input(0)?, call.input(1)?.integers()?);
        ensure!(wanted.len() <= RANK_MAX, "a tensor has more than {RANK_MAX} axes");
        let lengths = wanted.iter().enumerate().map(|(axis, length)| match length {
            -1 => Some(1),
            0 if !allows_zero => input.shape().get(axis).copied(),
            _ => usize::try_from(*length).ok(),
        });
        let shape: Option<Vec<usize>> = lengths.collect();
        let mut shape = shape.ok_or_else(|| format!("{wanted:?} is no shape"))?;
        if let Some(free) = wanted.iter().position(|length| *length == -1) {
            shape[free] = input.data().len() / size(&shape);
        }
        Ok(vec![input.reshaped(shape)?])
    })
}

pub fn flatten(node: &Node<'_>) -> Operator {
    let axis = node.integer("axis").unwrap_or(1);
    Box::new(move |call| {
        let input = call.input(0)?;
        let axis = resolve(axis, input.shape().len() + usize::from(axis >= 0))?;
        let (outer, inner) = input.shape().split_at(axis);
        Ok(vec![input.reshaped(vec![outer.iter().product(), inner.iter().product()])?])
    })
}

pub fn concat(node: &Node<'_>) -> Operator {
    let axis = node.integer("axis").unwrap_or(0);
    Box::new(move |call| {
        let first = call.input(0)?;
        let axis = resolve(axis, first.shape().len())?;
        let (outer, inner) = (&first.shape()[..axis], &first.shape()[axis + 1..]);
        let (mut length, mut parts) = (0, Vec::new());
        for index in 0..call.inputs.len() {
            let input = call.input(index)?;
            let shape = input.shape();
            let fits = shape.starts_with(outer) && shape.get(axis + 1..) == Some(inner);
            ensure!(fits, "the shapes {:?} and {shape:?} do not match", first.shape());
            call.reserve(input.size())?;
            length += shape[axis];
            parts.push((input.data(), shape[axis..].iter().product::<usize>()));
        }
        let ranges = (0..outer.iter().product()).flat_map(|row: usize| {
            parts.iter().map(move |(data, width)| (*data, row * width..(row + 1) * width))
        });
        Ok(vec![Tensor::new([outer, &[length], inner].concat(), first.data().join(ranges)?)?])
    })
}

pub fn gather(node: &Node<'_>) -> Operator {
    let axis = node.integer("axis").unwrap_or(0);
    Box::new(move |call| {
        let indices = call.input(1)?;
        gather_along(call, axis, indices)
    })
}

pub fn array_feature_extractor() -> Operator {
    Box::new(|call| {
        let count = call.input(1)?.data().len();
        let shape = if call.input(0)?.shape().len() == 1 { vec![1, count] } else { vec![count] };
        let indices = call.input(1)?.reshaped(shape)?;
        gather_along(call, -1, &indices)
    })
}

fn gather_along(call: &mut Call<'_>, axis: i64, indices: &Tensor) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let axis = resolve(axis, input.shape().len())?;
    let (outer, inner) = (&input.shape()[..axis], &input.shape()[axis + 1..]);
    let shape = [outer, indices.shape(), inner].concat();
    call.reserve(size(&shape))?;
    let (length, width) = (input.shape()[axis], inner.iter().product::<usize>());
    let positions = indices.integers()?.iter().map(|index| resolve(*index, length));
    let positions: Vec<usize> = positions.collect::<Result<_>>()?;
    let starts = (0..outer.iter().product()).flat_map(|row: usize| {
        positions.iter().map(move |position| (row * length + position) * width)
    });
    let data = input.data().join(starts.map(|start| (input.data(), start..start + width)))?;
    Ok(vec![Tensor::new(shape, data)?])
}

/// Compiles `ArgMax` or `ArgMin`. Among equal values `rten` picks the last, and ONNX the first.
pub fn extreme_position(node: &Node<'_>) -> Operator {
    let sign = if node.operator == "ArgMax" { 1.0 } else { -1.0 };
    let axis = node.integer("axis").unwrap_or(0);
    let kept: &[usize] = if node.integer("keepdims") == Some(0) { &[] } else { &[1] };
    let takes_last = node.integer("select_last_index") == Some(1);
    Box::new(move |call| {
        let (shape, values) = (call.input(0)?.shape(), call.numbers(0)?);
        ensure!(!values.is_empty(), "its input is empty");
        let axis = resolve(axis, shape.len())?;
        let (outer, inner) = (&shape[..axis], &shape[axis + 1..]);
        let stride = size(inner);
        let mut positions = Vec::new();
        for block in values.chunks(shape[axis] * stride) {
            for offset in 0..stride {
                let lane = block[offset..].iter().step_by(stride).map(|it| sign * it).zip(0..);
                let best = lane.reduce(|best, next| {
                    if next.0 > best.0 || (takes_last && next.0 == best.0) { next } else { best }
                });
                positions.push(best.map_or(0, |(_, position)| position));
            }
        }
        Ok(vec![Tensor::new([outer, kept, inner].concat(), Data::Integer(positions))?])
    })
}

/// Computes arithmetic of doubles or of one row, and `Where` of doubles or strings. Returns `None`
/// for all else. The caller has reserved the result.
///
/// `rten` rounds doubles to 32 bits, and divides by multiplying with a reciprocal. Both can move a
/// value across the threshold of a tree.
pub fn compute_exactly(operator: &str, call: &Call<'_>) -> Result<Option<Tensor>> {
    let (Ok(first), Ok(second)) = (call.input(0), call.input(1)) else { return Ok(None) };
    let is_row = first.size().max(second.size()) <= ROW_VALUES_MAX;
    let (left, right, real) = match (operator, first.data(), second.data()) {
        ("Where", _, Data::Text(_) | Data::Double(_)) => return choose(call).map(Some),
        (_, Data::Double(left), Data::Double(right)) => {
            (Cow::from(left), Cow::from(right), ElementType::Double)
        }
        ("Add" | "Sub" | "Mul" | "Div", left @ Data::Float(_), right @ Data::Float(_))
            if is_row =>
        {
            (left.to_numbers()?.into(), right.to_numbers()?.into(), ElementType::Float)
        }
        _ => return Ok(None),
    };
    let (combine, kind): (fn(f64, f64) -> f64, _) = match (operator, first.shape(), second.shape())
    {
        ("Add", ..) => (|left, right| left + right, real),
        ("Sub", ..) => (|left, right| left - right, real),
        ("Mul", ..) => (|left, right| left * right, real),
        ("Div", ..) => (|left, right| left / right, real),
        ("Less", ..) => (|left, right| f64::from(left < right), ElementType::Bool),
        ("MatMul", &[1, depth], &[rows, width]) if depth == rows && width > 0 => {
            let mut sums = vec![0.0; width];
            for (value, weights) in left.iter().zip(right.chunks(width)) {
                sums.iter_mut().zip(weights).for_each(|(sum, weight)| *sum += value * weight);
            }
            return Tensor::new(vec![1, width], Data::Double(sums)).map(Some);
        }
        _ => return Ok(None),
    };
    let shape = broadcast([first.shape(), second.shape()])?;
    let values = (0..shape.iter().product()).map(|index| {
        combine(left[locate(index, &shape, first)], right[locate(index, &shape, second)])
    });
    let data = Data::from_numbers(values.collect(), kind);
    Tensor::new(shape, data).map(Some)
}

fn choose(call: &Call<'_>) -> Result<Tensor> {
    let (condition, yes, no) = (call.input(0)?, call.input(1)?, call.input(2)?);
    let shape = broadcast([condition.shape(), yes.shape(), no.shape()])?;
    let truths = condition.integers()?;
    let data = yes.data().join((0..shape.iter().product()).map(|index| {
        let source = if truths[locate(index, &shape, condition)] == 0 { no } else { yes };
        let position = locate(index, &shape, source);
        (source.data(), position..position + 1)
    }))?;
    Tensor::new(shape, data)
}

/// Returns the position in `source` of an element of the broadcast `shape`.
fn locate(mut index: usize, shape: &[usize], source: &Tensor) -> usize {
    let (mut position, mut stride) = (0, 1);
    for (common, own) in shape.iter().rev().zip(source.shape().iter().rev()) {
        position += index % common % own * stride;
        index /= common;
        stride *= own;
    }
    position
}
