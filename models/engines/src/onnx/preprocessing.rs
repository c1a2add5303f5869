//! Operators of `ai.onnx.ml` that prepare the columns of a table.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Call, Data, ElementType, Node, Operator, Result, Tensor};

/// Checks that an attribute has one entry, or one for each column.
fn check_columns(call: &Call<'_>, entries: usize) -> Result<()> {
    let width = call.input(0)?.width();
    ensure!(entries == 1 || entries == width, "it has {entries} entries for {width} columns");
    Ok(())
}

fn number_type(tensor: &Tensor) -> ElementType {
    match tensor.data() {
        Data::Double(_) => ElementType::Double,
        Data::Integer(_) => ElementType::Integer,
        _ => ElementType::Float,
    }
}

pub fn scaler(node: &Node<'_>) -> Operator {
    let (offsets, scales) = (node.floats("offset").to_vec(), node.floats("scale").to_vec());
    Box::new(move |call| {
        check_columns(call, offsets.len())?;
        check_columns(call, scales.len())?;
        let is_double = number_type(call.input(0)?) == ElementType::Double;
        let columns = offsets.iter().cycle().zip(scales.iter().cycle());
        // The rounding is that of ONNX Runtime, because one bit can change the path in a tree.
        let scaled =
            call.numbers(0)?.into_iter().zip(columns).map(
                |(value, (offset, scale))| match is_double {
                    true => ((value - f64::from(*offset)) * f64::from(*scale)) as f32,
                    false => (value as f32 - offset) * scale,
                },
            );
        call.shaped_like_input(Data::Float(scaled.collect()))
    })
}

pub fn imputer(node: &Node<'_>) -> Operator {
    let fillers = node.numbers("imputed_value_").unwrap_or_default();
    let replaced = match node.floats("imputed_value_floats") {
        [] => node.integer("replaced_value_int64").unwrap_or(0) as f64,
        _ => node.float("replaced_value_float").map_or(0.0, f64::from),
    };
    Box::new(move |call| {
        check_columns(call, fillers.len())?;
        let mut values = call.numbers(0)?;
        for (value, filler) in values.iter_mut().zip(fillers.iter().cycle()) {
            if *value == replaced || (value.is_nan() && replaced.is_nan()) {
                *value = *filler;
            }
        }
        call.shaped_like_input(Data::from_numbers(values, number_type(call.input(0)?)))
    })
}

pub fn binarizer(node: &Node<'_>) -> Operator {
    let threshold = node.float("threshold").map_or(0.0, f64::from);
    Box::new(move |call| {
        let mut values = call.numbers(0)?;
        for value in values.iter_mut().filter(|value| !value.is_nan()) {
            *value = f64::from(*value > threshold);
        }
        call.shaped_like_input(Data::from_numbers(values, number_type(call.input(0)?)))
    })
}

pub fn normalizer(node: &Node<'_>) -> Result<Operator> {
    let measure: fn(&[f64]) -> f64 = match node.text("norm").unwrap_or("MAX") {
        "MAX" => |row| row.iter().copied().fold(f64::MIN, f64::max),
        "L1" => |row| row.iter().map(|value| value.abs()).sum(),
        "L2" => |row| row.iter().map(|value| value * value).sum::<f64>().sqrt(),
        other => return Err(format!("the norm `{other}` is unknown")),
    };
    Ok(Box::new(move |call| {
        let mut values = call.numbers(0)?;
        for row in values.chunks_mut(call.input(0)?.width()) {
            let norm = measure(row);
            if norm != 0.0 {
                row.iter_mut().for_each(|value| *value /= norm);
            }
        }
        call.shaped_like_input(Data::from_numbers(values, ElementType::Float))
    }))
}

pub fn feature_vectorizer(node: &Node<'_>) -> Operator {
    let widths = node.integers("inputdimensions").to_vec();
    Box::new(move |call| {
        let mut row = Vec::new();
        for (index, width) in widths.iter().enumerate() {
            let values = call.numbers(index)?;
            ensure!(values.len() as i64 == *width, "an input has not {width} values");
            row.extend(values);
        }
        Ok(vec![Tensor::new(vec![1, row.len()], Data::from_numbers(row, ElementType::Float))?])
    })
}

/// A category of any type.
#[derive(PartialEq, Eq, Hash)]
enum Category {
    Text(Arc<str>),
    /// The bits of an `f64`, with one form each for NaN and zero.
    Number(u64),
}

fn categories(data: &Data) -> Result<Vec<Category>> {
    if let Data::Text(texts) = data {
        return Ok(texts.iter().cloned().map(Category::Text).collect());
    }
    let canonical = |number: f64| if number.is_nan() { f64::NAN } else { number + 0.0 };
    Ok(data.to_numbers()?.into_iter().map(|it| Category::Number(canonical(it).to_bits())).collect())
}

/// Returns the position of each category in an attribute.
fn read_positions(node: &Node<'_>, prefix: &str) -> Result<HashMap<Category, usize>> {
    let list = node.list(prefix).ok_or("it has no categories")?;
    let positions: HashMap<_, _> = categories(&list)?.into_iter().zip(0..).collect();
    ensure!(positions.len() == list.len(), "it has a category twice");
    Ok(positions)
}

/// Returns the position and the name of the category that an encoder learnt for missing strings,
/// unless it has the empty string. scikit-learn lists `None` and then NaN last, and skl2onnx writes
/// them as texts.
pub fn missing_category<'a>(node: &Node<'a>) -> Option<(usize, &'a str)> {
    let names = match node.operator {
        "OneHotEncoder" => node.texts("cats_strings"),
        "LabelEncoder" => node.texts("keys_strings"),
        _ => return None,
    };
    let last = names.len().checked_sub(1).filter(|last| names[*last] == "None");
    let position = names.iter().position(|name| *name == "nan").or(last)?;
    (!names.contains(&"")).then(|| (position, names[position]))
}

/// Adds the empty string as a name of the [`missing_category`].
fn add_missing(node: &Node<'_>, positions: &mut HashMap<Category, usize>) {
    let found = missing_category(node).filter(|(position, _)| *position < positions.len());
    positions.extend(found.map(|(position, _)| (Category::Text("".into()), position)));
}

fn input_categories(call: &mut Call<'_>) -> Result<Vec<Category>> {
    let input = call.input(0)?;
    call.reserve(input.bytes())?;
    categories(input.data())
}

pub fn one_hot_encoder(node: &Node<'_>, finds_missing: bool) -> Result<Operator> {
    let mut positions = read_positions(node, "cats_")?;
    let width = positions.len();
    if finds_missing {
        add_missing(node, &mut positions);
    }
    let allows_unknown = node.integer("zeros") != Some(0);
    Ok(Box::new(move |call| {
        let input = call.input(0)?;
        call.reserve(input.size().saturating_mul(width))?;
        let mut values = vec![0.0; input.data().len() * width];
        for (row, category) in input_categories(call)?.iter().enumerate() {
            match positions.get(category) {
                Some(position) => values[row * width + position] = 1.0,
                None if allows_unknown || call.is_trial() => {}
                // The value may be sensitive, so the message does not repeat it.
                None => {
                    return Err("the category is unknown. To allow new ones, train with \
                                `handle_unknown=\"ignore\"`"
                        .to_owned());
                }
            }
        }
        Ok(vec![Tensor::new([input.shape(), &[width]].concat(), Data::Float(values))?])
    }))
}

pub fn label_encoder(node: &Node<'_>, finds_missing: bool) -> Result<Operator> {
    let mut positions = read_positions(node, "keys_")?;
    let values = node.list("values_").filter(|values| values.len() == positions.len());
    let values = values.ok_or("it has not one value for each key")?;
    let default = node.list("default_tensor").unwrap_or_else(|| match values {
        Data::Text(_) => Data::from_texts(&[node.text("default_string").unwrap_or("_Unused")]),
        Data::Integer(_) => Data::Integer(vec![node.integer("default_int64").unwrap_or(-1)]),
        _ => Data::Float(vec![node.float("default_float").unwrap_or(-0.0)]),
    });
    if finds_missing {
        add_missing(node, &mut positions);
    }
    let unknown = values.len();
    let values = values.join([(&values, 0..unknown), (&default, 0..1)].into_iter())?;
    Ok(Box::new(move |call| {
        let keys = input_categories(call)?;
        let found = keys.iter().map(|key| positions.get(key).copied().unwrap_or(unknown));
        call.shaped_like_input(values.pick(found)?)
    }))
}
