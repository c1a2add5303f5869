//! The columns that identify a person.

use verdict_config::FieldType;

use super::FieldDesign;
use super::signs::{CATEGORY_WORDS, KEY_WORDS};
use crate::names::{has_ending, has_word, is_named};

const PERSONAL_ENDINGS: &str = "email emailaddress phone phonenumber iban pan ssn passport cardnumber \
    ccnum ip ipaddress street addressline billingaddress shippingaddress firstname lastname surname \
    fullname cardname holdername customername shoppername billingname shippingname \
    customerdescription";
const CONTACT_ENDINGS: &str = "fingerprint phone phonenumber iban ip ipaddress deviceid";
/// With these, a column is about such a value, and does not have it.
const DERIVED_WORDS: &str = "has is same new per count age days since";
/// A column with fewer values tells no people apart.
const VALUES_MIN: usize = 10;

impl FieldDesign {
    fn has_identifiers(&self, endings: &str) -> bool {
        self.distinct >= VALUES_MIN
            && has_ending(&self.name, endings)
            && !has_word(&self.name, DERIVED_WORDS)
    }

    pub(super) fn looks_personal(&self) -> bool {
        self.cells.has_emails()
            || self.cells.has_card_numbers()
            || self.has_identifiers(PERSONAL_ENDINGS)
            || (is_named(&self.name, "name")
                && self.distinct >= VALUES_MIN
                && self.cells.words > self.cells.given)
    }

    /// Returns whether it has the last four digits of a card, which many cards share.
    pub(super) fn is_end_of_card(&self) -> bool {
        self.cells.longest == 4 && self.ends_with("last pan")
    }

    /// Returns whether it distinguishes the many rows that have no unit, as their cards do.
    pub(super) fn knows_guests(&self, unit: &Self) -> bool {
        let pairs = self.cells.values.iter().zip(&unit.cells.values);
        let guests = pairs.filter(|(own, unit)| !own.is_nan() && unit.is_nan()).count();
        self.is_contact() && guests * 20 > self.rows
    }

    /// Returns whether analysts search and block by the field, so that it stays even if no model reads it.
    #[must_use]
    pub fn is_contact(&self) -> bool {
        let has_form = self.cells.has_emails() || self.cells.has_card_numbers();
        self.field_type == FieldType::Symbol
            && ((has_form && self.distinct > 1) || self.has_identifiers(CONTACT_ENDINGS))
    }

    /// Returns whether each value stands for one party, such as a card or a shop, and for no category.
    #[must_use]
    pub fn is_party(&self) -> bool {
        self.is_contact()
            || (self.is_key()
                && (self.ends_with(KEY_WORDS) || !self.is_category())
                && !self.ends_with(CATEGORY_WORDS)
                && !self.is_end_of_card())
    }

    /// Returns a value for an example request. It is invented if the field is personal.
    #[must_use]
    pub fn example_text(&self) -> Option<&str> {
        let text = match self.is_personal {
            true if self.cells.has_emails() => "someone@example.com",
            true if self.is_text() => "example",
            true => "",
            false => &self.cells.example,
        };
        Some(text).filter(|text| !text.is_empty())
    }
}
