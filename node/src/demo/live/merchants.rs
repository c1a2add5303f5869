//! Invented applications of merchants. Some have a namesake of a listed person, or a trade that needs a look.

use serde_json::{Map, Value as Json, json};

const PLACES: [&str; 6] = ["Linden", "Quillon", "Northgate", "Bellweather", "Marlin", "Fairhill"];
const TRADES: [(&str, &str); 6] = [
    ("Books", "A bookshop with a children's corner"),
    ("Hotel", "A hotel with forty rooms by the lake"),
    ("Dental", "A dental practice with three dentists"),
    ("Market", "A supermarket selling groceries"),
    ("Kitchen", "A restaurant with a terrace"),
    ("Games", "Online sports betting and casino"),
];
/// Names with their births and countries.
const OWNERS: [[&str; 3]; 6] = [
    ["Ines Whitlow", "1984-02-11", "GB"],
    ["Tomas Brandvik", "1969-07-30", "NO"],
    ["Amara Okonde", "1990-10-02", "FR"],
    ["Lucia Ferrant", "1977-04-19", "IT"],
    ["Victor Morozenko", "1971-03-15", "DE"],
    ["Daria Belogradova", "1983-06-08", "BY"],
];

/// Returns an application. `draw` gives random numbers below 1.
pub(super) fn application(number: i64, mut draw: impl FnMut() -> f64) -> Map<String, Json> {
    let mut pick = |count: usize| (draw() * count as f64) as usize % count;
    let (trade, description) = TRADES[pick(TRADES.len())];
    let [owner, born, country] = OWNERS[pick(OWNERS.len())];
    let input = json!({
        "name": format!("{} {trade}", PLACES[pick(PLACES.len())]),
        "description": description,
        "country": "DE",
        "registration_number": format!("HRB-{number}"),
        "iban": format!("XX00 1234 {}", 5_600 + pick(200)),
        "parties": [{ "name": owner, "type": "person", "born": born, "country": country, "role": "owner" }],
    });
    input.as_object().cloned().unwrap_or_default()
}
