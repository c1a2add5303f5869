//! The field with the money, and the field with its currency.

use verdict_config::{Code, Fault, FieldType};

use super::signs::NAMED_RANK_MAX;
use super::{Design, FieldDesign};
use crate::description::Description;
use crate::names::{has_word, is_named};

/// Words for a part of a payment, or for another sum beside it.
const PART_WORDS: &str =
    "discount tax taxes vat shipping insurance tip refund fee balance lineitem unit";
const CURRENCY_WORDS: &str = "currency currencycode ccy curr wahrung moneda devise";
/// Whole numbers that are nearly all up to this one are a count.
const COUNT_MAX: f64 = 9.0;

impl FieldDesign {
    /// Returns whether the values can be those of payments, whatever the name says.
    fn may_be_money(&self) -> bool {
        let above = |limit: f64| self.given().filter(|value| value.abs() > limit).count();
        let is_count = self.field_type == FieldType::Int && above(COUNT_MAX) * 20 < self.rows;
        above(0.0) * 2 >= self.cells.values.len() && (!is_count || is_named(&self.name, "amount"))
    }
}

impl Design {
    pub(super) fn guess_money(&self) -> Option<usize> {
        let fields = self.fields.iter().enumerate();
        let possible = fields.filter(|(_, field)| !field.is_identity && !field.is_personal);
        let ranked = possible.filter_map(|(position, field)| {
            let rank = field.money_rank().filter(|_| field.may_be_money())?;
            Some((rank > NAMED_RANK_MAX, has_word(&field.name, PART_WORDS), rank, position))
        });
        ranked.min().map(|(.., position)| position)
    }

    pub(super) fn check_given_money(&self, description: &Description) -> Result<(), Fault> {
        let Some(name) = &description.money else { return Ok(()) };
        if self.money.is_some() {
            return Ok(());
        }

        let numbers = self.fields.iter().filter(|field| field.field_type.is_number());
        let names: Vec<&str> = numbers.map(|field| field.cells.column.as_str()).collect();
        let message =
            format!("{name:?} is no field with numbers: name one of {}", names.join(", "));
        Err(Fault::new(Code::UnknownReference, "--money", message))
    }

    pub(super) fn find_currency(&mut self, description: &Description) -> Result<(), Fault> {
        let Some(name) = &description.currency else {
            // Among several, that of the money is the nearest.
            let is_currency =
                |field: &FieldDesign| field.is_category() && has_word(&field.name, CURRENCY_WORDS);
            let named =
                (0..self.fields.len()).filter(|position| is_currency(&self.fields[*position]));
            self.currency =
                self.money.and_then(|money| named.min_by_key(|position| position.abs_diff(money)));
            return Ok(());
        };

        self.currency = self.fields.iter().position(|field| field.is_called(Some(name)));
        let is_code = name.len() == 3 && name.bytes().all(|byte| byte.is_ascii_uppercase());
        if self.currency.is_none() && !is_code {
            let message = format!("{name:?} is no field: name a column, or a code such as EUR");
            return Err(Fault::new(Code::UnknownReference, "currency", message));
        }
        Ok(())
    }

    /// Warns of rows that are no payments, and of several currencies.
    pub(super) fn check_money(&mut self) {
        let Some(money) = self.money.map(|money| &self.fields[money]) else { return };

        let negatives = money.given().filter(|amount| *amount < 0.0).count();
        if negatives > 0 {
            self.warnings.push(format!(
                "{negatives} rows have a negative {:?}. If they are refunds or payouts, export only the payments.",
                money.cells.column
            ));
        }

        let currency = self.currency.map(|currency| &self.fields[currency]);
        let Some(currency) = currency.filter(|currency| currency.distinct > 1) else { return };
        self.warnings.push(format!(
            "{:?} has {} currencies. Reports and windows keep them apart until the flow's `record` \
             has a `reporting_currency` and `rates`.",
            currency.cells.column, currency.distinct
        ));
    }
}
