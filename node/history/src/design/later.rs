//! The columns that are filled in after the decision. No request has them, and many give the label away.

use verdict_config::FieldType;
use verdict_config::time::DAY_MS;

use super::{Design, FieldDesign};
use crate::description::Description;
use crate::names::{has_word, is_named};

/// Words for what can happen to a payment.
const EVENT_WORDS: &str = "refunded disputed dispute chargeback captured settled settlement declinereason \
    failurecode failuremessage refundreason refundamount sellermessage fulfillmentstatus";
/// With these, such a name is about earlier payments.
const PAST_WORDS: &str =
    "prior previous prev past earlier history last count cnt num n rate ratio days d h since";
/// What a payment provider adds when it has processed a payment.
const STATEMENT_WORDS: &str = "fee fees net converted commission markup interchange servicecharge payout \
    transfer balance authorisationcode acquirerresponse riskscoring";
/// Times in the future that a request can have.
const PLAN_WORDS: &str = "appointment arrival departure due expiry expires expiration exp deadline \
    scheduled planned expected estimated requested checkin checkout travel flight valid";
const CHANGE_WORDS: &str = "updated update modified changed status closed resolved paid cancelled canceled \
    shipped delivered fulfilled completed reviewed reported processed posted last";

/// Returns whether the columns are those of a payment provider. Elsewhere a request may have a fee.
pub(super) fn is_statement(columns: &[String], description: &Description) -> bool {
    let has = |words: &str| columns.iter().any(|name| has_word(name, words));
    description.decisions.outcome.is_some()
        && has("currency")
        && has("net refunded captured merchantaccount")
}

impl Design {
    /// Describes why a column seems to be from after the decision. It warns of a later time that stays.
    pub(super) fn guess_later(
        &mut self,
        field: &FieldDesign,
        is_statement: bool,
    ) -> Option<&'static str> {
        let name = &field.cells.column;
        let is_added = has_word(name, STATEMENT_WORDS) || is_named(name, "status");
        if (has_word(name, EVENT_WORDS) && !has_word(name, PAST_WORDS))
            || (is_statement && is_added)
        {
            return Some("by its name, it is known only after the decision");
        }
        if field.field_type != FieldType::Time || !self.is_mostly_later(field) {
            return None;
        }

        // People plan by the day, and programs log by the second.
        let are_dates = field.given().all(|at| at as i64 % DAY_MS == 0);
        if has_word(name, CHANGE_WORDS) || !(are_dates || has_word(name, PLAN_WORDS)) {
            return Some("its times are mostly later than their rows, so no request has it");
        }

        self.warnings.push(format!(
            "The times in {name:?} are mostly later than their rows. The column stays, as a planned date. \
             If a request does not have it, it leaks the label: list it under `later` in history.yaml."
        ));
        None
    }

    fn is_mostly_later(&self, field: &FieldDesign) -> bool {
        // A row that has only a date may be from any time of that day.
        let has_dates = self.rows.iter().all(|row| row.at % DAY_MS == 0);
        let margin_ms = if has_dates { DAY_MS } else { 1 };

        let pairs = field.cells.values.iter().zip(&self.rows);
        let leads = pairs.map(|(at, row)| at - row.at as f64);
        leads.clone().filter(|lead| *lead >= margin_ms as f64).count()
            > leads.filter(|lead| *lead < 0.0).count()
    }
}
