//! A history of card payments, and their chargebacks.
//!
//! One payment alone shows little. A stolen card pays several times its own usual amount, which is
//! ordinary for other cards, and a compromised terminal shows only in its earlier chargebacks.

use verdict_config::TimestampMs;

use super::seeded::{Seeded, push_line};

/// 2026-01-01T00:00:00Z.
pub const START_MS: u64 = 1_767_225_600_000;
const DAY_MS: u64 = 86_400_000;
const DAYS: u64 = 75;
const PAYMENTS_A_DAY: u64 = 120;
const CARDS: u64 = 120;
const TERMINALS: u64 = 60;

/// Returns the payments and the chargebacks as CSV.
pub fn csv(random: &mut Seeded) -> [String; 2] {
    let (mut payments, mut chargebacks) = (String::new(), String::new());
    push_line(&mut payments, &["id", "time", "card", "terminal", "amount"]);
    push_line(&mut chargebacks, &["id", "time"]);
    let time = |ms: u64| TimestampMs((START_MS + ms / 1_000 * 1_000).cast_signed()).to_string();
    let usual: Vec<f64> = (0..CARDS).map(|_| random.skewed(40.0, 0.9)).collect();
    // The day on which the fraud of each card and terminal ends.
    let (mut stolen, mut compromised) = ([0; CARDS as usize], [0; TERMINALS as usize]);
    for day in 0..DAYS {
        stolen[random.between(0, CARDS - 1) as usize] = day + 4;
        if day.is_multiple_of(12) {
            compromised[random.between(0, TERMINALS - 1) as usize] = day + 24;
        }
        for number in day * PAYMENTS_A_DAY..(day + 1) * PAYMENTS_A_DAY {
            let step = DAY_MS / PAYMENTS_A_DAY;
            let at = number * step + random.between(0, step - 1);
            let card = random.between(0, CARDS - 1) as usize;
            let terminal = random.between(0, TERMINALS - 1) as usize;
            let is_stolen = day < stolen[card] && random.chance(0.6);
            let is_skimmed = day < compromised[terminal] && random.chance(0.9);
            let amount = random.skewed(usual[card] * if is_stolen { 4.0 } else { 1.0 }, 0.3);
            let id = format!("p{number}");
            let cells =
                [time(at), format!("c{card}"), format!("t{terminal}"), format!("{amount:.2}")];
            push_line(&mut payments, &[&id, &cells[0], &cells[1], &cells[2], &cells[3]]);
            if is_stolen || is_skimmed {
                push_line(&mut chargebacks, &[&id, &time(at + random.between(DAY_MS, 3 * DAY_MS))]);
            }
        }
    }
    [payments, chargebacks]
}
