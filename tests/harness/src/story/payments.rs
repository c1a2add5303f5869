//! The payments and the models of `docs/examples/rollback`.

use std::path::Path;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

/// The folder of the example.
pub const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/rollback");

/// The true weights of amount, distance and abroad, and the intercept.
pub type World = [f64; 4];
/// The world in which large and distant payments are fraud.
pub const USUAL: World = [0.006, 0.05, 1.0, -6.5];
/// The world after a drift: the amount says little, and the place more.
pub const DRIFTED: World = [-0.001, 0.07, 2.0, -3.9];
/// The world of a sale: large payments are fraud again, and the place says little.
pub const SALE: World = [0.005, 0.01, 0.0, -3.6];

/// A payment for the flow `checkout`.
#[derive(Debug, Clone, Copy)]
pub struct Payment {
    /// The number of the card, which is the unit.
    pub card: u64,
    /// Amount (1 to 1,000), distance (0 to 100) and abroad (0 or 1).
    pub features: [u32; 3],
    /// The truth. About 4 of 10 payments are fraud, so that few of them are enough for a test.
    pub is_fraud: bool,
}

impl Payment {
    /// Returns the payment of a number. Each has its own card.
    #[must_use]
    pub fn numbered(number: u64) -> Self {
        Self::in_world(number, &USUAL)
    }

    /// Returns the payment of a number, with its truth in a world.
    #[must_use]
    pub fn in_world(number: u64, world: &World) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(number);
        let (amount, distance) = (random.random_range(1..=1_000), random.random_range(0..=100));
        let features = [amount, distance, u32::from(random.random_bool(0.2))];
        let payment = Self { card: number, features, is_fraud: false };
        Self { is_fraud: random.random_bool(payment.score(world)), ..payment }
    }

    /// Returns the probability by a logistic regression: three weights, then the intercept.
    #[must_use]
    pub fn score(&self, weights: &[f64; 4]) -> f64 {
        let terms = self.features.iter().zip(weights).map(|(x, weight)| f64::from(*x) * weight);
        1.0 / (1.0 + (-weights[3] - terms.sum::<f64>()).exp())
    }

    /// Returns whether the payment is abroad.
    #[must_use]
    pub const fn is_abroad(&self) -> bool {
        self.features[2] == 1
    }

    /// Returns the request for a decision.
    #[must_use]
    pub fn request(&self) -> Json {
        let ([amount, distance, abroad], card) = (self.features, format!("card-{}", self.card));
        json!({ "input": { "card": card, "amount": amount, "distance": distance, "abroad": abroad } })
    }

    /// Returns the outcome that labels a decision about this payment.
    #[must_use]
    pub fn review(&self, decision: &Json) -> Json {
        let (id, value) = (&decision["decision_id"], if self.is_fraud { "fraud" } else { "good" });
        json!({ "id": id, "decision_id": id, "metric": "review", "value": value })
    }
}

/// Returns the arguments of `verdict` that push a model: `champion`, `good`, `shuffled`, `domestic`
/// (bad abroad), `nan` (for amounts above 900) or `slow`.
#[must_use]
pub fn push_arguments(model: &str) -> Vec<String> {
    let file = |name: String| format!("{EXAMPLE}/onnx/{name}");
    let (graph, golden) = (file(format!("{model}.onnx")), file(format!("{model}.golden.csv")));
    let columns = file("columns.json".to_owned());
    let push = ["model", "push", &graph, "--name", model, "--labels", "good,fraud"];
    push.into_iter().chain(["--columns", &columns, "--golden", &golden]).map(String::from).collect()
}

/// Writes past payments of the usual world into a folder. Returns the two commands of `verdict` that
/// train a network on them with some options, and push it as `champion`.
///
/// # Errors
/// The folder cannot be written.
pub fn champion_commands(folder: &Path, options: &[&str]) -> std::io::Result<[Vec<String>; 2]> {
    let line = |Payment { features: [amount, distance, abroad], is_fraud, .. }| {
        format!("{amount},{distance},{abroad},{}\n", if is_fraud { "fraud" } else { "good" })
    };
    let lines: String = (1 << 40..).take(6_000).map(Payment::numbered).map(line).collect();
    let [data, out] = ["past.csv", "champion"].map(|name| folder.join(name).display().to_string());
    std::fs::write(&data, format!("amount,distance,abroad,review\n{lines}"))?;
    let train = ["train", "--data", &data, "--label", "review", "--out", &out];
    let push = ["model", "push", &out, "--name", "champion"];
    let train = train.iter().chain(options).map(|word| (*word).to_owned());
    Ok([train.collect(), push.map(String::from).into()])
}
