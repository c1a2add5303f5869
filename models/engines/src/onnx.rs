//! ONNX graphs, which run one operator at a time within a budget of memory and work.
//!
//! `rten` computes the standard operators, but it allocates whatever a graph asks for, and a failed
//! allocation aborts the process. Shapes can depend on the values of a row, so no check at load time
//! is enough. This module therefore keeps the tensors, and bounds each result before the operator
//! runs. It also has the operators that `rten` lacks: `ai.onnx.ml`, strings and 64-bit numbers. The
//! price is that `rten` cannot fuse operators.
//!
//! Errors are sentences. The engine adds the file or the row.

/// Returns an error with a formatted sentence unless a condition holds.
#[macro_export]
macro_rules! ensure {
    ($condition:expr, $($sentence:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(format!($($sentence)+));
        }
    };
}
pub use ensure;

mod attributes;
mod bounds;
mod call;
mod classifiers;
mod file;
mod forest;
mod layout;
mod preprocessing;
mod standard;
mod tensor;
mod text;
mod wire;

use std::collections::{HashMap, HashSet};

pub use attributes::unknown_attributes;
pub use call::Budget;
use call::{Call, Operator};
pub use file::{GraphFile, GraphInput, Node};
pub use preprocessing::missing_category;
pub use standard::on_helper_thread;
pub use tensor::{Data, ElementType, Tensor};
pub use text::{ASCII_WORDS, UNICODE_WORDS};

/// Result whose error is a sentence for the user.
pub type Result<T> = std::result::Result<T, String>;

/// An operator with the slots of its values.
struct Step {
    /// The node, as errors name it.
    title: String,
    operator: Operator,
    inputs: Vec<Option<usize>>,
    outputs: Vec<usize>,
    /// Computed values that no later step reads.
    released: Vec<usize>,
}

/// The part of a graph that one output needs, ready to run.
///
/// Values have numbered slots: first the constants, then the inputs, then the results of steps.
pub struct Graph {
    constants: Vec<Tensor>,
    steps: Vec<Step>,
    output: usize,
    uses_rten: bool,
    bytes: usize,
}

impl std::fmt::Debug for Graph {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Graph").field("steps", &self.steps.len()).finish_non_exhaustive()
    }
}

impl Graph {
    /// Compiles the nodes that lead to an output. With `finds_missing`, encoders take the empty string
    /// as their [`missing_category`].
    ///
    /// # Errors
    /// For an unknown operator, invalid attributes, or a value that no earlier node computes.
    pub fn new(file: &GraphFile<'_>, output: &str, finds_missing: bool) -> Result<Self> {
        let constants: Vec<Tensor> =
            file.constants.iter().map(|(_, tensor)| tensor.clone()).collect();
        let names = file.constants.iter().map(|(name, _)| *name);
        let names = names.chain(file.inputs.iter().map(|input| input.name.as_str()));
        let mut slots: HashMap<&str, usize> = names.zip(0..).collect();
        let mut next = constants.len() + file.inputs.len();
        ensure!(slots.len() == next, "two inputs or weights have the same name");
        let mut bytes = constants.iter().map(Tensor::bytes).sum();
        let mut steps = Vec::new();
        let mut uses_rten = false;
        for node in needed_nodes(file, output) {
            let title = node.title();
            let located = |detail: String| format!("{title}: {detail}");
            let operator = match compile_own(node, finds_missing, &mut bytes).map_err(located)? {
                Some(operator) => operator,
                None => {
                    uses_rten = true;
                    standard::compile(node, file.opset).map_err(located)?
                }
            };
            let mut inputs = Vec::new();
            for name in &node.inputs {
                let slot = slots.get(name).copied().filter(|_| !name.is_empty());
                ensure!(
                    name.is_empty() || slot.is_some(),
                    "{title} reads `{name}`, which is no input, weight or result of an earlier node"
                );
                inputs.push(slot);
            }
            let outputs: Vec<usize> = (next..next + node.outputs.len()).collect();
            next += outputs.len();
            for (name, slot) in node.outputs.iter().zip(&outputs) {
                let is_new = name.is_empty() || slots.insert(name, *slot).is_none();
                ensure!(is_new, "{title} writes `{name}`, which already has a value");
            }
            steps.push(Step { title, operator, inputs, outputs, released: Vec::new() });
        }
        let output = *slots.get(output).ok_or_else(|| format!("no node computes `{output}`"))?;
        let mut read_later = HashSet::from([output]);
        for step in steps.iter_mut().rev() {
            let used = step.inputs.iter().flatten().chain(&step.outputs).copied();
            step.released =
                used.filter(|slot| *slot >= constants.len() && read_later.insert(*slot)).collect();
        }
        Ok(Self { constants, steps, output, uses_rten, bytes })
    }

    /// Returns whether a step needs `rten`, so that [`on_helper_thread`] saves changes of thread.
    pub const fn uses_rten(&self) -> bool {
        self.uses_rten
    }

    /// Returns the estimated memory size in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Computes the output from one tensor for each of the file's inputs.
    ///
    /// # Errors
    /// For the first node that fails or exceeds the budget.
    pub fn run(&self, inputs: &[Tensor], budget: &mut Budget) -> Result<Tensor> {
        self.run_watched(inputs, budget, &mut |_, _| ())
    }

    /// Like [`Self::run`]. `watch` gets the position of each step among the [`needed_nodes`], and its
    /// first input.
    pub fn run_watched(
        &self,
        inputs: &[Tensor],
        budget: &mut Budget,
        watch: &mut dyn FnMut(usize, &Tensor),
    ) -> Result<Tensor> {
        let mut values: Vec<Option<Tensor>> = inputs.iter().cloned().map(Some).collect();
        let mut held: usize = inputs.iter().map(Tensor::size).sum();
        for (position, step) in self.steps.iter().enumerate() {
            let inputs: Vec<Option<&Tensor>> =
                step.inputs.iter().map(|slot| self.value(&values, (*slot)?)).collect();
            if let Some(Some(first)) = inputs.first() {
                watch(position, first);
            }
            let results = (step.operator)(&mut Call::new(inputs, budget, held));
            let results = results.map_err(|detail| format!("{}: {detail}", step.title))?;
            ensure!(results.len() >= step.outputs.len(), "{} has too many outputs", step.title);
            for result in results.into_iter().take(step.outputs.len()) {
                held += result.size();
                values.push(Some(result));
            }
            for slot in &step.released {
                let value = values.get_mut(slot - self.constants.len()).and_then(Option::take);
                held -= value.as_ref().map_or(0, Tensor::size);
            }
        }
        self.value(&values, self.output).cloned().ok_or_else(|| "an input is missing".to_owned())
    }

    fn value<'a>(&'a self, values: &'a [Option<Tensor>], slot: usize) -> Option<&'a Tensor> {
        self.constants.get(slot).or_else(|| values.get(slot - self.constants.len())?.as_ref())
    }
}

/// Returns the nodes that an output depends on, in the file's order.
pub fn needed_nodes<'a>(file: &'a GraphFile<'a>, output: &str) -> Vec<&'a Node<'a>> {
    let mut needed = HashSet::from([output]);
    let mut nodes = Vec::new();
    for node in file.nodes.iter().rev() {
        if node.outputs.iter().any(|name| !name.is_empty() && needed.contains(name)) {
            needed.extend(&node.inputs);
            nodes.push(node);
        }
    }
    nodes.reverse();
    nodes
}

/// Compiles an operator of this module and adds its size to `bytes`. Returns `None` for the others.
fn compile_own(
    node: &Node<'_>,
    finds_missing: bool,
    bytes: &mut usize,
) -> Result<Option<Operator>> {
    const ML: &str = "ai.onnx.ml";
    let operator = match (node.domain, node.operator) {
        (ML, "TreeEnsembleClassifier" | "TreeEnsembleRegressor") => {
            return forest::compile(node, bytes).map(Some);
        }
        ("", "Identity" | "Dropout") | (ML, "ZipMap") => layout::identity(),
        ("", "ArgMax" | "ArgMin") => layout::extreme_position(node),
        ("", "Cast") => layout::cast(node)?,
        ("", "Concat") => layout::concat(node),
        ("", "Flatten") => layout::flatten(node),
        ("", "Gather") => layout::gather(node),
        ("", "Reshape") => layout::reshape(node),
        (ML, "ArrayFeatureExtractor") => layout::array_feature_extractor(),
        (ML, "Binarizer") => preprocessing::binarizer(node),
        (ML, "FeatureVectorizer") => preprocessing::feature_vectorizer(node),
        (ML, "Imputer") => preprocessing::imputer(node),
        (ML, "LabelEncoder") => preprocessing::label_encoder(node, finds_missing)?,
        (ML, "Normalizer") => preprocessing::normalizer(node)?,
        (ML, "OneHotEncoder") => preprocessing::one_hot_encoder(node, finds_missing)?,
        (ML, "Scaler") => preprocessing::scaler(node),
        (ML, "LinearClassifier") => classifiers::linear(node)?,
        (ML, "SVMClassifier") => classifiers::support_vectors(node)?,
        ("", "StringNormalizer") => text::normalizer(node),
        ("com.microsoft", "Tokenizer") => text::tokenizer(node)?,
        ("", "TfIdfVectorizer") => text::vectorizer(node)?,
        _ => return Ok(None),
    };
    *bytes += node.attribute_bytes();
    Ok(Some(operator))
}
