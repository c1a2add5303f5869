//! Reader of LightGBM's text models.
//!
//! LightGBM compares in 64 bits and sends `value <= threshold` left. A split that saw no missing
//! values in training reads them as 0. The listed categories go left, missing ones right. The base
//! score is part of the first trees.

mod categories;

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use super::{ForeignModel, UNKNOWN_KEYS_MAX, VALUES_MAX, unsupported_objective, warn_if_newer};
use crate::error::{TreeError, ensure};
use crate::forest::{Forest, ForestParts, Link, Node, Precision, Test, Tree};

/// Maximum number of lines in the header or in a tree. LightGBM writes about 20.
const SECTION_LINES_MAX: usize = 100;
/// Bit of `decision_type` for a split on categories.
const CATEGORICAL: u8 = 1;
/// Bit of `decision_type` for missing values that go left.
const DEFAULT_LEFT: u8 = 2;
/// Newest version of the text format that `scripts/verify-imports` has passed.
const FORMAT_TESTED: &str = "4";
const HEADER_KEYS: &str = "tree version num_class num_tree_per_iteration label_index \
    max_feature_idx objective average_output feature_names monotone_constraints feature_infos \
    tree_sizes";
const TREE_KEYS: &str = "num_leaves num_cat split_feature split_gain threshold decision_type \
    left_child right_child leaf_value leaf_weight leaf_count internal_value internal_weight \
    internal_count cat_boundaries cat_threshold is_linear shrinkage";

/// The lines `key=value` of the header or of a tree.
struct Section<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Section<'a> {
    fn new(text: &'a str) -> Self {
        let lines = text.lines().take(SECTION_LINES_MAX).map(str::trim_ascii);
        Self(lines.map(|line| line.split_once('=').unwrap_or((line, ""))).collect())
    }

    fn words(&self, key: &str) -> std::str::SplitAsciiWhitespace<'a> {
        self.0.get(key).copied().unwrap_or_default().split_ascii_whitespace()
    }

    fn list<T: FromStr>(&self, key: &str, count: usize) -> Result<Vec<T>, TreeError> {
        let found = self.words(key).count();
        ensure!(found == count, "`{key}` has {found} values and needs {count}");
        let refuse = |word| TreeError::invalid(format!("`{key}` cannot be `{word:.40}`"));
        self.words(key).map(|word| word.parse().map_err(|_| refuse(word))).collect()
    }

    /// Adds the keys that are not among the `known` ones. A tree begins with its number.
    fn find_unknown(&self, part: &str, known: &str, unknown: &mut BTreeSet<String>) {
        let keys = self.0.keys().filter(|key| !key.bytes().all(|byte| byte.is_ascii_digit()));
        let others = keys.filter(|key| !known.split(' ').any(|it| it == **key));
        let room = UNKNOWN_KEYS_MAX.saturating_sub(unknown.len());
        unknown.extend(others.take(room).map(|key| format!("{part}.{key:.60}")));
    }

    fn count(&self, key: &str) -> Result<usize, TreeError> {
        Ok(self.list::<u32>(key, 1)?[0] as usize)
    }
}

pub fn read(bytes: &[u8]) -> Result<ForeignModel, TreeError> {
    let text = str::from_utf8(bytes).map_err(|error| TreeError::invalid(error.to_string()))?;
    let (body, footer) = text.split_once("\nend of trees").ok_or_else(|| {
        TreeError::invalid("the file ends early: the line `end of trees` is missing")
    })?;
    // The names of categories come last, so a file that is cut here would give other scores.
    ensure!(
        footer.contains("\nparameters:") == footer.contains("\nend of parameters"),
        "the file ends early: the line `end of parameters` is missing"
    );
    let mut sections = body.split("\nTree=");
    let header = Section::new(sections.next().unwrap_or_default());
    let features = header.count("max_feature_idx")? + 1;
    let outputs = header.count("num_tree_per_iteration")?;
    Forest::check_size(features, outputs, 0)?;
    let (count, listed) = (sections.clone().count(), header.words("tree_sizes").count());
    ensure!(
        count > 0 && count % outputs == 0 && (listed == 0 || listed == count),
        "corrupted: its {count} trees do not fit `tree_sizes` and `num_tree_per_iteration`"
    );
    let mut unknown_keys = BTreeSet::new();
    header.find_unknown("header", HEADER_KEYS, &mut unknown_keys);
    let (link, mut factor) = read_link(&header, outputs, &mut unknown_keys)?;
    if header.0.contains_key("average_output") {
        factor /= (count / outputs) as f64;
    }
    let (mut trees, mut node_count, mut codes) = (Vec::new(), 0, 0);
    for (index, section) in sections.map(Section::new).enumerate() {
        let in_tree = |error: TreeError| error.at(format!("tree {index}"));
        node_count += 2 * section.count("num_leaves").map_err(in_tree)?;
        Forest::check_size(features, outputs, node_count)?;
        let bit_sets = section.words("cat_threshold").filter_map(|word| word.parse::<u32>().ok());
        codes += bit_sets.map(|bits| bits.count_ones() as usize).sum::<usize>();
        ensure!(codes <= VALUES_MAX, "its splits list more than {VALUES_MAX} categories");
        let nodes = read_nodes(&section, factor).map_err(in_tree)?;
        section.find_unknown("tree", TREE_KEYS, &mut unknown_keys);
        trees.push(Tree { output: (index % outputs) as u32, nodes });
    }
    let base = vec![0.0; outputs];
    let parts = ForestParts { features, base, trees, link, precision: Precision::Double };
    let mut model = ForeignModel { unknown_keys, ..ForeignModel::new(Forest::new(parts)?) };
    let version = header.words("version").next().unwrap_or_default().trim_start_matches('v');
    model.notes.extend(warn_if_newer("LightGBM", version, FORMAT_TESTED));
    model.names = header.list("feature_names", features)?;
    if link == Link::Logistic && outputs > 1 {
        model.notes.push("the probabilities of `multiclassova` do not add up to 1".to_owned());
    }
    categories::read(header.words("feature_infos"), footer, &mut model)?;
    Ok(model)
}

/// Returns the link and the factor of the margins.
fn read_link(
    header: &Section<'_>,
    outputs: usize,
    unknown_keys: &mut BTreeSet<String>,
) -> Result<(Link, f64), TreeError> {
    let mut words = header.words("objective");
    let (link, is_single) = match words.next().unwrap_or("custom") {
        "binary" | "cross_entropy" | "xentropy" => (Link::Logistic, true),
        "multiclass" => (Link::Softmax, false),
        "multiclassova" => (Link::Logistic, false),
        "regression" | "regression_l1" | "huber" | "fair" | "quantile" | "mape" => {
            (Link::Value, true)
        }
        "poisson" | "gamma" | "tweedie" => (Link::Exponential, true),
        other => return Err(unsupported_objective(other, "binary, multiclass or regression")),
    };
    ensure!(
        is_single == (outputs == 1) && header.count("num_class")? == outputs,
        "`objective`, `num_class` and `num_tree_per_iteration` do not fit each other"
    );
    match words.clone().find(|it| !it.starts_with("sigmoid:") && !it.starts_with("num_class:")) {
        Some("sqrt") => {
            let detail = "it predicts the square of its margin: train without `reg_sqrt`";
            return Err(TreeError::Unsupported(detail.to_owned()));
        }
        other => unknown_keys.extend(other.map(|word| format!("objective.{word:.60}"))),
    }
    let sigmoid = words.find_map(|word| word.strip_prefix("sigmoid:"));
    let factor = sigmoid.map_or(1.0, |text| text.parse().unwrap_or(f64::NAN));
    ensure!(factor > 0.0, "`sigmoid` of the objective is not a number above 0");
    Ok((link, factor))
}

/// Returns the splits of a tree, then its leaves.
fn read_nodes(tree: &Section<'_>, factor: f64) -> Result<Vec<Node>, TreeError> {
    if tree.words("is_linear").any(|word| word != "0") {
        let detail = "its leaves are linear models: train without `linear_tree`";
        return Err(TreeError::Unsupported(detail.to_owned()));
    }
    let leaves = tree.count("num_leaves")?;
    let splits = leaves.saturating_sub(1);
    let values: Vec<f64> = tree.list("leaf_value", leaves)?;
    let leaf_covers = if splits == 0 { vec![1.0] } else { tree.list("leaf_count", leaves)? };
    let covers: Vec<f64> = tree.list("internal_count", splits)?;
    let features: Vec<u32> = tree.list("split_feature", splits)?;
    let thresholds: Vec<f64> = tree.list("threshold", splits)?;
    let types: Vec<u8> = tree.list("decision_type", splits)?;
    let children: [Vec<i32>; 2] =
        [tree.list("left_child", splits)?, tree.list("right_child", splits)?];
    ensure!(
        children.iter().flatten().all(|child| (-(leaves as i32)..splits as i32).contains(child)),
        "a child is not among its {splits} splits and {leaves} leaves"
    );
    let mut sets = read_category_sets(tree, splits)?;
    let mut nodes = Vec::with_capacity(splits + leaves);
    for index in 0..splits {
        let (threshold, kind) = (thresholds[index], types[index]);
        let refuse = || TreeError::invalid(format!("node {index} has a corrupted test"));
        let (test, missing_left) = match kind >> 2 {
            _ if kind & CATEGORICAL != 0 => {
                let codes = sets.get_mut(threshold as usize).and_then(Option::take);
                (Test::OneOf(codes.ok_or_else(refuse)?), false)
            }
            0 => (Test::AtMost(threshold), 0.0 <= threshold),
            1 => (Test::NonZeroAtMost(threshold), kind & DEFAULT_LEFT != 0),
            2 => (Test::AtMost(threshold), kind & DEFAULT_LEFT != 0),
            _ => return Err(refuse()),
        };
        // A negative child is the complement of the number of a leaf.
        let [left, right] = [children[0][index], children[1][index]]
            .map(|child| if child < 0 { splits as u32 + !child as u32 } else { child as u32 });
        let (feature, cover) = (features[index], covers[index]);
        nodes.push(Node::Split { feature, test, missing_left, left, right, cover });
    }
    let leaves = values.into_iter().zip(leaf_covers);
    nodes.extend(leaves.map(|(value, cover)| Node::Leaf { values: vec![value * factor], cover }));
    Ok(nodes)
}

/// Returns the codes in each bit set of a tree. A set serves one split.
fn read_category_sets(
    tree: &Section<'_>,
    splits: usize,
) -> Result<Vec<Option<Vec<u32>>>, TreeError> {
    let count = tree.count("num_cat")?;
    if count == 0 {
        return Ok(Vec::new());
    }
    ensure!(count <= splits, "`num_cat` is above the number of splits");
    let bounds: Vec<usize> = tree.list("cat_boundaries", count + 1)?;
    ensure!(bounds.is_sorted(), "`cat_boundaries` does not rise");
    let words: Vec<u32> = tree.list("cat_threshold", bounds[count])?;
    let read_set = |ends: &[usize]| {
        let words = &words[ends[0]..ends[1]];
        let codes = (0..32 * words.len()).filter(|code| (words[code / 32] >> (code % 32)) & 1 == 1);
        Some(codes.map(|code| code as u32).collect())
    };
    Ok(bounds.windows(2).map(read_set).collect())
}
