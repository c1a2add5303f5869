//! Fitting of Platt scaling and isotonic regression. An event is a row's log-odds with whether the
//! label came true.

/// Lower limit of a fitted slope. A calibration must not reverse the order of rows.
const SLOPE_MIN: f64 = 1e-3;

pub(super) fn sigmoid(odds: f64) -> f64 {
    1.0 / (1.0 + (-odds).exp())
}

/// Replaces 1 and 0 by `(positives + 1) / (positives + 2)` and `1 / (negatives + 2)` (Platt 1999),
/// so that a finite sample never yields certainty.
fn soften(events: &[(f64, bool)]) -> Vec<(f64, f64)> {
    let positives = events.iter().filter(|(_, is_true)| *is_true).count() as f64;
    let high = (positives + 1.0) / (positives + 2.0);
    let low = 1.0 / (events.len() as f64 - positives + 2.0);
    events.iter().map(|(odds, is_true)| (*odds, if *is_true { high } else { low })).collect()
}

/// Returns the slope and intercept with the least log loss, by Newton's method with halved steps.
pub(super) fn fit_platt(events: &[(f64, bool)]) -> (f64, f64) {
    let targets = soften(events);
    let loss_at = |(slope, intercept): (f64, f64)| -> f64 {
        let loss = |(odds, target): &(f64, f64)| {
            let mapped = slope * odds + intercept;
            mapped.max(0.0) + (-mapped.abs()).exp().ln_1p() - target * mapped
        };
        targets.iter().map(loss).sum()
    };
    let mean = targets.iter().map(|(_, target)| target).sum::<f64>() / targets.len() as f64;
    let mut line = (SLOPE_MIN, (mean / (1.0 - mean)).ln());
    for _ in 0..100 {
        // The small diagonal keeps the system solvable if all rows have the same log-odds.
        let (mut gradient, mut curvature) = ([0.0; 2], [1e-6, 0.0, 1e-6]);
        for (odds, target) in &targets {
            let probability = sigmoid(line.0 * odds + line.1);
            let weight = probability * (1.0 - probability);
            gradient[0] += (probability - target) * odds;
            gradient[1] += probability - target;
            curvature[0] += weight * odds * odds;
            curvature[1] += weight * odds;
            curvature[2] += weight;
        }
        let determinant = curvature[0] * curvature[2] - curvature[1].powi(2);
        let slope_step = (curvature[2] * gradient[0] - curvature[1] * gradient[1]) / determinant;
        let shift_step = (curvature[0] * gradient[1] - curvature[1] * gradient[0]) / determinant;
        let loss = loss_at(line);
        let mut steps = (0..20).map(|halvings| {
            let share = 0.5f64.powi(halvings);
            ((line.0 - share * slope_step).max(SLOPE_MIN), line.1 - share * shift_step)
        });
        let Some(next) = steps.find(|next| loss_at(*next) < loss - 1e-9) else { break };
        line = next;
    }
    line
}

/// Sums over neighbouring rows that share one fitted probability.
struct Block {
    rows: f64,
    odds: f64,
    targets: f64,
}

/// Pools adjacent violators (Ayer and others 1955) and returns the centre of each block (Oron and
/// Flournoy 2017). Lines between centres rise strictly. The usual steps would tie rows and lose AUC.
pub(super) fn fit_isotonic(events: &[(f64, bool)]) -> Vec<[f64; 2]> {
    let mut targets = soften(events);
    targets.sort_by(|left, right| left.0.total_cmp(&right.0));
    let mut blocks: Vec<Block> = Vec::new();
    for ties in targets.chunk_by(|left, right| left.0 == right.0) {
        let rows = ties.len() as f64;
        let targets = ties.iter().map(|(_, target)| target).sum();
        let mut block = Block { rows, odds: ties[0].0 * rows, targets };
        while let Some(last) =
            blocks.pop_if(|last| last.targets / last.rows + 1e-9 >= block.targets / block.rows)
        {
            block.rows += last.rows;
            block.odds += last.odds;
            block.targets += last.targets;
        }
        blocks.push(block);
    }
    let centre = |block: &Block| {
        [block.odds / block.rows, (block.targets / (block.rows - block.targets)).ln()]
    };
    blocks.iter().map(centre).collect()
}
