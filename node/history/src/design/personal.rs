//! The columns that identify a person.

use verdict_config::FieldType;

use super::signs::{CATEGORY_WORDS, KEY_WORDS};
use super::{Design, FieldDesign};
use crate::names::{has_ending, has_word, is_named};

const PERSONAL_ENDINGS: &str = "email emailaddress phone phonenumber iban pan ssn passport cardnumber \
    ccnum ip ipaddress street addressline billingaddress shippingaddress firstname lastname surname \
    fullname cardname holdername customername shoppername billingname shippingname \
    customerdescription";
const CONTACT_ENDINGS: &str = "fingerprint phone phonenumber iban ip ipaddress deviceid";
/// Words in the names of the identifiers of a person, or of what a person owns.
const PERSON_WORDS: &str = "customer cust client user account card pan device fingerprint wallet payer \
    buyer shopper sender member";
/// Words in the names of the identifiers of a business.
const BUSINESS_WORDS: &str = "merchant shop store terminal seller business company";
const HARMLESS_ENDINGS: &str = "mcc country currency category type channel language";
/// With these, a column is about such a value, and does not have it.
const DERIVED_WORDS: &str = "has is same new per count age days since";
const VERSION_WORDS: &str = "version ver build release firmware sdk";
/// A column with fewer values tells no people apart.
const VALUES_MIN: usize = 10;

impl FieldDesign {
    fn has_identifiers(&self, endings: &str) -> bool {
        self.distinct >= VALUES_MIN
            && has_ending(&self.name, endings)
            && !has_word(&self.name, DERIVED_WORDS)
    }

    /// Returns whether it has IP addresses. A version such as `17.2.1.4` has their form too.
    pub(super) fn has_addresses(&self) -> bool {
        self.cells.has_addresses() && !has_word(&self.name, VERSION_WORDS)
    }

    pub(super) fn looks_personal(&self) -> bool {
        self.cells.has_emails()
            || self.cells.has_card_numbers()
            || self.has_addresses()
            || self.has_identifiers(PERSONAL_ENDINGS)
            || (is_named(&self.name, "name")
                && self.distinct >= VALUES_MIN
                && self.cells.words > self.cells.given)
    }

    /// Returns whether an erasure may leave it, because many people share each of its values.
    #[must_use]
    pub fn is_harmless(&self) -> bool {
        let is_business = has_word(&self.name, BUSINESS_WORDS)
            && !has_word(&self.name, PERSON_WORDS)
            && self.ends_with(KEY_WORDS);
        self.field_type == FieldType::Symbol
            && !self.is_personal
            && !self.looks_personal()
            && (is_business || has_ending(&self.name, HARMLESS_ENDINGS))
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
        let has_form =
            self.cells.has_emails() || self.cells.has_card_numbers() || self.has_addresses();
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
            true if self.has_addresses() => "192.0.2.1",
            true if self.is_text() => "example",
            true => "",
            false => &self.cells.example,
        };
        Some(text).filter(|text| !text.is_empty())
    }
}

impl Design {
    /// Marks the identifiers of people, cards and devices. Only the roles of the fields show these.
    pub(super) fn mark_identifiers(&mut self) {
        for (position, field) in self.fields.iter_mut().enumerate() {
            let is_of_person = has_word(&field.name, PERSON_WORDS);
            field.is_personal |= if self.unit == Some(position) {
                is_of_person || !has_word(&field.name, BUSINESS_WORDS)
            } else {
                is_of_person && field.is_party()
            };
        }
    }
}
