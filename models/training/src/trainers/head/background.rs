//! The test of a head from titles for texts that it cannot read.
//!
//! Among many titles, some title is near any text. So the head also gets texts that say nothing, in
//! English and in other languages. A multilingual encoder puts the foreign ones beside their
//! translations, and then only their meaning counts. A language model wrote both lists.

use verdict_engines::NeuralError;
use verdict_engines::encoder::pooling::normalise;
use verdict_engines::engine::head::titles::Background;
use verdict_engines::engine::head::{DenseLayer, Embedder};
use verdict_engines::kernel::add_scaled;
use verdict_stats::ensemble::minimise;

use super::centroids::dot;

const VAGUE: &str = include_str!("background/vague.txt");
const FOREIGN: &str = include_str!("background/foreign.txt");
/// Texts that give the unit of distance. Their cosine with a title depends on the encoder.
const UNRELATED: &str =
    "It was raining when she woke up.\nSeven is a prime number.\nWhy did you say that?";
const UNIT_MIN: f32 = 0.05;

/// A smaller table has no title near many ordinary texts, so a vague text must win by a margin.
const DENSE_TITLES_MIN: usize = 1_000;
const SPARSE_REACH: f32 = 0.8;

/// The most titles in the regression, their total weight, and the most that one weighs.
const FITTED_TITLES_MAX: usize = 2_000;
const TITLES_WEIGHT: f32 = 250.0;
const TITLE_WEIGHT_MAX: f32 = 2.0;
const RIDGE: f32 = 0.5;
/// The value of the regression from which a text is foreign.
const FOREIGN_FROM: f64 = 0.45;

/// Fits the test to the unit embeddings of the titles.
pub fn fit(titles: &[&[f32]], encoder: &Embedder) -> Result<Background, NeuralError> {
    let unrelated = embed_lines(UNRELATED, encoder)?;
    let cosines = |text: &Vec<f32>| titles.iter().map(|title| dot(title, text)).sum::<f32>();
    let sum: f32 = unrelated.iter().map(cosines).sum();
    let unit = (1.0 - sum / (unrelated.len() * titles.len()) as f32).max(UNIT_MIN);

    let vague = embed_lines(VAGUE, encoder)?;
    let foreign = embed_lines(FOREIGN, encoder)?;
    let fitted = titles.iter().step_by(titles.len().div_ceil(FITTED_TITLES_MAX).max(1));
    let weight = (TITLES_WEIGHT / fitted.len() as f32).min(TITLE_WEIGHT_MAX);

    let mut points = Vec::new();
    points.extend(fitted.map(|embedding| Point { embedding, target: 0.0, weight }));
    points.extend(vague.iter().map(|embedding| Point { embedding, target: 0.0, weight: 1.0 }));
    points.extend(foreign.iter().map(|embedding| Point { embedding, target: 1.0, weight: 1.0 }));
    let direction = regress(&points, encoder.width(), RIDGE * unit);
    let direction = direction.into_iter().map(|value| (value / FOREIGN_FROM) as f32);

    Ok(Background {
        unit,
        reach: if titles.len() < DENSE_TITLES_MIN { SPARSE_REACH } else { 1.0 },
        vague: DenseLayer::new(vague.concat(), vec![0.0; vague.len()])?,
        foreign: DenseLayer::new(direction.collect(), vec![0.0])?,
    })
}

fn embed_lines(lines: &str, encoder: &Embedder) -> Result<Vec<Vec<f32>>, NeuralError> {
    let texts = lines.lines().map(|line| encoder.prepare(line));
    let texts = texts.collect::<Result<Vec<_>, _>>()?;

    let mut embeddings = encoder.pools(&Vec::from_iter(&texts))?;
    for pools in &mut embeddings {
        pools.drain(..(encoder.layers() - 1) * encoder.width());
        normalise(pools);
    }
    Ok(embeddings)
}

struct Point<'a> {
    embedding: &'a [f32],
    target: f32,
    weight: f32,
}

/// Returns the coefficients of a weighted ridge regression.
fn regress(points: &[Point<'_>], width: usize, ridge: f32) -> Vec<f64> {
    minimise(vec![0.0; width], |coefficients| {
        let coefficients: Vec<f32> = coefficients.iter().map(|value| *value as f32).collect();
        let mut loss = f64::from(ridge * dot(&coefficients, &coefficients));
        let mut gradient = vec![0.0; width];
        add_scaled(&mut gradient, 2.0 * ridge, &coefficients);

        for point in points {
            let error = dot(&coefficients, point.embedding) - point.target;
            loss += f64::from(point.weight * error * error);
            add_scaled(&mut gradient, 2.0 * point.weight * error, point.embedding);
        }
        (loss, gradient.into_iter().map(f64::from).collect())
    })
}
