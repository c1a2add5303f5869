//! Standard operators, each as a model of one node in `rten`.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use rten::{ModelOptions, RunOptions, ThreadPool, Value, ValueOrView, ValueView};
use rten_onnx::onnx as proto;
use rten_tensor::Layout;

use super::file::Attribute;
use super::tensor::broadcast;
use super::{Call, Data, Node, Operator, Result, Tensor, bounds, layout};

/// Maximum number of attributes of a node.
const ATTRIBUTES_MAX: usize = 16;
/// Maximum number of inputs of a node, of its outputs, and of entries in an attribute.
const ENTRIES_MAX: usize = 4_096;

thread_local! {
    /// The helper of this thread. It ends with this thread.
    static HELPER: Arc<ThreadPool> = Arc::new(ThreadPool::with_num_threads(1));
    /// On a helper, its own pool.
    static OWN_POOL: RefCell<Weak<ThreadPool>> = const { RefCell::new(Weak::new()) };
}

fn pool() -> Arc<ThreadPool> {
    OWN_POOL.with_borrow(Weak::upgrade).unwrap_or_else(|| HELPER.with(Arc::clone))
}

/// Runs work on the helper of the calling thread, which waits.
///
/// `rten` computes only in a pool. With one thread for each caller, a lane uses no more cores than
/// its settings allow, and never waits for another lane.
pub fn on_helper_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let pool = pool();
    pool.run(|| {
        OWN_POOL.set(Arc::downgrade(&pool));
        work()
    })
}

/// Compiles a node with the meaning that it has in a version of the standard operators.
pub fn compile(node: &Node<'_>, opset: Option<i64>) -> Result<Operator> {
    let bound = bounds::find(node).filter(|_| node.domain.is_empty());
    let bound = bound.ok_or(
        "this operator is not supported; docs/internals/models/import.md lists the others",
    )?;
    ensure!(opset >= Some(7), "it needs an opset of 7 or later: export the model again");
    let ports = node.inputs.len().max(node.outputs.len());
    let is_small = ports <= ENTRIES_MAX && node.attributes.len() <= ATTRIBUTES_MAX;
    ensure!(is_small, "it has too many inputs, outputs or attributes");
    let bytes = write_model(node, opset)?;
    let model = guard(|| ModelOptions::with_all_ops().enable_optimization(false).load(bytes))?;
    let operator = node.operator.to_owned();
    let constant = node.attributes.get("value").and_then(|value| value.tensor.as_ref());
    let fills_doubles = constant.is_some_and(is_double);
    // Before version 13 a softmax covers all axes from this one on.
    let old_axis = (operator.ends_with("Softmax") && opset < Some(13))
        .then(|| node.integer("axis").unwrap_or(1));
    Ok(Box::new(move |call| {
        bound(call)?;
        let last_axis = call.input(0)?.shape().len() as i64 - 1;
        let is_plain = old_axis.is_none_or(|axis| axis == -1 || axis == last_axis);
        ensure!(is_plain, "it covers several axes: export the model with an opset of 13 or later");
        if matches!(operator.as_str(), "MatMul" | "Gemm" | "Relu") && !call.is_trial() {
            // A rectifier turns NaN into 0, which would give a score for a missing value.
            ensure!(!has_nan(call.input(0)?), "it reads a value that is not a number");
        }
        if let Some(result) = layout::compute_exactly(&operator, call)? {
            return Ok(vec![result]);
        }
        let widens = fills_doubles || call.inputs.iter().flatten().copied().any(is_double);
        let results = run(&model, call, operator == "Slice")?;
        let results = results.into_iter().map(|value| from_rten(value, widens));
        if matches!(operator.as_str(), "Div" | "Pow") {
            // `rten` ignores the axes of a second input that has one value.
            let shape = broadcast([call.input(0)?.shape(), call.input(1)?.shape()])?;
            return results.map(|result| result?.reshaped(shape.clone())).collect();
        }
        results.collect()
    }))
}

fn is_double(tensor: &Tensor) -> bool {
    matches!(tensor.data(), Data::Double(_))
}

fn has_nan(tensor: &Tensor) -> bool {
    match tensor.data() {
        // Without an early exit the compiler uses vector instructions.
        Data::Float(values) => values.iter().fold(false, |found, value| found | value.is_nan()),
        Data::Double(values) => values.iter().any(|value| value.is_nan()),
        _ => false,
    }
}

/// Calls `rten`, whose documentation allows panics on invalid models.
fn guard<T, E: ToString>(work: impl FnOnce() -> std::result::Result<T, E>) -> Result<T> {
    let result = catch_unwind(AssertUnwindSafe(work));
    result.map_err(|_| "its inputs or attributes are invalid")?.map_err(|error| error.to_string())
}

/// With `saturates`, an integer beyond 32 bits means "to the end" and is no error.
fn run(model: &rten::Model, call: &mut Call<'_>, saturates: bool) -> Result<Vec<Value>> {
    let tensors: Vec<&Tensor> = call.inputs.iter().flatten().copied().collect();
    let mut inputs = Vec::with_capacity(tensors.len());
    for (index, (id, tensor)) in model.input_ids().iter().zip(tensors).enumerate() {
        if matches!(tensor.data(), Data::Double(_) | Data::Integer(_)) {
            call.reserve(tensor.size())?;
        }
        inputs.push((*id, to_rten(tensor, saturates && index > 0)?));
    }
    let options = RunOptions::default().with_thread_pool(Some(pool()));
    guard(|| model.run(inputs, model.output_ids(), Some(options)))
}

fn to_rten(tensor: &Tensor, saturates: bool) -> Result<ValueOrView<'_>> {
    let shape = tensor.shape();
    let value = match tensor.data() {
        Data::Float(values) => ValueView::from_shape(shape, values).ok().map(Into::into),
        Data::Int8(values) => ValueView::from_shape(shape, values).ok().map(Into::into),
        Data::Uint8(values) => ValueView::from_shape(shape, values).ok().map(Into::into),
        Data::Double(values) => {
            let values: Vec<f32> = values.iter().map(|value| *value as f32).collect();
            Value::from_shape(shape, values).ok().map(Into::into)
        }
        Data::Integer(values) => {
            let fits = saturates || values.iter().all(|value| i32::try_from(*value).is_ok());
            ensure!(fits, "it reads an integer of more than 32 bits");
            let narrow = |value: &i64| (*value).clamp(i32::MIN.into(), i32::MAX.into()) as i32;
            let values: Vec<i32> = values.iter().map(narrow).collect();
            Value::from_shape(shape, values).ok().map(Into::into)
        }
        Data::Text(_) => None,
    };
    value.ok_or_else(|| "it has strings where numbers are needed".to_owned())
}

fn from_rten(value: Value, widens: bool) -> Result<Tensor> {
    let shape = value.shape().to_vec();
    let data = match value {
        Value::FloatTensor(tensor) if widens => {
            Data::Double(tensor.into_data().into_iter().map(f64::from).collect())
        }
        Value::FloatTensor(tensor) => Data::Float(tensor.into_data()),
        Value::Int32Tensor(tensor) => {
            Data::Integer(tensor.into_data().into_iter().map(i64::from).collect())
        }
        Value::Int8Tensor(tensor) => Data::Int8(tensor.into_data()),
        Value::UInt8Tensor(tensor) => Data::Uint8(tensor.into_data()),
        _ => return Err("its result is not a tensor".to_owned()),
    };
    Tensor::new(shape, data)
}

/// Writes a file with one node. `rten` thus sees exactly the attributes that the bound has seen.
fn write_model(node: &Node<'_>, opset: Option<i64>) -> Result<Vec<u8>> {
    let rename = |(index, name): (usize, &&str)| match name.is_empty() {
        true => String::new(),
        false => format!("input {index}"),
    };
    let attributes = node.attributes.iter().map(|(name, value)| write_attribute(name, value));
    let single = proto::NodeProto {
        op_type: Some(node.operator.to_owned()),
        input: node.inputs.iter().enumerate().map(rename).collect(),
        output: (0..node.outputs.len()).map(|index| format!("output {index}")).collect(),
        attribute: attributes.collect::<Result<_>>()?,
        ..Default::default()
    };
    let declare = |name: &String| proto::ValueInfoProto { name: Some(name.clone()), r#type: None };
    let graph = proto::GraphProto {
        input: single.input.iter().filter(|name| !name.is_empty()).map(declare).collect(),
        output: single.output.iter().map(declare).collect(),
        node: vec![single],
        ..Default::default()
    };
    let model = proto::ModelProto {
        ir_version: Some(8),
        graph: Some(graph),
        opset_import: vec![proto::OperatorSetIdProto { domain: None, version: opset }],
        ..Default::default()
    };
    model.write_buf().map_err(|error| error.to_string())
}

fn write_attribute(name: &str, attribute: &Attribute<'_>) -> Result<proto::AttributeProto> {
    let Attribute { kind, floats, integers, texts, tensor } = attribute;
    let mut written = proto::AttributeProto {
        name: Some(name.to_owned()),
        r#type: Some(proto::AttributeType(*kind as i32)),
        ..Default::default()
    };
    match (kind, tensor) {
        (1, _) => written.f = floats.first().copied(),
        (2, _) => written.i = integers.first().copied(),
        (3, _) => written.s = texts.first().map(|text| (*text).to_owned()),
        (4, Some(tensor)) if tensor.size() == 1 => {
            let mut value = proto::TensorProto { dims: vec![1], ..Default::default() };
            if let Data::Integer(integers) = tensor.data() {
                value.data_type = Some(proto::DataType::INT64);
                value.int64_data.clone_from(integers);
            } else {
                value.data_type = Some(proto::DataType::DOUBLE);
                value.double_data = tensor.data().to_numbers()?;
            }
            written.t = Some(value);
        }
        (7, _) if integers.len() <= ENTRIES_MAX => written.ints.clone_from(integers),
        _ => return Err(format!("its attribute `{name}` is not supported")),
    }
    Ok(written)
}
