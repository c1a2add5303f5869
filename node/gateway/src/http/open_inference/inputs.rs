//! The conversion of input tensors to rows.

use serde_json::{Map, Value as Json};
use verdict_api::{Datatype, Tensor};
use verdict_config::Code;
use verdict_config::model::{ColumnKind, ModelColumn};

use crate::http::infer::ROWS_MAX;
use crate::http::problem::{HandlerResult, Problem};

/// The names of a matrix of all columns: ours, and the habits of KServe and Triton.
const MATRIX_NAMES: [&str; 3] = ["input", "input-0", "input__0"];
const NAMES_SHOWN: usize = 20;

/// Describes the tensor of a column.
pub(super) fn describe(column: &ModelColumn) -> Tensor {
    let datatype = if column.kind == ColumnKind::Number { Datatype::Fp64 } else { Datatype::Bytes };
    Tensor { name: column.name.clone(), datatype, shape: vec![-1, 1], parameters: None, data: None }
}

/// Returns the rows of tensors. `binary` has the elements of those without `data`, in their order.
pub(super) fn read_rows(
    columns: &[ModelColumn],
    tensors: Vec<Tensor>,
    mut binary: &[u8],
) -> HandlerResult<Vec<Json>> {
    let invalid = |detail: String| Problem::new(Code::ModelInput, detail);
    let (mut rows, mut sent) = (None, vec![false; columns.len()]);
    for tensor in tensors {
        let name: String = tensor.name.chars().take(80).collect();
        let added = add_tensor(columns, tensor, &mut binary, (&mut rows, &mut sent));
        added.map_err(|cause| invalid(format!("The input {name:?} {cause}.")))?;
    }
    if let Some(absent) = sent.iter().position(|is_sent| !is_sent) {
        let name = &columns[absent].name;
        return Err(invalid(format!(
            "The input {name:?} is absent. Send NaN or \"\" for a missing value."
        )));
    }
    if !binary.is_empty() {
        return Err(invalid(format!("{} bytes of the body belong to no input.", binary.len())));
    }
    Ok(rows.into_iter().flatten().map(Json::Object).collect())
}

type Rows = Option<Vec<Map<String, Json>>>;

/// Adds the columns of one tensor to the rows. An error continues the sentence "The input X".
fn add_tensor(
    columns: &[ModelColumn],
    tensor: Tensor,
    binary: &mut &[u8],
    (rows, sent): (&mut Rows, &mut [bool]),
) -> Result<(), String> {
    let covered = match columns.iter().position(|column| column.name == tensor.name) {
        Some(position) => position..position + 1,
        None if MATRIX_NAMES.contains(&tensor.name.as_str()) => 0..columns.len(),
        None => {
            let names = Vec::from_iter(columns.iter().take(NAMES_SHOWN).map(|it| it.name.as_str()));
            return Err(format!("is unknown. The model's inputs are {}", names.join(", ")));
        }
    };
    if sent[covered.clone()].contains(&true) {
        return Err("repeats a column".to_owned());
    }
    sent[covered.clone()].fill(true);
    let (columns, datatype) = (&columns[covered], tensor.datatype);
    let count = match tensor.shape[..] {
        [count] if columns.len() == 1 => usize::try_from(count).ok(),
        [count, width] if usize::try_from(width) == Ok(columns.len()) => count.try_into().ok(),
        _ => None,
    };
    let count = count.filter(|count| *count <= ROWS_MAX).ok_or_else(|| {
        let shape = &tensor.shape[..tensor.shape.len().min(8)];
        format!(
            "has the shape {shape:?}; expected [ROWS, {}] with up to {ROWS_MAX} rows",
            columns.len()
        )
    })?;
    let rows = rows.get_or_insert_with(|| vec![Map::new(); count]);
    if rows.len() != count {
        return Err(format!(
            "has {count} rows in its shape, and the input before it {}",
            rows.len()
        ));
    }
    if let Some(column) = columns.iter().find(|column| !fits(column.kind, datatype)) {
        let (found, expected) = (Json::from(name_of(datatype)), name_of(describe(column).datatype));
        return Err(format!(
            "has the datatype {found}; the column {:?} takes {expected}",
            column.name
        ));
    }
    let mut elements = read_elements(tensor, count * columns.len(), binary)?.into_iter();
    for row in rows {
        for (column, element) in columns.iter().zip(&mut elements) {
            row.insert(column.name.clone(), cell(column.kind, element));
        }
    }
    Ok(())
}

fn name_of(datatype: Datatype) -> String {
    format!("{datatype:?}").to_uppercase()
}

fn fits(kind: ColumnKind, datatype: Datatype) -> bool {
    match kind {
        ColumnKind::Text => datatype == Datatype::Bytes,
        ColumnKind::Number => datatype != Datatype::Bytes,
        ColumnKind::Category => true,
    }
}

/// A matrix of floats has the code of a category as a float.
fn cell(kind: ColumnKind, element: Json) -> Json {
    let code = element.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 1e15);
    match code {
        Some(code) if kind == ColumnKind::Category => Json::from(code as i64),
        _ => element,
    }
}

/// Returns exactly `count` elements. NaN becomes `null`.
fn read_elements(tensor: Tensor, count: usize, binary: &mut &[u8]) -> Result<Vec<Json>, String> {
    let size = tensor.parameters.as_ref().and_then(|it| it.get("binary_data_size"));
    let mut elements = Vec::new();
    match (tensor.data, size) {
        (Some(data), None) => {
            flatten(data, &mut elements);
            elements.iter_mut().try_for_each(|element| check_element(tensor.datatype, element))?;
        }
        (None, Some(size)) => {
            let size = size.as_u64().and_then(|size| usize::try_from(size).ok());
            let bytes = size.and_then(|size| binary.split_off(..size));
            let mut bytes = bytes.ok_or("has a binary_data_size beyond the end of the body")?;
            while !bytes.is_empty() && elements.len() <= count {
                elements.push(decode(tensor.datatype, &mut bytes)?);
            }
        }
        _ => return Err("needs either `data` or the parameter `binary_data_size`".to_owned()),
    }
    if elements.len() != count {
        return Err(format!("does not have the {count} elements of its shape"));
    }
    Ok(elements)
}

/// The depth is bounded by the setting `http.json_depth_max`.
fn flatten(nested: Vec<Json>, flat: &mut Vec<Json>) {
    for element in nested {
        match element {
            Json::Array(inner) => flatten(inner, flat),
            other => flat.push(other),
        }
    }
}

/// Checks an element of JSON, and rounds it as its binary form would be.
fn check_element(datatype: Datatype, element: &mut Json) -> Result<(), String> {
    let fits = match (datatype, &*element) {
        (_, Json::Null) | (Datatype::Bytes, Json::String(_)) | (Datatype::Bool, Json::Bool(_)) => {
            true
        }
        (Datatype::Fp16, _) => return Err("has FP16, which needs binary data".to_owned()),
        (Datatype::Fp32, Json::Number(number)) => {
            *element = float(f64::from(number.as_f64().unwrap_or_default() as f32))?;
            true
        }
        (Datatype::Bytes | Datatype::Bool, _) => false,
        (_, Json::Number(number)) => datatype == Datatype::Fp64 || !number.is_f64(),
        _ => false,
    };
    fits.then_some(()).ok_or_else(|| format!("has an element that is no {}", name_of(datatype)))
}

fn float(value: f64) -> Result<Json, String> {
    if value.is_infinite() {
        return Err("has an infinite number".to_owned());
    }
    Ok(value.into())
}

/// Takes one little-endian element from the start of the bytes.
fn decode(datatype: Datatype, bytes: &mut &[u8]) -> Result<Json, String> {
    const CUT: &str = "ends within an element: check its datatype";
    fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], &'static str> {
        bytes.split_off(..N).and_then(|first| first.try_into().ok()).ok_or(CUT)
    }
    Ok(match datatype {
        Datatype::Bool => (take(bytes)? != [0]).into(),
        Datatype::Uint8 => u8::from_le_bytes(take(bytes)?).into(),
        Datatype::Uint16 => u16::from_le_bytes(take(bytes)?).into(),
        Datatype::Uint32 => u32::from_le_bytes(take(bytes)?).into(),
        Datatype::Uint64 => u64::from_le_bytes(take(bytes)?).into(),
        Datatype::Int8 => i8::from_le_bytes(take(bytes)?).into(),
        Datatype::Int16 => i16::from_le_bytes(take(bytes)?).into(),
        Datatype::Int32 => i32::from_le_bytes(take(bytes)?).into(),
        Datatype::Int64 => i64::from_le_bytes(take(bytes)?).into(),
        Datatype::Fp16 => float(half::f16::from_le_bytes(take(bytes)?).into())?,
        Datatype::Fp32 => float(f32::from_le_bytes(take(bytes)?).into())?,
        Datatype::Fp64 => float(f64::from_le_bytes(take(bytes)?))?,
        Datatype::Bytes => {
            let length = u32::from_le_bytes(take(bytes)?) as usize;
            let text = std::str::from_utf8(bytes.split_off(..length).ok_or(CUT)?);
            text.map_err(|_| "has a text that is not UTF-8")?.into()
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(tensors: Json, binary: &[u8]) -> Result<Json, String> {
        let column = |name: &str, kind| ModelColumn { name: name.to_owned(), kind };
        let columns = [column("amount", ColumnKind::Number), column("shop", ColumnKind::Category)];
        let rows = read_rows(&columns, serde_json::from_value(tensors).unwrap(), binary);
        rows.map(Json::from).map_err(|problem| problem.detail().to_owned())
    }

    fn tensor(name: &str, datatype: &str, shape: Json, data: Json) -> Json {
        let mut tensor = json!({ "name": name, "datatype": datatype, "shape": shape });
        match data {
            Json::Number(_) => tensor["parameters"] = json!({ "binary_data_size": data }),
            _ => tensor["data"] = data,
        }
        tensor
    }

    #[test]
    fn json_and_binary_give_the_same_rows() {
        let expected =
            json!([{ "amount": f64::from(0.1_f32), "shop": 7 }, { "amount": null, "shop": 8 }]);
        let nested = tensor("input", "FP32", json!([2, 2]), json!([[0.1, 7], [null, 8]]));
        assert_eq!(read(json!([nested]), &[]), Ok(expected.clone()));
        let mut bytes = [0.1, f32::NAN].map(f32::to_le_bytes).concat();
        bytes.extend([7, 0, 8, 0]);
        let amount = tensor("amount", "FP32", json!([2]), json!(8));
        let shop = tensor("shop", "INT16", json!([2, 1]), json!(4));
        assert_eq!(read(json!([amount, shop]), &bytes), Ok(expected));
    }

    #[test]
    fn each_fault_is_named() {
        let amount = tensor("amount", "FP64", json!([1]), json!([1.5]));
        let table: [(Json, &[u8], &str); 13] = [
            (tensor("shops", "BYTES", json!([1]), json!(["a"])), b"", "is unknown"),
            (amount.clone(), b"", "repeats a column"),
            (tensor("shop", "BYTES", json!([1, 2]), json!(["a", "b"])), b"", "the shape [1, 2]"),
            (tensor("shop", "BYTES", json!([i64::MAX]), json!([])), b"", "up to 1000 rows"),
            (tensor("shop", "BYTES", json!([-1]), json!([])), b"", "the shape [-1]"),
            (tensor("shop", "BYTES", json!([2]), json!(["a", "b"])), b"", "has 2 rows"),
            (tensor("shop", "BYTES", json!([1]), json!(["a", "b"])), b"", "the 1 elements"),
            (tensor("shop", "INT32", json!([1]), json!([1.5])), b"", "is no INT32"),
            (tensor("shop", "FP32", json!([1]), json!([1e300])), b"", "infinite"),
            (tensor("shop", "BYTES", json!([1]), json!(9)), b"\x01\0\0\0a", "beyond the end"),
            (
                tensor("shop", "BYTES", json!([1]), json!(5)),
                b"\xff\xff\xff\xffa",
                "within an element",
            ),
            (tensor("shop", "BYTES", json!([1]), json!(5)), b"\x01\0\0\0\xff", "not UTF-8"),
            (tensor("shop", "BYTES", json!([1]), json!(["a"])), b"x", "belong to no input"),
        ];
        for (second, binary, expected) in table {
            let error = read(json!([amount, second]), binary).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(read(json!([amount]), &[]).unwrap_err().contains("\"shop\" is absent"));
    }
}
