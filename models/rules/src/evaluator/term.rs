//! Evaluation of terms: a value, or the cause why there is none.

use std::borrow::Cow;

use rust_decimal::Decimal;
use verdict_config::matching::network_of;
use verdict_config::{EvaluationVersion, Value, email_domain};

use super::{Evaluator, Kleene, convert};
use crate::arithmetic;
use crate::calendar::Zone;
use crate::cost;
use crate::expression::{Arithmetic, Constant, Constants, Relation, Term, Type, ZoneTerm};
use crate::folding;
use crate::{Slot, UnknownCause};

/// An intermediate value. Times and durations are ints.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Operand<'a> {
    Int(i64),
    Decimal(Decimal),
    Float(f64),
    Text(Cow<'a, str>),
}

pub(super) type Valued<'a> = Result<Operand<'a>, UnknownCause>;

impl<'a> Evaluator<'a, '_> {
    pub(super) fn compare(
        &mut self,
        relation: Relation,
        left: &'a Term,
        right: &'a Term,
    ) -> Kleene {
        if is_int(left) {
            let left = self.int(left)?;
            let right = self.int(right)?;
            self.charge(cost::STEP);
            return Ok(relation.holds(left.cmp(&right)));
        }
        if let Some(decided) = self.compare_name(relation, left, right) {
            return decided;
        }
        let left = self.term(left)?;
        let right = self.term(right)?;
        self.charge(match &left {
            Operand::Decimal(_) => cost::DECIMAL,
            Operand::Text(text) => {
                let right = if let Operand::Text(right) = &right { right.len() } else { 0 };
                cost::text(text.len().min(right) as u64)
            }
            Operand::Int(_) | Operand::Float(_) => cost::STEP,
        });
        let order = match (&left, &right) {
            (Operand::Int(a), Operand::Int(b)) => Some(a.cmp(b)),
            (Operand::Decimal(a), Operand::Decimal(b)) => Some(a.cmp(b)),
            (Operand::Float(a), Operand::Float(b)) => a.partial_cmp(b),
            (Operand::Text(a), Operand::Text(b)) => Some(a.cmp(b)),
            _ => None,
        };
        order.map(|order| relation.holds(order)).ok_or(UnknownCause::NotANumber)
    }

    pub(super) fn among(&mut self, term: &'a Term, constants: &'a Constants) -> Kleene {
        let value = self.term(term)?;
        self.charge(cost::LOOKUP);
        Ok(match (&value, constants) {
            (Operand::Int(number), Constants::Ints(all)) => all.binary_search(number).is_ok(),
            (Operand::Decimal(number), Constants::Decimals(all)) => {
                all.binary_search(number).is_ok()
            }
            (Operand::Float(number), Constants::Floats(all)) => all.contains(number),
            (Operand::Text(text), Constants::Texts(all)) => {
                self.charge(cost::text(text.len() as u64));
                all.binary_search_by(|known| (**known).cmp(&**text)).is_ok()
            }
            (Operand::Text(text), Constants::Patterns(all)) => {
                self.charge(cost::text(text.len() as u64));
                all.contains(text)
            }
            _ => false,
        })
    }

    /// Evaluates a term that the checker found to be text.
    pub(super) fn text(&mut self, term: &'a Term) -> Result<Cow<'a, str>, UnknownCause> {
        match self.term(term)? {
            Operand::Text(text) => Ok(text),
            _ => Err(UnknownCause::NotANumber),
        }
    }

    /// Evaluates a term that the checker found to be an int, a time or a duration. Common terms are
    /// computed without an [`Operand`], which is larger than an int.
    fn int(&mut self, term: &'a Term) -> Result<i64, UnknownCause> {
        match term {
            Term::Fact(slot, Type::Int) => {
                if let Some(Value::Int(number)) = self.facts.get(*slot) {
                    self.charge(cost::STEP);
                    return Ok(*number);
                }
            }
            Term::Constant(Constant::Int(number)) => {
                self.charge(cost::STEP);
                return Ok(*number);
            }
            Term::Arithmetic(operation, operands) => {
                let [a, b] = &**operands;
                self.charge(cost::STEP);
                let a = self.int(a)?;
                let b = self.int(b)?;
                self.charge(cost::DECIMAL);
                return arithmetic::ints(*operation, a, b);
            }
            _ => {}
        }
        match self.term(term)? {
            Operand::Int(number) => Ok(number),
            _ => Err(UnknownCause::NotANumber),
        }
    }

    fn zone(&mut self, zone: &'a ZoneTerm) -> Result<Cow<'a, Zone>, UnknownCause> {
        match zone {
            ZoneTerm::Fixed(zone) => Ok(Cow::Borrowed(zone)),
            ZoneTerm::Named(name) => {
                let name = self.text(name)?;
                self.charge(cost::LOOKUP);
                Zone::find(&name).map(Cow::Owned).ok_or(UnknownCause::UnknownZone)
            }
        }
    }

    pub(crate) fn term(&mut self, term: &'a Term) -> Valued<'a> {
        self.charge(cost::STEP);
        match term {
            Term::Fact(slot, of) => fact_operand(*slot, *of, self.value(*slot)?),
            Term::Converted(slot, of, money) => {
                self.charge(cost::DECIMAL);
                let currency = money.currency_field().and_then(|field| self.facts.get(field));
                let amount = self.value(*slot)?;
                match money.convert(*slot, amount, currency, None) {
                    Value::Int(number) => Ok(Operand::Int(number)),
                    Value::Decimal(number) => Ok(Operand::Decimal(number)),
                    Value::Float(number) => Ok(Operand::Float(number)),
                    _ => fact_operand(*slot, *of, amount),
                }
            }
            Term::Constant(constant) => Ok(match constant {
                Constant::Int(number) => Operand::Int(*number),
                Constant::Decimal(number) => Operand::Decimal(*number),
                Constant::Float(number) => Operand::Float(*number),
                Constant::Text(text) => Operand::Text(Cow::Borrowed(text)),
            }),
            Term::AsOf => Ok(Operand::Int(self.as_of.0)),
            Term::Arithmetic(operation, operands) => {
                let [a, b] = &**operands;
                let a = self.term(a)?;
                let b = self.term(b)?;
                self.charge(cost::DECIMAL);
                calculate(*operation, a, b)
            }
            Term::Negate(inner) => negate(self.term(inner)?),
            Term::Math(math, operands) => self.math(*math, operands),
            Term::Convert(to, inner) => {
                self.charge(cost::DECIMAL);
                let operand = self.term(inner)?;
                if let Operand::Text(text) = &operand {
                    self.charge(cost::number_text(text.len() as u64));
                }
                number_as(*to, &operand)
            }
            Term::TextSize(inner) => {
                let text = self.text(inner)?;
                self.charge(cost::text(text.len() as u64));
                Ok(Operand::Int(i64::try_from(text.chars().count()).unwrap_or(i64::MAX)))
            }
            Term::SetSize(slot) => match self.value(*slot)? {
                Value::Set(items) => {
                    Ok(Operand::Int(i64::try_from(items.len()).unwrap_or(i64::MAX)))
                }
                _ => Err(UnknownCause::WrongType(*slot)),
            },
            Term::Lower(inner, evaluation) => {
                let text = self.text(inner)?;
                self.charge(cost::text(text.len() as u64));
                let lower = text.bytes().all(|b| b.is_ascii() && !b.is_ascii_uppercase());
                Ok(Operand::Text(match evaluation {
                    _ if lower => text,
                    EvaluationVersion::V1 => Cow::Owned(text.to_lowercase()),
                    EvaluationVersion::V2
                    | EvaluationVersion::V3
                    | EvaluationVersion::V4
                    | EvaluationVersion::V5
                    | EvaluationVersion::V6 => Cow::Owned(folding::lower(&text)),
                }))
            }
            Term::EmailDomain(inner) => {
                let address = self.text(inner)?;
                self.charge(cost::text(address.len() as u64));
                let domain = email_domain(&address).ok_or(UnknownCause::NotAnAddress)?;
                Ok(Operand::Text(Cow::Owned(domain)))
            }
            Term::Network(inner, lengths) => {
                let address = self.text(inner)?;
                self.charge(cost::NETWORK);
                let network = network_of(&address, *lengths).ok_or(UnknownCause::NotAnIpAddress)?;
                Ok(Operand::Text(Cow::Owned(network)))
            }
            Term::Substring(inner, range) => {
                let text = self.text(inner)?;
                self.charge(cost::text(text.len() as u64));
                let part: String = text.chars().take(range.end).skip(range.start).collect();
                if part.chars().count() < range.len() {
                    return Err(UnknownCause::TooShort);
                }
                Ok(Operand::Text(Cow::Owned(part)))
            }
            Term::KnownShare { vocabulary, text } => {
                let text = self.text(text)?;
                self.charge(cost::scan(text.len() as u64));
                let fields = self.facts.fields;
                let share = self.resources.known_share(fields, *vocabulary, &text, self.as_of);
                share.map(Operand::Float).ok_or(UnknownCause::NoRow)
            }
            Term::NameScore(call) => self.exact_name_score(*call).map(Operand::Float),
            Term::Lookup { table, column, key } => {
                let key = self.text(key)?;
                self.charge(cost::LOOKUP + cost::text(key.len() as u64));
                let (_, table) =
                    self.resources.lookup_tables.get(*table as usize).ok_or(UnknownCause::NoRow)?;
                let cell = table.get_at(*column, &key).ok_or(UnknownCause::NoRow)?;
                Ok(Operand::Text(Cow::Borrowed(cell)))
            }
            Term::CalendarPart { part, zone, time } => {
                let at = self.int(time)?;
                let zone = self.zone(zone)?;
                self.charge(part.cost_units(&zone));
                part.read(at, &zone).map(Operand::Int)
            }
            Term::CalendarDate { zone, time } => {
                let at = self.int(time)?;
                let zone = self.zone(zone)?;
                self.charge(cost::CALENDAR);
                zone.date(at).map(|date| Operand::Text(Cow::Owned(date)))
            }
            Term::If(condition, branches) => {
                let [then, otherwise] = &**branches;
                match self.truth(condition) {
                    Ok(true) => self.term(then),
                    Ok(false) => self.term(otherwise),
                    Err(cause) => match (self.term(then), self.term(otherwise)) {
                        (Ok(a), Ok(b)) if a == b => Ok(a),
                        _ => Err(cause),
                    },
                }
            }
        }
    }
}

/// Returns the value of a fact in its declared type.
#[inline]
pub(super) fn fact_operand(slot: Slot, of: Type, value: &Value) -> Valued<'_> {
    match (of, value) {
        (Type::Int, Value::Int(number)) => Ok(Operand::Int(*number)),
        (Type::Text, Value::Text(text)) => Ok(Operand::Text(Cow::Borrowed(text))),
        (Type::Decimal, Value::Decimal(number)) => Ok(Operand::Decimal(*number)),
        (Type::Float, Value::Float(number)) => arithmetic::finite(*number).map(Operand::Float),
        (Type::Time, Value::Time(at)) => Ok(Operand::Int(at.0)),
        _ => match convert(of, value) {
            Some(Some(Value::Int(number))) => Ok(Operand::Int(number)),
            Some(Some(Value::Decimal(number))) => Ok(Operand::Decimal(number)),
            Some(Some(Value::Float(number))) => Ok(Operand::Float(number)),
            _ => Err(UnknownCause::WrongType(slot)),
        },
    }
}

#[inline]
pub(super) fn calculate<'a>(operation: Arithmetic, a: Operand<'a>, b: Operand<'a>) -> Valued<'a> {
    match (a, b) {
        (Operand::Int(a), Operand::Int(b)) => arithmetic::ints(operation, a, b).map(Operand::Int),
        (Operand::Decimal(a), Operand::Decimal(b)) => {
            arithmetic::decimals(operation, a, b).map(Operand::Decimal)
        }
        (Operand::Float(a), Operand::Float(b)) => {
            arithmetic::floats(operation, a, b).map(Operand::Float)
        }
        _ => Err(UnknownCause::NotANumber),
    }
}

pub(super) fn negate(operand: Operand<'_>) -> Valued<'_> {
    match operand {
        Operand::Int(number) => {
            number.checked_neg().map(Operand::Int).ok_or(UnknownCause::Overflow)
        }
        Operand::Decimal(number) => Ok(Operand::Decimal(-number)),
        Operand::Float(number) => Ok(Operand::Float(-number)),
        Operand::Text(_) => Err(UnknownCause::NotANumber),
    }
}

/// Checks whether a term is an int, a time or a duration, as far as its first leaf shows.
fn is_int(term: &Term) -> bool {
    match term {
        Term::Fact(_, of) => matches!(of, Type::Int | Type::Time),
        Term::Constant(Constant::Int(_)) => true,
        Term::Arithmetic(_, operands) => is_int(&operands[0]),
        _ => false,
    }
}

/// Converts a number to another type.
pub(super) fn number_as<'a>(to: Type, operand: &Operand<'a>) -> Valued<'a> {
    match (to, operand) {
        (Type::Int, Operand::Float(number)) => arithmetic::float_to_int(*number).map(Operand::Int),
        (Type::Int, Operand::Decimal(number)) => {
            i64::try_from(number.trunc()).map(Operand::Int).map_err(|_| UnknownCause::Overflow)
        }
        (Type::Decimal, Operand::Int(number)) => Ok(Operand::Decimal((*number).into())),
        (Type::Decimal, Operand::Float(number)) => {
            Decimal::try_from(*number).map(Operand::Decimal).map_err(|_| UnknownCause::Overflow)
        }
        #[expect(clippy::cast_precision_loss, reason = "the conversion that was asked for")]
        (Type::Float, Operand::Int(number)) => Ok(Operand::Float(*number as f64)),
        (Type::Float, Operand::Decimal(number)) => {
            f64::try_from(*number).map(Operand::Float).map_err(|_| UnknownCause::Overflow)
        }
        (_, Operand::Text(text)) => {
            let number = match to {
                Type::Int => text.trim().parse().ok().map(Operand::Int),
                Type::Decimal => Decimal::from_str_exact(text.trim()).ok().map(Operand::Decimal),
                _ => text.trim().parse().ok().filter(|it: &f64| it.is_finite()).map(Operand::Float),
            };
            number.ok_or(UnknownCause::NotANumber)
        }
        (_, same) => Ok(same.clone()),
    }
}
