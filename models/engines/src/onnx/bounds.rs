//! Upper bounds on the memory and work of the operators that `rten` computes.
//!
//! This is also the list of allowed operators: one without a bound never runs.

use super::tensor::{RANK_MAX, broadcast, size, to_shape};
use super::{Call, Node, Result};

/// Operators whose results are no larger than their largest input.
const NOT_GROWING: &str = "Abs Acos Asin Atan BatchNormalization CastLike Ceil Clip \
    Cos Cosh CumSum DequantizeLinear DynamicQuantizeLinear Elu Erf Exp Floor GatherElements Gelu \
    GlobalAveragePool GlobalMaxPool HardSigmoid HardSwish InstanceNormalization IsInf IsNaN \
    LayerNormalization LeakyRelu Log LogSoftmax LpNormalization Neg Not QuantizeLinear Reciprocal \
    ReduceL1 ReduceL2 ReduceLogSum ReduceLogSumExp ReduceMax ReduceMean ReduceMin ReduceProd \
    ReduceSum ReduceSumSquare Relu RMSNormalization Round ScatterElements ScatterND Sigmoid Sign \
    Sin Sinh Slice Softmax Softplus Softsign Sqrt Squeeze Tan Tanh TopK Transpose Trilu Unsqueeze";
/// Operators whose result has the common shape of their inputs.
const BROADCASTING: &str = "Add And Div Equal Greater GreaterOrEqual Less LessOrEqual Max Mean Min \
    Mod Mul Or Pow PRelu Sub Sum Where Xor";

/// Maximum length of the common axis of a matrix product.
const DEPTH_MAX: usize = 1 << 20;

/// Function that asks the budget for all that an operator can need.
pub type Bound = Box<dyn Fn(&mut Call<'_>) -> Result<()> + Send + Sync>;

/// Returns the bound of a standard operator, or `None` if it is not allowed.
pub fn find(node: &Node<'_>) -> Option<Bound> {
    let is_among = |names: &str| names.split(' ').any(|name| name == node.operator);
    Some(match node.operator {
        name if is_among(NOT_GROWING) => {
            let has_axes =
                name.starts_with("Reduce") || ["Slice", "Squeeze", "Unsqueeze"].contains(&name);
            Box::new(move |call| not_growing(call, has_axes))
        }
        _ if is_among(BROADCASTING) => Box::new(broadcasting),
        "Shape" | "Size" => Box::new(|_| Ok(())),
        "MatMul" | "MatMulInteger" => Box::new(|call| product(call, [false; 2])),
        "Gemm" => {
            let transposed = ["transA", "transB"].map(|name| node.integer(name).unwrap_or(0) != 0);
            Box::new(move |call| product(call, transposed))
        }
        "ConstantOfShape" => Box::new(|call| call.reserve(size(&shape_input(call, 0)?))),
        "Expand" => Box::new(|call| {
            call.reserve(size(&broadcast([call.input(0)?.shape(), &shape_input(call, 1)?])?))
        }),
        "Tile" => Box::new(|call| {
            call.reserve(call.input(0)?.size().saturating_mul(size(&shape_input(call, 1)?)))
        }),
        "Range" => Box::new(range),
        "GatherND" => Box::new(|call| {
            let (data, indices) = (call.input(0)?, call.input(1)?);
            let depth = indices.shape().last().copied().unwrap_or(0);
            call.reserve(indices.size() * size(data.shape().get(depth..).unwrap_or_default()))
        }),
        "Split" => {
            let parts = node.integer("num_outputs").unwrap_or(0).unsigned_abs() as usize;
            let parts = parts.max(node.outputs.len());
            Box::new(move |call| {
                // Each part is a tensor, which takes memory even if it is empty.
                let parts = call.input(1).map_or(parts, |lengths| lengths.size().max(parts));
                call.reserve(parts.saturating_mul(64).saturating_add(call.input(0)?.size()))
            })
        }
        "Conv" | "MaxPool" | "AveragePool" => {
            let magnitudes = |name| node.integers(name).iter().map(|it| it.unsigned_abs() as usize);
            let padding = magnitudes("pads").fold(0, usize::saturating_add);
            let window = size(&magnitudes("kernel_shape").collect::<Vec<_>>());
            Box::new(move |call| sliding(call, padding, window))
        }
        _ => return None,
    })
}

fn shape_input(call: &Call<'_>, index: usize) -> Result<Vec<usize>> {
    to_shape(call.input(index)?.integers()?)
}

/// With `has_axes`, the inputs after the first have an entry for each axis.
fn not_growing(call: &mut Call<'_>, has_axes: bool) -> Result<()> {
    let sizes = call.inputs.iter().flatten().map(|input| input.size());
    let fits = !has_axes || sizes.clone().skip(1).all(|axes| axes <= RANK_MAX);
    ensure!(fits, "it names more than {RANK_MAX} axes");
    call.reserve(sizes.max().unwrap_or(1))
}

fn broadcasting(call: &mut Call<'_>) -> Result<()> {
    let values = size(&broadcast(call.inputs.iter().flatten().map(|input| input.shape()))?);
    call.reserve(values)?;
    call.spend(values.saturating_mul(call.inputs.len()))
}

fn product(call: &mut Call<'_>, transposed: [bool; 2]) -> Result<()> {
    let (left, right) = (call.input(0)?, call.input(1)?);
    let (left_batch, rows, depth) = match left.shape() {
        [batch @ .., depth, rows] if transposed[0] => (batch, *rows, *depth),
        [batch @ .., rows, depth] => (batch, *rows, *depth),
        _ => (&[][..], 1, left.size()),
    };
    let (right_batch, columns) = match right.shape() {
        [batch @ .., columns, _] if transposed[1] => (batch, *columns),
        [batch @ .., _, columns] => (batch, *columns),
        _ => (&[][..], 1),
    };
    let values = size(&[size(&broadcast([left_batch, right_batch])?), rows, columns]);
    // `rten` pads a narrow matrix to whole vectors, which multiplies its size.
    ensure!(depth <= DEPTH_MAX, "it sums more than {DEPTH_MAX} products for one value");
    call.reserve(values)?;
    call.spend(values.saturating_mul(depth))
}

fn range(call: &mut Call<'_>) -> Result<()> {
    let numbers = [call.numbers(0)?, call.numbers(1)?, call.numbers(2)?].concat();
    let [start, limit, step] = numbers[..] else {
        return Err("its inputs must be single numbers".to_owned());
    };
    call.reserve(((limit - start) / step).abs() as usize)?;
    // A step that overflows, or is lost in the rounding of the sum, never reaches the limit.
    let reach = start.abs() + limit.abs() + step.abs();
    ensure!(reach < 1e9 && reach < step.abs() * 1e6, "its range is too wide for its step");
    Ok(())
}

/// Bounds a convolution or a pooling as if it had a stride of 1.
fn sliding(call: &mut Call<'_>, padding: usize, window: usize) -> Result<()> {
    let [batch, channels, axes @ ..] = call.input(0)?.shape() else {
        return Err("its input has too few axes".to_owned());
    };
    let (channels, window) = match call.input(1).map(|weights| weights.shape()) {
        Ok([filters, kernel @ ..]) => (*filters, size(kernel)),
        _ => (*channels, window),
    };
    let padded: Vec<usize> = axes.iter().map(|length| padding.saturating_add(length + 1)).collect();
    let values = size(&[*batch, channels, size(&padded)]);
    call.reserve(values.saturating_add(window))?;
    call.spend(values.saturating_mul(window))
}
