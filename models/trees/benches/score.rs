//! Our half of `scripts/bench-trees`: one timed pass over the rows in a folder, printed as JSON.

#![allow(clippy::print_stdout, reason = "a benchmark prints")]

use std::error::Error;
use std::hint::black_box;
use std::path::PathBuf;
use std::time::Instant;

use verdict_trees::foreign::Format;

/// Number of rows whose SHAP values are timed.
const EXPLAINED: usize = 20;

fn microseconds(rows: usize, work: impl FnOnce()) -> f64 {
    let start = Instant::now();
    work();
    start.elapsed().as_secs_f64() * 1e6 / rows as f64
}

fn main() -> Result<(), Box<dyn Error>> {
    let Some(folder) = std::env::var_os("TREES_BENCH_FOLDER").map(PathBuf::from) else {
        println!("Run scripts/bench-trees, which writes the model for this benchmark.");
        return Ok(());
    };
    let forest = Format::Lightgbm.read(&std::fs::read(folder.join("model.txt"))?)?.forest;
    let bytes = std::fs::read(folder.join("rows.f64"))?;
    let values: Vec<f64> = bytes.as_chunks().0.iter().copied().map(f64::from_le_bytes).collect();
    let rows: Vec<&[f64]> = values.chunks(forest.parts().features).collect();
    let score_all = || {
        let score = |margin: f64| forest.parts().link.probabilities(&[margin])[1];
        forest.margins(&rows).map(|margins| margins.into_iter().map(score).collect::<Vec<f64>>())
    };
    let explain = || -> Result<Vec<_>, _> {
        rows.iter().take(EXPLAINED).map(|row| forest.shap_values(row, 0)).collect()
    };
    let score_singly = || rows.iter().for_each(|row| drop(black_box(forest.probabilities(row))));
    let report = serde_json::json!({
        "scores": score_all()?,
        "shap": explain()?,
        "times": [
            microseconds(rows.len(), score_singly),
            microseconds(rows.len(), || drop(black_box(score_all()))),
            microseconds(EXPLAINED, || drop(black_box(explain()))),
        ],
    });
    println!("{report}");
    Ok(())
}
