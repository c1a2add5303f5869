//! Ranges of IP addresses and BINs, and their index.
//!
//! Ranges may overlap. The index cuts them into disjoint pieces once, so a look-up is one binary search.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::{IpAddr, Ipv4Addr};

use verdict_config::matching::{parse_address, parse_network};

/// The lengths of a BIN.
pub(super) const SHORT_BIN: usize = 6;
pub(super) const LONG_BIN: usize = 8;
/// The length of the longest card number.
const CARD_DIGITS: usize = 19;

/// A range with both its ends. An IPv4 address has the number of its IPv6 form `::ffff:a.b.c.d`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRange {
    /// The lowest number.
    pub first: u128,
    /// The highest number.
    pub last: u128,
}

impl KeyRange {
    fn new(first: u128, last: u128) -> Option<Self> {
        (first <= last).then_some(Self { first, last })
    }

    /// Returns the range between two addresses, if the first is not the higher one.
    #[must_use]
    pub fn between(first: IpAddr, last: IpAddr) -> Option<Self> {
        Self::new(address_number(first), address_number(last))
    }

    /// Parses two addresses, or two integers. If `last` is empty, `first` is one address, a network
    /// or `FIRST-LAST`.
    #[must_use]
    pub fn parse_addresses(first: &str, last: &str) -> Option<Self> {
        if last.is_empty() {
            if let Some(network) = parse_network(first) {
                return Self::between(network.network(), network.broadcast());
            }
            let (first, last) = first.split_once('-')?;
            return Self::between(parse_address(first)?, parse_address(last)?);
        }

        let as_addresses = || Self::between(parse_address(first)?, parse_address(last)?);
        let Ok(low) = first.parse::<u128>() else { return as_addresses() };
        let Ok(high) = last.parse::<u128>() else { return as_addresses() };
        match (u32::try_from(low), u32::try_from(high)) {
            (Ok(low), Ok(high)) => {
                Self::between(Ipv4Addr::from(low).into(), Ipv4Addr::from(high).into())
            }
            _ => Self::new(low, high),
        }
    }

    /// Parses the card numbers from one prefix to another. If `last` is empty, `first` is one prefix
    /// or `FIRST-LAST`.
    pub(super) fn parse_bins(first: &str, last: &str) -> Option<Self> {
        let (first, last) = if last.is_empty() {
            first.split_once('-').unwrap_or((first, first))
        } else {
            (first, last)
        };
        Self::new(Self::of_prefix(first)?.first, Self::of_prefix(last)?.last)
    }

    fn of_prefix(text: &str) -> Option<Self> {
        let digits = text.trim_end_matches('*');
        let is_prefix = (SHORT_BIN..=CARD_DIGITS).contains(&digits.len())
            && digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_prefix {
            return None;
        }

        let size = cards_with_prefix(digits.len());
        let first = digits.parse::<u128>().ok()? * size;
        Self::new(first, first + size - 1)
    }

    /// Returns the BINs of one length whose card numbers are all in this range.
    pub(super) fn whole_bins(self, length: usize) -> Option<Self> {
        let size = cards_with_prefix(length);
        let end = (self.last + 1) / size;
        Self::new(self.first.div_ceil(size), end.checked_sub(1)?)
    }
}

fn cards_with_prefix(length: usize) -> u128 {
    10u128.pow((CARD_DIGITS - length) as u32)
}

pub(super) fn address_number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// The row for each number: that of the narrowest range around it, and the first of equal ones.
#[derive(Debug, Default)]
pub(super) struct RangeIndex {
    /// The first number of each piece, in rising order. A piece ends before the next one.
    starts: Vec<u128>,
    rows: Vec<Option<u32>>,
}

/// A range that the sweep has entered. The least one wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OpenRange {
    width: u128,
    row: u32,
    last: u128,
}

impl RangeIndex {
    pub(super) fn build(mut ranges: Vec<(KeyRange, u32)>) -> Self {
        ranges.sort_unstable_by_key(|(range, _)| range.first);
        let mut ahead = ranges.into_iter().peekable();
        let mut open: BinaryHeap<Reverse<OpenRange>> = BinaryHeap::new();
        let mut index = Self::default();

        let mut next = ahead.peek().map(|(range, _)| range.first);
        while let Some(start) = next {
            while let Some((range, row)) = ahead.next_if(|(range, _)| range.first == start) {
                let width = range.last - range.first;
                open.push(Reverse(OpenRange { width, row, last: range.last }));
            }
            while open.peek().is_some_and(|Reverse(range)| range.last < start) {
                open.pop();
            }

            let winner = open.peek().map(|Reverse(range)| range);
            index.starts.push(start);
            index.rows.push(winner.map(|range| range.row));

            // The winner changes only where it ends, or where another range begins.
            let after_winner = winner.and_then(|range| range.last.checked_add(1));
            let next_range = ahead.peek().map(|(range, _)| range.first);
            next = after_winner.into_iter().chain(next_range).min();
        }
        index
    }

    pub(super) fn find(&self, number: u128) -> Option<u32> {
        let piece = self.starts.partition_point(|start| *start <= number).checked_sub(1)?;
        *self.rows.get(piece)?
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_narrowest_range_wins(ends in prop::collection::vec((0u8..40, 0u8..20), 0..12)) {
            let to_range = |&(first, width): &(u8, u8)| {
                KeyRange { first: first.into(), last: (first + width).into() }
            };
            let ranges: Vec<(KeyRange, u32)> = ends.iter().map(to_range).zip(0u32..).collect();
            let index = RangeIndex::build(ranges.clone());

            for number in 0..64u128 {
                let around =
                    ranges.iter().filter(|(range, _)| (range.first..=range.last).contains(&number));
                let narrowest = around.min_by_key(|(range, _)| range.last - range.first);
                prop_assert_eq!(index.find(number), narrowest.map(|(_, row)| *row));
            }
        }
    }
}
