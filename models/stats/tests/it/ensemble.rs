//! Fitted weights of ensembles, on labels that are drawn from known weights.

use verdict_stats::ensemble::Predictions;
use verdict_stats::random::SeededRandom;

/// Returns the log-probabilities of two members for two labels, and labels that are 1 with the
/// chance that `combine` computes from the members' chances.
fn draw(combine: fn(f64, f64) -> f64) -> ([Vec<f32>; 2], Vec<u32>) {
    let mut random = SeededRandom::new(1, 0);
    let (mut members, mut truth) = ([Vec::new(), Vec::new()], Vec::new());
    for _ in 0..30_000 {
        let chances = [(); 2].map(|()| 0.01 + 0.98 * random.unit());
        for (member, chance) in members.iter_mut().zip(chances) {
            member.extend([(1.0 - chance).ln() as f32, chance.ln() as f32]);
        }
        truth.push(u32::from(random.unit() < combine(chances[0], chances[1])));
    }
    (members, truth)
}

fn assert_near(found: &[f64], expected: &[f64], tolerance: f64) {
    assert_eq!(found.len(), expected.len());
    assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < tolerance), "{found:?}");
}

#[test]
fn each_fit_recovers_the_weights_behind_the_labels() {
    let (members, truth) = draw(|a, b| 0.8 * a + 0.2 * b);
    assert_near(&Predictions::new(&members, 2, &truth).unwrap().fit_average(), &[0.8, 0.2], 0.02);

    let (members, truth) =
        draw(|a, b| 1.0 / (1.0 + (1.0 / a - 1.0).powf(1.5) * (1.0 / b - 1.0).powf(0.3)));
    assert_near(
        &Predictions::new(&members, 2, &truth).unwrap().fit_pool(&[0.5; 2]),
        &[1.5, 0.3],
        0.05,
    );

    let (members, truth) = draw(|a, b| 2.0 * a / (2.0 * a + 1.0 - b));
    let stacking = Predictions::new(&members, 2, &truth).unwrap().fit_stacking(&[0.5; 2]);
    assert_near(&stacking.coefficients.concat(), &[0.0, 1.0, 1.0, 0.0], 0.1);
    assert_near(&[stacking.intercepts[1] - stacking.intercepts[0]], &[2f64.ln()], 0.15);
}

#[test]
fn weights_of_a_pool_are_never_negative_and_stay_moderate_on_easy_rows() {
    let (members, truth) = draw(|_, b| 1.0 - b);
    let weights = Predictions::new(&members, 2, &truth).unwrap().fit_pool(&[0.5; 2]);
    assert!((0.0..0.01).contains(&weights[1]), "{weights:?}");
    let easy = [vec![0.0, -5.0]];
    assert_near(&Predictions::new(&easy, 2, &[0]).unwrap().fit_pool(&[1.0]), &[1.0], 0.1);
    assert!(Predictions::new(&easy, 2, &[2]).is_none());
}
