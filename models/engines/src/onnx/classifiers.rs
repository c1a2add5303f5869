//! Linear classifiers and support vector machines of `ai.onnx.ml`. They sum in 64 bits.

use std::ops::Range;

use verdict_trees::Link;

use super::{Call, Data, ElementType, Node, Operator, Result, Tensor};

/// Maximum number of classes of a support vector machine, whose work grows with their square.
const PAIRED_CLASSES_MAX: usize = 256;

/// Returns the function from margins to scores, or `None` if the margins are the scores.
pub fn read_link(node: &Node<'_>) -> Result<Option<Link>> {
    match node.text("post_transform").unwrap_or("NONE") {
        "NONE" => Ok(None),
        "LOGISTIC" => Ok(Some(Link::Logistic)),
        "SOFTMAX" => Ok(Some(Link::Softmax)),
        other => Err(format!("the post_transform `{other}` is not supported")),
    }
}

pub fn read_labels(node: &Node<'_>) -> Result<Data> {
    let labels = node.list("classlabels_").filter(|labels| labels.len() >= 2);
    labels.ok_or_else(|| "it has fewer than two classes".to_owned())
}

/// Returns the first input, which must be one row.
pub fn read_row(call: &mut Call<'_>) -> Result<Vec<f64>> {
    let row = call.numbers(0)?;
    ensure!(row.len() == call.input(0)?.width(), "its input is not one row");
    Ok(row)
}

/// Returns the outputs of a classifier: the first best label, and the scores.
pub fn classify(labels: &Data, link: Option<Link>, margins: &[f64]) -> Result<Vec<Tensor>> {
    let scores = match (link, margins) {
        (None, [margin]) => vec![-margin, *margin],
        (None, _) => margins.to_vec(),
        (Some(link), _) => link.probabilities(margins),
    };
    let best =
        (0..scores.len()).rev().max_by(|left, right| scores[*left].total_cmp(&scores[*right]));
    Ok(vec![
        Tensor::new(vec![1], labels.pick(best.into_iter())?)?,
        Tensor::new(vec![1, labels.len()], Data::from_numbers(scores, ElementType::Float))?,
    ])
}

fn dot(left: &[f64], right: &[f64]) -> f64 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

pub fn linear(node: &Node<'_>) -> Result<Operator> {
    let (labels, link) = (read_labels(node)?, read_link(node)?);
    let (weights, mut intercepts) = (node.numbers("coefficients")?, node.numbers("intercepts")?);
    if intercepts.is_empty() {
        intercepts = vec![0.0; labels.len()];
    }
    Ok(Box::new(move |call| {
        let row = read_row(call)?;
        let (width, needed) = (row.len(), weights.len() / intercepts.len());
        ensure!(width * intercepts.len() == weights.len(), "it gets {width} values, not {needed}");
        call.reserve(intercepts.len())?;
        call.spend(weights.len())?;
        let classes = weights.chunks(width).zip(&intercepts);
        let margins: Vec<f64> = classes.map(|(weights, bias)| dot(weights, &row) + bias).collect();
        classify(&labels, link, &margins)
    }))
}

type Kernel = Box<dyn Fn(&[f64], &[f64]) -> f64 + Send + Sync>;

fn read_kernel(node: &Node<'_>) -> Result<Kernel> {
    let [gamma, offset, degree] = node.numbers("kernel_params")?[..] else {
        return Err("it has not three kernel_params".to_owned());
    };
    Ok(match node.text("kernel_type").unwrap_or("LINEAR") {
        "LINEAR" => Box::new(dot),
        "POLY" => Box::new(move |row, vector| (gamma * dot(row, vector) + offset).powf(degree)),
        "SIGMOID" => Box::new(move |row, vector| (gamma * dot(row, vector) + offset).tanh()),
        "RBF" => Box::new(move |row, vector| {
            let squares = row.iter().zip(vector).map(|(left, right)| (left - right).powi(2));
            (-gamma * squares.sum::<f64>()).exp()
        }),
        other => return Err(format!("the kernel `{other}` is unknown")),
    })
}

/// Compiles a machine for each pair of classes. Without Platt's coefficients its scores are the
/// margins, which later nodes can calibrate.
pub fn support_vectors(node: &Node<'_>) -> Result<Operator> {
    let (labels, link, kernel) = (read_labels(node)?, read_link(node)?, read_kernel(node)?);
    let (vectors, weights) = (node.numbers("support_vectors")?, node.numbers("coefficients")?);
    let (slopes, offsets) = (node.numbers("prob_a")?, node.numbers("prob_b")?);
    let biases = node.numbers("rho")?;
    ensure!(!slopes.is_empty() || link.is_none(), "its margins have a post_transform");
    let (classes, mut count) = (labels.len(), 0);
    ensure!(classes <= PAIRED_CLASSES_MAX, "it has more than {PAIRED_CLASSES_MAX} classes");
    let mut members: Vec<Range<usize>> = Vec::new();
    for length in node.integers("vectors_per_class").iter().take(classes + 1) {
        let length = u32::try_from(*length).map_err(|_| "a number of vectors is invalid")? as usize;
        members.push(count..count + length);
        count += length;
    }
    let fits = members.len() == classes
        && weights.len() == (classes - 1) * count
        && biases.len() == classes * (classes - 1) / 2
        && [[0; 2], [biases.len(); 2]].contains(&[slopes.len(), offsets.len()]);
    ensure!(fits, "the lengths of its attributes do not match");
    Ok(Box::new(move |call| {
        let row = read_row(call)?;
        ensure!(row.len() * count == vectors.len(), "its vectors have not {} values", row.len());
        call.reserve(count + 8 * classes * classes)?;
        call.spend(vectors.len() + weights.len())?;
        let likeness: Vec<f64> = vectors.chunks(row.len()).map(|it| kernel(&row, it)).collect();
        let sum = |class: usize, rival: usize| {
            let own = &members[class];
            dot(&weights[rival * count + own.start..], &likeness[own.clone()])
        };
        let pairs = (0..classes).flat_map(|first| (first + 1..classes).map(move |it| (first, it)));
        let margins = pairs.zip(&biases).map(|((first, second), bias)| {
            (first, second, sum(first, second - 1) + sum(second, first) + bias)
        });
        if slopes.is_empty() {
            return vote(&labels, margins);
        }
        let mut wins = vec![vec![0.0; classes]; classes];
        for (pair, (first, second, margin)) in margins.enumerate() {
            let share = 1.0 / (1.0 + (margin * slopes[pair] + offsets[pair]).exp());
            wins[first][second] = share.clamp(1e-7, 1.0 - 1e-7);
            wins[second][first] = 1.0 - wins[first][second];
        }
        classify(&labels, link, &couple(&wins))
    }))
}

/// Returns the label that wins most pairs, and the margins. As in ONNX Runtime, the single margin of
/// two classes follows its negative.
fn vote(labels: &Data, pairs: impl Iterator<Item = (usize, usize, f64)>) -> Result<Vec<Tensor>> {
    let (mut votes, mut margins) = (vec![0.0; labels.len()], Vec::new());
    for (first, second, margin) in pairs {
        votes[if margin > 0.0 { first } else { second }] += 1.0;
        margins.push(margin);
    }
    if let [margin] = margins[..] {
        margins.insert(0, -margin);
    }
    let mut outputs = classify(labels, None, &votes)?;
    let shape = vec![1, margins.len()];
    outputs[1] = Tensor::new(shape, Data::from_numbers(margins, ElementType::Float))?;
    Ok(outputs)
}

/// Returns probabilities of classes from those of pairs (Wu, Lin and Weng 2004, algorithm 2). It
/// stops as early as LIBSVM does, because the scores must equal those of the original.
fn couple(wins: &[Vec<f64>]) -> Vec<f64> {
    let classes = wins.len();
    let entry = |row: usize, column: usize| match row == column {
        true => wins.iter().map(|rival| rival[row].powi(2)).sum(),
        false => -wins[column][row] * wins[row][column],
    };
    let matrix: Vec<Vec<f64>> =
        (0..classes).map(|row| (0..classes).map(|column| entry(row, column)).collect()).collect();
    let mut shares = vec![1.0 / classes as f64; classes];
    for _ in 0..100 {
        let mut slopes: Vec<f64> = matrix.iter().map(|row| dot(row, &shares)).collect();
        let mean = dot(&shares, &slopes);
        if slopes.iter().all(|slope| (slope - mean).abs() < 0.005 / classes as f64) {
            break;
        }
        for (class, row) in matrix.iter().enumerate() {
            let step = (dot(&shares, &slopes) - slopes[class]) / row[class];
            shares[class] += step;
            slopes.iter_mut().zip(row).for_each(|(slope, entry)| *slope += step * entry);
            shares.iter_mut().chain(&mut slopes).for_each(|value| *value /= 1.0 + step);
        }
    }
    shares
}
