//! The numbers of parties and entries, each with its kind.
//!
//! Many registers give out the same seven digits, but only one ship has them as its IMO number.

use verdict_config::party::PartyType;

use super::qualifiers::fold_identifier;

/// Words that people write before a number, and that are no part of it.
const LABELS: [&str; 6] = ["SWIFT", "BIC", "CODE", "ISIN", "LEI", "MMSI"];
/// Labels of tax and company numbers, which may touch their digits.
const REGISTER_LABELS: [&str; 4] = ["INN", "TIN", "OGRN", "OGRNIP"];
const IMO_LABELS: [&str; 4] = ["IMO", "IMONO", "IMONR", "IMONUMBER"];
/// Russian codes of a tax office or a town, which thousands of companies share.
pub const SHARED_CODES: [&str; 4] = ["KPP", "PPC", "OKTMO", "OKATO"];
const IMO_DIGITS: usize = 7;
/// The characters of a BIC that name the bank. Three more name a branch.
const BANK_CHARS: usize = 8;
const WALLET_CHARS_MIN: usize = 25;
/// Registers count from 1, so many of them give out the same few digits.
const LONG_DIGITS: usize = 9;
const LONG_CHARS: usize = 7;
/// The most words of a text that may be numbers by themselves.
const WORDS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Imo,
    Bic,
    Isin,
    Wallet,
    /// The number of a passport or in a national register.
    National,
}

/// A number in its normal form.
#[derive(Debug, Clone)]
pub struct Number {
    pub text: Box<str>,
    kind: Kind,
    /// Whether the digits may be an IMO number, because their owner has no type.
    may_be_imo: bool,
}

/// What two numbers say about their owners, from the weakest evidence to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Agreement {
    Different,
    Short,
    /// The digits of an IMO number, of an owner that may be a ship.
    PossibleShip,
    Long,
    /// A number that has one owner in the world, with the explanation.
    Unique(&'static str),
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether a text has the form of ISO 9362.
#[must_use]
pub fn is_bic(text: &str) -> bool {
    let is_valid =
        |(at, byte): (usize, u8)| byte.is_ascii_uppercase() || (at >= 6 && byte.is_ascii_digit());
    [BANK_CHARS, BANK_CHARS + 3].contains(&text.len()) && text.bytes().enumerate().all(is_valid)
}

/// Returns whether a word is as long as only the addresses of digital currencies are.
#[must_use]
pub fn is_wallet(word: &str) -> bool {
    word.len() >= WALLET_CHARS_MIN
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && !is_digits(word)
}

/// Checks the form and the check digit of ISO 6166.
fn is_isin(text: &str) -> bool {
    if text.len() != 12 || !text.bytes().take(2).all(|byte| byte.is_ascii_uppercase()) {
        return false;
    }

    let mut digits = Vec::new();
    for sign in text.chars().rev() {
        let Some(value) = sign.to_digit(36) else { return false };
        digits.push(value % 10);
        digits.extend((value >= 10).then_some(value / 10));
    }
    let weighted = digits.iter().zip([1, 2].iter().cycle()).map(|(digit, weight)| digit * weight);
    weighted.map(|value| value / 10 + value % 10).sum::<u32>().is_multiple_of(10)
}

impl Number {
    /// Reads a number without a kind, as evaluation version 4 does.
    pub fn plain(text: &str) -> Option<Self> {
        Some(Self { text: fold_identifier(text)?, kind: Kind::National, may_be_imo: false })
    }

    /// Reads a number. Its label, its form and the type of its owner give the kind.
    pub fn parse(text: &str, owner: Option<PartyType>) -> Option<Self> {
        // A spreadsheet makes a decimal of a number.
        let text = text.strip_suffix(".0").filter(|digits| is_digits(digits)).unwrap_or(text);
        let words = text.split(|sign: char| !sign.is_alphanumeric());
        if let Some(address) = words.clone().find(|word| is_wallet(word)) {
            return Some(Self { kind: Kind::Wallet, ..Self::plain(address)? });
        }

        let is_label = |word: &&str| {
            word.is_empty() || LABELS.iter().any(|label| label.eq_ignore_ascii_case(word))
        };
        let folded = fold_identifier(&words.skip_while(is_label).collect::<String>())?;
        let digits = folded.trim_start_matches(|sign: char| sign.is_ascii_uppercase());
        let label = &folded[..folded.len() - digits.len()];
        if SHARED_CODES.contains(&label) && digits.len() >= 8 && is_digits(digits) {
            return None;
        }

        let has_imo_digits = digits.len() == IMO_DIGITS && is_digits(digits);
        let is_of_ship = label.is_empty() && owner == Some(PartyType::Vessel);
        let (kind, text) = if has_imo_digits && (is_of_ship || IMO_LABELS.contains(&label)) {
            (Kind::Imo, digits)
        } else if REGISTER_LABELS.contains(&label) && digits.len() >= LONG_DIGITS {
            (Kind::National, digits)
        } else if is_bic(&folded) {
            (Kind::Bic, &folded[..BANK_CHARS])
        } else if is_isin(&folded) {
            (Kind::Isin, &*folded)
        } else {
            (Kind::National, &*folded)
        };
        Some(Self { text: text.into(), kind, may_be_imo: has_imo_digits && owner.is_none() })
    }

    /// Reads a party's text as one number, and also each word that is a number by itself, as in
    /// `1234567 (IMO) / MMSI 123456789`.
    pub fn parse_all(text: &str, owner: Option<PartyType>) -> Vec<Self> {
        let mut numbers = Vec::from_iter(Self::parse(text, owner));
        let upper = text.to_uppercase().replace("ИМО", "IMO");
        let is_of_ship = upper.contains("IMO");
        let is_of_bank = upper.contains("BIC") || upper.contains("SWIFT");
        let owner = if is_of_ship { Some(PartyType::Vessel) } else { owner };

        let words = upper.split(|sign: char| !sign.is_alphanumeric());
        let mut label = "";
        for word in words.filter(|word| !word.is_empty()).take(WORDS_MAX) {
            let stands_alone = |number: &Self| match number.kind {
                Kind::Imo => is_of_ship || label.is_empty(),
                Kind::Bic => is_of_bank,
                Kind::Isin | Kind::Wallet => true,
                Kind::National => {
                    let is_whole = word.len() > LONG_DIGITS || label == "MMSI";
                    is_whole && is_digits(word) && !SHARED_CODES.contains(&label)
                }
            };
            if let Some(number) = Self::parse(word, owner).filter(stands_alone) {
                numbers.retain(|known| known.text != number.text);
                numbers.push(number);
            }
            label = word;
        }
        numbers
    }

    /// Returns `None` if the two numbers say nothing about each other.
    pub fn compare(&self, other: &Self) -> Option<Agreement> {
        if self.text != other.text {
            // One owner has any number of securities and wallets.
            let counts = self.kind == other.kind && !matches!(self.kind, Kind::Isin | Kind::Wallet);
            return counts.then_some(Agreement::Different);
        }

        let has_letter = self.text.contains(char::is_alphabetic);
        let long_from = if has_letter { LONG_CHARS } else { LONG_DIGITS };
        Some(match (self.kind, other.kind) {
            (Kind::Imo, Kind::Imo) => Agreement::Unique("the IMO numbers are equal"),
            (Kind::Bic, Kind::Bic) => Agreement::Unique("the BICs name the same bank"),
            (Kind::Isin, Kind::Isin) => Agreement::Unique("the ISINs are equal"),
            (Kind::Wallet, _) | (_, Kind::Wallet) => Agreement::Unique("the wallets are equal"),
            (Kind::Imo, _) if other.may_be_imo => Agreement::PossibleShip,
            (_, Kind::Imo) if self.may_be_imo => Agreement::PossibleShip,
            _ if self.text.len() >= long_from => Agreement::Long,
            _ => Agreement::Short,
        })
    }
}
