//! Evaluation of the functions of numbers.
//!
//! The library `libm` gives the same bits on every platform, which the standard library does not.

use super::Evaluator;
use super::term::{Operand, Valued};
use crate::expression::{Math, Term};
use crate::{UnknownCause, arithmetic, cost};

/// The mean radius of the Earth (IUGG).
const EARTH_RADIUS_KM: f64 = 6_371.008_8;

impl<'a> Evaluator<'a, '_> {
    pub(super) fn math(&mut self, math: Math, terms: &'a [Term]) -> Valued<'a> {
        let mut operands = smallvec::SmallVec::<[Operand<'a>; 4]>::new();
        for term in terms {
            self.charge(cost::MATH);
            operands.push(self.term(term)?);
        }
        use Operand::{Decimal, Float, Int};
        match (math, operands.as_slice()) {
            (Math::Log, [Float(number)]) if *number > 0.0 => Ok(Float(libm::log(*number))),
            (Math::Abs, [Int(number)]) => {
                number.checked_abs().map(Int).ok_or(UnknownCause::Overflow)
            }
            (Math::Abs, [Decimal(number)]) => Ok(Decimal(number.abs())),
            (Math::Abs, [Float(number)]) => Ok(Float(number.abs())),
            (Math::DistanceKm, [Float(a), Float(b), Float(c), Float(d)]) => {
                distance_km([*a, *b], [*c, *d]).map(Float)
            }
            (Math::Min | Math::Max, _) => {
                let is_less = |a: &Operand<'_>, b: &Operand<'_>| match (a, b) {
                    (Int(a), Int(b)) => a < b,
                    (Decimal(a), Decimal(b)) => a < b,
                    (Float(a), Float(b)) => a < b,
                    _ => false,
                };
                let choose = |a, b| if is_less(&a, &b) == (math == Math::Min) { a } else { b };
                operands.into_iter().reduce(choose).ok_or(UnknownCause::NotANumber)
            }
            _ => Err(UnknownCause::NotANumber),
        }
    }
}

/// Returns the distance on a sphere between two places in degrees, by the haversine formula.
fn distance_km(from: [f64; 2], to: [f64; 2]) -> Result<f64, UnknownCause> {
    let is_place =
        |[latitude, longitude]: [f64; 2]| latitude.abs() <= 90.0 && longitude.abs() <= 360.0;
    if !is_place(from) || !is_place(to) {
        return Err(UnknownCause::NotANumber);
    }
    let haversine = |degrees: f64| {
        let sine = libm::sin(degrees.to_radians() / 2.0);
        sine * sine
    };
    let widths = libm::cos(from[0].to_radians()) * libm::cos(to[0].to_radians());
    let share = haversine(to[0] - from[0]) + widths * haversine(to[1] - from[1]);
    arithmetic::finite(2.0 * EARTH_RADIUS_KM * libm::asin(share.clamp(0.0, 1.0).sqrt()))
}
