//! One folded series, and its bytes in the compact layout.
//!
//! A bucket stores its distance from the one before, and its amounts without their trailing zeros.

use verdict_rules::window::{
    AMOUNT_DECIMALS, Amounts, Bucket, Distinct, WindowMeasure, WindowSpan,
};

use super::decode;
use super::tail::Row;
use super::ties::Winners;
use super::varint::{put, put_signed, take, take_signed};
use crate::Scope;
use crate::marks::NEVER;
use crate::series::{Cell, Kind, OWN, Series, Slot, Stamp};
use crate::shard::encode_into;

// A bucket begins with one number: its count times `FORMS`, plus its form.
const FORMS: u128 = 4;
const COUNT: u128 = 0;
const ONE_AMOUNT: u128 = 1;
const AMOUNTS: u128 = 2;
/// With a count, the registers of a sketch follow. Without one, bincode does, which reads byte by byte.
const OTHER: u128 = 3;

#[derive(Debug, Clone)]
pub(super) struct FoldedSeries {
    pub name: u64,
    pub expiry_ms: i64,
    pub series: Series,
    pub winners: Winners,
}

impl FoldedSeries {
    pub(super) fn empty(name: u64, span: WindowSpan, measure: WindowMeasure) -> Self {
        let series = Series::new(Kind { scope: Scope::LOCAL, span, measure }, NEVER, false);
        Self { name, expiry_ms: NEVER, series, winners: Winners::default() }
    }

    pub(super) fn put(&self, bytes: &mut Vec<u8>) {
        let Series { span, measure, last_ms, missing_until_ms, .. } = self.series;
        Row { series: self.name, span, measure }.put(bytes);
        put_signed(bytes, last_ms.into());
        put_signed(bytes, self.expiry_ms.wrapping_sub(last_ms).into());
        put(bytes, missing_until_ms.abs_diff(NEVER).into());

        let slots = self.series.slots();
        put(bytes, slots.len() as u128);
        let mut place = last_ms / span.bucket_ms();
        for slot in slots {
            put_signed(bytes, slot.place.wrapping_sub(place).into());
            put_cell(bytes, &slot.cell);
            place = slot.place;
        }

        if measure == WindowMeasure::Last {
            self.winners.put(bytes, &self.series);
        }
    }

    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let Row { series: name, span, measure } = Row::take(bytes)?;
        let last_ms: i64 = take_signed(bytes)?;
        let expiry_ms = last_ms.wrapping_add(take_signed(bytes)?);
        let missing_until_ms = NEVER.wrapping_add_unsigned(take(bytes)?);

        let kind = Kind { scope: Scope::LOCAL, span, measure };
        let mut series = Series::new(kind, missing_until_ms, false);
        series.last_ms = last_ms;

        let mut place = last_ms / span.bucket_ms();
        for _ in 0..take::<usize>(bytes)? {
            place = place.wrapping_add(take_signed(bytes)?);
            series.put(Slot { place, stamp: Stamp::new(OWN, 0), cell: take_cell(bytes, measure)? });
        }

        let is_last = measure == WindowMeasure::Last;
        let winners = if is_last { Winners::take(bytes, &series)? } else { Winners::default() };
        Some(Self { name, expiry_ms, series, winners })
    }
}

fn put_cell(bytes: &mut Vec<u8>, cell: &Cell) {
    let count = u128::from(cell.count()) * FORMS;
    let Cell::Other(bucket) = cell else { return put(bytes, count + COUNT) };

    if let Some(amount) = bucket.only_amount()
        && **bucket == Bucket::of_amount(bucket.measure(), amount)
    {
        put(bytes, ONE_AMOUNT);
        put_amounts(bytes, &[amount]);
    } else if let Bucket::Amounts(amounts) = &**bucket
        && let Some(totals) = amounts.totals()
    {
        put(bytes, count + AMOUNTS);
        put_amounts(bytes, &totals);
    } else if let Bucket::Values(1.., Distinct::Sketch(registers)) = &**bucket {
        put(bytes, count + OTHER);
        bytes.extend_from_slice(&registers[..]);
    } else {
        put(bytes, OTHER);
        encode_into(bytes, bucket);
    }
}

fn take_cell(bytes: &mut &[u8], measure: WindowMeasure) -> Option<Cell> {
    let code: u128 = take(bytes)?;
    let count = u64::try_from(code / FORMS).ok()?;

    Some(Cell::of(match code % FORMS {
        COUNT => Bucket::Events(count),
        ONE_AMOUNT => Bucket::of_amount(measure, take_amounts::<1>(bytes)?[0]),
        AMOUNTS => Bucket::Amounts(Amounts::of_totals(count, take_amounts(bytes)?)),
        _ if count > 0 => {
            let (registers, rest) = bytes.split_first_chunk()?;
            *bytes = rest;
            Bucket::Values(count, Distinct::Sketch(Box::new(*registers)))
        }
        _ => decode(bytes)?,
    }))
}

fn put_amounts(bytes: &mut Vec<u8>, amounts: &[i128]) {
    let all_end_with = |zeros: &u32| amounts.iter().all(|amount| amount % 10_i128.pow(*zeros) == 0);
    let zeros = (0..=AMOUNT_DECIMALS).rfind(all_end_with).unwrap_or(0);

    put(bytes, zeros.into());
    for amount in amounts {
        put_signed(bytes, amount / 10_i128.pow(zeros));
    }
}

fn take_amounts<const N: usize>(bytes: &mut &[u8]) -> Option<[i128; N]> {
    let factor = i128::from(10_u64.checked_pow(take(bytes)?)?);

    let mut amounts = [0; N];
    for amount in &mut amounts {
        *amount = factor.checked_mul(take_signed(bytes)?)?;
    }
    Some(amounts)
}
