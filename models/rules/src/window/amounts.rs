//! Count, sum, minimum and maximum of amounts, exact and independent of their order.

use rust_decimal::{Decimal, RoundingStrategy};
use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs, Value};

use super::{WindowFunction, WindowUnknown, convert_number};

/// Number of decimals of stored amounts. Further ones are rounded half to even when an amount is
/// added.
pub const AMOUNT_DECIMALS: u32 = 12;
/// Maximum absolute amount. A larger one makes the window's sum, minimum, maximum and mean unknown.
pub const AMOUNT_ABS_MAX: i64 = i64::MAX;

pub(super) const SCALE: i128 = 10i128.pow(AMOUNT_DECIMALS);

/// Amounts of some events. Addition is always associative and commutative: the sum is stored modulo
/// 2^128, and count, minimum and maximum show whether it can have wrapped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Amounts {
    count: u64,
    /// Number of events whose amount was too large to store.
    beyond: u64,
    /// Sum in units of 10^-12, as are `min` and `max`.
    sum: i128,
    min: i128,
    max: i128,
}

impl Amounts {
    pub(super) const fn one(amount: i128) -> Self {
        Self { count: 1, beyond: 0, sum: amount, min: amount, max: amount }
    }

    pub(super) fn only(&self) -> Option<i128> {
        (*self == Self::one(self.sum)).then_some(self.sum)
    }

    /// Returns the scaled sum, minimum and maximum; `None` if an amount was too large to store.
    #[must_use]
    pub fn totals(&self) -> Option<[i128; 3]> {
        (self.beyond == 0).then_some([self.sum, self.min, self.max])
    }

    /// Creates the amounts from their number and their [`Self::totals`].
    #[must_use]
    pub const fn of_totals(count: u64, [sum, min, max]: [i128; 3]) -> Self {
        Self { count, beyond: 0, sum, min, max }
    }

    /// Adds one amount. Returns `false` if the value is not a number.
    pub fn add(&mut self, value: &Value) -> bool {
        let one = match scaled(value) {
            None => return false,
            Some(None) => Self { count: 1, beyond: 1, ..Self::default() },
            Some(Some(amount)) => Self::one(amount),
        };
        self.merge(&one);
        true
    }

    /// Takes an added amount out of the count and the sum.
    pub(super) fn remove(&mut self, value: &Value) {
        match scaled(value) {
            Some(None) if self.beyond > 0 => self.beyond -= 1,
            Some(Some(amount)) if self.count > self.beyond => {
                self.sum = self.sum.wrapping_sub(amount);
            }
            _ => return,
        }
        self.count = self.count.saturating_sub(1);
    }

    /// Adds the events of another value.
    pub fn merge(&mut self, other: &Self) {
        let has_amounts = |amounts: &Self| amounts.count > amounts.beyond;
        if has_amounts(other) {
            let first = !has_amounts(self);
            self.min = if first { other.min } else { self.min.min(other.min) };
            self.max = if first { other.max } else { self.max.max(other.max) };
            self.sum = self.sum.wrapping_add(other.sum);
        }
        self.count = self.count.saturating_add(other.count);
        self.beyond = self.beyond.saturating_add(other.beyond);
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Computes a function of the amounts, or the number of events with an amount.
    ///
    /// # Errors
    /// The cause of an unknown result.
    pub fn read(
        &self,
        function: WindowFunction,
        result: FieldType,
    ) -> Result<Value, WindowUnknown> {
        if function == WindowFunction::Count {
            return Ok(Value::Int(i64::try_from(self.count).unwrap_or(i64::MAX)));
        }
        if self.beyond > 0 {
            return Err(WindowUnknown::Overflow);
        }
        match function {
            WindowFunction::Sum => convert_number(self.sum()?, result),
            WindowFunction::Distinct
            | WindowFunction::Count
            | WindowFunction::Last
            | WindowFunction::Stddev
            | WindowFunction::FirstSeen
            | WindowFunction::SinceLast => Err(WindowUnknown::Unsupported),
            _ if self.count == 0 => Err(WindowUnknown::Empty),
            WindowFunction::Min => convert_number(unscaled(self.min)?, result),
            WindowFunction::Max => convert_number(unscaled(self.max)?, result),
            WindowFunction::Mean => {
                let mean = self.sum()?.checked_div(Decimal::from(self.count));
                convert_number(mean.ok_or(WindowUnknown::Overflow)?, result)
            }
        }
    }

    /// Returns the seconds from the smallest amount, which is a time, to `as_of`.
    pub(super) fn seconds_until(&self, as_of: TimestampMs) -> Option<Value> {
        let age_ms = (i128::from(as_of.0) - self.min / SCALE).max(0);
        (self.count > 0).then(|| Value::Float(age_ms as f64 / 1_000.0))
    }

    fn sum(&self) -> Result<Decimal, WindowUnknown> {
        unscaled(self.scaled_sum()?)
    }

    pub(super) fn scaled_sum(&self) -> Result<i128, WindowUnknown> {
        let largest = self.min.unsigned_abs().max(self.max.unsigned_abs());
        let bound = largest.checked_mul(u128::from(self.count));
        if self.beyond > 0 || bound.is_none_or(|bound| bound > i128::MAX.unsigned_abs()) {
            return Err(WindowUnknown::Overflow);
        }
        Ok(self.sum)
    }

    /// Checks the consistency of a decoded value.
    pub(super) const fn is_consistent(&self) -> bool {
        self.beyond <= self.count && self.min <= self.max
    }
}

/// Returns the amount in units of 10^-12, `None` if the value is not a number, or `Some(None)` if
/// it is too large.
pub(super) fn scaled(value: &Value) -> Option<Option<i128>> {
    let number = match value {
        Value::Int(number) => return Some(Some(i128::from(*number) * SCALE)),
        Value::Decimal(number) => Some(*number),
        // The shortest decimal that reads back as the same float: 0.1, not 0.1000000000000000055.
        Value::Float(number) => number.to_string().parse().ok(),
        Value::Bool(_) | Value::Text(_) | Value::Time(_) | Value::Set(_) | Value::Parties(_) => {
            return None;
        }
    };
    Some(number.and_then(|number: Decimal| {
        let rounded =
            number.round_dp_with_strategy(AMOUNT_DECIMALS, RoundingStrategy::MidpointNearestEven);
        if rounded.abs() > Decimal::from(AMOUNT_ABS_MAX) {
            return None;
        }
        let mantissa = rounded.mantissa();
        Some(mantissa * 10i128.checked_pow(AMOUNT_DECIMALS.checked_sub(rounded.scale())?)?)
    }))
}

/// Returns the exact decimal, if its digits fit into one.
fn unscaled(mut amount: i128) -> Result<Decimal, WindowUnknown> {
    let mut decimals = AMOUNT_DECIMALS;
    if let Ok(mut small) = i64::try_from(amount) {
        // Most amounts fit into 64 bits, where a division costs a tenth.
        while decimals > 0 && small % 10 == 0 {
            small /= 10;
            decimals -= 1;
        }
        amount = small.into();
    } else {
        while decimals > 0 && amount % 10 == 0 {
            amount /= 10;
            decimals -= 1;
        }
    }
    Decimal::try_from_i128_with_scale(amount, decimals).map_err(|_| WindowUnknown::Overflow)
}
