//! Generated requests for the demo's flows: customers with habits, and a little fraud among them.

use serde_json::{Map, Value as Json, json};

use super::messages;
use super::payments::{PaymentOrigin, payment};
use super::seeded::Seeded;

/// Customers who come back.
const REGULARS: u64 = 2_500;
const CUSTOMERS: u64 = 400_000;

/// A source of requests.
pub struct Traffic {
    seeded: Seeded,
    /// The account that goes through stolen cards at present, and the number of its cards left.
    carousel: (u64, u64),
}

impl Traffic {
    /// Creates a source from a seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seeded: Seeded::new(seed), carousel: (0, 0) }
    }

    /// Returns a number from 0 up to 1.
    pub fn draw(&mut self) -> f64 {
        self.seeded.unit()
    }

    /// Returns the input of a payment, and whether it is fraud. `regulars` is the share of known
    /// customers.
    ///
    /// The demo's rules miss one pattern: an old account pays once with each of many stolen cards.
    pub fn payment(&mut self, regulars: f64) -> (Map<String, Json>, bool) {
        let seeded = &mut self.seeded;
        if self.carousel.1 == 0 && seeded.chance(0.002) {
            self.carousel = (seeded.between(REGULARS, CUSTOMERS), seeded.between(6, 10));
        }
        let is_carousel = self.carousel.1 > 0 && seeded.chance(0.3);
        let origin = match seeded.unit() {
            _ if is_carousel => PaymentOrigin::Habit,
            draw if draw < 0.012 => PaymentOrigin::StolenNumber,
            draw if draw < 0.02 => PaymentOrigin::Takeover,
            draw if draw < 0.022 => PaymentOrigin::Denied,
            _ => PaymentOrigin::Habit,
        };
        let known = if seeded.chance(regulars) { REGULARS } else { CUSTOMERS };
        let customer = if is_carousel { self.carousel.0 } else { seeded.between(1, known) };
        let card = if is_carousel { seeded.between(CUSTOMERS, 2 * CUSTOMERS) } else { customer };
        self.carousel.1 -= u64::from(is_carousel);
        let is_thief = matches!(origin, PaymentOrigin::StolenNumber | PaymentOrigin::Takeover);
        let device = if is_thief { CUSTOMERS + seeded.between(1, 60) } else { card };
        let own = payment(&mut Seeded::new(customer), PaymentOrigin::Habit);
        let made = payment(seeded, origin);
        let ages = if is_thief { &made } else { &own };
        // The demo's model has learnt four currencies.
        let (home, currency) = match own.card {
            "GB" => ("GB", "GBP"),
            "SE" => ("SE", "SEK"),
            "US" => ("US", "USD"),
            "PL" | "NG" | "BR" | "TR" => ("DE", "EUR"),
            country => (country, "EUR"),
        };
        let moved = |country| if country == made.card { home } else { country };
        let amount = if is_carousel { seeded.skewed(140.0, 0.3) } else { made.amount };
        let input = json!({
            "amount": format!("{amount:.2}"),
            "currency": currency,
            "account_id": format!("acc-{customer:06}"),
            "card_id": format!("tok_{card:06}"),
            "device_id": format!("dev-{device:06}"),
            "merchant_id": format!("m-{}-{}", made.mcc, seeded.between(1, 9)),
            "mcc": made.mcc,
            "basket": made.basket,
            "channel": made.channel,
            "card_country": home,
            "merchant_country": moved(made.merchant),
            "ip_country": moved(made.ip),
            "cvv_result": made.cvv,
            "address_result": made.address,
            "account_age_days": ages.account_age.round() as i64,
            "device_age_days": ages.device_age.round() as i64,
            "failed_attempts": made.failed,
            "items": made.items,
            "chargebacks": ages.chargebacks,
            "distance_km": made.distance.round(),
        });
        (fields(input), is_carousel || origin != PaymentOrigin::Habit)
    }

    /// Returns the input of a message.
    pub fn message(&mut self) -> Map<String, Json> {
        let is_fraud = self.seeded.chance(0.05);
        let text = messages::text(&mut self.seeded, is_fraud);
        let sender = format!("user-{:06}", self.seeded.between(1, CUSTOMERS));
        fields(json!({ "text": text, "sender": sender, "channel": "chat" }))
    }
}

/// Returns the fields of an object that are not empty.
fn fields(input: Json) -> Map<String, Json> {
    let Json::Object(mut fields) = input else { return Map::new() };
    fields.retain(|_, value| *value != "");
    fields
}
